//! The record of a node's last set-up, from which the command `restore` repeats it after a boot.
//!
//! A new Job needs the cluster's admission webhooks, and these may need this node's network. So an
//! existing pod restores the host first.
//!
//! Invariant: `setup` and `restore` never run at the same time, so old settings replace no new
//! ones.

use std::{fs, io, path::Path};

use crate::{
    Error,
    host::INTERFACE,
    link::open_links,
    machine::within,
    replace::{failed, remove, replace},
};

/// Waits until no other set-up runs on the node with this root. The lock ends with the result.
pub(super) async fn lock(root: &Path) -> Result<fs::File, Error> {
    let lock = || {
        fs::create_dir_all(FOLDER)?;
        let folder = fs::File::open(FOLDER)?;
        folder.lock().map(|()| folder)
    };
    let lock = async move || lock().map_err(|error| failed(Path::new(FOLDER), error));
    within(Some(root), lock).await
}

/// Records the command line of a set-up.
pub(super) async fn remember(root: &Path, words: Vec<String>) -> Result<(), Error> {
    let text = serde_json::Value::from(words).to_string();
    let write = async move || replace(Path::new(RECORD), text.as_bytes(), 0o600);
    within(Some(root), write).await?;
    finish(root).await
}

/// Notes that a restoration has begun. It stays due until [`finish`], although `weft0` may exist.
pub(super) async fn begin(root: &Path) -> Result<(), Error> {
    within(Some(root), async || {
        replace(Path::new(UNFINISHED), b"", 0o600)
    })
    .await
}

pub(super) async fn finish(root: &Path) -> Result<(), Error> {
    within(Some(root), async || remove(Path::new(UNFINISHED))).await
}

/// Returns the recorded command line, if there is one and the host lacks its side of the network.
pub(super) async fn due(root: &Path) -> Result<Option<Vec<String>>, Error> {
    let links = open_links()?;
    let own = links.find(INTERFACE).await?.map(|link| link.index);
    let is_there = (links.addresses().await?.iter()).any(|it| Some(it.0) == own);
    let read = move || match fs::read(RECORD) {
        _ if is_there && !Path::new(UNFINISHED).exists() => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
    };
    let read = async move || read().map_err(|error| failed(Path::new(RECORD), error));
    within(Some(root), read).await
}

/// Removes the record, if it exists.
pub(super) async fn forget(root: &Path) -> Result<(), Error> {
    let remove_all = async || {
        let removed = remove(Path::new(RECORD)).and(remove(Path::new(UNFINISHED)));
        // Ignored: the directory may have other files.
        let _ = fs::remove_dir(FOLDER);
        removed
    };
    within(Some(root), remove_all).await
}

/// No container of Open vSwitch can write here, which matters because `restore` is privileged.
const FOLDER: &str = "/var/lib/weft";
pub(super) const RECORD: &str = "/var/lib/weft/setup.json";
const UNFINISHED: &str = "/var/lib/weft/restoring";
