//! Routes marked packets to an interface. With the priority 0, that includes packets to an address
//! of the node.
//!
//! ```text
//! 0: from all fwmark MARK lookup TABLE
//! 0: from all lookup local
//! ```
//!
//! The kernel's rule for local addresses has the first priority, and rules of one priority are
//! evaluated in the order of their creation. So that rule is created again after this one.
//!
//! Invariant: a rule for local addresses exists at all times.
//!
//! Must not: affect packets without the mark.

use std::io;

use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST};
use rtnetlink::packet_route::{route::RouteProtocol, rule::RuleAttribute};

use super::{
    Links, Marked, Route,
    marked::failed_rule,
    route::{read, write},
};
use crate::{
    Error,
    error::{io_error, link_error},
};

impl Links {
    /// Replaces the routes of marked packets through an interface that is up. A family without
    /// routes gets no rule.
    pub(crate) async fn divert(
        &self,
        marked: Marked,
        name: &str,
        routes: &[Route],
    ) -> Result<(), Error> {
        let index = self.index(name).await?;
        let failed = |error| link_error(format!("route in table {}", marked.table), name, error);
        for route in routes {
            let mut message = write(route, index);
            message.header.table = marked.table;
            let added = self.handle.route().replace(message).execute();
            added.await.map_err(failed)?;
        }
        for stale in self.static_routes(index, marked.table).await? {
            if !read(&stale).is_some_and(|route| routes.contains(&route)) {
                let removed = self.handle.route().del(stale).execute();
                removed.await.map_err(failed)?;
            }
        }
        for is_ipv4 in [true, false] {
            let changed = match routes.iter().any(|it| it.via.is_ipv4() == is_ipv4) {
                true => self.add_rule_of(marked, is_ipv4).await,
                false => self.remove_rule(marked.rule_for_all(is_ipv4)).await,
            };
            changed.map_err(|error| failed_rule(marked, error))?;
        }
        Ok(())
    }

    /// Removes the rules of [`Links::divert`]. Its routes disappear with the interface.
    pub(crate) async fn remove_diversion(&self, marked: Marked) -> Result<(), Error> {
        for is_ipv4 in [true, false] {
            let removed = self.remove_rule(marked.rule_for_all(is_ipv4)).await;
            removed.map_err(|error| failed_rule(marked, error))?;
        }
        Ok(())
    }

    async fn add_rule_of(&self, marked: Marked, is_ipv4: bool) -> io::Result<()> {
        self.add_rule(marked.rule_for_all(is_ipv4)).await?;
        if marked.priority > 0 {
            return Ok(());
        }
        let rules = self.rules(is_ipv4).await?;
        let mut earlier = (rules.into_iter()).take_while(|rule| rule.header.table != marked.table);
        let Some(mut local) = earlier.find(|rule| rule.header.table == LOCAL) else {
            return Ok(());
        };
        // The kernel omits priority 0 when it lists a rule, and chooses one if a new rule has none.
        local.attributes = vec![
            RuleAttribute::Priority(marked.priority),
            RuleAttribute::Protocol(RouteProtocol::Kernel),
        ];
        // Without `NLM_F_EXCL`, the kernel permits a duplicate.
        let copy = self.handle.rule().add(local.clone());
        let copy = copy.set_flags(NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE);
        copy.execute().await.map_err(io_error)?;
        // The kernel removes the first of two equal rules.
        let removed = self.handle.rule().del(local).execute();
        removed.await.map_err(io_error)
    }
}

/// The routing table with the node's own addresses, `RT_TABLE_LOCAL`.
const LOCAL: u8 = 255;
