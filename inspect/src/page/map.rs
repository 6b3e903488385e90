//! The map: workloads and the connections between them, as a drawing and as a table.
//!
//! ```text
//!  lines ─graph.rs─▶ cards and arrows ─layout.rs─▶ coordinates ─drawing.rs─▶ SVG
//! ```
//!
//! A *line* counts the recorded connections between two *ends*, such as workloads, to one port and
//! with one verdict. A *card* is the box of an end. The parameter `of` is a namespace or a
//! workload. Without it, the cards are namespaces.
//!
//! Must not: depend on counts or times for the layout. Cards would then move at each reload.

mod drawing;
mod graph;
mod layout;

use std::cmp::Reverse;

use maud::{Html, html};

use super::parts::{headline, mark, text, title, url};
use super::{Content, Controllers, Request};
use crate::Query;
use crate::answer::connections::{connections_of, verdict_text};
use crate::connections::{Connection, Detail, End, EndKind, Selection, Verdict};
use crate::document::Level;
use crate::words::{age, count, grouped, list};
use graph::{Arrow, Graph, Roles};
use layout::Layout;

pub(super) async fn page(request: &Request<'_, impl Controllers>) -> Content {
    let view = View {
        of: request.get("of"),
        switches: SWITCHES.map(|(name, _)| !request.get(name).is_empty()),
    };
    let query = Query::Connections(view.selection());
    let snapshot = request.source.ask(&query).await?;
    let Ok(mut all) = connections_of(&snapshot) else {
        let answer = snapshot.answer(&query, request.now_ms);
        return Ok(html! { (view.controls()) (headline(&answer)) });
    };
    let (selected, [.., has_routine]) = (all.connections.len(), view.switches);
    all.connections.retain(|it| has_routine || !is_routine(it));
    let (lines, now_ms) = (&all.connections, all.coverage.now_ms);
    let mut verdict = all.coverage.finding(&view.summary(lines));
    if selected > lines.len() {
        let hidden = count(selected - lines.len(), "line");
        verdict
            .details
            .push(format!("Hidden: {hidden} of DNS and probes."));
    }
    let (graph, layout) = arranged(lines, view.of);
    Ok(html! {
        (view.controls())
        (title(&verdict))
        @if !lines.is_empty() {
            (drawing::svg(&graph, &layout, &view, now_ms))
            (legend(&graph, &view))
            (table(lines, &view, now_ms))
            (folded(&graph, &view))
        }
    })
}

/// Lays the map out with one card for each end. If its arrows are then hard to follow, ends get
/// separate cards as sender and as receiver.
fn arranged<'a>(lines: &'a [Connection], of: &str) -> (Graph<'a>, Layout) {
    let with = |roles| {
        let graph = Graph::new(lines, of, roles);
        let layout = Layout::new(&graph);
        (graph, layout)
    };
    // The map of one workload has its clients on the left, and its servers on the right.
    let joined = (!of.contains('/')).then(|| with(Roles::Joined));
    let joined = joined.filter(|it| !it.1.is_tangled);
    joined.unwrap_or_else(|| with(Roles::Apart))
}

/// The parameters of the page.
#[derive(Clone, Copy)]
struct View<'a> {
    /// Empty, `shop`, or `shop/web`.
    of: &'a str,
    /// The state of each of [`SWITCHES`].
    switches: [bool; 3],
}

impl View<'_> {
    fn selection(&self) -> Selection {
        let [is_denied_only, is_recent, _] = self.switches;
        let mut selection = Selection {
            is_denied_only,
            within_ms: is_recent.then_some(RECENT_MS),
            limit: Some(LINES),
            ..Selection::default()
        };
        match self.of {
            "" => selection.detail = Detail::Namespaces,
            "outside" | "nodes" => selection.around = Some(self.of.to_owned()),
            name if name.contains(['/', '.', ':']) => selection.around = Some(name.to_owned()),
            name => selection.namespace = Some(name.to_owned()),
        }
        selection
    }

    fn url(&self) -> String {
        let on = SWITCHES.iter().zip(self.switches).filter(|it| it.1);
        let of = Some(("of", self.of)).filter(|it| !it.1.is_empty());
        let parameters = of.into_iter().chain(on.map(|((name, _), _)| (*name, "1")));
        url("/map", &Vec::from_iter(parameters))
    }

    /// The address of the map around an end. `None` if no name selects it.
    fn url_of(&self, end: &End) -> Option<String> {
        let of = &match (end.kind, end.address, end.name.as_str()) {
            (EndKind::Workload, _, "") => end.namespace.clone(),
            (EndKind::Workload, ..) => end.to_string(),
            (EndKind::Port, _, name) if !name.is_empty() => format!("/{name}"),
            (EndKind::Port, ..) => "/".to_owned(),
            (EndKind::Node, ..) => "nodes".to_owned(),
            (EndKind::Outside, Some(address), _) => address.to_string(),
            (EndKind::Outside, None, "") => "outside".to_owned(),
            (EndKind::Outside, None, domain) => domain.to_owned(),
            (EndKind::Any, ..) => return None,
        };
        Some(View { of, ..*self }.url())
    }

    /// The address of a line's trace. A line between namespaces leads to their workloads instead.
    fn url_of_line(&self, line: &Connection) -> Option<String> {
        if let Some(it) = &line.trace {
            let (ends, packet) = (
                [("from", &*it.from), ("to", &*it.to)],
                [("probe", &*it.probe), ("family", &*it.family)],
            );
            return Some(url("/path", &[ends, packet].concat()));
        }
        let mut ends = [&line.to, &line.from].into_iter();
        let end = ends.find(|it| matches!(it.kind, EndKind::Workload | EndKind::Port));
        self.url_of(end.filter(|_| self.of.is_empty())?)
    }

    fn summary(&self, lines: &[Connection]) -> String {
        let denied = lines.iter().filter(|it| it.verdict == Verdict::Denied);
        let denied = denied.map(|it| it.count).fold(0, u64::saturating_add);
        let all = lines.iter().map(|it| it.count).fold(0, u64::saturating_add);
        match (all, denied) {
            (0, _) => "No connections".to_owned(),
            (1, 0) => "1 connection".to_owned(),
            (_, 0) => format!("{} connections", grouped(all)),
            (1, _) => "1 denied connection".to_owned(),
            _ => format!("{} connections ({} denied)", grouped(all), grouped(denied)),
        }
    }

    fn controls(&self) -> Html {
        let namespace = self
            .of
            .split_once('/')
            .map(|it| it.0)
            .filter(|it| !it.is_empty() && *it != "node" && !it.contains(['.', ':']));
        let with = |of| View { of, ..*self }.url();
        html! {
            .controls {
                nav aria-label="Scope" {
                    a href=(with("")) aria-current=[self.of.is_empty().then_some("page")] { "All namespaces" }
                    @if let Some(namespace) = namespace { a href=(with(namespace)) { (text(namespace)) } }
                    @if !self.of.is_empty() { a href=(self.url()) aria-current="page" { (text(self.of)) } }
                }
                // Lines between namespaces have no ports, so none of them is routine.
                @for (number, (_, label)) in SWITCHES.iter().enumerate().filter(|it| !self.of.is_empty() || it.1.0 != "routine") {
                    @let other = View { switches: self.switched(number), ..*self };
                    @let is_on = self.switches.get(number) == Some(&true);
                    a.switch.on[is_on] href=(other.url()) { @if is_on { span role="img" aria-label="on" { "✓ " } } (label) }
                }
                form action="/map" {
                    input name="of" aria-label="Namespace or workload" placeholder="namespace/workload";
                    @for ((name, _), _) in SWITCHES.iter().zip(self.switches).filter(|it| it.1) {
                        input type="hidden" name=(name) value="1";
                    }
                }
            }
        }
    }

    fn switched(&self, number: usize) -> [bool; 3] {
        let mut switches = self.switches;
        if let Some(switch) = switches.get_mut(number) {
            *switch = !*switch;
        }
        switches
    }
}

/// Returns whether nearly every pod has such a line: for DNS, or for the kubelet's probes.
fn is_routine(line: &Connection) -> bool {
    let is_probe = line.from == End::own_node() && line.services.is_empty();
    line.verdict == Verdict::Allowed
        && line.would_deny.is_none()
        && (is_probe || line.port == Some(DNS_PORT))
}

fn legend(graph: &Graph<'_>, view: &View<'_>) -> Html {
    html! {
        .legend {
            @if graph.omitted > 0 { small.note { (count(graph.omitted, "more arrow")) " not drawn: choose a card to see its own." } }
            small.arc { "in the last minute" }
            small.arc.earlier { "earlier" }
            @if graph.arrows.iter().any(Arrow::is_staged) { small.arc.staged { "a staged policy would deny it" } }
            small.arc.denied { "denied: opens its " (if view.of.is_empty() { "workloads" } else { "trace" }) }
        }
    }
}

fn table(lines: &[Connection], view: &View<'_>, now_ms: u64) -> Html {
    let mut lines = Vec::from_iter(lines);
    lines.sort_by_key(|it| Reverse((it.verdict, it.would_deny.is_some())));
    let has_ports = !view.of.is_empty();
    let has_services = lines.iter().take(ROWS).any(|it| !it.services.is_empty());
    let end = |end: &End| {
        let name = match (end.kind, has_ports) {
            (EndKind::Workload, false) => text(&end.namespace),
            _ => text(&end.to_string()),
        };
        html! { @if let Some(url) = view.url_of(end) { a href=(url) { (name) } } @else { (name) } }
    };
    html! {
        .wide {
            table.list.connections {
                tr {
                    th scope="col" { "from" } th scope="col" { "to" }
                    @if has_ports { th scope="col" { "port" } }
                    @if has_services { th scope="col" { "Service" } }
                    th scope="col" { "verdict" } th.number scope="col" { "count" } th.number scope="col" { "last" }
                }
                @for line in lines.iter().take(ROWS) {
                    @let is_denied = line.verdict == Verdict::Denied;
                    @let verdict = text(&verdict_text(line));
                    tr {
                        td { (end(&line.from)) } td { (end(&line.to)) }
                        @if has_ports { td { (line.port_text()) } }
                        @if has_services { td { (text(&list(&line.services))) } }
                        td {
                            (mark(match (is_denied, &line.would_deny) { (true, _) => Level::Problem, (_, Some(_)) => Level::Warning, _ => Level::Fine }))
                            @if let Some(url) = view.url_of_line(line) { a.problem[is_denied] href=(url) { (verdict) } } @else { (verdict) }
                        }
                        td.number { (grouped(line.count)) } td.number { (age(line.last_ms, now_ms)) }
                    }
                }
            }
        }
        @if lines.len() > ROWS { p.sub { (lines.len() - ROWS) " more: " code { "weft connections" } " lists all." } }
    }
}

/// Links to the ends that have no card of their own.
fn folded(graph: &Graph<'_>, view: &View<'_>) -> Html {
    html! {
        @if !graph.folded.is_empty() {
            h2 id="folded" { "Without a card" }
            .chips {
                @for end in graph.folded.iter().take(ROWS) {
                    a.pod href=[view.url_of(end)] { (text(&graph::title_of(end))) }
                }
                @if graph.folded.len() > ROWS { small { (graph.folded.len() - ROWS) " more: find them by name." } }
            }
        }
    }
}

/// The parameters that are on or off, each with its label.
const SWITCHES: [(&str, &str); 3] = [
    ("denied", "Denied only"),
    ("recent", "Last 5 minutes"),
    ("routine", "DNS and probes"),
];
const RECENT_MS: u64 = 300_000;
/// Lines from each replica.
const LINES: usize = 5_000;
const ROWS: usize = 50;
const DNS_PORT: u16 = 53;
