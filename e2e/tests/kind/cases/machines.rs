//! The clusters of `make e2e-machines`, and the installation on them.
//!
//! A boot takes minutes on an emulated processor. So there are only two shapes of two nodes, and
//! each node differs from the others in several ways.
//!
//! Must not: change a manifest. Settings go into the ConfigMap, as the manual describes.

use std::env;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use weft_lab::IMAGES;
use weft_lab::machines::{Image, Machines, NetworkService, POD_NETWORKS, Profile, Settings, Shape};

use super::faults::configure;
use super::install;
use crate::cluster::{Cluster, PREVIOUS, Version, folder, released_name, root};
use crate::program::tell;
use crate::report;

/// A control-plane node as Debian sets it up, and a worker with containerd's usual settings.
const KUBEADM: Shape = Shape {
    name: "kubeadm",
    is_kubeadm: true,
    nodes: &[
        Profile {
            network: NetworkService::Ifupdown,
            runtime: "crun",
            plugins: None,
        },
        Profile {
            network: NetworkService::Networkd,
            runtime: "runc",
            plugins: Some("/opt/cni/bin"),
        },
    ],
};

/// Two workers with a firewall.
const MANAGED: Shape = Shape {
    name: "managed",
    is_kubeadm: false,
    nodes: &[WITH_FIREWALL, WITH_FIREWALL],
};

/// Address of the Service network that every node has on a dummy interface.
pub(crate) const LOCAL_DNS: &str = "10.96.0.53";

/// Creates the cluster `kubeadm`, and installs weft.
pub(crate) fn kubeadm() -> Result<Cluster> {
    start(&KUBEADM, Version::Current, &[])
}

/// Creates the cluster `kubeadm`, and installs the previous version.
pub(crate) fn previous() -> Result<Cluster> {
    // An emulated switch can pause for longer than three default intervals.
    start(&KUBEADM, Version::Previous, &[("watchInterval", "1000")])
}

/// Creates the cluster `managed`, and installs weft.
pub(crate) fn managed() -> Result<Cluster> {
    start(
        &MANAGED,
        Version::Current,
        &[("clusterCIDRs", POD_NETWORKS)],
    )
}

/// Returns the nodes of this cluster with their profiles.
pub(crate) fn profiles(cluster: &Cluster) -> Result<Vec<(String, &'static Profile)>> {
    let mut shapes = [&KUBEADM, &MANAGED].into_iter();
    let shape = shapes.find(|shape| shape.name == cluster.name());
    let shape = shape.context("the case needs a cluster of machines")?;
    Ok(cluster.nodes()?.into_iter().zip(shape.nodes).collect())
}

/// Boots the nodes, and installs weft with these keys in its ConfigMap.
fn start(shape: &'static Shape, version: Version, keys: &[(&str, &str)]) -> Result<Cluster> {
    let machines = match (env::var("WEFT_QEMU"), env::var_os("WEFT_USER_MODE_LINUX")) {
        (Ok(processor), _) => Machines::start(shape, &settings(&processor)?)?,
        (_, Some(program)) => {
            Machines::start_in_user_mode(shape, &settings("")?, program.as_ref())?
        }
        _ => bail!("neither WEFT_QEMU nor WEFT_USER_MODE_LINUX is set: run make e2e-machines"),
    };
    let has_new_images = machines.has_new_images();
    let cluster = Cluster::of(machines);
    if cluster
        .kubectl("get configmap -n weft-system weft")
        .is_err()
    {
        for node in cluster.nodes()? {
            cluster.on_node(&node, &LOCAL_DNS_SERVICE.replace("ADDRESS", LOCAL_DNS))?;
        }
        cluster.apply(CONFIGURATION)?;
        for (key, value) in keys.iter().chain([&POOL]) {
            configure(&cluster, key, value)?;
        }
    }
    tell("applying manifests/weft.yaml");
    cluster.apply(&cluster.installation(version)?)?;
    if has_new_images {
        cluster.kubectl("delete jobs,pods -n weft-system --all")?;
    }
    // Without a network, each case would fail only after its whole time limit.
    let is_up = STAGES.iter().try_for_each(|it| cluster.wait(it));
    if is_up.is_err() {
        report::write(&cluster, &folder().join(shape.name));
        cluster.stop();
    }
    is_up.context("the nodes got no network, so no case has run")?;
    Ok(cluster)
}

fn settings(processor: &str) -> Result<Settings> {
    let folder = env::var_os("WEFT_LAB").map(PathBuf::from);
    let manifest = Version::Current.released("weft.yaml")?;
    let image = |local: &str, alias: Option<&str>| Image {
        local: local.to_owned(),
        alias: alias.map(str::to_owned),
    };
    let mut images = Vec::from(IMAGES.map(|it| image(it, released_name(&manifest, it))));
    images.extend(PREVIOUS.map(|it| image(it, None)));
    Ok(Settings {
        folder: folder.unwrap_or_else(|| root().join("target/machines")),
        processor: processor.split_whitespace().map(str::to_owned).collect(),
        images,
    })
}

pub(crate) fn removal_leaves_nothing_on_the_machines(cluster: &Cluster) -> Result<()> {
    let [weft, uninstall] = ["weft.yaml", "weft-uninstall.yaml"].map(|it| cluster.manifests(it));
    install::remove(cluster, &format!("-f {weft}"), &format!("-f {uninstall}"))?;
    for node in cluster.nodes()? {
        cluster.on_node(&node, &format!("ip address show | grep -F {LOCAL_DNS}/32"))?;
        let left = cluster.on_node(&node, LEFT)?;
        ensure!(left.is_empty(), "{node} still has\n{left}");
    }
    Ok(())
}

/// The stages of an installation. Each has its own time limit, because it takes minutes on an
/// emulated node with firewalld.
const STAGES: [&str; 3] = [
    "rollout status -n weft-system deployment/weft",
    "wait --for=condition=Ready nodes --all",
    "wait --for=condition=NetworkUnavailable=false nodes --all",
];
const WITH_FIREWALL: Profile = Profile {
    network: NetworkService::NetworkManager,
    runtime: "crun",
    plugins: Some("/opt/cni/bin"),
};
/// A network reserved for documentation (RFC 5737).
const POOL: (&str, &str) = ("loadBalancerPools", "198.51.100.0/26");
const CONFIGURATION: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: weft-system}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: weft, namespace: weft-system}
";
/// Creates the interface of NodeLocal DNSCache, now and at every boot.
const LOCAL_DNS_SERVICE: &str = "cat >/etc/systemd/system/local-dns.service <<END
[Unit]
Before=kubelet.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link add nodelocaldns type dummy
ExecStart=ip address add ADDRESS/32 dev nodelocaldns
[Install]
WantedBy=multi-user.target
END
systemctl enable --now --no-reload local-dns";
/// Prints leftovers that only these nodes can have.
const LEFT: &str = "find /usr/lib/cni /opt/cni/bin /var/lib/weft -mindepth 1 2>/dev/null
grep -rE 'weft|6640|6653|6081|10256|esp' /etc/firewalld --include=*.xml
nft list ruleset | grep -E 'weft0|6640'
for family in -4 -6; do
    ip $family route show table all | grep -E '10[.:](244|96)[.:]|table [0-9]' | grep -v nodelocaldns
    ip $family rule | grep -vE 'from all lookup (local|main|default)'
done
true";
