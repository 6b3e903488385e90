//! Resolves `ACL.sample_new`: its row of `Sample`, that row's collectors, and the `Sampling_App`.
//!
//! As in OVN, a record's Observation Point ID is `Sample.metadata`, and the highest byte of its
//! Observation Domain ID is the `id` of the application `acl-new`.
//!
//! Must not: change the verdict of an ACL whose samples cannot be sent.

use openflow_rs::internal::Sample;
use weft_schema::internal::AclRow;

use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::policy::acl::model::Sampling;

/// Returns how the new connections of an ACL are sampled. `None` if they are not.
pub(super) fn read(reader: &mut Reader<'_>, acl: &AclRow) -> Option<Sampling> {
    let sample = reader.read(cell::SampleRow(acl.sample_new?)).cloned()?;
    let apps = reader.members(cell::SamplingApps).into_iter();
    let mut apps = apps.filter_map(|uuid| reader.read(cell::SamplingAppRow(uuid)).cloned());
    let Some(app) = apps.find(|app| app.kind == "acl-new") else {
        let message = "no packet is sampled; add a row of Sampling_App with the type acl-new";
        reader.diagnose(Diagnostic {
            column: "sample_new",
            ..super::diagnostic(acl, message.to_owned())
        });
        return None;
    };
    let domain = u32::from(u8::try_from(app.id).ok()?) << 24;
    let point = u32::try_from(sample.metadata).ok()?;
    let actions = sample.collectors.iter().filter_map(|uuid| {
        let collector = reader.read(cell::SampleCollectorRow(*uuid))?;
        let sample = Sample {
            probability: u16::try_from(collector.probability).ok()?,
            collector_set: collector.set_id.try_into().ok()?,
            domain,
            point,
        };
        (sample.probability > 0).then(|| sample.action())
    });
    let actions = Vec::from_iter(actions);
    (!actions.is_empty()).then_some(Sampling { point, actions })
}
