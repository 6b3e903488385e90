//! Connections to switches: dials a switch, agrees on OpenFlow 1.5, and then sends and receives
//! messages.
//!
//! `weft-stream` opens the stream: a Unix socket, TCP or TLS. [`Connection::over`] accepts any
//! other stream.
//!
//! Must not: answer echo requests, keep track of transaction IDs, or reconnect. The session does.

mod queue;
pub(crate) mod undecoded;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio_util::codec::FramedRead;
use weft_stream::internal::wait_for_peer;
pub use weft_stream::{DialError, OPENFLOW_PORT, Remote, Stream, TlsClient};

use self::queue::Queue;
use self::undecoded::{Splitter, receive_undecoded};
use crate::error::EncodeError;
use crate::error_message::ErrorMessage;
use crate::framing::{FramingError, Received};
use crate::header::Header;
use crate::hello::Hello;
use crate::message::Message;

/// Number of buffered bytes that triggers a write.
const WRITE_BUFFER: usize = 64 * 1024;
/// Capacity of the buffer that an idle connection keeps, in bytes.
const IDLE_BUFFER: usize = 2048;

/// Why a connection could not be opened, or has ended.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The switch cannot be reached, or the TLS handshake failed.
    #[error("cannot connect to {remote}: {source}")]
    Dial {
        /// Address of the switch.
        remote: String,
        /// Why no stream could be opened.
        #[source]
        source: DialError,
    },
    /// The switch did not answer in time.
    #[error(
        "{remote} did not answer within {after:?} while {doing}; check that it is an OpenFlow switch"
    )]
    Timeout {
        /// Address of the switch.
        remote: String,
        /// The step that was not completed, such as `exchanging hellos`.
        doing: &'static str,
        /// Time that was waited.
        after: Duration,
    },
    /// The switch does not support OpenFlow 1.5.
    #[error(
        "{remote} offers {found}, not OpenFlow 1.5; set `protocols` of its bridge to OpenFlow15"
    )]
    Version {
        /// Address of the switch.
        remote: String,
        /// Versions that the switch offered.
        found: String,
    },
    /// The switch refused the hello.
    #[error(
        "{remote} refused the hello: {error}; check that `protocols` of its bridge include OpenFlow15"
    )]
    Refused {
        /// Address of the switch.
        remote: String,
        /// The error that the switch sent.
        error: ErrorMessage,
    },
    /// The first message was not a hello.
    #[error(
        "{remote} sent a message of type {kind} instead of a hello; check that it is an OpenFlow switch"
    )]
    NoHello {
        /// Address of the switch.
        remote: String,
        /// Type (`OFPT_*`) of the first message.
        kind: u8,
    },
    /// The switch closed the connection before it sent a hello.
    #[error("{remote} closed the connection before it sent a hello; check its log")]
    Closed {
        /// Address of the switch.
        remote: String,
    },
    /// The stream failed, or the peer does not speak OpenFlow.
    #[error("connection to {remote}: {source}")]
    Stream {
        /// Address of the switch.
        remote: String,
        /// The error of the stream.
        #[source]
        source: FramingError,
    },
    /// A message could not be encoded.
    #[error("cannot encode a message for {remote}: {source}")]
    Encode {
        /// Address of the switch.
        remote: String,
        /// The reason.
        #[source]
        source: EncodeError,
    },
}

/// A connection on which both sides agreed on OpenFlow 1.5.
#[derive(Debug)]
pub struct Connection {
    sender: Sender,
    receiver: Receiver,
}

/// Sending half of a connection.
pub struct Sender {
    remote: String,
    stream: WriteHalf<Box<dyn Stream>>,
    queue: Queue,
}

/// Receiving half of a connection.
pub struct Receiver {
    remote: String,
    frames: FramedRead<ReadHalf<Box<dyn Stream>>, Splitter>,
}

impl Connection {
    /// Dials a switch and exchanges hellos, each within `timeout`. `tls` is required for `ssl:` and
    /// `pssl:` remotes.
    ///
    /// # Errors
    /// See [`ConnectionError`].
    pub async fn connect(
        remote: &Remote,
        tls: Option<&TlsClient>,
        timeout: Duration,
    ) -> Result<Connection, ConnectionError> {
        let stream = weft_stream::dial(remote, tls, timeout).await;
        let stream = stream.map_err(|source| ConnectionError::Dial {
            remote: remote.to_string(),
            source,
        })?;
        Connection::over(stream, &remote.to_string(), timeout).await
    }

    /// Exchanges hellos on a stream that is already open. `remote` is the name of the switch in
    /// errors.
    ///
    /// # Errors
    /// If the switch does not answer in time, or does not support OpenFlow 1.5.
    pub async fn over(
        stream: Box<dyn Stream>,
        remote: &str,
        timeout: Duration,
    ) -> Result<Connection, ConnectionError> {
        let (read, write) = tokio::io::split(stream);
        let remote = remote.to_owned();
        let sender = Sender {
            remote: remote.clone(),
            stream: write,
            queue: Queue::default(),
        };
        let receiver = Receiver {
            remote: remote.clone(),
            frames: FramedRead::new(read, Splitter),
        };
        let mut connection = Connection { sender, receiver };
        let late = ConnectionError::Timeout {
            remote,
            doing: "exchanging hellos",
            after: timeout,
        };
        let hellos = wait_for_peer(timeout, connection.exchange_hellos());
        hellos.await.ok_or(late)??;
        Ok(connection)
    }

    /// Sends a message with a transaction ID.
    ///
    /// # Errors
    /// If the message cannot be encoded or the stream is broken.
    pub async fn send(&mut self, xid: u32, message: &Message) -> Result<(), ConnectionError> {
        self.sender.send(xid, message).await
    }

    /// Receives the next message, or `None` after the switch has closed the connection.
    /// Cancel-safe.
    ///
    /// # Errors
    /// If the stream is broken. A message that cannot be decoded is returned, with the reason in
    /// [`Received::message`].
    pub async fn receive(&mut self) -> Result<Option<Received>, ConnectionError> {
        self.receiver.receive().await
    }

    /// Splits the connection, so that replies can be read while a large bundle is written.
    ///
    /// If the controller only wrote, the switch could block on its replies and stop reading.
    #[must_use]
    pub fn split(self) -> (Sender, Receiver) {
        (self.sender, self.receiver)
    }

    async fn exchange_hellos(&mut self) -> Result<(), ConnectionError> {
        self.send(0, &Message::Hello(Hello::of_1_5())).await?;
        let remote = self.sender.remote.clone();
        let Some(received) = self.receive().await? else {
            return Err(ConnectionError::Closed { remote });
        };
        match received.message {
            Ok(Message::Hello(hello)) if hello.offers_1_5(received.header.version) => Ok(()),
            Ok(Message::Hello(hello)) => Err(ConnectionError::Version {
                remote,
                found: offered(&hello, received.header),
            }),
            Ok(Message::Error(error)) => Err(ConnectionError::Refused { remote, error }),
            _ => Err(ConnectionError::NoHello {
                remote,
                kind: received.header.kind,
            }),
        }
    }
}

impl Sender {
    /// Sends a message with a transaction ID.
    ///
    /// # Errors
    /// If the message cannot be encoded or the stream is broken.
    pub async fn send(&mut self, xid: u32, message: &Message) -> Result<(), ConnectionError> {
        let encoded = message.encode(xid);
        let bytes = encoded.map_err(|source| ConnectionError::Encode {
            remote: self.remote.clone(),
            source,
        })?;
        self.feed(bytes).await?;
        self.flush().await
    }

    /// Buffers complete messages. They are written when 64 KiB are buffered, or at
    /// [`Sender::flush`].
    ///
    /// Waits while the switch does not read. `messages` is not copied, however long it is.
    ///
    /// # Errors
    /// If the stream is broken.
    pub async fn feed(&mut self, messages: Bytes) -> Result<(), ConnectionError> {
        self.queue.push(messages);
        if self.queue.bytes() < WRITE_BUFFER {
            return Ok(());
        }
        let written = self.queue.write(&mut self.stream).await;
        written.map_err(|error| self.broken(error))
    }

    /// Writes all buffered messages.
    ///
    /// # Errors
    /// If the stream is broken.
    pub async fn flush(&mut self) -> Result<(), ConnectionError> {
        let flush = async {
            self.queue.write(&mut self.stream).await?;
            self.stream.flush().await
        };
        flush.await.map_err(|error| self.broken(error))
    }

    fn broken(&self, error: std::io::Error) -> ConnectionError {
        ConnectionError::Stream {
            remote: self.remote.clone(),
            source: error.into(),
        }
    }
}

impl Receiver {
    /// Receives the next message, or `None` after the switch has closed the connection.
    /// Cancel-safe.
    ///
    /// # Errors
    /// If the stream is broken. A message that cannot be decoded is returned, with the reason in
    /// [`Received::message`].
    pub async fn receive(&mut self) -> Result<Option<Received>, ConnectionError> {
        Ok(receive_undecoded(self).await?.map(Received::decode))
    }
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender")
            .field("remote", &self.remote)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver")
            .field("remote", &self.remote)
            .finish_non_exhaustive()
    }
}

fn offered(hello: &Hello, header: Header) -> String {
    match hello.versions.first() {
        Some(word) => format!("wire versions {word:#x} (one bit for each)"),
        None => format!("wire version {:#04x}", header.version),
    }
}
