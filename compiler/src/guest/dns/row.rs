//! Parses the rows of `DNS` that switches list. A malformed record is reported and left out.

use std::sync::Arc;

use uuid::Uuid;
use weft_schema::keys;

use super::model::DnsRecord;
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::guest::dhcp::value::ignored;

/// Returns the rows that a switch lists, sorted. They change less often than the switch's row.
pub(crate) fn of_switch(reader: &mut Reader<'_>, switch: Uuid) -> Option<Arc<[Uuid]>> {
    let mut rows = reader.read(cell::SwitchRow(switch))?.dns_records.clone();
    rows.sort_unstable();
    (!rows.is_empty()).then(|| rows.into())
}

/// Returns the valid records of a row.
pub(crate) fn parse(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<[DnsRecord]>> {
    let row = reader.read(cell::DnsRow(uuid)).cloned()?;
    let is_owned = keys::is_true(&row.options, "ovn-owned");
    let mut records = Vec::new();
    for (name, value) in &row.records {
        match DnsRecord::parse(name, value, is_owned) {
            Ok(record) => records.push(record),
            Err(remedy) => {
                let message = ignored(name, value, remedy);
                reader.diagnose(Diagnostic::of(&*row, "", "records", message));
            }
        }
    }
    Some(records.into())
}
