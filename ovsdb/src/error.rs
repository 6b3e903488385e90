//! Errors of requests to a database.

#[cfg(feature = "io")]
use crate::schema::SchemaError;
#[cfg(feature = "io")]
use weft_stream::RemoteError;

/// Error of a request.
#[cfg(feature = "io")]
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The database refused the transaction; no operation took effect.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The connection broke after the request was sent, so the request may or may not have been
    /// carried out.
    #[error(
        "connection to {remote} lost: {reason}; whether the request was carried out is not known"
    )]
    Disconnected {
        /// Address of the server.
        remote: String,
        /// Cause of the loss.
        reason: String,
    },
    /// There was no connection, or no answer, within the time allowed for a request. The request
    /// may or may not have been carried out.
    #[error("no answer from {remote} within {seconds} s: {reason}")]
    Timeout {
        /// Address of the server.
        remote: String,
        /// Seconds that were allowed.
        seconds: u64,
        /// State of the connection when the time ran out.
        reason: String,
    },
    /// The server refused a request other than a transaction.
    #[error("{remote} refused {method}: {error}")]
    Refused {
        /// Address of the server.
        remote: String,
        /// Method of the request.
        method: &'static str,
        /// Error in its answer.
        error: String,
    },
    /// The server sent something that is not OVSDB.
    #[error("{remote} broke the protocol: {problem}")]
    Protocol {
        /// Address of the server.
        remote: String,
        /// Description of the violation.
        problem: String,
    },
    /// The server has no database of this name.
    #[error("no database {0}")]
    UnknownDatabase(String),
    /// The server has other databases than the one asked for.
    #[error(
        "{remote} has no database {database}; it has {}: give the address of a server that has it",
        if found.is_empty() { "none".to_owned() } else { found.join(", ") }
    )]
    OtherDatabases {
        /// Address of the server.
        remote: String,
        /// Name of the database that was asked for.
        database: String,
        /// Names of the databases that it has.
        found: Vec<String>,
    },
    /// A table or column that the database does not have.
    #[error("database {database} has no {what}")]
    UnknownName {
        /// The database.
        database: String,
        /// `table T` or `column C of table T`.
        what: String,
    },
    /// The schema is not valid.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The address of a remote or listener is not valid.
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// The listener cannot be opened.
    #[error("cannot listen on {passive}: {source}")]
    Listen {
        /// Address of the listener.
        passive: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The thread that writes a database's file did not start.
    #[error("cannot start the thread that writes the database: {0}")]
    Writer(#[source] std::io::Error),
    /// The connection or server was closed by its owner.
    #[error("closed")]
    Closed,
}

/// Why a transaction failed (RFC 7047 §3.1, `<error>`).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("transaction failed at operation {operation}: {error}: {details}")]
pub struct TransactionError {
    /// The short, standard name: `constraint violation`, `referential integrity violation`,
    /// `timed out`, …
    pub error: String,
    /// A description for users.
    pub details: String,
    /// Index of the operation that failed, from 0. The number of operations if the commit failed.
    pub operation: usize,
}
