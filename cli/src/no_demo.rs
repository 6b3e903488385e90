//! Replaces `weft demo` in builds without it. Images do not include the demo, because they have no
//! Open vSwitch.

use std::{ffi::OsString, process::ExitCode};

use crate::{arguments::Demo, terminal};

pub(crate) fn main(_: Demo, _: Vec<OsString>) -> ExitCode {
    terminal::write_stderr("weft: this program was built without the demo; use make demo\n");
    ExitCode::FAILURE
}

pub(crate) fn print_failure(_: &str) {}

pub(crate) fn become_init_if_asked() -> Option<ExitCode> {
    None
}
