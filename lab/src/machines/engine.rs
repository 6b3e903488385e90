//! The programs that run a guest: qemu, and User-Mode Linux.
//!
//! Either gives it one processor, its own copy of the disk, and `eth0` on the bridge. Either prints
//! the console, and boots the guest again when that resets itself.

use std::path::PathBuf;

use anyhow::Result;

use super::network;
use crate::program::on_one_processor;

/// The program that runs a guest.
#[derive(Debug)]
pub(super) enum Engine {
    /// qemu with Debian's kernel, and its options for the accelerator and the processor.
    Qemu(Vec<String>),
    /// This program of User-Mode Linux, which is a kernel without modules.
    UserMode(PathBuf),
}

impl Engine {
    /// Returns the command that runs the guest with this number. Its paths are relative to the
    /// folder of the cluster, because User-Mode Linux splits its command line at spaces.
    pub(super) fn command(&self, number: usize, kernel_line: &str) -> Result<Vec<String>> {
        let (tap, mac) = (network::tap(number), network::mac(number));
        let mut words = Vec::new();
        match self {
            Engine::Qemu(processor) => {
                words.extend(QEMU.split(' ').map(str::to_owned));
                words.extend_from_slice(processor);
                for (option, value) in [
                    ("-m", MEMORY.to_owned()),
                    ("-append", format!("{kernel_line} {LINE_IN_QEMU}")),
                    ("-netdev", format!("{TAP},ifname={tap}")),
                    ("-device", format!("{INTERFACE},mac={mac}")),
                ] {
                    words.extend([option.to_owned(), value]);
                }
            }
            Engine::UserMode(program) => {
                words.extend(["bash", "-c", THROUGH_PIPE, "bash"].map(str::to_owned));
                words.extend(on_one_processor(number)?);
                words.push(program.display().to_string());
                let line = format!(
                    "{kernel_line} {LINE_IN_USER_MODE} mem={MEMORY} umid=n{number}
                    ubd0=n{number}.changes,disk/disk vec0:transport=tap,gro=1,ifname={tap},mac={mac}"
                );
                words.extend(line.split_whitespace().map(str::to_owned));
            }
        }
        Ok(words)
    }
}

const MEMORY: &str = "1536M";
/// One processor, because emulated ones slow each other down.
const QEMU: &str = "qemu-system-x86_64 -no-user-config -nodefaults -machine q35 -display none -serial stdio -device virtio-rng-pci \
    -kernel disk/kernel -initrd disk/initrd -drive if=virtio,format=raw,snapshot=on,file=disk/disk";
const TAP: &str = "tap,id=lan,script=no,downscript=no";
const INTERFACE: &str = "virtio-net-pci,netdev=lan,romfile=";
/// The second line saves work of an emulated processor. Without random addresses, qemu reuses its
/// translations of a program. Without precise timers, Go programs cause far fewer interrupts.
const LINE_IN_QEMU: &str = "root=/dev/vda console=ttyS0 \
    nokaslr norandmaps highres=off preempt=none nowatchdog mitigations=off cryptomgr.notests tsc=reliable";
/// User-Mode Linux polls its console, which a file does not allow.
const THROUGH_PIPE: &str = r#""$@" 2>&1 | cat"#;
/// The last line keeps built-in drivers from creating interfaces.
const LINE_IN_USER_MODE: &str = "root=/dev/ubda init=/usr/local/sbin/user-mode-init
    seccomp=on con=null ssl=null ssl0=null,fd:1 console=ttyS0 uml_dir=pids highres=off
    fb_tunnels=none bonding.max_bonds=0 dummy.numdummies=0 ifb.numifbs=0";
