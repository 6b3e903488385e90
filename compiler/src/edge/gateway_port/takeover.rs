//! Tells a session when a candidate has to announce the addresses of its router.
//!
//! A *candidate* is a node that may serve the router's gateway port, and the first live one is the
//! *holder*. A *watch* is a port that is live while another candidate returns its BFD packets. The
//! *session*, the controller's connection to a node, sees these ports change.
//!
//! The preferred node watches its standbys too: after a silence of its own, only these watches show
//! that it has returned.

/// The watches whose change may make a node the holder of a router.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Takeover {
    /// True on the preferred candidate.
    pub is_first: bool,
    /// The node's watch ports for the other candidates.
    pub watches: Vec<u16>,
}
