//! The end of a live migration, in the steps that Neutron understands.
//!
//! Neutron marks a port as down when it binds it to the target. It marks it as active again when
//! `chassis` changes, but not if `additional_chassis` is cleared by the same transaction. So a row
//! names the source until a transaction has shown it with one requested node and no further one.
//!
//! Must not: keep anything for a port that does not migrate.

use std::collections::HashMap;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::southbound::PortBinding;

/// The chassis that ports migrate from.
#[derive(Debug, Default)]
pub(super) struct Handovers(HashMap<Arc<str>, Uuid>);

impl Handovers {
    /// Keeps the source in `chassis` of a port's next row, if Neutron would miss the change.
    /// Returns whether another state has to follow at once.
    pub(super) fn delay(&mut self, name: &Arc<str>, row: Option<&mut PortBinding>) -> bool {
        let source = self.0.remove(name);
        let Some((row, chassis)) = row.and_then(|row| row.chassis.map(|it| (row, it))) else {
            return false;
        };
        if !row.additional_chassis.is_empty() {
            self.0.insert(Arc::clone(name), chassis);
            return false;
        }
        let Some(source) = source.filter(|source| *source != chassis) else {
            return false;
        };
        row.chassis = Some(source);
        let is_over = row.requested_additional_chassis.is_empty();
        if !is_over {
            self.0.insert(Arc::clone(name), source);
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chassis_changes_alone_and_after_the_request() {
        // The node with the port, whether the other has it too, and whether both are requested.
        let (migrating, only_on_target, moved) =
            ((1, true, true), (2, false, true), (2, false, false));
        let cases = [
            (vec![migrating, only_on_target, moved], vec![1, 1, 1, 2]),
            (vec![migrating, moved], vec![1, 1, 2]),
            (vec![migrating, (1, false, false)], vec![1, 1]),
        ];
        for (states, expected) in cases {
            let (mut handovers, mut shown) = (Handovers::default(), Vec::new());
            for (node, is_on_both, are_both_requested) in states {
                let target = |has: bool| Vec::from_iter(has.then_some(Uuid::from_u128(2)));
                let mut is_due = true;
                while is_due {
                    let mut row = PortBinding {
                        chassis: Some(Uuid::from_u128(node)),
                        additional_chassis: target(is_on_both),
                        requested_additional_chassis: target(are_both_requested),
                        ..PortBinding::default()
                    };
                    is_due = handovers.delay(&"vm".into(), Some(&mut row));
                    shown.extend(row.chassis.map(|it| it.as_u128()));
                }
            }
            assert_eq!(shown, expected);
            assert!(handovers.0.is_empty());
        }
    }
}
