//! Finds the files of a crate that each of its files depends on.
//!
//! A file depends on another one if it names an item that the other defines. Paths are followed
//! through `use` declarations, so a module that only re-exports an item is not on the way. Tests,
//! comments and strings do not count. The code is read as tokens, so paths in macros do count.
//!
//! Without types, a call such as `value.method()` cannot be attributed to a file, and is ignored.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The segments of a path such as `crate::acl::Step`.
type Path = Vec<String>;

/// The modules of a crate, by their path from its root.
#[derive(Default)]
pub(super) struct Crate(BTreeMap<Path, Module>);

#[derive(Default)]
struct Module {
    file: String,
    /// The target of each name that a `use` declaration introduces.
    imports: BTreeMap<String, Path>,
    /// All paths in the code, as they are written.
    mentions: BTreeSet<Path>,
}

/// Most `use` declarations to follow for one path. `use uuid::uuid` seems to refer to itself.
const HOPS_MAX: u8 = 16;

impl Crate {
    /// Reads a file. `path` is its place below `src/`.
    pub(super) fn add(&mut self, file: &str, path: &str, text: &str) -> Result<()> {
        let mut module = Path::from_iter(path.trim_end_matches(".rs").split('/').map(Into::into));
        if matches!(path, "lib.rs" | "main.rs") || path.ends_with("/mod.rs") {
            module.pop();
        }
        if !module.iter().any(|name| name == "tests") {
            let tokens = text.parse().map_err(|error| anyhow!("{file}: {error}"))?;
            self.read(file, &module, tokens);
        }
        Ok(())
    }

    /// Lists each file with a file that it depends on, and the name by which it does. The files of
    /// enclosing modules are left out.
    pub(super) fn uses(&self) -> impl Iterator<Item = [&str; 3]> {
        self.0.iter().flat_map(move |(name, module)| {
            module.mentions.iter().filter_map(move |path| {
                let (home, other) = self.0.get_key_value(&self.home(name, path, HOPS_MAX)?)?;
                let is_foreign = !name.starts_with(home) && other.file != module.file;
                is_foreign.then_some([module.file.as_str(), &other.file, path.last()?])
            })
        })
    }

    /// Returns the module that defines the item of a path. `None` if the path names a module.
    fn home(&self, module: &[String], path: &[String], hops: u8) -> Option<Path> {
        let (first, rest) = path.split_first()?;
        let child = [module, std::slice::from_ref(first)].concat();
        let has_child = self.0.contains_key(&child);
        match (first.as_str(), self.0.get(module)?.imports.get(first)) {
            ("crate", _) => self.home(&[], rest, hops),
            ("self", _) => self.home(module, rest, hops),
            ("super", _) => self.home(module.split_last()?.1, rest, hops),
            // A function may have the name of its module. The last segment means the function.
            (_, Some(target)) if rest.is_empty() || !has_child => {
                self.home(module, &[&target[..], rest].concat(), hops.checked_sub(1)?)
            }
            _ if has_child => self.home(&child, rest, hops),
            _ => Some(module.to_vec()),
        }
    }

    fn read(&mut self, file: &str, name: &[String], tokens: TokenStream) {
        let tokens = Vec::from_iter(tokens);
        let (mut rest, mut is_export) = (&tokens[..], false);
        while let [first, tail @ ..] = rest {
            let module = self.0.entry(name.to_vec()).or_default();
            file.clone_into(&mut module.file);
            rest = match (first, tail) {
                (_, [TokenTree::Group(attribute), ..])
                    if is(first, "#") && is_test(&attribute.stream()) =>
                {
                    let end = tail.iter().position(|it| is(it, ";") || is_block(it));
                    &tail[end.map_or(tail.len(), |end| end + 1)..]
                }
                (_, [TokenTree::Ident(child), TokenTree::Group(body), tail @ ..])
                    if is(first, "mod") =>
                {
                    self.read(file, &[name, &[child.to_string()]].concat(), body.stream());
                    tail
                }
                (_, [TokenTree::Group(_), next, ..]) if is(first, "pub") && is(next, "use") => {
                    &tail[1..]
                }
                (_, [next, ..]) if is(first, "use") && !is(next, "<") => {
                    let end = tail.iter().position(|it| is(it, ";"));
                    let (tree, tail) = tail.split_at(end.unwrap_or(tail.len()));
                    module.import(Path::new(), tree, is_export);
                    tail
                }
                // A field, a method, or a name that is being defined.
                (_, [TokenTree::Ident(_), tail @ ..])
                    if [".", "fn", "mod"].iter().any(|it| is(first, it)) =>
                {
                    tail
                }
                (TokenTree::Ident(start), mut tail) => {
                    let mut path = vec![start.to_string()];
                    while let [one, two, TokenTree::Ident(next), after @ ..] = tail
                        && is(one, ":")
                        && is(two, ":")
                    {
                        path.push(next.to_string());
                        tail = after;
                    }
                    module.mentions.insert(path);
                    tail
                }
                (TokenTree::Group(group), _) => {
                    self.read(file, name, group.stream());
                    tail
                }
                _ => tail,
            };
            is_export = is(first, "pub");
        }
    }
}

impl Module {
    /// Records the tree of a `use` declaration below `path`. A private import is a dependency even
    /// if the code never names it, because it may be a trait.
    fn import(&mut self, mut path: Path, tree: &[TokenTree], is_export: bool) {
        let mut parts = tree.split(|it| is(it, "as"));
        for token in parts.next().unwrap_or_default() {
            match token {
                TokenTree::Group(group) => {
                    let branches = Vec::from_iter(group.stream());
                    for branch in branches.split(|it| is(it, ",")).filter(|it| !it.is_empty()) {
                        self.import(path.clone(), branch, is_export);
                    }
                    return;
                }
                _ if is(token, ":") || is(token, "self") => {}
                _ => path.push(token.to_string()),
            }
        }
        let alias = parts.flatten().next().map(TokenTree::to_string);
        let name = alias.or(path.last().cloned()).unwrap_or_default();
        if !is_export || name == "*" {
            self.mentions.insert(path.clone());
        }
        if !matches!(name.as_str(), "*" | "_") {
            self.imports.insert(name, path);
        }
    }
}

/// Returns true if a token is this word or punctuation mark.
fn is(token: &TokenTree, text: &str) -> bool {
    match token {
        TokenTree::Ident(word) => word == text,
        TokenTree::Punct(mark) => text.chars().eq([mark.as_char()]),
        TokenTree::Group(_) | TokenTree::Literal(_) => false,
    }
}

fn is_block(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace)
}

fn is_test(attribute: &TokenStream) -> bool {
    let text = attribute.to_string().replace(' ', "");
    text == "cfg(test)" || text.starts_with("cfg(all(test,")
}
