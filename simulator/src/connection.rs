//! OpenFlow connections: TLS and framing around a [`Switch`](crate::switch::Switch).
//!
//! A connection reads only while it has nothing left to write, as in Open vSwitch. It yields after
//! each read and each part of a list, so that thousands of switches progress together.

use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::{Buf as _, BytesMut};
use openflow_rs::HEADER_LENGTH;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::sleep;
use tokio_rustls::server::TlsStream;

use crate::node::{Behaviour, Served};
use crate::switch::{Listing, PeerId, Step, short};
use crate::{Shared, lock};

pub(crate) struct Connection {
    stream: TlsStream<TcpStream>,
    node: Arc<Served>,
    shared: Arc<Shared>,
    peer: PeerId,
    input: BytesMut,
}

impl Connection {
    pub(crate) async fn serve(
        stream: TcpStream,
        node: Arc<Served>,
        shared: Arc<Shared>,
    ) -> Result<()> {
        stream.set_nodelay(true)?;
        let stream = node.tls.accept(stream).await?;
        let (mut behaviour, wake) = (node.behaviour.subscribe(), Arc::new(Notify::new()));
        let peer = lock(&node.switch).connect(wake.clone());
        let mut connection = Connection {
            stream,
            node,
            shared,
            peer,
            input: BytesMut::new(),
        };
        loop {
            let now = *behaviour.wait_for(|it| *it != Behaviour::Hung).await?;
            match connection.take_messages(now)? {
                Step::List(listing) => connection.list(listing).await?,
                Step::Committed => {
                    if let Behaviour::Slow(time) = now {
                        sleep(time).await;
                    }
                }
                Step::Continue => {
                    connection.flush().await?;
                    yield_now().await;
                    connection.input.reserve(READ_BYTES);
                    tokio::select! {
                        read = connection.stream.read_buf(&mut connection.input) => {
                            ensure!(read? > 0, "the controller has closed the connection");
                        }
                        () = wake.notified() => {}
                    }
                }
            }
        }
    }

    /// Passes complete messages to the switch, until one of them needs more than a reply.
    fn take_messages(&mut self, behaviour: Behaviour) -> Result<Step> {
        let (mut pool, mut switch) = (lock(&self.shared.pool), lock(&self.node.switch));
        while self.input.len() >= HEADER_LENGTH {
            let length = usize::from(short(&self.input, 2));
            ensure!(length >= HEADER_LENGTH, "the peer does not speak OpenFlow");
            let Some(message) = self.input.get(..length) else {
                break;
            };
            let step = switch.receive(self.peer, message, behaviour, &mut pool);
            self.input.advance(length);
            if !matches!(step, Step::Continue) {
                return Ok(step);
            }
        }
        switch.prompt(self.peer);
        Ok(Step::Continue)
    }

    async fn list(&mut self, mut listing: Listing) -> Result<()> {
        loop {
            let (part, has_more) = listing.next_part(&lock(&self.shared.pool));
            lock(&self.node.switch).send_bytes(self.peer, &part);
            if !has_more {
                return Ok(());
            }
            self.flush().await?;
            yield_now().await;
        }
    }

    async fn flush(&mut self) -> Result<()> {
        let output = lock(&self.node.switch).take_output(self.peer);
        if !output.is_empty() {
            self.stream.write_all(&output).await?;
            self.stream.flush().await?;
        }
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        lock(&self.node.switch).disconnect(self.peer);
    }
}

/// Size of a TLS record, which is the most that one read returns.
const READ_BYTES: usize = 16 << 10;
