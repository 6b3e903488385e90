//! The directives with the records of a switch, and the flows that pause the queries of its ports.
//!
//! A query meets them in `ls_in_dns_lookup`, so it has passed port security and the port's
//! `from-lport` ACLs. Its logical flow only passes it on, because a trace knows no name.
//!
//! A query first visits the table `attendance`, which sets a flag only while a controller is
//! running (`attendance.rs`). With the flag, the table `dns_query` pauses the query, and the
//! controller replies or resumes it. Without the flag, the query continues to its server.

use std::collections::BTreeSet;

use openflow_rs::{Action as OfAction, Controller, Field, Match};
use uuid::Uuid;
use weft_expr::{Action, Symbol, inport};
use weft_schema::{Table as _, nb};

use super::attendance::Attendance;
use crate::cells::cell::{self, Reader};
use crate::network::unit::draft::{Draft, datapath_key, from_port, physical_flow};
use crate::output::directive::Directive;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::set_bits;
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, table};
use crate::punts::packet::kind::{DNS_QUERIES, Kind};
use crate::punts::packet::{IP4, IP6};

/// Adds the flows for all nodes of a switch. If several records have one name, the first counts.
pub(crate) fn compile_switch(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) {
    let rows = reader.read(cell::DnsRowsOf(switch)).cloned();
    let (Some(rows), Some(key)) = (rows, datapath_key(reader, switch)) else {
        return;
    };
    let scope = Scope::on(NodeSet::Switch(switch));
    let mut names = BTreeSet::new();
    for row in rows.iter() {
        let records = reader.read(cell::DnsRecords(*row));
        for record in records.iter().flat_map(|records| records.iter()) {
            if names.insert(record.name.clone()) {
                draft.directive(&scope, Directive::Dns(key, record.clone()));
            }
        }
    }
    let on_switch = || Match::new().exact(Field::Metadata, key.get());
    for family in [IP4, IP6] {
        let udp = on_switch().exact(Field::EthType, family);
        let query = udp.exact(Field::IpProto, UDP).exact(Field::UdpDst, PORT);
        let clear = set_bits(Field::Reg(0), 0u8, Attendance::FLAG);
        let [look_up, decide] = [table::ATTENDANCE, table::DNS_QUERY].map(resubmit);
        let (stage, actions) = (Stage::LsInDnsLookup.table(), vec![clear, look_up, decide]);
        let flow = physical_flow(stage, priority::ENTRY, query, actions);
        draft.physical(&scope, flow);
    }
    let pass = vec![resubmit(Stage::LsInL2Lkup.table())];
    let pass = physical_flow(table::DNS_QUERY, priority::DEFAULT, on_switch(), pass);
    draft.physical(&scope, pass);
}

/// Adds the flow that pauses the queries of a port, on its node.
pub(crate) fn compile_port(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let (Some(port), Some(place)) = (port, reader.read(cell::Place(uuid)).cloned()) else {
        return;
    };
    let rows = reader.read(cell::DnsRowsOf(port.switch));
    let row = rows.and_then(|rows| rows.first().copied());
    let (Some(row), Some(from)) = (row, from_port(reader, port.switch, uuid)) else {
        return;
    };
    draft.own(nb::Dns::NAME, row, "");
    let here = Scope::At(place.node);
    let actions = vec![
        // Open vSwitch ignores the meter of a `controller` action that pauses.
        OfAction::Meter(DNS_QUERIES.of(place.ofport.get())),
        OfAction::Controller(Controller {
            userdata: Kind::DnsQuery.userdata(&[]),
            pause: true,
            ..Controller::default()
        }),
        resubmit(Stage::LsInL2Lkup.table()),
    ];
    let attended = from.masked(Field::Reg(0), Attendance::FLAG, Attendance::FLAG);
    let pause = physical_flow(table::DNS_QUERY, priority::ENTRY, attended, actions);
    draft.physical(&here, pause);
    let datapath = Datapath::switch(port.switch);
    let query = inport(port.name.clone()) & Symbol::UdpDst.is(PORT);
    let at = (datapath, Stage::LsInDnsLookup, priority::ENTRY);
    draft.stand_in(&here, at, query, vec![Action::next()]);
}

const UDP: u8 = 17;
const PORT: u16 = 53;
