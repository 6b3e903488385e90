//! Output of the commands about rows that belong to no single switch or router.
//!
//! The text imitates `ovn-nbctl`. A command gets the rows of one transaction and its `Call`, and
//! returns lines. `follow` returns the rows that a column refers to.
//!
//! Must not: use a column that `commands.rs` does not list for the command.

use std::net::{IpAddr, SocketAddr};

use weft_schema::nb::{self, Shown, client_order};

use super::rows::{DHCP, PROTECTION, ROUTER, Record, Rows, SWITCH};
use super::{Call, Lines, table::column};

pub(super) fn show(rows: &Rows, call: &Call) -> Lines {
    let mut shown = Shown::default();
    for table in Shown::TABLES {
        for record in rows.unordered(table) {
            shown.add(table, record.uuid, record.row)?;
        }
    }
    if let Some(only) = call.operands.first() {
        let is_meant = |name: &String, uuid| name == only || only.parse() == Ok(uuid);
        shown
            .logical_switches
            .retain(|row| is_meant(&row.name, row.uuid));
        shown
            .logical_routers
            .retain(|row| is_meant(&row.name, row.uuid));
        if shown.logical_switches.is_empty() && shown.logical_routers.is_empty() {
            return Err(rows.unknown(&[SWITCH, ROUTER], only));
        }
    }
    Ok(nb::show(&shown).lines().map(str::to_owned).collect())
}

/// `UUID (NAME)` of each row, by name.
pub(super) fn titles(records: Vec<Record<'_>>) -> Vec<String> {
    sorted(
        records
            .into_iter()
            .map(|row| (row.text("name"), row.title("name"))),
    )
}

/// Sorts values by their keys. Those with equal keys get the order that ovn-nbctl gives them.
pub(super) fn sorted<T>(pairs: impl Iterator<Item = (String, T)>) -> Vec<T> {
    let mut pairs = client_order::pairs(pairs);
    pairs.sort_by(|(a, _), (b, _)| a.cmp(b));
    pairs.into_iter().map(|(_, value)| value).collect()
}

/// Adds a heading, unless there are no lines.
pub(super) fn headed(heading: String, mut lines: Vec<String>) -> Vec<String> {
    if !lines.is_empty() {
        lines.insert(0, heading);
    }
    lines
}

pub(super) fn enabled(port: Record<'_>) -> Vec<String> {
    let is_enabled = port.flag("enabled") != Some(false);
    vec![if is_enabled { "enabled" } else { "disabled" }.to_owned()]
}

pub(super) fn load_balancers(rows: &Rows, call: &Call) -> Lines {
    let mut balancers = rows.all("Load_Balancer");
    balancers.retain(|balancer| call.operands.iter().all(|name| name == balancer.name()));
    Ok(virtual_addresses(&balancers))
}

pub(super) fn load_balancers_of(datapath: Record<'_>) -> Vec<String> {
    let owners = [datapath]
        .into_iter()
        .chain(datapath.follow("load_balancer_group"));
    virtual_addresses(
        &owners
            .flat_map(|owner| owner.follow("load_balancer"))
            .collect::<Vec<_>>(),
    )
}

fn virtual_addresses(balancers: &[Record<'_>]) -> Vec<String> {
    let all = balancers.iter().flat_map(|row| row.map("vips").into_keys());
    let width = all.map(|vip| vip.len()).max().unwrap_or(0);
    let line = |uuid: &str, name: &str, protocol: &str, vip: &str, endpoints: &str| {
        [
            column(uuid, 36),
            column(name, 16),
            column(protocol, 7),
            column(vip, width),
        ]
        .concat()
            + endpoints
    };
    let block = |balancer: &Record<'_>| {
        let mut title = Some((balancer.uuid.to_string(), balancer.name()));
        let protocol = balancer.optional("protocol");
        let mut lines = Vec::new();
        for (vip, endpoints) in balancer.map("vips") {
            let protocol = if balancer.has_option("template") || vip.parse::<SocketAddr>().is_ok() {
                protocol.as_deref().unwrap_or("(null)")
            } else if vip.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() {
                ""
            } else {
                continue;
            };
            let (uuid, name) = title.take().unwrap_or_default();
            lines.push(line(&uuid, name, protocol, &vip, &endpoints));
        }
        (!lines.is_empty()).then(|| (column(balancer.name(), 16), lines))
    };
    headed(
        line("UUID", "LB", "PROTO", "VIP", "IPs"),
        sorted(balancers.iter().filter_map(block)).concat(),
    )
}

fn by_name<'a>(rows: &'a Rows, table: &'a str) -> Vec<Record<'a>> {
    sorted(rows.unordered(table).map(|row| (row.text("name"), row)))
}

pub(super) fn meters(rows: &Rows, _: &Call) -> Lines {
    let mut lines = Vec::new();
    for meter in by_name(rows, "Meter") {
        let sharing = match meter.flag("fair") {
            Some(true) => " (fair)",
            Some(false) => " (shared)",
            None => "",
        };
        let unit = meter.text("unit");
        let burst_unit = if unit == "kbps" { "kb" } else { "packet" };
        let mut bands = String::new();
        for band in meter.follow("bands") {
            bands += &format!("  {}: {} {unit}", band.text("action"), band.number("rate"));
            bands.extend(
                band.optional("burst_size")
                    .map(|size| format!(", {size} {burst_unit} burst")),
            );
        }
        lines.extend([format!("{}:{sharing} bands:", meter.name()), bands]);
    }
    Ok(lines)
}

pub(super) fn mirrors(rows: &Rows, _: &Call) -> Lines {
    let mut lines = Vec::new();
    for mirror in by_name(rows, "Mirror") {
        lines.push(format!("{}:", mirror.name()));
        for label in ["Type", "Sink", "Filter"] {
            lines.push(format!(
                "  {label:9}:  {}",
                mirror.text(&label.to_lowercase())
            ));
        }
        if !matches!(mirror.text("type").as_str(), "local" | "lport") {
            lines.push(format!("  Index/Key:  {}", mirror.number("index")));
        }
        let rules = mirror.follow("mirror_rules").into_iter();
        let mut rules: Vec<_> = rules
            .map(|rule| {
                (
                    rule.number("priority"),
                    rule.text("match"),
                    rule.text("action"),
                )
            })
            .collect();
        rules.sort();
        let line =
            |(priority, condition, action)| format!("{priority:>12} {condition:>30} {action:>15}");
        lines.extend(headed(
            "  Rules    :".to_owned(),
            rules.into_iter().map(line).collect(),
        ));
        lines.push(String::new());
    }
    Ok(lines)
}

pub(super) fn protection(rows: &Rows, call: &Call) -> Lines {
    let policy = rows.lookup(PROTECTION, call.subject())?;
    Ok(policy
        .map(|policy| policy.pairs("meters", ": "))
        .unwrap_or_default())
}

pub(super) fn dhcp_rows(rows: &Rows, _: &Call) -> Lines {
    let all = rows.all(DHCP.table).into_iter();
    Ok(sorted(
        all.map(|row| (row.text("cidr"), row.uuid.to_string())),
    ))
}

pub(super) fn dhcp_options(rows: &Rows, call: &Call) -> Lines {
    Ok(rows.named(DHCP, call.subject())?.pairs("options", "="))
}

pub(super) fn network_functions(rows: &Rows, _: &Call) -> Lines {
    let line = |function: Record<'_>| {
        let [from, to] =
            ["inport", "outport"].map(|port| function.name_of(port).unwrap_or("<not_set>"));
        format!(
            "{} id:{} in:{from} out:{to}",
            function.title("name"),
            function.number("id")
        )
    };
    Ok(by_name(rows, "Network_Function")
        .into_iter()
        .map(line)
        .collect())
}

pub(super) fn connections(rows: &Rows, _: &Call) -> Lines {
    let mut targets: Vec<_> = rows
        .unordered("Connection")
        .map(|row| row.text("target"))
        .collect();
    targets.sort();
    Ok(targets)
}

pub(super) fn ssl(rows: &Rows, _: &Call) -> Lines {
    let lines = |ssl: Record<'_>| {
        [
            format!("Private key: {}", ssl.text("private_key")),
            format!("Certificate: {}", ssl.text("certificate")),
            format!("CA Certificate: {}", ssl.text("ca_cert")),
            format!("Bootstrap: {}", ssl.flag("bootstrap_ca_cert") == Some(true)),
        ]
    };
    Ok(rows.unordered("SSL").flat_map(lines).collect())
}
