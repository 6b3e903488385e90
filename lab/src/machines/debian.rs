//! The root file system of the guests, as Debian's packages leave it.
//!
//! Must not: configure a guest, so that a change of `lab/guest` needs no download.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::DEBIAN_MIRROR;
use crate::cache::cached;
use crate::program::{run, tell};

/// Name of the archive in the folder that [`fetch`] returns.
pub(super) const ARCHIVE: &str = "root.tar";

/// Returns a folder below `cache` with the root file system.
pub(super) fn fetch(cache: &Path) -> Result<PathBuf> {
    let mut options = vec![
        "--variant=minbase".to_owned(),
        format!("--include={}", PACKAGES.join(",")),
        "--dpkgopt=force-unsafe-io".to_owned(),
        format!("--setup-hook={SMALL_INITRD}"),
    ];
    options.extend(UNUSED.map(|folder| format!("--dpkgopt=path-exclude={folder}/*")));
    options.push("trixie".to_owned());
    cached(cache.join("debian"), &options.join("\n"), |folder| {
        tell("installing Debian for the guests");
        // Without a time limit, because the download depends on the line. apt has its own limits.
        let mut install = Command::new("mmdebstrap");
        install.args(&options).arg(folder.join(ARCHIVE));
        run(install.arg(DEBIAN_MIRROR)).map(drop)
    })
}

const PACKAGES: [&str; 4] = [
    "linux-image-amd64,initramfs-tools,zstd,systemd,systemd-sysv,udev,dbus,kmod,procps,apparmor",
    "containerd,runc,crun,openssh-server",
    "ifupdown,network-manager,firewalld",
    "iproute2,iptables,nftables,conntrack,ethtool,iputils-ping,tcpdump,curl",
];
const UNUSED: [&str; 6] = [
    "/usr/share/man",
    "/usr/share/doc",
    "/usr/share/locale",
    "/usr/lib/modules/*/kernel/sound",
    "/usr/lib/modules/*/kernel/drivers/gpu",
    "/usr/lib/modules/*/kernel/drivers/media",
];
/// Limits the initrd to the drivers of the disk. An emulated processor unpacks it at every boot.
const SMALL_INITRD: &str = r#"cd "$1"; mkdir -p etc/initramfs-tools/conf.d usr/share/initramfs-tools/modules.d; echo MODULES=list >etc/initramfs-tools/conf.d/lab; printf "%s\n" virtio_pci virtio_blk ext4 crc32c >usr/share/initramfs-tools/modules.d/lab"#;
