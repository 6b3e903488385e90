//! A row of the table of cases, and the marks that say where it runs.
//!
//! A case without marks runs with every change on the kernel datapath, and in `make cases` on the
//! datapath that the machine has.

use std::{pin::Pin, time::Duration};

/// A running case.
pub(crate) type Running = Pin<Box<dyn Future<Output = anyhow::Result<()>>>>;

/// A case.
#[derive(Clone)]
pub(crate) struct Case {
    /// The tested behaviour, as a sentence.
    pub name: &'static str,
    /// Runs the case.
    pub run: fn() -> Running,
    /// Time limit, before `WEFT_TIME_SCALE`.
    pub limit: Duration,
    /// Why it cannot run on the userspace datapath. `None` if it can.
    pub needs_kernel: Option<&'static str>,
    /// Why it cannot run on the kernel datapath. `None` if it can.
    pub needs_userspace: Option<&'static str>,
    /// True if no other case may run on its machine meanwhile.
    pub runs_alone: bool,
    /// True if weft only enforces policy in its labs, beside another pod network.
    pub is_beside: bool,
    /// The set of its twin in that mode. `None` if it has no twin.
    twin: Option<&'static str>,
    /// Its file, without `.rs`.
    module: &'static str,
    /// [`USUAL`], or the name of a set of heavy cases.
    set: &'static str,
    depends_on_datapath: bool,
}

impl Case {
    pub(super) fn new(module: &'static str, name: &'static str, run: fn() -> Running) -> Case {
        Case {
            name,
            run,
            limit: Duration::from_secs(90),
            needs_kernel: None,
            needs_userspace: None,
            runs_alone: false,
            is_beside: false,
            twin: None,
            module,
            set: USUAL,
            depends_on_datapath: false,
        }
    }

    /// Returns whether a word of `WEFT_CASES` selects it: its name, its set, `datapath` or `all`.
    /// The name of a file selects no heavy case.
    pub(crate) fn is_in(&self, word: &str) -> bool {
        [self.name, self.set, "all"].contains(&word)
            || word == self.module && self.set == USUAL
            || ["datapath", "both"].contains(&word) && self.depends_on_datapath
    }

    /// Marks a case whose feature each datapath implements in its own way. It also runs on the
    /// oldest kernel every night.
    pub(super) fn datapath(mut self) -> Case {
        self.depends_on_datapath = true;
        self
    }

    /// Marks a case that is reported as ignored on a machine without the kernel datapath.
    pub(super) fn kernel_only(mut self, reason: &'static str) -> Case {
        self.needs_kernel = Some(reason);
        self
    }

    /// Marks a case whose lab has the userspace datapath on every machine.
    pub(super) fn userspace_only(mut self, reason: &'static str) -> Case {
        self.needs_userspace = Some(reason);
        self
    }

    /// Marks a case that would starve others.
    pub(super) fn alone(mut self) -> Case {
        self.runs_alone = true;
        self
    }

    /// Moves a case into a set that a step of `make nightly` runs.
    pub(super) fn heavy(mut self, set: &'static str) -> Case {
        self.set = set;
        self
    }

    /// Adds a twin that runs in the mode policy-only. It belongs to this set, and to the file
    /// `beside`.
    pub(super) fn beside(mut self, set: &'static str) -> Case {
        self.twin = Some(set);
        self
    }

    /// Returns the case, and its twin if it has one.
    pub(super) fn with_twin(self) -> impl Iterator<Item = Case> {
        let twin = self.twin.map(|set| Case {
            name: format!("beside_another_network_{}", self.name).leak(),
            is_beside: true,
            module: "beside",
            set,
            ..self.clone()
        });
        [self].into_iter().chain(twin)
    }

    /// Extends the time limit.
    pub(super) fn more_seconds(mut self, seconds: u64) -> Case {
        self.limit += Duration::from_secs(seconds);
        self
    }
}

/// The set of the cases that are not heavy.
pub(crate) const USUAL: &str = "usual";
