//! The two listeners that all nodes share. The dialled address selects the node.
//!
//! A dead node's connection is accepted and closed at once, whereas a real one would be refused.

use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Runtime;
use tokio::time::sleep;
use weft_ovsdb::internal::serve_client;

use crate::connection::Connection;
use crate::node::Served;
use crate::{Shared, lock};

/// Serves OpenFlow on a runtime, and returns the port.
pub(crate) fn for_switches(
    address: SocketAddrV4,
    runtime: &Runtime,
    shared: &Arc<Shared>,
) -> Result<u16> {
    let socket = TcpSocket::new_v4()?;
    // Otherwise the kernel of this one machine would buffer whole bundles for all nodes.
    socket.set_recv_buffer_size(SOCKET_BYTES)?;
    socket.set_send_buffer_size(SOCKET_BYTES)?;
    let (listener, pool) = (listen(socket, address, runtime)?, shared.clone());
    let port = listener.local_addr()?.port();
    runtime.spawn(accept(listener, shared.clone(), move |stream, node| {
        let life = lock(&node.life).token.clone();
        let serve = Connection::serve(stream, node, pool.clone());
        tokio::spawn(life.run_until_cancelled_owned(serve));
    }));
    Ok(port)
}

/// Accepts clients of databases on a runtime, and returns the port.
pub(crate) fn for_databases(
    address: SocketAddrV4,
    runtime: &Runtime,
    shared: &Arc<Shared>,
) -> Result<u16> {
    let listener = listen(TcpSocket::new_v4()?, address, runtime)?;
    let port = listener.local_addr()?.port();
    runtime.spawn(accept(listener, shared.clone(), |stream, node| {
        let life = lock(&node.life).clone();
        let serve = async move {
            // Moves the socket to the runtime of this life.
            let stream = TcpStream::from_std(stream.into_std()?)?;
            stream.set_nodelay(true)?;
            let stream = node.tls.accept(stream).await?;
            serve_client(node.database.clone(), Box::new(stream)).await;
            std::io::Result::Ok(())
        };
        (life.databases).spawn(life.token.run_until_cancelled_owned(serve));
    }));
    Ok(port)
}

fn listen(socket: TcpSocket, address: SocketAddrV4, runtime: &Runtime) -> Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    let bound = socket.bind(SocketAddr::V4(address));
    bound.with_context(|| format!("cannot listen at {address}"))?;
    let _entered = runtime.enter();
    Ok(socket.listen(BACKLOG)?)
}

/// Passes each connection to `serve`, with the node that it has dialled.
async fn accept(
    listener: TcpListener,
    shared: Arc<Shared>,
    serve: impl Fn(TcpStream, Arc<Served>),
) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process has no file descriptor left until another connection ends.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let dialled = stream.local_addr().ok();
        if let Some(node) = dialled.and_then(|it| lock(&shared.nodes).get(&it.ip()).cloned()) {
            serve(stream, node);
        }
    }
}

const SOCKET_BYTES: u32 = 128 << 10;
/// All replicas may dial all nodes at once.
const BACKLOG: u32 = 16_384;
