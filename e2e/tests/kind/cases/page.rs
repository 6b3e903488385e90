//! A page of `docs/guide/`, whose commands a case runs on its cluster.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use weft_e2e::internal::blocks;

use crate::cluster::{Cluster, Version, eventually};
use crate::program::run;

/// See the [module](self).
pub(super) struct Page {
    version: Version,
    name: &'static str,
    text: String,
}

impl Page {
    /// Reads a page from the tree of a version. `name` is that of its file, without `.md`.
    pub(super) fn open(version: Version, name: &'static str) -> Result<Page> {
        let file = version.tree().join(format!("docs/guide/{name}.md"));
        let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        Ok(Page {
            version,
            name,
            text,
        })
    }

    /// Replaces an example, such as an address, with the cluster's own value.
    pub(super) fn with(mut self, example: &str, own: &str) -> Result<Page> {
        ensure!(
            self.text.contains(example),
            "{}.md lacks {example:?}",
            self.name
        );
        self.text = self.text.replace(example, own);
        Ok(self)
    }

    /// Returns the first code block with these words.
    pub(super) fn block(&self, words: &str) -> Result<&str> {
        let found = blocks(&self.text).find(|(_, text)| text.contains(words));
        Ok(found
            .with_context(|| format!("{}.md has no block with {words:?}", self.name))?
            .1)
    }

    /// Runs that block. The commands from the first `kubectl weft` on only read, and are repeated
    /// until they succeed, because the network follows a change with a delay.
    pub(super) fn follow(&self, cluster: &Cluster, words: &str) -> Result<()> {
        let shell = |script| {
            let mut shell = cluster.as_user("sh")?;
            shell.env("KIND_CLUSTER_NAME", cluster.name());
            run(shell.args(["-ec", script]).current_dir(self.version.tree())).map(drop)
        };
        let block = self.block(words)?;
        let (changes, checks) = block.split_at(block.find("kubectl weft").unwrap_or(block.len()));
        shell(changes)?;
        eventually(|| shell(checks))
    }
}
