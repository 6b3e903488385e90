//! Gives the HTTP proxy its rules, and runs it only while a rule needs it.
//!
//! ```text
//!  ProxyNeeds ─┬▶ ConfigMap weft-http-rules, key rules.json
//!              └▶ replicas of the Deployments weft-proxy-ingress and weft-proxy-egress
//! ```
//!
//! The manifests give these Deployments no `replicas`, so applying them again keeps the number. The
//! leader compares all three objects after each change and in intervals, which repairs edits.
//!
//! Must not: write before northd has read all objects. The proxy would lose its rules.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{ObjectMeta, Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;
use tokio::sync::watch;
use tracing::{debug, info, warn};
use weft_schema::internal::http::Direction;
use weft_schema::internal::settings::ProxyNeeds;
use weft_stream::internal::LastingProblems;

/// The proxy's objects in weft's namespace.
pub struct ProxyObjects {
    maps: Api<ConfigMap>,
    deployments: Api<Deployment>,
    /// True if the proxy also runs without rules.
    is_kept: bool,
    /// The last document that was written, with the `resourceVersion` that the ConfigMap got.
    written: Option<(Arc<str>, Option<String>)>,
}

impl ProxyObjects {
    /// With `is_kept`, both Deployments also run without rules.
    #[must_use]
    pub fn new(client: Client, namespace: &str, is_kept: bool) -> Self {
        Self {
            maps: Api::namespaced(client.clone(), namespace),
            deployments: Api::namespaced(client, namespace),
            is_kept,
            written: None,
        }
    }

    /// Keeps the objects in line with `needs` while this replica leads. Never ends.
    pub async fn keep(
        mut self,
        mut needs: watch::Receiver<Option<ProxyNeeds>>,
        mut leads: watch::Receiver<bool>,
    ) {
        let (problems, mut before) = (LastingProblems::of("HTTP rules"), Vec::new());
        loop {
            let is_leader = *leads.borrow_and_update();
            let now = needs.borrow_and_update().clone().filter(|_| is_leader);
            let found = match &now {
                // The Lease comes first, so that nothing is written after it was lost.
                Some(now) => tokio::select! {
                    biased;
                    Ok(()) = leads.changed() => continue,
                    found = self.update(now) => found,
                },
                None => Vec::new(),
            };
            for message in found.iter().filter(|it| !before.contains(*it)) {
                warn!("HTTP rules: {message}");
            }
            problems.set(&found);
            before = found;
            let is_used = now.is_some_and(|it| self.is_used(&it));
            tokio::select! {
                Ok(()) = leads.changed() => {}
                Ok(()) = needs.changed() => {}
                () = tokio::time::sleep(if is_used { INTERVAL } else { IDLE_INTERVAL }) => {}
            }
        }
    }

    /// Updates all objects. Returns a message for each failure that affects a needed proxy.
    async fn update(&mut self, needs: &ProxyNeeds) -> Vec<String> {
        let is_used = self.is_used(needs);
        let written = self.write_rules(&needs.document, is_used).await;
        let mut results = vec![(format!("write the ConfigMap {MAP}"), is_used, written)];
        for direction in Direction::ALL {
            let is_needed = self.is_kept || needs.with_rules.contains(&direction);
            let scaled = self.scale(direction.proxy(), is_needed).await;
            let action = format!("scale the Deployment {}", direction.proxy());
            results.push((action, is_needed, scaled));
        }
        let mut messages = Vec::new();
        for (action, is_needed, result) in results {
            match result {
                Ok(()) => {}
                Err(error) if is_needed => messages.push(failure(&action, &error)),
                // The manifests of an earlier version lack these objects and permissions.
                Err(error) => debug!(%error, "cannot {action}"),
            }
        }
        messages
    }

    fn is_used(&self, needs: &ProxyNeeds) -> bool {
        self.is_kept || !needs.with_rules.is_empty()
    }

    /// Writes the document, unless the ConfigMap has it. Creates that only if it `is_used`.
    async fn write_rules(&mut self, document: &Arc<str>, is_used: bool) -> kube::Result<()> {
        let stored = self.maps.get_metadata_opt(MAP).await?;
        let stored = stored.map(|it| (Arc::clone(document), it.metadata.resource_version));
        if stored.as_ref().map_or(!is_used, |_| stored == self.written) {
            return Ok(());
        }
        let pair = |key: &str, value: &str| BTreeMap::from([(key.to_owned(), value.to_owned())]);
        let map = ConfigMap {
            metadata: ObjectMeta {
                name: Some(MAP.to_owned()),
                labels: Some(pair("app.kubernetes.io/name", "weft")),
                ..ObjectMeta::default()
            },
            data: Some(pair(KEY, document)),
            ..ConfigMap::default()
        };
        let (parameters, patch) = (PatchParams::apply("weft").force(), Patch::Apply(map));
        let written = self.maps.patch_metadata(MAP, &parameters, &patch).await?;
        self.written = Some((Arc::clone(document), written.metadata.resource_version));
        Ok(())
    }

    /// Gives a needed Deployment at least [`REPLICAS`], and any other none.
    async fn scale(&self, name: &str, is_needed: bool) -> kube::Result<()> {
        let scale = self.deployments.get_scale(name).await?;
        let before = scale.spec.and_then(|it| it.replicas).unwrap_or(0);
        let replicas = if is_needed { before.max(REPLICAS) } else { 0 };
        if replicas != before {
            let patch = Patch::Merge(json!({"spec": {"replicas": replicas}}));
            let parameters = PatchParams::default();
            (self.deployments.patch_scale(name, &parameters, &patch)).await?;
            info!(deployment = name, replicas, "HTTP proxy scaled");
        }
        Ok(())
    }
}

/// `action` follows "cannot".
fn failure(action: &str, error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) if matches!(status.code, 403 | 404) => format!(
            "cannot {action}, so these rules allow nothing or are outdated; apply the manifests of this version of weft: {}",
            status.message
        ),
        _ => format!("cannot {action}, and keeps retrying: {error}"),
    }
}

/// The ConfigMap that the proxy reads.
pub const MAP: &str = "weft-http-rules";
/// The key of the document in that ConfigMap.
pub const KEY: &str = "rules.json";
/// Least number of replicas while a rule needs them. One may then fail or be drained.
const REPLICAS: i32 = 2;
/// Longest time until an edit is repaired or a failed write is repeated, with and without rules.
const INTERVAL: Duration = Duration::from_secs(5);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests;
