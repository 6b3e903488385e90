//! etcd, the API server, the controller manager and the scheduler, as processes on the router.
//!
//! kubeadm creates their certificates, and CoreDNS. Authorization is that of its clusters.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::kubernetes::Kubernetes;
use super::network::{self, POD_NETWORKS, ROUTER, SERVICE_NETWORKS};
use super::sandbox::Sandbox;
use crate::api_server::ApiServer;
use crate::program::{eventually, run};

/// Name of the administrator's kubeconfig in the sandbox's folder.
pub(super) const KUBECONFIG: &str = "super-admin.conf";

/// See the [module](self).
pub(super) struct ControlPlane<'a> {
    sandbox: &'a Sandbox,
}

/// The files with which a kubelet joins.
pub(super) struct Credentials {
    pub kubeconfig: String,
    /// Certificate of the cluster's CA.
    pub authority: String,
}

impl<'a> ControlPlane<'a> {
    /// Starts all processes. With `is_kubeadm`, the `kubernetes` Service leads to the first guest.
    pub(super) fn start(
        sandbox: &'a Sandbox,
        kubernetes: &Kubernetes,
        is_kubeadm: bool,
    ) -> Result<Self> {
        let folder = sandbox.folder();
        let control_plane = ControlPlane { sandbox };
        symlink(kubernetes.program(""), folder.join("bin"))?;
        let kubectl = format!("exec ./inside bin/kubectl --kubeconfig={KUBECONFIG} \"$@\"");
        sandbox.write_script("kubectl", &kubectl)?;
        let advertised = match is_kubeadm {
            true => network::address(1),
            false => ROUTER.to_owned(),
        };
        let version = control_plane.run("bin/kubeadm version -o short")?;
        let configuration = format!(
            "apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {advertised}}}
nodeRegistration: {{name: n1, criSocket: 'unix:///run/containerd/containerd.sock'}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
controlPlaneEndpoint: '{ROUTER}:6443'
certificatesDir: '{}/pki'
encryptionAlgorithm: ECDSA-P256
networking: {{podSubnet: '{POD_NETWORKS}', serviceSubnet: '{SERVICE_NETWORKS}'}}
",
            folder.display()
        );
        fs::write(folder.join("kubeadm.yaml"), configuration)?;
        control_plane.run(CERTIFICATES)?;
        let start = |name: &str, options: &str| {
            let words = format!("bin/{name} {options}");
            sandbox.start_daemon(name, words.split_whitespace())
        };
        let server = ApiServer {
            identity: ["pki/apiserver.crt", "pki/apiserver.key"].map(Path::new),
            client_ca: Path::new("pki/ca.crt"),
            token_keys: ["pki/sa.pub", "pki/sa.key"].map(Path::new),
            service_networks: SERVICE_NETWORKS,
            options: &format!(
                "{API_SERVER} --bind-address={ROUTER} --advertise-address={advertised}"
            ),
        };
        for (name, arguments) in server.programs() {
            start(name, &arguments.join(" "))?;
        }
        eventually(|| control_plane.kubectl("get --raw /readyz"))
            .with_context(|| sandbox.last_words("kube-apiserver"))?;
        let manager = format!("{CONTROLLER_MANAGER} --cluster-cidr={POD_NETWORKS}");
        start("kube-controller-manager", &manager)?;
        start("kube-scheduler", SCHEDULER)?;
        control_plane.kubectl(ACCESS_TO_KUBELETS)?;
        control_plane.run_phase("addon coredns")?;
        control_plane.kubectl("scale -n kube-system deployment/coredns --replicas=1")?;
        if is_kubeadm {
            control_plane.run_phase("upload-config kubeadm")?;
            control_plane.run_phase("bootstrap-token")?;
        }
        Ok(control_plane)
    }

    /// Returns the credentials of a node.
    pub(super) fn credentials(&self, node: &str) -> Result<Credentials> {
        let user = format!("--org=system:nodes --client-name=system:node:{node}");
        let create = format!("bin/kubeadm kubeconfig user --config=kubeadm.yaml {user}");
        Ok(Credentials {
            kubeconfig: self.run(&create)?,
            authority: fs::read_to_string(self.sandbox.folder().join("pki/ca.crt"))?,
        })
    }

    /// Waits until a node has registered, and marks it if it is a control-plane node.
    pub(super) fn admit(&self, node: &str, is_control_plane: bool) -> Result<()> {
        eventually(|| self.kubectl(&format!("get node {node}")))?;
        if is_control_plane {
            let role = "node-role.kubernetes.io/control-plane";
            self.kubectl(&format!("label node {node} {role}="))?;
            // The controller manager changes taints too, so this may meet a conflict.
            eventually(|| self.kubectl(&format!("taint node {node} {role}:NoSchedule")))?;
        }
        Ok(())
    }

    fn run_phase(&self, phase: &str) -> Result<()> {
        let options = format!("--config=kubeadm.yaml --kubeconfig={KUBECONFIG}");
        self.run(&format!("bin/kubeadm init phase {phase} {options}"))
            .map(drop)
    }

    fn kubectl(&self, words: &str) -> Result<()> {
        self.run(&format!("bin/kubectl --kubeconfig={KUBECONFIG} {words}"))
            .map(drop)
    }

    fn run(&self, script: &str) -> Result<String> {
        run(&mut self.sandbox.shell(script))
    }
}

const CERTIFICATES: &str = r#"
bin/kubeadm init phase certs all --config=kubeadm.yaml
bin/kubeadm init phase kubeconfig super-admin --config=kubeadm.yaml --kubeconfig-dir="$PWD"
for part in controller-manager scheduler; do
    bin/kubeadm kubeconfig user --config=kubeadm.yaml --client-name=system:kube-$part >$part.conf
done"#;
const API_SERVER: &str = "--allow-privileged
    --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction
    --kubelet-client-certificate=pki/apiserver-kubelet-client.crt --kubelet-client-key=pki/apiserver-kubelet-client.key
    --kubelet-preferred-address-types=InternalIP --kubelet-timeout=60s";
/// An emulated node reports late, so it gets more time than usual before it counts as lost.
const CONTROLLER_MANAGER: &str = "--kubeconfig=controller-manager.conf --leader-elect=false --secure-port=0
    --use-service-account-credentials --service-account-private-key-file=pki/sa.key --root-ca-file=pki/ca.crt
    --cluster-signing-cert-file=pki/ca.crt --cluster-signing-key-file=pki/ca.key --allocate-node-cidrs
    --flex-volume-plugin-dir=volume-plugins --node-monitor-grace-period=10m --node-startup-grace-period=10m";
const SCHEDULER: &str = "--kubeconfig=scheduler.conf --leader-elect=false --secure-port=0";
const ACCESS_TO_KUBELETS: &str = "create clusterrolebinding access-to-kubelets --clusterrole=system:kubelet-api-admin --user=kube-apiserver-kubelet-client";
