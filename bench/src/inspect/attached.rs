//! Commands, the page and a scrape, answered by a compiler and an observer in this process.

use std::cell::RefCell;
use std::process::Stdio;
use std::{path::Path, time::Duration};

use anyhow::{Context, Result};
use serde_json::{from_value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;
use weft_compiler::{Compiler, Input, NodeName};
use weft_e2e::browser::Browser;
use weft_inspect::internal::connections::find_rules;
use weft_inspect::snapshot::Counters;
use weft_inspect::{Observer, Query, metrics};
use weft_northd::index::{Config, Object};

use super::{Prompt, ROUNDS, objects, record, time};
use crate::compile::OPTIONS;
use crate::inputs::{self, Nodes};
use crate::report::Report;

pub(super) async fn measure(weft: &Path, nodes: usize, report: &mut Report) -> Result<()> {
    let (observer, mut compiler) = cluster(nodes, report)?;
    let observer = RefCell::new(observer);
    let directory = tempfile::tempdir()?;
    let listener = UnixListener::bind(directory.path().join("status.sock.query"))?;
    let prompt = Prompt {
        weft,
        directory: directory.path().to_owned(),
    };
    let asked = async {
        for (line, part) in COMMANDS {
            prompt.time(line, part, report).await?;
        }
        let scrape = async || {
            Ok(metrics::encode(observer.borrow().answer(
                &Query::Metrics,
                None,
                0,
            )))
        };
        time("scrape", scrape, report).await?;
        paint(&prompt, report).await
    };
    tokio::select! {
        failed = serve(&listener, &observer, &mut compiler) => failed,
        done = asked => done,
    }
}

async fn serve(
    listener: &UnixListener,
    observer: &RefCell<Observer>,
    compiler: &mut Compiler,
) -> Result<()> {
    loop {
        let (mut stream, _) = listener.accept().await?;
        if let Some(line) = BufReader::new(&mut stream).lines().next_line().await? {
            let query = serde_json::from_str(&line)?;
            find_rules(&mut observer.borrow_mut(), Some(&query), compiler, 0);
            let snapshot = observer.borrow().answer(&query, Some(compiler), 0);
            let reply = serde_json::to_string(&snapshot)? + "\n";
            let _page_was_left = stream.write_all(reply.as_bytes()).await;
        }
    }
}

/// Times pages in a running Chromium, from the start of the navigation to the first paint with
/// content.
async fn paint(prompt: &Prompt<'_>, report: &mut Report) -> Result<()> {
    let mut ui = prompt
        .command("ui --port 0")
        .stdout(Stdio::piped())
        .spawn()?;
    let line = BufReader::new(ui.stdout.take().context("a pipe")?)
        .lines()
        .next_line()
        .await?;
    let url = line
        .as_deref()
        .and_then(|it| it.split(' ').next())
        .context("weft ui has ended")?;
    let (origin, _) = url.split_once("/?").context("an address")?;
    let mut browser = Browser::open(url).await?;
    browser.shows("Latest changes").await?;
    for (path, part) in PAGES {
        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            browser
                .call("Page.navigate", json!({"url": format!("{origin}{path}")}))
                .await?;
            browser.shows(part).await?;
            let milliseconds = browser
                .evaluate(FIRST_PAINT)
                .await?
                .as_f64()
                .context("no paint")?;
            times.push(Duration::from_secs_f64(milliseconds / 1000.0));
        }
        report.times(&format!("first paint of {path}"), times)?;
    }
    Ok(())
}

fn cluster(count: usize, report: &mut Report) -> Result<(Observer, Compiler)> {
    let names = Vec::from_iter((1..=count).map(|number| NodeName::from(format!("n{number}"))));
    let mut index = inputs::index(Config::default())?;
    index.set_nodes(names.iter().map(NodeName::as_str));
    for object in (0..count).flat_map(|number| objects(number, count)) {
        index.apply(match object["kind"].as_str() {
            Some("Namespace") => Object::Namespace(from_value(object)?),
            Some("Service") => Object::Service(from_value(object)?),
            _ => from_value::<k8s_openapi::api::core::v1::Pod>(object)?.into(),
        });
    }
    index.apply(Object::NetworkPolicy(from_value(record::policy())?));
    let (mut nodes, mut inputs) = (Nodes::default(), Vec::new());
    for name in &names {
        // No query here reads the OpenFlow of a node, and it would take most of the memory.
        inputs.extend([nodes.add(name.as_str())?, Input::Kept(name.clone(), false)]);
    }
    nodes.convert(index.translate().changes, |input| inputs.push(input))?;
    let new = || {
        let mut observer = Observer::default();
        observer.set_nodes(names.iter().map(|name| (name.clone(), true)).collect(), 0);
        for (name, now_ms) in names.iter().flat_map(|it| [(it, 0), (it, 1)]) {
            observer.counted(name, Counters::default(), now_ms);
        }
        observer
    };
    let mut observer = record::observer(new, &inputs, count, report)?;
    let mut compiler = Compiler::new(OPTIONS);
    inputs.into_iter().for_each(|input| compiler.apply(input));
    observer.compiled(&compiler.compile(), Duration::ZERO);
    Ok((observer, compiler))
}

/// Command lines, each with a part of its answer.
const COMMANDS: [(&str, &str); 13] = [
    ("status", "No problems"),
    ("nodes", ""),
    ("changes", ""),
    ("drops", ""),
    ("connections -n ns0", "denied by ns0/closed"),
    ("connections -n ns0 --pods", "1000 kinds"),
    ("connections --denied", "10 kinds"),
    ("pod ns0/pod0", ""),
    ("pod 192.0.2.1", "No pod"),
    ("pod ns0/pdo0", "Nearest"),
    ("trace ns0/pod0 ns1/pod99", ""),
    ("trace ns0/pod0 ns1/web:80", "all 10 paths"),
    ("trace ns0/pod0 ns1/web:80 --all", ""),
];
const PAGES: [(&str, &str); 7] = [
    ("/", "Nothing needs attention"),
    ("/path?from=ns0/pod0&to=ns1/web", "all 10 paths"),
    ("/reach?from=ns0&to=ns1", "arrives"),
    ("/map", "All namespaces"),
    ("/map?of=ns0", "denied by ns0/closed"),
    ("/node?name=n1", "Node n1 works"),
    ("/pod?name=ns0/pod0", "is connected"),
];
const FIRST_PAINT: &str = "new Promise((done) => new PerformanceObserver((all) => all.getEntriesByName('first-contentful-paint') \
    .forEach((it) => done(it.startTime))).observe({type: 'paint', buffered: true}))";
