//! What the API servers of other platforms have or refuse.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::chart::{helm, objects};
use super::shop;
use crate::cluster::{Cluster, eventually};

/// Makes the API server limit the critical priority classes as GKE does. The limit stays.
pub(crate) fn the_profile_for_gke_has_the_quota_that_admits_critical_pods(
    cluster: &Cluster,
) -> Result<()> {
    let (first, _) = shop::ends(cluster)?;
    cluster.on_node(&first.node, LIMIT)?;
    let words = ["template", "--kube-version=1.30.0", "--set=profile=gke"];
    let all = objects(&helm(cluster, &words)?)?;
    let templates = all.iter().filter_map(|it| {
        let spec = it.pointer("/spec/jobTemplate").unwrap_or(it);
        spec.pointer("/spec/template/spec/priorityClassName")
    });
    let create = |class| {
        let spec = json!({"apiVersion": "v1", "spec": {"priorityClassName": class}});
        format!("run -n weft-system trial --image=none --dry-run=server --overrides={spec}")
    };
    let creations = Vec::from_iter(templates.map(create));
    ensure!(creations.len() >= 3, "{creations:?}");
    for creation in &creations {
        eventually(|| {
            let error = cluster.kubectl(creation).err().context("admitted")?;
            ensure!(format!("{error:#}").contains("insufficient quota"), error);
            Ok(())
        })?;
    }
    let quota = all.iter().find(|it| it["kind"] == "ResourceQuota");
    cluster.apply(&quota.context("no quota")?.to_string())?;
    for creation in &creations {
        eventually(|| cluster.kubectl(creation).map(drop))?;
    }
    Ok(())
}

pub(crate) fn a_service_range_outside_the_setting_is_reported(cluster: &Cluster) -> Result<()> {
    let patch = |value| {
        let patch = json!({"data": {"serviceCIDRs": value}});
        cluster.kubectl(&format!("patch -n weft-system configmap/weft -p {patch}"))
    };
    let present = cluster.kubectl("get servicecidr kubernetes -o jsonpath={.spec.cidrs[*]}")?;
    patch(Some(present.replace(' ', ",")))?;
    cluster.apply(RANGE)?;
    let reported = is_reported(cluster, "lacks the ServiceCIDR 198.19.0.0/24");
    cluster.wait("delete servicecidr more")?;
    patch(None)?;
    reported
}

pub(crate) fn a_launcher_gets_the_mac_of_its_virtual_machine(cluster: &Cluster) -> Result<()> {
    cluster.apply(INSTANCES)?;
    // The report shows that weft has begun to watch the new kind.
    let instance = |name, mac| INSTANCE.replace("NAME", name).replace("MAC", mac);
    eventually(|| cluster.apply(&instance("db", "02:00:00:00:00:77")))?;
    cluster.apply(&instance("bad", "01:00:5e:00:00:01"))?;
    is_reported(cluster, "is a multicast MAC address")?;
    cluster.kubectl(
        "run launcher --image=weft-probe:local --labels=kubevirt.io=virt-launcher \
         --annotations=kubevirt.io/domain=db --command -- sleep infinity",
    )?;
    cluster.wait("wait --for=condition=Ready pod/launcher")?;
    let mac = cluster.in_pod("default", "launcher", "cat /sys/class/net/eth0/address")?;
    ensure!(mac.trim() == "02:00:00:00:00:77", "{mac}");
    cluster.wait("delete --now pod/launcher crd/virtualmachineinstances.kubevirt.io")
}

/// Waits until `weft status` has a text.
fn is_reported(cluster: &Cluster, part: &str) -> Result<()> {
    eventually(|| {
        let text = String::from_utf8(cluster.weft_plugin("status")?.output()?.stdout)?;
        ensure!(text.contains(part), "no {part:?} in\n{text}");
        Ok(())
    })
}

/// The API server's container has the folder `pki`.
const LIMIT: &str = r"set -e
cd /etc/kubernetes
cat >pki/admission.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: ResourceQuota
  configuration:
    apiVersion: apiserver.config.k8s.io/v1
    kind: ResourceQuotaConfiguration
    limitedResources:
    - resource: pods
      matchScopes: [{scopeName: PriorityClass, operator: In, values: [system-cluster-critical, system-node-critical]}]
END
sed 's|^    - kube-apiserver$|&\n    - --admission-control-config-file=/etc/kubernetes/pki/admission.yaml|' \
  manifests/kube-apiserver.yaml >limited.yaml
mv limited.yaml manifests/kube-apiserver.yaml";
const RANGE: &str = "apiVersion: networking.k8s.io/v1
kind: ServiceCIDR
metadata: {name: more}
spec: {cidrs: [198.19.0.0/24]}";
const INSTANCES: &str = "apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: virtualmachineinstances.kubevirt.io}
spec:
  group: kubevirt.io
  scope: Namespaced
  names: {kind: VirtualMachineInstance, plural: virtualmachineinstances}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}";
const INSTANCE: &str = "apiVersion: kubevirt.io/v1
kind: VirtualMachineInstance
metadata: {name: NAME}
spec:
  domain: {devices: {interfaces: [{name: default, bridge: {}, macAddress: 'MAC'}]}}
  networks: [{name: default, pod: {}}]";
