//! Answers from facts that are hard to provoke on real switches, and the files for monitoring.

mod answers;
mod changes;
mod connections;
mod map;
mod marks;
mod monitoring;
mod network;
mod pages;
mod ports;

/// A name with markup, an escape sequence, a quote and a line feed.
const HOSTILE: &str = "<script>\u{1b}[2J\u{9b}\"\n✓";
