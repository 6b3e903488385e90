//! Parses a CiliumCIDRGroup: a list of networks that policies name, or select by label.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::Deserialize;

use crate::index::objects::document::{Document, Problem};
use crate::index::workloads::labels::LabelSet;

/// See the [module](self).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CidrGroup {
    pub(super) labels: LabelSet,
    /// With an error, the rules that use the group fail closed.
    pub(crate) networks: Result<Vec<IpNet>, Problem>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct Written {
    #[serde(rename = "externalCIDRs")]
    networks: Option<Vec<String>>,
}

impl CidrGroup {
    pub(crate) fn read(document: &Document) -> Self {
        let networks = document.spec().and_then(|written: Written| {
            let message = "is missing; write a list of networks, or []".to_owned();
            let texts = (written.networks).ok_or(("spec.externalCIDRs".to_owned(), message))?;
            let texts = texts.iter().enumerate();
            let read = |(at, text): (usize, &String)| {
                network(text).map_err(|message| (format!("spec.externalCIDRs[{at}]"), message))
            };
            texts.map(read).collect()
        });
        Self {
            labels: document.metadata.labels.clone().unwrap_or_default(),
            networks,
        }
    }
}

/// Parses a network, or a single address. The error is a message for the user.
pub(super) fn network(text: &str) -> Result<IpNet, String> {
    let network = text
        .parse()
        .or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    let invalid = |_| format!("\"{text}\" is not a network; write one such as 198.51.100.0/24");
    network.map(|it| it.trunc()).map_err(invalid)
}
