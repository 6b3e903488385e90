//! A router beside the nodes, which learns a load balancer address by BGP.

use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use weft_lab::machines::ROUTER;
use weft_lab::program::{program, run};

use super::outages::replicas_have_all_nodes;
use super::pools::{add_kinds, await_set_up, remove_kinds};
use super::shop::{self, answers_of};
use crate::cluster::{Cluster, eventually};

pub(crate) fn a_router_reaches_a_service_by_bgp_also_after_the_replicas_have_restarted(
    cluster: &Cluster,
) -> Result<()> {
    route_outlasts(cluster, |_| {
        cluster.kubectl("rollout restart -n weft-system deployment/weft")?;
        cluster.wait("rollout status -n weft-system deployment/weft")
    })
}

/// Both replicas run on the control-plane node, where only one may speak.
pub(crate) fn another_replica_speaks_while_the_one_with_the_session_is_suspended(
    cluster: &Cluster,
) -> Result<()> {
    let node = cluster.kubectl(
        "get pods -n weft-system -l app.kubernetes.io/component=controller -o jsonpath={.items[0].spec.nodeName}",
    )?;
    let speaker = || {
        let list = "ss -Htnp state established dport = 179 | grep -o 'pid=[0-9]*' | cut -d= -f2";
        let list = cluster.on_node(&node, list)?;
        ensure!(
            list.lines().count() == 1,
            "processes with a session: {list}"
        );
        Ok(list.trim().to_owned())
    };
    route_outlasts(cluster, |router| {
        let first = speaker()?;
        for (signal, speaks) in [("STOP", false), ("CONT", true)] {
            cluster.on_node(&node, &format!("kill -{signal} {first}"))?;
            eventually(|| {
                ensure!((speaker()? == first) == speaks, "no change after {signal}");
                let sessions = router.ask("show protocols")?;
                ensure!(sessions.contains("Established"), "{sessions}");
                Ok(())
            })?;
        }
        replicas_have_all_nodes(cluster)
    })
}

/// Announces a Service to a router, which must not lose the route during `fault`.
fn route_outlasts(cluster: &Cluster, fault: impl FnOnce(&Router) -> Result<()>) -> Result<()> {
    let shop = shop::open(cluster)?;
    let sessions = shop
        .places
        .iter()
        .map(|it| SESSION.replace("NEIGHBOUR", &it.address));
    let router = Router::start(cluster, &format!("{COMMON}{}", String::from_iter(sessions)))?;
    add_kinds(cluster)?;
    cluster.apply(&OBJECTS.replace("ROUTER", &router.address()?))?;
    let says = |text: &str| {
        eventually(|| {
            let status = cluster.kubectl_weft("status")?;
            ensure!(status.contains(text), "{status}");
            Ok(())
        })
    };
    says("is closed to weft")?;
    cluster.apply(PERMISSION)?;
    await_set_up(cluster, |networks| networks.contains(ADDRESS))?;
    says("BGP announces 1 route to BGPPeer core")?;
    let excluded = "node.kubernetes.io/exclude-from-external-load-balancers";
    let workers = cluster.kubectl(&format!("get nodes -o name -l !{excluded}"))?;
    let workers = workers.lines().count();
    let is_reached = || {
        let routes = router.run(&format!("ip route show {ADDRESS}"))?;
        ensure!(routes.matches("via").count() == workers, "{routes}");
        let answers = answers_of(&router.run(&REQUEST.replace("ADDRESS", ADDRESS))?)?;
        ensure!(answers.len() == 1, "{answers:?}");
        Ok(())
    };
    eventually(is_reached)?;

    let before = router.withdrawals()?;
    fault(&router)?;
    says("BGP announces 1 route to BGPPeer core")?;
    is_reached()?;
    let after = router.withdrawals()?;
    ensure!(after == before, "before: {before}\nafter: {after}");

    cluster.kubectl("delete -n shop service routed")?;
    eventually(|| {
        let routes = router.run(&format!("ip route show {ADDRESS}"))?;
        ensure!(routes.trim().is_empty(), "{routes}");
        Ok(())
    })?;
    cluster.kubectl("delete -n weft-system secret,role,rolebinding bgp-password")?;
    remove_kinds(cluster)?;
    await_set_up(cluster, |networks| !networks.contains(ADDRESS))
}

/// This machine's BIRD on the nodes' network. It ends on drop.
pub(super) enum Router {
    /// A container beside those of kind.
    Container,
    /// A process on the router of virtual machines, where this program runs too. The folder has its
    /// configuration and its socket.
    Process(Child, TempDir),
}

impl Router {
    pub(super) fn start(cluster: &Cluster, configuration: &str) -> Result<Router> {
        if !cluster.is_kind() {
            let folder = tempfile::tempdir()?;
            std::fs::write(folder.path().join("config"), configuration)?;
            // A case may take longer than the time limit of `program`.
            let mut bird = Command::new("setpriv");
            bird.args(["--pdeathsig", "TERM", "/usr/sbin/bird"]);
            bird.args(["-f", "-c", "config", "-s", "socket"]);
            let bird = bird.current_dir(&folder).stderr(Stdio::null()).spawn()?;
            return Ok(Router::Process(bird, folder));
        }
        let router = Router::Container;
        shell(START, configuration)?;
        // The nodes' Open vSwitch computes no checksums.
        router.run("ethtool -K eth0 tx off")?;
        Ok(router)
    }

    pub(super) fn address(&self) -> Result<String> {
        let Router::Container = self else {
            return Ok(ROUTER.to_owned());
        };
        let template = "{{.NetworkSettings.Networks.kind.IPAddress}}";
        let address = shell("docker inspect -f \"$1\" weft-router", template)?;
        Ok(address.trim().to_owned())
    }

    /// Runs a command in the router's network namespace.
    pub(super) fn run(&self, command: &str) -> Result<String> {
        let beside = match self {
            Router::Container => {
                "docker run --rm --network container:weft-router --cap-add NET_ADMIN weft-openvswitch:local"
            }
            Router::Process(..) => "",
        };
        shell(&format!("{beside} bash -c \"$1\""), command)
    }

    /// Returns BIRD's count of the routes that it has removed from the kernel.
    pub(super) fn withdrawals(&self) -> Result<String> {
        let text = self.ask("show protocols all kernel1")?;
        let line = text.lines().find(|it| it.contains("Export withdraws"));
        Ok(line.with_context(|| text.clone())?.to_owned())
    }

    fn ask(&self, command: &str) -> Result<String> {
        let (beside, folder) = match self {
            Router::Container => ("docker exec weft-router", String::new()),
            Router::Process(_, folder) => ("", folder.path().display().to_string()),
        };
        let ask = format!("{beside} /usr/sbin/birdc -s {folder}/socket \"$1\"");
        shell(&ask, command)
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        // The container may not have started, and the process may have ended.
        match self {
            Router::Container => drop(shell(
                "docker rm -f weft-router; docker rmi weft-router",
                "",
            )),
            Router::Process(bird, _) => drop(bird.kill().and_then(|()| bird.wait())),
        }
    }
}

/// Runs a script with one argument, and returns its output.
fn shell(script: &str, argument: &str) -> Result<String> {
    run(program("sh").args(["-ec", script, "sh", argument]))
}

/// The image has the programs with their libraries, and the configuration from the argument.
const START: &str = r#"programs='/usr/sbin/bird /usr/sbin/birdc'
folder=$(mktemp -d) && trap 'rm -r "$folder"' EXIT
cp --parents --dereference $programs $(ldd $programs | grep -o '/[^ ]*\.so[^ ]*' | sort -u) "$folder"
printf %s "$1" >"$folder/config"
tar -C "$folder" -c . | docker import - weft-router
docker run -d --name weft-router --network kind --cap-add NET_ADMIN weft-router /usr/sbin/bird -f -c /config -s /socket"#;
const COMMON: &str = "log stderr all;
protocol device {}
protocol kernel { merge paths on; ipv4 { export where source = RTS_BGP; }; }
";
const SESSION: &str = r#"protocol bgp {
    local as 64513; neighbor NEIGHBOUR as 64512; passive on; graceful restart aware;
    password "sesame";
    ipv4 { import all; export none; add paths rx; };
}
"#;
const ADDRESS: &str = "198.18.0.1";
pub(super) const REQUEST: &str = "timeout 10 bash -c \"exec 3<>/dev/tcp/ADDRESS/80 && printf 'GET /cgi-bin/name HTTP/1.0\\r\\n\\r\\n' >&3 && tail -n 1 <&3\"";
/// Without `autoAssign: false`, the Services of other cases might get the address.
const OBJECTS: &str = "
apiVersion: v1
kind: Secret
metadata: {name: bgp-password, namespace: weft-system}
stringData: {password: sesame}
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: core, namespace: weft-system}
spec: {myASN: 64512, peerASN: 64513, peerAddress: ROUTER, passwordSecret: {name: bgp-password}}
---
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: routed, namespace: weft-system}
spec: {addresses: [198.18.0.1/32], autoAssign: false}
---
apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {name: all, namespace: weft-system}
---
apiVersion: v1
kind: Service
metadata: {name: routed, namespace: shop, annotations: {metallb.io/address-pool: routed}}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";
const PERMISSION: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: bgp-password, namespace: weft-system}
rules: [{apiGroups: [''], resources: [secrets], resourceNames: [bgp-password], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: bgp-password, namespace: weft-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: bgp-password}
subjects: [{kind: ServiceAccount, name: weft, namespace: weft-system}]
";
