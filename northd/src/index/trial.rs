//! A trial: an index that shows the rows of some objects, and writes nothing.
//!
//! It treats objects as the leader of a cluster does. So a pod keeps the address in its annotation
//! or status, and a running pod keeps its network when its namespace changes.

use std::collections::BTreeSet;

use weft_schema::internal::settings::Features;

use super::Index;
use super::Resource;
use super::config::{Config, ConfigError, Records};
use super::row::Row;
use crate::diagnostic::{Diagnostic, ObjectRef};

/// See the [module](self).
#[derive(Debug)]
pub struct Trial(Index);

impl Trial {
    /// Creates a trial without objects. It derives endpoints from the selectors of Services.
    ///
    /// # Errors
    /// The networks of the configuration cannot be used.
    pub fn new(config: Config, features: Features) -> Result<Self, ConfigError> {
        let config = Config {
            derive_endpoints: true,
            records: Records::Annotations,
            ..config
        };
        // No node reports the pods of a trial, so it assigns their addresses itself.
        let features = Features {
            is_policy_only: false,
            ..features
        };
        Index::with(config, features, Vec::new()).map(Self)
    }

    /// Adds or replaces an object.
    pub fn apply(&mut self, object: Resource) {
        self.0.apply_resource(object);
    }

    /// Removes an object, if it exists.
    pub fn delete(&mut self, object: &ObjectRef) {
        self.0.delete(object);
    }

    /// Translates the objects, as if each *note* (a value for an object, such as a pod's address)
    /// was written at once. Returns all rows and problems.
    pub fn settle(&mut self) -> (Vec<Row>, BTreeSet<Diagnostic>) {
        for _ in 0..ROUNDS_MAX {
            let notes = self.0.step().notes;
            if notes.is_empty() {
                break;
            }
            notes.iter().for_each(|note| self.0.noted(note));
        }
        let rows = self.0.desired().values().cloned().collect();
        (rows, self.0.diagnostics().collect())
    }
}

/// A written address causes one more note, for the status of the pod's networks.
const ROUNDS_MAX: usize = 4;
