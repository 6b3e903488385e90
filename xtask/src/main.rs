//! `cargo xtask`: the repository's tasks that take more than one line of make.
//!
//! ```text
//! make VERB ─▶ xtask/setup.sh (installs missing tools) ─▶ cargo xtask VERB ─▶ tidy · vm · cargo fmt, clippy, doc, deny, fuzz
//! ```
//!
//! Invariant: a task exits with a non-zero status if any step failed, and prints what to do about
//! it.
#![allow(
    clippy::disallowed_macros,
    reason = "a command-line program prints to stdout and stderr"
)]

mod api;
mod cargo;
mod cases;
mod debian;
mod e2e;
mod fuzz;
#[cfg(feature = "libraries")]
mod generated;
mod images;
mod install;
mod machines;
mod manifests;
#[cfg(feature = "libraries")]
mod newest;
#[cfg(not(feature = "libraries"))]
#[path = "no_libraries.rs"]
mod newest;
mod nightly;
mod notices;
mod old_programs;
mod plugin;
mod process;
mod programs;
mod release;
mod tasks;
mod tidy;
mod unselected;
mod vm;

use std::{ffi::OsString, path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};
#[cfg(not(feature = "libraries"))]
use newest as generated;

/// Tasks of weft's repository
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Check formatting, tidy rules, clippy, documentation, the public API and dependencies;
    /// warnings are errors
    Lint,
    /// Check the rules that no other tool covers: file headers and sizes, unused files, documents,
    /// pure crates, plain English
    Tidy,
    /// Write the generated documents and build the API documentation
    Docs,
    /// Write the lists of the public API, unless a change breaks it
    Api {
        /// Only compare the API with the lists
        #[arg(long)]
        check: bool,
    },
    /// Compile the programs and tests of an earlier commit against today's libraries
    OldPrograms,
    /// Build the static program for nodes, target/plugin/weft-cni, and check its size
    Plugin,
    /// Run every fuzz target for FUZZ_SECONDS, by default 30
    Fuzz,
    /// Run the steps that are too slow for every change, except those that have passed on this tree
    #[command(
        after_help = "Examples:\n  cargo xtask nightly --list\n  cargo xtask nightly faults,neutron"
    )]
    Nightly(nightly::Settings),
    /// Check that CI or nightly selects every test
    Unselected,
    /// Compile each crate alone
    CratesAlone,
    /// Check the dependencies against RustSec's advisories
    Advisories,
    /// Install the last commit with cargo, and run its demo
    CargoInstall,
    /// Build the container images, with the tag `local`
    Images {
        /// Use the debug build that tests share: quicker to build, but larger
        #[arg(long)]
        dev: bool,
    },
    /// Build and push the images, and install weft on the cluster of kubectl's current context
    Install(install::Settings),
    /// Create the kind cluster `weft` on this machine, and install weft on it
    Kind {
        /// Values of the chart, such as config.mtu=1400
        #[arg(value_name = "NAME=VALUE")]
        values: Vec<String>,
    },
    /// Write the manifests of the installation and the removal with values of the chart
    Render {
        /// Folder for the files [default: target/manifests]
        #[arg(long, value_name = "DIR")]
        into: Option<PathBuf>,
        /// Values of the chart, such as profile=talos
        #[arg(value_name = "NAME=VALUE")]
        values: Vec<String>,
    },
    /// Write manifests/weft.yaml, all of manifests/base in one file, and the Helm chart
    Manifests,
    /// Write the files of a release: archives, Debian package, images, manifests, chart, krew
    /// manifest, checksums
    Release(release::Settings),
    /// Run the packet tests on Debian's newest Open vSwitch, and compare the schema with that of
    /// its newest OVN
    Newest {
        /// The suite of Debian [default: the newest one that can be installed]
        #[arg(long)]
        suite: Option<String>,
        /// Names of cases, or parts of names
        cases: Vec<OsString>,
    },
    /// Run a command as root with Debian's newest Open vSwitch and OVN, which are installed only
    /// for it
    WithOvn {
        /// The suite of Debian [default: the newest one that can be installed]
        #[arg(long)]
        suite: Option<String>,
        /// The command and its arguments
        #[arg(trailing_var_arg = true, required = true)]
        command: Vec<OsString>,
    },
    /// Create a cluster with kind and weft, and run the cluster tests
    E2e {
        /// Run the fault cases, in which components stop or hang, instead of the usual ones
        #[arg(long)]
        faults: bool,
        /// Run the upgrade cases instead of the usual ones: from this tag or commit to the current
        /// tree. Empty means commit 7a71c02e
        #[arg(long, value_name = "VERSION", conflicts_with = "faults")]
        upgrade_from: Option<String>,
        /// Run the policy suites of the Kubernetes project instead of the usual cases
        #[arg(long, conflicts_with_all = ["faults", "upgrade_from"])]
        conformance: bool,
        /// Start with another network and kube-proxy, and move the cluster to weft
        #[arg(long, conflicts_with_all = ["faults", "upgrade_from", "conformance"])]
        migration: bool,
        /// Keep another network and kube-proxy, and let weft enforce policy beside them
        #[arg(long, conflicts_with_all = ["faults", "upgrade_from", "conformance", "migration"])]
        policy_only: bool,
        /// Install the files of `make release` instead of this tree
        #[arg(long, exclusive = true)]
        release: bool,
        /// Names of cases, or parts of names
        cases: Vec<String>,
    },
    /// Run the cluster tests on virtual machines, with the released manifest and the kernel
    /// datapath
    E2eMachines {
        /// Boot the distribution's kernel in qemu even if /dev/kvm does not work
        #[arg(long)]
        qemu: bool,
        /// Names of cases, or parts of names
        cases: Vec<String>,
    },
    /// Run the packet tests on the kernel datapath, in a virtual machine
    E2eKernel {
        #[command(flatten)]
        settings: vm::Settings,
        /// Has no effect, because it is the default
        #[arg(long, hide = true, conflicts_with = "cases")]
        all: bool,
        /// Names of cases, or parts of names
        cases: Vec<OsString>,
    },
    /// Run a command in the virtual machine
    Vm {
        #[command(flatten)]
        settings: vm::Settings,
        /// The command and its arguments
        #[arg(trailing_var_arg = true, required = true)]
        command: Vec<OsString>,
    },
}

fn main() -> ExitCode {
    vm::run_if_first_process();
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("xtask is a folder of the repository")
        .to_owned();
    let outcome = match Arguments::parse().task {
        Task::Lint => tasks::lint(&root),
        Task::Tidy => tidy::run(&root),
        Task::Docs => tasks::docs(&root),
        Task::Api { check: true } => api::check(&root),
        Task::Api { check: false } => api::write(&root),
        Task::OldPrograms => old_programs::check(&root),
        Task::Plugin => plugin::build(&root).map(drop),
        Task::Fuzz => fuzz::run(&root),
        Task::Nightly(settings) => nightly::run(&root, &settings),
        Task::Unselected => unselected::check(&root),
        Task::CratesAlone => tasks::crates_alone(&root),
        Task::Advisories => tasks::advisories(&root),
        Task::CargoInstall => tasks::demo_after_cargo_install(&root),
        Task::Images { dev } => {
            let profile = match dev {
                true => images::Profile::Dev,
                false => images::Profile::Release,
            };
            images::build(&root, &cargo::target(&root), profile)
        }
        Task::Install(settings) => install::on_cluster(&root, &settings),
        Task::Kind { values } => install::on_kind(&root, &values),
        Task::Render { into, values } => {
            let folder = into.unwrap_or_else(|| cargo::target(&root).join("manifests"));
            let values = manifests::render::parse(&values);
            values.and_then(|values| manifests::render::write(&root, &values, &folder))
        }
        Task::Manifests => tasks::write_generated(&root).and_then(|()| manifests::write(&root)),
        Task::Release(settings) => release::build(&root, &settings),
        Task::Newest { suite, cases } => newest::check(&root, suite.as_deref(), &cases),
        Task::WithOvn { suite, command } => debian::with_ovn(&root, suite.as_deref(), &command),
        Task::E2e {
            faults,
            upgrade_from,
            conformance,
            migration,
            policy_only,
            release,
            cases,
        } => {
            let suite = match upgrade_from {
                Some(version) => e2e::Suite::Upgrade(version),
                None if faults => e2e::Suite::Faults,
                None if conformance => e2e::Suite::Conformance,
                None if migration => e2e::Suite::Migration,
                None if policy_only => e2e::Suite::PolicyOnly,
                None if release => e2e::Suite::Release,
                None => e2e::Suite::Usual,
            };
            e2e::run(&root, &suite, &cases)
        }
        Task::E2eMachines { qemu, cases } => machines::run(&root, qemu, &cases),
        Task::E2eKernel {
            settings, cases, ..
        } => cases::on_kernel(&root, &settings, &cases),
        Task::Vm { settings, command } => vm::run(&root, &settings, None, &[command]),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
