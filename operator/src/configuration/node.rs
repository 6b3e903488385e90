//! Keys of the ConfigMap that reach the set-up of nodes as they are.
//!
//! Their values are taken from the saved configuration, the last valid one, which an annotation of
//! the ConfigMap holds. So an invalid one has no effect.
//!
//! Must not: return a variable without a value. The variables are part of the hash that decides
//! whether all nodes are set up at once, and an upgrade must not change it.

use k8s_openapi::api::core::v1::ConfigMap;
use weft_schema::internal::settings::{SETTINGS, Setting, Values};

use super::saved;

/// Returns the environment variables for the keys that are set: name and value.
pub(crate) fn variables(map: &ConfigMap) -> Vec<(&'static str, String)> {
    let data = saved(map).unwrap_or_default();
    let variable = |setting: &Setting| {
        let (name, value) = (setting.variable?, data.get(setting.key)?.trim());
        let is_valid = setting.read(&mut Values::default(), value).is_ok();
        (is_valid && !value.is_empty()).then(|| (name, value.to_owned()))
    };
    SETTINGS.iter().filter_map(variable).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{Configuration, Data, IN_FORCE, unknown_keys};
    use super::*;

    #[test]
    fn only_keys_with_a_value_become_variables() {
        let data = json!({"cniBinDir": " /usr/lib/cni ", "cniConfDir": "", "firewall": "manual"});
        let data: Data = serde_json::from_value(data).unwrap();
        assert_eq!(unknown_keys(&data), None);
        let in_force = json!(Configuration::default().with_networks(data)).to_string();
        let map = json!({"metadata": {"annotations": {IN_FORCE: in_force}}});
        let expected = [("CNI_BIN_DIR", "/usr/lib/cni"), ("FIREWALL", "manual")];
        assert_eq!(
            variables(&serde_json::from_value(map).unwrap()),
            expected.map(|(name, value)| (name, value.to_owned()))
        );
        assert_eq!(variables(&ConfigMap::default()), []);
    }
}
