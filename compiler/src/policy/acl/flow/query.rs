//! Pauses the DNS queries of a port whose ACLs allow only some names, and lists these for the
//! node's session (`policy/domain_name/query.rs`).
//!
//! An ACL gives each such query the mode `FILTERED`, and the isolation of its pod denies it. So a
//! query never reaches the controller if an earlier ACL decides, or if the pod is not isolated.
//!
//! Must not: add a flow for a port without such an ACL, or block a connection for one query. The
//! client may wait for another answer on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openflow_rs::{Action, Controller, Field};

use super::reply::{in_mode, set_mode};
use crate::network::model::Place;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::directive::Directive;
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::pipeline::priority;
use crate::pipeline::register::mode;
use crate::pipeline::stage::Stage;
use crate::policy::acl::model::{Acl, Term};
use crate::policy::acl::step::Step;
use crate::policy::domain_name::query::QueryRules;
use crate::policy::domain_name::rule::SendingPort;
use crate::punts::packet::kind::{DNS_QUERIES, Kind};
use crate::punts::packet::{IP4, IP6};

/// Adds the flows of a port. `terms` are those that apply to it.
pub(super) fn compile(
    draft: &mut Draft,
    (port, place): (SendingPort, &Place),
    terms: &[(Arc<Acl>, Term)],
) {
    let mut tickets = BTreeMap::<_, BTreeSet<u32>>::new();
    for queries in terms.iter().filter_map(|(acl, _)| acl.queries.as_ref()) {
        for pattern in &queries.patterns {
            tickets
                .entry(pattern.clone())
                .or_default()
                .insert(queries.ticket);
        }
    }
    if tickets.is_empty() {
        return;
    }
    let here = Scope::At(place.node.clone());
    draft.directive(&here, Directive::Queries(QueryRules { port, tickets }));
    for family in [IP4, IP6] {
        let sent = port.sent().exact(Field::EthType, family);
        let denied = Step::Denied.limit(sent.exact(Field::IpProto, UDP));
        let matches = in_mode(denied, mode::FILTERED, 0).exact(Field::IpFrag, 0u8);
        let actions = vec![
            // Open vSwitch ignores the meter of a `controller` action that pauses.
            Action::Meter(DNS_QUERIES.of(place.ofport.get())),
            set_mode(0, mode::FILTERED),
            Step::Connection.load(),
            Action::Controller(Controller {
                userdata: Kind::FilteredQuery.userdata(&[]),
                pause: true,
                ..Controller::default()
            }),
            resubmit(Stage::LsInAclAfterLb.table()),
        ];
        let table = Stage::LsInStateful.table();
        draft.physical(
            &here,
            physical_flow(table, priority::FILTER, matches, actions),
        );
    }
}

const UDP: u8 = 17;
