//! Warns about columns and options that rows set, but that weft does not implement.
//!
//! [`weft_schema::nb::support`] lists these settings. Each gets one warning, attached to one of the
//! rows that have it. A warning for each row would flood the log, because clients set the same
//! options on every port.
//!
//! A *cell* is a value that the incremental engine keeps up to date (`engine.rs`). The settings of
//! each row are an input cell, and the warning about each setting is a computed one.

use std::sync::Arc;

use uuid::Uuid;
use weft_schema::nb::support::{Setting, Unserved};

use crate::cells::cell::{self, Emission, Holding as _, Key, Reader, Value};
use crate::diagnostic::Diagnostic;
use crate::network::model::UnservedSettings;

/// Returns the input cell for the unimplemented settings of a changed row. Its value is `None` if
/// the row has none.
pub(crate) fn unserved_of(row: Uuid, name: &str, settings: Vec<Unserved>) -> (Key, Option<Value>) {
    let value = (!settings.is_empty()).then(|| {
        let name = Arc::from(name);
        let unserved = UnservedSettings {
            row,
            name,
            settings,
        };
        cell::UnservedSettings::hold(Arc::new(unserved))
    });
    (cell::UnservedSettings(row).into(), value)
}

/// Returns the effects of a row's input cell. For each setting, the row joins the set `RowsWith`,
/// and makes the engine run `warn`. The engine undoes both when the row loses the setting.
pub(super) fn emissions(unserved: &UnservedSettings) -> Vec<Emission> {
    let settings = unserved.settings.iter().map(|unserved| unserved.setting);
    settings
        .flat_map(|setting| {
            [
                Emission::member(cell::RowsWith(setting), unserved.row),
                Emission::demand(cell::UnservedWarning(setting)),
            ]
        })
        .collect()
}

/// Reports an unimplemented setting on one of the rows that have it, and returns that row.
pub(crate) fn warn(reader: &mut Reader<'_>, setting: &'static Setting) -> Option<Uuid> {
    let rows = || cell::RowsWith(setting);
    // Prefer the row of the previous warning, so that it is not logged again as rows come and go.
    // Without `is_first_come`, results must not depend on history, so the lowest UUID is taken.
    let is_first_come = reader.options().is_first_come;
    let before = reader.before::<cell::UnservedWarning>().copied();
    let before = before.filter(|row| is_first_come && reader.contains(rows(), *row));
    let row = before.or_else(|| reader.each(rows()).next().copied())?;
    let unserved = reader.read(cell::UnservedSettings(row)).cloned()?;
    let mut settings = unserved.settings.iter();
    let found = settings.find(|unserved| unserved.setting == setting)?;
    reader.diagnose(Diagnostic {
        table: setting.table,
        uuid: row,
        name: unserved.name.to_string(),
        column: setting.column,
        message: format!("{} (reported once for all rows)", found.message()),
    });
    Some(row)
}
