//! Counts requests, and reports the counts to the controller.
//!
//! ```text
//!   each response ─▶ Counter ─▶ Record ──each second──▶ reports, one at a time ──▶ controller
//! ```
//!
//! While a report has no receipt, later counts add up in the record. So none is lost while the
//! controllers are stopped, unless the record is full. A request never waits for a report.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use weft_requests::internal::{Normal, Recorded, Report, Reported, Requests};

/// The counts that are in no report yet. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    pairs: HashMap<(IpAddr, SocketAddr), Requests>,
    /// Number of lines in all pairs.
    lines: usize,
    uncounted: u64,
}

/// Counts the requests of one connection.
#[derive(Debug)]
pub(crate) struct Counter {
    pub(crate) record: Record,
    pub(crate) client: IpAddr,
    pub(crate) server: SocketAddr,
}

impl Counter {
    /// Counts a request that no entry has matched.
    pub(crate) fn denied(&self, request: &Normal<'_>) {
        self.add(&Recorded {
            is_denied: true,
            ..Recorded::of(request, 403)
        });
    }

    /// Counts the requests of a line.
    pub(crate) fn add(&self, line: &Recorded<&str>) {
        let counts = &mut *self.record.counts();
        let pair = (self.client, self.server);
        if counts.pairs.len() >= PAIRS && !counts.pairs.contains_key(&pair) {
            counts.uncounted = counts.uncounted.saturating_add(line.count);
            return;
        }
        let requests = counts.pairs.entry(pair).or_default();
        let before = requests.len();
        requests.add(line, before < SHARE || counts.lines < LINES);
        let others = counts.lines.saturating_sub(before);
        counts.lines = others.saturating_add(requests.len());
    }
}

/// The place to which a proxy sends its reports.
#[derive(Debug)]
pub struct Collector {
    /// A connected socket.
    pub socket: UdpSocket,
    /// True if this is the proxy for egress rules.
    pub is_egress: bool,
}

impl Record {
    /// Sends the counts in intervals. Returns after `ended` is cancelled and all are confirmed.
    pub(crate) async fn report(&self, collector: &Collector, ended: &CancellationToken) {
        // The controller takes a report with the number of the previous one for a repetition, even
        // after the proxy has restarted.
        let mut number = RandomState::new().hash_one(());
        let mut is_last = false;
        while !is_last {
            is_last = ended.run_until_cancelled(sleep(INTERVAL)).await.is_none();
            let taken = std::mem::take(&mut *self.counts());
            let (mut pairs, mut uncounted) = (taken.pairs.into_iter(), taken.uncounted);
            let mut counts = Vec::new();
            loop {
                while counts.len() < BATCH
                    && let Some(((client, server), requests)) = pairs.next()
                {
                    let lines = requests.lines().into_iter();
                    counts.extend(lines.map(|line| Reported {
                        client,
                        server,
                        line,
                    }));
                }
                number = number.wrapping_add(1);
                let mut report = Report {
                    number,
                    is_egress: collector.is_egress,
                    uncounted: std::mem::take(&mut uncounted),
                    counts: Vec::new(),
                };
                report.fill(&mut counts);
                if report.counts.is_empty() && report.uncounted == 0 {
                    break;
                }
                deliver(&collector.socket, &report).await;
            }
        }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Repeats a report until its receipt arrives.
async fn deliver(socket: &UdpSocket, report: &Report) {
    let (datagram, receipt) = (report.encode(), report.receipt());
    let mut buffer = [0; 32];
    let mut patience = PATIENCE_MIN;
    loop {
        // Ignored: an error means that there is no receipt.
        let _ = socket.send(&datagram).await;
        let confirmed = async {
            loop {
                match socket.recv(&mut buffer).await {
                    Ok(length) if buffer.get(..length) == Some(&receipt) => return,
                    Ok(_) => {}
                    Err(_) => std::future::pending().await,
                }
            }
        };
        if timeout(patience, confirmed).await.is_ok() {
            return;
        }
        patience = patience.saturating_mul(2).min(PATIENCE_MAX);
    }
}

/// Most pairs of a client and a server's port.
const PAIRS: usize = 4096;
/// Lines of all pairs, beyond which a pair has only its share.
const LINES: usize = 8192;
const SHARE: usize = 4;
/// More lines than fit into a report.
const BATCH: usize = 16;
const INTERVAL: Duration = Duration::from_secs(1);
/// Time until a report is repeated for the first time, and at most.
const PATIENCE_MIN: Duration = Duration::from_millis(100);
const PATIENCE_MAX: Duration = Duration::from_secs(2);
