//! The labels and annotations by which weft recognizes the launcher pods of KubeVirt.
//!
//! The names are from `api/core/v1/types.go` of KubeVirt.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::names::is_subdomain;

/// Returns the annotations that make a pod a launcher. There are none unless its machine asks
/// to keep its address. Other machines are behind their pod's address, which may change.
pub(super) fn describe(pod: &ObjectMeta) -> Vec<(String, String)> {
    let read = || {
        let annotations = pod.annotations.as_ref()?;
        annotations.get(MIGRATES)?;
        let role = pod.labels.as_ref()?.get(ROLE)?;
        let name = annotations.get(DOMAIN).filter(|it| is_subdomain(it))?;
        (role == "virt-launcher").then(|| (MACHINE.to_owned(), name.clone()))
    };
    let Some(machine) = read() else {
        return Vec::new();
    };
    let created = pod.creation_timestamp.iter();
    let created = created.map(|it| (CREATED.to_owned(), it.0.as_second().to_string()));
    created.chain([machine]).collect()
}

/// Annotation with which a machine on the pod network may migrate. Its value does not count.
pub(super) const MIGRATES: &str = "kubevirt.io/allow-pod-bridge-network-live-migration";
/// Label with the component of KubeVirt that a pod runs.
const ROLE: &str = "kubevirt.io";
/// Annotation with the name of the machine.
const DOMAIN: &str = "kubevirt.io/domain";
/// Label of a pod that was created as the target of a migration.
pub(super) const MIGRATION: &str = "kubevirt.io/migrationJobUID";
/// Derived annotation: the name of the machine.
pub(super) const MACHINE: &str = "weft-machine";
/// Derived annotation: the time of creation, in seconds since the Unix epoch.
pub(super) const CREATED: &str = "weft-created";
