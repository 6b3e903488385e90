//! The recorded requests between one client and one port of a server.
//!
//! ```text
//!   GET, succeeded ── shop ─┬─ orders ── {number}: 200
//!                           └─ users ─── {any} ── cart: 200, 304
//!   GET, denied ───── shop ─── admin: 403
//! ```
//!
//! Each method and outcome has a tree, with the hosts as its first level. A node with more than 16
//! children *folds* them into `{any}`. Failed requests have their own trees and bound, so a scan
//! neither folds nor displaces the paths that work.
//!
//! Invariant: the sum of all counts is the number of added requests.

use std::iter::once;

use super::Recorded;
use super::shape::{self, ANY, REST};
use crate::normal::{METHODS, is_host};

/// At most 256 lines, and one for each outcome that counts the others.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    trees: Vec<Tree>,
}

#[derive(Clone, Debug)]
struct Tree {
    method: &'static str,
    outcome: Outcome,
    root: Node,
    lines: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Succeeded = 200,
    Failed = 400,
    Denied = 403,
}

#[derive(Clone, Debug, Default)]
struct Node {
    children: Vec<(Box<str>, Node)>,
    /// The lines with a path that ends here.
    counts: Vec<Count>,
}

#[derive(Clone, Copy, Debug)]
struct Count {
    status: u16,
    count: u64,
    with_query: u64,
    last_ms: u64,
}

impl Requests {
    /// Adds the requests of a line, which may come from an untrusted source. Without `has_room`,
    /// only existing lines count them by their path.
    pub fn add(&mut self, line: &Recorded<&str>, has_room: bool) {
        let outcome = match (line.is_denied, line.has_succeeded()) {
            (true, _) => Outcome::Denied,
            (_, true) => Outcome::Succeeded,
            _ => Outcome::Failed,
        };
        let mut count = Count {
            status: line.status,
            count: line.count,
            with_query: line.with_query.min(line.count),
            last_ms: line.last_ms,
        };
        let method = METHODS.iter().find(|it| **it == line.method);
        if let Some(method) = method.filter(|_| is_valid(line)) {
            let has_room = has_room && self.has_room_for(outcome);
            let names = once(line.host).chain(shape::segments(line.path));
            let names = Vec::from_iter(names);
            if self.tree(method, outcome).add(&names, count, has_room) {
                return;
            }
        }
        count.status = outcome as u16;
        self.tree(ANY, outcome).add(&[ANY, REST], count, true);
    }

    /// Returns the number of lines.
    #[must_use]
    pub fn len(&self) -> usize {
        self.trees.iter().map(|it| it.lines).sum()
    }

    /// Returns whether it has no line.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns all lines, ordered by path and method.
    #[must_use]
    pub fn lines(&self) -> Vec<Recorded> {
        let mut lines = Vec::new();
        for tree in &self.trees {
            for (host, node) in &tree.root.children {
                node.visit("", &mut |path, count| {
                    lines.push(Recorded {
                        path: path.to_owned(),
                        method: tree.method.to_owned(),
                        host: host.to_string(),
                        status: count.status,
                        is_denied: tree.outcome == Outcome::Denied,
                        count: count.count,
                        with_query: count.with_query,
                        last_ms: count.last_ms,
                    });
                });
            }
        }
        lines.sort();
        lines
    }

    fn has_room_for(&self, outcome: Outcome) -> bool {
        let is_success = outcome == Outcome::Succeeded;
        let trees = self.trees.iter();
        let alike = trees.filter(|it| (it.outcome == Outcome::Succeeded) == is_success);
        let most = if is_success { SUCCEEDED } else { OTHERS };
        alike.map(|it| it.lines).sum::<usize>() < most
    }

    fn tree(&mut self, method: &'static str, outcome: Outcome) -> &mut Tree {
        let new = || Tree {
            method,
            outcome,
            root: Node::default(),
            lines: 0,
        };
        found_or_new(
            &mut self.trees,
            |it| it.outcome == outcome && it.method == method,
            new,
        )
    }
}

/// Returns whether a proxy could have recorded the host and the path.
fn is_valid(line: &Recorded<&str>) -> bool {
    let is_plain = |it: u8| it.is_ascii_graphic() && !br#"?#"\"#.contains(&it);
    (line.host == ANY || is_host(line.host))
        && line.path.starts_with('/')
        && line.path.bytes().all(is_plain)
}

impl Tree {
    /// Returns false if the count needs a new line, and there is no room.
    fn add(&mut self, names: &[&str], count: Count, has_room: bool) -> bool {
        let mut has_folded = false;
        let known = self.root.find(names, count.status, &mut has_folded);
        let is_known = known.map(|it| it.add(count)).is_some();
        let is_new = !is_known && has_room;
        if is_new {
            self.root.merge(Node::chain(names, count));
        }
        if is_new || has_folded {
            self.lines = self.root.lines();
        }
        is_known || is_new
    }
}

impl Node {
    /// Returns a node with one line.
    fn chain(names: &[&str], count: Count) -> Node {
        let end = Node {
            children: Vec::new(),
            counts: vec![count],
        };
        names.iter().rfold(end, |child, name| Node {
            children: vec![((*name).into(), child)],
            counts: Vec::new(),
        })
    }

    /// Returns the count of an existing line. Folds on the way, because that may make room.
    fn find(&mut self, names: &[&str], status: u16, has_folded: &mut bool) -> Option<&mut Count> {
        let Some((name, rest)) = names.split_first() else {
            return self.counts.iter_mut().find(|it| it.status == status);
        };
        *has_folded |= self.fold_for(name);
        let mut children = self.children.iter_mut();
        let (_, child) = children.find(|it| stands_for(&it.0, name))?;
        child.find(rest, status, has_folded)
    }

    fn merge(&mut self, other: Node) {
        for count in other.counts {
            match self.counts.iter_mut().find(|it| it.status == count.status) {
                Some(known) => known.add(count),
                None => self.counts.push(count),
            }
        }
        for (name, child) in other.children {
            self.fold_for(&name);
            let mut known = self.children.iter_mut();
            match known.find(|it| stands_for(&it.0, &name)) {
                Some((_, known)) => known.merge(child),
                None => self.children.push((name, child)),
            }
        }
    }

    /// Folds the children if this name would be one too many, or is `{any}`. Returns whether it
    /// has.
    fn fold_for(&mut self, name: &str) -> bool {
        let names = || self.children.iter().map(|it| &*it.0);
        if !is_foldable(name) || names().any(|it| stands_for(it, name)) {
            return false;
        }
        let least = if name == ANY { 1 } else { VALUES };
        if names().filter(|it| is_foldable(it)).count() < least {
            return false;
        }
        let mut folded = Node::default();
        for (_, child) in self.children.extract_if(.., |it| is_foldable(&it.0)) {
            folded.merge(child);
        }
        self.children.push((ANY.into(), folded));
        self.children.shrink_to_fit();
        true
    }

    fn lines(&self) -> usize {
        let below = self.children.iter().map(|it| it.1.lines());
        below.fold(self.counts.len(), usize::saturating_add)
    }

    fn visit(&self, path: &str, each: &mut dyn FnMut(&str, &Count)) {
        self.counts.iter().for_each(|count| each(path, count));
        for (name, child) in &self.children {
            child.visit(&format!("{path}/{name}"), each);
        }
    }
}

/// `{any}` stands for exactly one segment that is not empty.
fn is_foldable(name: &str) -> bool {
    !name.is_empty() && name != REST
}

fn stands_for(known: &str, name: &str) -> bool {
    known == name || known == ANY && is_foldable(name)
}

impl Count {
    fn add(&mut self, other: Count) {
        self.count = self.count.saturating_add(other.count);
        self.with_query = self.with_query.saturating_add(other.with_query);
        self.last_ms = self.last_ms.max(other.last_ms);
    }
}

#[expect(clippy::indexing_slicing, reason = "the index is that of an item")]
fn found_or_new<T>(
    items: &mut Vec<T>,
    is_wanted: impl Fn(&T) -> bool,
    new: impl FnOnce() -> T,
) -> &mut T {
    let index = items.iter().position(is_wanted).unwrap_or(items.len());
    if index == items.len() {
        items.push(new());
    }
    &mut items[index]
}

/// Most values of a segment.
const VALUES: usize = 16;
/// Most lines with a status below 400, and most others.
const SUCCEEDED: usize = 192;
const OTHERS: usize = 64;
