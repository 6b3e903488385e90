//! Refuses the parts of objects that need weft as the pod network, while it only enforces policy.
//! Each is reported, and removed before another sub-index reads it.

use std::collections::BTreeMap;

use weft_schema::internal::cover::NEEDS_FULL_MODE;

use super::Index;
use super::objects::annotations::{self, ADDRESSES, MAC, MULTICAST, NETWORKS, ROUTER, SUBNETS};
use super::problems::Subject;
use crate::diagnostic::{Diagnostic, ObjectRef};

impl Index {
    /// Removes and reports such annotations of a Namespace or a Pod. Without annotations, the
    /// object has no such problem any more.
    pub(super) fn refuse_annotations(
        &mut self,
        object: impl FnOnce() -> ObjectRef,
        annotations: &mut BTreeMap<String, String>,
    ) {
        if !self.settings.features.is_policy_only {
            return;
        }
        let object = object();
        // Multus attaches these networks without weft.
        annotations.remove(NETWORKS);
        let refused = [ROUTER, SUBNETS, MULTICAST, ADDRESSES, MAC].into_iter();
        let refused = refused.filter(|key| annotations.remove(*key).is_some());
        let message = || format!("has no effect: it {NEEDS_FULL_MODE}; remove it");
        let problem = |key| Diagnostic::new(object.clone(), annotations::field(key), message());
        let problems = refused.map(problem).collect();
        self.problems.set(Subject::Mode(object), problems);
    }
}
