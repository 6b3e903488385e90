//! Clients of the southbound view: across a restart of the controller, and on nodes.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use tokio::process::Command;
use tokio::time::timeout;
use weft_fabric::patience::{patient, scaled};
use weft_ovsdb::{Connection, Event, Monitor, MonitorTable, Remote, RowChange, Uuid};
use weft_schema::internal::southbound::{DATABASE, database_schema};
use weft_stream::pki::{Directory, Existing, Period};
use weft_stream::{PeerName, Tls, TlsFiles};

use super::inspect::{enable_loopback, eventually};
use super::lab::{self, Lab, PATIENCE};
use super::model::{joined, pod, without};
use super::programs::{Database, Reach, Setting};
use super::southbound::{SB, prints, run, sbctl, serve, shows};

pub(super) async fn a_client_of_the_view_receives_no_row_again_after_a_restart() -> Result<()> {
    let apart = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(apart, 2, "", async |lab| {
        serve(lab)?;
        shows("n1, n2").await?;
        let mut rows = String::from("ls-add blue\nlr-add gw\n");
        rows += &joined("gw", "blue", "0a:00:00:00:01:01", "10.81.0.1/24");
        rows += &pod("blue", "a", "n1", "0a:00:00:00:81:02 10.81.0.2");
        lab.nbctl(&(rows + "lrp-set-gateway-chassis gw-blue n2"))
            .await?;
        lab.pods(["hand/a"]).await?;
        shows("n1 hand_a, n2 cr-gw-blue").await?;
        prints("get Port_Binding hand_a up", "true").await?;
        sbctl("set Chassis_Private n1 external_ids:agent=metadata").await?;
        eventually(async || {
            let stored = lab.nbctl("get NB_Global . external_ids").await?;
            ensure!(stored.contains("metadata"), "{stored}");
            Ok(())
        })
        .await?;
        lab.nbctl_with(&["--wait=hv"], "sync").await?;
        let client = Connection::connect(Remote::Unix(SB.into()), DATABASE, patient());
        let tables = database_schema().tables.into_keys().map(MonitorTable::new);
        let mut monitor = client.monitor(tables.collect()).await?;
        monitor.next().await.context("no rows")?;

        // Without the file, as on the machine of a standby.
        lab.kill_weft()?;
        std::fs::remove_file("/run/weft/sb-view.db")?;
        // Neutron checks its agents in this way, also while no controller runs.
        lab.nbctl("set NB_Global . nb_cfg=7000").await?;
        lab.restart_weft()?;
        let mut current = 0;
        while current < 3 {
            for change in next_changes(&mut monitor).await? {
                ensure!(has_counters(&change), "{change:?}");
                let row = change.row.context("a row is gone")?;
                ensure!(row.get("nb_cfg") != Some(&0_i64.into()), "{row:?}");
                current += usize::from(row.get("nb_cfg") == Some(&7000_i64.into()));
            }
        }
        prints("get Chassis_Private n1 external_ids:agent", "metadata").await?;

        // With the file, ports may come and go while no controller runs.
        lab.nbctl("lsp-add blue early").await?;
        let early = other_changes(&mut monitor, 1).await?;
        eventually(async || {
            let saved = std::fs::read_to_string("/run/weft/sb-view.db")?;
            ensure!(saved.contains("early"), "{saved}");
            Ok(())
        })
        .await?;
        lab.kill_weft()?;
        lab.nbctl("lsp-del early\nlsp-add blue late").await?;
        lab.restart_weft()?;
        let mut changed = other_changes(&mut monitor, 2).await?;
        let removed = early.keys().filter_map(|it| changed.remove(it));
        ensure!(Vec::from_iter(removed) == [None], "{early:?}, {changed:?}");
        ensure!(changed.into_values().eq([Some("late".to_owned())]));
        prints("get Chassis_Private n1 external_ids:agent", "metadata").await?;
        without(lab, &["blue"], &["gw"]).await
    })
    .await
}

/// Waits for changes. Fails if the client receives all rows again.
async fn next_changes(monitor: &mut Monitor) -> Result<Vec<RowChange>> {
    loop {
        match timeout(scaled(PATIENCE), monitor.next()).await? {
            Some(Event::Disconnected { .. }) => {}
            Some(Event::Changes(changes)) => return Ok(changes),
            other => bail!("the client has received {other:?}"),
        }
    }
}

/// Waits until this many rows without counters have changed. Returns them, each with its port's
/// name if it has one.
async fn other_changes(
    monitor: &mut Monitor,
    count: usize,
) -> Result<BTreeMap<Uuid, Option<String>>> {
    let mut changed = BTreeMap::new();
    while changed.len() < count {
        let changes = next_changes(monitor).await?.into_iter();
        for RowChange { uuid, row, .. } in changes.filter(|it| !has_counters(it)) {
            let name = row.and_then(|it| Some(it.get("logical_port")?.as_str()?.to_owned()));
            changed.insert(uuid, name);
        }
    }
    Ok(changed)
}

fn has_counters(change: &RowChange) -> bool {
    ["SB_Global", "Chassis_Private"].contains(&&*change.table)
}

pub(super) async fn a_certificate_of_a_node_reads_the_view_and_writes_only_its_own_rows()
-> Result<()> {
    lab::run(2, "", async |lab| {
        enable_loopback().await?;
        let [controller, n1] = serve_with_tls(lab)?;
        shows("n1, n2").await?;
        let found = eventually(async || sbctl_as(&n1, "get Chassis n2 hostname").await).await?;
        ensure!(found == "n2", "{found}");
        sbctl_as(&n1, "set Chassis_Private n1 external_ids:agent=own").await?;
        let long = format!("set Chassis n1 external_ids:long={}", "x".repeat(70_000));
        for (command, reason) in [
            (
                "set Chassis_Private n2 external_ids:agent=foreign",
                "its own",
            ),
            ("set SB_Global . external_ids:agent=foreign", "its own"),
            ("destroy Chassis n2", "its own"),
            ("set Chassis n1 hostname=n2", "weft derives"),
            (&long, "write at most"),
        ] {
            let refusal = sbctl_as(&n1, command).await.err();
            ensure!(
                refusal.is_some_and(|it| it.to_string().contains(reason)),
                "{command:.60}"
            );
        }
        // A node could otherwise keep Neutron's workers from their lock.
        let mut as_node = patient();
        as_node.tls = Some(Tls::load(n1)?.to_anyone());
        let client = Connection::connect(SECURE.parse()?, DATABASE, as_node);
        let refusal = client
            .lock("neutron")
            .await
            .err()
            .context("it has the lock")?;
        ensure!(refusal.to_string().contains("not allowed"), "{refusal}");
        sbctl_as(&controller, "set Chassis_Private n2 external_ids:agent=any")
            .await
            .map(drop)
    })
    .await
}

/// Restarts the controller with a view that also listens at [`SECURE`]. Returns the files of a
/// client with a controller's certificate, and of one on n1.
pub(super) fn serve_with_tls(lab: &mut Lab) -> Result<[TlsFiles; 2]> {
    let period = Period::days(30);
    let pki = Directory::init("/run/weft/view-pki".as_ref(), period)?;
    let n1 = pki
        .node(&PeerName::new("n1")?, period, Existing::Refuse)?
        .files;
    let mut own = pki
        .controller(&PeerName::new("view")?, period, Existing::Refuse)?
        .files;
    own.ca_certificate = pki.controllers_ca();
    let nodes = format!("--nodes-ca-cert={}", pki.nodes_ca().display());
    let listen = "--sb-listen=pssl:6642:127.0.0.1".to_owned();
    for option in options(&own).into_iter().chain([nodes, listen]) {
        lab.programs.add_controller_option(&option);
    }
    serve(lab)?;
    Ok([own, n1])
}

async fn sbctl_as(files: &TlsFiles, command: &str) -> Result<String> {
    let mut sbctl = Command::new("ovn-sbctl");
    sbctl.arg(format!("--timeout={}", scaled(PATIENCE).as_secs()));
    sbctl.args(["--db", SECURE]).args(options(files));
    run(sbctl.args(command.split(' '))).await
}

fn options(files: &TlsFiles) -> [String; 3] {
    [
        format!("--private-key={}", files.private_key.display()),
        format!("--certificate={}", files.certificate.display()),
        format!("--ca-cert={}", files.ca_certificate.display()),
    ]
}

/// The loopback address is that of the controller's namespace.
pub(super) const SECURE: &str = "ssl:127.0.0.1:6642";
