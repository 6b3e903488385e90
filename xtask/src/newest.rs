//! `cargo xtask newest`: checks weft with the newest Open vSwitch and OVN that Debian has.
//!
//! mmdebstrap installs them into a root below `target`. The packet cases run there, and OVN's
//! northbound schema is compared with the one that weft serves.

use std::{ffi::OsString, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use weft_ovsdb::DatabaseSchema;

use crate::{
    cases,
    debian::System,
    process::{output, run},
};

/// Runs both checks. Without a `suite`, uses the newest one that can be installed. `cases` are
/// names of cases or parts of names; empty means all.
pub(crate) fn check(root: &Path, suite: Option<&str>, cases: &[OsString]) -> Result<()> {
    let program = cases::build(root, "cases")?;
    let listed = cases::list(Command::new(&program).args(cases))?;
    ensure!(!listed.is_empty(), "no case has a name with {cases:?}");
    let mut setup = Command::new(root.join("xtask/setup.sh"));
    let packages = output(setup.args(["--packages", "fabric", "test"]))?;
    let system = System::install(root, suite, &packages.trim().replace(' ', ","))?;
    run(system.command().args(["ovs-vswitchd", "--version"]))?;
    let packets = run(system
        .command()
        .current_dir(root.join("e2e"))
        .arg(program)
        .args(cases));
    let text = fs::read_to_string(system.folder().join(SCHEMA)).context(SCHEMA)?;
    compare(
        &weft_schema::nb::database_schema(),
        &DatabaseSchema::parse(&text)?,
    )
    .and(packets)
}

/// Fails if OVN's schema differs from the served one, unless it is older.
fn compare(served: &DatabaseSchema, ovn: &DatabaseSchema) -> Result<()> {
    println!(
        "-- schema of OVN: {}, of weft: {}",
        ovn.version, served.version
    );
    let numbers = |schema: &DatabaseSchema| -> Result<Vec<u64>, _> {
        schema.version.split('.').map(str::parse).collect()
    };
    let mut changes = served.changes_in(ovn);
    if ovn.version != served.version {
        changes.push(format!("has version {}", ovn.version));
    }
    ensure!(
        changes.is_empty() || numbers(ovn)? < numbers(served)?,
        "OVN's northbound schema {}: update schema/src/nb",
        changes.join(", ")
    );
    Ok(())
}

const SCHEMA: &str = "usr/share/ovn/ovn-nb.ovsschema";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_that_differs_is_reported_unless_it_is_older() {
        let mut ovn = weft_schema::nb::database_schema();
        let mut served = ovn.clone();
        compare(&served, &ovn).unwrap();
        served.tables.remove("DNS");
        served.tables.get_mut("ACL").unwrap().columns.remove("tier");
        ovn.version = "7.100.0".to_owned();
        assert_eq!(
            compare(&served, &ovn).unwrap_err().to_string(),
            "OVN's northbound schema adds column ACL.tier, adds table DNS, has version 7.100.0: update schema/src/nb"
        );
        ovn.version = "7.9.0".to_owned();
        compare(&served, &ovn).unwrap();
    }
}
