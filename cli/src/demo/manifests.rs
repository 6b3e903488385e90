//! The manifests of a run: their directory, the facts about pods in them, and the pod that the demo
//! adds and removes.
//!
//! ```text
//! examples/quickstart, in the program ─┐
//! the user's directory ──copied────────┴▶ a directory in the sandbox ─▶ weft run
//!                       (and watched)      └ one more file for the added pod
//! ```
//!
//! The user's directory is only read. The facts come from the manifests alone, not from weft's
//! compiler or the running network.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Namespace;
use tokio::task::JoinHandle;
use weft_fabric::{
    expectation::PodFacts,
    kubelet::PortsOf,
    responder::{ContainerPort, Transport},
};
use weft_files::{FolderWatch, Writers};
use weft_northd::{
    index::{Object, Protocol, ROUTER},
    standalone::{self, internal},
};

/// The objects of a directory. A file is parsed once, and again only after it has changed.
#[derive(Debug)]
pub(super) struct Reader {
    directory: PathBuf,
    parsed: Mutex<Parsed>,
}

#[derive(Debug, Default)]
struct Parsed {
    manifests: standalone::Manifests,
    objects: Arc<[Object]>,
}

impl Reader {
    pub(super) fn new(directory: &Path) -> Reader {
        Reader {
            directory: directory.to_owned(),
            parsed: Mutex::default(),
        }
    }

    /// Returns the current objects. `weft run` reports their problems.
    pub(super) fn objects(&self) -> Result<Arc<[Object]>> {
        let mut parsed = self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        if internal::reload(&mut parsed.manifests, &self.directory)? {
            let objects = parsed.manifests.objects().0.into_iter();
            parsed.objects = objects.map(|object| object.value).collect();
        }
        Ok(Arc::clone(&parsed.objects))
    }

    /// Returns the kubelet's source of the ports that a pod declares.
    pub(super) fn ports_of(self: Arc<Self>) -> PortsOf {
        Arc::new(move |name| {
            let objects = self.objects().unwrap_or_default();
            let pod = facts(&objects).remove(name).unwrap_or_default();
            pod.ports.into_iter().collect()
        })
    }
}

/// Returns the facts about each pod, by `namespace/name`. Pods on the host network and ended pods
/// are left out.
pub(super) fn facts(objects: &[Object]) -> BTreeMap<String, PodFacts> {
    let routers = routers(objects);
    let pods = objects.iter().filter_map(|object| match object {
        Object::Pod(pod) if !pod.is_on_host && !pod.has_ended => Some(pod),
        _ => None,
    });
    let facts = pods.map(|pod| {
        let ports = pod.ports.iter().filter_map(|port| {
            Some(ContainerPort {
                transport: transport(port.protocol)?,
                port: port.number,
            })
        });
        let facts = PodFacts {
            router: routers.get(&*pod.namespace).cloned().flatten(),
            ports: ports.collect(),
        };
        (format!("{}/{}", pod.namespace, pod.name), facts)
    });
    facts.collect()
}

/// Returns the protocol for the demo's probes and responders; `None` if they do not support it.
pub(super) fn transport(protocol: Protocol) -> Option<Transport> {
    match protocol {
        Protocol::Tcp => Some(Transport::Tcp),
        Protocol::Udp => Some(Transport::Udp),
        Protocol::Sctp => None,
    }
}

/// Returns the router of each namespace; `None` is the cluster router.
pub(super) fn routers(objects: &[Object]) -> BTreeMap<String, Option<String>> {
    let routers = objects.iter().filter_map(|object| match object {
        Object::Namespace(namespace) => {
            let name = namespace.metadata.name.clone().unwrap_or_default();
            Some((name, router_of(namespace)))
        }
        _ => None,
    });
    routers.collect()
}

fn router_of(namespace: &Namespace) -> Option<String> {
    let annotations = namespace.metadata.annotations.as_ref();
    annotations
        .and_then(|all| all.get(ROUTER))
        .map(|name| name.trim().to_owned())
        .filter(|name| name != CLUSTER_ROUTER)
}

/// The directory that `weft run` watches.
#[derive(Debug)]
pub(super) struct Manifests {
    directory: PathBuf,
    /// Copies changes of the user's files until this value is dropped.
    mirror: Option<JoinHandle<()>>,
}

impl Drop for Manifests {
    fn drop(&mut self) {
        if let Some(mirror) = &self.mirror {
            mirror.abort();
        }
    }
}

impl Manifests {
    /// Fills `directory` with the user's manifests, and follows their changes. Without a source it
    /// writes the quick start.
    pub(super) fn prepare(directory: PathBuf, source: Option<&Path>) -> Result<Manifests> {
        fs::create_dir_all(&directory)?;
        let mirror = match source {
            Some(source) => Some(mirror(source.to_owned(), directory.clone())?),
            None => {
                for (name, text) in QUICKSTART {
                    fs::write(directory.join(name), text)?;
                }
                None
            }
        };
        Ok(Manifests { directory, mirror })
    }

    /// The directory that `weft run` reads.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Adds a pod to a namespace, in a file of its own.
    pub(super) fn add_pod(&self, namespace: &str, name: &str) -> io::Result<()> {
        let text = format!(
            "apiVersion: v1\nkind: Pod\nmetadata:\n  name: {name}\n  namespace: {namespace}\nspec:\n  containers:\n    - name: main\n      image: example.org/main\n"
        );
        write_whole(&self.directory.join(ADDED), &text)
    }

    /// Removes the added pod.
    pub(super) fn remove_pod(&self) -> io::Result<()> {
        fs::remove_file(self.directory.join(ADDED))
    }
}

/// Copies every change in `from` to `to`. If `from` disappears or a file cannot be read, `to` stays
/// unchanged.
fn mirror(from: PathBuf, to: PathBuf) -> Result<JoinHandle<()>> {
    let shown = from.display();
    let mut watch = FolderWatch::new(&from).with_context(|| format!("watching {shown}"))?;
    let writers = watch.writers();
    let mut copied =
        copy(&from, &to, &BTreeSet::new(), &writers).with_context(|| format!("reading {shown}"))?;
    Ok(tokio::spawn(async move {
        let mut last_error = String::new();
        loop {
            watch.changed().await;
            match copy(&from, &to, &copied, &writers) {
                Ok(now) => (copied, last_error) = (now, String::new()),
                Err(error) if last_error != error.to_string() => {
                    tracing::warn!(directory = %from.display(), %error, "manifests not copied; keeping the previous ones");
                    last_error = error.to_string();
                }
                Err(_already_logged) => {}
            }
        }
    }))
}

/// Copies changed manifests and removes deleted ones. Returns the names of the present ones.
fn copy(
    from: &Path,
    to: &Path,
    earlier: &BTreeSet<PathBuf>,
    writers: &Writers,
) -> io::Result<BTreeSet<PathBuf>> {
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        let is_manifest = path
            .extension()
            .is_some_and(|end| end == "yaml" || end == "yml" || end == "json");
        let Some(name) = path.file_name().filter(|_| is_manifest && path.is_file()) else {
            continue;
        };
        let name = PathBuf::from(name);
        let target = to.join(&name);
        if let Some(text) = writers.read(&path)?
            && fs::read(&target).ok().as_ref() != Some(&text)
        {
            write_whole(&target, &text)?;
        }
        names.insert(name);
    }
    for gone in earlier.difference(&names) {
        fs::remove_file(to.join(gone))?;
    }
    Ok(names)
}

/// Replaces a file atomically, so that a reader sees either the old or the new content.
fn write_whole(path: &Path, text: impl AsRef<[u8]>) -> io::Result<()> {
    let mut hidden = std::ffi::OsString::from(".");
    hidden.push(path.file_name().unwrap_or_default());
    let hidden = path.with_file_name(hidden);
    fs::write(&hidden, text)?;
    fs::rename(&hidden, path)
}

/// The files of `examples/quickstart/`, so that the program needs no repository.
const QUICKSTART: [(&str, &str); 2] = [
    (
        "cluster.yaml",
        include_str!("../../../examples/quickstart/cluster.yaml"),
    ),
    (
        "tenants.yaml",
        include_str!("../../../examples/quickstart/tenants.yaml"),
    ),
];
/// Name of the router for namespaces without the annotation.
const CLUSTER_ROUTER: &str = "cluster";
/// File of the added pod. Its name sorts last and should not collide with a user's file.
const ADDED: &str = "zz-added-by-weft-demo.yaml";

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the facts about manifests that have no problem.
    fn facts_in(directory: &Path) -> BTreeMap<String, PodFacts> {
        assert_eq!(standalone::load(directory).expect("read").1, []);
        facts(&Reader::new(directory).objects().expect("read"))
    }

    #[test]
    fn each_file_is_parsed_once_for_any_number_of_pods() {
        let folder = tempfile::tempdir().expect("a folder");
        let manifests = Manifests::prepare(folder.path().to_owned(), None).expect("written");
        let reader = Arc::new(Reader::new(folder.path()));
        let ports_of = Arc::clone(&reader).ports_of();
        let count = || internal::parse_count(&reader.parsed.lock().expect("free").manifests);
        let pods = facts(&reader.objects().expect("read"));
        for (name, pod) in &pods {
            assert_eq!(BTreeSet::from_iter(ports_of(name)), pod.ports, "{name}");
        }
        assert_eq!((pods.len(), count()), (10, QUICKSTART.len()));
        manifests.add_pod("shop", "new").expect("written");
        assert_eq!(ports_of("shop/new"), []);
        assert_eq!(count(), QUICKSTART.len() + 1);
    }

    #[test]
    fn every_file_of_the_quick_start_is_in_the_program() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/quickstart");
        let mut names: Vec<_> = fs::read_dir(folder)
            .expect("there")
            .map(|entry| {
                entry
                    .expect("listed")
                    .file_name()
                    .into_string()
                    .expect("text")
            })
            .collect();
        names.retain(|name| name != "README.md");
        names.sort();
        assert_eq!(names, QUICKSTART.map(|(name, _)| name));
    }

    #[test]
    fn the_facts_of_the_quick_start_have_routers_and_ports() {
        let folder = tempfile::tempdir().expect("a folder");
        Manifests::prepare(folder.path().to_owned(), None).expect("written");
        let facts = facts_in(folder.path());
        let names: Vec<_> = facts.keys().map(String::as_str).collect();
        assert_eq!(
            names,
            [
                "blue/app-0",
                "blue/cache",
                "office/desk-0",
                "office/desk-1",
                "red/app-0",
                "red/app-1",
                "red/app-2",
                "shop/db",
                "shop/web-0",
                "shop/web-1"
            ]
        );
        assert_eq!(facts["blue/app-0"].router.as_deref(), Some("blue"));
        assert_eq!(facts["shop/web-0"].router, None);
        let ports = |name: &str| {
            facts[name]
                .ports
                .iter()
                .map(|port| (port.transport, port.port))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            ports("office/desk-0"),
            [(Transport::Tcp, 80), (Transport::Udp, 53)]
        );
        assert_eq!(ports("blue/cache"), [(Transport::Udp, 11211)]);
    }

    #[test]
    fn a_namespace_that_names_the_cluster_router_is_on_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let text: String = [("a", "cluster"), ("b", " red "), ("c", "")]
            .map(|(name, router)| {
                format!(
                    "kind: Namespace\nmetadata: {{name: {name}, annotations: {{{ROUTER}: \"{router}\"}}}}\n---\n\
                     kind: Pod\nmetadata: {{name: x, namespace: {name}}}\nspec: {{containers: []}}\n---\n"
                )
            })
            .concat();
        fs::write(folder.path().join("a.yaml"), text).expect("written");
        let facts = facts(&Reader::new(folder.path()).objects().expect("read"));
        assert_eq!(facts["a/x"].router, None);
        assert_eq!(facts["b/x"].router.as_deref(), Some("red"));
        // northd rejects this annotation, so the namespace gets no pods.
        assert_eq!(facts["c/x"].router.as_deref(), Some(""));
    }

    #[test]
    fn ended_pods_and_pods_on_the_host_network_are_left_out() {
        let folder = tempfile::tempdir().expect("a folder");
        let text: String = [
            ("here", "{}", "{}"),
            ("host", "{hostNetwork: true}", "{}"),
            ("done", "{}", "{phase: Succeeded}"),
            ("lost", "{}", "{phase: Failed}"),
            ("soon", "{}", "{phase: Pending}"),
        ]
        .map(|(name, spec, status)| {
            format!("kind: Pod\nmetadata: {{name: {name}}}\nspec: {spec}\nstatus: {status}\n---\n")
        })
        .concat();
        fs::write(folder.path().join("a.yaml"), text).expect("written");
        let facts = facts_in(folder.path());
        let names: Vec<_> = facts.keys().collect();
        assert_eq!(names, ["default/here", "default/soon"]);
    }

    #[test]
    fn a_copy_follows_changes_and_removals_and_keeps_other_files() {
        let (from, to) = (
            tempfile::tempdir().expect("a folder"),
            tempfile::tempdir().expect("a folder"),
        );
        fs::write(from.path().join("a.yaml"), "one").expect("written");
        fs::write(from.path().join("notes.txt"), "no manifest").expect("written");
        fs::write(to.path().join("own.yaml"), "own").expect("written");
        let writers = Writers::default();
        let first = copy(from.path(), to.path(), &BTreeSet::new(), &writers).expect("copied");
        assert_eq!(
            fs::read_to_string(to.path().join("a.yaml")).expect("there"),
            "one"
        );
        assert!(!to.path().join("notes.txt").exists());
        fs::remove_file(from.path().join("a.yaml")).expect("removed");
        fs::write(from.path().join("b.yaml"), "two").expect("written");
        copy(from.path(), to.path(), &first, &writers).expect("copied");
        let mut left: Vec<_> = fs::read_dir(to.path())
            .expect("there")
            .map(|entry| entry.expect("listed").file_name())
            .collect();
        left.sort();
        assert_eq!(left, ["b.yaml", "own.yaml"]);
    }
}
