//! Pods that a runtime starts through a node's first CNI file, by hand or for the lab's kubelet.

use std::net::IpAddr;
use std::{fs, ops::Deref, sync::Arc};

use anyhow::{Context, Result, anyhow};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::watch;
use weft_cni::{Attached, netns::Netns};
use weft_fabric::internal::{Sandbox, Scheduled, start_beside};
use weft_fabric::kubelet::{Kubelet, PortsOf};
use weft_fabric::{fabric::Fabric, node::Node, patience::scaled};

use super::network::{self, results};
use crate::cases::lab::{DIRECTORY, Lab, PATIENCE, sh};
use crate::cases::runtime::{Container, Runtime};
use crate::cases::witness::Witness;

/// Passes the pods in the lab's manifests to its kubelet.
pub(in crate::cases) struct Scheduler(watch::Sender<Vec<Scheduled>>);

impl Scheduler {
    /// Installs the other network and weft on all nodes, and starts a kubelet.
    pub(in crate::cases) async fn start(
        fabric: &Arc<Fabric>,
        ports: PortsOf,
    ) -> Result<(Kubelet, Scheduler)> {
        network::create(fabric)?;
        network::set_up(fabric).await?;
        let (scheduler, nodes) = (Scheduler(watch::Sender::default()), Arc::clone(fabric));
        scheduler.read()?;
        let runtime = move |pod: Scheduled| -> BoxFuture<'static, Result<Box<dyn Sandbox>>> {
            let node = nodes.node(&pod.node).cloned();
            Box::pin(async move {
                let container = sandbox(&pod.name, &pod.uid)?;
                let asked = json!({"ips": pod.addresses});
                let added = Added::new(node.context("a node")?, container, asked);
                Ok(Box::new(added.await?) as _)
            })
        };
        let source = (scheduler.0.subscribe(), Arc::new(runtime) as _);
        Ok((start_beside(Arc::clone(fabric), source, ports), scheduler))
    }

    /// Gives each Pod in a file of manifests a UID, as an API server would. Passes its request
    /// for an address to the other network.
    pub(in crate::cases) fn admit(text: &str) -> Result<String> {
        let admit = |document: &str| {
            if !document.contains("nodeName") {
                return Ok(document.to_owned());
            }
            let mut pod: Value = serde_saphyr::from_str(document)?;
            let own = pod["metadata"]["name"].as_str().context("a name")?;
            pod["metadata"]["uid"] = json!(format!("uid-{own}"));
            if let Some(all) = pod
                .pointer_mut("/metadata/annotations")
                .and_then(Value::as_object_mut)
                && let Some(asked) = all.remove("weft.dev/addresses")
            {
                all.insert(ASKED.to_owned(), asked);
            }
            Ok(format!("\n{pod}"))
        };
        let documents: Result<Vec<_>> = text.split("\n---").map(admit).collect();
        Ok(documents?.join("\n---") + "\n")
    }

    /// Reads the manifests again.
    pub(in crate::cases) fn read(&self) -> Result<()> {
        let mut pods = Vec::new();
        for file in fs::read_dir(DIRECTORY)? {
            let text = fs::read_to_string(file?.path())?;
            for document in text.split("\n---").filter(|it| it.contains("nodeName")) {
                pods.extend(scheduled(&serde_saphyr::from_str(document)?));
            }
        }
        self.0.send_replace(pods);
        Ok(())
    }
}

fn scheduled(object: &Value) -> Option<Scheduled> {
    let of = |key| object["metadata"][key].as_str();
    let asked = object["metadata"]["annotations"][ASKED].as_str();
    let asked = asked.and_then(|it| it.parse().ok()).map(network::with_ipv6);
    let pod = Scheduled {
        addresses: asked.iter().flatten().map(ToString::to_string).collect(),
        name: format!("{}/{}", of("namespace").unwrap_or("default"), of("name")?),
        uid: of("uid")?.to_owned(),
        node: object["spec"]["nodeName"].as_str()?.to_owned(),
    };
    // A pod with a status runs already, and is not covered.
    (object["kind"] == "Pod" && object["status"].is_null()).then_some(pod)
}

/// A container after its `ADD`.
#[derive(Debug)]
pub(super) struct Added {
    pub(super) container: Container,
    pub(super) node: Arc<Node>,
    pub(super) result: Value,
    attached: Attached,
    capabilities: Value,
}

impl Added {
    async fn new(node: Arc<Node>, container: Container, capabilities: Value) -> Result<Added> {
        let runtime = runtime(&node, &capabilities)?;
        let result = runtime.add(&container, "eth0").await?;
        let result = result.map_err(|error| anyhow!("ADD of {}: {error}", container.id))?;
        let arguments = container.arguments.split(';');
        let arguments = arguments.filter_map(|it| it.split_once('='));
        let cached = json!({
            "kind": "cniCacheV1", "containerId": container.id, "ifName": "eth0",
            "networkName": "other", "cniArgs": Vec::from_iter(arguments), "result": result,
        });
        fs::write(results(&node).join(&container.id), cached.to_string())?;
        Ok(Added {
            attached: attached(&result).with_context(|| format!("the result {result}"))?,
            container,
            node,
            result,
            capabilities,
        })
    }

    /// Returns the name of the node's end of its veth pair.
    pub(super) fn veth(&self) -> &str {
        &self.attached.host_interface
    }
}

impl Sandbox for Added {
    fn netns(&self) -> &Netns {
        &self.container.netns
    }

    fn attached(&self) -> &Attached {
        &self.attached
    }

    fn remove(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async {
            let (runtime, id) = (runtime(&self.node, &self.capabilities)?, &self.container.id);
            let answer = runtime.del(&self.container, "eth0", Some(&self.result));
            (answer.await?).map_err(|error| anyhow!("DEL of {id}: {error}"))?;
            fs::remove_file(results(&self.node).join(id))?;
            Ok(Netns::remove(self.netns().path())?)
        })
    }
}

fn attached(result: &Value) -> Option<Attached> {
    let interface = |prefix: &str| {
        let mut all = result["interfaces"].as_array()?.iter();
        all.find(|it| it["name"].as_str().is_some_and(|it| it.starts_with(prefix)))
    };
    let (own, veth, ips) = (interface("eth0")?, interface("veth")?, &result["ips"]);
    let each = |key| (ips.as_array().into_iter().flatten()).filter_map(move |it| it[key].as_str());
    let gateways = Vec::from_iter(each("gateway").flat_map(str::parse));
    Some(Attached {
        host_interface: veth["name"].as_str()?.to_owned(),
        host_mac: veth["mac"].as_str()?.parse().ok(),
        mac: own["mac"].as_str()?.parse().ok()?,
        addresses: each("address").flat_map(str::parse).collect(),
        default_routes: gateways.clone(),
        gateways,
        mtu: 1500,
        further: Vec::new(),
        steps: Default::default(),
    })
}

/// A pod in the namespace `shop` that a case has started, with a witness on port 80.
pub(super) struct Pod {
    added: Added,
    pub(super) addresses: [IpAddr; 2],
    _witness: Witness,
}

impl Deref for Pod {
    type Target = Added;

    fn deref(&self) -> &Added {
        &self.added
    }
}

impl Pod {
    pub(super) async fn start(lab: &Lab, name: &str, node: u8) -> Result<Pod> {
        Pod::start_with(lab, name, node, json!({})).await
    }

    pub(super) async fn start_with(
        lab: &Lab,
        name: &str,
        node: u8,
        capabilities: Value,
    ) -> Result<Pod> {
        let node = Arc::clone(&lab.fabric.nodes()[usize::from(node) - 1]);
        let container = sandbox(&format!("shop/{name}"), &format!("uid-{name}"))?;
        let added = Added::new(node, container, capabilities).await?;
        Ok(Pod {
            addresses: [0, 1].map(|it| added.attached.addresses[it].addr()),
            _witness: Witness::start(added.netns(), name, 80)?,
            added,
        })
    }

    pub(super) fn netns(&self) -> &Netns {
        self.added.netns()
    }

    pub(super) async fn stop(self) -> Result<()> {
        self.added.remove().await
    }
}

/// Returns a runtime with the node's first network by name.
pub(super) fn runtime(node: &Arc<Node>, capabilities: &Value) -> Result<Runtime> {
    let files = fs::read_dir(node.directory().join("cni/net.d"))?;
    let first = files.flatten().map(|it| it.path()).min();
    let mut runtime = Runtime::new(node);
    runtime.network = serde_json::from_slice(&fs::read(first.context("no network")?)?)?;
    let plugin = &mut runtime.network["plugins"][0];
    if plugin["type"] == "weft-cni" {
        plugin["logFile"] = json!(node.directory().join("weft-cni.log"));
        plugin["wait"] = scaled(PATIENCE).as_secs().into();
    }
    runtime.capabilities = capabilities.clone();
    Ok(runtime)
}

/// Creates a new sandbox of the pod `NAMESPACE/NAME`.
pub(super) fn sandbox(pod: &str, uid: &str) -> Result<Container> {
    let unique = uuid::Uuid::new_v4().simple().to_string();
    let id = format!("{}-{}", pod.replace('/', "_"), &unique[..8]);
    let container = Container::of_pod(&id, pod, uid)?;
    sh(
        &container.netns,
        "ip link set lo up; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad",
    )?;
    Ok(container)
}

/// Annotation of a pod: the IPv4 address that the other network is to give it.
const ASKED: &str = "example.com/address";
