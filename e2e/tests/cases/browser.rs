//! A headless Chromium, driven by the DevTools protocol over a pipe.
//!
//! Must not: know weft's pages.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use weft_fabric::patience::scaled;

use super::{inspect::eventually, lab::PATIENCE};

pub struct Browser {
    process: Child,
    replies: BufReader<ChildStdout>,
    /// The session of its only tab.
    session: Value,
    calls: u64,
}

impl Browser {
    pub async fn open(url: &str) -> Result<Browser> {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", START])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = shell.kill_on_drop(true).spawn()?;
        let replies = BufReader::new(process.stdout.take().context("a pipe")?);
        let mut browser = Browser {
            process,
            replies,
            session: json!(""),
            calls: 0,
        };
        let tab = browser
            .call("Target.createTarget", json!({"url": url}))
            .await?;
        let attach = json!({"targetId": tab["targetId"], "flatten": true});
        browser.session = browser.call("Target.attachToTarget", attach).await?["sessionId"].take();
        Ok(browser)
    }

    pub async fn call(&mut self, method: &str, parameters: Value) -> Result<Value> {
        self.calls += 1;
        let call = json!({"id": self.calls, "sessionId": self.session, "method": method, "params": parameters});
        let pipe = self.process.stdin.as_mut().context("a pipe")?;
        pipe.write_all(format!("{call}\0").as_bytes()).await?;
        loop {
            let mut message = Vec::new();
            let read = tokio::time::timeout(
                scaled(PATIENCE * 2),
                self.replies.read_until(0, &mut message),
            );
            read.await
                .with_context(|| format!("no reply to {call}"))??;
            ensure!(
                message.pop() == Some(0),
                "Chromium has ended, or is not installed"
            );
            let mut message: Value = serde_json::from_slice(&message)?;
            if message["id"] == self.calls {
                ensure!(message["error"].is_null(), "{call}: {message}");
                return Ok(message["result"].take());
            }
        }
    }

    pub async fn evaluate(&mut self, script: &str) -> Result<Value> {
        let parameters = json!({"expression": script, "returnByValue": true, "awaitPromise": true});
        let mut result = self.call("Runtime.evaluate", parameters).await?;
        ensure!(result["exceptionDetails"].is_null(), "{script}: {result}");
        Ok(result["result"]["value"].take())
    }

    /// Waits until the page has loaded and shows a text.
    pub async fn shows(&mut self, wanted: &str) -> Result<()> {
        eventually(async || {
            let text = self
                .evaluate("document.readyState == 'complete' && document.body.innerText")
                .await?;
            ensure!(
                text.as_str().is_some_and(|it| it.contains(wanted)),
                "no {wanted:?} in {text}"
            );
            Ok(())
        })
        .await
    }

    /// Clicks the first link with this text.
    pub async fn click(&mut self, text: &str) -> Result<()> {
        let script =
            format!("[...document.links].find((link) => link.innerText == {text:?}).click()");
        self.evaluate(&script).await.map(drop)
    }

    /// Presses a key for each character.
    pub async fn press(&mut self, keys: &str) -> Result<()> {
        for key in keys.chars() {
            self.call(
                "Input.dispatchKeyEvent",
                json!({"type": "keyDown", "key": key, "text": key}),
            )
            .await?;
        }
        Ok(())
    }
}

/// The protocol uses the descriptors 3 and 4. Chromium's own sandbox does not work for root.
const START: &str = "HOME=/run/browser exec \"$(command -v chromium-headless-shell || command -v google-chrome || command -v chromium)\" \
    --headless --no-sandbox --disable-gpu --user-data-dir=/run/browser --remote-debugging-pipe 3<&0 4>&1 >&2";
