//! Choice of numbers and addresses by the hash of a name, so that it does not depend on what came
//! first.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;

/// Returns a free number below `size`. Tries [`ATTEMPTS`] hashes of the name, and then takes the
/// lowest free number. `None` if no number is free.
pub(crate) fn choose(name: &str, size: u64, is_free: impl Fn(u64) -> bool) -> Option<u64> {
    let hashed = |attempt: u32| {
        let hash = Uuid::new_v5(&NUMBERS, format!("{name}\0{attempt}").as_bytes());
        let (high, _) = hash.as_u64_pair();
        high.checked_rem(size)
    };
    (0..ATTEMPTS)
        .filter_map(hashed)
        .find(|number| is_free(*number))
        .or_else(|| (0..size).find(|number| is_free(*number)))
}

/// The address at an offset in a network.
pub(crate) fn address_at(network: &IpNet, offset: u64) -> IpAddr {
    match network {
        IpNet::V4(network) => {
            let offset = u32::try_from(offset).unwrap_or_default();
            IpAddr::V4((network.network().to_bits() | offset).into())
        }
        IpNet::V6(network) => IpAddr::V6((network.network().to_bits() | u128::from(offset)).into()),
    }
}

/// Returns the number of bits that follow the prefix of a network.
pub(crate) fn host_bits(network: &IpNet) -> u8 {
    let all = network.max_prefix_len();
    all.saturating_sub(network.prefix_len())
}

/// Namespace of the hashes. It must never change, because then the Services and hosts of existing
/// clusters would get other addresses.
const NUMBERS: Uuid = uuid::uuid!("c0a7b2c1-6d0e-4f51-9a3d-6f3f2f0a7d55");
const ATTEMPTS: u32 = 32;
