//! Assigns the interfaces of nodes to ports, for a compilation from scratch.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_compiler::internal::{Update, apply_update};
use weft_compiler::{Binding, Compiler, Input};
use weft_schema::internal::RowUpdate;
use weft_schema::internal::live_migration::{iface_ids, requested_nodes};
use weft_schema::keys;

/// The interfaces of each port.
#[derive(Default)]
pub(super) struct Bindings {
    interfaces: BTreeMap<Arc<str>, Vec<Binding>>,
    /// The nodes that ports migrate to.
    targets: BTreeMap<String, String>,
    /// The ports that further values of `iface-id` stand for.
    aliases: BTreeMap<String, Arc<str>>,
}

impl Bindings {
    pub(super) fn note_row(&mut self, change: &RowUpdate) {
        let RowUpdate::LogicalSwitchPort(_, Some(row)) = change else {
            return;
        };
        let nodes = row.options.get(keys::REQUESTED_CHASSIS);
        if let Some(target) = nodes.and_then(|it| requested_nodes(it).1) {
            self.targets.insert(row.name.to_string(), target.to_owned());
        }
        let aliases = iface_ids(row).map(|it| (it.to_owned(), row.name.as_str().into()));
        self.aliases.extend(aliases);
    }

    /// Adds an interface. All rows must have been noted.
    pub(super) fn add(&mut self, iface_id: Arc<str>, binding: Binding) {
        let port = self.aliases.get(&*iface_id).cloned().unwrap_or(iface_id);
        self.interfaces.entry(port).or_default().push(binding);
    }

    /// Binds each port to its last interface, and a migrating one also to that on its target.
    pub(super) fn apply(self, compiler: &mut Compiler) {
        for (port, interfaces) in self.interfaces {
            let target = self.targets.get(&*port).map(String::as_str);
            let is_source = |it: &Binding| Some(it.node.as_str()) != target;
            let (mut sources, mut targets): (Vec<_>, Vec<_>) =
                interfaces.into_iter().partition(is_source);
            let holder = sources.pop().or_else(|| targets.pop());
            compiler.apply(Input::Binding(Arc::clone(&port), holder));
            apply_update(compiler, Update::Target(port, targets.pop()));
        }
    }
}
