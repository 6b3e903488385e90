//! Names of identifiers: their format, their parser, and their order.

use super::*;

fn ports() -> Vec<PortId> {
    let pods = ["shop", "shop-a", "shop0", "a"].map(|namespace| PodId::new(namespace, "web"));
    let pods = pods.into_iter().chain([PodId::new("shop", "web.x")]);
    let of_pod = |pod: PodId| {
        let attachment = NetworkId::Attachment {
            namespace: "office".into(),
            name: "blue".into(),
        };
        let secondary = |network, name: &str| PortId {
            network,
            interface: InterfaceId::secondary(pod.clone(), &name.into()),
        };
        [
            PortId::first(&pod),
            secondary(
                NetworkId::Tenant(Arc::clone(&pod.namespace)),
                TENANT_INTERFACE,
            ),
            secondary(attachment, "net1"),
        ]
    };
    pods.flat_map(of_pod).collect()
}

#[test]
fn identifiers_have_the_names_that_databases_hold() {
    let names = ports().into_iter().take(3).map(|port| {
        let PortId { network, interface } = &port;
        format!("{network} {interface} {}", interface.port_name())
    });
    let names: Vec<String> = names.collect();
    assert_eq!(
        names,
        [
            "shop web shop_web",
            "shop/_tenant shop/web/tenant0 shop_web_tenant0",
            "office/blue shop/web/net1 shop_web_net1",
        ]
    );
}

#[test]
fn a_port_can_be_parsed_from_its_names_and_sorts_like_them() {
    let text = |port: &PortId| (port.network.to_string(), port.interface.to_string());
    for port in ports() {
        let (network, interface) = text(&port);
        assert_eq!(PortId::parse(&network, &interface), port);
        for other in ports() {
            assert_eq!(
                port.cmp(&other),
                text(&port).cmp(&text(&other)),
                "{port:?} {other:?}"
            );
        }
    }
}
