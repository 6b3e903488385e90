//! A headless Chromium, driven by the DevTools protocol over a pipe.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use weft_fabric::patience::scaled;

/// A browser with one tab. It ends when dropped. Every method fails if Chromium has ended, refuses
/// a call or does not answer.
#[derive(Debug)]
pub struct Browser {
    process: Child,
    replies: BufReader<ChildStdout>,
    /// The session of its only tab.
    session: Value,
    calls: u64,
    _home: tempfile::TempDir,
}

#[allow(clippy::missing_errors_doc, reason = "the type has them")]
impl Browser {
    /// Starts Chromium at an address.
    pub async fn open(url: &str) -> Result<Browser> {
        let home = tempfile::tempdir()?;
        let mut shell = Command::new("sh");
        shell
            .args(["-c", START])
            .env("HOME", home.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = shell.kill_on_drop(true).spawn()?;
        let replies = BufReader::new(process.stdout.take().context("a pipe")?);
        let mut browser = Browser {
            process,
            replies,
            session: json!(""),
            calls: 0,
            _home: home,
        };
        let tab = browser
            .call("Target.createTarget", json!({"url": url}))
            .await?;
        let attach = json!({"targetId": tab["targetId"], "flatten": true});
        browser.session = browser.call("Target.attachToTarget", attach).await?["sessionId"].take();
        Ok(browser)
    }

    /// Calls a method of the protocol, and returns its result.
    pub async fn call(&mut self, method: &str, parameters: Value) -> Result<Value> {
        self.calls += 1;
        let call = json!({"id": self.calls, "sessionId": self.session, "method": method, "params": parameters});
        let pipe = self.process.stdin.as_mut().context("a pipe")?;
        pipe.write_all(format!("{call}\0").as_bytes()).await?;
        loop {
            let mut message = Vec::new();
            let read =
                tokio::time::timeout(scaled(PATIENCE), self.replies.read_until(0, &mut message));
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

    /// Returns the value of a script, or of its promise.
    pub async fn evaluate(&mut self, script: &str) -> Result<Value> {
        let parameters = json!({"expression": script, "returnByValue": true, "awaitPromise": true});
        let mut result = self.call("Runtime.evaluate", parameters).await?;
        ensure!(result["exceptionDetails"].is_null(), "{script}: {result}");
        Ok(result["result"]["value"].take())
    }

    /// Waits until the page has loaded and shows a text.
    pub async fn shows(&mut self, wanted: &str) -> Result<()> {
        let deadline = Instant::now() + scaled(PATIENCE);
        let mut ticks = tokio::time::interval(Duration::from_millis(100));
        loop {
            ticks.tick().await;
            match self
                .evaluate("document.readyState == 'complete' && document.body.innerText")
                .await
            {
                Ok(Value::String(text)) if text.contains(wanted) => return Ok(()),
                other => ensure!(Instant::now() < deadline, "no {wanted:?} in {other:?}"),
            }
        }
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

const PATIENCE: Duration = Duration::from_secs(60);
/// The protocol uses the descriptors 3 and 4. Chromium's own sandbox does not work for root.
const START: &str = "exec \"$(command -v chromium-headless-shell || command -v google-chrome || command -v chromium)\" \
    --headless --no-sandbox --disable-gpu --enable-logging=stderr --log-level=3 --user-data-dir=\"$HOME\" --remote-debugging-pipe 3<&0 4>&1 >&2";
