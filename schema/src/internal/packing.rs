//! Lets a database in this process store the [held rows](crate::held) of northd and the
//! controller, instead of its own copies.

use std::sync::Arc;

use weft_ovsdb::internal::{PackedRow, Packing};
use weft_ovsdb::{Datum, Row};

use super::held;
use crate::table::{Datums as _, set_columns};
use crate::{Table, shared};

/// Returns the packings of the tables that have a row for each pod, Service or policy.
#[must_use]
pub fn packings() -> [Packing; 4] {
    [
        packing::<held::LogicalSwitchPort>(Some("up")),
        packing::<held::Acl>(None),
        packing::<held::LoadBalancer>(None),
        packing::<held::PortGroup>(None),
    ]
}

fn packing<T: Table + PackedRow + 'static>(flag: Option<&'static str>) -> Packing {
    Packing {
        table: T::NAME,
        schema: T::schema(),
        flag,
        pack: |uuid, row| {
            let typed: Arc<T> = shared::offer(T::from_row(uuid, row).ok()?);
            Some(typed)
        },
    }
}

macro_rules! packed_rows {
    ($($name:ident)*) => {$(
        impl PackedRow for held::$name {
            fn unpack(&self) -> Row {
                set_columns(self)
            }

            fn column(&self, name: &str) -> Option<Datum> {
                self.datum(name)
            }
        }
    )*};
}

packed_rows!(LogicalSwitchPort Acl LoadBalancer PortGroup);

#[cfg(test)]
mod tests {
    use uuid::Uuid;
    use weft_ovsdb::{Atom, AtomType, ColumnType};

    use super::*;

    /// Returns a value other than the default.
    fn example(kind: &ColumnType, text: &str) -> Datum {
        let atom = |kind| match kind {
            AtomType::Integer => Atom::from(7_i64),
            AtomType::Boolean => Atom::from(true),
            AtomType::Uuid => Atom::from(Uuid::max()),
            _ => Atom::from(text),
        };
        let key = atom(kind.key.atom);
        match &kind.value {
            Some(value) => Datum::from_iter([(key, atom(value.atom))]),
            None => Datum::from_iter([key]),
        }
    }

    #[test]
    fn every_column_is_unpacked_as_it_was_written() {
        for packing in packings() {
            for (column, schema) in &packing.schema.columns {
                for text in ["", "pod", "any text"] {
                    let value = example(&schema.kind, text);
                    // A database does not store defaults.
                    let stored = (!schema.kind.is_default(&value)).then(|| value.clone());
                    let row = Row::from_iter(stored.map(|it| (column.clone(), it)));
                    let packed = (packing.pack)(Uuid::nil(), &row).unwrap();
                    assert_eq!((packed.unpack(), packed.column(column)), (row, Some(value)));
                    let empty = (packing.pack)(Uuid::nil(), &Row::new()).unwrap();
                    assert_eq!(empty.column(column), Some(schema.kind.default_datum()));
                }
            }
        }
    }
}
