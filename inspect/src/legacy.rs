//! Methods that only earlier programs call. Each is a view of the one that has replaced it.
//!
//! Must not: be on the path of `weft run`.

use weft_compiler::Input;
use weft_compiler::internal::Update;

use crate::observer::Observer;

impl Observer {
    /// Notes the start of a compilation.
    pub fn compiling(&mut self, inputs: &[Input], now_ms: u64) {
        let updates = Vec::from_iter(inputs.iter().cloned().map(Update::from_input));
        self.begin_compilation(&updates, now_ms);
    }
}
