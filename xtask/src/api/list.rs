//! Turns rustdoc's JSON into a line for each public item. The crate `public-api` writes the
//! signatures.
//!
//! Before that, the JSON loses what differs between versions of Rust, and items get their
//! [names](super::names). Afterwards a line gets a comment if users may rely on a complete set of
//! members, so that one more member changes the line:
//!
//! ```text
//! pub struct weft_compiler::Node // exhaustive: encap_ip, tunnel_ofport
//! pub trait weft_expr::Sets // required: addresses, ports
//! ```

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{
    Libraries, Lists, array,
    names::{Names, UNNAMED},
};

/// Start of the comment of a struct, enum or variant that users can build or match completely.
pub(super) const EXHAUSTIVE: &str = " // exhaustive:";

/// Returns the lines of each library. `listed` has the lines of the present lists.
pub(super) fn of(libraries: Libraries, listed: &BTreeSet<String>) -> Result<Lists> {
    let names = Names::new(&libraries, listed);
    let mut lists = Lists::new();
    for (library, mut json) in libraries {
        simplify(&library, &mut json, &names).context("rustdoc's JSON has no index")?;
        let signatures = signatures(&json).with_context(|| format!("listing {library}"))?;
        let paths = names.paths[&library].iter().cloned();
        let mut seen = BTreeSet::new();
        let lines = paths.chain(signatures).filter(|it| seen.insert(it.clone()));
        lists.insert(library.clone(), lines.collect());
    }
    drop_unreachable(&mut lists);
    Ok(lists)
}

/// Returns the path of the line's item. An `impl` has none, so its whole line is returned.
pub(super) fn subject(line: &str) -> &str {
    let mut words = line.split([' ', '(']);
    let path = words.find(|word| word.contains("::"));
    let path = path.filter(|_| !line.starts_with("impl"));
    path.unwrap_or(line).trim_end_matches(':')
}

/// Removes the lines of unnamed types that no public item leads to, such as those of `internal`,
/// and every `impl` that involves an unnamed type.
fn drop_unreachable(lists: &mut Lists) {
    let is_kept = |line: &str, reached: &BTreeSet<String>| match unnamed(subject(line)).next() {
        Some(owner) => !line.starts_with("impl") && reached.contains(owner),
        None => true,
    };
    let mut reached = BTreeSet::new();
    loop {
        let kept = lists.values().flatten().filter(|it| is_kept(it, &reached));
        let next: BTreeSet<String> = kept.flat_map(|it| unnamed(it)).map(String::from).collect();
        if next == reached {
            break;
        }
        reached = next;
    }
    for lines in lists.values_mut() {
        lines.retain(|line| is_kept(line, &reached));
    }
}

/// Returns the last part of each unnamed type in the text: `Report` for `net::_::Report::lines`.
fn unnamed(text: &str) -> impl Iterator<Item = &str> {
    let rests = text.split(UNNAMED).skip(1);
    rests.filter_map(|rest| rest.split(|it: char| !it.is_alphanumeric()).next())
}

/// Rewrites the JSON to one module without a name, which has each item once, under its full name.
fn simplify(library: &str, json: &mut Value, names: &Names) -> Option<()> {
    let paths = std::mem::replace(&mut json["paths"], json!({}));
    let root = json["root"].to_string();
    let index = json["index"].as_object_mut()?;
    index.retain(|_, item| is_promised(&item["inner"]["impl"], &paths));
    let associated_types: Vec<Value> = index
        .values()
        .filter(|item| item["inner"]["assoc_type"].is_object())
        .map(|item| item["id"].clone())
        .collect();
    for item in index.values_mut() {
        simplify_item(item, &associated_types);
        rename(&mut item["inner"], &|id| names.of(library, &paths, id));
    }
    let mut members = Vec::new();
    for ((_, id), name) in names.items.iter().filter(|(key, _)| key.0 == library) {
        index.get_mut(&id.to_string())?["name"] = json!(name);
        members.push(id);
    }
    let root = index.get_mut(&root)?;
    root["name"] = Value::Null;
    root["inner"]["module"]["items"] = json!(members);
    Some(())
}

/// Returns false for an `impl` that follows from others, or that comes and goes with the compiler.
fn is_promised(implementation: &Value, paths: &Value) -> bool {
    let path = &paths[implementation["trait"]["id"].to_string()]["path"];
    let name = array(path).last().and_then(Value::as_str);
    implementation["blanket_impl"].is_null()
        && implementation["is_negative"] != true
        && name != Some("StructuralPartialEq")
        && (implementation["is_synthetic"] != true || matches!(name, Some("Send" | "Sync")))
}

fn simplify_item(item: &mut Value, associated_types: &[Value]) {
    if let Some(implementation) = item["inner"].get_mut("impl") {
        // The trait already fixes the signatures of its functions.
        if implementation["trait"].is_object()
            && let Some(members) = implementation["items"].as_array_mut()
        {
            members.retain(|id| associated_types.contains(id));
        }
        if implementation["is_synthetic"] == true {
            implementation["generics"] = json!({"params": [], "where_predicates": []});
        }
    }
    // Users cannot tell whether a struct without public fields is a tuple.
    if let Some(kind) = item.pointer_mut("/inner/struct/kind")
        && matches!(array(&kind["tuple"]), fields @ [_, ..] if fields.iter().all(Value::is_null))
    {
        *kind = json!({"plain": {"fields": [], "has_stripped_fields": true}});
    }
    let is_marked = array(&item["attrs"]).contains(&json!("non_exhaustive"));
    item["attrs"] = json!(Vec::from_iter(is_marked.then_some("non_exhaustive")));
    for unused in ["docs", "span", "stability", "const_stability"] {
        item[unused] = Value::Null;
    }
}

/// Gives every reference to a type or trait its name, and sorts bounds by these names.
fn rename(value: &mut Value, name_of: &impl Fn(u64) -> Option<String>) {
    // The path of the trait in `Self::Item` is empty.
    if value["path"].as_str().is_some_and(|path| !path.is_empty())
        && let Some(name) = value["id"].as_u64().and_then(name_of)
    {
        value["path"] = json!(name);
        // `public-api` prints `path` as it is if no item has this number.
        value["id"] = json!(u32::MAX);
    }
    match value {
        Value::Array(values) => values.iter_mut().for_each(|it| rename(it, name_of)),
        Value::Object(values) => values.values_mut().for_each(|it| rename(it, name_of)),
        _ => {}
    }
    // A derive adds its bound at a place that is the compiler's choice.
    if let Some(Value::Array(bounds)) = value.get_mut("bounds") {
        bounds.sort_by_key(|it| it["trait_bound"]["trait"]["path"].to_string());
    }
}

fn signatures(json: &Value) -> Result<Vec<String>> {
    let index = &json["index"];
    let mut lines = Vec::new();
    for (id, line) in render(json)? {
        let item = &index[id.to_string()];
        let inner = &item["inner"];
        // The head of an inherent `impl` only matters for the bounds of its parameters.
        let is_plain_impl = line.starts_with("impl ") && inner["impl"]["trait"].is_null();
        if is_plain_impl || inner["module"].is_object() {
            continue;
        }
        // A private field has the same effect as the attribute, and the comment covers both.
        let line = match inner["variant"].is_object() {
            true => &line,
            false => line.trim_start_matches("#[non_exhaustive] "),
        };
        lines.push(line.to_owned() + &members(item, index).unwrap_or_default());
        if inner["trait"]["is_dyn_compatible"] == true {
            lines.extend(item["name"].as_str().map(|name| format!("dyn {name}")));
        }
    }
    Ok(lines)
}

/// Returns the number and the signature of each item.
#[cfg(feature = "api")]
fn render(json: &Value) -> Result<Vec<(u32, String)>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, serde_json::to_vec(json)?)?;
    let api = public_api::Builder::from_rustdoc_json(file.path()).build();
    let api = api.with_context(|| {
        let format = &json["format_version"];
        format!("rustdoc's JSON has format {format}; update the crate public-api")
    })?;
    Ok(api.items().map(|it| (it.id().0, it.to_string())).collect())
}

#[cfg(not(feature = "api"))]
fn render(_json: &Value) -> Result<Vec<(u32, String)>> {
    anyhow::bail!("this task needs the feature `api`: run it with cargo xtask")
}

/// Returns the comment with the item's members, or `None` if the item may gain members.
fn members(item: &Value, index: &Value) -> Option<String> {
    let (kind, inner) = item["inner"].as_object()?.iter().next()?;
    let (start, ids) = match kind.as_str() {
        _ if !array(&item["attrs"]).is_empty() => return None,
        _ if item["name"].as_str()?.contains(UNNAMED) => return None,
        "trait" => (" // required:", &inner["items"]),
        "enum" if inner["has_stripped_variants"] == false => (EXHAUSTIVE, &inner["variants"]),
        "struct" | "variant" => (EXHAUSTIVE, all_fields(&inner["kind"])?),
        _ => return None,
    };
    let names: BTreeSet<&str> = array(ids)
        .iter()
        .map(|id| &index[id.to_string()])
        .filter(|member| !has_default(&member["inner"]))
        .filter_map(|member| member["name"].as_str())
        .collect();
    // The line of any other variant already has the types of all its fields.
    if kind == "variant" && inner["kind"]["struct"].is_null() {
        return None;
    }
    let comment = format!("{start} {}", Vec::from_iter(names).join(", "));
    Some(comment.trim_end().to_owned())
}

/// Returns the fields of a struct or variant, or `None` if one of them is private or hidden.
fn all_fields(kind: &Value) -> Option<&Value> {
    match kind.get("plain").or(kind.get("struct")) {
        Some(named) => (named["has_stripped_fields"] == false).then(|| &named["fields"]),
        None => Some(&kind["tuple"]).filter(|fields| !array(fields).contains(&Value::Null)),
    }
}

/// Returns whether an implementation of a trait may leave this member out.
fn has_default(member: &Value) -> bool {
    member["function"]["has_body"] == true
        || !member["assoc_const"]["value"].is_null()
        || !member["assoc_type"]["type"].is_null()
}
