//! Says when the verdict of a trace depends on a domain name.
//!
//! Only the sender's node knows what the sender has resolved. So the packet is traced once more for
//! each name in the sender's rules, as if its destination were an address of that name.

use weft_schema::internal::domain_name::Pattern;

use super::Sending;
use super::http::entries;
use crate::directory::{Named, name_of};
use crate::facts::PathFacts;

/// Changes the paths of a packet that is not delivered, if it would be with a domain name.
/// `resolved` has each name of the sender, with the paths that it would give the packet.
pub(super) fn qualify(
    paths: &mut [PathFacts],
    sending: &Sending<'_>,
    resolved: impl Iterator<Item = (Pattern, Vec<PathFacts>)>,
) {
    let mut opening = resolved.filter_map(|(name, paths)| {
        Some((
            name.written().to_owned(),
            paths.into_iter().find(|it| it.is_delivered)?,
        ))
    });
    let Some((first, opened)) = opening.next() else {
        return;
    };
    let names = Vec::from_iter(std::iter::once(first).chain(opening.map(|(name, _)| name)));
    let sender = name_of(sending.from);
    let mut list = names.get(..SHOWN).unwrap_or(&names).join(" or ");
    if names.len() > SHOWN {
        list += &format!(" or one of {} more", names.len() - SHOWN);
    }
    for path in paths {
        // A public name seldom has the address of a pod, so the denial remains the answer.
        if matches!(sending.to, Some(Named::Port(_) | Named::Service(_))) {
            path.notes.push(format!(
                "It passes only while {sender} has resolved {list} to the receiver's address."
            ));
            continue;
        }
        let mut notes = vec![
            format!("It passes while {sender} has resolved {list} to this address."),
            format!("Otherwise: {}", path.end),
        ];
        notes.extend(opened.http.filters.iter().flat_map(entries));
        *path = PathFacts {
            is_open: true,
            end: "Not known: the verdict depends on a domain name.".to_owned(),
            notes,
            nodes: path.nodes.clone(),
            hops: opened.hops.clone(),
            rules: opened.rules.clone(),
            ..PathFacts::default()
        };
    }
}

/// Most names in a sentence.
const SHOWN: usize = 5;
