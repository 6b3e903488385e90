//! The version of this program, with a mark of its build. Builds of different commits can have the
//! same version number.

use std::fs::File;
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, Read as _};
use std::path::Path;

/// Returns a version such as `0.1.0+x86-64.5f3a9c01`. Returns only the number if the program cannot
/// read its own file.
pub(super) async fn of_program() -> String {
    let number = env!("CARGO_PKG_VERSION");
    let processor = std::env::consts::ARCH.replace('_', "-");
    match tokio::task::spawn_blocking(|| build(Path::new("/proc/self/exe"))).await {
        Ok(Ok(build)) => format!("{number}+{processor}.{build:08x}"),
        _ => number.to_owned(),
    }
}

/// Returns a hash of a program's length and first bytes. Those have the linker's build ID, and the
/// sizes of all segments.
fn build(program: &Path) -> io::Result<u64> {
    let (file, mut hasher, mut start) = (File::open(program)?, DefaultHasher::new(), Vec::new());
    hasher.write_u64(file.metadata()?.len());
    file.take(START).read_to_end(&mut start)?;
    hasher.write(&start);
    Ok(hasher.finish() >> 32)
}

/// Number of bytes that are hashed.
const START: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn programs_with_the_same_number_have_different_versions() {
        let [own, other] = ["/proc/self/exe", "/bin/sh"].map(|it| build(Path::new(it)).unwrap());
        assert_ne!(own, other);
        assert!(of_program().await.ends_with(&format!(".{own:08x}")));
    }
}
