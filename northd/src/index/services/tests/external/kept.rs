//! A Service keeps what it was assigned when it gains a family, and across a restart.

use weft_schema::internal::held;

use super::*;

/// Restores the load balancers of the index from before a restart.
fn restore(new: &mut Index, old: &Index) {
    let rows = Vec::from_iter(balancers(old).values().map(held::LoadBalancer::of));
    new.restore_services(rows.iter().collect());
}

#[test]
fn a_service_with_a_status_gets_a_second_family_when_its_pool_has_one() {
    let mut index = announcing("");
    index.apply_resource(advertisement("all", Value::Null));
    index.apply_resource(pool("lan", json!({"addresses": [POOL]})));
    let mut web = balancer("web", 2001, json!({}));
    settle(&mut index, &mut web);
    let first = shown(&web)[0].to_owned();
    web["spec"]["ipFamilyPolicy"] = json!("RequireDualStack");
    web["spec"]["ipFamilies"] = json!(["IPv4", "IPv6"]);
    settle(&mut index, &mut web);
    assert_eq!(shown(&web), [&first]);
    assert!(
        messages(&index)
            .concat()
            .contains("no IPv6 address: the pool lan")
    );
    index.apply_resource(pool("lan", json!({"addresses": [POOL, "2001:db8::7/128"]})));
    settle(&mut index, &mut web);
    assert_eq!(shown(&web), [&first, "2001:db8::7"]);
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn from_files_addresses_and_node_ports_outlive_a_restart_a_larger_pool_and_a_new_family() {
    let start = |pool: &str| {
        let networks = |text| weft_schema::internal::settings::networks(text).unwrap();
        with(Config {
            hosts: Some(HostConfig::default()),
            load_balancer_pool: networks(pool),
            service_cidrs: networks("10.96.0.0/28,fd96::/120"),
            node_ports: 30000..=30015,
            ..Config::default()
        })
    };
    let web = |number: u32, policy| {
        let spec = json!({"type": "LoadBalancer", "ipFamilyPolicy": policy,
            "selector": {"app": "web"}, "ports": [{"name": "a", "port": 80}, {"name": "b", "port": 81}]});
        service(&format!("web-{number}"), spec)
    };
    let mut old = start("203.0.113.0/29");
    for number in (1..=6).rev() {
        old.apply(web(number, "SingleStack"));
        apply_pods(&mut old);
    }
    let mut new = start("203.0.113.0/27,2001:db8::/120");
    restore(&mut new, &old);
    (0..=6).for_each(|number| new.apply(web(number, "RequireDualStack")));
    apply_pods(&mut new);
    let (before, after) = (vips(&old), vips(&new));
    assert_eq!((before.len(), after.len()), (6 * 6, 7 * 12));
    assert!(
        before.iter().all(|it| after.contains(it)),
        "{before:#?} {after:#?}"
    );
}

#[test]
fn a_port_that_is_added_during_a_restart_takes_no_node_port_of_another() {
    let (first, second) = (
        json!({"name": "a", "port": 443}),
        json!({"name": "b", "port": 80}),
    );
    let (mut old, mut new) = (with_hosts(), with_hosts());
    old.apply(simple(
        "web",
        json!({"type": "NodePort", "ports": [second]}),
    ));
    apply_pods(&mut old);
    restore(&mut new, &old);
    new.apply(simple(
        "web",
        json!({"type": "NodePort", "ports": [first, second]}),
    ));
    apply_pods(&mut new);
    assert!(vips(&old).iter().all(|it| vips(&new).contains(it)));
}

#[test]
fn a_pool_or_service_that_is_unreadable_at_a_restart_gets_its_addresses_back() {
    let start = || {
        let config = Config {
            hosts: Some(HostConfig::default()),
            ..Config::default()
        };
        let mut index = Index::with(config, Features::of_new_cluster(), Vec::new()).unwrap();
        index.apply(node("n1", "a", "192.0.2.1"));
        apply_pods(&mut index);
        index
    };
    let lan = vec![pool("lan", json!({"addresses": ["203.0.113.0/29"]}))];
    let web = |number| simple(&format!("web-{number}"), json!({"type": "LoadBalancer"}));
    let services = Vec::from_iter((1..=6).rev().map(web).map(Resource::from_object));
    let mut old = start();
    for input in lan.iter().chain(&services) {
        old.apply_resource(input.clone());
        old.translate();
    }
    assert_eq!(format!("{:?}", vips(&old)).matches("203.0.113.").count(), 6);
    for files in [[&lan, &services], [&services, &lan]] {
        let mut new = start();
        restore(&mut new, &old);
        for file in files {
            file.iter().for_each(|it| new.apply_resource(it.clone()));
            new.translate();
        }
        assert_eq!(vips(&new), vips(&old));
    }
}
