//! The MAC addresses that KubeVirt's `VirtualMachineInstance` objects give their guests.
//!
//! A guest that is bridged to its launcher pod's interface sends with its own `macAddress`.
//! KubeVirt tells the CNI plugin only those of secondary networks. So the other sub-indexes see
//! the launcher as if it had that address in the annotation `weft.dev/mac`.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use weft_schema::internal::kinds::CustomKind;

use super::kubevirt::DOMAIN;
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::objects::annotations::{self, MAC};
use crate::index::objects::document::{Document, Problem};
use crate::index::objects::id::PodId;
use crate::index::objects::object::Pod;
use crate::index::problems::{Problems, Subject};

/// The MAC address of an instance. `None` if the pod network does not see one of the guest's own.
pub(crate) type GuestMac = Result<Option<String>, Problem>;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Guests {
    /// The valid value of each instance.
    macs: BTreeMap<ObjectRef, Option<String>>,
    /// The launchers as they were received, because their instance may arrive later.
    launchers: BTreeMap<PodId, Pod>,
}

impl Guests {
    /// Replaces an instance, or removes it. Returns the launchers that get another MAC address.
    pub(crate) fn set(
        &mut self,
        instance: &ObjectRef,
        read: Option<GuestMac>,
        problems: &mut Problems,
    ) -> Vec<Pod> {
        let (exists, read) = (read.is_some(), read.unwrap_or(Ok(None)));
        let problem = read.clone().err();
        let problem = problem.map(|(field, text)| Diagnostic::new(instance.clone(), field, text));
        problems.set(Subject::Guest(instance.clone()), Vec::from_iter(problem));
        let mac = read.unwrap_or_default();
        let is_same = self.macs.remove(instance).flatten() == mac;
        self.macs.extend(exists.then(|| (instance.clone(), mac)));
        if is_same {
            return Vec::new();
        }
        let pods = self.launchers.range(PodId::new(&instance.namespace, "")..);
        let pods = pods.take_while(|it| *it.0.namespace == *instance.namespace);
        let own = pods.filter(|it| it.1.annotations.get(DOMAIN) == Some(&instance.name));
        own.map(|it| it.1.clone()).collect()
    }

    /// Notes a pod. If it is a launcher, gives it the MAC address of its guest.
    pub(crate) fn complete(&mut self, id: &PodId, pod: &mut Pod) {
        let Some(name) = pod.annotations.get(DOMAIN) else {
            return self.forget(id);
        };
        self.launchers.insert(id.clone(), pod.clone());
        if let Some(Some(mac)) = self.macs.get(&ObjectRef::new(KIND, &pod.namespace, name)) {
            pod.annotations.insert(MAC.to_owned(), mac.clone());
        }
    }

    pub(crate) fn forget(&mut self, pod: &PodId) {
        self.launchers.remove(pod);
    }

    pub(crate) fn references(&self) -> impl Iterator<Item = &ObjectRef> {
        self.macs.keys()
    }
}

/// Returns the `macAddress` of the interface that is bridged to the pod network.
pub(crate) fn read_mac(object: &Document) -> GuestMac {
    let spec: Spec = object.spec()?;
    let network = spec.networks.iter().flatten().find(|it| it.pod.is_some());
    let interfaces = spec.domain.and_then(|it| it.devices?.interfaces);
    let mut interfaces = interfaces.iter().flatten().enumerate();
    let found = network.and_then(|own| interfaces.find(|it| it.1.name == own.name));
    let bridged = found.filter(|it| it.1.is_bridged());
    let written = bridged.and_then(|(at, it)| Some((at, it.mac_address.as_deref()?)));
    let read = written.filter(|it| !it.1.is_empty()).map(|(at, text)| {
        let field = format!("spec.domain.devices.interfaces[{at}].macAddress");
        annotations::mac(&with_colons(text)).map_err(|message| (field, message))
    });
    read.transpose()
}

/// KubeVirt also accepts `02-00-00-00-00-05` and `0200.0000.0005`.
fn with_colons(mac: &str) -> String {
    let digits = Vec::from_iter(mac.chars().filter(|it| !":-.".contains(*it)));
    match digits.len() {
        12 => Vec::from_iter(digits.chunks(2).map(String::from_iter)).join(":"),
        _ => mac.to_owned(),
    }
}

#[derive(Default, Deserialize)]
struct Spec {
    domain: Option<Domain>,
    networks: Option<Vec<Network>>,
}

#[derive(Deserialize)]
struct Domain {
    devices: Option<Devices>,
}

#[derive(Deserialize)]
struct Devices {
    interfaces: Option<Vec<Interface>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Interface {
    name: String,
    mac_address: Option<String>,
    /// A binding that a plugin provides.
    binding: Option<Plugin>,
    /// These include the name of a built-in binding. Without any, the binding is `bridge`.
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

impl Interface {
    fn is_bridged(&self) -> bool {
        let plugin = self.binding.iter().map(|it| &it.name);
        let mut names = self.others.keys().chain(plugin);
        !names.any(|it| TRANSLATING.contains(&it.as_str()))
    }
}

#[derive(Deserialize)]
struct Plugin {
    name: String,
}

#[derive(Deserialize)]
struct Network {
    name: String,
    pod: Option<IgnoredAny>,
}

const KIND: &str = CustomKind::VirtualMachineInstance.name();
/// The bindings that hide a guest behind its pod.
const TRANSLATING: [&str; 4] = ["masquerade", "passt", "passtBinding", "slirp"];
