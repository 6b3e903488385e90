//! The frame of an SVG picture for docs/performance: a title, the drawing, and the conditions of
//! the measurement below it.
//!
//! A picture has its own background, so it looks the same on light and dark pages.

use anyhow::Result;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

pub(crate) type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// Returns the SVG text. `draw` gets an area of `height` pixels. Each note is a paragraph.
pub(crate) fn framed(
    title: &str,
    height: i32,
    notes: &[String],
    draw: impl FnOnce(&Area) -> Result<()>,
) -> Result<String> {
    let wrapped = notes.iter().flat_map(|it| textwrap::wrap(it, NOTE_COLUMNS));
    let lines: Vec<_> = wrapped.collect();
    let footer = LINE * i32::try_from(lines.len())? + MARGIN;
    let size = (WIDTH, u32::try_from(HEADER + height + footer)?);
    let mut svg = String::new();
    {
        let root = SVGBackend::with_string(&mut svg, size).into_drawing_area();
        root.fill(&WHITE)?;
        root.draw_text(title, &text(22, &INK, HPos::Left), (MARGIN, HEADER / 2))?;
        draw(&root.margin(HEADER, footer, MARGIN, MARGIN))?;
        for (number, line) in (0..).zip(&lines) {
            let place = (MARGIN, HEADER + height + LINE * number + LINE / 2);
            root.draw_text(line, &text(14, &GREY, HPos::Left), place)?;
        }
        root.present()?;
    }
    Ok(svg)
}

/// Returns the style of a text that is centred vertically on its position.
pub(crate) fn text(size: u32, colour: &RGBColor, anchor: HPos) -> TextStyle<'static> {
    let style = ("sans-serif", size).into_font().color(colour);
    style.pos(Pos::new(anchor, VPos::Center))
}

/// Formats a figure that is not negative, such as 0.25, 3.8, 72 or 150,000.
pub(crate) fn number(value: f64) -> String {
    if value < 9.95 {
        let decimals = if value < 0.995 { 2 } else { 1 };
        return format!("{value:.decimals$}");
    }
    let mut digits = format!("{value:.0}");
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

/// The colour of weft's figures.
pub(crate) const WEFT: RGBColor = RGBColor(0x09, 0x69, 0xda);
pub(crate) const INK: RGBColor = RGBColor(0x1f, 0x23, 0x28);
pub(crate) const GREY: RGBColor = RGBColor(0x59, 0x63, 0x6e);
pub(crate) const RULE: RGBColor = RGBColor(0xd1, 0xd9, 0xe0);
const WIDTH: u32 = 880;
const MARGIN: i32 = 16;
const HEADER: i32 = 52;
const LINE: i32 = 16;
const NOTE_COLUMNS: usize = 135;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_two_digits_or_more_and_groups_of_three() {
        let values = [0.254, 3.84, 9.97, 999.0, 999.6, 150_000.0, 1_234_567.0];
        let texts = ["0.25", "3.8", "10", "999", "1,000", "150,000", "1,234,567"];
        assert_eq!(values.map(number), texts);
    }
}
