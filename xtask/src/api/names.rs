//! The public paths of all items, and the one name that the lists use for each item.
//!
//! rustdoc names an item by the place of its definition. That changes when the item moves to
//! another module or crate, although a `pub use` keeps users' code working. So an item is named
//! by a public path here: by the one that the lists already use, otherwise by the shortest.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Libraries, array};

/// An item of a library: the name of the crate, and rustdoc's number of the item.
pub(super) type Key = (String, u64);

/// Replaces the modules in the name of an item that appears in a signature and has no public path.
pub(super) const UNNAMED: &str = "::_::";

#[derive(Default)]
pub(super) struct Names {
    /// The name of each public item, except modules.
    pub(super) items: BTreeMap<Key, String>,
    /// For each library, the lines of its modules and of the further paths of items.
    pub(super) paths: BTreeMap<String, BTreeSet<String>>,
    /// Items by their kind and place of definition, which is how other crates refer to them.
    definitions: BTreeMap<(String, String), Key>,
}

impl Names {
    /// Names the items of the libraries. `listed` has the lines of the present lists.
    pub(super) fn new(libraries: &Libraries, listed: &BTreeSet<String>) -> Names {
        let mut names = Names::default();
        for (library, json) in libraries {
            let summaries = json["paths"].as_object().into_iter().flatten();
            for (id, summary) in summaries.filter(|(_, summary)| summary["crate_id"] == 0) {
                let key = id.parse().map(|id| (library.clone(), id));
                let entry = key.map(|key| (definition(summary), key));
                names.definitions.extend(entry);
            }
        }
        let mut found = BTreeMap::new();
        for (library, json) in libraries {
            let root = (library.clone(), json["root"].as_u64().unwrap_or_default());
            names.walk(libraries, &[root], library, &mut found);
        }
        let in_use: BTreeSet<&str> = listed
            .iter()
            .filter(|line| !line.starts_with("pub use ") && !line.starts_with("pub mod "))
            .flat_map(|line| line.split(|it: char| !it.is_alphanumeric() && !"_:".contains(it)))
            .map(|word| word.trim_end_matches(':'))
            .collect();
        for (key, mut paths) in found {
            paths.sort_by_key(|path| {
                let is_new = !in_use.contains(path.as_str());
                let depth = path.matches("::").count();
                (is_new, crate_of(path) != key.0, depth, path.clone())
            });
            let name = paths.remove(0);
            for path in paths {
                names.add_line(&path, format!("pub use {path} = {name}"));
            }
            names.items.insert(key, name);
        }
        // Users cannot name these structs, but they can read the fields of one that they receive.
        for key in names.definitions.values() {
            let item = &libraries[&key.0]["index"][key.1.to_string()];
            if let (true, Some(name)) = (item["inner"]["struct"].is_object(), item["name"].as_str())
            {
                let name = format!("{}{UNNAMED}{name}", key.0);
                names.items.entry(key.clone()).or_insert(name);
            }
        }
        names
    }

    /// Returns the name of an item that a library's JSON refers to. `paths` is that JSON's table
    /// of definitions. `None` if the table lacks the item.
    pub(super) fn of(&self, library: &str, paths: &Value, id: u64) -> Option<String> {
        let key = self.resolve(library, paths, id);
        if let Some(name) = key.as_ref().and_then(|key| self.items.get(key)) {
            return Some(name.clone());
        }
        let path = segments(&paths[id.to_string()]);
        Some(match path[..] {
            [] => return None,
            ["core" | "alloc" | "std", module, .., name] => match name {
                "Error" | "Result" | "Write" if module != "result" => format!("{module}::{name}"),
                _ => name.to_owned(),
            },
            [first, .., name] if self.paths.contains_key(first) => {
                format!("{first}{UNNAMED}{name}")
            }
            _ => path.join("::"),
        })
    }

    /// Finds the paths below the last of `modules`, which users reach as `prefix`.
    fn walk(
        &mut self,
        libraries: &Libraries,
        modules: &[Key],
        prefix: &str,
        found: &mut BTreeMap<Key, Vec<String>>,
    ) {
        let item_of = |(library, id): &Key| &libraries[library]["index"][id.to_string()];
        let Some((module, outer)) = modules.split_last() else {
            return;
        };
        self.add_line(prefix, format!("pub mod {prefix}"));
        if outer.contains(module) {
            return;
        }
        let (library, paths) = (&module.0, &libraries[&module.0]["paths"]);
        let members = array(&item_of(module)["inner"]["module"]["items"]);
        for id in members.iter().filter_map(Value::as_u64) {
            let item = item_of(&(library.clone(), id));
            let import = &item["inner"]["use"];
            let (name, id) = match import.is_null() {
                true => (&item["name"], Some(id)),
                false => (&import["name"], import["id"].as_u64()),
            };
            let Some(name) = name.as_str() else { continue };
            let is_glob = import["is_glob"] == true;
            let path = format!("{prefix}::{}", if is_glob { "*" } else { name });
            let key = id.and_then(|id| self.resolve(library, paths, id));
            match key.filter(|key| !item_of(key).is_null()) {
                Some(key) if item_of(&key)["inner"]["module"].is_object() => {
                    let prefix = if is_glob { prefix } else { &path };
                    self.walk(libraries, &[modules, &[key]].concat(), prefix, found);
                }
                Some(key) if !is_glob => found.entry(key).or_default().push(path),
                _ => {
                    let source = id.and_then(|id| self.of(library, paths, id));
                    let source = source.as_deref().unwrap_or(name);
                    self.add_line(&path, format!("pub use {path} = {source}"));
                }
            }
        }
    }

    /// Returns the item behind a number in a library's JSON. `None` for items of other projects.
    fn resolve(&self, library: &str, paths: &Value, id: u64) -> Option<Key> {
        let summary = &paths[id.to_string()];
        match summary.is_null() || summary["crate_id"] == 0 {
            true => Some((library.to_owned(), id)),
            false => self.definitions.get(&definition(summary)).cloned(),
        }
    }

    fn add_line(&mut self, path: &str, line: String) {
        let lines = self.paths.entry(crate_of(path).to_owned()).or_default();
        lines.insert(line);
    }
}

fn definition(summary: &Value) -> (String, String) {
    (summary["kind"].to_string(), segments(summary).join("::"))
}

fn segments(summary: &Value) -> Vec<&str> {
    let path = array(&summary["path"]);
    path.iter().filter_map(Value::as_str).collect()
}

fn crate_of(path: &str) -> &str {
    path.split("::").next().unwrap_or(path)
}
