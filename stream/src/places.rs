//! Places for connections that wait: for the end of their TLS handshake, or for a session that
//! wants them.
//!
//! A peer can open many such connections, and before the handshake needs no certificate for it.
//! Their number is limited, in total and for each address.
//!
//! A new connection always gets a place. If none is free, the oldest connection of its address
//! loses its own, or the oldest of the address that has the most. Neither wait is long for a valid
//! peer, so this closes connections that lead nowhere, and valid peers get through even from the
//! same address.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

/// The places for one kind of wait at one listener. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Places(Arc<Mutex<Taken>>);

#[derive(Debug, Default)]
struct Taken {
    /// Places by address, oldest first. An address without any is not in the map.
    places: BTreeMap<IpAddr, VecDeque<Entry>>,
    total: usize,
    /// Number of the last place.
    last: u64,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    /// Wakes the connection that loses this place.
    lost: Arc<Notify>,
}

/// A connection's place. Dropping it frees the place.
#[derive(Debug)]
pub struct Place {
    all: Places,
    address: IpAddr,
    number: u64,
    lost: Arc<Notify>,
}

impl Places {
    /// Takes a place for a connection from this address.
    pub fn enter(&self, address: IpAddr) -> Place {
        // A listener for both families sees IPv4 addresses as IPv6 ones.
        let address = address.to_canonical();
        let lost = Arc::new(Notify::new());
        let mut taken = self.lock();
        let own = taken.places.get(&address).map_or(0, VecDeque::len);
        if own >= PLACES_PER_ADDRESS {
            taken.withdraw_oldest(address);
        } else if taken.total >= PLACES
            && let Some(address) = taken.busiest()
        {
            taken.withdraw_oldest(address);
        }
        taken.last = taken.last.saturating_add(1);
        taken.total = taken.total.saturating_add(1);
        let number = taken.last;
        let entry = Entry {
            number,
            lost: Arc::clone(&lost),
        };
        taken.places.entry(address).or_default().push_back(entry);
        Place {
            all: self.clone(),
            address,
            number,
            lost,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Taken> {
        crate::lock(&self.0)
    }
}

impl Taken {
    /// The address with the most places. Of several, the one with the oldest place.
    fn busiest(&self) -> Option<IpAddr> {
        let rank = |entries: &VecDeque<Entry>| {
            let oldest = entries.front().map(|entry| entry.number);
            (entries.len(), std::cmp::Reverse(oldest))
        };
        let busiest = self.places.iter().max_by_key(|(_, entries)| rank(entries));
        busiest.map(|(address, _)| *address)
    }

    fn withdraw_oldest(&mut self, address: IpAddr) {
        let oldest = self.places.get(&address).and_then(VecDeque::front);
        let Some(number) = oldest.map(|oldest| oldest.number) else {
            return;
        };
        if let Some(entry) = self.remove(address, number) {
            entry.lost.notify_one();
        }
    }

    fn remove(&mut self, address: IpAddr, number: u64) -> Option<Entry> {
        let entries = self.places.get_mut(&address)?;
        let at = entries.iter().position(|entry| entry.number == number)?;
        let entry = entries.remove(at);
        if entries.is_empty() {
            self.places.remove(&address);
        }
        self.total = self.total.saturating_sub(1);
        entry
    }
}

impl Place {
    /// Waits until a newer connection takes this place. Cancel-safe.
    pub async fn lost(&self) {
        self.lost.notified().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.all.lock().remove(self.address, self.number);
    }
}

/// Maximum number of places.
const PLACES: usize = 1024;
/// Maximum number of places of one address.
const PLACES_PER_ADDRESS: usize = 128;

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn address(number: usize) -> IpAddr {
        let number = u32::try_from(number).expect("a small number");
        Ipv4Addr::from_bits(number).into()
    }

    /// The numbers of the places that are taken.
    fn taken(all: &Places, of: IpAddr) -> Vec<u64> {
        let taken = all.lock();
        let entries = taken.places.get(&of).into_iter().flatten();
        entries.map(|entry| entry.number).collect()
    }

    #[test]
    fn an_address_with_too_many_connections_loses_its_oldest() {
        let all = Places::default();
        let other = all.enter(address(1));
        let mut places: Vec<Place> = (0..PLACES_PER_ADDRESS + 2)
            .map(|_| all.enter(address(2)))
            .collect();
        let left: Vec<u64> = places.iter().skip(2).map(|place| place.number).collect();
        assert_eq!(taken(&all, address(2)), left);
        assert_eq!(taken(&all, address(1)), [other.number]);
        places.clear();
        assert!(taken(&all, address(2)).is_empty());
        drop(other);
        assert_eq!(all.lock().total, 0);
    }

    #[test]
    fn a_full_listener_takes_places_from_the_address_with_the_most() {
        let all = Places::default();
        let single: Vec<Place> = (10..10 + PLACES - 3)
            .map(|n| all.enter(address(n)))
            .collect();
        let mut many: Vec<Place> = (0..3).map(|_| all.enter(address(2))).collect();
        let mut newcomers = Vec::new();
        for n in 0..3 {
            newcomers.push(all.enter(address(20_000 + n)));
            assert_eq!(all.lock().total, PLACES);
        }
        // Two were taken from the address with three. After that all addresses have one, so the
        // oldest of all went.
        assert_eq!(taken(&all, address(2)), [many.remove(2).number]);
        assert!(taken(&all, address(10)).is_empty());
        assert_eq!(taken(&all, address(11)), [single[1].number]);
        for newcomer in &newcomers {
            assert_eq!(taken(&all, newcomer.address), [newcomer.number]);
        }
    }

    #[test]
    fn an_ipv4_address_is_the_same_in_either_notation() {
        let all = Places::default();
        let mapped = Ipv4Addr::LOCALHOST.to_ipv6_mapped().into();
        let places = [all.enter(mapped), all.enter(Ipv4Addr::LOCALHOST.into())];
        let numbers = places.each_ref().map(|place| place.number);
        assert_eq!(taken(&all, Ipv4Addr::LOCALHOST.into()), numbers);
    }
}
