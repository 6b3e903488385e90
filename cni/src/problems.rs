//! Problems that do not stop the set-up. They stay in the local OVSDB, where the controller reads
//! them for `weft status`, until a later set-up no longer finds them.
//!
//! Must not: change a problem of another topic.

use weft_schema::Table;
use weft_schema::internal::PROBLEM_PREFIX;

use crate::{Error, ovs::LocalOvsdb};

/// Records the problem of a topic: a sentence with the remedy. `None` removes the record.
pub(crate) async fn report(
    ovsdb: &mut LocalOvsdb,
    topic: &str,
    problem: Option<String>,
) -> Result<(), Error> {
    if let Some(problem) = &problem {
        tracing::warn!("{problem}");
    }
    set_external_id(ovsdb, &format!("{PROBLEM_PREFIX}{topic}"), problem).await
}

/// Sets a key of the `external_ids` of `Open_vSwitch`. `None` removes it.
pub(crate) async fn set_external_id(
    ovsdb: &mut LocalOvsdb,
    key: &str,
    value: Option<String>,
) -> Result<(), Error> {
    let old = ovsdb.root().await?;
    let mut new = old.clone();
    new.external_ids.remove(key);
    new.external_ids
        .extend(value.map(|it| (key.to_owned(), it)));
    match new.update_from(&old) {
        operations if operations.is_empty() => Ok(()),
        operations => ovsdb.transact(operations).await.map(drop),
    }
}

/// Topic: weft's networks overlap those of the node.
pub(crate) const NETWORKS: &str = "networks";
/// Topic: the node's firewall may block weft.
pub(crate) const FIREWALL: &str = "firewall";
/// Topic: the node cannot send packets without a tunnel.
pub(crate) const ENCAPSULATION: &str = "encapsulation";
