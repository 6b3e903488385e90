//! The northbound rows that Neutron and Octavia write for a [`Cloud`], as commands of `ovn-nbctl`.

use std::net::SocketAddr;

use super::cloud::{
    BALANCED, Cloud, FLOATING, FORWARDED, MACHINES, NODE_OF_METAL, OWN, PORTS, PUBLIC, Port,
    Remote, Router, Rule, SECOND, addresses, addresses_of, mac, network_of, prefixes, tag,
};
use crate::cases::model::{joined, quoted};

/// The commands that create something, and those that remove it. A changed column needs no removal.
pub(super) type Object = (String, String);

/// Returns the commands that lead from one list of objects to another.
pub(super) fn change(old: &[Object], new: &[Object]) -> [String; 2] {
    let gone = old.iter().rev().filter(|it| !new.contains(it));
    let added = new.iter().filter(|it| !old.contains(it));
    [
        gone.flat_map(|it| [&it.1, "\n"]).collect(),
        added.flat_map(|it| [&it.0, "\n"]).collect(),
    ]
}

/// Returns all objects, each after those that it needs.
pub(super) fn of(cloud: &Cloud) -> Vec<Object> {
    let mut all = Vec::from_iter((0..5).map(|it| switch(it, cloud.is_physical(it))));
    for (number, it) in (0..).zip(&cloud.routers) {
        router(cloud, number, it, &mut all);
    }
    let closed = [("from-lport", "inport"), ("to-lport", "outport")]
        .map(|(way, port)| format!("\nacl-add closed {way} 1001 {port}==@closed&&ip drop"));
    all.push((
        format!("pg-add closed{}", closed.concat()),
        "pg-del closed".into(),
    ));
    all.extend(["sg0", "sg1"].map(|it| (format!("pg-add {it}"), format!("pg-del {it}"))));
    for (group, rules) in cloud.groups.iter().enumerate() {
        all.extend(
            rules
                .iter()
                .flat_map(|it| [0, 1].map(|family| acl(group, *it, family))),
        );
    }
    for (machine, it) in (0..).zip(&cloud.ports) {
        port(cloud, machine, it, &mut all);
        translations(cloud, machine, &mut all);
    }
    for (name, groups) in [("closed", 0..2), ("sg0", 0..1), ("sg1", 1..2)] {
        let ports = cloud.ports.iter().enumerate();
        let members = ports.filter(|it| it.1.group.is_some_and(|it| groups.contains(&it)));
        let names = Vec::from_iter(members.map(|it| format!("m{}", it.0))).join(" ");
        all.push(column(match names.is_empty() {
            true => format!("clear Port_Group {name} ports"),
            false => format!("pg-set-ports {name} {names}"),
        }));
    }
    all
}

fn column(command: String) -> Object {
    (command, String::new())
}

fn switch(n: u8, is_physical: bool) -> Object {
    let mut add = format!("ls-add net{n}\n");
    if is_physical {
        add += &format!(
            "lsp-add net{n} ln{n}
            set Logical_Switch_Port ln{n} type=localnet addresses=unknown options:network_name=physnet1"
        );
        add.extend(tag(n).map(|it| format!(" tag={it} tag_request={it}")));
    }
    (add, format!("ls-del net{n}"))
}

fn router(cloud: &Cloud, number: u8, router: &Router, all: &mut Vec<Object>) {
    let r = format!("r{number}");
    let options = "options:always_learn_from_arp_request=false options:dynamic_neigh_routers=true";
    all.push((
        format!("lr-add {r}\nset Logical_Router {r} {options}"),
        format!("lr-del {r}"),
    ));
    let interface = |n: u8, host: u8, more: &str| {
        let add = joined(
            &r,
            &format!("net{n}"),
            &mac(n, host),
            &prefixes(n, host).join(" "),
        );
        (
            add + more,
            format!("lsp-del net{n}-{r}\nlrp-del {r}-net{n}"),
        )
    };
    let outside = PUBLIC..PUBLIC + router.gateways;
    for n in outside.clone() {
        let options = "options:nat-addresses=router options:exclude-lb-vips-from-garp=true";
        all.push(interface(
            n,
            1 + number,
            &format!("set Logical_Switch_Port net{n}-{r} {options}"),
        ));
        for (priority, node) in [2, 1].iter().zip(&router.nodes) {
            let words = format!("gateway-chassis {r}-net{n} hv{node}");
            all.push((
                format!("lrp-set-{words} {priority}"),
                format!("lrp-del-{words}"),
            ));
        }
    }
    let defaults = ["0.0.0.0/0", "::/0"].iter().zip(addresses_of(9, OWN));
    for (any, hop) in defaults.filter(|_| router.gateways > 0) {
        all.push((
            format!("lr-route-add {r} {any} {hop}"),
            format!("lr-route-del {r} {any}"),
        ));
    }
    let inside = (0..)
        .zip(&cloud.networks)
        .filter(|it| it.1.router == Some(number));
    let mut translated = String::new();
    for (n, network) in inside {
        all.push(interface(n, 1, ""));
        if network.is_vlan {
            let resides = router.gateways > 0 && !cloud.is_distributed;
            let option = format!("options:reside-on-redirect-chassis={resides}");
            all.push(column(format!(
                "set Logical_Router_Port {r}-net{n} {option}"
            )));
        }
        for gateway in outside.clone().filter(|_| router.has_snat) {
            let ([shared, _], [inner, _]) = (addresses(gateway, 1 + number), prefixes(n, 0));
            let id = format!("@{r}net{n}to{gateway}");
            translated += &format!(
                "--id={id} create NAT type=snat external_ip={shared} logical_ip={inner}
                add Logical_Router {r} nat {id}\n"
            );
        }
    }
    all.push((translated, format!("lr-nat-del {r} snat")));
}

fn acl(group: usize, rule: Rule, family: usize) -> Object {
    let ip = ["ip4", "ip6"][family];
    let (way, port, end) = match rule.is_ingress {
        true => ("to-lport", "outport", "src"),
        false => ("from-lport", "inport", "dst"),
    };
    let remote = match rule.remote {
        Remote::Any => String::new(),
        Remote::Group(it) => format!(" && {ip}.{end} == $sg{it}_{ip}"),
        Remote::Network(it) => format!(" && {ip}.{end} == {}", prefixes(it, 0)[family]),
    };
    let matches = quoted(&format!(
        "{port} == @sg{group} && {ip}{remote} && {}",
        rule.service
    ));
    let words = format!("sg{group} {way} 1002 {matches}");
    (
        format!("acl-add {words} allow-related"),
        format!("acl-del {words}"),
    )
}

fn port(cloud: &Cloud, m: u8, port: &Port, all: &mut Vec<Object>) {
    let (n, node) = MACHINES[usize::from(m)];
    let (add, remove) = (format!("lsp-add net{n} m{m}"), format!("lsp-del m{m}"));
    all.push(match node {
        Some(node) => (
            format!("{add}\nlsp-set-options m{m} requested-chassis=hv{node}"),
            remove,
        ),
        None => {
            let add = format!(
                "{add}\n--id=@node create HA_Chassis chassis_name=hv{NODE_OF_METAL} priority=1
                --id=@rack create HA_Chassis_Group name=rack ha_chassis=@node
                set Logical_Switch_Port m{m} type=external ha_chassis_group=@rack"
            );
            (add, remove)
        }
    });
    let list = |kind| addresses_of(m, kind).map(|it| format!(" {it}")).concat();
    let own = quoted(&(mac(n, OWN + m) + &list(OWN)));
    let pair = cloud.has(m, SECOND).then(|| quoted(&list(SECOND)));
    let (more, allowed) = match port.group {
        Some(_) => ("", own.clone() + &pair.unwrap_or_default()),
        None => (if node.is_some() { "unknown" } else { "" }, String::new()),
    };
    all.push(column(format!(
        "lsp-set-addresses m{m} {own} {more}\nlsp-set-port-security m{m} {allowed}"
    )));
}

/// Adds the floating address, the forwarding and the balancer of a machine.
fn translations(cloud: &Cloud, m: u8, all: &mut Vec<Object>) {
    let (own, router) = (addresses_of(m, OWN), cloud.router_of(m).map(|it| it.0));
    if let Some(r) = router.filter(|_| cloud.has(m, FLOATING)) {
        let words = format!("r{r} dnat_and_snat {}", addresses_of(m, FLOATING)[0]);
        let mut add = format!("lr-nat-add {words} {}", own[0]);
        if cloud.is_distributed && MACHINES[usize::from(m)].1.is_some() {
            add += &format!(" m{m} {}", mac(PUBLIC, FLOATING + m));
        }
        all.push((add, format!("lr-nat-del {words}")));
    }
    let is_near = |n: &u8| cloud.is_near(m, *n);
    for (kind, families) in [(FORWARDED, 1), (BALANCED, 2)] {
        for protocol in ["tcp", "udp"].iter().filter(|_| cloud.has(m, kind)) {
            let (name, mut add) = (format!("{protocol}{}", kind + m), String::new());
            for (front, back) in addresses_of(m, kind).into_iter().zip(own).take(families) {
                let [front, back] = [(front, PORTS[1]), (back, PORTS[0])].map(SocketAddr::from);
                add += &format!("lb-add {name} {front} {back} {protocol}\n");
            }
            add.extend(router.map(|r| format!("lr-lb-add r{r} {name}\n")));
            add.extend(
                (0..PUBLIC)
                    .filter(is_near)
                    .map(|n| format!("ls-lb-add net{n} {name}\n")),
            );
            all.push((add, format!("lb-del {name}")));
        }
    }
    if cloud.has(m, BALANCED) {
        // Octavia reserves the address with a port that nothing binds.
        let (n, [four, six]) = (network_of(m), addresses_of(m, BALANCED));
        let addresses = quoted(&format!("{} {four} {six}", mac(n, BALANCED + m)));
        let add = format!("lsp-add net{n} vip{m}\nlsp-set-port-security vip{m} {addresses}");
        all.push((add, format!("lsp-del vip{m}")));
    }
}
