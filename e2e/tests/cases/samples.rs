//! Samples of ACLs, as nfdump's collector receives them from a switch.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use weft_fabric::probe::{Family, Probe, reach};
use weft_schema::nb::{Acl, LogicalSwitchPort, PortGroup, Sample, SampleCollector, SamplingApp};
use weft_schema::{RowId, Table};

use super::by_hand::id;
use super::inspect::eventually;
use super::lab::{self, Lab, address};
use super::policies::{SHOP, settle};
use super::record::send;

pub(super) async fn an_acl_sends_one_ipfix_record_for_each_new_connection() -> Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [a, b, _] = &lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let node = b.node();
        let folder = node.directory().join("samples");
        std::fs::create_dir(&folder)?;
        node.run("ip", &["link", "set", "lo", "up"]).await?;
        let mut nfcapd = Command::new("nfcapd");
        // It writes a file every two seconds.
        nfcapd
            .args(["-b", "127.0.0.1", "-p", "4739", "-t", "2", "-w"])
            .arg(&folder);
        nfcapd
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true);
        let runtime = tokio::runtime::Handle::current();
        let _collector = node
            .netns()
            .run(|| {
                let _entered = runtime.enter();
                nfcapd.spawn()
            })?
            .context("nfcapd")?;
        eventually(async || {
            let sockets = node.run("ss", &["-uln"]).await?;
            ensure!(sockets.contains(":4739"), "nfcapd does not listen");
            Ok(())
        })
        .await?;
        node.vsctl(&Vec::from_iter(COLLECTOR_SET.split(' ')))
            .await?;
        lab.nb.transact(rows()).await?;
        settle(lab).await?;

        let mut expected = Vec::new();
        for family in Family::ALL {
            let (from, to) = (address(a, family)?, address(b, family)?);
            reach(a, b, Probe::Tcp(80), family)
                .await
                .context("no answer")?;
            send(a, (to, 53).into(), 1).await?;
            expected.push(format!("{from} {to} 80 0x2a000000 0x3e9"));
            expected.push(format!("{from} {to} 53 0x2a000000 0x3ea"));
        }
        expected.sort();
        eventually(async || {
            let format = ["-q", "-6", "-o", "fmt:%sa %da %dp %odid %opid", "-R"];
            let output = Command::new("nfdump")
                .args(format)
                .arg(&folder)
                .output()
                .await?;
            let text = String::from_utf8(output.stdout)?;
            let mut found = Vec::from_iter(text.lines().map(unpadded));
            found.sort();
            ensure!(
                found == expected,
                "expected {expected:#?}, found {found:#?}"
            );
            Ok(())
        })
        .await
    })
    .await
}

/// Returns a line of nfdump without the spaces and zeros that align its columns.
fn unpadded(line: &str) -> String {
    let words = line
        .split_whitespace()
        .map(|word| match word.strip_prefix("0x") {
            Some(digits) => format!("0x{}", digits.trim_start_matches('0')),
            None => word.to_owned(),
        });
    Vec::from_iter(words).join(" ")
}

/// Returns the rows of two sampled ACLs of the pod `b`. One allows, and is a conjunctive match. The
/// other denies, and is a plain flow.
fn rows() -> Vec<weft_ovsdb::Operation> {
    let app = SamplingApp {
        uuid: id("app"),
        kind: "acl-new".to_owned(),
        id: 42,
        ..SamplingApp::default()
    };
    // The second collector samples nothing.
    let collectors = [(1, 65_535), (2, 0)].map(|(number, probability)| SampleCollector {
        uuid: id(&format!("collector {number}")),
        id: number,
        probability,
        set_id: 7,
        ..SampleCollector::default()
    });
    let mut operations = Vec::from_iter(collectors.iter().map(Table::insert).chain([app.insert()]));
    let mut group = PortGroup {
        uuid: id("group"),
        name: "db".to_owned(),
        ports: vec![RowId::<LogicalSwitchPort>::derived("shop_b").uuid()],
        ..PortGroup::default()
    };
    for (metadata, action, matches) in [
        (1_001, "allow-related", "tcp.dst == {80, 443}"),
        (1_002, "drop", "udp.dst == 53"),
    ] {
        let sample = Sample {
            uuid: id(&format!("sample {metadata}")),
            collectors: collectors.iter().map(|it| it.uuid).collect(),
            metadata,
        };
        let acl = Acl {
            uuid: id(action),
            direction: "to-lport".to_owned(),
            priority: 1_000,
            action: action.to_owned(),
            match_expression: format!("outport == @db && {matches}"),
            sample_new: Some(sample.uuid),
            ..Acl::default()
        };
        group.acls.push(acl.uuid);
        operations.extend([sample.insert(), acl.insert()]);
    }
    operations.push(group.insert());
    operations
}

/// The arguments of `ovs-vsctl` with which users name their collector.
const COLLECTOR_SET: &str = "--id=@bridge get Bridge br-int -- \
    --id=@ipfix create IPFIX targets=\"127.0.0.1:4739\" -- \
    create Flow_Sample_Collector_Set id=7 bridge=@bridge ipfix=@ipfix";
