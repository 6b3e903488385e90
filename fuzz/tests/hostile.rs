//! Runs every fuzz target on truncated and altered seeds and on random bytes.
//!
//! This is a quick check for every change. It does not replace the fuzzers (`make fuzz`), which
//! search for new inputs.

use proptest::prelude::*;
use weft_fuzz::TARGETS;

/// Bytes with a special meaning in some format: limits of ranges, quotes, brackets, signs.
const SPECIAL: &[u8] = b"\x00\x7f\x80\xff\"'\\[]{}(),:=.*-0a ";

#[test]
fn every_fuzzer_has_a_target_and_every_target_a_fuzzer() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz_targets");
    let mut fuzzers: Vec<String> = std::fs::read_dir(folder)
        .expect("the fuzzers")
        .map(|file| file.expect("readable").path())
        .map(|file| {
            file.file_stem()
                .expect("named")
                .to_string_lossy()
                .into_owned()
        })
        .collect();
    fuzzers.sort();
    let targets: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
    assert_eq!(fuzzers, targets);
}

#[test]
fn truncated_seeds_cause_no_panic() {
    for target in TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{} has no seeds", target.name);
        for seed in seeds {
            (0..=seed.len()).for_each(|length| (target.check)(&seed[..length]));
        }
    }
}

#[test]
fn seeds_with_a_changed_or_missing_byte_cause_no_panic() {
    for target in TARGETS {
        for (n, seed) in (target.seeds)().into_iter().enumerate() {
            // At most 300 places in each seed, and different ones in the next seed.
            let step = 1 + seed.len() / 300;
            for place in (n % step..seed.len()).step_by(step) {
                let mut changed = seed.clone();
                changed[place] = SPECIAL[(n + place) % SPECIAL.len()];
                (target.check)(&changed);
                changed.remove(place);
                (target.check)(&changed);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn random_bytes_cause_no_panic(bytes: Vec<u8>) {
        TARGETS.iter().for_each(|target| (target.check)(&bytes));
    }
}
