//! An HTTP rule in a real cluster, from the start of its proxy to the end.

use anyhow::{Result, ensure};

use super::shop;
use crate::cluster::{Cluster, eventually};

pub(crate) fn an_http_rule_starts_the_proxy_and_limits_requests(cluster: &Cluster) -> Result<()> {
    let (client, server) = shop::ends(cluster)?;
    // The Service web also has the client, and no rule applies to a pod that reaches itself.
    let pod = &server.pod;
    cluster.kubectl(&format!("label pod -n shop {pod} http=yes"))?;
    cluster.apply(SERVICE)?;
    let service = cluster.kubectl("get service -n shop http -o jsonpath={.spec.clusterIP}")?;
    let has_replicas = |expected: &str| {
        eventually(|| {
            let replicas = cluster.kubectl(REPLICAS)?;
            ensure!(replicas.trim() == expected, "replicas: {replicas}");
            Ok(())
        })
    };
    let targets = [
        format!("{}:80", service.trim()),
        format!("{}:8080", server.pod_address),
        format!("[{}]:8080", server.pod_address6),
    ];
    // Prints the status of a request to each target. The servers have only /cgi-bin/name.
    let statuses = |path: &str| {
        let each = targets.iter().map(|target| {
            format!("timeout 3 wget -S -O /dev/null 'http://{target}{path}' 2>&1 | sed -n 's|^ *HTTP/1.. \\([0-9]*\\).*|\\1|p'\n")
        });
        cluster.in_pod("shop", &client.pod, &each.collect::<String>())
    };
    let answers = |expected: [(&str, &str); 2]| {
        eventually(|| {
            for (path, status) in expected {
                let found = statuses(path)?;
                let is_expected = found.split_whitespace().eq([status; 3]);
                ensure!(is_expected, "{path} at {targets:?}: {found}");
            }
            Ok(())
        })
    };
    let allow = |path: &str| eventually(|| cluster.apply(&POLICY.replace("PATH", path)));
    let kinds = cluster.manifests("cilium-kinds.yaml");
    cluster.kubectl(&format!("apply -f {kinds}"))?;
    has_replicas("0 0")?;

    allow("/cgi-bin/n.*")?;
    has_replicas("2 0")?;
    cluster.wait("rollout status -n weft-system deployment/weft-proxy-ingress")?;
    answers([("/cgi-bin/name", "200"), ("/other", "403")])?;
    allow("/other")?;
    answers([("/cgi-bin/name", "403"), ("/other", "404")])?;

    cluster.kubectl("delete ciliumnetworkpolicy -n shop web")?;
    has_replicas("0 0")?;
    answers([("/cgi-bin/name", "200"), ("/other", "404")])?;
    cluster.kubectl("delete service -n shop http")?;
    cluster.kubectl(&format!("label pod -n shop {pod} http-"))?;
    cluster.wait(&format!("delete -f {kinds}"))
}

const REPLICAS: &str = "get -n weft-system deployments weft-proxy-ingress weft-proxy-egress -o jsonpath={.items[*].spec.replicas}";
const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: http, namespace: shop}
spec: {selector: {http: 'yes'}, ports: [{port: 80, targetPort: 8080}]}
";
const POLICY: &str = "
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: web, namespace: shop}
spec:
  endpointSelector: {matchLabels: {app: web}}
  ingress:
    - fromEndpoints: [{}]
      toPorts: [{ports: [{port: '8080', protocol: TCP}], rules: {http: [{method: GET, path: 'PATH'}]}}]
";
