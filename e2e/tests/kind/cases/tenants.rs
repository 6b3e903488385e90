//! Namespaces with their own subnets, on the cluster's network and on a tenant's. Kubelet probes
//! must reach the tenant's pods.

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use weft_schema::service;

use super::faults::configure;
use super::shop::{self, SERVE, answers_of};
use crate::cluster::{Cluster, eventually};

/// Pods keep their network if the annotation changes later. Running controllers apply the new
/// configuration without a restart.
pub(crate) fn a_namespace_with_subnets_keeps_them_while_it_has_pods(
    cluster: &Cluster,
) -> Result<()> {
    let shop = shop::open(cluster)?;
    let starts = "get pods -n weft-system -l app.kubernetes.io/component=controller -o jsonpath={.items[*].status.containerStatuses[*].restartCount}";
    let before = cluster.kubectl(starts)?;
    configure(cluster, "namespaceCIDRs", "10.77.0.0/16")?;
    let manifests = format!(
        "
apiVersion: v1
kind: Namespace
metadata: {{name: flat, annotations: {{weft.dev/subnets: 10.77.1.0/24}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: web, namespace: flat}}
spec:
  nodeName: {}
  terminationGracePeriodSeconds: 0
  containers:
    - name: web
      image: weft-probe:local
      command: [sh, -c, '{SERVE}']
      readinessProbe: {{httpGet: {{port: 8080, path: /cgi-bin/name}}, periodSeconds: 1, timeoutSeconds: 10}}
",
        shop.places[1].node
    );
    cluster.apply(&manifests)?;
    cluster.wait("wait -n flat --for=condition=Ready pod/web")?;
    let address = cluster.kubectl("get pod -n flat web -o jsonpath={.status.podIP}")?;
    ensure!(address.starts_with("10.77.1."), "{address}");
    let is_reachable = || {
        for place in &shop.places {
            let answers = shop.request(cluster, &place.pod, &[format!("{address} 8080")], 1)?;
            ensure!(answers[0].by == "web", "{answers:?}");
        }
        // The pod also reaches the address of a node outside weft's network.
        let ping = format!("ping -c 1 -w 20 {}", shop.places[0].address);
        cluster.in_pod("flat", "web", &ping).map(drop)
    };
    is_reachable()?;
    for (subnets, reason) in [
        (
            "10.77.2.0/24",
            "takes effect once the namespace has no pods",
        ),
        ("10.77.2.0/33", "is not a CIDR"),
    ] {
        let annotate = format!("annotate namespace flat --overwrite weft.dev/subnets={subnets}");
        cluster.kubectl(&annotate)?;
        eventually(|| {
            let events = cluster.kubectl("events -n default --for namespace/flat")?;
            ensure!(
                events.contains(reason),
                "no Event with {reason:?}: {events}"
            );
            Ok(())
        })?;
        is_reachable()?;
    }
    let now = cluster.kubectl(starts)?;
    ensure!(
        now == before,
        "controllers have restarted: {before}, then {now}"
    );
    cluster.kubectl("delete namespace flat").map(drop)
}

pub(crate) fn pods_of_a_tenant_are_ready_resolve_names_and_are_isolated(
    cluster: &Cluster,
) -> Result<()> {
    let shop = shop::open(cluster)?;
    let mut manifests = TENANT.to_owned();
    let names = ["left", "right"];
    for (place, name) in shop.places.iter().zip(names) {
        write!(
            manifests,
            "---
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: red, labels: {{app: web}}}}
spec:
  nodeName: {}
  terminationGracePeriodSeconds: 0
  containers:
    - name: web
      image: weft-probe:local
      command: [sh, -c, '{SERVE}']
      readinessProbe: {{httpGet: {{port: 8080, path: /cgi-bin/name}}, periodSeconds: 1, timeoutSeconds: 10}}
",
            place.node
        )?;
    }
    cluster.apply(&manifests)?;
    cluster.wait("wait -n red --for=condition=Ready pods --all")?;
    // The request needs the cluster's DNS, and a Service whose endpoints are on the tenant's
    // network.
    let request = "printf 'GET /cgi-bin/name HTTP/1.0\\r\\n\\r\\n' | nc -w 20 web.red.svc.cluster.local 80 | tail -n 1 | grep . || echo '- web'\n";
    for from in names {
        for answer in answers_of(&cluster.in_pod("red", from, &request.repeat(5))?)? {
            let is_own = match answer.by == from {
                true => answer.to == service::HAIRPIN.0.to_string(),
                false => names.contains(&&*answer.by) && answer.to.starts_with("10.9.8."),
            };
            ensure!(is_own, "{from}: {answer:?}");
        }
    }
    let other = &shop.places[0];
    let known = cluster.kubectl("get pod -n red left -o jsonpath={.status.podIP}")?;
    // Names of headless Services resolve to this address.
    let direct = request.replace("web.red.svc.cluster.local 80", &format!("{known} 8080"));
    let answers = answers_of(&cluster.in_pod("red", "right", &direct)?)?;
    ensure!(answers.iter().any(|it| it.by == "left"), "{answers:?}");
    for (namespace, pod, to) in [
        ("shop", &*other.pod, &known),
        ("red", "left", &other.pod_address),
    ] {
        let script = format!("nc -w 3 {to} 8080 </dev/null && echo open || echo closed");
        let output = cluster.in_pod(namespace, pod, &script)?;
        ensure!(output.contains("closed"), "{pod} reaches {to}: {output}");
    }
    cluster.kubectl("delete namespace red").map(drop)
}

const TENANT: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: red, annotations: {weft.dev/router: red, weft.dev/subnets: 10.9.8.0/24}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: red}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";
