//! The keys `podBlocks` and `multicast`: how namespaces share the nodes.
//!
//! Their defaults depend on the cluster. A new one gets the layout that scales. One that an earlier
//! version has run keeps that version's layout, so that its floods still work and a rollback finds
//! only pods that it can serve. The saved configuration tells the two apart.
//!
//! Must not: save these keys in an upgraded cluster unless its user has set them. The first release
//! refuses a saved configuration with unknown keys.

use k8s_openapi::api::core::v1::ConfigMap;
use weft_schema::internal::settings::{Features, PodBlocks};

use super::{Data, saved};

/// Returns the content of the ConfigMap. A missing key of the layout has its last value, or the
/// default of a new cluster if no configuration was ever in force.
pub(super) fn data_of(map: &ConfigMap) -> Data {
    let mut data = map.data.clone().unwrap_or_default();
    let saved = saved(map);
    for (key, new) in [(POD_BLOCKS, "node"), (MULTICAST, "false")] {
        let before = match &saved {
            Some(saved) => saved.get(key).map(String::as_str),
            None => Some(new),
        };
        if let Some(before) = before.filter(|_| value(&data, key).is_none()) {
            data.insert(key.to_owned(), before.to_owned());
        }
    }
    data
}

/// Parses the keys. The error is a text for the user.
pub(super) fn read(data: &Data) -> Result<Features, String> {
    let refuse = |key, text, valid| format!("{key}: \"{text}\" is not valid; write {valid}");
    let mut features = Features::default();
    match value(data, POD_BLOCKS) {
        None => {}
        Some("node") => features.pod_blocks = PodBlocks::OfNode,
        Some("namespace") => features.pod_blocks = PodBlocks::OfNamespace,
        Some(text) => return Err(refuse(POD_BLOCKS, text, "node or namespace")),
    }
    if let Some(text) = value(data, MULTICAST) {
        let parsed = text.parse();
        features.has_multicast = parsed.map_err(|_| refuse(MULTICAST, text, "true or false"))?;
    }
    Ok(features)
}

fn value<'a>(data: &'a Data, key: &str) -> Option<&'a str> {
    Some(data.get(key)?.trim()).filter(|text| !text.is_empty())
}

pub(super) const POD_BLOCKS: &str = "podBlocks";
pub(super) const MULTICAST: &str = "multicast";

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::{Configuration, IN_FORCE, parse};
    use super::*;

    /// Starts a replica with this content, after one that has saved `before`. Returns the layout in
    /// force, and what the replica saves.
    fn start(data: Value, before: Option<&Data>) -> ((PodBlocks, bool), Data) {
        let annotations = before.map(|before| json!({IN_FORCE: json!(before).to_string()}));
        let map = json!({"metadata": {"annotations": annotations}, "data": data});
        let data = data_of(&serde_json::from_value(map).unwrap());
        let features = read(&data).unwrap();
        let saved = Configuration::default().with_networks(data);
        ((features.pod_blocks, features.has_multicast), saved)
    }

    #[test]
    fn a_new_cluster_shares_blocks_and_has_local_floods_also_after_a_restart() {
        let (first, saved) = start(json!({}), None);
        assert_eq!(first, (PodBlocks::OfNode, false));
        assert_eq!(start(json!({"podBlocks": ""}), Some(&saved)).0, first);
    }

    #[test]
    fn an_upgraded_cluster_keeps_its_layout_until_its_user_chooses_another() {
        let earlier = Configuration::default().with_networks(Data::new());
        let (upgraded, saved) = start(json!({}), Some(&earlier));
        assert_eq!(upgraded, (PodBlocks::OfNamespace, true));
        assert_eq!(saved, earlier, "a rollback finds no unknown key");
        let (chosen, saved) = start(json!({"podBlocks": "node"}), Some(&saved));
        assert_eq!(chosen, (PodBlocks::OfNode, true));
        assert_eq!(start(json!({}), Some(&saved)).0, chosen);
    }

    #[test]
    fn an_invalid_value_is_refused_with_its_key() {
        for key in [POD_BLOCKS, MULTICAST] {
            let error = parse(&[(key.to_owned(), "yes".to_owned())].into()).unwrap_err();
            assert!(error.starts_with(&format!("{key}: \"yes\"")), "{error}");
        }
    }
}
