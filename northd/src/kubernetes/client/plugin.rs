//! A client whose credentials come from a program that the kubeconfig names (`exec`).
//!
//! kube runs such a plugin on the runtime's thread, without a time limit, and never renews a
//! certificate from it. So this file runs it, and gives kube the result as fixed credentials.
//!
//! Must not: put the plugin's output into an error.

use std::io::IsTerminal as _;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, StatusCode};
use k8s_openapi::ByteString;
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use kube::config::{ExecConfig, ExecInteractiveMode};
use serde_json::{Value, json};
use tokio::{process::Command, sync::Mutex, time::timeout};
use tower::BoxError;

use super::transport;

/// Returns a client that runs the plugin before its first request, shortly before the credentials
/// expire, and after the server has refused them.
pub(super) fn client(config: &kube::Config, exec: &ExecConfig) -> kube::Client {
    let plugin = Arc::new(Plugin {
        config: config.clone(),
        exec: exec.clone(),
        current: Mutex::default(),
    });
    let send = move |request: Request<Body>| {
        let plugin = Arc::clone(&plugin);
        async move {
            let response = plugin.client().await?.send(request).await?;
            if response.status() == StatusCode::UNAUTHORIZED {
                plugin.current.lock().await.take();
            }
            Ok::<_, BoxError>(response)
        }
    };
    kube::Client::new(tower::service_fn(send), &config.default_namespace)
}

struct Plugin {
    config: kube::Config,
    exec: ExecConfig,
    /// A client, and when its credentials expire. Requests wait here while the plugin runs.
    current: Mutex<Option<(kube::Client, Timestamp)>>,
}

impl Plugin {
    async fn client(&self) -> Result<kube::Client, BoxError> {
        let mut current = self.current.lock().await;
        if let Some((client, expiry)) = &*current
            && expiry.duration_since(Timestamp::now()).as_secs() > MARGIN_SECONDS
        {
            return Ok(client.clone());
        }
        let program = self.exec.command.as_deref().unwrap_or_default();
        let status = self.run(program).await.map_err(|error| {
            format!("credential plugin {program:?}: {error}; check that kubectl works")
        })?;
        let text = |key| status.get(key).and_then(Value::as_str);
        let base64 = |key| Some(json!(ByteString(text(key)?.into())).as_str()?.to_owned());
        let mut config = self.config.clone();
        let user = &mut config.auth_info;
        (user.exec, user.token) = (None, text("token").map(Into::into));
        if let Some(key) = base64("clientKeyData") {
            user.client_certificate_data = base64("clientCertificateData");
            user.client_key_data = Some(key.into());
        }
        let client = transport::client(&config)?;
        let expiry = text("expirationTimestamp").and_then(|it| it.parse().ok());
        *current = Some((client.clone(), expiry.unwrap_or(Timestamp::MAX)));
        Ok(client)
    }

    /// Returns the `status` of the ExecCredential that the plugin prints.
    async fn run(&self, program: &str) -> Result<Value, BoxError> {
        let exec = &self.exec;
        let is_interactive = exec.interactive_mode != Some(ExecInteractiveMode::Never)
            && std::io::stdin().is_terminal();
        let spec = json!({"interactive": is_interactive, "cluster": exec.cluster});
        let info = json!({"apiVersion": exec.api_version, "kind": "ExecCredential", "spec": spec});
        let variables = exec.env.iter().flatten();
        let child = Command::new(program)
            .args(exec.args.iter().flatten())
            .envs(variables.filter_map(|it| it.get("name").zip(it.get("value"))))
            .env("KUBERNETES_EXEC_INFO", info.to_string())
            .stdin(if is_interactive {
                Stdio::inherit()
            } else {
                Stdio::null()
            })
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = timeout(RUN_MAX, child.wait_with_output()).await;
        let output = output.map_err(|_| format!("has not ended after {RUN_MAX:?}"))??;
        if !output.status.success() {
            return Err(output.status.to_string().into());
        }
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let status = printed.get("status").cloned();
        Ok(status.ok_or("has printed no ExecCredential")?)
    }
}

const RUN_MAX: Duration = Duration::from_secs(60);
/// Time before the expiry of credentials at which they are replaced.
const MARGIN_SECONDS: i64 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn plugin(script: &str) -> Plugin {
        let exec = json!({"command": "sh", "args": ["-c", script], "interactiveMode": "Never"});
        let mut config = kube::Config::new("https://127.0.0.1:1".parse().unwrap());
        config.root_cert = Some(Vec::new());
        Plugin {
            config,
            exec: serde_json::from_value(exec).unwrap(),
            current: Mutex::default(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn timers_continue_while_a_plugin_hangs() {
        let error = plugin("exec sleep 600").client().await.err().unwrap();
        assert!(error.to_string().contains("has not ended"), "{error}");
    }

    #[tokio::test]
    async fn a_plugin_runs_again_only_if_its_credentials_expire() {
        for (year, runs) in [(2001, 3), (2999, 1)] {
            let log = tempfile::NamedTempFile::new().unwrap();
            let expiry = format!("{year}-01-01T00:00:00Z");
            let printed = json!({"status": {"token": "t", "expirationTimestamp": expiry}});
            let plugin = plugin(&format!(
                "echo >>{}; echo '{printed}'",
                log.path().display()
            ));
            for _ in 0..3 {
                plugin.client().await.unwrap();
            }
            assert_eq!(std::fs::read(log.path()).unwrap().len(), runs);
        }
    }
}
