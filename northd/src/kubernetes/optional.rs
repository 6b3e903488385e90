//! Optional kinds: an API server serves them only while their CustomResourceDefinitions exist.
//!
//! ```text
//!          ┌─ served ──────▶ watch ── definition deleted ──▶ pause ─▶ ask again
//!    ask ──┤
//!          └─ not served ──▶ empty list ─▶ wait until the catalog has it ─▶ watch
//! ```
//!
//! A kind that is missing costs nothing, because all of them share the requests of the [`Catalog`],
//! the API server's list of its kinds.

use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use kube::Client;
use kube::core::{ApiResource, GroupVersionKind};
use kube::runtime::watcher::{self, Event};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::debug;
use weft_schema::internal::kinds::{Kind, Role};

use super::catalog::Catalog;
use super::listing::{Change, Revised};

/// A kind that the API server may not serve.
#[derive(Clone, Copy, Debug)]
pub(super) struct Optional(pub(super) &'static Kind);

enum Step {
    Ask,
    AskAgain,
    Await,
}

impl Optional {
    /// Changes of all objects. Never ends. While the kind is not served, there is an empty list
    /// with the name `listed_as`. `watch` ends when the kind is no longer served.
    pub(super) fn changes(
        self,
        client: &Client,
        catalog: &watch::Receiver<Catalog>,
        listed_as: &'static str,
        watch: impl Fn(Client, ApiResource) -> BoxStream<'static, Revised> + Send + 'static,
    ) -> BoxStream<'static, Revised> {
        let (client, catalog) = (client.clone(), catalog.clone());
        let asked = client.clone();
        let steps = stream::unfold(Step::Ask, move |step| {
            let (client, mut catalog) = (asked.clone(), catalog.clone());
            async move {
                let version = match step {
                    Step::Ask => self.ask(&client, &catalog).await,
                    Step::AskAgain => {
                        sleep(PAUSE).await;
                        self.ask(&client, &catalog).await
                    }
                    Step::Await => Some(self.awaited(&mut catalog).await),
                };
                let next = match version {
                    Some(_) => Step::AskAgain,
                    None => Step::Await,
                };
                Some((version, next))
            }
        });
        let changes = steps.flat_map(move |version| match version {
            Some(version) => {
                let resource = GroupVersionKind::gvk(self.0.api.group, version, self.0.name);
                let resource = ApiResource::from_gvk_with_plural(&resource, self.0.plural);
                watch(client.clone(), resource)
            }
            None => {
                let none = [Change::Listing(listed_as), Change::Complete(listed_as)];
                stream::iter(none.map(|change| (0, change))).boxed()
            }
        });
        changes.boxed()
    }

    /// Returns the version to watch, or `None` if the kind is not served. An `Enforced` kind
    /// configures the network. A `Reported` one is another network's policy, which weft only warns
    /// about.
    async fn ask(
        &self,
        client: &Client,
        catalog: &watch::Receiver<Catalog>,
    ) -> Option<&'static str> {
        match self.0.role {
            _ if !self.0.api.is_optional => self.0.api.versions.first().copied(),
            // While an API server starts, its catalog may lack the kind. If weft then took the
            // policies for deleted, it would allow the traffic that they deny.
            Role::Enforced(_) => self.served(client).await,
            Role::Reported(_) => self.version_in(&catalog.borrow()),
        }
    }

    /// The version in which the API server serves the kind. Retries until it answers. Until an API
    /// server knows all of its kinds, it answers with status 503 rather than 404.
    async fn served(&self, client: &Client) -> Option<&'static str> {
        for version in self.0.api.versions {
            let group = format!("{}/{version}", self.0.api.group);
            loop {
                match client.list_api_group_resources(&group).await {
                    Ok(list) if list.resources.iter().any(|it| it.name == self.0.plural) => {
                        return Some(version);
                    }
                    Ok(_) => break,
                    Err(kube::Error::Api(status)) if status.code == 404 => break,
                    Err(error) => {
                        debug!(%error, "API server: no answer about {group}; trying again");
                        sleep(RETRY).await;
                    }
                }
            }
        }
        None
    }

    /// Waits until the catalog has the kind. Returns its version.
    async fn awaited(&self, catalog: &mut watch::Receiver<Catalog>) -> &'static str {
        let has_it = |catalog: &Catalog| self.version_in(catalog).is_some();
        let found = catalog.wait_for(has_it).await;
        match found.ok().and_then(|catalog| self.version_in(&catalog)) {
            Some(version) => version,
            // The catalog is no longer kept, so nothing will change.
            None => std::future::pending().await,
        }
    }

    fn version_in(&self, catalog: &Catalog) -> Option<&'static str> {
        // `original` is another API that may serve the same objects. They are read only there.
        if catalog.has(self.0.api.original, self.0.plural) {
            return None;
        }
        let mut versions = self.0.api.versions.iter().copied();
        versions
            .find(|version| catalog.has(&format!("{}/{version}", self.0.api.group), self.0.plural))
    }
}

/// Events of a watch, until its kind is no longer served.
pub(super) fn until_removed<K>(
    events: impl Stream<Item = watcher::Result<Event<K>>>,
) -> impl Stream<Item = watcher::Result<Event<K>>> {
    events.take_while(|event| {
        let is_removed = matches!(
            event,
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))
                | watcher::Error::WatchStartFailed(kube::Error::Api(status)))
                if status.code == 404
        );
        std::future::ready(!is_removed)
    })
}

/// Time before the API server is asked again about a kind that it no longer serves.
const PAUSE: Duration = Duration::from_secs(10);
/// Time after a failed request.
const RETRY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
