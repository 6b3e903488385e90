//! The Debian package: `weft`, the plugin of kubectl, completion and examples.
//!
//! Open vSwitch is only suggested: its package starts daemons, and only the demo needs it.
//!
//! Must not: install a service, or run a script at installation.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

use anyhow::Result;

use super::{REPOSITORY, VERSION};
use crate::{
    notices,
    process::{output, run},
};

/// Writes the package into `folder`. `stage` is a temporary folder with the program `weft` and
/// the notices.
pub(super) fn package(root: &Path, stage: &Path, architecture: &str, folder: &Path) -> Result<()> {
    let tree = stage.join("debian");
    let place = |path: &str| {
        let path = tree.join(path);
        fs::create_dir_all(path.parent().unwrap_or(&tree)).map(|()| path)
    };
    let weft = stage.join("weft");
    let kibibytes = fs::copy(&weft, place("usr/bin/weft")?)?.div_ceil(1024);
    for name in ["usr/bin/kubectl-weft", "usr/bin/kubectl_complete-weft"] {
        symlink("weft", place(name)?)?;
    }
    for (shell, path) in [
        ("bash", "usr/share/bash-completion/completions/weft"),
        ("fish", "usr/share/fish/vendor_completions.d/weft.fish"),
        ("zsh", "usr/share/zsh/vendor-completions/_weft"),
    ] {
        fs::write(
            place(path)?,
            output(Command::new(&weft).args(["completion", shell]))?,
        )?;
    }
    let licences = notices::FILES.map(|name| fs::read_to_string(stage.join(name)));
    let licences = Result::<Vec<_>, _>::from_iter(licences)?;
    fs::write(place("usr/share/doc/weft/copyright")?, licences.join("\n"))?;
    run(Command::new("cp")
        .arg("-r")
        .arg(root.join("examples"))
        .arg(place("usr/share/weft/examples")?))?;
    // For dpkg, 1.0.0~rc.1 is older than 1.0.0, and 1.0.0-rc.1 is newer.
    let version = VERSION.replace('-', "~");
    let control = format!(
        "Package: weft
Version: {version}
Architecture: {architecture}
Maintainer: The weft authors <weft-net@users.noreply.github.com>
Installed-Size: {kibibytes}
Suggests: openvswitch-switch, iproute2, iputils-ping
Section: net
Priority: optional
Homepage: {REPOSITORY}
Description: virtual network for Kubernetes without an agent on the nodes
 The controller, the commands that inspect it, and its plugin for kubectl.
 \"weft demo\" runs a small network on one machine and needs Open vSwitch.
"
    );
    fs::write(place("DEBIAN/control")?, control)?;
    run(Command::new("chmod")
        .args(["-R", "u+w,go=rX,g-s"])
        .arg(&tree))?;
    let file = folder.join(format!("weft_{VERSION}_{architecture}.deb"));
    run(Command::new("dpkg-deb")
        .args(["--root-owner-group", "-Zgzip", "-z6", "--build"])
        .args([tree, file]))
}
