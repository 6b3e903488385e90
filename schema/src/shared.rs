//! One copy of a typed row for all parts of a process.
//!
//! ```text
//!   northd ─offer─▶ typed row ─▶ database ─▶ an equal typed row ─take─▶ controller, compiler
//!                       └────────── weak reference, by UUID ───────┘
//! ```
//!
//! A typed row takes up to 2 KiB, and northd and the controller both keep every one. All functions
//! return what `Arc::new` would, so only the use of memory depends on earlier calls.
//!
//! Must not: keep a row alive.

use std::any::Any;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};

use uuid::Uuid;

use crate::Table;

/// Returns the row, and lets later calls with an equal row share it. For the writer of a row.
pub fn offer<T: Table + Send + Sync + 'static>(row: T) -> Arc<T> {
    offer_in(&ROWS, row)
}

/// Returns the equal row that was offered last, if it is still in use, and otherwise this one. For
/// the readers of a row.
pub fn adopt<T: Table + Send + Sync + 'static>(row: T) -> Arc<T> {
    adopt_in(&ROWS, row)
}

/// Like [`adopt`], but ends the offer, so that it takes no more memory. For the only reader of a
/// process that keeps its rows.
pub(crate) fn take<T: Table + Send + Sync + 'static>(row: T) -> Arc<T> {
    take_in(&ROWS, row)
}

/// Like [`offer`], for the public view of a row that weft holds in another type.
pub(crate) fn view<T: Table + Send + Sync + 'static>(row: T) -> Arc<T> {
    offer_in(&VIEWS, row)
}

fn offer_in<T: Table + Send + Sync + 'static>(offered: &Mutex<Offered>, row: T) -> Arc<T> {
    let row = adopt_in(offered, row);
    lock(offered).insert(row.uuid(), Arc::<T>::downgrade(&row));
    row
}

fn adopt_in<T: Table + Send + Sync + 'static>(offered: &Mutex<Offered>, row: T) -> Arc<T> {
    let known = lock(offered).rows.get(&row.uuid()).and_then(Weak::upgrade);
    let known = known.and_then(|known| known.downcast::<T>().ok());
    let equal = known.filter(|known| **known == row);
    equal.unwrap_or_else(|| Arc::new(row))
}

fn take_in<T: Table + Send + Sync + 'static>(offered: &Mutex<Offered>, row: T) -> Arc<T> {
    let row = adopt_in(offered, row);
    // A row that was not offered has no weak reference. The writer may have offered a newer one.
    if Arc::weak_count(&row) > 0 {
        lock(offered).remove(&row.uuid());
    }
    row
}

#[derive(Default)]
struct Offered {
    rows: HashMap<Uuid, Weak<dyn Any + Send + Sync>>,
    /// Number of entries at which those of dropped rows are removed.
    purge_at: usize,
}

impl Offered {
    fn insert(&mut self, uuid: Uuid, row: Weak<dyn Any + Send + Sync>) {
        if self.rows.len() >= self.purge_at {
            self.rows.retain(|_, row| row.strong_count() > 0);
            self.purge_at = self.rows.len().saturating_mul(2);
            self.rows.shrink_to(self.purge_at);
        }
        self.rows.insert(uuid, row);
    }

    fn remove(&mut self, uuid: &Uuid) {
        self.rows.remove(uuid);
        if self.rows.len() < self.rows.capacity() / 8 {
            self.purge_at = self.rows.len().saturating_mul(2);
            self.rows.shrink_to(self.purge_at);
        }
    }
}

fn lock(offered: &Mutex<Offered>) -> MutexGuard<'_, Offered> {
    offered.lock().unwrap_or_else(PoisonError::into_inner)
}

static ROWS: LazyLock<Mutex<Offered>> = LazyLock::new(Mutex::default);
/// Apart from the rows, because a view has the UUID of its row.
static VIEWS: LazyLock<Mutex<Offered>> = LazyLock::new(Mutex::default);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nb::{LogicalRouter, LogicalSwitch};

    #[test]
    fn only_equal_rows_of_one_table_share_their_memory() {
        let uuid = Uuid::from_u128(0x5a4e);
        let switch = |name: &str| LogicalSwitch {
            uuid,
            name: name.to_owned(),
            ..LogicalSwitch::default()
        };
        let router = LogicalRouter {
            uuid,
            ..LogicalRouter::default()
        };
        let written = offer(switch("shop"));
        assert_eq!(*adopt(switch("office")), switch("office"));
        assert_eq!(*adopt(router.clone()), router);
        assert!(Arc::ptr_eq(&written, &adopt(switch("shop"))));
        assert!(Arc::ptr_eq(&written, &offer(switch("shop"))));
        let renamed = offer(switch("office"));
        assert!(Arc::ptr_eq(&renamed, &adopt(switch("office"))));
    }

    #[test]
    fn rows_that_were_taken_leave_no_entry_unless_a_newer_one_is_offered() {
        let offered = Mutex::default();
        let switch = |number, name: &str| LogicalSwitch {
            uuid: Uuid::from_u128(number),
            name: name.to_owned(),
            ..LogicalSwitch::default()
        };
        let written = Vec::from_iter((0..1_000).map(|it| offer_in(&offered, switch(it, "shop"))));
        let renamed = offer_in(&offered, switch(0, "office"));
        for (number, row) in (0..).zip(&written) {
            let taken = take_in(&offered, switch(number, "shop"));
            assert_eq!(Arc::ptr_eq(row, &taken), number > 0);
        }
        assert!(lock(&offered).rows.capacity() < 16);
        let taken = take_in(&offered, switch(0, "office"));
        assert!(Arc::ptr_eq(&renamed, &taken) && lock(&offered).rows.is_empty());
    }

    #[test]
    fn entries_of_dropped_rows_do_not_accumulate() {
        let (mut offered, kept) = (Offered::default(), Arc::new(0_u8));
        offered.insert(Uuid::nil(), Arc::<u8>::downgrade(&kept));
        for number in 1..1_000 {
            offered.insert(Uuid::from_u128(number), Weak::<u8>::new());
        }
        assert!(offered.rows.len() <= 2 && offered.rows.contains_key(&Uuid::nil()));
    }
}
