//! The disk that all guests start from: Debian, the files of `lab/guest`, a kubelet, and images.
//!
//! The guests' own containerd imports the images here, since an emulated one needs minutes.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::debian;
use super::kubernetes::Kubernetes;
use crate::cache::{self, cached};
use crate::program::{program, run, shell, tell};

/// An image of the container engine, and its name on the nodes.
#[derive(Clone, Debug)]
pub struct Image {
    /// Name and tag in the container engine, without a registry.
    pub local: String,
    /// A second, complete name on the nodes, if manifests use one.
    pub alias: Option<String>,
}

/// A folder with `disk`, `kernel`, `initrd`, and the `key` that logs in as root.
#[derive(Debug)]
pub(super) struct Disk {
    pub folder: PathBuf,
}

impl Disk {
    /// Builds the disk below `cache`, unless it is up to date.
    pub(super) fn build(cache: &Path, kubernetes: &Kubernetes, images: &[Image]) -> Result<Disk> {
        let debian = debian::fetch(cache)?;
        let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("guest");
        let checksums = "find . -type f -exec sha256sum {} + | sort";
        let recipe = [
            cache::recipe(&debian)?,
            cache::recipe(&kubernetes.folder)?,
            run(&mut shell(&files, checksums))?,
            versions(images)?,
            [INSTALL, IMPORT, PACK].concat(),
        ];
        let folder = cached(cache.join("disk"), &recipe.join("\n"), |folder| {
            tell("building the disk of the guests");
            let mut install = shell(folder, INSTALL);
            install.arg(debian.join(debian::ARCHIVE)).arg(&files);
            run(install.args([kubernetes.program("kubelet"), kubernetes.images()]))?;
            save(images, &folder.join("root/tmp/weft.tar"))?;
            let import = IMPORT.replace("IMAGES", &import_command(images, "/tmp/weft.tar"));
            run(shell(folder, IN_ROOT).arg(import))?;
            run(&mut shell(folder, PACK)).map(drop)
        })?;
        Ok(Disk { folder })
    }
}

/// Returns a line for each image, which changes with its content and its names.
pub(super) fn versions(images: &[Image]) -> Result<String> {
    let mut inspect = program("docker");
    inspect.args(["image", "inspect", "--format={{.Id}}"]);
    let ids = run(inspect.args(images.iter().map(|image| &image.local)))?;
    let mut lines = String::new();
    for (image, id) in images.iter().zip(ids.lines()) {
        writeln!(lines, "{image:?} {id}")?;
    }
    Ok(lines)
}

/// Writes images into an archive.
pub(super) fn save(images: &[Image], archive: &Path) -> Result<()> {
    let mut save = program("docker");
    save.args(["save", "--output"]).arg(archive);
    run(save.args(images.iter().map(|image| &image.local))).map(drop)
}

/// Returns the command with which a guest imports the archive of these images.
pub(super) fn import_command(images: &[Image], archive: &str) -> String {
    let tags = images.iter().filter_map(|Image { local, alias }| {
        let alias = alias.as_ref()?;
        Some(format!(
            " && ctr -n k8s.io images tag --force docker.io/library/{local} {alias}"
        ))
    });
    format!("ctr -n k8s.io images import {archive}") + &tags.collect::<String>()
}

/// Arguments: Debian's archive, `lab/guest`, the kubelet, the images of Kubernetes.
const INSTALL: &str = r#"
mkdir root; tar -xf "$1" -C root --numeric-owner
umask 022; cp -rT --remove-destination "$2" root; cp "$3" root/usr/bin; cp "$4" root/tmp/kubernetes.tar
ssh-keygen -q -t ed25519 -N '' -C weft-lab -f key
install -D -m 600 key.pub root/root/.ssh/authorized_keys
cd root
# Each guest gets its own name and ID. The marks spare it the services that follow an update.
rm -f etc/hostname var/lib/dbus/machine-id; : >etc/machine-id; touch etc/.updated var/.updated
for program in ovs-ofctl ovs-dpctl; do ln -s ovs-vsctl usr/local/bin/$program; done
chroot . usermod --shell /bin/sh root
chroot . systemctl -q enable systemd-networkd NetworkManager firewalld networking kubelet route-log
chroot . systemctl -q mask {apparmor,nftables,getty@,serial-getty@,systemd-logind,modprobe@}.service \
    {apt-daily,apt-daily-upgrade,dpkg-db-backup,fstrim}.timer"#;
/// Runs its argument in the root file system. No process and no mount outlives it.
const IN_ROOT: &str = r#"unshare --mount --net --pid --fork --kill-child sh -ec \
    'mount --bind root root; mount -t proc proc root/proc; exec chroot root sh -ec "$0"' "$1""#;
const IMPORT: &str = r#"
export PATH=/usr/sbin:/usr/bin
printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >/tmp/containerd.toml
containerd --config /tmp/containerd.toml 2>/tmp/containerd.log &
timeout 300 sh -c 'until ctr version; do sleep 1; done' >/dev/null 2>&1 || { cat /tmp/containerd.log; exit 1; }
ctr -n k8s.io images import /tmp/kubernetes.tar
# The configuration stays Debian's, so pause needs the name that containerd expects.
pause=$(ctr -n k8s.io images list -q | grep /pause: | tail -n 1)
expected=$(containerd config default | sed -n 's/^ *sandbox_image = "\(.*\)"/\1/p')
[ "$pause" = "$expected" ] || ctr -n k8s.io images tag "$pause" "$expected"
IMAGES || exit
kill $!; wait
rm -rf /tmp/* /run/containerd"#;
const PACK: &str = "
cp root/boot/vmlinuz-* kernel; cp root/boot/initrd.img-* initrd
mke2fs -q -t ext4 -E lazy_itable_init=0 -N 200000 -d root disk 12G
rm -rf --one-file-system root";
