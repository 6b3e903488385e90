//! The node's kernel settings, and a record of their original values.
//!
//! | setting | value | why |
//! | --- | --- | --- |
//! | `ip_forward`, IPv6 `all/forwarding` | 1 | the host forwards packets from pods to the outside, and from there to node ports |
//! | `all/send_redirects`, and that of `weft0` | 0 | packets may arrive from `weft0` and return there (the kernel sends redirects if either setting is 1; other interfaces keep theirs) |
//! | `weft0/rp_filter` | 2 | packets from clients arrive from `weft0` with their own address, which is not routed there |
//! | `weft0/src_valid_mark` | 1 | the same packets pass if another program sets `rp_filter` to 1: they have the mark that routes their answers to `weft0` |
//! | `weft0/accept_local` | 1, with networks of load balancers | replies come from the load balancer's address, which may be one of the node's |
//! | IPv6 `accept_ra` if it is 1 | 2 | a host that forwards ignores router advertisements at 1, and would lose its default route |
//! | `nf_conntrack_tcp_timeout_close_wait` if it is 60, the default | 3600 | as with kube-proxy, a half-closed connection keeps its translation while it waits for an answer |
//! | `nf_conntrack_tcp_be_liberal` | 1 | a node that holds an egress address again has missed a part of its connections, and firewalls would drop their packets as invalid |
//! | `nf_conntrack_max` if it is lower | 32,768 for each processor, at least 131,072 | as with kube-proxy; the kernel's default depends on the memory alone |
//! | `nf_conntrack_buckets` if it is lower | a quarter of that | look-ups stay short |
//!
//! The kernel deletes the default routes of interfaces with `accept_ra` 1 whenever forwarding is
//! switched on. So `accept_ra` is changed first and restored last.
//!
//! The original value of a setting is recorded before it is changed. The file is lost at the next
//! boot, like the changed values. Settings of `weft0` are not recorded, because they disappear with
//! the interface.
//!
//! Must not: restore a setting that this program did not change.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use ipnet::IpNet;

use crate::{
    Error,
    replace::{failed, remove, replace},
};

/// Original values, by path below `/proc/sys/net`.
type Record = BTreeMap<String, String>;

/// Enables forwarding, and records the original values.
pub(super) fn apply(record: &Path) -> Result<(), Error> {
    let mut before = read_record(record)?;
    let mut wanted = vec![("ipv4/conf/all/send_redirects".to_owned(), "0")];
    for interface in children("ipv6/conf")? {
        let accept_ra = format!("ipv6/conf/{interface}/accept_ra");
        if interface != "all" && read(&accept_ra)?.as_deref() == Some("1") {
            wanted.push((accept_ra, "2"));
        }
    }
    let families = [
        ("ipv4/conf", "ipv4/ip_forward"),
        ("ipv6/conf", "ipv6/conf/all/forwarding"),
    ];
    for (interfaces, forwarding) in families {
        let Some(value) = read(forwarding)? else {
            // A kernel without this family.
            continue;
        };
        if value == "0" {
            // The kernel copies the new value to every interface, and changes accept_redirects as
            // well.
            for interface in children(interfaces)? {
                note(&mut before, &format!("{interfaces}/{interface}/forwarding"))?;
            }
            note(&mut before, "ipv4/conf/all/accept_redirects")?;
        }
        wanted.push((forwarding.to_owned(), "1"));
    }
    let close_wait = "netfilter/nf_conntrack_tcp_timeout_close_wait";
    if read(close_wait)?.as_deref() == Some("60") {
        wanted.push((close_wait.to_owned(), "3600"));
    }
    wanted.push(("netfilter/nf_conntrack_tcp_be_liberal".to_owned(), "1"));
    let mut changes = Vec::new();
    for (path, value) in wanted {
        match read(&path)? {
            Some(found) if found != value => {
                before.entry(path.clone()).or_insert(found);
                changes.push((path, value));
            }
            _ => {}
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    write_record(record, &before)?;
    changes
        .iter()
        .try_for_each(|(path, value)| write(path, value))
}

/// Enlarges the kernel's table of connections, and records its original size. The table belongs to
/// the whole machine, so a node that is a container leaves it alone.
pub(super) fn size_connections(record: &Path) -> Result<(), Error> {
    // Not the processors that this process may use: it runs in a container.
    let statistics = fs::read_to_string("/proc/stat").unwrap_or_default();
    let mut before = read_record(record)?;
    for (path, least) in table_sizes(&statistics) {
        let is_lower = |found: &String| found.parse().is_ok_and(|found: usize| found < least);
        let is_writable = fs::metadata(full(path)).is_ok_and(|it| !it.permissions().readonly());
        if let Some(found) = read(path)?.filter(|found| is_writable && is_lower(found)) {
            before.entry(path.to_owned()).or_insert(found);
            write_record(record, &before)?;
            write(path, &least.to_string())?;
        }
    }
    Ok(())
}

/// Returns the least values of the table's settings, for the processors in `/proc/stat`.
fn table_sizes(statistics: &str) -> [(&'static str, usize); 2] {
    let is_processor = |line: &&str| line.starts_with("cpu") && !line.starts_with("cpu ");
    let processors = statistics.lines().filter(is_processor).count();
    let entries = processors.saturating_mul(32_768).max(131_072);
    [
        ("netfilter/nf_conntrack_max", entries),
        ("netfilter/nf_conntrack_buckets", entries / 4),
    ]
}

/// Applies the settings of the node's own interface, which must exist. `external_cidrs` are the
/// networks of load balancers.
pub(super) fn apply_to_interface(interface: &str, external_cidrs: &[IpNet]) -> Result<(), Error> {
    let accept_local = if external_cidrs.is_empty() { "0" } else { "1" };
    let settings = [
        ("accept_local", accept_local),
        ("rp_filter", "2"),
        ("src_valid_mark", "1"),
        ("send_redirects", "0"),
    ];
    for (setting, value) in settings {
        let path = format!("ipv4/conf/{interface}/{setting}");
        if read(&path)?.is_some_and(|found| found != value) {
            write(&path, value)?;
        }
    }
    Ok(())
}

/// Returns the interfaces that receive all multicast because of the set-up.
pub(super) fn listening_to_all(record: &Path) -> Result<Vec<String>, Error> {
    let keys = read_record(record)?.into_keys();
    let names = keys.filter_map(|key| Some(key.strip_prefix(ALL_MULTICAST)?.to_owned()));
    Ok(names.collect())
}

/// Adds an interface to those of [`listening_to_all`], or removes it.
pub(super) fn note_listening(record: &Path, interface: &str, is: bool) -> Result<(), Error> {
    let (mut before, key) = (read_record(record)?, format!("{ALL_MULTICAST}{interface}"));
    match is {
        true => before.insert(key, "0".to_owned()),
        false => before.remove(&key),
    };
    write_record(record, &before)
}

/// Start of the keys in the record for this flag of interfaces. No setting has such a path.
const ALL_MULTICAST: &str = "allmulticast/";

/// Restores the recorded values. Ignores interfaces that no longer exist.
pub(super) fn restore(record: &Path) -> Result<(), Error> {
    let before = read_record(record)?;
    // Settings for all interfaces first, because the kernel copies them to each interface.
    let (all, mut each): (Vec<_>, Vec<_>) = before
        .iter()
        .partition(|(path, _)| path.as_str() == "ipv4/ip_forward" || path.contains("/all/"));
    let forwarding_first = |path: &str| !path.contains("forward");
    let mut all = all;
    all.sort_by_key(|(path, _)| forwarding_first(path));
    each.sort_by_key(|(path, _)| path.ends_with("/accept_ra"));
    for (path, value) in all.into_iter().chain(each) {
        if read(path)?.is_some_and(|found| found != *value) {
            write(path, value)?;
        }
    }
    remove(record)
}

/// Adds a setting's current value to the record, unless that has an earlier one.
fn note(before: &mut Record, path: &str) -> Result<(), Error> {
    if let Some(value) = read(path)? {
        before.entry(path.to_owned()).or_insert(value);
    }
    Ok(())
}

fn full(path: &str) -> PathBuf {
    Path::new("/proc/sys/net").join(path)
}

/// Returns `None` if the kernel has no such setting.
fn read(path: &str) -> Result<Option<String>, Error> {
    match fs::read_to_string(full(path)) {
        Ok(text) => Ok(Some(text.trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(&full(path), error)),
    }
}

fn write(path: &str, value: &str) -> Result<(), Error> {
    let path = full(path);
    fs::write(&path, value).map_err(|source| Error::File {
        action: format!("{} = {value}", path.display()),
        source,
    })
}

/// Returns the names of all interfaces with settings, and `all` and `default`.
fn children(path: &str) -> Result<Vec<String>, Error> {
    let entries = match fs::read_dir(full(path)) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(failed(&full(path), error)),
    };
    let names = entries.filter_map(Result::ok);
    Ok(names
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect())
}

fn read_record(path: &Path) -> Result<Record, Error> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Record::new()),
        Err(error) => return Err(failed(path, error)),
    };
    serde_json::from_str(&text).map_err(|error| failed(path, io::Error::other(error)))
}

/// Writes the record in one step, so that it is never incomplete.
fn write_record(path: &Path, record: &Record) -> Result<(), Error> {
    let text = serde_json::to_string_pretty(record);
    let text = text.map_err(|error| failed(path, io::Error::other(error)))?;
    replace(path, text.as_bytes(), 0o644)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_connections_grows_with_the_processors() {
        for (processors, entries) in [(0, 131_072), (4, 131_072), (48, 1_572_864)] {
            let lines = (0..processors).map(|number| format!("cpu{number} 1 2 3\n"));
            let statistics = format!("cpu  1 2 3\n{}intr 7\n", String::from_iter(lines));
            let sizes = table_sizes(&statistics).map(|(_, size)| size);
            assert_eq!(sizes, [entries, entries / 4]);
        }
    }

    /// The first release wrote this. The interface no longer exists, so nothing is restored.
    #[test]
    fn a_stored_record_is_read_and_removed() {
        let folder = tempfile::tempdir().unwrap();
        let record = folder.path().join("host-settings.json");
        let text = "{\n  \"ipv4/conf/weft-gone/forwarding\": \"0\"\n}";
        fs::write(&record, text).unwrap();
        let expected = [("ipv4/conf/weft-gone/forwarding".to_owned(), "0".to_owned())];
        assert_eq!(read_record(&record).unwrap(), expected.into());
        restore(&record).unwrap();
        assert!(!record.exists());
    }
}
