//! A server's end of a connection without a socket; see [`crate::wire`].

use std::time::{Duration, Instant};

use crate::database::Database;
use crate::framing::{Framer, Limits};
use crate::jsonrpc::Message;
use crate::server::Access;
use crate::server::core::Core;
use crate::server::session::Session;

/// A server without a socket, and one client that may do everything.
#[derive(Debug)]
pub struct ServerEnd {
    core: Core,
    session: Session,
    framer: Framer,
    now: Instant,
}

impl ServerEnd {
    /// Creates a server of these databases, and `_Server`.
    pub fn new(databases: Vec<Database>, now: Instant) -> ServerEnd {
        let mut core = Core::new(databases);
        let (id, _) = core.open();
        ServerEnd {
            session: Session::new(id, Access::ReadWrite, None, now),
            core,
            framer: Framer::new(Limits::REQUESTS),
            now,
        }
    }

    /// Takes bytes from the client; returns the bytes that the server sends.
    ///
    /// # Errors
    /// If the stream is not a sequence of messages. A server closes the connection then.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        self.framer.push(bytes);
        while let Some(text) = self.framer.next_text().map_err(|error| error.to_string())? {
            let message = Message::parse(&text).map_err(|error| error.to_string())?;
            self.session.announce(text.len());
            self.session.receive(&mut self.core, message, self.now);
        }
        Ok(self.session.take_output())
    }

    /// Lets time pass; returns the bytes that the server sends.
    pub fn pass(&mut self, time: Duration) -> Vec<u8> {
        self.now = self.now.checked_add(time).unwrap_or(self.now);
        self.session.tick(&mut self.core, self.now);
        self.session.take_output()
    }

    /// The database with this name.
    pub fn database(&self, name: &str) -> Option<&Database> {
        Some(self.core.database(self.core.find(name)?))
    }
}
