//! Turns northd's rows into the compiler's inputs, as the database and the controller do.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{Binding, Input, Node, NodeName, Ofport};
use weft_northd::index::{Config, Index, NbRow, RowDelta};
use weft_schema::internal::settings::Features;
use weft_schema::{keys, nb::Change};

/// Returns an index with the layout of a new Kubernetes cluster.
pub(crate) fn index(config: Config) -> Result<Index> {
    let features = Features::of_new_cluster();
    Ok(weft_northd::internal::index_with(config, features)?)
}

/// Nodes on which every port that requests them is attached at once.
#[derive(Default)]
pub(crate) struct Nodes {
    last_ofports: BTreeMap<String, u16>,
}

impl Nodes {
    /// Adds a node, and returns its input.
    pub(crate) fn add(&mut self, name: &str) -> Result<Input> {
        self.last_ofports.insert(name.to_owned(), 0);
        let [high, low] = u16::try_from(self.last_ofports.len())?.to_be_bytes();
        let node = Node {
            encap_ip: [172, 16, high, low].into(),
            tunnel_ofport: Ofport::new(TUNNEL_OFPORT).context("the tunnel's port")?,
        };
        Ok(Input::Node(name.into(), Some(node)))
    }

    /// Returns the binding of a new port. `None` if its node was not added.
    pub(crate) fn attach(&mut self, port: &str, node: &str) -> Result<Option<Input>> {
        let Some(last) = self.last_ofports.get_mut(node) else {
            return Ok(None);
        };
        *last += 1;
        let binding = Binding {
            node: NodeName::from(node),
            ofport: Ofport::new(*last).context("a port number")?,
            enforced_mtu: None,
        };
        Ok(Some(Input::Binding(port.into(), Some(binding))))
    }

    /// Passes on the inputs for changed rows, and the bindings of new ports.
    pub(crate) fn convert(
        &mut self,
        changes: Vec<RowDelta>,
        mut apply: impl FnMut(Input),
    ) -> Result<()> {
        for RowDelta { old, new, .. } in changes {
            let (is_new, exists) = (old.is_none(), new.is_some());
            let Some(row) = new.or(old) else { continue };
            if let (NbRow::LogicalSwitchPort(port), true) = (&row, is_new)
                && let Some(node) = port.options.get(keys::REQUESTED_CHASSIS)
                && let Some(binding) = self.attach(&port.name, node)?
            {
                apply(binding);
            }
            apply(Input::Nb(change_of(row, exists)));
        }
        Ok(())
    }
}

fn change_of(row: NbRow, exists: bool) -> Change {
    let uuid = row.uuid();
    match row {
        NbRow::LogicalSwitch(row) => Change::LogicalSwitch(uuid, exists.then_some(row)),
        NbRow::LogicalSwitchPort(row) => Change::LogicalSwitchPort(uuid, exists.then_some(row)),
        NbRow::LogicalRouter(row) => Change::LogicalRouter(uuid, exists.then_some(row)),
        NbRow::LogicalRouterPort(row) => Change::LogicalRouterPort(uuid, exists.then_some(row)),
        NbRow::LogicalRouterStaticRoute(row) => {
            Change::LogicalRouterStaticRoute(uuid, exists.then_some(row))
        }
        NbRow::LoadBalancer(row) => Change::LoadBalancer(uuid, exists.then_some(row)),
        NbRow::LoadBalancerGroup(row) => Change::LoadBalancerGroup(uuid, exists.then_some(row)),
        NbRow::PortGroup(row) => Change::PortGroup(uuid, exists.then_some(row)),
        NbRow::Acl(row) => Change::Acl(uuid, exists.then_some(row)),
    }
}
