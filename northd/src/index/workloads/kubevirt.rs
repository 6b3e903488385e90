//! The labels and annotations by which weft recognizes the launcher pods of KubeVirt.
//!
//! A *launcher* is the pod in which a virtual machine runs. The names are from
//! `api/core/v1/types.go` of KubeVirt. *Derived* annotations exist only in weft's copy of a pod.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::index::objects::names::is_subdomain;

/// Returns the annotations that make a pod a launcher. They include [`MACHINE`] only if its machine
/// asks to keep its address. Other machines are behind their pod's address, which may change.
pub(crate) fn describe(pod: &ObjectMeta) -> Vec<(String, String)> {
    let annotation = |key| pod.annotations.as_ref()?.get(key);
    let role = pod.labels.as_ref().and_then(|it| it.get(ROLE));
    let is_launcher = role.is_some_and(|it| it == "virt-launcher");
    let Some(name) = annotation(DOMAIN).filter(|it| is_launcher && is_subdomain(it)) else {
        return Vec::new();
    };
    let mut all = vec![(DOMAIN.to_owned(), name.clone())];
    if annotation(MIGRATES).is_some() {
        let created = pod.creation_timestamp.iter();
        all.extend(created.map(|it| (CREATED.to_owned(), it.0.as_second().to_string())));
        all.push((MACHINE.to_owned(), name.clone()));
    }
    all
}

/// Annotation with which a machine on the pod network may migrate. Its value does not count.
pub(crate) const MIGRATES: &str = "kubevirt.io/allow-pod-bridge-network-live-migration";
/// Label with the component of KubeVirt that a pod runs.
const ROLE: &str = "kubevirt.io";
/// Annotation with the name of the machine.
pub(crate) const DOMAIN: &str = "kubevirt.io/domain";
/// Label of a pod that was created as the target of a migration.
pub(crate) const MIGRATION: &str = "kubevirt.io/migrationJobUID";
/// Derived annotation: the name of the machine.
pub(crate) const MACHINE: &str = "weft-machine";
/// Derived annotation: the time of creation, in seconds since the Unix epoch.
pub(crate) const CREATED: &str = "weft-created";
