//! weft without other replicas and without its ConfigMap: everything in one process, or northd
//! alone.

use std::path::PathBuf;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_controller::internal::Southbound;
use weft_northd::internal::Reports;
use weft_northd::{index, kubernetes};
use weft_ovsdb::{Access, Connection};
use weft_schema::internal::settings::Features;

use crate::bgp::{self, Bgp};
use crate::inspection::{Inspection, Parts};
use crate::parts::{self, Northd};
use crate::proxy;
use crate::southbound::SouthboundConfig;
use crate::tasks::Tasks;
use crate::{Config, Error, Northbound, Source};

/// Like [`run`](crate::run), with these features and a southbound view. Keeps the rules of the
/// HTTP proxy in `rules_file`.
///
/// # Errors
/// A part cannot start, or failed.
pub async fn run_alone(
    config: Config,
    features: Features,
    view: SouthboundConfig,
    rules_file: Option<PathBuf>,
    cancel: CancellationToken,
) -> Result<(), Error> {
    // With files as the source, users may write rows too. With an API server only northd does.
    let has_rows_by_hand = matches!(config.source, Source::Files { .. });
    let access = match has_rows_by_hand {
        true => Access::ReadWrite,
        false => Access::ReadOnly,
    };
    let database = Northbound::start(config.northbound, access).await?;
    // The southbound view is a database in OVN's schema for Neutron and `ovn-sbctl`. Its *progress*
    // is `nb_cfg`. With Kubernetes that changes with each object, and would write a row of every
    // node.
    let link = match has_rows_by_hand {
        true => Southbound::with_progress(database.connect()),
        false => Southbound::without_progress(),
    };
    let mut tasks = Tasks::new(cancel);
    let (inspection, mut inspected) =
        (Inspection::start(&config.sessions).await?, Parts::default());
    let mut client = None;
    if let Source::Kubernetes(way) = &config.source {
        let unrecorded = kubernetes::Way {
            record: None,
            ..way.clone()
        };
        let client = client.insert(kubernetes::connect(&unrecorded).await?);
        inspected.probe(&mut tasks, client.clone());
    }
    let bgp = Bgp::start(&mut tasks, "", client);
    inspected.bgp = Some(bgp.sessions);
    // The database starts empty or outdated. The controller changes no node before northd has
    // updated it.
    let (synchronized, is_synchronized) = watch::channel(false);
    let (problems, known_problems) = watch::channel(Vec::new());
    let (needs, known_needs) = watch::channel(None);
    tasks.spawn_background(proxy::report(known_needs.clone()));
    tasks.spawn_background(proxy::write_file(rules_file, known_needs));
    let (pod_reports, reports) = Reports::channel();
    let northd = Northd {
        index: config.index,
        northbound: database.connect(),
        synchronized: Some(synchronized),
        problems: Some(problems),
        inquiries: inspected.inquiries(),
        routes: bgp.routes,
        proxy: needs,
        reports,
    };
    let nodes = northd.start(&mut tasks, config.source, features).await?;
    let mut controller = config.sessions.controller(nodes, config.nodes_tls);
    controller.pod_reports = Some(pod_reports);
    controller.problems = Some(known_problems);
    controller.next_hops = Some(bgp.next_hops);
    controller.southbound = view.start(&mut tasks, link).await;
    controller.northbound_ready = Some(is_synchronized);
    parts::start_controller(&mut tasks, controller, database.connect(), &mut inspected);
    inspection.attach(inspected);
    if has_rows_by_hand {
        parts::start_allocation(&mut tasks, database.connect());
    }
    let outcome = tasks.join().await;
    database.stop().await;
    outcome
}

/// Like [`run_northd`](crate::run_northd), with these features.
///
/// # Errors
/// The source or the database cannot be used.
pub async fn run_northd_alone(
    source: Source,
    index: index::Config,
    features: Features,
    northbound: Connection,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let mut tasks = Tasks::new(cancel);
    let (routes, table) = watch::channel(Default::default());
    tasks.spawn_background(bgp::warn_without_speaker(table));
    let northd = Northd {
        index,
        northbound,
        synchronized: None,
        problems: None,
        inquiries: Parts::default().inquiries(),
        routes,
        proxy: watch::Sender::new(None),
        reports: Reports::default(),
    };
    northd.start(&mut tasks, source, features).await?;
    tasks.join().await
}
