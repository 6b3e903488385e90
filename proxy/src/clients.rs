//! Counts the connections of each client, so that one client cannot use the whole proxy.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The number of connections from each address. Clones share the numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clients(Arc<Mutex<HashMap<IpAddr, usize>>>);

impl Clients {
    /// Counts one more until the result is dropped. `None` if the client has `most` already.
    pub(crate) fn admit(&self, client: IpAddr, most: usize) -> Option<Admission> {
        let mut counts = self.counts();
        let count = counts.get(&client).copied().unwrap_or(0);
        (count < most).then(|| {
            counts.insert(client, count.saturating_add(1));
            let clients = self.clone();
            Admission { clients, client }
        })
    }

    fn counts(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One counted connection.
#[derive(Debug)]
pub(crate) struct Admission {
    clients: Clients,
    client: IpAddr,
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut counts = self.clients.counts();
        match counts.get_mut(&self.client) {
            Some(count @ 2..) => *count = count.saturating_sub(1),
            _ => drop(counts.remove(&self.client)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_at_its_limit_does_not_affect_another_and_is_forgotten_when_it_leaves() {
        let clients = Clients::default();
        let [one, other] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let admitted = [one, one, one, other].map(|client| clients.admit(client, 2));
        let results = admitted.each_ref().map(Option::is_some);
        assert_eq!(results, [true, true, false, true]);
        drop(admitted);
        assert!(clients.counts().is_empty());
    }
}
