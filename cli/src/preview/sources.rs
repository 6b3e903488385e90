//! Reads the present objects and the record of connections, from a cluster or from files.
//!
//! The *record* is what `weft connections` lists. Each of its *lines* counts the connections
//! between two ends, which are workloads or single pods.
//!
//! Invariant: every request to the API server is a GET. The record needs `kubectl exec`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Error, Result};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use weft_inspect::Answer;
use weft_inspect::internal::connections::{Connections, Detail, Selection};
use weft_northd::index::Config;
use weft_northd::internal::list_cluster;
use weft_preview::internal::{Cluster, Origin, Record};
use weft_schema::internal::settings::Features;

use super::files;
use crate::arguments::preview::{Objects, Sources};
use crate::inspect::{Plugin, connections, now_ms};
use crate::kubectl::NAMESPACE;
use crate::record_file;
use crate::terminal::in_one_line;

/// The objects before a change.
pub(super) struct Present {
    pub(super) cluster: Cluster,
    /// The namespace of objects that name none.
    pub(super) namespace: String,
    /// A sentence for each document that could not be read.
    pub(super) gaps: Vec<String>,
    /// True if `--set` enforces Cilium's policies, which the cluster only reports.
    pub(super) switches_on: bool,
}

impl Present {
    pub(super) async fn read(sources: &Objects, namespace: Option<&str>) -> Result<Self, Answer> {
        if sources.manifests.is_empty() {
            let present = Self::of_cluster(sources, namespace).await;
            return present.map_err(|error| Answer::unknown(&in_one_line(&error)));
        }
        let namespace =
            namespace.map_or_else(|| sources.kubeconfig.namespace(), |it| Ok(it.into()));
        let namespace = namespace.map_err(|error| Answer::usage(&in_one_line(&error)))?;
        let (inventory, problems) = files::read(&sources.manifests, &namespace)?;
        let settings = settings(&ConfigMap::default(), sources);
        let (config, features) = settings.map_err(|error| Answer::usage(&error))?;
        let mut cluster = Cluster::new(inventory, config, features, Origin::Manifests);
        cluster.assumes_families = sources.set.iter().all(|it| it.0 != "clusterCIDRs");
        Ok(Present {
            cluster,
            namespace,
            gaps: problems.iter().map(ToString::to_string).collect(),
            switches_on: false,
        })
    }

    async fn of_cluster(sources: &Objects, namespace: Option<&str>) -> Result<Self> {
        let (client, server) = sources.kubeconfig.client().await?;
        let maps = Api::<ConfigMap>::namespaced(client.clone(), NAMESPACE);
        let map = maps.get_opt("weft").await.context(server.clone())?;
        let map = map.unwrap_or_default();
        let own = weft_operator::internal::in_force(&map, BTreeMap::new());
        let was_on = own.is_ok_and(|it| it.1.enforces_cilium);
        let settings = settings(&map, sources);
        let (config, features) = settings.map_err(Error::msg).context("ConfigMap weft")?;
        let inventory = list_cluster(&client, &features).await;
        let inventory = inventory.map_err(Error::msg).context(server)?;
        Ok(Present {
            switches_on: features.enforces_cilium && !was_on,
            cluster: Cluster::new(inventory, config, features, Origin::ApiServer),
            namespace: namespace.unwrap_or(client.default_namespace()).to_owned(),
            gaps: Vec::new(),
        })
    }
}

fn settings(map: &ConfigMap, sources: &Objects) -> Result<(Config, Features), String> {
    let changes = sources.set.iter().cloned().collect();
    let (configuration, features) = weft_operator::internal::in_force(map, changes)?;
    Ok((
        weft_replica::internal::index_config(&configuration)?,
        features,
    ))
}

/// Returns at least the lines with an end in one of these namespaces. `None` stands for all.
pub(super) async fn record(
    sources: &Sources,
    namespaces: Option<BTreeSet<String>>,
) -> Result<Record, Answer> {
    let recent = |mut record: Connections| {
        if let Some(since) = sources.since {
            record.start_at(since.at(now_ms()));
        }
        match record.coverage.since_ms > Some(record.coverage.now_ms) && sources.since.is_some() {
            true => Record::Unreadable("The record ends before --since.".to_owned()),
            false => Record::Read(record.into()),
        }
    };
    if !sources.record.is_empty() {
        let record = of_files(sources).map_err(|error| Answer::usage(&in_one_line(&error)));
        return record.map(recent);
    }
    let is_here = sources.target.socket.is_some();
    if !is_here && !sources.objects.manifests.is_empty() {
        return Ok(Record::None);
    }
    let options = sources.objects.kubeconfig.words();
    let plugin = (!is_here).then_some(Plugin {
        options: &options,
        words: &[],
    });
    // The lines of all pods of a cluster would be too many.
    let namespace = namespaces
        .filter(|it| it.len() == 1)
        .and_then(|mut it| it.pop_first());
    let selection = Selection {
        detail: namespace
            .as_ref()
            .map_or(Detail::Workloads, |_| Detail::Pods),
        namespace,
        has_requests: true,
        ..Selection::default()
    };
    Ok(
        match connections::fetch(&sources.target, plugin, selection).await {
            Ok(connections) => recent(connections),
            Err(error) => Record::Unreadable(in_one_line(&error)),
        },
    )
}

/// Adds the rest of the cluster to the record of a namespace. A sweep over addresses leaves only a
/// few lines in each namespace, which look like real connections.
pub(super) async fn with_other_namespaces(
    sources: &Sources,
    own: Record,
    namespace: &str,
) -> Result<Record, Answer> {
    let Record::Read(mut own) = own else {
        return Ok(own);
    };
    Ok(match record(sources, None).await? {
        Record::Read(mut all) => {
            (all.connections)
                .retain(|it| it.from.namespace != namespace && it.to.namespace != namespace);
            own.connections.append(&mut all.connections);
            Record::Read(own)
        }
        missing => missing,
    })
}

fn of_files(sources: &Sources) -> Result<Connections> {
    let texts = files::texts(&sources.record)?;
    let records = texts
        .iter()
        .map(|(file, text)| record_file::parse(file, text));
    let mut all = Connections::union(records.collect::<Result<_>>()?)
        .context("--record: the directory has no .json file")?;
    all.coverage.age_ms = now_ms().saturating_sub(all.coverage.now_ms);
    Ok(all)
}
