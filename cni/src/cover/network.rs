//! The CNI configuration of the other pod network, and weft's own that precedes it.
//!
//! Runtimes use the first file by name. That is weft's, whose plugin reads the next one for each
//! command. So the other network may rewrite its file at any time.
//!
//! Must not: change or copy that file.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use crate::Error;
use crate::precedence::{PLUGIN, other_networks, text_of};

/// The first network after weft's.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) file: PathBuf,
    pub(crate) name: String,
    /// The configuration of each plugin, in their order. Each has a `type`.
    pub(crate) plugins: Vec<Map<String, Value>>,
    /// The other keys of the file.
    pub(crate) keys: Map<String, Value>,
}

impl Network {
    /// Reads the network beside weft's file `own`.
    pub(crate) fn beside(own: &Path) -> Result<Network, Error> {
        let Some(file) = other_networks(own)?.into_iter().next() else {
            let directory = own.parent().unwrap_or(own).to_owned();
            return Err(Error::NoOtherNetwork { directory });
        };
        let read = text_of(&file).and_then(|text| Network::read(&file, &text));
        read.map_err(|problem| Error::BrokenNetwork { file, problem })
    }

    fn read(file: &Path, text: &[u8]) -> Result<Network, String> {
        let mut keys: Map<String, Value> =
            serde_json::from_slice(text).map_err(|error| format!("is no JSON object: {error}"))?;
        let name = keys.get("name").and_then(Value::as_str);
        let name = name
            .filter(|it| !it.is_empty())
            .ok_or("has no \"name\"")?
            .to_owned();
        let plugins = match keys.remove("plugins") {
            Some(plugins) => serde_json::from_value(plugins).unwrap_or_default(),
            None => vec![keys.clone()],
        };
        let has_type = |plugin: &Map<_, _>| {
            let kind = plugin.get("type").and_then(Value::as_str);
            kind.is_some_and(|it| !it.is_empty() && !it.contains('/'))
        };
        if plugins.is_empty() || !plugins.iter().all(has_type) {
            return Err("needs plugins that each have a \"type\" without a slash".to_owned());
        }
        Ok(Network {
            file: file.to_owned(),
            name,
            plugins,
            keys,
        })
    }

    /// Returns weft's configuration for the file `own`.
    ///
    /// It has this network's name, under which runtimes keep the results of running pods.
    pub(crate) fn preceding(&self, own: &Path, ovsdb: &Path) -> String {
        let declared = self
            .plugins
            .iter()
            .filter_map(|it| it.get("capabilities")?.as_object());
        let all = CAPABILITIES
            .into_iter()
            .chain(declared.flat_map(Map::keys).map(String::as_str));
        let capabilities = Map::from_iter(all.map(|it| (it.to_owned(), Value::Bool(true))));
        let version = self.keys.get("cniVersion").and_then(Value::as_str);
        // Results before 0.3.0 name no interfaces.
        let version = version.filter(|it| ["0.4.0", "1.0.0", "1.1.0"].contains(it));
        let network = json!({
            "cniVersion": version.unwrap_or("0.3.1"),
            "name": self.name,
            "plugins": [{"type": PLUGIN, "beside": own, "ovsdb": ovsdb, "capabilities": capabilities}],
        });
        format!("{network:#}\n")
    }
}

/// The values that runtimes can pass to plugins. A later file of the network may need any of them.
const CAPABILITIES: [&str; 11] = [
    "aliases",
    "bandwidth",
    "cgroupPath",
    "deviceID",
    "dns",
    "infinibandGUID",
    "io.kubernetes.cri.pod-annotations",
    "ipRanges",
    "ips",
    "mac",
    "portMappings",
];
