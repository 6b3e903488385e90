//! Reads the output of `ovs-ofctl dump-aggregate`.

use anyhow::Context as _;

/// Returns the number of flows that it counts.
///
/// # Errors
/// If the text has no such number.
pub fn flow_count(text: &str) -> anyhow::Result<usize> {
    let count = text.split_once("flow_count=");
    let count = count.and_then(|(_, rest)| rest.trim().parse().ok());
    count.with_context(|| format!("ovs-ofctl has printed no flow count: {text}"))
}
