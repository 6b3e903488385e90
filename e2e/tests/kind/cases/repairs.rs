//! Faults of one node that no probe of Kubernetes notices. weft reports each, and repairs what it
//! can.

use anyhow::{Result, ensure};

use super::faults::configure;
use super::outages::{new_pod_answers, set_ups, set_ups_end};
use super::shop;
use crate::cluster::{Cluster, eventually};

pub(crate) fn a_host_that_loses_its_addresses_is_reported_and_repaired(
    cluster: &Cluster,
) -> Result<()> {
    let (_, last) = shop::ends(cluster)?;
    let ping = format!("ping -c 1 -W 2 {}", last.pod_address);
    let condition = |value| {
        let node = &last.node;
        cluster.wait(&format!(
            "wait --for=condition=NetworkUnavailable={value} node/{node}"
        ))
    };
    // As a restart of the node's network service does.
    cluster.on_node(&last.node, "ip address flush dev weft0")?;
    condition("true")?;
    await_event(cluster, &last.node, "HostNotAnswering")?;
    condition("false")?;
    eventually(|| cluster.on_node(&last.node, &ping).map(drop))
}

pub(crate) fn a_leftover_configuration_is_reported_on_its_node(cluster: &Cluster) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    let (before, file) = (set_ups(cluster)?, "/etc/cni/net.d/10-calico.conflist");
    let text = r#"{"cniVersion": "1.0.0", "name": "other", "plugins": [{"type": "calico"}]}"#;
    cluster.on_node(&last.node, &format!("echo '{text}' >{file}"))?;
    let on_node = format!("?(@.spec.template.spec.nodeName==\"{}\")", last.node);
    let jobs = "get jobs -n weft-system -l weft.dev/node";
    let job = cluster.kubectl(&format!(
        "{jobs} -o jsonpath={{.items[{on_node}].metadata.name}}"
    ))?;
    cluster.kubectl(&format!(
        "delete job -n weft-system --cascade=foreground --wait=false {job}"
    ))?;
    let reported = await_event(cluster, &last.node, "10-calico.conflist");
    cluster.on_node(&last.node, &format!("rm {file}"))?;
    reported?;
    set_ups_end(cluster, &before.replace(&job, ""), 1)?;
    new_pod_answers(cluster, first, &last.node)
}

pub(crate) fn a_dead_node_that_delays_new_authorities_is_reported(cluster: &Cluster) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    let secret = "-n weft-authorities secret weft-authorities";
    let read = |path| cluster.kubectl(&format!("get {secret} -o jsonpath={{{path}}}"));
    cluster.on_node(&last.node, "systemctl stop kubelet")?;
    cluster.wait(&format!(
        "wait --for=condition=Ready=Unknown node/{}",
        last.node
    ))?;
    let another = format!("after-{}", read(".metadata.resourceVersion")?);
    configure(cluster, "certificateAuthorities", &another)?;
    await_event(cluster, &last.node, "OldAuthoritiesTrusted")?;
    cluster.kubectl(&format!(
        "annotate --overwrite {secret} weft.dev/old-trusted-until=now"
    ))?;
    eventually(|| {
        ensure!(
            !read(".data")?.contains("next"),
            "the old CAs are still trusted"
        );
        Ok(())
    })?;
    cluster.on_node(&last.node, "systemctl start kubelet")?;
    new_pod_answers(cluster, first, &last.node)
}

/// Waits for an Event about an object with this text in its reason or message.
fn await_event(cluster: &Cluster, object: &str, text: &str) -> Result<()> {
    eventually(|| {
        let events = format!("get events -A --field-selector=involvedObject.name={object}");
        let events = cluster.kubectl(&events)?;
        ensure!(events.contains(text), "no Event with {text}:\n{events}");
        Ok(())
    })
}
