//! Folders that take long to build, and stay valid while their recipe is the same.
//!
//! A recipe is any text that changes whenever the result would. It is written last, so an
//! interrupted build is repeated.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

/// Like [`cached`], for a folder below `$XDG_CACHE_HOME/weft` that all clones of this user share.
/// Waits while another process builds it.
pub fn for_all_clones(
    name: &str,
    recipe: &str,
    build: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let caches = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let caches = caches.filter(|it| it.is_absolute());
    let caches = caches.or_else(|| Some(std::env::home_dir()?.join(".cache")));
    let parent = caches.context("set HOME or XDG_CACHE_HOME")?.join("weft");
    fs::create_dir_all(&parent).with_context(|| format!("creating {}", parent.display()))?;
    let lock = fs::File::create(parent.join(format!("{name}.lock")))?;
    lock.lock()?;
    cached(parent.join(name), recipe, build)
}

/// Returns `folder`. Unless it was built with this recipe, empties it and calls `build` first.
pub(crate) fn cached(
    folder: PathBuf,
    recipe: &str,
    build: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    if self::recipe(&folder).is_ok_and(|built| built == recipe) {
        return Ok(folder);
    }
    renew(&folder)?;
    build(&folder).with_context(|| format!("building {}", folder.display()))?;
    fs::write(folder.join(RECIPE), recipe)?;
    Ok(folder)
}

/// Returns the recipe that a folder was built with.
pub(crate) fn recipe(folder: &Path) -> Result<String> {
    Ok(fs::read_to_string(folder.join(RECIPE))?)
}

/// Replaces a folder with an empty one.
pub(crate) fn renew(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("removing {}", folder.display()))?;
    }
    fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))
}

const RECIPE: &str = "recipe";

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn a_folder_is_rebuilt_after_a_failure_and_for_another_recipe() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("part");
        let writes = |file: &'static str| move |to: &Path| Ok(fs::write(to.join(file), "")?);
        let has = |file: &str| folder.join(file).exists();
        cached(folder.clone(), "a", |_| bail!("interrupted")).unwrap_err();
        cached(folder.clone(), "a", writes("first")).unwrap();
        cached(folder.clone(), "a", writes("second")).unwrap();
        assert!(has("first") && !has("second"));
        cached(folder.clone(), "b", writes("third")).unwrap();
        assert!(has("third") && !has("first"));
    }
}
