//! Builds the static programs `weft` and `weft-cni`. Images, `make plugin` and releases share this
//! build, so each library is compiled once for all of them.
//!
//! Must not: select other packages for one program than for the other. Cargo would choose other
//! features for their libraries, and compile them again.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    cargo,
    process::{output, run},
};

/// Builds programs with a profile of Cargo.toml, and returns the folder that has them. `options` of
/// `cargo build` select the programs and their features.
pub(crate) fn build(
    root: &Path,
    target: &Path,
    profile: &str,
    options: &[&str],
) -> Result<PathBuf> {
    let rustc = output(Command::new("rustc").arg("-vV"))?;
    let host = rustc.lines().find_map(|line| line.strip_prefix("host: "));
    let host = host.context("rustc -vV does not print its host")?;
    let mut flags = env::var("RUSTFLAGS").unwrap_or_default();
    if profile == "release" && host == "x86_64-unknown-linux-gnu" {
        flags += &shrinking_flags(host)?;
    }
    let mut cargo = cargo::command();
    cargo.args("build --locked --package weft-cli --package weft-cni".split(' '));
    // With an explicit target, the flag does not apply to build scripts and procedural macros,
    // which cannot be static.
    cargo.args(["--profile", profile, "--target", host]);
    cargo.env(
        "RUSTFLAGS",
        format!("{flags} -C target-feature=+crt-static"),
    );
    cargo.env("CARGO_TARGET_DIR", target).current_dir(root);
    run(cargo.args(options))?;
    Ok(target.join(host).join(profile))
}

/// Returns the flags for a smaller program that this machine's linker and glibc support.
fn shrinking_flags(host: &str) -> Result<String> {
    let sysroot = output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let linker = Path::new(sysroot.trim()).join(format!("lib/rustlib/{host}/bin/gcc-ld/ld.lld"));
    // A distribution's Rust may link with GNU ld, which cannot merge equal functions.
    if !linker.exists() {
        return Ok(String::new());
    }
    let mut flags = " -C link-arg=-Wl,--icf=all".to_owned();
    if reads_packed_relocations(&output(Command::new("getconf").arg("GNU_LIBC_VERSION"))?) {
        flags += " -C link-arg=-Wl,-z,pack-relative-relocs";
    }
    Ok(flags)
}

/// Takes a text such as `glibc 2.36`. With an older one, such a program links but cannot start.
fn reads_packed_relocations(glibc: &str) -> bool {
    let numbers = glibc.trim().trim_start_matches("glibc ").split('.');
    Vec::from_iter(numbers.map_while(|it| it.parse::<u32>().ok())) >= vec![2, 36]
}

/// Copies a program without its symbols.
pub(crate) fn strip(program: &Path, copy: &Path) -> Result<()> {
    run(Command::new("strip").arg("-o").arg(copy).arg(program))
}

/// Fails if an optimised `weft` without symbols is too large.
pub(crate) fn check_size(weft: &Path) -> Result<()> {
    let metadata = fs::metadata(weft).with_context(|| weft.display().to_string())?;
    let length = metadata.len();
    ensure!(
        length <= SIZE_MAX,
        "weft has {length} bytes, above the limit of {SIZE_MAX}; cargo bloat lists the largest crates"
    );
    Ok(())
}

/// Size limit of `weft`, in bytes.
const SIZE_MAX: u64 = 42_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relocations_are_packed_from_glibc_2_36_on() {
        let versions = ["glibc 2.4", "glibc 2.35\n", "glibc 2.36\n", "glibc 3.0", ""];
        let found = versions.map(reads_packed_relocations);
        assert_eq!(found, [false, false, true, true, false]);
    }
}
