//! The picture of growth: a panel for each main figure, over the number of nodes.
//!
//! Both axes are logarithmic, so a figure that is proportional to the cluster follows the dashed
//! line. Clusters with a real API server are left out, because they repeat a size.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use plotters::prelude::*;
use plotters::style::text_anchor::HPos;

use crate::api::ServerKind;
use crate::picture::{self, Area, GREY, INK, RULE, WEFT, number, text};
use crate::table::{self, Column, Figure};

/// Returns the SVG text. Figures without a value get no panel.
pub(crate) fn draw(columns: &[Column]) -> Result<String> {
    // Clusters with a real API server come last.
    let columns = &columns[..columns.partition_point(|it| it.workload.server != ServerKind::Real)];
    let is_measured = |figure: &Figure| !points(columns, *figure).is_empty();
    let figures: Vec<Figure> = PANELS.into_iter().filter(is_measured).collect();
    ensure!(
        !figures.is_empty(),
        "--svg: there is nothing to draw, because no size of --nodes has finished its start"
    );
    let across = if figures.len() == 4 {
        2
    } else {
        figures.len().min(3)
    };
    let down = figures.len().div_ceil(across);
    let height = PANEL_HEIGHT * i32::try_from(down)?;
    let title = "How weft grows with the cluster";
    picture::framed(title, height, &notes(columns), |area| {
        let mut panels = area.split_evenly((down, across)).into_iter().zip(figures);
        panels.try_for_each(|(area, figure)| panel(&area, columns, figure))
    })
}

struct Point {
    nodes: f64,
    value: f64,
    /// True if each node has the same load as in the first cluster.
    is_proportional: bool,
}

fn points(columns: &[Column], figure: Figure) -> Vec<Point> {
    let point = |column: &Column| {
        Some(Point {
            nodes: column.workload.nodes as f64,
            value: column.get(figure).filter(|it| *it > 0.0)?,
            is_proportional: column.workload.is_proportional_to(&columns[0].workload),
        })
    };
    columns.iter().filter_map(point).collect()
}

fn panel(area: &Area, columns: &[Column], figure: Figure) -> Result<()> {
    let points = points(columns, figure);
    let (first, last) = (&points[0], &points[points.len() - 1]);
    area.draw_text(figure.label(), &text(16, &INK, HPos::Left), (0, 10))?;
    if let Some(exponent) = table::exponent(columns, figure) {
        let words = format!("exponent {exponent:.2}");
        area.draw_text(&words, &text(14, &GREY, HPos::Left), (0, 27))?;
    }
    let proportional = |nodes: f64| (nodes, first.value * nodes / first.nodes);
    let values = points.iter().map(|it| it.value);
    let low = values.clone().fold(f64::MAX, f64::min);
    let high = values.fold(proportional(last.nodes).1, f64::max);
    let (left, right) = (first.nodes / 1.3, last.nodes * 1.3);
    let (bottom, top) = (low / 1.4, high * 1.4);
    let mut chart = ChartBuilder::on(area)
        .margin_top(46)
        .margin_bottom(50)
        .margin_left(6)
        .margin_right(26)
        .build_cartesian_2d((left..right).log_scale(), (bottom..top).log_scale())?;
    let reference = [proportional(first.nodes), proportional(last.nodes)];
    chart.draw_series(LineSeries::new([(left, bottom), (right, bottom)], GREY))?;
    for point in &points {
        let ends = [(point.nodes, bottom), (point.nodes, point.value)];
        chart.draw_series(LineSeries::new(ends, RULE))?;
    }
    chart.draw_series(DashedLineSeries::new(
        reference,
        4,
        4,
        GREY.mix(0.45).into(),
    ))?;
    let line = points.iter().map(|it| (it.nodes, it.value));
    chart.draw_series(LineSeries::new(line, WEFT.stroke_width(2)))?;
    let plot = chart.plotting_area();
    let label = |words: String, at: (f64, f64), offset: (i32, i32), colour| {
        let words = Text::new(words, offset, text(14, colour, HPos::Center));
        plot.draw(&(EmptyElement::at(at) + words))
    };
    for point in &points {
        let at = (point.nodes, point.value);
        plot.draw(&Circle::new(at, 4, WEFT.filled()))?;
        if !point.is_proportional {
            plot.draw(&Circle::new(at, 3, WHITE.filled()))?;
        }
        label(number(point.value), at, (-6, -14), &INK)?;
        label(
            count(point.nodes as usize),
            (point.nodes, bottom),
            (0, 11),
            &GREY,
        )?;
    }
    let middle = ((left * right).sqrt(), bottom);
    Ok(label("nodes".to_owned(), middle, (0, 26), &GREY)?)
}

fn notes(columns: &[Column]) -> Vec<String> {
    let machines = columns.iter().filter_map(|it| it.machine.as_ref());
    let names: BTreeSet<&str> = machines.clone().map(|it| it.0.as_str()).collect();
    let machine = match machines.map(|it| it.1).reduce(f64::max) {
        Some(other) => format!(
            "{}; other programs used up to {other:.0} % of the machine",
            Vec::from_iter(names).join(" and ")
        ),
        None => "The machine was not recorded".to_owned(),
    };
    let mut notes = vec![
        format!(
            "make bench-scale: simulated nodes, a stand-in API server, Leases and TLS. {machine}."
        ),
        "Both axes are logarithmic. The dashed line is growth in proportion to the nodes."
            .to_owned(),
    ];
    let first = &columns[0].workload;
    for (index, column) in columns.iter().enumerate() {
        let workload = &column.workload;
        let [nodes, pods, services, policies] = [
            workload.nodes,
            workload.pods,
            workload.services,
            workload.policies,
        ]
        .map(count);
        let load =
            format!("{nodes} nodes have {pods} pods, {services} Services and {policies} policies");
        if index == 0 {
            notes.push(format!(
                "{load}. Filled points have the same load on each node."
            ));
        } else if !workload.is_proportional_to(first) && column.get(PANELS[0]).is_some() {
            notes.push(format!(
                "{load}. Their hollow point is not part of the exponent."
            ));
        }
        notes.extend(
            column
                .ended
                .iter()
                .map(|why| format!("{nodes} nodes: {why}.")),
        );
    }
    notes
}

fn count(value: usize) -> String {
    match value {
        ..10 => value.to_string(),
        _ => number(value as f64),
    }
}

const PANELS: [Figure; 6] = [
    Figure::StartProcessor,
    Figure::StartMemory,
    Figure::RestartProcessor,
    Figure::Flows,
    Figure::NodeElapsed,
    Figure::ChurnTail,
];
const PANEL_HEIGHT: i32 = 240;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::tests::column;
    use crate::workload::tests::workload;

    #[test]
    fn the_picture_has_only_measured_figures_and_names_an_unfinished_size() {
        let mut unfinished = Column::new(workload(40, 4_000));
        unfinished.ended = Some("too <large>".to_owned());
        let svg = draw(&[column(10, 1_000, 1.5), column(20, 2_000, 6.0), unfinished]).unwrap();
        assert!(svg.contains("exponent 2.00"), "{svg}");
        assert!(svg.contains("40 nodes: too &lt;large&gt;"), "{svg}");
        assert_eq!(svg.matches("<circle").count(), 2);
        assert!(!svg.contains(Figure::StartMemory.label()));
    }

    #[test]
    fn one_size_makes_a_picture_and_none_is_an_error() {
        assert!(draw(&[column(10, 1_000, 1.5)]).is_ok());
        assert!(draw(&[Column::new(workload(10, 1_000))]).is_err());
    }
}
