//! A pod of the fabric: a network namespace with a responder, attached by the code of the CNI
//! plugin.
//!
//! ```text
//! Pod ─owns─▶ a task that records which probes its interface received
//!     ─owns─▶ its responder's tasks        ─owns─▶ its pinger's tasks
//! ```

use std::{
    collections::HashSet,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::Context;
use futures::future::BoxFuture;
use tokio::{sync::Notify, task::JoinHandle};
use uuid::Uuid;
use weft_cni::{Attach, Attached, Detach, attach_pod, detach, netns::Netns};

use crate::{
    node::Node,
    patience::scaled,
    ping::{Family, Pinger, Token, echo_request_token},
    responder::{ContainerPort, Responder},
    runtime::Sandbox,
    tap::{Direction, Tap},
};

/// Description of a pod.
#[derive(Clone, Debug)]
pub struct PodSpec {
    /// `namespace/name`; the responder puts it into its answers.
    pub name: String,
    /// Name of its logical switch port.
    pub port: String,
    /// Its UID.
    pub uid: String,
    /// Ports on which its responder listens.
    pub container_ports: Vec<ContainerPort>,
}

/// A running pod.
#[derive(Debug)]
pub struct Pod {
    spec: PodSpec,
    node: Arc<Node>,
    sandbox: Box<dyn Sandbox>,
    pinger: Pinger,
    _responder: Responder,
    seen: Arc<Seen>,
    watch: JoinHandle<()>,
}

impl Drop for Pod {
    fn drop(&mut self) {
        self.watch.abort();
    }
}

impl Pod {
    /// Creates the network namespace, attaches it, and starts the responder. If a step fails, the
    /// namespace is removed again.
    ///
    /// # Errors
    /// The step that failed.
    pub async fn start(node: &Arc<Node>, spec: PodSpec, patience: Duration) -> anyhow::Result<Pod> {
        let sandbox = Uuid::new_v4().simple().to_string();
        let path = netns_path(&spec.port, &sandbox);
        let netns = Netns::create(&path)
            .with_context(|| format!("pod {}: network namespace", spec.name))?;
        let outcome = Pod::start_in(node, spec, netns, sandbox, patience).await;
        if outcome.is_err() {
            Netns::remove(&path)?;
        }
        outcome
    }

    async fn start_in(
        node: &Arc<Node>,
        spec: PodSpec,
        netns: Netns,
        sandbox: String,
        patience: Duration,
    ) -> anyhow::Result<Pod> {
        let what = Attach {
            ovsdb: node.ovsdb(),
            netns: netns.path().to_owned(),
            interface: INTERFACE.to_owned(),
            iface_id: spec.port.clone(),
            uid: spec.uid.clone(),
            sandbox: sandbox.clone(),
            patience,
            ..Attach::default()
        };
        let attached = node
            .netns()
            .run_async(async move || attach_pod(&what).await)
            .await?
            .with_context(|| format!("pod {} on {}", spec.name, node.name()))?;
        let mut attached = attached.into_iter().map(|(_, attached)| attached);
        let sandbox = Own {
            attached: attached.next().context("an interface")?,
            node: Arc::clone(node),
            netns,
            id: sandbox,
        };
        Pod::run_in(node, spec, Box::new(sandbox))
    }

    /// Starts the responder in a sandbox that has its interface.
    pub(crate) fn run_in(
        node: &Arc<Node>,
        spec: PodSpec,
        sandbox: Box<dyn Sandbox>,
    ) -> anyhow::Result<Pod> {
        let netns = sandbox.netns();
        let tap = Tap::open(netns, INTERFACE)?;
        let seen = Arc::new(Seen::default());
        let noted = Arc::clone(&seen);
        let watch = tokio::spawn(async move {
            // The tap fails when the interface is removed.
            while let Ok(frame) = tap.next().await {
                if frame.direction == Direction::In
                    && let Some(token) = echo_request_token(&frame.bytes)
                {
                    noted.note(token);
                }
            }
        });
        let pinger = Pinger::open(netns)?;
        let responder = Responder::start(netns, &spec.name, &spec.container_ports)
            .with_context(|| format!("pod {}: responder", spec.name))?;
        Ok(Pod {
            spec,
            node: Arc::clone(node),
            sandbox,
            pinger,
            _responder: responder,
            seen,
            watch,
        })
    }

    /// Detaches the pod and removes its namespace.
    ///
    /// # Errors
    /// The step that failed.
    pub async fn stop(&self) -> anyhow::Result<()> {
        let removed = self.sandbox.remove().await;
        removed.with_context(|| format!("pod {}", self.name()))
    }

    /// `namespace/name`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Its logical switch port.
    #[must_use]
    pub fn port(&self) -> &str {
        &self.spec.port
    }

    /// Its UID.
    #[must_use]
    pub fn uid(&self) -> &str {
        &self.spec.uid
    }

    /// The node it runs on.
    #[must_use]
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Its network namespace.
    #[must_use]
    pub fn netns(&self) -> &Netns {
        self.sandbox.netns()
    }

    /// Result of the attachment: MAC, addresses, gateways, MTU.
    #[must_use]
    pub fn attached(&self) -> &Attached {
        self.sandbox.attached()
    }

    /// Its addresses.
    #[must_use]
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.attached()
            .addresses
            .iter()
            .map(|network| network.addr())
            .collect()
    }

    /// Its first address of this family.
    #[must_use]
    pub fn address(&self, family: Family) -> Option<IpAddr> {
        self.addresses()
            .into_iter()
            .find(|address| Family::of(*address) == family)
    }

    /// Opens a tap on its interface.
    ///
    /// # Errors
    /// If the interface no longer exists.
    pub fn tap(&self) -> anyhow::Result<Tap> {
        Ok(Tap::open(self.netns(), INTERFACE)?)
    }

    /// Sends one echo request and waits for its reply, without a time limit. Returns the round-trip
    /// time, or `None` when the request cannot be sent.
    pub async fn ping(&self, address: IpAddr) -> Option<Duration> {
        self.pinger.ping(address, Token::new()).await
    }

    pub(crate) fn pinger(&self) -> &Pinger {
        &self.pinger
    }

    /// Waits until the pod's interface has received an echo request with this token, then forgets
    /// the token.
    pub(crate) async fn saw(&self, token: Token) {
        self.seen.wait_for(token).await;
    }
}

/// A sandbox that weft has attached.
#[derive(Debug)]
struct Own {
    node: Arc<Node>,
    netns: Netns,
    id: String,
    attached: Attached,
}

impl Sandbox for Own {
    fn netns(&self) -> &Netns {
        &self.netns
    }

    fn attached(&self) -> &Attached {
        &self.attached
    }

    fn remove(&self) -> BoxFuture<'_, anyhow::Result<()>> {
        let what = Detach {
            ovsdb: self.node.ovsdb(),
            interface: INTERFACE.to_owned(),
            sandbox: self.id.clone(),
            patience: scaled(DETACH_PATIENCE),
        };
        Box::pin(async {
            let node = self.node.netns();
            let detached = node.run_async(async move || detach(&what).await).await?;
            let removed = Netns::remove(self.netns.path());
            detached.context("detach")?;
            removed.context("network namespace")
        })
    }
}

/// Tokens of the echo requests that an interface received.
#[derive(Debug, Default)]
struct Seen {
    tokens: Mutex<HashSet<Token>>,
    changed: Notify,
}

impl Seen {
    fn note(&self, token: Token) {
        let mut tokens = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        if tokens.len() >= TOKENS_MAX {
            // No caller waits for these: they are from retries and cancelled probes.
            tokens.clear();
        }
        tokens.insert(token);
        self.changed.notify_waiters();
    }

    async fn wait_for(&self, token: Token) {
        let mut changed = std::pin::pin!(self.changed.notified());
        loop {
            // Enabled before the check, so that a token that arrives in between still wakes this
            // task.
            changed.as_mut().enable();
            if self
                .tokens
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .remove(&token)
            {
                return;
            }
            changed.as_mut().await;
            changed.set(self.changed.notified());
        }
    }
}

/// File of the network namespace, named after the port. A second pod on the same port gets a
/// suffix.
fn netns_path(port: &str, sandbox: &str) -> PathBuf {
    let path = Path::new("/run/netns").join(port);
    if path.exists() {
        path.with_file_name(format!("{port}-{}", &sandbox[..8]))
    } else {
        path
    }
}

/// Name of a pod's interface inside the pod.
pub const INTERFACE: &str = "eth0";
const DETACH_PATIENCE: Duration = Duration::from_secs(5);
const TOKENS_MAX: usize = 10_000;
