//! A small container runtime. It calls CNI plugins as containerd does, with environment variables
//! and standard input.
//!
//! ```text
//! ADD: first plugin to last, each with the previous result    DEL: last to first; CHECK: each with the result of ADD
//! ```
//!
//! `weft-cni` is this program (see `main`). Other plugins come from the distribution.
//!
//! Must not: correct the answer of a plugin.

use std::{
    io::Write,
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use weft_cni::netns::Netns;
use weft_fabric::{node::Node, patience::scaled};

use super::{host::AS_WEFT_CNI, lab::PATIENCE};

/// Directory of the plugins from the Debian package `containernetworking-plugins`.
const STOCK: &str = "/usr/lib/cni";

/// A runtime on one node, with one network.
#[derive(Clone)]
pub(super) struct Runtime {
    node: Arc<Node>,
    /// Content of the `.conflist` file.
    pub network: Value,
    /// Runtime configuration by capability. Plugins get the values of the capabilities that they
    /// declare.
    pub capabilities: Value,
}

/// A container. Its network namespace is removed when this value is dropped.
#[derive(Debug)]
pub(super) struct Container {
    pub id: String,
    pub netns: Netns,
    /// `CNI_ARGS`.
    pub arguments: String,
}

/// The result of a plugin, or its error.
pub(super) type Answer = Result<Value, Value>;

impl Drop for Container {
    fn drop(&mut self) {
        // An error here must not hide the failure of a case.
        let _ = Netns::remove(self.netns.path());
    }
}

impl Container {
    /// Creates a container for a Kubernetes pod.
    pub(super) fn of_pod(id: &str, pod: &str, uid: &str) -> anyhow::Result<Container> {
        let (namespace, name) = pod.split_once('/').context("namespace/name")?;
        let arguments = format!(
            "IgnoreUnknown=1;K8S_POD_NAMESPACE={namespace};K8S_POD_NAME={name};K8S_POD_INFRA_CONTAINER_ID={id};K8S_POD_UID={uid}"
        );
        Container::new(id, arguments)
    }

    /// Creates a container without Kubernetes.
    pub(super) fn new(id: &str, arguments: String) -> anyhow::Result<Container> {
        Ok(Container {
            id: id.to_owned(),
            netns: Netns::create(Path::new("/run/netns").join(id))?,
            arguments,
        })
    }
}

impl Runtime {
    /// Returns a runtime that uses only weft's plugin.
    pub(super) fn new(node: &Arc<Node>) -> Runtime {
        Runtime::with(node, "1.1.0", &[weft(node)])
    }

    /// Returns a runtime that uses a chain of plugins.
    pub(super) fn with(node: &Arc<Node>, version: &str, plugins: &[Value]) -> Runtime {
        Runtime {
            node: Arc::clone(node),
            network: json!({"cniVersion": version, "name": "weft", "plugins": plugins}),
            capabilities: json!({}),
        }
    }

    /// Attaches a container. Returns the result of the last plugin.
    pub(super) async fn add(
        &self,
        container: &Container,
        interface: &str,
    ) -> anyhow::Result<Answer> {
        let mut result = None;
        for plugin in self.plugins() {
            match self
                .call("ADD", plugin, Some((container, interface)), result)
                .await?
            {
                Ok(next) => result = Some(next),
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(result.context("a network without plugins")?))
    }

    /// Detaches a container.
    pub(super) async fn del(
        &self,
        container: &Container,
        interface: &str,
        result: Option<&Value>,
    ) -> anyhow::Result<Answer> {
        let plugins: Vec<&Value> = self.plugins().collect();
        let of = Some((container, interface));
        self.each("DEL", plugins.into_iter().rev(), of, result)
            .await
    }

    /// Checks whether a container is still attached correctly.
    pub(super) async fn check(
        &self,
        container: &Container,
        interface: &str,
        result: &Value,
    ) -> anyhow::Result<Answer> {
        let of = Some((container, interface));
        self.each("CHECK", self.plugins(), of, Some(result)).await
    }

    /// Removes all attachments except for the valid ones.
    pub(super) async fn gc(&self, valid: &[(&Container, &str)]) -> anyhow::Result<Answer> {
        let valid = valid.iter();
        let valid = valid.map(
            |(container, interface)| json!({"containerID": container.id, "ifname": interface}),
        );
        let mut runtime = self.clone();
        for plugin in runtime.network["plugins"]
            .as_array_mut()
            .context("plugins")?
        {
            plugin["cni.dev/valid-attachments"] = valid.clone().collect();
        }
        runtime.each("GC", runtime.plugins(), None, None).await
    }

    /// Checks whether containers can be attached.
    pub(super) async fn status(&self) -> anyhow::Result<Answer> {
        self.each("STATUS", self.plugins(), None, None).await
    }

    fn plugins(&self) -> impl Iterator<Item = &Value> {
        self.network["plugins"].as_array().into_iter().flatten()
    }

    /// Prepares the call of a plugin.
    pub(super) fn prepare(
        &self,
        command: &str,
        plugin: &Value,
        of: Option<(&Container, &str)>,
        result: Option<Value>,
    ) -> anyhow::Result<Call> {
        let mut configuration = plugin.clone();
        for key in ["cniVersion", "name"] {
            configuration[key] = self.network[key].clone();
        }
        for (capability, value) in self.capabilities.as_object().into_iter().flatten() {
            if plugin["capabilities"][capability] == true {
                configuration["runtimeConfig"][capability] = value.clone();
            }
        }
        if let Some(result) = result {
            configuration["prevResult"] = result;
        }
        let mut program = program(plugin["type"].as_str().context("type")?);
        program.env("CNI_COMMAND", command).env("CNI_PATH", STOCK);
        if let Some((container, interface)) = of {
            program
                .env("CNI_CONTAINERID", &container.id)
                .env("CNI_IFNAME", interface)
                .env("CNI_NETNS", container.netns.path())
                .env("CNI_ARGS", &container.arguments);
        }
        Ok(Call {
            program,
            configuration,
        })
    }

    async fn each<'a>(
        &self,
        command: &str,
        plugins: impl Iterator<Item = &'a Value>,
        of: Option<(&Container, &str)>,
        result: Option<&Value>,
    ) -> anyhow::Result<Answer> {
        for plugin in plugins {
            let answer = self.call(command, plugin, of, result.cloned()).await?;
            match answer {
                // Only ADD has a result.
                Ok(result) => ensure!(result.is_null(), "{command} returned {result}"),
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(Value::Null))
    }

    /// Calls one plugin.
    async fn call(
        &self,
        command: &str,
        plugin: &Value,
        of: Option<(&Container, &str)>,
        result: Option<Value>,
    ) -> anyhow::Result<Answer> {
        let call = self.prepare(command, plugin, of, result)?;
        let netns = self.node.netns().clone();
        let output =
            tokio::task::spawn_blocking(move || netns.run(|| call.start()?.wait_with_output()));
        let output = output.await???;
        let text = String::from_utf8_lossy(&output.stdout);
        let answer: Value = match text.trim() {
            "" => Value::Null,
            text => serde_json::from_str(text)
                .with_context(|| format!("{command} returned invalid JSON: {text}"))?,
        };
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success() || answer["code"].is_u64(),
            "{command}: {}: {answer} {stderr}",
            output.status
        );
        Ok(match output.status.success() {
            true => Ok(answer),
            false => Err(answer),
        })
    }
}

/// The prepared call of a plugin.
pub(super) struct Call {
    program: Command,
    configuration: Value,
}

impl Call {
    /// Starts the plugin in the calling thread's network namespace.
    pub(super) fn start(mut self) -> std::io::Result<Child> {
        let mut child = self.program.spawn()?;
        let mut input = child.stdin.take().expect("stdin is piped");
        input.write_all(self.configuration.to_string().as_bytes())?;
        Ok(child)
    }
}

/// Returns the configuration of weft's plugin for a node. Its sockets and logs are in the node's
/// directory.
pub(super) fn weft(node: &Node) -> Value {
    json!({
        "type": "weft-cni",
        "ovsdb": node.ovsdb(),
        "logFile": node.directory().join("weft-cni.log"),
        "capabilities": {"bandwidth": true},
        "wait": scaled(PATIENCE).as_secs(),
    })
}

fn program(kind: &str) -> Command {
    let mut program = match kind {
        "weft-cni" => {
            let own = std::env::current_exe().expect("/proc is mounted");
            let mut program = Command::new(own);
            program.env(AS_WEFT_CNI, "1");
            program
        }
        stock => Command::new(Path::new(STOCK).join(stock)),
    };
    program
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    program
}
