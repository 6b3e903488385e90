//! The record of all replicas, and the commands that read it together with the API server.

use std::fs;

use anyhow::{Result, ensure};

use super::policies::answer;
use super::shop;
use crate::cluster::{Cluster, eventually, folder};

pub(crate) fn a_preview_names_the_recorded_connection_that_a_policy_would_break(
    cluster: &Cluster,
) -> Result<()> {
    let (client, server) = shop::ends(cluster)?;
    let ends = [client, server].map(|it| format!("shop/{} ", it.pod));
    let is_the_line = |it: &str| it.starts_with(&ends[0]) && it.contains(&ends[1]);
    eventually(|| {
        answer(
            cluster,
            &client.pod,
            &[format!("{} 8080", server.pod_address)],
        )?;
        let lines = cluster.kubectl_weft("connections -n shop")?;
        let mut found = lines.lines().filter(|it| is_the_line(it));
        ensure!(found.any(|it| it.contains("tcp:8080")), "{lines}");
        Ok(())
    })?;

    let file = folder().join("preview.yaml");
    fs::write(&file, CLOSED)?;
    let preview = format!("preview -f {}", file.display());
    let preview = cluster.weft_plugin(&preview)?.output()?;
    let text = String::from_utf8_lossy(&preview.stdout);
    let breaks = |it: &str| is_the_line(it) && it.contains("NetworkPolicy shop/closed");
    ensure!(
        preview.status.code() == Some(1) && text.lines().any(breaks),
        "{preview:?}"
    );

    // Its status is that of a preview, and other cases leave connections that get no rule.
    let suggested = cluster.weft_plugin("suggest shop")?.output()?;
    let text = String::from_utf8_lossy(&suggested.stdout);
    ensure!(text.contains("{port: 8080}"), "{suggested:?}");
    fs::write(&file, &suggested.stdout)?;
    cluster.kubectl(&format!("apply --dry-run=server -f {}", file.display()))?;
    let policies = cluster.kubectl("get networkpolicies -n shop -o name")?;
    ensure!(policies.trim().is_empty(), "{policies}");
    Ok(())
}

const CLOSED: &str = "apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed, namespace: shop}
spec: {podSelector: {}}
";
