//! The verdict about a path that passes the proxy for HTTP rules.
//!
//! The flows of a trace only show that an ACL allows the connection. Its row has the rules, so the
//! replica adds them to the path as [`Filter`]s. The command evaluates a request itself, with the
//! proxy's own matcher. So no header is sent to a replica.

use weft_requests::internal::{Decision, Request, Rule, decide};
use weft_schema::internal::AclRow;
use weft_schema::internal::http::{self, Direction};

use crate::directory::Directory;
use crate::facts::{Facts, Filter, Filtered, PathFacts};

/// Returns whether an ACL sends connections to the proxy, which may deny some of their requests.
#[must_use]
pub fn limits_requests(acl: &AclRow) -> bool {
    http::ticket_of(acl).is_some() && !allows_all(&rules_of(acl))
}

/// Adds the proxy to a path, if this ACL has a ticket.
pub(super) fn pass_proxy(path: &mut PathFacts, acl: &AclRow) {
    if http::ticket_of(acl).is_none() {
        return;
    }
    let filter = Filter {
        is_egress: acl.direction == "from-lport",
        rules: rules_of(acl),
    };
    if !path.http.filters.contains(&filter) {
        path.pass(format!("proxy for {}", filter.direction()));
        path.http.filters.push(filter);
    }
}

/// Changes a delivered path with filters. It fails without a proxy, and else depends on the
/// request.
pub(super) fn qualify(path: &mut PathFacts, directory: &Directory) {
    let filters = std::mem::take(&mut path.http.filters);
    if !path.is_delivered || filters.is_empty() {
        return;
    }
    let lacks_proxy = |it: &&Filter| !directory.has_members(it.proxy().ready_replicas());
    if let Some(filter) = filters.iter().find(lacks_proxy) {
        let cause = format!("no replica of {} is ready", filter.proxy().proxy());
        drop_path(path, "Dropped", cause);
        let remedy = "HTTP rules need that Deployment. For the reason, run: weft status";
        return path.notes.push(remedy.to_owned());
    }
    let (end, notes) = (path.end.clone(), path.notes.clone());
    let limiting = Vec::from_iter(filters.iter().filter(|it| !allows_all(&it.rules)));
    if !limiting.is_empty() {
        path.stop("Not known", "the verdict depends on the request".to_owned());
        (path.is_open, path.is_delivered) = (true, false);
        path.notes = limiting.into_iter().flat_map(entries).collect();
        (path.notes).push("To evaluate one, add: --request 'GET /path'".to_owned());
    }
    path.http = Filtered {
        filters,
        end,
        notes,
    };
}

impl Facts {
    /// Gives each path of a trace the verdict of its HTTP rules about a request.
    pub fn evaluate_request(&mut self, request: &Request) {
        for path in self.trace.iter_mut().flat_map(|it| &mut it.paths) {
            if !path.http.filters.is_empty() {
                evaluate(path, request);
            } else if path.is_delivered {
                (path.notes).push("No HTTP rule applies to this connection.".to_owned());
            }
        }
    }
}

fn evaluate(path: &mut PathFacts, request: &Request) {
    let http = std::mem::take(&mut path.http);
    (path.is_open, path.is_delivered) = (false, true);
    (path.end, path.notes, path.cause) = (http.end, http.notes, String::new());
    for filter in &http.filters {
        let cause = match decide(&filter.rules, request) {
            Decision::Allowed { rule, entry } => {
                let rule = filter.rules.get(rule);
                let found = rule.and_then(|it| Some((&it.name, it.entries.get(entry)?)));
                (path.notes).extend(found.map(|(rule, entry)| format!("{rule} allows {entry}")));
                continue;
            }
            Decision::Denied => {
                "no HTTP rule allows the request, so the client gets 403".to_owned()
            }
            Decision::Redirected(target) => {
                format!("the path has an escaped slash, so the client gets 307 to {target}")
            }
            Decision::Refused(status) => {
                format!("the request is ambiguous or invalid, so the client gets {status}")
            }
        };
        let verdict = format!("Denied by the proxy for {}", filter.direction());
        drop_path(path, &verdict, cause);
        path.notes = entries(filter);
        let mut all = filter.rules.iter().flat_map(|it| &it.entries);
        if !request.has_host() && all.any(|it| !it.host.is_empty()) {
            (path.notes).push("The request has no host. Add: --header 'Host: NAME'".to_owned());
        }
        return;
    }
}

fn drop_path(path: &mut PathFacts, verdict: &str, cause: String) {
    path.stop(verdict, cause);
    (path.is_delivered, path.result) = (false, "dropped".to_owned());
    (path.socket, path.probe) = (None, None);
}

/// Returns a sentence for each entry of a filter.
pub(super) fn entries(filter: &Filter) -> Vec<String> {
    let rules = filter.rules.iter();
    let all = rules.flat_map(|rule| rule.entries.iter().map(move |entry| (&rule.name, entry)));
    let shown = all.clone().take(SHOWN);
    let mut lines = Vec::from_iter(shown.map(|(rule, entry)| format!("{rule} allows {entry}")));
    match all.count() {
        0 => lines.push("The rules have no valid entry. For the reason, run: weft status".into()),
        1..=SHOWN => {}
        count => lines.push(format!("{} more entries are not shown.", count - SHOWN)),
    }
    lines
}

/// Returns the HTTP rules of an ACL.
#[must_use]
pub fn rules_of(acl: &AclRow) -> Vec<Rule> {
    let text = acl.external_ids.get(http::RULES);
    (text.and_then(|it| serde_json::from_str(it).ok())).unwrap_or_default()
}

fn allows_all(rules: &[Rule]) -> bool {
    let mut entries = rules.iter().flat_map(|it| &it.entries);
    entries.any(|it| it.allows_all())
}

impl Filter {
    const fn proxy(&self) -> Direction {
        match self.is_egress {
            true => Direction::Egress,
            false => Direction::Ingress,
        }
    }

    const fn direction(&self) -> &'static str {
        if self.is_egress { "egress" } else { "ingress" }
    }
}

/// Most entries in an answer.
const SHOWN: usize = 20;
