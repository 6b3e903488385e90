//! The place of the Secret with both CAs: a namespace of its own, in which no pod runs. A user who
//! may create pods in a namespace can read its Secrets.
//!
//! Earlier versions read the Secret in weft's own namespace, and create new CAs if it is missing.
//! So after an upgrade the Secret stays in use there until the last of their replicas has ended.
//! Then it is moved.
//!
//! ```text
//!  earlier place ─▶ no earlier replica runs ─▶ copy to the new place ─▶ delete it at the earlier place
//!  both places   ─▶ the new place counts. A Secret at the earlier place is deleted only if it is the one that was copied
//! ```
//!
//! Invariant: during an upgrade, the replicas of both versions use the same Secret.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{DeleteParams, ListParams, PostParams, Preconditions};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use tracing::{debug, info};

use super::{AUTHORITIES, POLL_PERIOD};
use crate::events::{warn_about, warn_of_retry};

/// The Secret, at either place.
pub(super) struct Storage {
    client: Client,
    secrets: Api<core::Secret>,
    /// The place that earlier versions use.
    earlier: Api<core::Secret>,
    pods: Api<core::Pod>,
}

/// Answer of the API server: `None` if there is no Secret.
type Found<T> = BoxFuture<'static, Result<Option<T>, kube::Error>>;

/// State of the Secret at the earlier place.
#[derive(Debug, PartialEq)]
enum Earlier {
    /// It is not there, or not anymore.
    Gone,
    /// Replicas of an earlier version use it, or another replica is moving it.
    InUse,
    /// It is not the Secret that was moved: an administrator or an earlier version has created it
    /// since.
    Unused(core::ObjectReference),
}

impl Storage {
    /// `namespace` is that of weft's pods.
    pub(super) fn new(client: &Client, namespace: &str) -> Self {
        Self {
            secrets: Api::namespaced(client.clone(), NAMESPACE),
            earlier: Api::namespaced(client.clone(), namespace),
            pods: Api::namespaced(client.clone(), namespace),
            client: client.clone(),
        }
    }

    /// Returns the Secret that is in use.
    pub(super) async fn read(&self) -> Result<Option<core::Secret>, kube::Error> {
        self.find(|secrets| async move { secrets.get_opt(AUTHORITIES).await }.boxed())
            .await
    }

    /// Returns the metadata of the Secret that is in use. So the keys are not sent at every poll.
    pub(super) async fn read_metadata(&self) -> Result<Option<ObjectMeta>, kube::Error> {
        self.find(|secrets| {
            let found = async move { secrets.get_metadata_opt(AUTHORITIES).await };
            found.map(|found| Ok(found?.map(|it| it.metadata))).boxed()
        })
        .await
    }

    async fn find<T>(
        &self,
        get: fn(Api<core::Secret>) -> Found<T>,
    ) -> Result<Option<T>, kube::Error> {
        match get(self.secrets.clone()).await {
            Ok(None) => {}
            // Only the image was upgraded. The manifests of this version, which grant access to the
            // new place, were not applied.
            Err(kube::Error::Api(status)) if status.code == 403 => {}
            found => return found,
        }
        match get(self.earlier.clone()).await? {
            // Another replica may have moved it between the two requests.
            None => get(self.secrets.clone()).await,
            found => Ok(found),
        }
    }

    /// Creates the Secret. The API server refuses it (409) if it exists.
    pub(super) async fn create(&self, secret: &core::Secret) -> Result<core::Secret, kube::Error> {
        self.secrets.create(&PostParams::default(), secret).await
    }

    /// Writes the Secret where it was read. The API server refuses it if the Secret was written
    /// (409) or moved (404) since.
    pub(super) async fn replace(&self, secret: &core::Secret) -> Result<core::Secret, kube::Error> {
        let secrets = match secret.namespace().as_deref() {
            Some(NAMESPACE) => &self.secrets,
            _ => &self.earlier,
        };
        let params = PostParams::default();
        secrets.replace(AUTHORITIES, &params, secret).await
    }

    /// Moves the Secret from the earlier place as soon as that is possible. Never returns.
    pub(super) async fn take_over(&self) -> ! {
        let mut has_failed = false;
        loop {
            match self.try_take_over().await {
                Ok(Earlier::Gone) => break,
                Ok(Earlier::InUse) => {
                    debug!("Secret {AUTHORITIES} is in use at its earlier place; not moved yet");
                }
                Ok(Earlier::Unused(secret)) => {
                    warn_about(&self.client, &secret, "NotUsed", NOT_USED).await;
                    break;
                }
                Err(error) if has_failed => debug!(%error, "cannot move Secret {AUTHORITIES}"),
                Err(error) => {
                    warn_of_retry(
                        format_args!("move Secret {AUTHORITIES} to namespace {NAMESPACE}"),
                        &error,
                    );
                    has_failed = true;
                }
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
        std::future::pending().await
    }

    async fn try_take_over(&self) -> Result<Earlier, kube::Error> {
        let Some(secret) = self.earlier.get_opt(AUTHORITIES).await? else {
            return Ok(Earlier::Gone);
        };
        let uid = secret.uid().unwrap_or_default();
        if let Some(current) = self.secrets.get_metadata_opt(AUTHORITIES).await? {
            if current.annotations().get(MOVED) != Some(&uid) {
                return Ok(Earlier::Unused(secret.object_ref(&())));
            }
        } else {
            let earlier_replicas = ListParams::default()
                .labels(EARLIER_REPLICAS)
                .fields("status.phase!=Succeeded,status.phase!=Failed")
                .limit(1);
            let replicas = self.pods.list_metadata(&earlier_replicas).await?;
            if !replicas.items.is_empty() {
                return Ok(Earlier::InUse);
            }
            let mut annotations = secret.annotations().clone();
            annotations.insert(MOVED.to_owned(), uid.clone());
            let copy = core::Secret {
                metadata: ObjectMeta {
                    name: Some(AUTHORITIES.to_owned()),
                    annotations: Some(annotations),
                    ..ObjectMeta::default()
                },
                ..secret
            };
            match self.create(&copy).await {
                Err(kube::Error::Api(status)) if status.code == 409 => return Ok(Earlier::InUse),
                created => drop(created?),
            }
        }
        let only_this = DeleteParams::default().preconditions(Preconditions {
            uid: Some(uid),
            resource_version: None,
        });
        self.earlier.delete_opt(AUTHORITIES, &only_this).await?;
        info!("Secret {AUTHORITIES} moved to namespace {NAMESPACE}");
        Ok(Earlier::Gone)
    }
}

/// Namespace of the Secret.
const NAMESPACE: &str = "weft-authorities";
/// Annotation of a Secret that was moved: its UID at the earlier place.
const MOVED: &str = "weft.dev/moved";
/// Selects the controllers of earlier versions. The manifests of this version give the pods the
/// second label.
const EARLIER_REPLICAS: &str =
    "app.kubernetes.io/component=controller,!weft.dev/authorities-namespace";
const NOT_USED: &str = "weft uses the Secret of this name in namespace weft-authorities; delete this one, \
    unless you are about to return to an earlier version of weft";

#[cfg(test)]
mod tests;
