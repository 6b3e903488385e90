//! Network configurations that container runtimes use instead of weft's, such as one that a removed
//! network has left behind.
//!
//! containerd and CRI-O use the first file of a directory by name, in byte order. They skip
//! directories and files with other endings. containerd does not skip a file that it cannot read:
//! it then attaches no pod. So the content of a file does not matter here, with one exception: a
//! plugin such as Multus comes first on purpose, and passes pods on to weft.
//!
//! Must not: change or remove a file, because another program may still need it or write it again.

use std::{
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

use serde_json::Value;

use crate::{Error, replace::failed};

/// Returns the network configurations that come before `own` in its directory, in the order in
/// which runtimes find them.
pub(crate) fn earlier_networks(own: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut earlier = other_networks(own)?;
    earlier.retain(|path| path.file_name() < own.file_name());
    Ok(earlier)
}

/// Returns the network configurations beside `own` that do not use weft, in the same order.
pub(crate) fn other_networks(own: &Path) -> Result<Vec<PathBuf>, Error> {
    let directory = own.parent().unwrap_or(own);
    let mut others = Vec::new();
    for entry in fs::read_dir(directory).map_err(|error| failed(directory, error))? {
        let entry = entry.map_err(|error| failed(directory, error))?;
        // A link to a directory counts as a file, as it does for the runtimes.
        let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let path = entry.path();
        if !is_directory && path != own && is_network(&path) {
            others.push(path);
        }
    }
    others.retain(|path| !passes_pods_to(own, path));
    others.sort();
    Ok(others)
}

/// Returns whether runtimes read a file of this name. [`Path::extension`] differs from them: it
/// finds none in `.conf`.
fn is_network(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Returns whether a network configuration contains weft's plugin, or names weft's configuration.
fn passes_pods_to(own: &Path, path: &Path) -> bool {
    let network = text_of(path).ok();
    let network = network.and_then(|text| serde_json::from_slice::<Value>(&text).ok());
    network.is_some_and(|network| names(&network, own))
}

/// Reads a file of at most the length that runtimes accept.
pub(crate) fn text_of(file: &Path) -> Result<Vec<u8>, String> {
    // Reading a pipe or a device could block.
    let metadata = fs::metadata(file).map_err(|error| error.to_string())?;
    if !metadata.is_file() || metadata.len() > LENGTH_MAX {
        return Err("is no regular file of at most 2 MiB".to_owned());
    }
    let mut text = Vec::new();
    let read = fs::File::open(file).and_then(|it| it.take(LENGTH_MAX).read_to_end(&mut text));
    read.map(|_| text).map_err(|error| error.to_string())
}

fn names(value: &Value, own: &Path) -> bool {
    match value {
        // Multus may see the directory at another path.
        Value::String(text) => text == PLUGIN || Path::new(text).file_name() == own.file_name(),
        Value::Array(values) => values.iter().any(|value| names(value, own)),
        Value::Object(values) => values.values().any(|value| names(value, own)),
        _ => false,
    }
}

/// The plugin's name in a network configuration.
pub(crate) const PLUGIN: &str = "weft-cni";
/// Endings of the files that container runtimes read.
const ENDINGS: [&[u8]; 3] = [b".conf", b".conflist", b".json"];
/// containerd refuses longer files.
const LENGTH_MAX: u64 = 2 << 20;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    const CALICO: &str = r#"{"name": "k8s-pod-network", "cniVersion": "0.3.1", "plugins": [{"type": "calico", "nodename": "weft-1"}]}"#;

    /// Returns the names of the files that come before weft's.
    fn earlier(directory: &Path) -> Vec<String> {
        let found = earlier_networks(&directory.join("10-weft.conflist")).unwrap();
        let name = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
        found.iter().map(name).collect()
    }

    #[test]
    fn files_that_a_runtime_finds_first_are_returned_in_its_order() {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in [
            ("10-flannel.conflist", CALICO),
            ("10-calico.conflist", CALICO),
            // Capital letters come before small ones.
            ("10-Weft.conflist", CALICO),
            // A beginning comes before the whole.
            ("10-weft.conf", CALICO),
            ("05-empty.json", ""),
            ("05-broken.conf", "{"),
            (".conf", CALICO),
            ("10-weft.conflist", CALICO),
            ("10-weft.json", CALICO),
            ("100-crio-bridge.conf", CALICO),
            ("99-loopback.conf", CALICO),
            ("10-calico.conflist.bak", CALICO),
            ("10-calico.CONF", CALICO),
            ("calico-kubeconfig", CALICO),
        ] {
            fs::write(directory.path().join(name), content).unwrap();
        }
        fs::create_dir(directory.path().join("00-multus.d.conf")).unwrap();
        symlink("/nowhere", directory.path().join("01-gone.conf")).unwrap();
        let expected = [
            ".conf",
            "01-gone.conf",
            "05-broken.conf",
            "05-empty.json",
            "10-Weft.conflist",
            "10-calico.conflist",
            "10-flannel.conflist",
            "10-weft.conf",
        ];
        assert_eq!(earlier(directory.path()), expected);
    }

    #[test]
    fn a_network_that_passes_pods_to_weft_may_come_first() {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in [
            (
                "00-delegates.conf",
                r#"{"type": "multus", "delegates": [{"name": "weft", "plugins": [{"type": "weft-cni"}]}]}"#,
            ),
            (
                "00-multus.conf",
                r#"{"type": "multus-shim", "clusterNetwork": "/host/etc/cni/net.d/10-weft.conflist"}"#,
            ),
        ] {
            fs::write(directory.path().join(name), content).unwrap();
        }
        assert_eq!(earlier(directory.path()), [""; 0]);
    }
}
