//! A northbound database that outlives a member of its cluster, and a controller that stands by.

use anyhow::{Result, ensure};
use weft_fabric::probe::Family;

use super::inspect::{answers, eventually};
use super::lab::{self, Lab, manifests};
use super::programs::{Database, Reach, Role, STANDBY_SOCKET, Setting, members};
use super::standalone::dump;

pub(super) async fn a_second_controller_stands_by_and_takes_over_without_changing_a_flow()
-> Result<()> {
    let setting = Setting::Apart(Database::OvsdbServer, Reach::Sockets);
    lab::run_as(setting, 2, &shop(), async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        let (before, second) = (
            dump(lab).await?,
            format!("status --check --socket {STANDBY_SOCKET}"),
        );
        lab.programs.start_one(Role::Standby)?;
        answers(&second, 3, &[STANDS_BY]).await?;

        let streams = lab::streams(&a, &b)?;
        lab.programs.kill(Role::Controller)?;
        answers(&second, 0, &["2 nodes"]).await?;
        lab.programs.start_one(Role::Controller)?;
        answers("status --check", 3, &[STANDS_BY]).await?;
        ensure!(dump(lab).await? == before, "the flows have changed");

        // A controller that loses the lock stops, and starts again when it has it back.
        let _stolen = lab.nb.steal(LOCK).await?;
        answers(&second, 3, &[STANDS_BY]).await?;
        lab.nb.unlock(LOCK).await?;
        answers(&second, 0, &["2 nodes"]).await?;
        lab::nothing_was_lost_to_flows(lab, streams, 0).await?;
        add_pod(lab, "shop/c").await?;
        let [_, _, c] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab::must_reach(&a, &c, Family::Ipv4).await
    })
    .await
}

pub(super) async fn weft_follows_the_leader_of_a_database_cluster_and_waits_for_its_quorum()
-> Result<()> {
    let setting = Setting::Apart(Database::Cluster, Reach::Sockets);
    lab::run_as(setting, 2, &shop(), async |lab| {
        for text in ["not connected", "trying again", "connection lost"] {
            lab.expect(text);
        }
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        let (before, streams) = (dump(lab).await?, lab::streams(&a, &b)?);

        lab.programs.start_one(Role::Standby)?;
        let second = format!("status --check --socket {STANDBY_SOCKET}");
        answers(&second, 3, &[STANDS_BY]).await?;
        lab.await_log(&["standing by"]).await?;

        // The founder is the first leader. The pod's rows are written during the election.
        lab.programs.kill(Role::Member(0))?;
        add_pod(lab, "shop/c").await?;
        let [_, _, c] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab::must_reach(&a, &c, Family::Ipv4).await?;
        answers(&format!("lsp-list shop --db {}", members()), 0, &["shop_c"]).await?;
        let starts = lab
            .weft_log()
            .matches("this controller has the lock")
            .count();
        ensure!(starts == 1, "controllers have started {starts} times");
        lab.programs.kill(Role::Standby)?;

        lab.programs.kill(Role::Member(1))?;
        answers(
            "status --check",
            1,
            &["no member is the leader", "has no quorum"],
        )
        .await?;
        lab.write("more", None)?;
        lab::must_reach(&a, &c, Family::Ipv6).await?;

        lab.programs.start_one(Role::Member(0))?;
        lab.pods(["shop/a", "shop/b"]).await?;
        ensure!(dump(lab).await? == before, "the flows have changed");
        lab::nothing_was_lost_to_flows(lab, streams, 2).await
    })
    .await
}

/// Adds a pod on n2, and waits until the database has its port.
async fn add_pod(lab: &Lab, name: &str) -> Result<()> {
    lab.write("more", Some(&manifests(&[], &[(name, "n2")])))?;
    let port = format!("get Logical_Switch_Port {} name", name.replace('/', "_"));
    eventually(async || lab.nbctl_with(&["--no-leader-only"], &port).await.map(drop)).await
}

fn shop() -> String {
    manifests(&[("shop", &[])], &[("shop/a", "n1"), ("shop/b", "n2")])
}

const LOCK: &str = "weft_controller";
const STANDS_BY: &str = "stands by";
