//! Downloads the distribution's kernel with apt and unpacks it, without installing it.
//!
//! ```text
//! target/vm/PACKAGE_VERSION/boot/vmlinuz-RELEASE, lib/modules/RELEASE
//! ```
//!
//! The folder is named after the package and its version, so that each version is downloaded once.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

/// An unpacked kernel.
#[derive(Debug)]
pub(super) struct Kernel {
    /// Its release, as `uname -r` prints it.
    pub release: String,
    /// Path of the bootable image.
    pub image: PathBuf,
    /// Folder of its modules, indexed by depmod.
    pub modules: PathBuf,
}

impl Kernel {
    /// Files of these modules and their dependencies, in the order to load them. Modules that are
    /// built into the kernel have no file.
    pub(super) fn files_of(&self, names: &[&str]) -> Result<Vec<PathBuf>> {
        let read = |file: &str| {
            let path = self.modules.join(file);
            fs::read_to_string(&path).with_context(|| path.display().to_string())
        };
        let index = Index::parse(&read("modules.dep")?, &read("modules.builtin")?);
        let files = index.closure(names)?;
        Ok(files.iter().map(|file| self.modules.join(file)).collect())
    }
}

/// Returns the newest kernel that apt knows. Downloads it into `folder` unless it is there.
pub(super) fn fetch(root: &Path, folder: &Path) -> Result<Kernel> {
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let lock = fs::File::create(folder.join("lock"))?;
    lock.lock()?;
    let Candidate {
        package,
        version,
        parts,
    } = match candidate() {
        Ok(found) => found,
        // Package lists may be missing, as in most container images.
        Err(_) => refresh_lists(root).and_then(|()| candidate())?,
    };
    let unpacked = folder.join(format!("{package}_{}", version.replace(':', "%3a")));
    if !unpacked.is_dir() {
        println!("-- fetching {package} {version}");
        let partial = folder.join("partial");
        if partial.exists() {
            fs::remove_dir_all(&partial).with_context(|| partial.display().to_string())?;
        }
        fs::create_dir_all(&partial).with_context(|| partial.display().to_string())?;
        // Outdated package lists may name a version that the server no longer has.
        if download(&parts, &partial).is_err() {
            refresh_lists(root)?;
            download(&candidate()?.parts, &partial)?;
        }
        unpack(&partial)?;
        fs::rename(partial.join("root"), &unpacked)?;
        fs::remove_dir_all(&partial)?;
    }
    find(&unpacked)
}

/// The kernel that the distribution's meta-package depends on.
struct Candidate {
    package: String,
    version: String,
    /// All packages with its image or modules.
    parts: Vec<String>,
}

fn candidate() -> Result<Candidate> {
    let show =
        |name: &str| output(Command::new("apt-cache").args(["show", "--no-all-versions", name]));
    let mut known = META_PACKAGES
        .iter()
        .filter_map(|name| Some(parts_in(&show(name).ok()?)));
    let mut parts = known.find(|parts| !parts.is_empty()).unwrap_or_default();
    let package = parts
        .iter()
        .find(|name| name.starts_with("linux-image-"))
        .cloned();
    let package = package.with_context(|| {
        format!("apt knows none of {META_PACKAGES:?}; this task needs Debian or Ubuntu")
    })?;
    let shown = show(&package)?;
    parts.extend(parts_in(&shown));
    let version =
        field(&shown, "Version").with_context(|| format!("package {package} has no version"))?;
    Ok(Candidate {
        version: version.to_owned(),
        package,
        parts,
    })
}

/// The dependencies of a package that contain a kernel or its modules.
fn parts_in(shown: &str) -> Vec<String> {
    let all = field(shown, "Depends").unwrap_or_default().split(',');
    let names = all.filter_map(|one| one.split_whitespace().next());
    let is_part =
        |name: &&str| name.starts_with("linux-image-") || name.starts_with("linux-modules-");
    names.filter(is_part).map(str::to_owned).collect()
}

/// Returns a field of a package, from the output of `apt-cache show`.
pub(super) fn field<'a>(shown: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = shown.lines().filter_map(|line| line.split_once(": "));
    fields.find_map(|(found, value)| (found == name).then_some(value.trim()))
}

fn refresh_lists(root: &Path) -> Result<()> {
    println!("-- refreshing apt's package lists");
    output(Command::new(root.join("xtask/as-root.sh")).args(["apt-get", "-q", "update"])).map(drop)
}

fn download(packages: &[String], into: &Path) -> Result<()> {
    output(
        Command::new("apt-get")
            .args(["-q", "download"])
            .args(packages)
            .current_dir(into),
    )
    .map(drop)
}

/// Unpacks the packages in a folder into the subfolder `root`.
fn unpack(folder: &Path) -> Result<()> {
    let root = folder.join("root");
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            output(
                Command::new("dpkg-deb")
                    .arg("--extract")
                    .args([&path, &root]),
            )?;
        }
    }
    // Newer packages have their modules below usr.
    if !root.join("lib").exists() {
        std::os::unix::fs::symlink("usr/lib", root.join("lib"))?;
    }
    let release = release(&root)?;
    output(
        Command::new("depmod")
            .arg("--basedir")
            .args([root.as_path(), Path::new(&release)]),
    )
    .map(drop)
}

fn find(root: &Path) -> Result<Kernel> {
    let release = release(root)?;
    Ok(Kernel {
        image: root.join(format!("boot/vmlinuz-{release}")),
        modules: root.join("lib/modules").join(&release),
        release,
    })
}

fn release(root: &Path) -> Result<String> {
    let modules = root.join("lib/modules");
    let mut entries = fs::read_dir(&modules).with_context(|| modules.display().to_string())?;
    let entry = entries
        .next()
        .with_context(|| format!("{} is empty", modules.display()))??;
    Ok(entry.file_name().to_string_lossy().into_owned())
}

/// Runs a tool of the distribution, and returns its output. Prints nothing unless it fails.
pub(super) fn output(command: &mut Command) -> Result<String> {
    let shown = format!("{command:?}");
    let output = command.output().with_context(|| {
        format!(
            "could not start {shown}; this task needs Debian or Ubuntu, because it uses their kernel packages"
        )
    })?;
    if !output.status.success() {
        bail!(
            "{shown} ended with {}:\n{}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The kernel's modules and their dependencies: `modules.dep(5)`.
struct Index {
    /// For each name, the module's file and the files of its dependencies. The last dependency must
    /// be loaded first.
    modules: BTreeMap<String, (String, Vec<String>)>,
    builtin: BTreeSet<String>,
}

impl Index {
    fn parse(dependencies: &str, builtin: &str) -> Index {
        let modules = dependencies.lines().filter_map(|line| {
            let (file, needs) = line.split_once(':')?;
            let needs = needs.split_whitespace().map(str::to_owned).collect();
            Some((name_of(file), (file.to_owned(), needs)))
        });
        Index {
            modules: modules.collect(),
            builtin: builtin.lines().map(name_of).collect(),
        }
    }

    fn closure(&self, names: &[&str]) -> Result<Vec<String>> {
        let mut files: Vec<String> = Vec::new();
        for &name in names {
            if self.builtin.contains(name) {
                continue;
            }
            let (file, needs) = self
                .modules
                .get(name)
                .with_context(|| format!("the kernel has no module {name}"))?;
            for file in needs.iter().rev().chain([file]) {
                if !files.contains(file) {
                    files.push(file.clone());
                }
            }
        }
        Ok(files)
    }
}

/// Name of a module: `9p` for `kernel/fs/9p/9p.ko.xz`. Dashes become underscores.
fn name_of(file: &str) -> String {
    let name = file.rsplit('/').next().unwrap_or(file);
    name.split(".ko").next().unwrap_or(name).replace('-', "_")
}

/// The packages of Debian and Ubuntu that depend on their current kernels.
const META_PACKAGES: [&str; 2] = ["linux-image-amd64", "linux-image-generic"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_is_a_dependency_of_the_meta_package() {
        let shown = "Package: linux-image-amd64\nDepends: initramfs-tools | dracut, linux-image-6.1.0-1-amd64 (= 6.1.2-1)\nVersion: 6.1.2-1\n";
        assert_eq!(parts_in(shown), ["linux-image-6.1.0-1-amd64"]);
        let of_ubuntu =
            "Depends: kmod, linux-base (>= 4.5), linux-modules-6.8.0-1-generic, linux-firmware\n";
        assert_eq!(parts_in(of_ubuntu), ["linux-modules-6.8.0-1-generic"]);
        assert_eq!(field(shown, "Version"), Some("6.1.2-1"));
        assert_eq!(parts_in("Package: linux-image-amd64\n"), [""; 0]);
    }

    #[test]
    fn each_module_is_loaded_once_and_after_its_dependencies() {
        let index = Index::parse(
            "kernel/a.ko:\nkernel/b.ko: kernel/a.ko\nkernel/net/c-d.ko.xz: kernel/b.ko kernel/a.ko\n",
            "kernel/e.ko\n",
        );
        let closure = index.closure(&["c_d", "b", "e"]).expect("all are known");
        assert_eq!(
            closure,
            ["kernel/a.ko", "kernel/b.ko", "kernel/net/c-d.ko.xz"]
        );
        let error = index.closure(&["f"]).expect_err("is unknown").to_string();
        assert!(error.contains("no module f"), "{error}");
    }
}
