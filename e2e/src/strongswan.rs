//! Stock strongSwan on a node of a fabric, run by the files of `manifests/encryption` and with the
//! capabilities of their DaemonSet. It needs the kernel datapath.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use weft_fabric::fabric::Fabric;
use weft_fabric::management::set_ssl;
use weft_fabric::node::Node;
use weft_stream::PeerName;
use weft_stream::pki::{Directory, Existing, Period};

/// The container of the DaemonSet on a node. It ends when this value is dropped.
#[derive(Debug)]
pub struct Strongswan {
    script: Option<Child>,
    log: PathBuf,
}

impl Strongswan {
    /// The folder with the authorities and the certificates.
    pub const PKI: &str = "/run/weft/pki";

    /// Gives all nodes certificates with their addresses, and starts the script on each.
    ///
    /// # Errors
    /// If the kernel lacks IPsec, or a step fails.
    pub async fn on_all(fabric: &Fabric) -> Result<Vec<Strongswan>> {
        // The first key of a boot loads and tests ciphers, which takes seconds if it is emulated.
        let state = "src 192.0.2.1 dst 192.0.2.2 proto esp spi 256";
        let key = format!("aead 'rfc4106(gcm(aes))' 0x{:040} 128", 1);
        let warm = format!("ip xfrm state add {state} {key} && ip xfrm state flush");
        let mut all = Vec::new();
        for node in fabric.nodes() {
            node.run("sh", &["-c", &warm]).await?;
            Self::certify(node).await?;
            all.push(Strongswan::start(node)?);
        }
        Ok(all)
    }

    /// Starts the script on a node.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start(node: &Node) -> Result<Strongswan> {
        Strongswan::start_with(node, str::to_owned)
    }

    /// Starts the script with its own `/run` and the container's capabilities. `edit` gets each
    /// file.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start_with(node: &Node, edit: fn(&str) -> String) -> Result<Strongswan> {
        let folder = node.directory().join("encryption");
        fs::create_dir_all(&folder)?;
        let read = |name: &str| fs::read_to_string(Path::new(FILES).join(name));
        for name in ["run.sh", "strongswan.conf", "swanctl.conf"] {
            fs::write(folder.join(name), edit(&read(name)?))?;
        }
        let manifest: Value = serde_saphyr::from_str(&read("daemonset.yaml")?)?;
        let added = "/spec/template/spec/containers/0/securityContext/capabilities/add";
        let added = manifest.pointer(added).and_then(Value::as_array);
        let added = added
            .context("capabilities")?
            .iter()
            .filter_map(Value::as_str);
        let added = String::from_iter(added.map(|it| format!(",+{}", it.to_lowercase())));
        let enter = format!(
            "mount --bind /run/weft /mnt; mount -t tmpfs own /run; mkdir /run/weft; mount --bind /mnt /run/weft
            mount --bind -o ro /proc/sys /proc/sys
            exec setpriv --no-new-privs --bounding-set=-all{added} sh {}/run.sh",
            folder.display()
        );
        let log = fs::File::options()
            .append(true)
            .create(true)
            .open(Self::log_of(node))?;
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", &enter]);
        command.env("OVS_RUNDIR", node.directory());
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        Ok(Strongswan {
            script: Some(node.netns().run(|| command.spawn())??),
            log: Self::log_of(node),
        })
    }

    /// Gives a node a new certificate with its tunnel address.
    ///
    /// # Errors
    /// If the files cannot be written, or the switch refuses them.
    pub async fn certify(node: &Node) -> Result<()> {
        Self::certify_by(Self::PKI, node).await
    }

    /// Like [`Strongswan::certify`], with the CAs in this folder. Creates it if it is missing.
    ///
    /// # Errors
    /// See [`Strongswan::certify`].
    pub async fn certify_by(folder: &str, node: &Node) -> Result<()> {
        if !Path::new(folder).exists() {
            Directory::init(Path::new(folder), Period::days(30))?;
        }
        let (name, address) = (PeerName::new(node.name())?, Some(node.encapsulation()));
        let directory = Directory::open(Path::new(folder));
        let made = directory.node_at(&name, address, Period::days(30), Existing::Renew)?;
        set_ssl(node, &made.files, &[]).await
    }

    /// Returns the file with the output of all scripts that have run on a node.
    #[must_use]
    pub fn log_of(node: &Node) -> PathBuf {
        node.directory().join("charon.log")
    }

    fn pid(&self) -> Result<Pid> {
        let script = self.script.as_ref().context("the script has ended")?;
        Ok(Pid::from_raw(script.id().try_into()?))
    }

    /// Sends a signal to the script.
    ///
    /// # Errors
    /// If it has ended.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(self.pid()?, signal)?)
    }

    /// Ends the script, and waits for it.
    ///
    /// # Errors
    /// If it has ended before.
    pub fn stop(&mut self) -> Result<()> {
        self.signal(Signal::SIGCONT)?;
        self.signal(Signal::SIGTERM)?;
        self.script.take().context("a script")?.wait()?;
        Ok(())
    }

    /// Returns the process of `charon`, if that has written its ID.
    #[must_use]
    pub fn charon(&self) -> Option<Pid> {
        let file = format!("/proc/{}/root/run/charon.pid", self.pid().ok()?);
        Some(Pid::from_raw(
            fs::read_to_string(file).ok()?.trim().parse().ok()?,
        ))
    }

    /// Runs `swanctl` with these arguments, separated by spaces.
    ///
    /// # Errors
    /// If it fails.
    pub async fn swanctl(&self, words: &str) -> Result<()> {
        let socket = format!("/proc/{}/root/run/weft-encryption/charon.vici", self.pid()?);
        let mut swanctl = tokio::process::Command::new("/usr/sbin/swanctl");
        swanctl
            .args(words.split(' '))
            .arg(format!("--uri=unix://{socket}"));
        let output = swanctl.output().await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    /// Counts a text in the log.
    #[must_use]
    pub fn count(&self, text: &str) -> usize {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        log.matches(text).count()
    }
}

impl Drop for Strongswan {
    fn drop(&mut self) {
        // It may have been stopped before.
        let _ = self.stop();
    }
}

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/encryption");
