//! Settings whose default depends on the age of the cluster, such as `podBlocks` and `multicast`.
//!
//! A new cluster gets the values that scale. One that an earlier version has run keeps that
//! version's behaviour, so that its floods still work and a rollback finds only pods that it can
//! serve. The two differ in the *saved configuration*: the last valid one, in an annotation of the
//! ConfigMap. A new cluster has none.
//!
//! Must not: save these keys in an upgraded cluster unless its user has set them. The first release
//! refuses a saved configuration with unknown keys.

use k8s_openapi::api::core::v1::ConfigMap;
use weft_schema::internal::settings::SETTINGS;

use super::{Data, saved};

/// Returns the content of the ConfigMap. If such a key is missing, it has its last value, or the
/// default of a new cluster if no configuration was ever in force.
pub(super) fn data_of(map: &ConfigMap) -> Data {
    let mut data = map.data.clone().unwrap_or_default();
    let saved = saved(map);
    for (key, new) in SETTINGS
        .iter()
        .filter_map(|it| Some((it.key, it.in_new_cluster?)))
    {
        let before = match &saved {
            Some(saved) => saved.get(key).map(String::as_str),
            None => Some(new),
        };
        if let Some(before) = before.filter(|_| data.get(key).is_none_or(|it| it.trim().is_empty()))
        {
            data.insert(key.to_owned(), before.to_owned());
        }
    }
    data
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use weft_schema::internal::settings::PodBlocks;

    use super::super::{Configuration, IN_FORCE, parse};
    use super::*;

    /// Starts a replica with this content, after one that has saved `before`. Returns the layout in
    /// force, and what the replica saves.
    fn start(data: Value, before: Option<&Data>) -> ((PodBlocks, bool), Data) {
        let annotations = before.map(|before| json!({IN_FORCE: json!(before).to_string()}));
        let map = json!({"metadata": {"annotations": annotations}, "data": data});
        let data = data_of(&serde_json::from_value(map).unwrap());
        let features = parse(&data).unwrap().features;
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
    fn only_a_new_cluster_announces_addresses_by_default() {
        let announces = |saved: &Data| parse(saved).unwrap().features.announces();
        let (_, mut saved) = start(json!({}), None);
        assert!(announces(&saved) && announces(&start(json!({}), Some(&saved)).1));
        // An earlier version knew `podBlocks`, but not this key.
        saved.remove("announce");
        assert!(!announces(&start(json!({}), Some(&saved)).1));
        let chosen = json!({"announce": "layer2"});
        assert!(announces(&start(chosen, Some(&saved)).1));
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
}
