//! Errors in the format of CNI: a code for the runtime, and a text for the pod's events.
//!
//! `kubectl describe pod` shows `msg; details` after the names of plugin and network. So `msg`
//! names what is missing and which component is responsible, and `details` has the facts for an
//! administrator of the node.
//!
//! Must not: reveal contents of a configuration or a database that do not belong to the pod.

use std::{fmt, io};

use serde_json::{Value, json};

use crate::{Error, error::Awaited};

/// The reason why a command failed.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    code: Code,
    message: String,
    details: String,
}

/// Error codes of the specification, and weft's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    /// The version is not supported, or has no such command.
    IncompatibleVersion = 1,
    /// A key of the configuration is not supported.
    UnsupportedField = 2,
    /// The container does not exist. The runtime need not clean up.
    UnknownContainer = 3,
    /// An environment variable is missing or wrong.
    Environment = 4,
    /// Standard input cannot be read, or the async runtime cannot start.
    Io = 5,
    /// The configuration is not valid JSON.
    Decoding = 6,
    /// A value in the configuration is missing or invalid.
    InvalidConfiguration = 7,
    /// The network namespace is the plugin's own.
    OwnNamespace = 8,
    /// A later attempt may succeed.
    TryAgain = 11,
    /// No container can be attached now.
    Unavailable = 50,
    /// No container can be attached now, and attached ones may have limited connectivity.
    Limited = 51,
    /// Anything else.
    Other = 100,
}

impl Code {
    /// Returns the code for an error of another plugin, if runtimes act on it.
    pub(super) fn numbered(number: Option<u64>) -> Code {
        let known = [
            Code::UnknownContainer,
            Code::TryAgain,
            Code::Unavailable,
            Code::Limited,
        ];
        let mut known = known.into_iter();
        known
            .find(|it| Some(*it as u64) == number)
            .unwrap_or(Code::Other)
    }
}

impl Failure {
    /// Creates a failure with a message for users.
    pub(super) fn new(code: Code, message: impl Into<String>) -> Failure {
        Failure {
            code,
            message: message.into(),
            details: String::new(),
        }
    }

    /// Creates the failure for a missing or invalid value in the network's configuration.
    pub(super) fn of_configuration(problem: impl fmt::Display) -> Failure {
        let message = format!("network configuration: {problem}");
        Failure::new(Code::InvalidConfiguration, message)
    }

    /// Adds details for an administrator of the node.
    pub(super) fn with_details(self, details: impl Into<String>) -> Failure {
        Failure {
            details: details.into(),
            ..self
        }
    }

    /// Converts the error of a step.
    pub(super) fn of(error: &Error) -> Failure {
        let (code, message) = match error {
            Error::Timeout { awaited, .. } => (Code::TryAgain, explain(*awaited)),
            Error::Ovsdb { .. } => (Code::TryAgain, explain(Awaited::Connection)),
            Error::NoOtherNetwork { .. } | Error::BrokenNetwork { .. } => {
                return Failure::new(Code::InvalidConfiguration, error.with_causes());
            }
            _ => return Failure::new(Code::Other, error.with_causes()),
        };
        Failure::new(code, message).with_details(error.with_causes())
    }

    /// Converts the errors of several steps. The code is that of the first.
    pub(super) fn of_all(errors: &[Error]) -> Failure {
        let (first, all) = (errors.first(), errors.iter().map(Error::with_causes));
        let code = first.map_or(Code::Other, |error| Failure::of(error).code);
        Failure::new(code, all.collect::<Vec<_>>().join("; "))
    }

    /// Converts the error of an attachment. `owner` names the pod or container for users.
    pub(super) fn of_attachment(error: &Error, owner: &str, port: &str) -> Failure {
        match error {
            Error::Timeout {
                awaited: Awaited::Answer,
                waited,
                ..
            } => {
                let seconds = waited.as_secs_f32();
                let message = format!(
                    "{owner} has no network yet: weft's controller assigned no address to port {port} within {seconds:.0} s; is it running? If it refused the port, its log has the reason"
                );
                Failure::new(Code::TryAgain, message).with_details(error.with_causes())
            }
            Error::Namespace { source, .. } if source.kind() == io::ErrorKind::NotFound => {
                Failure::new(Code::UnknownContainer, error.with_causes())
            }
            // Open vSwitch could not open the interface, another sandbox of the pod has taken over
            // the port, or the pod was deleted during the attachment.
            Error::Refused { .. } => Failure::new(Code::TryAgain, error.with_causes()),
            _ => Failure::of(error),
        }
    }

    /// Like [`Failure::of_attachment`], for a pod of another network.
    pub(super) fn of_cover(error: &Error, owner: &str, port: &str) -> Failure {
        let Error::Timeout {
            awaited: Awaited::Answer,
            waited,
            ..
        } = error
        else {
            return Failure::of_attachment(error, owner, port);
        };
        let seconds = waited.as_secs_f32();
        let message = format!(
            "{owner} waits for its policies: weft's controller has not installed them within {seconds:.0} s; is it running? Run: weft status"
        );
        Failure::new(Code::TryAgain, message).with_details(error.with_causes())
    }

    /// Returns the answer for standard output.
    pub(super) fn to_json(&self, version: &str) -> Value {
        let mut answer =
            json!({"cniVersion": version, "code": self.code as u32, "msg": self.message});
        if !self.details.is_empty()
            && let Some(answer) = answer.as_object_mut()
        {
            answer.insert("details".to_owned(), self.details.clone().into());
        }
        answer
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (code {})", self.message, self.code as u32)?;
        match self.details.is_empty() {
            true => Ok(()),
            false => write!(f, "; {}", self.details),
        }
    }
}

/// Describes what is missing on the node, and which component to check.
fn explain(awaited: Awaited) -> String {
    match awaited {
        Awaited::Connection | Awaited::Transaction => {
            "Open vSwitch does not answer on this node; is ovsdb-server running?"
        }
        Awaited::Root => "Open vSwitch on this node was never started; is ovs-vswitchd running?",
        Awaited::Bridge => {
            "weft's controller has not set this node up yet: there is no integration bridge; is it running, and is this one of its nodes?"
        }
        Awaited::Answer => {
            "the network has no flows for this interface; is weft's controller running?"
        }
        Awaited::Switch => {
            "Open vSwitch does not apply its database; is ovs-vswitchd running?"
        }
    }
    .to_owned()
}
