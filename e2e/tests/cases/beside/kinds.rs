//! Other kinds of policies than `NetworkPolicy`, beside another pod network.

use anyhow::Result;
use weft_e2e::internal::Dnsmasq;

use super::network::{self, are_denied, gateway, install, reaches, service};
use super::{PODS, shop, start_all};
use crate::cases::domain_names::record;
use crate::cases::inspect::eventually;
use crate::cases::lab::{sh, underlay};
use crate::cases::witness::Witness;

pub(in crate::cases) async fn ciliums_entities_hold_beside_another_network_and_http_rules_fail_closed()
-> Result<()> {
    let policy = |app: &str, rules: &str| {
        format!(
            "---\n{{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {{name: {app}, namespace: shop}}, \
             spec: {{endpointSelector: {{matchLabels: {{app: {app}}}}}, {rules}}}}}\n"
        )
    };
    let http = "toPorts: [{ports: [{port: '80', protocol: TCP}], rules: {http: [{method: GET}]}}]";
    let policies = [
        policy("a", "egress: [{toEntities: [host]}]"),
        policy("b", "ingress: [{fromEntities: [cluster]}]"),
        policy("c", "ingress: [{fromEntities: [world]}]"),
        policy(
            "d",
            &format!("ingress: [{{fromEndpoints: [{{}}], {http}}}]"),
        ),
        policy("e", "ingress: [{fromEntities: [remote-node]}]"),
    ];
    network::run(&PODS, &policies.concat(), async |lab| {
        lab.expect("needs mode: full");
        install(lab).await?;
        let [a, b, c, d, e, f] = &start_all(lab).await?;
        let outside = network::outside(lab).await?;
        let hosts = [0, 1].map(|it| lab.fabric.nodes()[it].netns());
        let _first = Witness::start_at(hosts[0], "n1", 80, &gateway(1))?;
        let _second = Witness::start_at(hosts[1], "n2", 80, &underlay(2))?;
        reaches(a.netns(), (gateway(1), 80), ("n1", a.addresses)).await?;
        reaches(f.netns(), (b.addresses, 80), ("b", f.addresses)).await?;
        reaches(hosts[1], (b.addresses, 80), ("b", underlay(2))).await?;
        reaches(&outside, (underlay(1), 30_003), ("c", gateway(1))).await?;
        reaches(hosts[0], (e.addresses, 80), ("e", underlay(1))).await?;
        are_denied(&[
            (a.netns(), f.addresses, 80),
            (a.netns(), underlay(2), 80),
            (&outside, underlay(1), 30_002),
            (f.netns(), c.addresses, 80),
            (f.netns(), e.addresses, 80),
            (f.netns(), d.addresses, 80),
        ])
        .await?;
        lab.await_log(&["shop/d", "rules.http", "needs mode: full"])
            .await
            .map(drop)
    })
    .await
}

pub(in crate::cases) async fn policies_of_the_cluster_and_domain_names_hold_beside_another_network()
-> Result<()> {
    network::run(&PODS, &shop(), async |lab| {
        // A controller without the option would warn about the domain names.
        lab.kill_weft()?;
        (lab.programs).set_controller_options(&["--dns-service=shop/dns"]);
        lab.write("cluster", Some(OF_CLUSTER))?;
        lab.restart_weft()?;
        install(lab).await?;
        let [a, b, c, d, _e, f] = &start_all(lab).await?;
        let outside = network::outside(lab).await?;
        let _outside = Witness::start(&outside, "outside", 80)?;
        let _dns = Dnsmasq::start_in(f.netns(), &[record("api.example.com", underlay(9))])?;
        lab.flows_are_as_computed().await?;

        // The tier Admin overrides the NetworkPolicies, and those override the tier Baseline.
        reaches(c.netns(), (service(5), 80), ("e", c.addresses)).await?;
        reaches(a.netns(), (b.addresses, 80), ("b", a.addresses)).await?;
        are_denied(&[
            (d.netns(), b.addresses, 80),
            (d.netns(), service(2), 80),
            (b.netns(), c.addresses, 80),
            (f.netns(), service(3), 80),
            (c.netns(), underlay(9), 80),
        ])
        .await?;
        for kind in ["a", "aaaa"] {
            let query = format!("busybox nslookup -type={kind} api.example.com. 10.96.0.53");
            eventually(async || sh(c.netns(), &query).map(drop)).await?;
        }
        reaches(c.netns(), (underlay(9), 80), ("outside", underlay(1))).await
    })
    .await
}

const OF_CLUSTER: &str = "---
apiVersion: v1
kind: Service
metadata: {name: dns, namespace: shop}
spec: {clusterIP: 10.96.0.53, selector: {app: f}, ports: [{port: 53, targetPort: 5353, protocol: UDP}]}
---
apiVersion: policy.networking.k8s.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: servers}
spec:
  tier: Admin
  priority: 10
  subject: {pods: {namespaceSelector: {}, podSelector: {matchExpressions: [{key: app, operator: In, values: [b, e]}]}}}
  ingress:
    - {action: Accept, from: [{pods: {namespaceSelector: {}, podSelector: {matchLabels: {app: c}}}}]}
    - {action: Deny, from: [{pods: {namespaceSelector: {}, podSelector: {matchLabels: {app: d}}}}]}
---
apiVersion: policy.networking.k8s.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: names}
spec:
  tier: Admin
  priority: 20
  subject: {pods: {namespaceSelector: {}, podSelector: {matchLabels: {app: c}}}}
  egress:
    - {action: Accept, to: [{namespaces: {}}]}
    - {action: Accept, to: [{domainNames: [api.example.com]}]}
    - {action: Deny, to: [{networks: [0.0.0.0/0, '::/0']}]}
---
apiVersion: policy.networking.k8s.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: closed}
spec:
  tier: Baseline
  priority: 10
  subject: {pods: {namespaceSelector: {}, podSelector: {matchExpressions: [{key: app, operator: In, values: [b, c]}]}}}
  ingress: [{action: Deny, from: [{namespaces: {}}]}]
";
