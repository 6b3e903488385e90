//! The settings of the compiler, and the inputs that the public API has.

pub use crate::legacy::Input;

/// Settings of the compiler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Enables a shortcut for simple networks with one router ("plain domains"). The sender's node
    /// finds the destination's node by an address prefix, and only that node knows the port.
    /// Without this option the network behaves the same, with more flows.
    pub plain_path: bool,
    /// Enables shared flows for ports with the same 32-bit number in their MAC and IP addresses, so
    /// that one can be computed from the other. Without this option the network behaves the same,
    /// with more flows.
    pub derived_ports: bool,
    /// Logical flows are kept after lowering, for [`Compiler::view`](crate::Compiler::view). They
    /// take more memory than everything else, so a controller, which does not need them, disables
    /// this option.
    pub keeps_logical_flows: bool,
    /// If rows contradict each other, such as two ports with the same address, the row that was
    /// compiled first keeps its claim. So a bad row does not disturb existing ones. Without this
    /// option, and among rows that arrive together, the row with the lowest UUID wins, so that the
    /// result depends on the rows alone.
    pub is_first_come: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            plain_path: true,
            derived_ports: true,
            keeps_logical_flows: true,
            is_first_come: false,
        }
    }
}
