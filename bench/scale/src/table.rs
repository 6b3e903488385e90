//! The figures of all clusters, as a table and as JSON.
//!
//! An *exponent* describes growth: with 1 a figure doubles with the cluster, with 2 it quadruples.
//! It is the slope of the least-squares line through the logarithms of figure and nodes. Only
//! clusters with the same load on each node as the first one count.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::api::ServerKind;
use crate::guard::Progress;
use crate::workload::Workload;

/// The results of one cluster.
pub(crate) struct Column {
    pub(crate) workload: Workload,
    /// Why it did not finish.
    pub(crate) ended: Option<String>,
    pub(crate) notes: Vec<String>,
    /// The machine, and the percentage of it that other programs used. `None` if not recorded.
    pub(crate) machine: Option<(String, f64)>,
    figures: BTreeMap<Figure, f64>,
}

/// How a figure is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    /// A measured value with its exponent.
    Growth,
    Plain,
    Count,
    /// 0 is "no".
    YesOrNo,
}

macro_rules! figures {
    ($( $name:ident, $style:ident, $label:literal; )*) => {
        /// A row of the table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Figure { $( $name, )* }

        const ROWS: &[(Figure, Style, &str)] = &[$( (Figure::$name, Style::$style, $label), )*];
    };
}

figures! {
    Pods, Count, "pods";
    Services, Count, "Services";
    Policies, Count, "policies";
    InstallationMemory, Growth, "installation, peak memory, MiB";
    StartProcessor, Growth, "start, processor seconds";
    StartElapsed, Growth, "start, elapsed seconds";
    StartMemory, Growth, "start, peak memory, MiB";
    StartSent, Growth, "start, OpenFlow sent, MB";
    Flows, Growth, "flows on a node, at most";
    Refusals, Count, "messages that switches refused";
    RestartProcessor, Growth, "restart, processor seconds";
    RestartElapsed, Growth, "restart, elapsed seconds";
    RestartMemory, Growth, "restart, peak memory, MiB";
    RestartRead, Growth, "restart, OpenFlow read, MB";
    RestartTouched, Count, "restart, nodes touched";
    RecordEntries, Count, "record, entries on all switches";
    RecordMemory, Plain, "record, more resident memory, %";
    RecordProcessor, Plain, "record, % of a core";
    RecordQuery, Plain, "record, weft connections for a namespace, ms";
    Idle, Growth, "idle, % of a core";
    NodeProcessor, Growth, "one node more, processor ms";
    NodeElapsed, Growth, "one node more, elapsed ms";
    PodTouched, Count, "nodes that a namespace's first pod on a node touches";
    PeerTouched, Count, "nodes that a pod touches if a policy admits it";
    ChurnMedian, Plain, "churn, p50, ms";
    ChurnTail, Plain, "churn, p99, ms";
    ChurnProcessor, Growth, "churn, processor ms for a pod's life";
    ChurnRead, Plain, "churn, OpenFlow read meanwhile, MB";
    ReconnectTail, Plain, "churn while nodes connect, p99, ms";
    FaultsTail, Plain, "churn among faulty nodes, p99, ms";
    LeaseLost, YesOrNo, "a Lease was lost during the changes";
    ReplicaMemory, Growth, "three replicas, peak memory of the largest, MiB";
    ReplicaShare, Plain, "three replicas, the same in % of one process";
    TakeoverPod, Plain, "takeover, seconds until a new pod works";
    TakeoverNodes, Plain, "takeover, seconds until all nodes are served too";
}

impl Column {
    pub(crate) fn new(workload: Workload) -> Column {
        let sizes = [
            (Figure::Pods, workload.pods),
            (Figure::Services, workload.services),
            (Figure::Policies, workload.policies),
        ];
        Column {
            workload,
            ended: None,
            notes: Vec::new(),
            machine: None,
            figures: sizes.map(|(figure, count)| (figure, count as f64)).into(),
        }
    }

    /// Stores figures, and prints them as progress.
    pub(crate) fn record(
        &mut self,
        figures: impl IntoIterator<Item = (Figure, f64)>,
        progress: &Progress,
    ) {
        for (figure, value) in figures {
            let (_, style, label) = ROWS[figure as usize];
            progress.print(&format!("  {label}: {}", cell(value, style)));
            self.figures.insert(figure, value);
        }
    }

    pub(crate) fn get(&self, figure: Figure) -> Option<f64> {
        self.figures.get(&figure).copied()
    }
}

impl Figure {
    pub(crate) fn label(self) -> &'static str {
        ROWS[self as usize].2
    }
}

/// Returns the table in Markdown, followed by the notes. It omits rows without any value.
pub(crate) fn text(columns: &[Column]) -> String {
    let line = |label: &str, cells: Vec<String>, exponent: &str| {
        let cells: String = cells.iter().map(|it| format!(" {it:>12} |")).collect();
        format!("| {label:<52} |{cells} {exponent:>8} |\n")
    };
    let titles = columns.iter().map(|it| it.workload.title()).collect();
    let mut text = line("nodes", titles, "exponent");
    text += &line("---", vec!["---:".to_owned(); columns.len()], "---:");
    for (figure, style, label) in ROWS {
        if columns.iter().all(|it| it.get(*figure).is_none()) {
            continue;
        }
        let value = |it: &Column| it.get(*figure).map_or("–".into(), |it| cell(it, *style));
        let exponent = exponent(columns, *figure).map_or(String::new(), |it| format!("{it:.2}"));
        text += &line(label, columns.iter().map(value).collect(), &exponent);
    }
    text += "\n";
    for column in columns {
        for note in column.ended.iter().chain(&column.notes) {
            text += &format!("- {}: {note}\n", column.workload.name());
        }
    }
    text
}

pub(crate) fn json(columns: &[Column]) -> Value {
    let by_label = |value: &dyn Fn(Figure) -> Option<f64>| -> BTreeMap<&str, f64> {
        let rows = ROWS.iter();
        rows.filter_map(|row| Some((row.2, value(row.0)?)))
            .collect()
    };
    let cluster = |column: &Column| {
        json!({
            "nodes": column.workload.nodes,
            "apiServer": format!("{:?}", column.workload.server),
            "policyOnly": column.workload.is_policy_only,
            "figures": by_label(&|figure| column.get(figure)),
            "ended": column.ended,
            "notes": column.notes,
            "machine": column.machine.as_ref().map(|it| &it.0),
            "otherWorkPercent": column.machine.as_ref().map(|it| it.1),
        })
    };
    json!({
        "clusters": Vec::from_iter(columns.iter().map(cluster)),
        "exponents": by_label(&|figure| exponent(columns, figure)),
    })
}

/// Reads files that [`json()`] has written. For a size in several files, the last one counts.
pub(crate) fn read(paths: &[PathBuf]) -> Result<Vec<Column>> {
    let (mut columns, mut first) = (BTreeMap::new(), None);
    for path in paths {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let found = serde_json::from_str(&text).ok().and_then(|it| parse(&it));
        for column in found.with_context(|| format!("{name} was not written by --json"))? {
            let mode = column.workload.is_policy_only;
            let (first, first_mode) = *first.get_or_insert((path, mode));
            ensure!(
                mode == first_mode,
                "only one of {} and {name} was measured with --policy-only; pass the files of one mode",
                first.display()
            );
            columns.insert((column.workload.server, column.workload.nodes), column);
        }
    }
    Ok(columns.into_values().collect())
}

fn parse(json: &Value) -> Option<Vec<Column>> {
    let column = |cluster: &Value| {
        let rows = ROWS.iter();
        let figures = rows.filter_map(|row| Some((row.0, cluster["figures"][row.2].as_f64()?)));
        let figures: BTreeMap<Figure, f64> = figures.collect();
        let count = |figure| Some(*figures.get(&figure)? as usize);
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let mut servers = [ServerKind::StandIn, ServerKind::Real].into_iter();
        let notes = cluster["notes"].as_array()?.iter();
        Some(Column {
            workload: Workload {
                server: servers.find(|it| cluster["apiServer"] == format!("{it:?}"))?,
                nodes: cluster["nodes"].as_u64().filter(|it| *it > 0)? as usize,
                pods: count(Figure::Pods)?,
                services: count(Figure::Services)?,
                policies: count(Figure::Policies)?,
                is_kubeadm: false,
                is_policy_only: cluster["policyOnly"] == true,
            },
            ended: text(&cluster["ended"]),
            notes: notes.filter_map(text).collect(),
            machine: text(&cluster["machine"]).zip(cluster["otherWorkPercent"].as_f64()),
            figures,
        })
    };
    json["clusters"].as_array()?.iter().map(column).collect()
}

/// Returns the smallest value that is at least as large as this share of all. There must be one.
pub(crate) fn quantile(values: &mut [f64], share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let rank = (values.len() as f64 * share).ceil() as usize;
    values[rank.max(1) - 1]
}

pub(crate) fn exponent(columns: &[Column], figure: Figure) -> Option<f64> {
    let first = &columns.first()?.workload;
    let point = |column: &Column| {
        let value = column.get(figure).filter(|it| *it > 0.0)?;
        let counts = column.workload.is_proportional_to(first);
        counts.then(|| ((column.workload.nodes as f64).ln(), value.ln()))
    };
    let points: Vec<(f64, f64)> = columns.iter().filter_map(point).collect();
    if points.len() < 2 || ROWS[figure as usize].1 != Style::Growth {
        return None;
    }
    let mean = points.iter().map(|(x, _)| x).sum::<f64>() / points.len() as f64;
    let covariance: f64 = points.iter().map(|(x, y)| (x - mean) * y).sum();
    let variance: f64 = points.iter().map(|(x, _)| (x - mean).powi(2)).sum();
    Some(covariance / variance)
}

fn cell(value: f64, style: Style) -> String {
    match style {
        Style::YesOrNo => if value == 0.0 { "no" } else { "yes" }.to_owned(),
        Style::Growth | Style::Plain if value < 100.0 => format!("{value:.1}"),
        _ => format!("{value:.0}"),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::workload::tests::workload;

    pub(crate) fn column(nodes: usize, pods: usize, seconds: f64) -> Column {
        let mut column = Column::new(workload(nodes, pods));
        column.figures.insert(Figure::StartProcessor, seconds);
        column
    }

    #[test]
    fn the_exponent_ignores_a_cluster_with_fewer_pods_on_each_node() {
        let columns = [
            column(10, 1_000, 1.0),
            column(20, 2_000, 4.0),
            column(40, 4_000, 16.0),
            column(80, 4_000, 17.0),
        ];
        let found = exponent(&columns, Figure::StartProcessor).unwrap();
        assert!((found - 2.0).abs() < 1e-9, "{found}");
        assert_eq!(exponent(&columns[..1], Figure::StartProcessor), None);
    }

    #[test]
    fn a_cluster_that_did_not_finish_has_gaps_and_a_reason() {
        let mut unfinished = Column::new(workload(20, 2_000));
        unfinished.ended = Some("too large".to_owned());
        let text = text(&[column(10, 1_000, 1.5), unfinished]);
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let end = "| start, processor seconds | 1.5 | – | | - 20 nodes: too large";
        assert!(words.ends_with(end), "{text}");
    }

    #[test]
    fn columns_survive_a_round_trip_through_json() {
        let mut columns = [column(10, 1_000, 1.5), column(20, 2_000, 3.5)];
        columns[0].machine = Some(("2 cores".to_owned(), 3.0));
        columns[1].workload.server = ServerKind::Real;
        columns[1].ended = Some("too large".to_owned());
        let written = json(&columns);
        assert_eq!(json(&parse(&written).unwrap()), written);
        assert!(parse(&json!({"clusters": [{"nodes": 1}]})).is_none());
    }

    #[test]
    fn files_of_different_modes_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let paths = [false, true].map(|is_policy_only| {
            let mut column = column(10, 1_000, 1.5);
            column.workload.is_policy_only = is_policy_only;
            let path = directory.path().join(is_policy_only.to_string());
            std::fs::write(&path, json(&[column]).to_string()).unwrap();
            path
        });
        assert_eq!(read(&paths[1..]).unwrap().len(), 1);
        let error = read(&paths).err().unwrap().to_string();
        assert!(error.ends_with("pass the files of one mode"), "{error}");
    }

    #[test]
    fn the_99th_percentile_of_200_values_is_the_third_largest() {
        let mut values: Vec<f64> = (1..=200).rev().map(f64::from).collect();
        assert_eq!(quantile(&mut values, 0.99), 198.0);
        assert_eq!(quantile(&mut [7.0], 0.5), 7.0);
    }
}
