//! Builds `weft-cni`, the program that nodes run. It is static, because nodes have different
//! libraries, and small, because it starts with every pod.
//!
//! Must not: differ from the program in released images. Both come from `programs`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};

use crate::{cargo, programs};

/// Builds `target/plugin/weft-cni`. Fails if the program is too large or needs a library.
pub(crate) fn build(root: &Path) -> Result<PathBuf> {
    let options = ["--no-default-features", "--bin=weft-cni"];
    let built = programs::build(root, &cargo::target(root), "release", &options)?;
    let place = root.join("target/plugin/weft-cni");
    fs::create_dir_all(root.join("target/plugin"))?;
    programs::strip(&built.join("weft-cni"), &place)?;
    check(&place)?;
    Ok(place)
}

/// Fails if an optimised `weft-cni` without symbols is too large or needs a library.
pub(crate) fn check(place: &Path) -> Result<()> {
    let program = fs::read(place).with_context(|| place.display().to_string())?;
    if program.len() > SIZE_MAX {
        bail!(
            "weft-cni has {} bytes, above the limit of {SIZE_MAX}; cargo bloat lists the largest crates",
            program.len()
        );
    }
    if needs_a_loader(&program).context("weft-cni is not a 64-bit little-endian ELF file")? {
        bail!("weft-cni is not static: it has a program interpreter, which would load libraries");
    }
    println!("{}: {} bytes", place.display(), program.len());
    Ok(())
}

/// Returns whether an ELF file has a program header `PT_INTERP` (elf(5)). Returns `None` if it is
/// not a valid file.
fn needs_a_loader(program: &[u8]) -> Option<bool> {
    const PT_INTERP: u32 = 3;
    let short = |at: usize| {
        let bytes = program.get(at..at + 2)?;
        Some(usize::from(u16::from_le_bytes(bytes.try_into().ok()?)))
    };
    let (size, count) = (short(54)?, short(56)?);
    let first = u64::from_le_bytes(program.get(32..40)?.try_into().ok()?);
    let first = usize::try_from(first).ok()?;
    let mut kinds = (0..count).map(|number| {
        let at = first + number * size;
        let bytes = program.get(at..at + 4)?;
        Some(u32::from_le_bytes(bytes.try_into().ok()?))
    });
    kinds.try_fold(false, |found, kind| Some(found || kind? == PT_INTERP))
}

/// Size limit in bytes. A node with little memory reads the program from disk for every pod that
/// starts.
const SIZE_MAX: usize = 8_000_000;
