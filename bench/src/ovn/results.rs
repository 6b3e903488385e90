//! The figures of a comparison, as tables and as JSON.
//!
//! Less is better for every figure. A *ratio* is OVN's median over the rounds divided by weft's,
//! so a ratio above 1 favours weft.
//!
//! Must not: measure, or use a turn that the other system has not finished too.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::workload::Workload;
use crate::picture::number;
use crate::report::median;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Results {
    pub machine: String,
    pub versions: String,
    pub pairs: Vec<Pair>,
    /// Why the measurement is shorter than requested.
    pub notes: Vec<String>,
}

/// One turn of each system, with the same workload.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Pair {
    pub workload: Workload,
    pub weft: Figures,
    pub ovn: Figures,
    /// The share of the machine that other programs used meanwhile.
    pub other_work_percent: f64,
}

pub(super) type Figures = BTreeMap<Figure, f64>;

macro_rules! figures {
    ($( $name:ident, $label:literal, $target:expr; )*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub(super) enum Figure { $( $name, )* }

        /// Each figure with its label, and the ratio that weft aims at with only pods.
        const ROWS: &[(Figure, &str, Option<f64>)] = &[$( (Figure::$name, $label, $target), )*];
    };
}

figures! {
    Start, "start from empty switches, s", Some(30.0);
    StartProcessor, "start, processor s", None;
    SwitchProcessor, "start, processor s of the switches", None;
    Memory, "memory, MiB", Some(40.0);
    SwitchMemory, "memory of the switches, MiB", None;
    Flows, "flows on a node", Some(15.0);
    PodMedian, "one pod, p50, ms", Some(20.0);
    PodTail, "one pod, p99, ms", None;
    PodProcessor, "one pod, processor ms", None;
    RowMedian, "one pod with an existing interface, p50, ms", Some(20.0);
    RowTail, "one pod with an existing interface, p99, ms", None;
    SwitchRestart, "restart of a switch, s", None;
    Restart, "restart of the control plane, s", None;
    RestartProcessor, "restart of the control plane, processor s", None;
    PodsTimed, "", None;
    RowsTimed, "", None;
}

impl Figure {
    /// Empty for the sizes of samples, which have no row in the table.
    pub(super) fn label(self) -> &'static str {
        ROWS[self as usize].1
    }

    fn target_with_services(self) -> Option<f64> {
        match self {
            Figure::Start => Some(60.0),
            Figure::Memory => Some(80.0),
            Figure::Flows | Figure::PodMedian | Figure::RowMedian => Some(20.0),
            _ => None,
        }
    }

    fn target_with_tenants(self) -> Option<f64> {
        match self {
            Figure::PodMedian | Figure::RowMedian => Some(10.0),
            Figure::Memory => Some(20.0),
            _ => None,
        }
    }
}

/// One figure of both systems with one workload.
pub(super) struct Comparison {
    pub weft: f64,
    pub ovn: f64,
    /// The lowest and the highest ratio of a single round. `None` with one round.
    spread: Option<(f64, f64)>,
}

impl Comparison {
    /// `None` if weft's figure is too small to be measured.
    pub(super) fn ratio(&self) -> Option<f64> {
        (self.weft > 0.0).then(|| self.ovn / self.weft)
    }
}

impl Results {
    pub(super) fn read(path: &Path) -> Result<Results> {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let results = serde_json::from_str::<Results>(&text);
        let results = results.with_context(|| format!("{name} was not written by --json"))?;
        ensure!(!results.pairs.is_empty(), "{name} has no figures");
        Ok(results)
    }

    /// Returns the measured workloads, in the order of their measurement.
    pub(super) fn workloads(&self) -> Vec<Workload> {
        let mut workloads = Vec::new();
        for pair in &self.pairs {
            if !workloads.contains(&pair.workload) {
                workloads.push(pair.workload);
            }
        }
        workloads
    }

    pub(super) fn compare(&self, workload: &Workload, figure: Figure) -> Option<Comparison> {
        let both = |pair: &Pair| Some((*pair.weft.get(&figure)?, *pair.ovn.get(&figure)?));
        let values: Vec<(f64, f64)> = self.pairs_of(workload).filter_map(both).collect();
        let ratios = values.iter().filter(|it| it.0 > 0.0).map(|it| it.1 / it.0);
        let spread = ratios.clone().reduce(f64::min).zip(ratios.reduce(f64::max));
        (!values.is_empty()).then(|| Comparison {
            weft: median(values.iter().map(|it| it.0)),
            ovn: median(values.iter().map(|it| it.1)),
            spread: spread.filter(|_| values.len() > 1),
        })
    }

    /// Returns sentences about the programs, the machine and the samples.
    pub(super) fn conditions(&self) -> Vec<String> {
        let Results {
            machine, versions, ..
        } = self;
        let mut lines = vec![format!(
            "{versions} with dummy datapaths. All on one machine with {machine}."
        )];
        for workload in self.workloads() {
            let pairs = || self.pairs_of(&workload);
            let other = pairs().map(|it| it.other_work_percent).fold(0.0, f64::max);
            let fewest = |of: fn(&Pair) -> &Figures| {
                let samples =
                    |pair| [Figure::PodsTimed, Figure::RowsTimed].map(|it| of(pair).get(&it));
                let sizes = pairs().flat_map(samples).flatten();
                sizes.copied().reduce(f64::min).unwrap_or_default()
            };
            let rounds = match pairs().count() {
                1 => "one round".to_owned(),
                rounds => format!("medians of {rounds} rounds"),
            };
            lines.push(format!(
                "Workload \"{}\": {rounds}, series of at least {} pods for weft and {} for OVN. Other programs used up to {other:.0} % of the machine.",
                workload.title(),
                fewest(|it| &it.weft),
                fewest(|it| &it.ovn),
            ));
        }
        lines.extend(self.notes.iter().map(|note| format!("{note}.")));
        lines
    }

    /// Returns a table in Markdown for each workload, followed by the conditions.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for workload in self.workloads() {
            text += &format!("\n{workload}\n\n");
            text += &line(
                "",
                ["weft", "OVN", "ratio", "in rounds", "target"].map(String::from),
            );
            text += &line("---", ["---:"; 5].map(String::from));
            for (figure, label, target) in ROWS.iter().filter(|row| !row.1.is_empty()) {
                if let Some(comparison) = self.compare(&workload, *figure) {
                    let target = match workload.has_tenants() {
                        true => figure.target_with_tenants(),
                        false if workload.is_plain() => *target,
                        false => figure.target_with_services(),
                    };
                    text += &line(label, cells(&comparison, target));
                }
            }
        }
        text += "\n";
        for condition in self.conditions() {
            text += &format!("- {condition}\n");
        }
        text
    }

    fn pairs_of(&self, workload: &Workload) -> impl Iterator<Item = &Pair> {
        self.pairs.iter().filter(move |it| it.workload == *workload)
    }
}

fn cells(comparison: &Comparison, target: Option<f64>) -> [String; 5] {
    let ratio = comparison.ratio();
    let spread = |(low, high)| format!("{} to {}", number(low), number(high));
    let verdict = |(ratio, target): (f64, f64)| {
        format!(
            "{target}, {}",
            if ratio >= target { "met" } else { "missed" }
        )
    };
    [
        number(comparison.weft),
        number(comparison.ovn),
        ratio.map_or("–".to_owned(), number),
        comparison.spread.map(spread).unwrap_or_default(),
        ratio.zip(target).map(verdict).unwrap_or_default(),
    ]
}

fn line(label: &str, [weft, ovn, ratio, spread, target]: [String; 5]) -> String {
    format!("| {label:<43} | {weft:>7} | {ovn:>7} | {ratio:>5} | {spread:>12} | {target:>10} |\n")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::ovn::workload::tests::FULL;

    /// Returns results with one figure: weft's and OVN's value in each round.
    pub(crate) fn results(figure: Figure, rounds: &[(f64, f64)]) -> Results {
        let pair = |(weft, ovn): &(f64, f64)| Pair {
            workload: Workload {
                services: 0,
                acls: 0,
                ..FULL
            },
            weft: [(figure, *weft)].into(),
            ovn: [(figure, *ovn)].into(),
            other_work_percent: *weft,
        };
        Results {
            machine: "2 cores".to_owned(),
            versions: "OVN 1".to_owned(),
            pairs: rounds.iter().map(pair).collect(),
            notes: Vec::new(),
        }
    }

    #[test]
    fn a_row_has_the_ratio_of_the_medians_beside_its_target() {
        let cases: [(&[(f64, f64)], &str); 4] = [
            (&[(1.0, 30.0)], "1.0 | 30 | 30 | | 30, met |"),
            (
                &[(1.0, 20.0), (3.0, 24.0)],
                "2.0 | 22 | 11 | 8.0 to 20 | 30, missed |",
            ),
            (
                &[(9.0, 9.0), (1.0, 80.0), (2.0, 70.0)],
                "2.0 | 70 | 35 | 1.0 to 80 | 30, met |",
            ),
            (&[(0.0, 5.0)], "0.00 | 5.0 | – | | |"),
        ];
        for (rounds, expected) in cases {
            let text = results(Figure::Start, rounds).text();
            let words = Vec::from_iter(text.split_whitespace()).join(" ");
            assert!(
                words.contains(&format!("switches, s | {expected}")),
                "{text}"
            );
        }
    }

    #[test]
    fn the_json_file_yields_the_same_tables() {
        let results = results(Figure::Memory, &[(50.0, 2_000.0), (60.0, 2_100.0)]);
        let json = serde_json::to_string(&results).unwrap();
        let read: Results = serde_json::from_str(&json).unwrap();
        assert_eq!(read.text(), results.text());
    }
}
