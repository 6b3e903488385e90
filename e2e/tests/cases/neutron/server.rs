//! Neutron's API server and its maintenance worker, and a client of the API.
//!
//! `xtask/setup.sh neutron` installs them into a virtual environment of Python. Their configuration
//! is in `e2e/tests/neutron`.
//!
//! Must not: use a file outside the sandbox, except those of the installation.

use std::{env, fs, os::unix::fs::symlink, path::PathBuf, process::Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::process::Command;
use weft_cni::netns::Netns;
use weft_fabric::patience::scaled;

use crate::cases::{inspect::eventually, lab::PATIENCE};

/// Variable with the folder of the installation.
const NEUTRON: &str = "WEFT_NEUTRON";

/// A running Neutron. It ends with the sandbox.
pub(super) struct Neutron {
    installation: PathBuf,
}

impl Neutron {
    /// Starts it with an empty database. The first request waits until it is ready.
    pub(super) async fn start() -> Result<Neutron> {
        let installation = env::var_os(NEUTRON).context("run make e2e-neutron")?;
        let neutron = Neutron {
            installation: installation.into(),
        };
        fs::create_dir_all(FOLDER)?;
        for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/neutron"))? {
            let file = file?;
            fs::copy(file.path(), PathBuf::from(FOLDER).join(file.file_name()))?;
        }
        let pipeline = neutron.installation.join("etc/neutron/api-paste.ini");
        symlink(pipeline, format!("{FOLDER}/api-paste.ini"))?;
        let mut create = neutron.command("python")?;
        let created = create.arg("create_database.py").status().await?;
        ensure!(created.success(), "{created}: {}", neutron.log());
        let mut maintenance = neutron.command("neutron-ovn-maintenance-worker")?;
        maintenance.arg("--config-file=neutron.conf");
        maintenance.spawn()?;
        neutron.command("gunicorn")?.spawn()?;
        eventually(async || Ok(fs::metadata(format!("{FOLDER}/api.sock"))?)).await?;
        Ok(neutron)
    }

    /// Starts the metadata agent of a node, with further settings.
    pub(super) fn start_agent(&self, node: &Netns, settings: &str) -> Result<()> {
        fs::write(format!("{FOLDER}/node.conf"), settings)?;
        let mut agent = self.command("neutron-ovn-metadata-agent")?.into_std();
        agent.args(["agent", "node"].map(|it| format!("--config-file={FOLDER}/{it}.conf")));
        // It starts its privileged helper by name.
        agent.env(
            "PATH",
            format!("{}/bin:{}", self.installation.display(), env::var("PATH")?),
        );
        node.run(|| agent.spawn())??;
        Ok(())
    }

    /// Waits until it has read the southbound view once, some seconds after its start. That fails
    /// if a gateway is half created, which SQLite without transactions lets it see.
    pub(super) async fn await_synchronization(&self) -> Result<()> {
        eventually(async || {
            let is_done = self.log().contains("Southbound DB sync process completed");
            ensure!(is_done, "Neutron has not read the southbound view");
            Ok(())
        })
        .await
    }

    /// Creates an object in a collection, such as `ports`. Returns the object.
    pub(super) async fn create(&self, collection: &str, fields: Value) -> Result<Value> {
        let kind = singular(collection);
        let body = json!({&kind: fields});
        Ok(self.request("POST", collection, Some(body)).await?[kind].take())
    }

    /// Creates a network with the subnet `PREFIX.0/24`. Its ports get addresses below 100.
    pub(super) async fn create_network(&self, prefix: &str) -> Result<Value> {
        let network = self.create("networks", json!({})).await?;
        let subnet = json!({
            "network_id": network["id"], "ip_version": 4, "cidr": format!("{prefix}.0/24"),
            "allocation_pools": [{"start": format!("{prefix}.2"), "end": format!("{prefix}.99")}],
        });
        self.create("subnets", subnet).await?;
        Ok(network)
    }

    /// Changes fields of an object.
    pub(super) async fn update(&self, collection: &str, of: &Value, fields: Value) -> Result<()> {
        let body = json!({singular(collection): fields});
        let path = path(collection, of);
        self.request("PUT", &path, Some(body)).await.map(drop)
    }

    /// Returns the current state of an object.
    pub(super) async fn read(&self, collection: &str, of: &Value) -> Result<Value> {
        let mut reply = self.request("GET", &path(collection, of), None).await?;
        Ok(reply[singular(collection)].take())
    }

    pub(super) async fn list(&self, collection: &str) -> Result<Vec<Value>> {
        let mut reply = self.request("GET", collection, None).await?;
        Ok(serde_json::from_value(reply[collection].take())?)
    }

    pub(super) async fn delete(&self, collection: &str, of: &Value) -> Result<()> {
        let path = path(collection, of);
        self.request("DELETE", &path, None).await.map(drop)
    }

    /// Deletes a port whose interface is gone. Neutron shows the port as down before it has noted
    /// that revision for OVN. A deletion in between fails a foreign key of its own database.
    pub(super) async fn delete_unplugged(&self, port: &Value) -> Result<()> {
        eventually(async || {
            let port = self.read("ports", port).await?;
            let (id, revision) = (port["id"].as_str(), &port["revision_number"]);
            let noted = format!("{} (type: ports) to {revision}", id.context("no ID")?);
            let is_done = port["status"] == "DOWN" && self.log().contains(&noted);
            ensure!(is_done, "Neutron still updates {port}");
            Ok(())
        })
        .await?;
        self.delete("ports", port).await
    }

    /// Sends a request for a path below `/v2.0/`. Returns `null` for an empty reply.
    pub(super) async fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value> {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--fail-with-body"])
            .args(["--noproxy", "*", "--request", method])
            .args(["--unix-socket", &format!("{FOLDER}/api.sock")])
            .args(["--max-time", &scaled(4 * PATIENCE).as_secs().to_string()])
            .args(["--header", "Content-Type: application/json"])
            // Only a service, as Nova is, may write the binding of a port.
            .args(["--header", "X-Roles: admin,service"])
            .args(body.iter().flat_map(|it| ["--data".into(), it.to_string()]))
            .arg(format!("http://localhost/v2.0/{path}"));
        let output = curl.output().await.context("curl")?;
        let [reply, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        ensure!(output.status.success(), "{method} {path}: {error}{reply}");
        match reply.is_empty() {
            true => Ok(Value::Null),
            false => Ok(serde_json::from_str(&reply)?),
        }
    }

    /// Returns what all processes have logged.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(format!("{FOLDER}/log")).unwrap_or_default()
    }

    fn command(&self, program: &str) -> Result<Command> {
        let mut options = fs::File::options();
        let log = options.append(true).create(true);
        let log = log.open(format!("{FOLDER}/log"))?;
        let mut command = Command::new(self.installation.join("bin").join(program));
        let folders = ["HOME", "TMPDIR", "PYTHONPATH", "OS_NEUTRON_CONFIG_DIR"];
        command
            .current_dir(FOLDER)
            .envs(folders.map(|variable| (variable, FOLDER)))
            .env("OS_NEUTRON_CONFIG_FILES", "neutron.conf")
            // Neutron counts the workers only of uWSGI and mod_wsgi by itself.
            .env("ASGI_WORKERS", "1")
            .env("PYTHONWARNINGS", "ignore")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        Ok(command)
    }
}

/// Returns the path of an object.
pub(super) fn path(collection: &str, of: &Value) -> String {
    format!("{collection}/{}", of["id"].as_str().unwrap_or_default())
}

/// Returns the key of one object of a collection: `security_group` for `security-groups`.
fn singular(collection: &str) -> String {
    let last = collection.rsplit('/').next().unwrap_or(collection);
    let last = last.replace('-', "_").replace("policies", "policy");
    last.trim_end_matches('s').to_owned()
}

const FOLDER: &str = "/run/weft/neutron";
