//! Output of the commands about routers and gateways.
//!
//! The text imitates `ovn-nbctl`. A command gets the rows of one transaction and its `Call`, and
//! returns lines. `call.subject()` is its first operand, and `follow` returns the rows that a
//! column refers to.
//!
//! Must not: use a column that `commands.rs` does not list for the command.

use std::{cmp::Reverse, net::IpAddr};

use ipnet::IpNet;

use super::lists::{headed, sorted};
use super::rows::{CHASSIS_GROUP, ROUTER, ROUTER_PORT, Record, Rows};
use super::{
    Call, Lines,
    table::{column, fit},
};

pub(super) fn redirect_type(rows: &Rows, call: &Call) -> Lines {
    let port = rows.named(ROUTER_PORT, call.subject())?;
    Ok(vec![
        port.key("options", "redirect-type")
            .unwrap_or_else(|| "overlay".to_owned()),
    ])
}

pub(super) fn gateway_chassis(rows: &Rows, call: &Call) -> Lines {
    let mut chassis = rows
        .named(ROUTER_PORT, call.subject())?
        .follow("gateway_chassis");
    chassis.sort_by_key(|chassis| Reverse((chassis.number("priority"), chassis.name())));
    let line =
        |chassis: Record<'_>| format!("{} {:>5}", chassis.name(), chassis.number("priority"));
    Ok(chassis.into_iter().map(line).collect())
}

pub(super) fn chassis_groups(rows: &Rows, call: &Call) -> Lines {
    let groups = match call.operands.first() {
        Some(name) => vec![rows.named(CHASSIS_GROUP, name)?],
        None => rows.all(CHASSIS_GROUP.table),
    };
    let mut lines = Vec::new();
    for group in groups {
        lines.push(group.title("name"));
        for chassis in group.follow("ha_chassis") {
            lines.push(format!("    {}", chassis.title("chassis_name")));
            lines.push(format!("    priority {}", chassis.number("priority")));
            lines.push(String::new());
        }
        lines.push(String::new());
    }
    Ok(lines)
}

/// The packets that a route applies to, in the order of the list. Routes with equal ones share
/// these packets.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    version: u8,
    table: String,
    length: Reverse<u8>,
    is_by_source: bool,
    address: IpAddr,
}

pub(super) fn routes(rows: &Rows, call: &Call) -> Lines {
    let mut routes = Vec::new();
    for route in rows.named(ROUTER, call.subject())?.follow("static_routes") {
        let table = route.text("route_table");
        if let Some(prefix) = network(&route.text("ip_prefix"))
            && call.option("route-table").is_none_or(|only| only == table)
        {
            let destination = Destination {
                version: if prefix.addr().is_ipv4() { 4 } else { 6 },
                table,
                length: Reverse(prefix.prefix_len()),
                is_by_source: route.text("policy") == "src-ip",
                address: prefix.addr(),
            };
            routes.push((destination, route));
        }
    }
    routes.sort_by_cached_key(|(to, route)| {
        (
            to.clone(),
            route.text("nexthop"),
            route.optional("output_port"),
        )
    });
    let mut blocks = Vec::new();
    for family in routes.chunk_by(|(a, _), (b, _)| a.version == b.version) {
        let mut lines = vec![format!("IPv{} Routes", family[0].0.version)];
        for table in family.chunk_by(|(a, _), (b, _)| a.table == b.table) {
            let name = table[0].1.optional("route_table");
            lines.push(format!(
                "Route Table {}:",
                name.as_deref().unwrap_or("<main>")
            ));
            for paths in table.chunk_by(|(a, _), (b, _)| a == b) {
                lines.extend(paths.iter().map(|(_, path)| route(*path, paths.len())));
            }
            blocks.push(std::mem::take(&mut lines));
        }
    }
    Ok(blocks.join(&String::new()))
}

fn route(route: Record<'_>, paths: usize) -> String {
    let hop = route.text("nexthop");
    let hop = if hop == "discard" { hop } else { normal(&hop) };
    let (policy, port) = (route.optional("policy"), route.optional("output_port"));
    let words = [
        policy.as_deref().or(Some("dst-ip")),
        port.as_deref(),
        route
            .key("external_ids", "ic-learned-route")
            .map(|_| "(learned)"),
        (paths > 1).then_some("ecmp"),
        route
            .has_option("ecmp_symmetric_reply")
            .then_some("ecmp-symmetric-reply"),
        route.optional("bfd").map(|_| "bfd"),
    ];
    let words: Vec<_> = words.into_iter().flatten().collect();
    format!(
        "{:>25} {hop:>25} {}",
        normal(&route.text("ip_prefix")),
        words.join(" ")
    )
}

/// Parses an address with an optional prefix length or mask.
fn network(text: &str) -> Option<IpNet> {
    let Some((address, mask)) = text.split_once('/') else {
        return text.parse::<IpAddr>().ok().map(IpNet::from);
    };
    text.parse()
        .ok()
        .or_else(|| IpNet::with_netmask(address.parse().ok()?, mask.parse().ok()?).ok())
}

/// The shortest text of a network; empty if it is not valid.
fn normal(text: &str) -> String {
    match network(text) {
        Some(host) if host.prefix_len() == host.max_prefix_len() => host.addr().to_string(),
        Some(network) => network.trunc().to_string(),
        None => String::new(),
    }
}

pub(super) fn policies(rows: &Rows, call: &Call) -> Lines {
    let mut policies = rows.named(ROUTER, call.subject())?.follow("policies");
    policies.sort_by_cached_key(|policy| {
        (
            policy.text("chain"),
            Reverse(policy.number("priority")),
            policy.text("match"),
        )
    });
    let mut lines = Vec::new();
    for chain in policies.chunk_by(|a, b| a.text("chain") == b.text("chain")) {
        match chain[0].text("chain").as_str() {
            "" if chain.len() == policies.len() => {}
            "" => lines.push("Chain <Default>:".to_owned()),
            name => lines.extend([String::new(), format!("Chain {name}:")]),
        }
        lines.extend(chain.iter().copied().map(policy));
    }
    Ok(headed("Routing Policies".to_owned(), lines))
}

fn policy(policy: Record<'_>) -> String {
    let (priority, action) = (policy.number("priority"), policy.text("action"));
    let mut line = format!("{priority:>10} {:>50} {action:>15}", policy.text("match"));
    if action == "jump" {
        line.extend(
            policy
                .optional("jump_chain")
                .map(|chain| format!(" -> {chain}")),
        );
    }
    let mut hops = policy.texts("nexthops").into_iter().map(|hop| normal(&hop));
    line.extend(hops.next().map(|hop| format!(" {hop:>25}")));
    line.extend(hops.map(|hop| format!(", {hop}")));
    line.extend(policy.name_of("output_port").map(|port| format!(" {port}")));
    let mut options = Vec::from_iter(policy.optional("bfd_sessions").map(|_| "bfd".to_owned()));
    options.extend(policy.pairs("options", "="));
    if !options.is_empty() {
        line += &format!("{:15}{}", "", options.join(","));
    }
    line
}

pub(super) fn nat(rows: &Rows, call: &Call) -> Lines {
    let rules = rows.named(ROUTER, call.subject())?.follow("nat");
    let has_match = rules.iter().any(|rule| rule.optional("match").is_some());
    let left = |kind: &str, port: &str, condition: &str, address: &str| {
        let condition = if has_match {
            column(condition, 18)
        } else {
            String::new()
        };
        [
            column(kind, 13),
            column(port, 18),
            condition,
            column(address, 15),
        ]
        .concat()
    };
    let right =
        |address: &str, mac: &str, port: &str| column(address, 16) + &column(mac, 17) + port;
    let line = |rule: Record<'_>| {
        let [kind, condition, external, ports, logical] = [
            "type",
            "match",
            "external_ip",
            "external_port_range",
            "logical_ip",
        ]
        .map(|column| rule.text(column));
        let left = left(
            &kind,
            rule.name_of("gateway_port").unwrap_or_default(),
            &condition,
            &external,
        );
        let right = match (rule.optional("external_mac"), rule.optional("logical_port")) {
            (Some(mac), Some(port)) => right(&logical, &mac, &port),
            _ => logical,
        };
        (left.clone(), left + &column(&ports, 13) + &right)
    };
    let heading = left("TYPE", "GATEWAY_PORT", "MATCH", "EXTERNAL_IP")
        + &column("EXTERNAL_PORT", 13)
        + &right("LOGICAL_IP", "EXTERNAL_MAC", "LOGICAL_PORT");
    Ok(headed(heading, sorted(rules.into_iter().map(line))))
}

pub(super) fn mac_bindings(rows: &Rows, _: &Call) -> Lines {
    let line = |port: &str, ip: &str, mac: &str| {
        fit(port, usize::MAX, 25) + &fit(ip, usize::MAX, 25) + mac
    };
    let bindings = rows.unordered("Static_MAC_Binding");
    let mut lines: Vec<_> = bindings
        .map(|row| line(&row.text("logical_port"), &row.text("ip"), &row.text("mac")))
        .collect();
    lines.sort();
    Ok(headed(line("LOGICAL_PORT", "IP", "MAC"), lines))
}
