//! Previous names of the functions of [`HealthCheck`].

use openflow_rs::Action;

use super::{HealthCheck, Token};

impl HealthCheck {
    /// The previous name of [`HealthCheck::is_answer`].
    #[deprecated(note = "renamed to `is_answer`")]
    #[must_use]
    pub fn is_answered(userdata: &[u8]) -> bool {
        HealthCheck::is_answer(userdata)
    }

    /// The previous name of [`HealthCheck::icmp_userdata`].
    #[deprecated(note = "renamed to `icmp_userdata`")]
    #[must_use]
    pub fn answer_alone() -> Vec<u8> {
        HealthCheck::icmp_userdata()
    }

    /// The previous name of [`HealthCheck::probe`].
    #[deprecated(note = "renamed to `probe`")]
    #[must_use]
    pub fn question(&self, token: Token) -> Option<Vec<u8>> {
        self.probe(token)
    }

    /// The previous name of [`HealthCheck::reset`].
    #[deprecated(note = "renamed to `reset`")]
    #[must_use]
    pub fn end(&self, token: Token) -> Option<Vec<u8>> {
        self.reset(token)
    }

    /// The previous name of [`HealthCheck::output_actions`].
    #[deprecated(note = "renamed to `output_actions`")]
    #[must_use]
    pub fn way(&self) -> Vec<Action> {
        self.output_actions()
    }
}
