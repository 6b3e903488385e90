//! Removes passwords and keys from the bodies that a recording gets.

use serde_json::Value;

/// Returns whether the bodies of a request may contain a password or a key.
pub(super) fn has_secrets(uri: &str) -> bool {
    let mut parts = uri.split(['/', '?']);
    parts.any(|part| matches!(part, "bgppeers" | "secrets" | "virtualmachineinstances"))
}

/// Removes the complete JSON values from the start of `bytes`, and returns them without their
/// secrets, one on each line. Anything else is never returned.
pub(super) fn take_cleaned(bytes: &mut Vec<u8>) -> String {
    let mut values = serde_json::Deserializer::from_slice(bytes).into_iter();
    let mut text = String::new();
    while let Some(Ok(mut value)) = values.next() {
        clean(&mut value);
        text += &format!("{value}\n");
    }
    let used = values.byte_offset();
    bytes.drain(..used);
    text
}

fn clean(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(clean),
        Value::Object(fields) => {
            // kubectl and other tools copy the whole object into an annotation.
            fields.retain(|key, _| !matches!(&**key, "annotations" | "data" | "stringData"));
            // The volumes of a virtual machine have the scripts of cloud-init.
            fields.remove("volumes");
            if let Some(password) = fields.get_mut("password").filter(|it| **it != "") {
                *password = "hidden".into();
            }
            fields.values_mut().for_each(clean);
        }
        _ => {}
    }
}
