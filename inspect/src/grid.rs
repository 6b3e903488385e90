//! The *grid* of the overview: a row is a namespace, a column a node, and a cell the pods there.
//!
//! Must not: change a field, because replicas send it as JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// See the [module](self).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Grid {
    pub(crate) columns: Vec<Column>,
    pub(crate) rows: Vec<Row>,
    /// Number of switches without a row.
    pub(crate) folded: usize,
    /// The pods of those switches.
    pub(crate) rest: Vec<Cell>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    /// A node or a zone.
    pub(crate) name: String,
    /// Number of nodes, if it is a zone.
    pub(crate) folded: Option<usize>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) switch: String,
    pub(crate) routers: BTreeSet<String>,
    pub(crate) has_policies: bool,
    pub(crate) cells: Vec<Cell>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cell {
    pub(crate) pods: usize,
    pub(crate) unattached: usize,
    /// At most [`NAMED`] pods, and whether each is attached.
    pub(crate) names: BTreeMap<String, bool>,
}

impl Row {
    pub(crate) fn pods(&self) -> usize {
        self.cells.iter().map(|cell| cell.pods).sum()
    }
}

/// With more pods than this, a cell shows their number.
pub(crate) const NAMED: usize = 3;
