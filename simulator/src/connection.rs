//! OpenFlow connections: TLS and framing around a [`Switch`](crate::switch::Switch).
//!
//! A connection reads only while it has nothing left to write, as in Open vSwitch. It yields after
//! each read and each part of a list, so that thousands of switches progress together.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::{Buf as _, BytesMut};
use openflow_rs::HEADER_LENGTH;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::{JoinSet, yield_now};
use tokio::time::sleep;
use tokio_rustls::server::TlsStream;

use crate::node::{Behaviour, Bridge};
use crate::switch::{Listing, PeerId, Step, short};
use crate::{Shared, lock};

/// Serves all connections, each on the switch of the address that it has dialled.
pub(crate) async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process has no file descriptor left until another connection ends.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let dialled = stream.local_addr().ok();
        let bridge = dialled.and_then(|it| lock(&shared.bridges).get(&it.ip()).cloned());
        let Some(bridge) = bridge else { continue };
        let (life, shared) = (lock(&bridge.life).clone(), shared.clone());
        connections.spawn(async move {
            let serve = Connection::serve(stream, bridge, shared);
            let _closed = life.run_until_cancelled(serve).await;
        });
    }
}

struct Connection {
    stream: TlsStream<TcpStream>,
    bridge: Arc<Bridge>,
    shared: Arc<Shared>,
    peer: PeerId,
    input: BytesMut,
}

impl Connection {
    async fn serve(stream: TcpStream, bridge: Arc<Bridge>, shared: Arc<Shared>) -> Result<()> {
        stream.set_nodelay(true)?;
        let stream = bridge.tls.accept(stream).await?;
        let (mut behaviour, wake) = (bridge.behaviour.subscribe(), Arc::new(Notify::new()));
        let peer = lock(&bridge.switch).connect(wake.clone());
        let mut connection = Connection {
            stream,
            bridge,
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
        let (mut pool, mut switch) = (lock(&self.shared.pool), lock(&self.bridge.switch));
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
            lock(&self.bridge.switch).send_bytes(self.peer, &part);
            if !has_more {
                return Ok(());
            }
            self.flush().await?;
            yield_now().await;
        }
    }

    async fn flush(&mut self) -> Result<()> {
        let output = lock(&self.bridge.switch).take_output(self.peer);
        if !output.is_empty() {
            self.stream.write_all(&output).await?;
            self.stream.flush().await?;
        }
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        lock(&self.bridge.switch).disconnect(self.peer);
    }
}

/// Size of a TLS record, which is the most that one read returns.
const READ_BYTES: usize = 16 << 10;
