//! Weights for the buckets of a group that selects by the datapath's hash (`dp_hash`).
//!
//! Open vSwitch gives such a group a power of two of *slots*, and assigns each slot to a bucket.
//! The low bits of the hash select the slot. All connections of a slot share a flow of the
//! datapath, so `ovs-vswitchd` handles the first packet of each slot, not of each connection.
//!
//! The number of slots is the sum of all weights divided by the smallest, rounded up, and at least
//! 16. With ten equal weights, six endpoints would get two slots and four would get one. So the
//! weight of one endpoint is divided between two buckets, and the lighter one forces more slots.
//!
//! | endpoints | slots | an endpoint has at most |
//! | --- | --- | --- |
//! | a power of two | 16, or one for each endpoint | as many as any other |
//! | 3 to 63 | four to eight for each endpoint | a quarter more than another |
//! | 65 to 127 | 256 | half as many more |
//! | 129 to 255 | 256 | twice as many |
//!
//! Must not: add a bucket that gains no slots. Every node receives it.

use openflow_rs::Bucket;

/// Gives the buckets their weights, and divides one if the number of slots needs it.
pub(super) fn distribute(mut buckets: Vec<Bucket>) -> Vec<Bucket> {
    for bucket in &mut buckets {
        bucket.weight = WEIGHT;
    }
    let (count, slots) = (buckets.len(), count(buckets.len()));
    if slots == count.next_power_of_two().max(SLOTS_MIN) {
        return buckets;
    }
    let part = (usize::from(WEIGHT) * count).div_ceil(slots);
    let part = u16::try_from(part).unwrap_or(WEIGHT / 2);
    // The lowest ID stays the lowest after most changes.
    let divided = buckets.iter_mut().min_by_key(|bucket| bucket.id);
    let second = divided.map(|bucket| {
        bucket.weight = WEIGHT - part;
        Bucket {
            id: SECOND,
            weight: part,
            ..bucket.clone()
        }
    });
    buckets.extend(second);
    buckets
}

/// Returns the number of slots for this many endpoints.
pub(super) fn count(endpoints: usize) -> usize {
    let for_each = if endpoints.is_power_of_two() { 1 } else { 4 };
    let wanted = (endpoints * for_each).next_power_of_two();
    wanted.clamp(SLOTS_MIN, SLOTS_MAX)
}

/// Most slots of a group that names no selection method. With more, `ovs-vswitchd` would select.
pub(super) const WITHOUT_METHOD: usize = 64;
/// Weight of an endpoint.
const WEIGHT: u16 = 64;
/// ID of the second bucket of an endpoint. Other buckets have IDs from 1.
const SECOND: u32 = 0;
/// Limits of Open vSwitch.
const SLOTS_MIN: usize = 16;
const SLOTS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    fn of(count: u32) -> Vec<Bucket> {
        let buckets = (1..=count).map(|id| Bucket::new(id, Vec::new()));
        distribute(buckets.collect())
    }

    /// The slots of each bucket, as Open vSwitch assigns them (Webster's method).
    fn slots(buckets: &[Bucket]) -> Vec<usize> {
        let weights: Vec<f64> = buckets.iter().map(|bucket| bucket.weight.into()).collect();
        let least = weights.iter().copied().fold(f64::MAX, f64::min);
        let wanted = (weights.iter().sum::<f64>() / least).ceil();
        let mut slots = SLOTS_MIN;
        while (slots as f64) < wanted {
            slots *= 2;
        }
        assert!(
            slots <= SLOTS_MAX,
            "{slots} slots, {} buckets",
            buckets.len()
        );
        let mut taken = vec![0; buckets.len()];
        for _ in 0..slots {
            let value = |bucket: usize| weights[bucket] / f64::from(2 * taken[bucket] + 1);
            let best = |best, other| match value(other) > value(best) {
                true => other,
                false => best,
            };
            let next = (0..taken.len()).reduce(best).unwrap();
            taken[next] += 1;
        }
        taken.into_iter().map(|taken: i32| taken as usize).collect()
    }

    #[test]
    fn endpoints_have_about_the_same_number_of_slots() {
        for count in 1..=256 {
            let mut taken = slots(&of(count));
            assert_eq!(taken.iter().sum::<usize>(), super::count(count as usize));
            if taken.len() > count as usize {
                taken[0] += taken.pop().unwrap();
            }
            let (most, fewest) = (taken.iter().max().unwrap(), taken.iter().min().unwrap());
            let more = (most - fewest) as f64 / *fewest as f64;
            let limit = match count {
                _ if count.is_power_of_two() => 0.0,
                ..=63 => 0.25,
                64..=127 => 0.5,
                _ => 1.0,
            };
            assert!(more <= limit, "{count} endpoints: {fewest} to {most} slots");
        }
    }

    #[test]
    fn another_endpoint_leaves_the_buckets_of_the_others() {
        // The first bucket and the last one belong to the divided endpoint.
        for count in 2..256 {
            assert_eq!(
                of(count)[1..count as usize],
                of(count + 1)[1..count as usize]
            );
        }
    }
}
