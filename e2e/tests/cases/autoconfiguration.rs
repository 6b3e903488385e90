//! Router advertisements and DHCPv6, with the kernel, dhclient and systemd-networkd as clients.

use anyhow::{Context, Result, ensure};
use weft_e2e::internal::{Dhclient, Networkd};
use weft_fabric::{patience::scaled, pod::Pod};

use super::dhcp::{SENDS_ONLY, serve};
use super::errors::output_of;
use super::inspect::{answers_to, eventually};
use super::lab::{self, PATIENCE};
use super::model::{joined, pod, without};
use super::neighbours::must_answer;

/// The address of `a` is the one that it forms from its MAC.
const A: &str = "fa:16:3e:00:00:02 fd81::f816:3eff:fe00:2";
const B: &str = "fa:16:3e:00:00:03 fd82::3";

pub(super) async fn hosts_configure_ipv6_by_advertisements_and_dhclient() -> Result<()> {
    lab::run(2, "", async |lab| {
        let mut text = String::from("ls-add lan\nls-add far\nlr-add r\n");
        text += &joined("r", "lan", "0a:00:00:00:81:01", "fd81::1/64");
        text += &joined("r", "far", "0a:00:00:00:82:01", "fd82::1/64");
        text += &(pod("lan", "a", "n1", A) + &pod("far", "b", "n2", B));
        text += &SENDS_ONLY.replacen("ip drop", "outport==\"hand_a\" drop", 1);
        let set = |port, key| format!("set Logical_Router_Port {port} ipv6_ra_configs:{key}\n");
        text += &set("r-lan", "address_mode=dhcpv6_stateless");
        text += &set("r-far", "address_mode=dhcpv6_stateful");
        lab.nbctl(&text).await?;
        let options = "server_id=0a:00:00:00:00:53 dns_server=fd53::1 domain_search=\"a.example\"";
        serve(lab, "fd81::/64", &format!("{options} dhcpv6_stateless=true"), &["a"]).await?;
        serve(lab, "fd82::/64", options, &["b"]).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;

        // No router sends periodically, so the kernels learn all this from their solicitations.
        for pod in [a, b] {
            restart_interface(pod).await?;
        }
        shows(a, "-6 address show -tentative", "fd81::f816:3eff:fe00:2/64").await?;
        shows(a, "-6 route", "default via fe80::800:ff:fe00:8101").await?;
        shows(b, "-6 route", "default via fe80::800:ff:fe00:8201").await?;
        let addresses = output_of(b, "ip", "-6 address").await?;
        ensure!(!addresses.contains("fd82:"), "{addresses}");
        let learned = ["new_dhcp6_name_servers=fd53::1", "new_dhcp6_domain_search=a.example."];
        Dhclient::start(a, &["-6", "-S"], "")?.wait(&learned).await?;
        let bound = ["reason=BOUND6", "new_ip6_address=fd82::3", learned[0]];
        Dhclient::start(b, &["-6"], "")?.wait(&bound).await?;
        must_answer(a, "fd82::3").await?;

        let tap = a.tap()?;
        let keys = ["send_periodic=true", "max_interval=4", "route_info=\"HIGH-fd99::/48\""];
        lab.nbctl(&keys.map(|key| set("r-lan", key)).concat()).await?;
        shows(a, "-6 route", "fd99::/48 via fe80::800:ff:fe00:8101").await?;
        for _ in 0..2 {
            let is_periodic = |it: &[u8]| it[..6] == [0x33, 0x33, 0, 0, 0, 1] && it.get(54) == Some(&134);
            let periodic = tap.receive(scaled(PATIENCE), is_periodic).await;
            periodic.context("no periodic advertisement")?;
        }
        let solicitation = "inport == \"hand_b\" && eth.src == fa:16:3e:00:00:03 && eth.dst == 33:33:00:00:00:02 \
                            && ip6.src == fe80::f816:3eff:fe00:3 && ip6.dst == ff02::2 && nd_rs";
        let verdict = ["Answered by the controller with a router advertisement, on n2"];
        answers_to(&["trace", "far", solicitation], 0, &verdict).await?;
        without(lab, &["lan", "far"], &["r"]).await
    })
    .await
}

pub(super) async fn systemd_networkd_configures_both_families() -> Result<()> {
    lab::run(1, "", async |lab| {
        let mut text = String::from("ls-add lan\nlr-add r\n");
        text += &joined("r", "lan", "0a:00:00:00:82:01", "10.82.0.1/24 fd82::1/64");
        text += &pod("lan", "b", "n1", &format!("{B} 10.82.0.3"));
        text += "set Logical_Router_Port r-lan ipv6_ra_configs:address_mode=dhcpv6_stateful";
        lab.nbctl(&text).await?;
        let four = "server_id=10.82.0.1 server_mac=0a:00:00:00:82:01 lease_time=3600 mtu=1400 \
                    router=10.82.0.1 dns_server=10.53.0.1 domain_search_list=four.example";
        serve(lab, "10.82.0.0/24", four, &["b"]).await?;
        let six = "server_id=0a:00:00:00:00:53 dns_server=fd53::1 domain_search=six.example";
        serve(lab, "fd82::/64", six, &["b"]).await?;
        let [b] = &lab.pods(["hand/b"]).await?;
        output_of(b, "ip", "-4 address flush dev eth0").await?;
        output_of(b, "ip", "link set eth0 down").await?;

        let networkd = Networkd::start(b)?;
        let configured = async {
            shows(b, "address", "10.82.0.3/24").await?;
            shows(b, "link", "mtu 1400").await?;
            shows(b, "route", "default via 10.82.0.1 dev eth0 proto dhcp").await?;
            shows(b, "-6 address show -tentative", "fd82::3/128").await?;
            shows(b, "-6 route", "fe80::800:ff:fe00:8201 dev eth0 proto ra").await?;
            must_answer(b, "fd82::1").await?;
            eventually(async || {
                let state = networkd.state();
                let learned = ["10.53.0.1", "fd53::1", "four.example", "six.example"];
                ensure!(learned.iter().all(|it| state.contains(it)), "{state}");
                Ok(())
            })
            .await
        };
        configured.await.with_context(|| networkd.log())?;
        drop(networkd);
        without(lab, &["lan"], &["r"]).await
    })
    .await
}

/// Removes the addresses and routes of a pod, and lets its kernel configure them like a machine's.
pub(super) async fn restart_interface(pod: &Pod) -> Result<()> {
    let settings = [
        ("accept_ra", "2"),
        ("autoconf", "1"),
        ("accept_ra_rt_info_max_plen", "64"),
    ];
    output_of(pod, "ip", "link set eth0 down").await?;
    for (name, value) in settings {
        let path = format!("/proc/sys/net/ipv6/conf/eth0/{name}");
        pod.netns()
            .run(|| std::fs::write(&path, value))?
            .context(path)?;
    }
    output_of(pod, "ip", "link set eth0 up").await.map(drop)
}

/// Waits until the output of `ip` contains a text.
pub(super) async fn shows(pod: &Pod, arguments: &str, text: &str) -> Result<()> {
    eventually(async || {
        let output = output_of(pod, "ip", arguments).await?;
        ensure!(output.contains(text), "no {text} in\n{output}");
        Ok(())
    })
    .await
}
