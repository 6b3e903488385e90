//! Decides whether a member of a cluster may be used, by its row in `_Server` (ovsdb-server(5)).
//!
//! Only the leader may. Locks belong to one server, so all clients have to meet there.
//!
//! A new leader may not have applied all transactions yet, and a deposed one may not know of its
//! successor. Their rows would undo changes. So a leader has to have reached the last known index.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

/// The latest state of the cluster that any member has shown.
#[derive(Debug, Default)]
pub(super) struct Leader {
    /// The identity of the cluster.
    cluster: Value,
    /// The position in the cluster's log.
    index: u64,
    /// Since when every leader has been behind that.
    behind_since: Option<Instant>,
}

impl Leader {
    /// Returns the parameters of the `monitor` request for the row.
    pub(super) fn request() -> Value {
        let columns = ["name", "model", "connected", "leader", "cid", "index"];
        json!([MONITOR, MONITOR, {"Database": {"columns": columns}}])
    }

    /// Takes the first answer of that monitor, or an update.
    ///
    /// # Errors
    /// Why the member must not be used for this database.
    pub(super) fn check(
        &mut self,
        database: &str,
        updates: &Value,
        now: Instant,
    ) -> Result<(), &'static str> {
        let rows = updates.get("Database").and_then(Value::as_object);
        let mut rows = rows.into_iter().flatten().filter_map(|it| it.1.get("new"));
        let has = |row: &Value, column, value: Value| row.get(column) == Some(&value);
        let is_wanted = |row: &&Value| {
            has(row, "name", database.into()) && has(row, "model", "clustered".into())
        };
        // A database that is not clustered has no leader, so any server will do.
        let Some(row) = rows.find(is_wanted) else {
            return Ok(());
        };
        if !has(row, "connected", true.into()) {
            return Err("has no quorum");
        }
        if !has(row, "leader", true.into()) {
            return Err("is not the leader");
        }
        let cluster = row.get("cid").cloned().unwrap_or_default();
        let index = row.get("index").and_then(Value::as_u64).unwrap_or_default();
        if cluster == self.cluster && index < self.index {
            let since = *self.behind_since.get_or_insert(now);
            if now.saturating_duration_since(since) < RESTORED {
                return Err("lacks changes that another member had");
            }
        }
        (self.cluster, self.index, self.behind_since) = (cluster, index, None);
        Ok(())
    }
}

/// The name of the database, and the id of its monitor.
pub(super) const MONITOR: &str = crate::server::own::NAME;
/// A cluster that stays behind for this long was restored from older files.
const RESTORED: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    fn row(cluster: &str, index: u64) -> Value {
        json!({"Database": {"1": {"new": {
            "name": "Zoo", "model": "clustered", "connected": true, "leader": true,
            "cid": ["uuid", cluster], "index": index,
        }}}})
    }

    #[test]
    fn a_leader_with_older_rows_is_refused_unless_its_cluster_is_new_or_restored() {
        let (mut leader, start) = (Leader::default(), Instant::now());
        for (cluster, index, seconds, is_used) in [
            ("a", 9, 0, true),
            ("a", 8, 1, false),
            ("a", 9, 2, true),
            ("a", 8, 40, false),
            ("a", 8, 69, false),
            ("a", 8, 70, true),
            ("b", 1, 70, true),
        ] {
            let now = start + Duration::from_secs(seconds);
            let verdict = leader.check("Zoo", &row(cluster, index), now);
            assert_eq!(verdict.is_ok(), is_used, "{cluster} {index} {seconds}");
        }
        assert_eq!(leader.check("Farm", &row("b", 0), start), Ok(()));
    }
}
