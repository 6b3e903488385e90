//! A *rival* is another machine that has claimed an address that weft announces. It also answers
//! the requests of clients, and no announcement prevents that. So `weft status` names it.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use weft_expr::Mac;
use weft_stream::internal::LastingProblems;

/// The report about the rival for one address. It ends with this value.
#[derive(Debug)]
pub(super) struct Rival {
    _report: LastingProblems,
    seen: Instant,
}

impl Rival {
    pub(super) fn report(address: IpAddr, mac: Mac, now: Instant) -> Rival {
        let report = LastingProblems::of_duplicate(address);
        report.set([format!(
            "the machine with the MAC {mac} has it too, and may get its clients; remove the address there"
        )]);
        Rival {
            _report: report,
            seen: now,
        }
    }

    /// Returns whether the machine has been silent for so long that the report should end.
    pub(super) fn is_gone(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.seen) >= Duration::from_secs(300)
    }
}
