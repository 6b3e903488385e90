//! BIRD: its configuration, its start, and the output of `birdc`.

use std::net::IpAddr;

use anyhow::{Context, Result};
use ipnet::IpNet;

use super::model::{BgpPath, Neighbour, RouterBfd, RouterConfig};

pub(super) const START: &str = "bird -f -c config -s socket &";

pub(super) fn configuration(config: &RouterConfig) -> String {
    let sessions = config.neighbours.iter().map(|it| session(config.asn, it));
    format!("{COMMON}{}", String::from_iter(sessions))
}

/// Returns the name of the protocol for a neighbour.
pub(super) fn protocol(neighbour: IpAddr) -> String {
    format!("n_{neighbour}").replace(['.', ':'], "_")
}

pub(super) fn show_paths(prefix: IpNet) -> String {
    format!("show route all where net = {prefix} && source = RTS_BGP && dest = RTD_UNICAST")
}

pub(super) fn paths(text: &str) -> Result<Vec<BgpPath>> {
    // A long list continues in lines that start with two tabs.
    let text = text.replace("\n\t\t", " ");
    let path = |text: &str| {
        let value = |key| text.lines().find_map(|line| line.trim().strip_prefix(key));
        let words = |key| value(key).unwrap_or_default().split_whitespace();
        let lists = ["BGP.community:", "BGP.large_community:"].map(value);
        let lists = String::from_iter(lists.into_iter().flatten()).replace([' ', '('], "");
        let communities = lists.split_terminator(')').map(|it| it.replace(',', ":"));
        Some(BgpPath {
            next_hop: words("BGP.next_hop:").next()?.parse().ok()?,
            as_path: words("BGP.as_path:").flat_map(str::parse).collect(),
            local_preference: words("BGP.local_pref:").next()?.parse().ok()?,
            communities: communities.collect(),
        })
    };
    let paths: Option<_> = text.split(" unicast [").skip(1).map(path).collect();
    paths.with_context(|| format!("unexpected output of birdc: {text}"))
}

fn session(asn: u32, neighbour: &Neighbour) -> String {
    let (name, address) = (protocol(neighbour.address), neighbour.address);
    let mut lines = vec![
        format!("local as {asn}; neighbor {address} as {};", neighbour.asn),
        "passive on; error wait time 1, 1;".to_owned(),
        match neighbour.has_graceful_restart {
            true => "graceful restart aware;".to_owned(),
            false => "graceful restart off; long lived graceful restart off;".to_owned(),
        },
        match neighbour.multihop_from {
            Some(own) => format!("multihop; source address {own};"),
            None => "direct;".to_owned(),
        },
    ];
    lines.extend((neighbour.password.iter()).map(|it| format!("password \"{it}\";")));
    lines.extend(neighbour.bfd.map(|bfd| match bfd {
        RouterBfd::Plain => "bfd on;".to_owned(),
        RouterBfd::Graceful => "bfd graceful;".to_owned(),
    }));
    let add_paths = if neighbour.has_add_path { "rx" } else { "off" };
    let channel =
        |family| format!("{family} {{ import all; export none; add paths {add_paths}; }};");
    lines.push(channel("ipv4"));
    lines.extend(neighbour.has_ipv6.then(|| channel("ipv6")));
    format!("protocol bgp {name} {{\n{}\n}}\n", lines.join("\n"))
}

const COMMON: &str = r#"
log stderr all;
debug protocols { states, events };
router id 198.51.100.1;
protocol device {}
protocol direct { ipv4; ipv6; }
protocol kernel { merge paths on; ipv4 { export where source = RTS_BGP; }; }
protocol kernel { merge paths on; ipv6 { export where source = RTS_BGP; }; }
protocol bfd {
    interface "*" { interval 1 s; multiplier 3; };
    multihop { interval 1 s; multiplier 3; };
}
"#;
