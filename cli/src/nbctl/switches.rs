//! Output of the commands about switches, their ports and port groups.
//!
//! The text imitates `ovn-nbctl`. A command gets the rows of one transaction and its `Call`, and
//! returns lines. `call.subject()` is its first operand, and `follow` returns the rows that a
//! column refers to.
//!
//! Must not: use a column that `commands.rs` does not list for the command.

use std::cmp::Reverse;

use anyhow::bail;
use weft_schema::keys;

use super::rows::{PORT, PORT_GROUP, ROUTER_PORT, Record, Rows, SWITCH};
use super::{Call, Lines, table::fit};

pub(super) fn up(rows: &Rows, call: &Call) -> Lines {
    let is_up = rows.named(PORT, call.subject())?.flag("up") == Some(true);
    Ok(vec![if is_up { "up" } else { "down" }.to_owned()])
}

pub(super) fn addresses(rows: &Rows, call: &Call) -> Lines {
    let port = rows.named(PORT, call.subject())?;
    let addresses = port.texts("addresses");
    if addresses == ["router"]
        && let Some(peer) = port.key("options", keys::ROUTER_PORT)
        && let Some(peer) = rows.lookup(ROUTER_PORT, &peer)?
    {
        return Ok(vec![
            [vec![peer.text("mac")], peer.texts("networks")]
                .concat()
                .join(" "),
        ]);
    }
    Ok(addresses)
}

pub(super) fn dhcp(rows: &Rows, call: &Call, column: &str) -> Lines {
    let options = rows.named(PORT, call.subject())?.follow(column);
    Ok(options.iter().map(|row| row.title("cidr")).collect())
}

pub(super) fn of_port(rows: &Rows, call: &Call) -> Lines {
    let switches = switches_with(rows, rows.named(PORT, call.subject())?);
    Ok(switches.map(|switch| switch.title("name")).collect())
}

fn switches_with<'a>(rows: &'a Rows, port: Record<'a>) -> impl Iterator<Item = Record<'a>> {
    rows.all(SWITCH.table)
        .into_iter()
        .filter(move |switch| switch.refers_to("ports", port.uuid))
}

pub(super) fn ports_of_group(rows: &Rows, call: &Call) -> Lines {
    let ports = rows.named(PORT_GROUP, call.subject())?.follow("ports");
    let mut names: Vec<_> = ports.into_iter().map(Record::name).collect();
    names.sort_unstable();
    Ok(Vec::from_iter((!names.is_empty()).then(|| names.join(" "))))
}

pub(super) fn acls(rows: &Rows, call: &Call) -> Lines {
    let name = call.subject();
    let owner = match call.option("type") {
        Some("switch") => rows.named(SWITCH, name)?,
        Some("port-group") => rows.named(PORT_GROUP, name)?,
        Some(other) => bail!("--type: {other:?}: not valid; write switch or port-group"),
        None => match (rows.lookup(SWITCH, name)?, rows.lookup(PORT_GROUP, name)?) {
            (Some(owner), None) | (None, Some(owner)) => owner,
            (None, None) => return Err(rows.unknown(&[SWITCH, PORT_GROUP], name)),
            _ => bail!(
                "both a switch and a port group are named {name:?}; add --type=switch or --type=port-group"
            ),
        },
    };
    let mut lines: Vec<_> = rules(owner, "acls").map(acl).collect();
    if call.option("all").is_some() && rows.by_uuid(SWITCH.table, owner.uuid).is_some() {
        let mut groups = rows.all(PORT_GROUP.table);
        groups.retain(|group| {
            group
                .uuids("ports")
                .any(|port| owner.refers_to("ports", port))
        });
        groups.sort_by_key(|group| group.name());
        for group in groups {
            lines.extend(
                rules(group, "acls").map(|rule| format!("{} [{}]", acl(rule), group.name())),
            );
        }
    }
    Ok(lines)
}

/// ACLs or QoS rules, in the order of the list.
fn rules<'a>(owner: Record<'a>, column: &str) -> impl Iterator<Item = Record<'a>> {
    let mut rules = owner.follow(column);
    rules.sort_by_cached_key(|rule| {
        let stage = (rule.text("direction"), rule.has_option("apply-after-lb"));
        (
            stage,
            Reverse([rule.number("priority"), rule.number("tier")]),
            rule.text("match"),
        )
    });
    rules.into_iter()
}

fn rule_start(rule: Record<'_>) -> String {
    let (direction, priority) = (rule.text("direction"), rule.number("priority"));
    format!("{direction:>10} {priority:>5} ({})", rule.text("match"))
}

fn acl(acl: Record<'_>) -> String {
    let mut words = vec![rule_start(acl), acl.text("action")];
    words.extend(
        acl.name_of("network_function_group")
            .map(|name| format!("network-function-group={name}")),
    );
    if acl.flag("log") == Some(true) {
        let setting =
            |(column, quote)| Some(format!("{column}={quote}{}{quote}", acl.optional(column)?));
        let settings = [("name", ""), ("severity", ""), ("meter", "\"")];
        let settings: Vec<_> = settings.into_iter().filter_map(setting).collect();
        words.push(format!("log({})", settings.join(",")));
    }
    words.extend(acl.optional("label").map(|label| format!("label={label}")));
    if acl.has_option("apply-after-lb") {
        words.push("[after-lb]".to_owned());
    }
    words.join(" ")
}

pub(super) fn qos(rows: &Rows, call: &Call) -> Lines {
    let line = |rule| {
        let mut line = rule_start(rule);
        for (column, key) in [
            ("bandwidth", "rate"),
            ("bandwidth", "burst"),
            ("action", "dscp"),
            ("action", "mark"),
        ] {
            line.extend(rule.key(column, key).map(|value| format!(" {key}={value}")));
        }
        line
    };
    Ok(rules(rows.named(SWITCH, call.subject())?, "qos_rules")
        .map(line)
        .collect())
}

pub(super) fn forwarding_groups(rows: &Rows, call: &Call) -> Lines {
    let only = call
        .operands
        .first()
        .map(|name| rows.named(SWITCH, name))
        .transpose()?;
    let mut lines = vec![format!(
        "{:16}{:14}{:16}{:22}CHILD_PORTS",
        "FWD_GROUP", "LS", "VIP", "VMAC"
    )];
    for group in rows.all("Forwarding_Group") {
        let children = group.texts("child_port");
        if let Some(child) = children.first()
            && let Some(port) = rows.lookup(PORT, child)?
            && let Some(switch) = switches_with(rows, port).next()
            && only.is_none_or(|only| only.uuid == switch.uuid)
        {
            let cells = [
                fit(group.name(), 16, 16),
                fit(switch.name(), 18, 14),
                fit(&group.text("vip"), 16, 15),
                fit(&group.text("vmac"), 18, 9),
            ];
            lines.push(format!("{}      {}", cells.concat(), children.join(" ")));
        }
    }
    Ok(lines)
}

pub(super) fn health_checks(rows: &Rows, call: &Call) -> Lines {
    let mut checks = rows.named(PORT, call.subject())?.follow("health_checks");
    let port = |check: Record<'_>| (check.text("protocol") != "icmp").then(|| check.number("port"));
    checks.sort_by_cached_key(|check| {
        (
            check.text("src_ip"),
            check.text("protocol"),
            port(*check),
            check.text("address"),
        )
    });
    let mut lines = Vec::new();
    for check in checks {
        lines.push(match lines.is_empty() {
            true => format!("Logical Switch Port {}:", call.subject()),
            false => String::new(),
        });
        let option = |key| {
            check
                .key("options", key)
                .filter(|value| value.parse().unwrap_or(0) != 0)
        };
        for (label, value) in [
            ("Protocol", Some(check.text("protocol"))),
            ("Source IP", Some(check.text("src_ip"))),
            ("Port", port(check).map(|port| port.to_string())),
            ("Address", Some(check.text("address"))),
            ("Interval", option("interval")),
            ("Timeout", option("timeout")),
            ("Success count", option("success_count")),
            ("Failure count", option("failure_count")),
        ] {
            lines.extend(value.map(|value| format!("  {label:14}:  {value}")));
        }
    }
    Ok(lines)
}
