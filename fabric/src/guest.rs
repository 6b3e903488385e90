//! A stand-in for a virtual machine that can migrate: a pod that keeps its sockets while its
//! interface moves to another node.
//!
//! ```text
//!   sockets ─ eth0, a bridge ─┬─ to-n1 ─ the switch of n1
//!                             ╵  to-n2 ─ the switch of n2      at most one wire is in the bridge
//! ```
//!
//! A *wire* is the interface of a pod, without its addresses. Frames that arrive on a wire outside
//! the bridge are lost, like those to a paused machine.

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use weft_cni::netns::Netns;

use crate::pod::{INTERFACE, Pod};
use crate::tap::Tap;

/// See the [module](self).
#[derive(Debug)]
pub struct Guest {
    pod: Arc<Pod>,
    /// The pod's network namespace, which loses its path when the pod stops.
    namespace: File,
}

impl Guest {
    /// Turns a pod into a guest that runs on the pod's node.
    ///
    /// # Errors
    /// If `ip` fails.
    pub fn boot(pod: Arc<Pod>) -> Result<Guest> {
        let namespace = File::open(pod.netns().path())?;
        let (attached, wire) = (pod.attached(), wire(pod.node().name()));
        let (mac, mtu) = (attached.mac, attached.mtu);
        let mut commands = into_wire(&wire);
        commands.extend([
            format!("link set {wire} up"),
            format!("link add {INTERFACE} address {mac} mtu {mtu} up type bridge"),
            format!("link set {wire} master {INTERFACE}"),
        ]);
        for address in &attached.addresses {
            let flag = if address.addr().is_ipv6() {
                " nodad"
            } else {
                ""
            };
            commands.push(format!("address add {address} dev {INTERFACE}{flag}"));
        }
        for gateway in &attached.default_routes {
            commands.push(format!(
                "route add default via {gateway} dev {INTERFACE} onlink"
            ));
        }
        ip(pod.netns(), &commands)?;
        Ok(Guest { pod, namespace })
    }

    /// The pod with the guest's sockets.
    #[must_use]
    pub fn pod(&self) -> &Arc<Pod> {
        &self.pod
    }

    /// Takes the interface of a pod on another node as a further wire. Stopping that pod removes
    /// it.
    ///
    /// # Errors
    /// If `ip` fails.
    pub fn prepare(&self, target: &Pod) -> Result<()> {
        let wire = wire(target.node().name());
        let (process, file) = (std::process::id(), self.namespace.as_raw_fd());
        let mut commands = into_wire(&wire);
        commands.push(format!("link set {wire} netns /proc/{process}/fd/{file}"));
        ip(target.netns(), &commands)?;
        let silent = format!("link set {wire} addrgenmode none");
        ip(self.pod.netns(), &[silent, format!("link set {wire} up")])
    }

    /// Moves the guest from the wire of one node to that of another. It does not announce itself.
    ///
    /// # Errors
    /// If `ip` fails.
    pub fn migrate(&self, source: &str, target: &str) -> Result<()> {
        let commands = [
            format!("link set {} nomaster", wire(source)),
            format!("link set {} master {INTERFACE}", wire(target)),
        ];
        ip(self.pod.netns(), &commands)
    }

    /// Sends the reverse ARP request with which QEMU announces a machine, on the wire of a node.
    ///
    /// # Errors
    /// If there is no such wire.
    pub async fn announce(&self, node: &str) -> Result<()> {
        let mac = self.pod.attached().mac.0;
        let header = [0x80, 0x35, 0, 1, 8, 0, 6, 4, 0, 3];
        let mut frame = [&[0xff; 6][..], &mac, &header, &mac, &[0; 4], &mac].concat();
        frame.resize(60, 0);
        Ok(self.tap(node)?.send(&frame).await?)
    }

    /// Opens a tap on the wire of a node.
    ///
    /// # Errors
    /// If there is no such wire.
    pub fn tap(&self, node: &str) -> Result<Tap> {
        Ok(Tap::open(self.pod.netns(), &wire(node))?)
    }
}

fn wire(node: &str) -> String {
    format!("to-{node}")
}

/// Returns the commands that turn a pod's interface into a wire that is down.
fn into_wire(wire: &str) -> Vec<String> {
    vec![
        format!("link set {INTERFACE} down"),
        format!("address flush dev {INTERFACE}"),
        format!("link set {INTERFACE} name {wire} address 02:00:00:00:00:01 arp off"),
        format!("link set {wire} addrgenmode none"),
    ]
}

/// Runs commands of `ip` in one process.
fn ip(netns: &Netns, commands: &[String]) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"printf '%s\n' "$@" | ip -batch -"#, "ip"]);
    let output = netns.run(|| shell.args(commands).output())??;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip {commands:?}: {error}");
    Ok(())
}
