//! Accepts a bounded number of connections.

use anyhow::{Context as _, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const BACKLOG: u32 = 4_096;

pub(super) fn bind(address: SocketAddr) -> Result<TcpListener> {
    let bind = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    bind().with_context(|| format!("cannot listen on {address}"))
}

/// Each stream needs two file descriptors, and a shell's soft limit is often 1,024.
pub(super) fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Serves connections until `stopping`, and returns those that are still open.
pub(super) async fn accept<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    stopping: &CancellationToken,
    connections_max: impl Fn() -> usize,
    serve: impl Fn(TcpStream, IpAddr) -> F,
) -> JoinSet<()> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stopping.cancelled() => return connections,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < connections_max() => match accepted {
                Ok((socket, peer)) => {
                    let _ = socket.set_nodelay(true);
                    connections.spawn(serve(socket, peer.ip()));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(Duration::from_secs(1)).await;
                }
            },
        }
    }
}

/// Waits for the connections to finish, and closes those that outlast the deadline.
pub(super) async fn drain(mut connections: JoinSet<()>, deadline: impl Future<Output = ()>) {
    tokio::select! {
        () = async { while connections.join_next().await.is_some() {} } => {}
        () = deadline => {}
    }
}
