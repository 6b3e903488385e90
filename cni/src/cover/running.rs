//! Covers the pods that were running before weft's plugin was installed.
//!
//! Runtimes keep the result of each attachment in a file, which libcni writes. A file can outlive
//! its pod, whose veth is then gone.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use futures::{StreamExt as _, stream};
use serde::Deserialize;
use serde_json::Value;
use weft_schema::keys;

use super::result::Outcome;
use super::{Pod, cover};
use crate::link::open_links;
use crate::machine::within;
use crate::precedence::text_of;
use crate::{Attach, Error};

/// Where the running pods of a node are found.
pub(crate) struct Running<'a> {
    pub(crate) root: Option<&'a Path>,
    /// The directory of the results, below `root`.
    pub(crate) results: &'a Path,
    /// Name of the other network.
    pub(crate) network: &'a str,
    pub(crate) ovsdb: &'a Path,
    pub(crate) patience: Duration,
}

impl Running<'_> {
    /// Covers all pods. An error of one does not stop the others, and the first is returned.
    pub(crate) async fn cover(&self) -> Result<(), Error> {
        let (mut seen, mut outcome) = (BTreeSet::new(), Ok(()));
        // The runtime may still be starting pods by the other network's file.
        let mut pause = tokio::time::interval(SETTLING);
        pause.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        for pass in 0..PASSES_MAX {
            pause.tick().await;
            let mut pods = self.find().await?;
            pods.retain(|(attach, _)| seen.insert(attach.sandbox.clone()));
            if pods.is_empty() && pass > 0 {
                break;
            }
            let covering = pods.iter().map(|(attach, pod)| async move {
                let (port, covered) = (&attach.iface_id, cover(attach, pod).await);
                match &covered {
                    Ok(()) => tracing::info!(port, "running pod covered"),
                    Err(it) => tracing::warn!(port, error = %it.with_causes(), "pod not covered"),
                }
                covered
            });
            let all = stream::iter(covering).buffer_unordered(AT_A_TIME);
            outcome = all.fold(outcome, async |all, one| all.and(one)).await;
        }
        outcome
    }

    async fn find(&self) -> Result<Vec<(Attach, Pod)>, Error> {
        let results = self.results.to_owned();
        let mut files = within(self.root, async move || Ok(read_all(&results))).await?;
        files.retain(|(_, it)| it.network_name == self.network);
        // Some networks give each sandbox of a pod the same veth name. The latest one has it.
        files.sort_by_key(|(time, _)| *time);
        let (links, mut pods) = (open_links()?, BTreeMap::new());
        for (time, file) in files {
            let Some(attach) = self.attach(&file) else {
                continue;
            };
            let found = async {
                let outcome = Outcome::read(&file.result)?;
                Ok::<_, Error>(Pod {
                    report: outcome.report(&file.if_name, time)?,
                    veth: outcome.veth(&links).await?,
                    is_running: true,
                })
            };
            match found.await {
                Ok(pod) => drop(pods.insert(pod.veth.index, (attach, pod))),
                // No warning, because the pod may have ended.
                Err(error) => tracing::info!(port = attach.iface_id, %error, "sandbox skipped"),
            }
        }
        Ok(pods.into_values().collect())
    }

    /// Returns `None` for a container that is no pod, and for a further interface of a pod.
    fn attach(&self, file: &Cached) -> Option<Attach> {
        let arguments = file.cni_args.iter().flatten();
        let argument = |key| Some(&arguments.clone().find(|it| it.0 == key)?.1);
        let port = keys::pod_port(argument("K8S_POD_NAMESPACE")?, argument("K8S_POD_NAME")?);
        (file.if_name == "eth0").then(|| Attach {
            ovsdb: self.ovsdb.to_owned(),
            interface: file.if_name.clone(),
            iface_id: port,
            uid: argument("K8S_POD_UID").cloned().unwrap_or_default(),
            sandbox: file.container_id.clone(),
            patience: self.patience,
            ..Attach::default()
        })
    }
}

/// A file of libcni's cache, of the kind `cniCacheV1`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Cached {
    container_id: String,
    if_name: String,
    network_name: String,
    cni_args: Option<Vec<(String, String)>>,
    result: Value,
}

/// Returns the files that can be read, each with the time of its attachment.
fn read_all(directory: &Path) -> Vec<(SystemTime, Cached)> {
    let read = |path: PathBuf| {
        let time = fs::metadata(&path).and_then(|it| it.modified()).ok()?;
        Some((time, serde_json::from_slice(&text_of(&path).ok()?).ok()?))
    };
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|it| read(it.path())).collect()
}

/// Time between two searches. The last one finds no further pod.
const SETTLING: Duration = Duration::from_secs(2);
const PASSES_MAX: usize = 10;
/// Number of pods that wait for their flows at once.
const AT_A_TIME: usize = 16;
