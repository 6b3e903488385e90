//! Tells a session when a candidate has to announce the addresses of its router.
//!
//! A *candidate* is a node that may serve the router's gateway port, and the first live one is the
//! *holder*. A *watch* is a port that is live while another candidate returns its BFD packets. The
//! *session*, the controller's connection to a node, sees these ports change.
//!
//! The flow that sends an [announcement](crate::edge::announcement) begins with the action `note`,
//! which only carries bytes: the candidate's position, counted from 1, and its watch ports for all
//! other candidates. The preferred node watches its standbys for this purpose too: after a silence
//! of its own, only these watches show that it has returned.

use openflow_rs::Action;

use crate::cells::cell::{self, Reader};
use crate::network::node::NodeName;
use crate::output::compilation::CompiledFlow;

/// The watches whose change may make a node the holder of a router.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Takeover {
    /// True on the preferred candidate.
    pub is_first: bool,
    /// The node's watch ports for the other candidates.
    pub watches: Vec<u16>,
}

impl Takeover {
    /// Reads the note in the flow of an announcement. `None` if it has none.
    #[must_use]
    pub fn of(flow: &CompiledFlow) -> Option<Takeover> {
        let flow = flow.announces().then(|| flow.flow())?;
        let Action::Note(note) = flow.actions.first()? else {
            return None;
        };
        let mut words = note.as_chunks().0.iter().map(|it| u16::from_be_bytes(*it));
        Some(Takeover {
            is_first: words.next()? == 1,
            // A switch pads a note with zeros.
            watches: words.filter(|port| *port != 0).collect(),
        })
    }
}

/// Returns the note for one of these candidates. `None` if there is no other.
pub(crate) fn note(reader: &mut Reader<'_>, all: &[NodeName], node: &NodeName) -> Option<Action> {
    let (position, _) = (1u16..).zip(all).find(|(_, it)| *it == node)?;
    let mut note = position.to_be_bytes().to_vec();
    for other in all.iter().filter(|it| *it != node) {
        let watch = reader.read(cell::Watch(other.clone()));
        note.extend(watch.iter().flat_map(|it| it.port().to_be_bytes()));
    }
    (all.len() > 1).then_some(Action::Note(note))
}
