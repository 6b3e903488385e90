//! Steady requests during a change of the pod network, in the namespace `moving`.
//!
//! Clients write each result into a file of their node, because their pods may be replaced.

use anyhow::{Result, ensure};

use super::shop::SERVE;
use crate::cluster::{Cluster, eventually};

/// Starts a Service of three web servers. Returns its addresses when the hosts reach it.
pub(super) fn start_servers(cluster: &Cluster) -> Result<String> {
    cluster.apply(&SERVERS.replace("SERVE", SERVE))?;
    cluster.wait("rollout status -n moving deployment/web")?;
    let addresses = service(cluster)?;
    for node in cluster.nodes()? {
        // kube-proxy needs a moment for a new Service.
        for address in addresses.split_whitespace() {
            let connect = format!("timeout 5 bash -c ': </dev/tcp/{address}/80'");
            eventually(|| cluster.on_node(&node, &connect).map(drop))?;
        }
    }
    Ok(addresses)
}

/// Returns the addresses of that Service, separated by spaces.
pub(super) fn service(cluster: &Cluster) -> Result<String> {
    cluster.kubectl("get service -n moving web -o jsonpath={.spec.clusterIPs[*]}")
}

/// Starts a client of the kind `pod` or `host` on every node. It requests port 80 of these
/// addresses.
pub(super) fn start_clients(cluster: &Cluster, kind: &str, addresses: &str) -> Result<()> {
    let clients = CLIENTS.replace("NAME", kind);
    let clients = clients.replace("ON_HOST", &(kind == "host").to_string());
    ensure!(addresses.contains(':'), "no IPv6 address in {addresses}");
    cluster.apply(&clients.replace("TARGETS", addresses.trim()))
}

/// Waits for more answers to every client. Then checks that all requests so far were answered, and
/// that the servers saw the own address of each pod.
pub(super) fn no_request_has_failed(cluster: &Cluster) -> Result<()> {
    no_request_has_failed_of(cluster, &["pod", "host"])
}

pub(super) fn no_request_has_failed_of(cluster: &Cluster, kinds: &[&str]) -> Result<()> {
    for node in cluster.nodes()? {
        for &kind in kinds {
            let read = || cluster.on_node(&node, &format!("cat /var/log/requests/{kind} || true"));
            let before = read()?.lines().count();
            eventually(|| {
                let count = read()?.lines().count();
                ensure!(count >= before + 4, "{node}: the {kind} client is silent");
                Ok(())
            })?;
            for line in read()?.lines() {
                let (client, answer) = line.split_once(" got ").unwrap_or_default();
                let source = source_in(answer);
                let is_own = kind == "host" || client.split([' ', ',']).any(|it| it == source);
                ensure!(
                    answer.starts_with("web-") && is_own,
                    "{node}, {kind}: {line}"
                );
            }
        }
    }
    Ok(())
}

/// Returns the client's address in an answer of [`SERVE`].
pub(super) fn source_in(answer: &str) -> &str {
    let address = answer.split_whitespace().last().unwrap_or_default();
    let address = address.trim_matches(['[', ']']);
    address.trim_start_matches("::ffff:")
}

pub(super) fn status_shows(cluster: &Cluster, text: &str) -> Result<()> {
    eventually(|| {
        // The exit status of a warning is not 0, and the error has the output.
        let status = cluster.kubectl_weft("status");
        let status = status.unwrap_or_else(|error| error.to_string());
        let status = Vec::from_iter(status.split_whitespace()).join(" ");
        ensure!(status.contains(text), "{text:?} is not in {status}");
        Ok(())
    })
}

/// Three replicas that end as production servers do: they still serve while their endpoint is
/// removed.
const SERVERS: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: moving}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: moving}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 11
      tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: web}}}
      containers:
        - name: web
          image: weft-probe:local
          command: [sh, -c, 'mkdir /www; httpd -p 80 -h /www; SERVE']
          readinessProbe: {httpGet: {port: 8080, path: /cgi-bin/name}, periodSeconds: 2, timeoutSeconds: 10}
          lifecycle: {preStop: {exec: {command: [sleep, '10']}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: moving}
spec: {minAvailable: 2, selector: {matchLabels: {app: web}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: moving}
spec: {ipFamilyPolicy: RequireDualStack, selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";
/// Each line of a client's file is `TIME OWN,ADDRESSES TARGET got ANSWER`.
const CLIENTS: &str = r#"
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: NAME, namespace: moving}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      hostNetwork: ON_HOST
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      volumes: [{name: results, hostPath: {path: /var/log/requests, type: DirectoryOrCreate}}]
      containers:
        - name: client
          image: weft-probe:local
          env: [{name: OWN, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}]
          volumeMounts: [{name: results, mountPath: /results}]
          command: [sh, -fc]
          args:
            - |
              mkdir -p /www/cgi-bin
              printf '#!/bin/sh\necho; echo `hostname` $REMOTE_ADDR\n' >/www/cgi-bin/name
              chmod 755 /www/cgi-bin/name
              ON_HOST || httpd -p 8080 -h /www
              while usleep 500000; do
                for target in TARGETS; do
                  echo `date +%T` $OWN $target got `printf 'GET /cgi-bin/name HTTP/1.0\r\n\r\n' | nc -w 30 $target 80 2>&1 | tail -n 1` >>/results/NAME
                done
              done
"#;
