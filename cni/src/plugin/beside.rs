//! The plugin beside another pod network. It runs that network's plugins as a runtime would, and
//! [covers](crate::cover) the pod.
//!
//! Source: the Container Network Interface specification 1.1.0, section 3.

use std::env;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use serde_json::{Map, Value};
use tokio::io::AsyncWriteExt as _;

use super::command::{Attachment, Command};
use super::configuration::{Configuration, VALID_ATTACHMENTS};
use super::failure::{Code, Failure};
use crate::cover::network::Network;
use crate::cover::result::Outcome;
use crate::cover::{self, Pod};
use crate::link::open_links;
use crate::ovs::LocalOvsdb;
use crate::{Attach, Error};

/// Executes a command. `own` is weft's file among the network configurations.
pub(super) async fn run(
    command: &Command,
    configuration: &Configuration,
    own: &Path,
) -> Result<Option<Value>, Failure> {
    let failed = |error: Error| Failure::of(&error);
    let network = Network::beside(own).map_err(failed)?;
    let chain = Chain {
        network,
        configuration,
    };
    let previous = configuration.previous.clone().map(Value::Object);
    let ovsdb = &configuration.ovsdb;
    match command {
        Command::Add(attachment) => return chain.add(attachment).await.map(Some),
        Command::Del(_) => {
            // The veth ends first, so that the pod is never without its filters.
            let deleted = chain.del(previous.as_ref()).await;
            deleted.and(cover::collect(ovsdb).await.map_err(failed))?;
        }
        Command::Check(it) => {
            chain
                .each("CHECK", "disableCheck", previous.as_ref())
                .await?;
            let check = async {
                let outcome = Outcome::read(&previous.unwrap_or_default())?;
                cover::check(
                    &mut LocalOvsdb::new(ovsdb, configuration.timeout()),
                    &it.container,
                    &it.interface,
                    &outcome.veth(&open_links()?).await?,
                )
                .await
            };
            if it.is_first_of_pod() {
                check.await.map_err(failed)?;
            }
        }
        Command::Gc => {
            let collected = chain.each("GC", "disableGC", None).await;
            collected.and(cover::collect(ovsdb).await.map_err(failed))?;
        }
        // Not weft's own state: a node would not be ready while its switch restarts.
        Command::Status => chain.each("STATUS", "", None).await?,
        Command::Version => {}
    }
    Ok(None)
}

/// The plugins of the other network, for one command.
struct Chain<'a> {
    network: Network,
    configuration: &'a Configuration,
}

impl Chain<'_> {
    async fn add(&self, attachment: &Attachment) -> Result<Value, Failure> {
        let mut result = self.configuration.previous.clone().map(Value::Object);
        let added = async {
            for plugin in &self.network.plugins {
                result = Some(self.call("ADD", plugin, result.as_ref()).await?);
            }
            let port = attachment.port(self.configuration);
            let covered = self
                .cover(attachment, result.as_ref().unwrap_or(&Value::Null))
                .await;
            covered.map_err(|error| Failure::of_cover(&error, &attachment.owner(), &port))
        };
        let added = added.await;
        if added.is_err()
            && let Err(failure) = self.del(result.as_ref()).await
        {
            tracing::warn!(error = %failure, "not removed after a failed attachment");
        }
        // This also finds the port of a failed attachment.
        if let Err(error) = cover::collect(&self.configuration.ovsdb).await {
            tracing::warn!(error = %error.with_causes(), "ports of ended pods not removed");
        }
        added.map(|()| result.unwrap_or_default())
    }

    async fn cover(&self, attachment: &Attachment, result: &Value) -> Result<(), Error> {
        if !attachment.is_first_of_pod() {
            return Ok(());
        }
        let outcome = Outcome::read(result)?;
        let pod = Pod {
            veth: outcome.veth(&open_links()?).await?,
            report: outcome.report(&attachment.interface, SystemTime::now())?,
            is_running: false,
        };
        let attach = Attach {
            ovsdb: self.configuration.ovsdb.clone(),
            interface: attachment.interface.clone(),
            iface_id: attachment.port(self.configuration),
            uid: attachment.uid().to_owned(),
            sandbox: attachment.container.clone(),
            patience: self.configuration.timeout(),
            ..Attach::default()
        };
        cover::cover(&attach, &pod).await
    }

    /// Calls all plugins, the last one first, also after an error. Returns the first error.
    async fn del(&self, result: Option<&Value>) -> Result<(), Failure> {
        let mut outcome = Ok(());
        for plugin in self.network.plugins.iter().rev() {
            outcome = outcome.and(self.call("DEL", plugin, result).await.map(drop));
        }
        outcome
    }

    /// Calls all plugins, unless the network has set the key `unless`.
    async fn each(
        &self,
        command: &str,
        unless: &str,
        result: Option<&Value>,
    ) -> Result<(), Failure> {
        let is_on = self.network.keys.get(unless) != Some(&Value::Bool(true));
        for plugin in self.network.plugins.iter().filter(|_| is_on) {
            self.call(command, plugin, result).await?;
        }
        Ok(())
    }

    /// Runs one plugin with this process's environment. Returns its result, which only ADD has.
    async fn call(
        &self,
        command: &str,
        plugin: &Map<String, Value>,
        previous: Option<&Value>,
    ) -> Result<Value, Failure> {
        let name = plugin
            .get("type")
            .and_then(Value::as_str)
            .unwrap_or_default();
        let failed = |code, problem: &dyn std::fmt::Display| {
            let file = self.network.file.display();
            Failure::new(code, format!("plugin {name} of {file}: {problem}"))
        };
        let directories = env::var_os("CNI_PATH").unwrap_or_default();
        let mut programs = env::split_paths(&directories).map(|it| it.join(name));
        let missing = || failed(Code::Other, &format!("is not in {}", directories.display()));
        let mut program =
            tokio::process::Command::new(programs.find(|it| it.is_file()).ok_or_else(missing)?);
        program.env("CNI_COMMAND", command).kill_on_drop(true);
        program.stdin(Stdio::piped()).stdout(Stdio::piped());
        let input = self.input(plugin, previous).to_string();
        let run = async {
            let mut child = program.spawn()?;
            let stdin = child.stdin.take();
            let write = async move {
                if let Some(mut stdin) = stdin {
                    // A plugin that fails early does not read its input, and reports why.
                    let _ = stdin.write_all(input.as_bytes()).await;
                }
            };
            tokio::join!(write, child.wait_with_output()).1
        };
        let output = tokio::time::timeout(PATIENCE, run).await;
        let output = output.map_err(|_| failed(Code::TryAgain, &"has not ended in time"))?;
        let output = output.map_err(|error| failed(Code::Io, &error))?;
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let text = |key| answer.get(key).and_then(Value::as_str);
        match (output.status.success(), text("msg")) {
            (true, _) if command == "ADD" && !answer.is_object() => {
                Err(failed(Code::Decoding, &"has printed no result"))
            }
            (true, _) => Ok(answer),
            (false, None) => Err(failed(Code::Other, &output.status)),
            (false, Some(message)) => {
                let code = Code::numbered(answer.get("code").and_then(Value::as_u64));
                Err(failed(code, &message).with_details(text("details").unwrap_or_default()))
            }
        }
    }

    /// Returns the configuration for one plugin, in the version that the runtime has chosen.
    fn input(&self, plugin: &Map<String, Value>, previous: Option<&Value>) -> Value {
        let (mut input, given) = (plugin.clone(), &self.configuration.given);
        let capabilities = plugin.get("capabilities");
        let is_declared =
            |key: &str| capabilities.and_then(|it| it.get(key)?.as_bool()) == Some(true);
        let values = given.get("runtimeConfig").and_then(Value::as_object);
        let mut values = values.cloned().unwrap_or_default();
        values.retain(|key, _| is_declared(key));
        for (key, value) in [
            ("name", Some(self.network.name.clone().into())),
            (
                "cniVersion",
                Some(self.configuration.version.as_str().into()),
            ),
            ("prevResult", previous.cloned()),
            ("runtimeConfig", (!values.is_empty()).then(|| values.into())),
            (VALID_ATTACHMENTS, given.get(VALID_ATTACHMENTS).cloned()),
        ] {
            input.extend(value.map(|it| (key.to_owned(), it)));
        }
        input.into()
    }
}

/// Time limit for one plugin. The kubelet waits as long for a whole sandbox.
const PATIENCE: Duration = Duration::from_secs(240);
