//! `weft ui` in a real browser: its pages agree with the switches, and only the operator can read
//! them.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use weft_e2e::browser::Browser;
use weft_fabric::probe::{Family, Probe, reach};
use weft_fabric::{patience::scaled, switch};

use super::inspect::{PODS, enable_loopback, expect_an_outage, get, shop};
use super::lab::{self, Mode, PATIENCE, weft};
use super::policies::{DB, SHOP};

pub(super) async fn in_a_browser_the_page_agrees_with_the_switches_and_only_the_operator_reads_it()
-> Result<()> {
    lab::run(2, &shop(), async |lab| {
        expect_an_outage(lab);
        enable_loopback().await?;
        let [web, other, db, ..] = lab.pods(PODS).await?;
        let (_ui, url) = serve().await?;
        only_the_operator_is_admitted(&url).await?;

        let mut browser = Browser::open(&url).await?;
        browser.shows("Service shop/db has no endpoints").await?;
        browser.click("web-0").await?;
        browser
            .shows(&lab::address(&web, Family::Ipv4)?.to_string())
            .await?;
        let find = [
            "--bare",
            "--columns=ofport",
            "find",
            "Interface",
            "external_ids:iface-id=shop_web-0",
        ];
        browser
            .shows(&format!(
                "OpenFlow port\n{}\n",
                web.node().vsctl(&find).await?.trim()
            ))
            .await?;
        browser.click("n1").await?;
        browser
            .shows(&format!(
                "flows\n{} of",
                switch::flows(web.node()).await?.len()
            ))
            .await?;

        // By keyboard.
        browser.press("/web-0 shop/db:5432\r").await?;
        browser.shows("Refused on n1").await?;
        browser.press("/<b>x</b>\r").await?;
        browser.shows("is named <b>x</b>.").await?;

        // The map shows a denial by itself, and the keyboard leads to its trace.
        browser
            .call(
                "Page.navigate",
                json!({"url": format!("http://{PAGE}/map?of=shop")}),
            )
            .await?;
        browser.shows("All namespaces").await?;
        ensure!(reach(&web, &db, Probe::Icmp, Family::Ipv4).await.is_none());
        browser.shows("denied by shop/db").await?;
        let focus = |selector| format!("document.querySelector('{selector}').focus()");
        browser.evaluate(&focus(".card")).await?;
        let right = json!({"type": "keyDown", "key": "ArrowRight"});
        browser.call("Input.dispatchKeyEvent", right).await?;
        let focused = browser.evaluate("document.activeElement.textContent").await?;
        ensure!(focused.as_str().is_some_and(|it| it.starts_with("db-0")), "{focused}");
        // The table's link has the address of the arrow, and keeps the focus in a reload.
        browser.evaluate(&focus("td .problem[href]")).await?;
        let reload = "new Promise((done) => new MutationObserver(() => done(document.activeElement.parentNode.tagName))\
                      .observe(content, {childList: true}))";
        ensure!(browser.evaluate(reload).await? == "TD");
        browser.evaluate(&focus(".arrow.denied")).await?;
        let enter =
            json!({"type": "keyDown", "key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"});
        browser.call("Input.dispatchKeyEvent", enter).await?;
        browser
            .shows("NetworkPolicy shop/db isolates the receiver")
            .await?;

        // Live.
        browser.click("Overview").await?;
        browser.shows("Needs attention").await?;
        other.node().stop_vswitchd().await?;
        browser.shows("Node n2 has been unreachable").await?;
        other.node().start_vswitchd().await?;

        // Without the script.
        browser
            .call(
                "Emulation.setScriptExecutionDisabled",
                json!({"value": true}),
            )
            .await?;
        browser.click("Reachability").await?;
        browser.shows("no common router").await?;
        browser.click("?policies decide").await?;
        browser
            .shows("NetworkPolicy shop/db isolates the receiver")
            .await
    })
    .await
}

pub(super) async fn in_a_browser_the_page_shows_which_pods_of_another_network_are_covered()
-> Result<()> {
    lab::MODE.get_or_init(|| Mode::Beside);
    let office = lab::manifests(&[("office", &[])], &[("office/desk", "n1")]);
    lab::run(2, &format!("{SHOP}---{DB}---\n{office}"), async |lab| {
        enable_loopback().await?;
        let [_, b, c, _] = lab.pods(["shop/a", "shop/b", "shop/c", "office/desk"]).await?;
        let (_ui, url) = serve().await?;
        let mut browser = Browser::open(&url).await?;
        browser.shows("Nothing needs attention").await?;
        browser.shows("the other pod network").await?;
        browser.click("b").await?;
        browser.shows("shop/b is covered on n2").await?;
        browser.press("/shop/c shop/b:80\r").await?;
        browser.shows("NetworkPolicy shop/db isolates the receiver").await?;
        browser.press("/shop/a shop/b:80\r").await?;
        browser.shows("Delivered to shop/b on n2").await?;
        browser.shows("routes and firewalls of the other pod network").await?;

        browser.click("Reachability").await?;
        browser.shows("the other network decides").await?;
        let text = browser.evaluate("document.body.innerText").await?.to_string();
        ensure!(!text.contains("router"), "{text}");

        let go = |path| json!({"url": format!("http://{PAGE}{path}")});
        browser.call("Page.navigate", go("/map?of=shop")).await?;
        ensure!(reach(&c, &b, Probe::Icmp, Family::Ipv4).await.is_none());
        browser.shows("denied by shop/db").await?;

        let running = "{kind: Pod, metadata: {name: old, namespace: shop}, spec: {nodeName: n1}, status: {podIPs: [{ip: 10.128.0.99}]}}";
        lab.write("old", Some(running))?;
        browser.click("Overview").await?;
        browser.shows("1 pod is not covered").await?;
        browser.click("old").await?;
        browser.shows("shop/old is not covered").await
    })
    .await
}

/// Starts `weft ui`. Returns its process and its address.
async fn serve() -> Result<(Child, String)> {
    let mut ui = Command::from(weft(&["ui"]));
    let mut ui = ui.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(ui.stdout.as_mut().context("a pipe")?).lines();
    let line = tokio::time::timeout(scaled(PATIENCE), lines.next_line()).await??;
    let url = line.as_deref().and_then(|it| it.split(' ').next());
    Ok((ui, url.context("an address")?.to_owned()))
}

async fn only_the_operator_is_admitted(url: &str) -> Result<()> {
    let with_key = url.split_once(PAGE).context("the default port")?.1;
    let host = format!("Host: {PAGE}");
    let welcome = get(PAGE, with_key, &host).await?;
    let cookie = welcome
        .split_once("set-cookie: ")
        .and_then(|it| it.1.split(';').next());
    let own = format!("{host}\r\nCookie: {}", cookie.context("a cookie")?);
    let from = |site, kind| format!("{own}\r\nSec-Fetch-Site: {site}\r\nSec-Fetch-Dest: {kind}");
    for (path, headers, status) in [
        ("/", own.clone(), 200),
        ("/", from("cross-site", "document"), 200),
        ("/", host.clone(), 403),
        ("/?key=0", host.clone(), 403),
        ("/", own.replace("127.0.0.1", "site.example"), 403),
        ("/", from("cross-site", "empty"), 403),
        ("/", from("same-site", "iframe"), 403),
    ] {
        let response = get(PAGE, path, &headers).await?;
        ensure!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{path} {headers}: {response}"
        );
        ensure!(
            response.contains("shop") == (status == 200) && !response.contains("access-control")
        );
    }
    let script = r#"exec 3<>/dev/tcp/127.0.0.1/9338; printf 'GET / HTTP/1.1\r\n%s\r\n\r\n' "$0" >&3; head -n 1 <&3"#;
    for (user, status) in [(0, "200"), (65_534, "403")] {
        let output = Command::new("bash")
            .args(["-c", script, &own])
            .uid(user)
            .current_dir("/")
            .output()
            .await?;
        ensure!(
            String::from_utf8_lossy(&output.stdout).contains(status),
            "user {user} with the cookie: {output:?}"
        );
    }
    Ok(())
}

/// Each case has a network namespace of its own.
const PAGE: &str = "127.0.0.1:9338";
