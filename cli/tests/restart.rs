//! A replica with an API server that refuses it, as during an installation that is still
//! incomplete.

use std::{fs, process::Stdio, time::Duration};

use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::{process::Command, time::timeout};

#[tokio::test]
async fn a_replica_that_fails_to_start_tries_again_on_the_same_socket() -> anyhow::Result<()> {
    let (folder, server) = (
        tempfile::tempdir()?,
        TcpListener::bind("127.0.0.1:0").await?,
    );
    let kubeconfig = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": format!("http://{}", server.local_addr()?)}}],
    });
    fs::write(folder.path().join("kubeconfig"), kubeconfig.to_string())?;
    let mut replica = Command::new(env!("CARGO_BIN_EXE_weft"))
        .args([
            "run",
            "--kubernetes",
            "--replica=test",
            "--certificates=pki",
        ])
        .arg(format!(
            "--nb-listen=punix:{}/nb.sock",
            folder.path().display()
        ))
        .env_clear()
        .env("KUBECONFIG", "kubeconfig")
        .current_dir(&folder)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(replica.stderr.take().expect("a pipe")).lines();
    let mut log = String::new();
    while log.matches("restarting").count() < 2 {
        tokio::select! {
            client = server.accept() => drop(tokio::spawn(answer(client?.0))),
            line = timeout(Duration::from_secs(60), lines.next_line()) => match line?? {
                Some(line) if !line.contains("cannot read ConfigMap") => log.extend([&line, "\n"]),
                last => anyhow::bail!("{log}{last:?}"),
            },
        }
    }
    Ok(())
}

/// Serves ConfigMaps, and refuses every other request.
async fn answer(client: TcpStream) -> std::io::Result<u64> {
    let (mut client, mut request) = (BufReader::new(client), String::new());
    client.read_line(&mut request).await?;
    let data = json!({"clusterCIDRs": "10.128.0.0/14", "serviceCIDRs": "10.96.0.0/16"});
    let (code, body) = match request.contains("/configmaps/") {
        true => (200, json!({"metadata": {"name": "weft"}, "data": data})),
        false => (
            403,
            json!({"kind": "Status", "status": "Failure", "code": 403}),
        ),
    };
    let response = format!("HTTP/1.1 {code} \r\nConnection: close\r\n\r\n{body}");
    client.write_all(response.as_bytes()).await?;
    client.shutdown().await?;
    // Unread bytes would reset the connection.
    tokio::io::copy(&mut client, &mut tokio::io::sink()).await
}
