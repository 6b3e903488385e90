//! The picture of a comparison: a row for each main figure, and a column for each workload.
//!
//! Each pair of bars has its own linear scale from zero, so their lengths show the ratio.
//!
//! Must not: leave out a main figure because OVN is better at it.

use anyhow::{Context, Result};
use plotters::prelude::*;
use plotters::style::text_anchor::HPos;

use super::results::{Comparison, Figure, Results};
use crate::picture::{self, Area, GREY, INK, RULE, WEFT, number, text};

/// Returns the SVG text.
pub(super) fn draw(results: &Results) -> Result<String> {
    // Tenants differ in the size that the title states, and a third column would not fit.
    let mut workloads = results.workloads();
    let has_tenants = workloads.first().is_some_and(|it| it.has_tenants());
    workloads.retain(|it| it.has_tenants() == has_tenants);
    let size = workloads
        .first()
        .context("there is nothing to draw")?
        .size();
    let mut notes = vec![
        "make bench-ovn: both get the same northbound rows. Shorter is better. A ratio is OVN's figure divided by weft's.".to_owned(),
    ];
    notes.extend(results.conditions());
    let height = HEADING + ROW * i32::try_from(FIGURES.len())?;
    let title = format!("weft and OVN: {size}");
    picture::framed(&title, height + 8, &notes, |area| {
        let right = i32::try_from(area.dim_in_pixel().0)?;
        let (labels, columns) = area.split_horizontally(LABELS);
        let columns = columns.split_evenly((1, workloads.len()));
        for (column, workload) in columns.iter().zip(&workloads) {
            column.draw_text(&workload.title(), &text(16, &INK, HPos::Left), (NAMES, 10))?;
        }
        for (top, figure) in (HEADING..).step_by(ROW as usize).zip(FIGURES) {
            area.draw(&PathElement::new([(0, top), (right, top)], RULE))?;
            labels.draw_text(
                figure.label(),
                &text(16, &INK, HPos::Left),
                (0, top + ROW / 2),
            )?;
            for (column, workload) in columns.iter().zip(&workloads) {
                if let Some(comparison) = results.compare(workload, figure) {
                    pair(column, top, &comparison)?;
                }
            }
        }
        Ok(())
    })
}

fn pair(column: &Area, top: i32, comparison: &Comparison) -> Result<()> {
    let width = i32::try_from(column.dim_in_pixel().0)?;
    let room = f64::from(width - NAMES - VALUES);
    let longest = comparison.weft.max(comparison.ovn);
    let bars = [
        ("weft", comparison.weft, WEFT, top + 14),
        ("OVN", comparison.ovn, OVN, top + 30),
    ];
    for (name, value, colour, middle) in bars {
        let end = NAMES + ((room * value / longest).round() as i32).max(1);
        column.draw_text(name, &text(14, &GREY, HPos::Right), (NAMES - 6, middle))?;
        column.draw(&Rectangle::new(
            [(NAMES, middle - 6), (end, middle + 6)],
            colour.filled(),
        ))?;
        column.draw_text(
            &number(value),
            &text(14, &INK, HPos::Left),
            (end + 5, middle),
        )?;
    }
    if let Some(ratio) = comparison.ratio() {
        let colour = if ratio >= 1.0 { &WEFT } else { &OVN };
        let place = (width - 12, top + ROW / 2);
        column.draw_text(
            &format!("{}×", number(ratio)),
            &text(18, colour, HPos::Right),
            place,
        )?;
    }
    Ok(())
}

const FIGURES: [Figure; 9] = [
    Figure::Start,
    Figure::StartProcessor,
    Figure::PodMedian,
    Figure::PodTail,
    Figure::PodProcessor,
    Figure::Memory,
    Figure::Flows,
    Figure::SwitchRestart,
    Figure::Restart,
];
const OVN: RGBColor = RGBColor(0xbc, 0x4c, 0x00);
// Heights and widths, in pixels.
const HEADING: i32 = 28;
const ROW: i32 = 44;
const LABELS: i32 = 210;
const NAMES: i32 = 40;
const VALUES: i32 = 115;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ovn::results::tests::results;

    #[test]
    fn the_picture_states_values_ratio_and_conditions() {
        let svg = draw(&results(Figure::Memory, &[(50.0, 2_100.0)])).unwrap();
        for expected in ["2,100", "42×", "2 cores", "one round"] {
            assert!(svg.contains(expected), "{expected}: {svg}");
        }
        assert_eq!(svg.matches('×').count(), 1);
    }
}
