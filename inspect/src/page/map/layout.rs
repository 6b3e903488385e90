//! Places *cards*, the boxes of the map of connections, in columns, so that arrows run from left to
//! right and seldom cross.
//!
//! This is Sugiyama's method. An arrow leaves a card on the right, and ends at a row on the left.
//! In each column that it passes it has a *lane*, which is placed like a thin card, so no arrow
//! crosses a card. Arrows to the same row share their lanes. An arrow that closes a circle runs
//! back through lanes of its own.
//!
//! Invariant: the same graph gives the same layout.

#![expect(
    clippy::indexing_slicing,
    reason = "each index is the number of an item that this file has made"
)]

use std::collections::BTreeMap;

use super::graph::Graph;

/// All lengths are in pixels.
pub(super) struct Layout {
    /// The upper left corner of each card.
    pub(super) cards: Vec<Point>,
    /// For each arrow: its start, the two ends of each lane, and its end.
    pub(super) arrows: Vec<Vec<Point>>,
    pub(super) size: Point,
    /// True if the arrows are hard to follow: many pass other cards, run back, or are steep.
    pub(super) is_tangled: bool,
}

pub(super) type Point = (f64, f64);

/// A card or a lane.
struct Item {
    column: usize,
    height: f64,
    top: f64,
    /// The items that arrows join it to, each with the difference of their tops at which the arrow
    /// is level.
    neighbours: Vec<(usize, f64)>,
}

impl Layout {
    pub(super) fn new(graph: &Graph<'_>) -> Layout {
        let columns = columns(graph).into_iter().zip(&graph.cards);
        let item = |column, height| Item {
            column,
            height,
            top: 0.0,
            neighbours: Vec::new(),
        };
        let mut items = Vec::from_iter(columns.map(|(at, it)| item(at, height(it.rows.len()))));
        let (mut lanes, mut routes) = (BTreeMap::new(), Vec::new());
        for arrow in &graph.arrows {
            let (from, to) = (items[arrow.from].column, items[arrow.to.0].column);
            let passed = match from < to {
                true => Vec::from_iter(from + 1..to),
                false => Vec::from_iter((to..=from).rev()),
            };
            let mut route = vec![(arrow.from, HEAD / 2.0)];
            for column in passed {
                let lane = lanes
                    .entry((arrow.to, column, from < to))
                    .or_insert_with(|| {
                        items.push(item(column, 0.0));
                        items.len() - 1
                    });
                route.push((*lane, 0.0));
            }
            route.push((arrow.to.0, row_middle(arrow.to.1)));
            for ((one, at), (other, other_at)) in route.iter().zip(route.iter().skip(1)) {
                items[*one].neighbours.push((*other, other_at - at));
                items[*other].neighbours.push((*one, at - other_at));
            }
            routes.push((route, from < to));
        }
        arrange(&mut items);
        let gaps = items.iter().map(|it| it.column).fold(1, usize::max) as f64;
        // More arrows need more room to fan out.
        let wanted = GAP + 10.0 * graph.arrows.len() as f64;
        let gap = wanted.min((PAGE - WIDTH) / gaps - WIDTH).max(GAP).round();
        let left = |item: &Item| MARGIN + item.column as f64 * (WIDTH + gap);
        let points = |(route, is_forward): (Vec<(usize, f64)>, bool)| {
            let ends = route.iter().enumerate().flat_map(|(number, (item, at))| {
                let (x, y) = (left(&items[*item]), items[*item].top + at);
                match number {
                    0 => vec![(x + WIDTH, y)],
                    _ if number + 1 == route.len() => vec![(x, y)],
                    _ if is_forward => vec![(x, y), (x + WIDTH, y)],
                    _ => vec![(x + WIDTH, y), (x, y)],
                }
            });
            Vec::from_iter(ends)
        };
        let corners = items
            .iter()
            .map(|it| (left(it) + WIDTH, it.top + it.height));
        let size = corners.fold((0.0, 0.0), |most: Point, it| {
            (most.0.max(it.0), most.1.max(it.1))
        });
        Layout {
            cards: Vec::from_iter(
                items
                    .iter()
                    .take(graph.cards.len())
                    .map(|it| (left(it), it.top)),
            ),
            arrows: routes.into_iter().map(points).collect(),
            size: (size.0 + MARGIN, size.1 + MARGIN),
            is_tangled: lanes.len() > graph.cards.len() + 4 || size.1 > HEIGHT_MAX,
        }
    }
}

/// Returns the column of each card. A sender stands as near to its receivers as it can.
fn columns(graph: &Graph<'_>) -> Vec<usize> {
    let arrows = graph.arrows.iter().map(|it| (it.from, it.to.0));
    let arrows = Vec::from_iter(arrows.filter(|it| it.0 != it.1));
    // Eades' heuristic: next is the card with the fewest arrows from the remaining ones.
    let (mut order, mut rest) = (Vec::new(), Vec::from_iter(0..graph.cards.len()));
    let pressure = |card: usize, rest: &[usize]| {
        let incoming = arrows
            .iter()
            .filter(|it| it.1 == card && rest.contains(&it.0));
        let outgoing = arrows
            .iter()
            .filter(|it| it.0 == card && rest.contains(&it.1));
        let is_reached = arrows
            .iter()
            .any(|it| it.1 == card && !rest.contains(&it.0));
        let (incoming, outgoing) = (incoming.count(), outgoing.count());
        (
            incoming > 0,
            !is_reached,
            (incoming + arrows.len()) - outgoing,
        )
    };
    while let Some(next) = rest.iter().copied().min_by_key(|it| pressure(*it, &rest)) {
        rest.retain(|it| *it != next);
        order.push(next);
    }
    let place = |card| order.iter().position(|it| *it == card);
    let forward = Vec::from_iter(arrows.iter().filter(|it| place(it.0) < place(it.1)));
    let mut columns = vec![0; order.len()];
    for card in &order {
        let senders = forward.iter().filter(|it| it.1 == *card);
        columns[*card] = senders.map(|it| columns[it.0] + 1).max().unwrap_or(0);
    }
    for card in order
        .iter()
        .filter(|card| forward.iter().all(|it| it.1 != **card))
    {
        let receivers = forward.iter().filter(|it| it.0 == *card);
        columns[*card] = receivers.map(|it| columns[it.1] - 1).min().unwrap_or(0);
    }
    columns
}

/// Moves each item towards the mean of its neighbours, column by column, back and forth.
fn arrange(items: &mut [Item]) {
    let count = items.iter().map(|it| it.column + 1).max().unwrap_or(0);
    for sweep in 0..SWEEPS {
        let is_rightward = sweep % 2 == 0;
        for step in 0..count {
            let column = if is_rightward { step } else { count - 1 - step };
            // The first sweeps find the order, so they heed only the column that they come from.
            let is_heeded = |other: &Item| match sweep < SWEEPS / 2 {
                true => other.column != column && (other.column < column) == is_rightward,
                false => true,
            };
            let own = items.iter().enumerate().filter(|it| it.1.column == column);
            let mut wishes = Vec::from_iter(own.map(|(number, item)| {
                let heeded = item.neighbours.iter().filter(|it| is_heeded(&items[it.0]));
                let tops = Vec::from_iter(heeded.map(|(other, step)| items[*other].top + step));
                let mean = tops.iter().sum::<f64>() / tops.len() as f64;
                (number, if tops.is_empty() { item.top } else { mean })
            }));
            let middle = |it: &(usize, f64)| it.1 + items[it.0].height / 2.0;
            wishes.sort_by(|one, other| middle(one).total_cmp(&middle(other)));
            stack(items, &wishes);
        }
    }
    let first = items.iter().map(|it| it.top).fold(f64::MAX, f64::min);
    for item in items {
        item.top = (item.top - first + MARGIN).round();
    }
}

/// Stacks items in this order, each as near to its wished top as the others allow. Items that would
/// overlap form a block, which goes to the mean of their wishes.
fn stack(items: &mut [Item], wishes: &[(usize, f64)]) {
    // Offsets are the tops in a stack without spare room. A block is a sum of shifts and a length.
    let (mut offsets, mut blocks) = (Vec::new(), Vec::<(f64, usize)>::new());
    let mut offset = 0.0;
    for (number, wish) in wishes {
        let height = items[*number].height;
        let room = if height > 0.0 {
            AROUND_CARD
        } else {
            AROUND_LANE
        };
        offsets.push(offset + room);
        let mut block = (wish - offset - room, 1);
        offset += height + 2.0 * room;
        while let Some(above) = blocks.pop_if(|it| it.0 / it.1 as f64 > block.0 / block.1 as f64) {
            block = (block.0 + above.0, block.1 + above.1);
        }
        blocks.push(block);
    }
    let shifts = blocks.iter();
    let shifts = shifts.flat_map(|(sum, count)| std::iter::repeat_n(sum / *count as f64, *count));
    for (((number, _), offset), shift) in wishes.iter().zip(offsets).zip(shifts) {
        items[*number].top = offset + shift;
    }
}

/// The height of a card with this many rows.
pub(super) fn height(rows: usize) -> f64 {
    HEAD + rows as f64 * ROW + if rows > 0 { 8.0 } else { 0.0 }
}

/// The distance from the top of a card to the middle of a row.
pub(super) fn row_middle(row: usize) -> f64 {
    HEAD + 4.0 + (row as f64 + 0.5) * ROW
}

/// Width of a card.
pub(super) const WIDTH: f64 = 196.0;
/// Height of the part of a card with its name.
pub(super) const HEAD: f64 = 48.0;
pub(super) const ROW: f64 = 22.0;
/// Least room between two columns.
const GAP: f64 = 72.0;
/// Width up to which the columns spread.
const PAGE: f64 = 1_200.0;
/// Height above which arrows are too steep to follow.
const HEIGHT_MAX: f64 = 1_300.0;
const MARGIN: f64 = 36.0;
const AROUND_CARD: f64 = 11.0;
const AROUND_LANE: f64 = 6.0;
const SWEEPS: usize = 16;
