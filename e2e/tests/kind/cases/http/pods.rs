//! Pods with real HTTP programs: a server behind a Service, and two clients.
//!
//! The client `http-near` is on the server's node, and `http-far` is on another. A *target* is one
//! of the server's four addresses: those of the pod and of the Service, in both families.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result, ensure};
use weft_lab::CLIENTS_IMAGE;

use crate::cases::shop;
use crate::cluster::{Cluster, eventually, root};
use crate::program::tell;

/// See the [module](self).
pub(super) struct Pods<'a> {
    cluster: &'a Cluster,
    /// Each as `HOST:PORT`, with the port for HTTP.
    targets: Vec<String>,
}

impl<'a> Pods<'a> {
    /// Creates the pods in the namespace `shop`, and waits until they are ready.
    pub(super) fn start(cluster: &'a Cluster) -> Result<Self> {
        let (far, near) = shop::ends(cluster)?;
        cluster.load_into_kind(CLIENTS_IMAGE)?;
        let folder = root().join("e2e/tests/kind/cases/http/programs");
        let map = "create configmap -n shop http --dry-run=client -o yaml --from-file";
        cluster.apply(&cluster.kubectl(&format!("{map} {}", folder.display()))?)?;
        let client = |name, node| CLIENT.replace("NAME", name).replace("NODE", node);
        let manifests = [
            SERVER.replace("NODE", &near.node),
            client("http-near", &near.node),
            client("http-far", &far.node),
        ];
        cluster.apply(&manifests.join("---").replace("IMAGE", CLIENTS_IMAGE))?;
        cluster.wait("wait --for=condition=Ready pods -n shop -l http")?;
        let mut targets = Vec::new();
        for (object, field, port) in [
            ("pod", "status.podIPs[*].ip", 8080),
            ("service", "spec.clusterIPs[*]", 80),
        ] {
            let get = format!("get {object} -n shop http -o jsonpath={{.{field}}}");
            let addresses = cluster.kubectl(&get)?;
            let (four, six) = addresses.split_once(' ').context(get)?;
            targets.extend([format!("{four}:{port}"), format!("[{six}]:{port}")]);
        }
        Ok(Pods { cluster, targets })
    }

    /// Deletes everything that [`Pods::start`] has created.
    pub(super) fn delete(self) -> Result<()> {
        self.cluster.wait("delete -n shop pods -l http")?;
        (self.cluster).wait("delete -n shop service/http configmap/http")
    }

    /// Waits until both clients get these statuses for these paths from every target.
    pub(super) fn wait_for(&self, expected: [(&str, &str); 2]) -> Result<()> {
        let mut curl = "curl -gsS --fail-early -m 5 -w %{http_code},".to_owned();
        let mut statuses = String::new();
        for target in &self.targets {
            for (path, status) in expected {
                curl = format!("{curl} -o /dev/null http://{target}{path}");
                statuses = format!("{statuses}{status},");
            }
        }
        eventually(|| {
            for client in CLIENTS {
                let found = (self.cluster).kubectl(&format!("exec -n shop {client} -- {curl}"))?;
                ensure!(found == statuses, "{client}: {curl}: {found}");
            }
            Ok(())
        })
    }

    /// Checks a denied and an allowed request of each protocol, from both clients to every target.
    /// Nothing is retried.
    pub(super) fn tour(&self) -> Result<()> {
        for client in CLIENTS {
            let get = format!("get pod -n shop {client} -o jsonpath={{.status.podIPs[*].ip}}");
            let addresses = self.cluster.kubectl(&get)?;
            let pairs = self.targets.iter().zip(addresses.split(' ').cycle());
            let expected = pairs.map(|(target, own)| target.clone() + &TOUR.replace("OWN", own));
            let expected: String = expected.collect();
            let found = self.cluster.kubectl(&self.command(client, "tour"))?;
            ensure!(
                found == expected,
                "{client} got\n{found}instead of\n{expected}"
            );
        }
        Ok(())
    }

    /// Runs an action while both clients send allowed requests, none of which may fail.
    pub(super) fn under_load(&self, action: impl FnOnce() -> Result<()>) -> Result<()> {
        // A client ends with its input, so also when this function returns early.
        let start = |client| {
            let mut kubectl = self.cluster.as_user("kubectl")?;
            kubectl.args(self.command(client, "load").split(' '));
            let mut load = (kubectl.stdin(Stdio::piped()).stdout(Stdio::piped())).spawn()?;
            let mut output = BufReader::new(load.stdout.take().context("no output")?);
            let mut first = String::new();
            output.read_line(&mut first)?;
            ensure!(first == "started\n", "{client} has not started: {first}");
            Ok((client, load, output))
        };
        let loads: Result<Vec<(_, Child, _)>> = CLIENTS.into_iter().map(start).collect();
        let loads = loads?;
        action()?;
        for (client, mut load, mut output) in loads {
            // `wait` closes the input.
            let status = load.wait()?;
            ensure!(status.success(), "a request of {client} failed, see above");
            let mut count = String::new();
            output.read_to_string(&mut count)?;
            let count: u32 = count.trim().parse()?;
            ensure!(count > 0, "{client} has sent no request");
            tell(&format!(
                "{client}: {count} requests or more to each target"
            ));
        }
        Ok(())
    }

    /// Returns the arguments of kubectl that run `clients.py` in a pod.
    fn command(&self, client: &str, mode: &str) -> String {
        let targets = self.targets.join(" ");
        format!("exec -i -n shop {client} -- python3 /http/clients.py {mode} {targets}")
    }
}

const CLIENTS: [&str; 2] = ["http-near", "http-far"];
/// The output of `clients.py tour` for a target. OWN is the client's address, as the server sees
/// it. With `connects=0`, curl has used the connection of the denied request again.
const TOUR: &str = "
HTTP/1.1 403 connects=1 client=, HTTP/1.1 200 connects=0 client=OWN
HTTP/2 403 connects=1 client=, HTTP/2 200 connects=0 client=OWN
gRPC PERMISSION_DENIED, one OWN
WebSocket 403, one OWN, two OWN
";
const SERVER: &str = "
apiVersion: v1
kind: Service
metadata: {name: http, namespace: shop}
spec:
  selector: {http: server}
  ipFamilyPolicy: RequireDualStack
  ports:
    - {name: http, port: 80, targetPort: 8080}
    - {name: grpc, port: 81, targetPort: 8081}
    - {name: websocket, port: 82, targetPort: 8082}
---
apiVersion: v1
kind: Pod
metadata: {name: http, namespace: shop, labels: {http: server}}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  volumes: [{name: programs, configMap: {name: http}}]
  containers:
    - name: nginx
      image: IMAGE
      command: [nginx, -e, stderr, -c, /http/nginx.conf]
      # As root, nginx needs /etc/passwd, which the image lacks.
      securityContext: {runAsUser: 65534}
      volumeMounts: [{name: programs, mountPath: /http}]
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
    - name: python
      image: IMAGE
      command: [python3, /http/server.py]
      volumeMounts: [{name: programs, mountPath: /http}]
      startupProbe: {tcpSocket: {port: 8082}, periodSeconds: 1, failureThreshold: 600}
";
const CLIENT: &str = "
apiVersion: v1
kind: Pod
metadata: {name: NAME, namespace: shop, labels: {http: client}}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  volumes: [{name: programs, configMap: {name: http}}]
  containers:
    - name: clients
      image: IMAGE
      command: [python3, -c, 'import signal; signal.pause()']
      volumeMounts: [{name: programs, mountPath: /http}]
";
