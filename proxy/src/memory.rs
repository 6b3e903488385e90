//! Counts the memory of each client, so that neither one client nor all can exhaust the proxy.
//!
//! ```text
//!   Budget: the proxy ─▶ Account: a connection of a client ─▶ Charge: a buffer, or the streams
//! ```
//!
//! Code sets a charge before it waits with memory in use. If that is refused, it refuses the
//! request or ends the connection. The last quarter of the budget is reserved for clients that use
//! little, so a few large ones cannot lock out the others.
//!
//! The kernel's queues count against the pod's limit too. A direction of a connection is *stalled*
//! while the proxy does not read it. Its queues then fill, and are charged with their full size.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tracing::warn;
use weft_untrusted::Allowance;

use crate::limits::{
    CONNECTION_COST, LARGE_QUEUE, LARGE_QUEUES_BELOW, Limits, SEND_QUEUE_COST, SMALL_QUEUE,
};

/// The memory of all clients. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Arc<Mutex<Usage>>);

/// Amounts in bytes.
#[derive(Debug)]
struct Usage {
    clients: HashMap<IpAddr, usize>,
    total: usize,
    client_max: usize,
    total_max: usize,
    warnings: Allowance,
}

/// The client or the proxy has no memory left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exhausted;

impl Budget {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self(Arc::new(Mutex::new(Usage {
            clients: HashMap::new(),
            total: 0,
            client_max: limits.memory_per_client,
            total_max: limits.memory,
            warnings: Allowance::of_log_lines(),
        })))
    }

    /// Charges the fixed cost of a connection until the result is dropped.
    pub(crate) fn open(&self, client: IpAddr) -> Result<Account, Exhausted> {
        let is_small = self.usage().take(client, CONNECTION_COST)? < LARGE_QUEUES_BELOW;
        Ok(Account {
            budget: self.clone(),
            client,
            queue: if is_small { LARGE_QUEUE } else { SMALL_QUEUE },
        })
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Usage {
    /// Returns the client's new amount.
    fn take(&mut self, client: IpAddr, bytes: usize) -> Result<usize, Exhausted> {
        let own = self.clients.get(&client).unwrap_or(&0);
        let (own, total) = (own.saturating_add(bytes), self.total.saturating_add(bytes));
        let is_small = own <= self.client_max / 16;
        let reserve = if is_small { 0 } else { self.total_max / 4 };
        let reason = if own > self.client_max {
            "a client has used its share of the memory"
        } else if total.saturating_add(reserve) > self.total_max {
            "the proxy has no memory left for a client; add replicas"
        } else {
            self.clients.insert(client, own);
            self.total = total;
            return Ok(own);
        };
        if self.warnings.take(1, Instant::now()) {
            warn!(%client, "{reason}");
        }
        Err(Exhausted)
    }

    fn release(&mut self, client: IpAddr, bytes: usize) {
        self.total = self.total.saturating_sub(bytes);
        match self.clients.get_mut(&client) {
            Some(own) if *own > bytes => *own = own.saturating_sub(bytes),
            _ => drop(self.clients.remove(&client)),
        }
    }
}

/// The access of one connection to the budget.
#[derive(Debug)]
pub(crate) struct Account {
    budget: Budget,
    client: IpAddr,
    /// `SO_RCVBUF` of the second leg.
    pub(crate) queue: u32,
}

impl Account {
    /// Returns a charge of 0 bytes.
    pub(crate) fn charge(&self) -> Charge<'_> {
        Charge {
            account: self,
            bytes: 0,
        }
    }

    /// Returns the bytes that the kernel may hold for a stalled direction.
    pub(crate) fn stall_cost(&self) -> usize {
        // Linux doubles `SO_RCVBUF`.
        let received = (self.queue as usize).saturating_mul(2);
        received.saturating_add(SEND_QUEUE_COST)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.budget.usage().release(self.client, CONNECTION_COST);
    }
}

/// Bytes that count against a client until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge<'a> {
    account: &'a Account,
    bytes: usize,
}

impl Charge<'_> {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the amount. Only an increase can fail, and then the amount stays.
    pub(crate) fn set(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let more = counted(bytes).saturating_sub(counted(self.bytes));
        if more > 0 {
            let Account { budget, client, .. } = self.account;
            budget.usage().take(*client, more)?;
        }
        self.release(self.bytes.saturating_sub(bytes));
        self.bytes = bytes;
        Ok(())
    }

    /// Lowers the amount by these bytes, at most to 0.
    pub(crate) fn release(&mut self, bytes: usize) {
        let rest = self.bytes.saturating_sub(bytes);
        let less = counted(self.bytes).saturating_sub(counted(rest));
        if less > 0 {
            let Account { budget, client, .. } = self.account;
            budget.usage().release(*client, less);
        }
        self.bytes = rest;
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

/// Rounds down to 2 KiB, so that a usual request takes no lock. The fixed cost covers the rest.
fn counted(bytes: usize) -> usize {
    bytes & !0x7ff
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn accounts<const N: usize>(budget: &Budget, hosts: [u8; N]) -> [Account; N] {
        hosts.map(|host| budget.open([10, 0, 0, host].into()).unwrap())
    }

    #[test]
    fn a_share_spans_the_connections_of_a_client_and_all_of_it_returns() {
        let budget = Budget::new(&Limits::default());
        let accounts = accounts(&budget, [1, 1, 2]);
        let mut charges = accounts.each_ref().map(Account::charge);
        let results = charges.each_mut().map(|it| it.set(50 * MIB + 1).is_ok());
        assert_eq!(results, [true, false, true]);
        charges[0].set(MIB - 1).unwrap();
        charges[1].set(50 * MIB).unwrap();
        drop(charges);
        assert_eq!(budget.usage().total, 3 * CONNECTION_COST);
        drop(accounts);
        assert_eq!(budget.usage().total, 0);
        assert!(budget.usage().clients.is_empty());
    }

    #[test]
    fn large_clients_leave_a_reserve_and_small_ones_stop_at_the_total() {
        let limits = Limits::default();
        let budget = Budget::new(&limits);
        let accounts = accounts::<200>(&budget, std::array::from_fn(|host| host as u8));
        let mut charges = accounts.each_ref().map(Account::charge);
        let (large, small) = charges.split_at_mut(20);
        for (charges, size, most) in [(large, 7 * MIB, 3), (small, MIB, 4)] {
            for charge in charges {
                for step in 1..=most * 3 {
                    let _ = charge.set(size * step);
                }
            }
            let free = limits.memory / 4 * most - budget.usage().total;
            assert!(free < size, "{free}");
        }
    }
}
