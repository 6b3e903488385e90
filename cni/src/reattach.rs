//! Attaches running pods again that have outlived weft's removal.
//!
//! ```text
//! removal   row of a pod's interface ─▶ alias of the node's end of its veth pair      (then the bridge is deleted, with all ports)
//! set-up    alias ─▶ the same port again ─▶ the controller installs its flows         (the pod still has its addresses and routes)
//! ```
//!
//! The alias disappears with the interface, so the removal leaves no file behind, and a reboot
//! leaves no alias.
//!
//! Must not: enter a pod. If a pod would need other settings, it is not attached, and the
//! controller reports it.

use std::{collections::BTreeSet, path::Path, time::Duration};

use weft_ovsdb::{Condition, Function, Operation, OperationResult, Set};
use weft_schema::{
    Table, keys,
    vswitch::{Interface, Policing, Shaping},
};

use crate::{
    Attach, Error,
    attach::ensure_port,
    error::Awaited,
    host_interface::{NETWORK, WITH},
    link::{ALIAS_MAX, open_links},
    ovs::{LocalOvsdb, State},
};

/// Stores each pod's port in the alias of the node's end of its veth pair. An alias is free text
/// that the kernel keeps for an interface.
///
/// It leaves out pods with a bandwidth limit, because the alias has no place for it, and they must
/// not run without. It also leaves out pods with secondary interfaces: after the removal, only the
/// address in a pod's status is known.
pub(crate) async fn record_ports(ovsdb: &Path, patience: Duration) -> Result<(), Error> {
    let mut ovsdb = LocalOvsdb::new(ovsdb, patience);
    ovsdb.root().await?;
    let pods = pods(ovsdb.state());
    let limited = ovsdb.transact(limited_ports()).await?;
    let limited = names(&limited);
    let links = open_links()?;
    for (name, alias) in pods {
        if !limited.contains(&*name) && links.find(&name).await?.is_some() {
            links.set_alias(&name, &alias).await?;
        }
    }
    Ok(())
}

/// Gives the interfaces of [`record_ports`] their ports again. Returns the names of these ports.
pub(crate) async fn attach_again(ovsdb: &Path, patience: Duration) -> Result<Vec<String>, Error> {
    let links = open_links()?;
    let aliases = links.aliases().await?;
    let pods = aliases
        .iter()
        .filter_map(|(name, alias)| Some((name, Recorded::read(alias)?)));
    let pods: Vec<_> = pods.collect();
    let mut attached = Vec::new();
    if pods.is_empty() {
        return Ok(attached);
    }
    let mut ovsdb = LocalOvsdb::new(ovsdb, patience);
    let datapath = |state: &State| Some(state.integration_bridge()?.datapath_type.clone());
    let datapath = ovsdb.wait_for(Awaited::Bridge, datapath).await?;
    for (name, pod) in pods {
        // The userspace datapath needs pods that compute checksums, which is a setting in the pod.
        if pod.datapath != datapath {
            continue;
        }
        let again = async {
            links.up(name).await?;
            ensure_port(&mut ovsdb, &pod.attach, name).await?;
            links.set_alias(name, "").await
        };
        match again.await {
            Ok(()) => attached.push(pod.attach.iface_id),
            // The pod may have ended meanwhile. The others still need their ports.
            Err(error) => {
                tracing::warn!(error = %error.with_causes(), interface = %name, "pod not attached again; restart it");
            }
        }
    }
    Ok(attached)
}

/// The port of a pod's interface, as an alias contains it.
#[derive(Debug)]
struct Recorded {
    /// `datapath_type` of the bridge.
    datapath: String,
    /// The fields that a port consists of.
    attach: Attach,
}

impl Recorded {
    /// Returns the alias for an interface. `None` if it is not a pod's, or the text would be too
    /// long.
    fn write(interface: &Interface, datapath: &str) -> Option<String> {
        let id = |key| interface.external_ids.get(key).map(String::as_str);
        // Only interfaces of CNI have a network.
        let (port, network) = (id(keys::IFACE_ID)?, id(NETWORK)?);
        let [uid, sandbox, with] =
            [keys::IFACE_ID_VER, keys::SANDBOX, WITH].map(|key| id(key).unwrap_or_default());
        let words = [MARK, datapath, port, uid, sandbox, network, with];
        let has_spaces = words.iter().any(|word| word.contains(' '));
        Some(words.join(" ")).filter(|alias| !has_spaces && alias.len() <= ALIAS_MAX)
    }

    fn read(alias: &str) -> Option<Recorded> {
        let words: Vec<&str> = alias.split(' ').collect();
        let [MARK, datapath, port, uid, sandbox, network, with] = words[..] else {
            return None;
        };
        Some(Recorded {
            datapath: datapath.to_owned(),
            attach: Attach {
                iface_id: port.to_owned(),
                uid: uid.to_owned(),
                sandbox: sandbox.to_owned(),
                network: network.to_owned(),
                with: with.to_owned(),
                ..Attach::default()
            },
        })
    }
}

/// Returns the names and aliases of the pods' interfaces.
fn pods(state: &State) -> Vec<(String, String)> {
    let Some(bridge) = state.integration_bridge() else {
        return Vec::new();
    };
    let of_pod = |interface: &Interface| {
        let alias = Recorded::write(interface, &bridge.datapath_type)?;
        Some((interface.name.clone(), alias))
    };
    let is_alone = |it: &&Interface| {
        [keys::SECONDARY, WITH]
            .iter()
            .all(|key| !it.external_ids.contains_key(*key))
    };
    state
        .interfaces
        .values()
        .filter(is_alone)
        .filter_map(of_pod)
        .collect()
}

/// Selects the interfaces and ports with a bandwidth limit.
fn limited_ports() -> Vec<Operation> {
    let select = |table: &str, condition: Condition| Operation::Select {
        table: table.into(),
        conditions: vec![condition],
        columns: Some(vec!["name".into()]),
    };
    let policed = Condition::new("ingress_policing_rate", Function::Greater, 0_i64);
    let shaped = Condition::new("qos", Function::NotEqual, Set::new());
    vec![
        select(Policing::NAME, policed),
        select(Shaping::NAME, shaped),
    ]
}

fn names(results: &[OperationResult]) -> BTreeSet<&str> {
    let rows = results.iter().flat_map(|result| match result {
        OperationResult::Rows(rows) => rows.as_slice(),
        _ => &[],
    });
    rows.filter_map(|(_, row)| row.get("name")?.as_str())
        .collect()
}

/// First word of the alias.
const MARK: &str = "weft";

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(ids: &[(&str, &str)]) -> Interface {
        let ids = ids.iter();
        Interface {
            name: "weft0123456789".to_owned(),
            external_ids: ids
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
            ..Interface::default()
        }
    }

    #[test]
    fn a_pod_gets_the_port_back_that_was_recorded() {
        let sandbox = "5".repeat(64);
        let uid = "0b8fe0a6-0f0c-4e4f-a53e-07b4a0d2a4a9";
        let (first, net1) = ("kube-system_coredns-7db6d8ff4d-x2x2x", "shop_web-0_net1");
        for (port, uid, with) in [
            (first, uid, ""),
            (net1, uid, "weft0123456789"),
            // Without Kubernetes, a port has no UID.
            ("p1", "", ""),
        ] {
            let mut ids = vec![
                (keys::IFACE_ID, port),
                (keys::SANDBOX, &*sandbox),
                (NETWORK, "weft"),
                (keys::OVN_INSTALLED, "true"),
            ];
            ids.extend(
                [(keys::IFACE_ID_VER, uid), (WITH, with)]
                    .into_iter()
                    .filter(|(_, id)| !id.is_empty()),
            );
            let alias = Recorded::write(&interface(&ids), "netdev").expect("an alias");
            let Recorded { datapath, attach } =
                Recorded::read(&alias).expect("the alias is weft's");
            assert_eq!(datapath, "netdev");
            let found = [
                attach.iface_id,
                attach.uid,
                attach.sandbox,
                attach.network,
                attach.with,
            ];
            assert_eq!(found, [port, uid, &sandbox, "weft", with]);
        }
    }

    #[test]
    fn other_interfaces_get_no_alias_and_other_aliases_are_ignored() {
        let long = "a".repeat(ALIAS_MAX);
        for ids in [
            &[][..],
            // The node's own interface.
            &[(keys::IFACE_ID, "_join_n1"), (keys::SANDBOX, "host")],
            &[(keys::IFACE_ID, "two words"), (NETWORK, "weft")],
            &[(keys::IFACE_ID, &*long), (NETWORK, "weft")],
        ] {
            assert_eq!(Recorded::write(&interface(ids), "system"), None, "{ids:?}");
        }
        for alias in [
            "",
            "weft",
            "uplink to the core switch in rack 4",
            "weft a b c d e f g",
        ] {
            assert!(Recorded::read(alias).is_none(), "{alias:?} was accepted");
        }
    }
}
