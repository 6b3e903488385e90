//! Where a pod on the host's network looks for the API server, and `weft find-api-server`.
//!
//! The `kubernetes` Service may not work before weft does, so its address comes last. A wrong
//! address is harmless: the client sends nothing to a server without a certificate of the cluster.

use std::fs::{self, Permissions};
use std::net::{AddrParseError, IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context as _, Result};
use clap::Args;
use weft_northd::internal::api_servers_of_kubelet;
use weft_operator::configuration::is_api_server;

/// Options of `weft find-api-server`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft find-api-server /dev/stdout         on a node, as root")]
pub(crate) struct Find {
    /// File to write, with one URL in each line; empty if there is none
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Folder with the node's etc and var/lib
    #[arg(long, value_name = "DIR", default_value = "/")]
    root: PathBuf,
}

/// `weft find-api-server`. Finding none is no error, because there are other places to look.
pub(crate) fn find(arguments: &Find) -> Result<()> {
    let (urls, file) = (api_servers_of_kubelet(&arguments.root), &arguments.file);
    tracing::info!(?urls, "API servers in the kubelet's kubeconfig");
    let lines: String = urls.into_iter().map(|url| url + "\n").collect();
    let is_new = !file.exists();
    fs::write(file, lines)
        .and_then(|()| match is_new {
            // Another user reads it, whatever the umask of this one is.
            true => fs::set_permissions(file, Permissions::from_mode(0o644)),
            false => Ok(()),
        })
        .with_context(|| format!("{}: choose a file that can be written", file.display()))
}

/// The value of `--host-ip`. It is empty on a node that a cloud provider has not initialized yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostIp(Option<IpAddr>);

impl FromStr for HostIp {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let address = (!text.is_empty()).then(|| text.parse());
        address.transpose().map(Self)
    }
}

/// Returns the URLs to try, separated by commas, from the values of `--api-server`, `--host-ip` and
/// `--api-servers-from`. `None` without any of them: KUBECONFIG or the pod's environment applies.
pub(crate) fn urls(
    given: Option<&str>,
    host_ip: Option<HostIp>,
    file: Option<&Path>,
) -> Option<String> {
    let searches = host_ip.is_some() || file.is_some();
    // If `--api-server` is invalid, an Event on the ConfigMap reports it. That needs an API server.
    if let Some(url) = given.filter(|url| is_api_server(url) || !searches && !url.is_empty()) {
        return Some(url.to_owned());
    }
    searches.then(|| {
        let named = file.and_then(|file| fs::read_to_string(file).ok());
        let variable = |name| std::env::var(name).ok();
        let service = variable("KUBERNETES_SERVICE_HOST").zip(variable("KUBERNETES_SERVICE_PORT"));
        let own = host_ip.and_then(|HostIp(address)| address);
        candidates(own, &named.unwrap_or_default(), service).join(",")
    })
}

/// `named` has a URL in each line. `service` is the host and the port in the pod's environment.
fn candidates(own: Option<IpAddr>, named: &str, service: Option<(String, String)>) -> Vec<String> {
    let url = |address: IpAddr, port| format!("https://{}", SocketAddr::new(address, port));
    let local = LOCAL_PORTS.map(|port| url(Ipv4Addr::LOCALHOST.into(), port));
    let service = service.map(|(host, port)| match host.contains(':') {
        true => format!("https://[{host}]:{port}"),
        false => format!("https://{host}:{port}"),
    });
    let own = own.map(|address| url(address, PORT)).into_iter();
    let all = own.chain(named.lines().map(str::to_owned)).chain(local);
    let mut urls = Vec::new();
    for url in all.chain(service).filter(|url| is_api_server(url)) {
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    urls
}

/// The usual port of an API server.
const PORT: u16 = 6443;
/// Ports on the loopback address: of the API server itself or RKE2's proxy, of the proxies of k3s
/// and Talos (KubePrism), and of MicroK8s.
const LOCAL_PORTS: [u16; 4] = [PORT, 6444, 7445, 16443];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_node_comes_first_then_the_kubelet_and_local_proxies_and_last_the_service() {
        let own = "2001:db8::5".parse().ok();
        let named = "https://api.example\nnonsense\nhttps://127.0.0.1:7445\n";
        let service = ("fd00::1".to_owned(), "443".to_owned());
        let expected = [
            "https://[2001:db8::5]:6443",
            "https://api.example",
            "https://127.0.0.1:7445",
            "https://127.0.0.1:6443",
            "https://127.0.0.1:6444",
            "https://127.0.0.1:16443",
            "https://[fd00::1]:443",
        ];
        assert_eq!(candidates(own, named, Some(service)), expected);
    }

    #[test]
    fn a_valid_setting_is_the_only_address_and_a_node_needs_no_address() {
        let (given, without_address) = ("https://192.0.2.1", "".parse().ok());
        let found = urls(Some(given), without_address, None);
        assert_eq!(found.as_deref(), Some(given));
        for given in [None, Some(""), Some("192.0.2.1")] {
            let found = urls(given, without_address, None).unwrap();
            assert!(found.starts_with("https://127.0.0.1:6443,"), "{found}");
        }
        assert_eq!(urls(Some(""), None, None), None);
    }
}
