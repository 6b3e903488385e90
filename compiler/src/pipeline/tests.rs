//! The tables of the pipeline do not contradict each other.

use std::collections::BTreeSet;

use super::stage::Stage;
use super::*;

#[test]
fn no_two_tables_or_stages_share_a_number_and_stages_stay_in_their_range() {
    let mut seen = BTreeSet::new();
    for physical in table::ALL {
        assert!(
            seen.insert(physical.id),
            "two tables have the number {}",
            physical.id
        );
    }
    for stage in Stage::ALL {
        assert!(
            seen.insert(stage.table()),
            "{stage} has the table number of another stage or table"
        );
        let (first, last) = stage.kind().tables(stage.pipeline());
        assert!(
            (first..=last).contains(&stage.table().get()),
            "{stage} is outside the tables of its pipeline"
        );
    }
    assert!(
        seen.iter().all(|id| id.get() < 254),
        "Open vSwitch reserves tables 254 and 255"
    );
}

#[test]
fn register_fields_fit_and_do_not_overlap() {
    let mut bits = BTreeSet::new();
    for field in register::ALL {
        let width = if field.field == "metadata" { 64 } else { 32 };
        assert!(
            field.low + field.width <= width,
            "{} does not fit into its register",
            field.name
        );
        for bit in field.low..field.low + field.width {
            assert!(
                bits.insert((field.field, bit)),
                "{} overlaps with another field",
                field.name
            );
        }
    }
}

#[test]
fn uses_of_registers_name_registers_and_stages_that_exist() {
    for used in register::USES {
        let text = format!("{} == 0", used.register);
        assert!(weft_expr::parse_match(&text).is_ok(), "{text}");
        let words = used.place.split([' ', ',']);
        for word in words.filter(|word| word.contains('_')) {
            let is_stage = |stage: &&Stage| stage.name() == word;
            assert!(Stage::ALL.iter().any(|stage| is_stage(&stage)), "{word}");
        }
    }
}

#[test]
fn conntrack_zones_do_not_overlap_and_every_openflow_port_has_one() {
    let mut zones = BTreeSet::new();
    for range in zone::ALL {
        assert!(range.first > 0, "zone 0 belongs to the host");
        for number in range.first..=range.last {
            assert!(zones.insert(number), "zone {number} is in two ranges");
        }
    }
    for number in 1..=u16::MAX {
        let is_zone = (zone::PORTS.first..=zone::PORTS.last).contains(&number);
        assert_eq!(crate::Ofport::new(number).is_some(), is_zone, "{number}");
    }
}

#[test]
fn every_translating_router_has_its_own_zones_for_destinations_and_sources() {
    use weft_expr::NatSide;
    let mut zones = BTreeSet::new();
    for number in 1..=zone::TRANSLATING_ROUTERS {
        for side in [NatSide::Destination, NatSide::Source] {
            let zone = zone::of_router(number, side).expect("a zone");
            assert!((zone::ROUTERS.first..=zone::ROUTERS.last).contains(&zone));
            assert!(zones.insert(zone), "zone {zone} belongs to two routers");
        }
    }
    let beyond = zone::TRANSLATING_ROUTERS + 1;
    for number in [0, beyond, u32::MAX] {
        assert_eq!(zone::of_router(number, NatSide::Source), None);
    }
}

#[test]
fn groups_of_switches_and_load_balancers_have_different_numbers() {
    let last = DatapathKey::new(DatapathKey::COUNT).map(|key| GroupId::remote_unknown(key).get());
    assert!(last.is_some_and(|last| last < FIRST_BALANCER_GROUP));
    let balancer = |number| GroupId::balancer(number).map(GroupId::get);
    assert_eq!(balancer(1), Some(FIRST_BALANCER_GROUP));
    assert!(balancer(GroupId::BALANCERS).is_some_and(|group| group < 0xffff_ff00));
    assert_eq!(
        [balancer(0), balancer(GroupId::BALANCERS + 1)],
        [None, None]
    );
}

#[test]
fn the_page_names_every_stage_and_table() {
    let page = markdown();
    for stage in Stage::ALL {
        assert!(page.contains(stage.name()), "stage {stage} is missing");
    }
    for physical in table::ALL {
        assert!(
            page.contains(physical.job),
            "the job of table {} is missing",
            physical.name
        );
    }
}

#[test]
fn every_meter_has_a_unique_number_by_which_it_is_found() {
    let mut seen = BTreeSet::new();
    for spec in crate::punts::packet::kind::meters() {
        assert!(
            seen.insert(spec.id),
            "two meters have the number {}",
            spec.id
        );
        assert!((1..=1_000).contains(&spec.id) && spec.rate > 0);
        assert!(meter::meter(spec.id).is_some());
    }
    assert_eq!(meter::meter(0), None);
    let public = meter::ALL.iter().map(|it| (it.punt.meter(), it.burst));
    assert!(public.eq([(1, 100), (2, 200), (3, 1000), (4, 100), (5, 100)]));
}

#[test]
fn keys_outside_their_range_are_refused() {
    assert_eq!(DatapathKey::new(0), None);
    assert_eq!(DatapathKey::new(0x100_0000), None);
    assert_eq!(PortKey::port(0), None);
    assert_eq!(PortKey::port(0x8000), None);
    assert!(
        DatapathKey::new(0xff_ffff).is_some_and(|key| GroupId::remote(key).get() < 0xffff_ff00)
    );
}
