//! Stands in for the functions that call weft's own crates, in a build without the feature
//! `libraries`.

use std::{ffi::OsString, path::Path};

use anyhow::{Result, bail};

pub(crate) fn check(_root: &Path, _suite: Option<&str>, _cases: &[OsString]) -> Result<()> {
    bail!(MISSING)
}

pub(crate) fn files(_root: &Path) -> Result<Vec<(&'static str, String)>> {
    bail!(MISSING)
}

const MISSING: &str = "this task needs weft's crates: run it with cargo xtask";
