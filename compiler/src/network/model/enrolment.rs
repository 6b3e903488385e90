//! The result of enrolling a switch port (`network/topology/enrolment.rs`).

use crate::policy::identity::model::Identified;

/// What the units of a switch port need to know besides its row and its place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Enrolment {
    /// `None` if the port's packets carry no identity.
    pub(crate) identified: Option<Identified>,
    /// `None` if the port is on no node.
    pub(crate) units: Option<PortUnits>,
}

/// The units that are compiled for a port on a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PortUnits {
    /// Its own, and one for the floods of its switch on its node.
    Separate,
    /// Only its own. They also have the flow for floods, which reach no other port.
    WithFlood,
    /// None, because all their flows are for the node of another controller.
    Remote,
}
