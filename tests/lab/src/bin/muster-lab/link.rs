//! `muster-lab link`: simulates distant regions on one machine.

use anyhow::{Context as _, Result};
use clap::Args;
use nodes_client::exit::usage;
use ops_present::times;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

const READ_BYTES: usize = 64 * 1024;
/// The maximum number of chunks in flight in one direction. Beyond that, the sender is blocked.
const PIECES_MAX: usize = 1_024;

/// Forward TCP connections with a delay, to simulate a distant region on one machine
///
/// For testing only. `ops/deploy/compose/regions` runs one link between each pair of regions. Stopping a
/// link partitions those regions from each other.
#[derive(Args)]
pub(crate) struct LinkArguments {
    /// Listen on a port and forward to another host: PORT=HOST:PORT; can be repeated
    #[arg(value_name = "PORT=HOST:PORT", required = true)]
    ways: Vec<String>,
    /// Round-trip time in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 100, value_parser = round_trip)]
    round_trip: u64,
}

fn round_trip(text: &str) -> Result<u64, String> {
    let millis = times::millis(text)?;
    if millis <= 10_000 { Ok(millis) } else { Err("expected at most 10 seconds".to_owned()) }
}

pub(crate) async fn run(arguments: LinkArguments) -> Result<()> {
    let stop = ops_present::stop::asked()?;
    // PID 1 in a container ignores signals for which it has no handler.
    let mut terminate = signal(SignalKind::terminate())?;
    let delay = Duration::from_micros(arguments.round_trip * 500);
    let mut listening = tokio::task::JoinSet::new();
    for way in &arguments.ways {
        let parsed =
            way.split_once('=').and_then(|(port, to)| Some((port.parse::<u16>().ok()?, to.to_owned())));
        let (port, to) = parsed.filter(|(_, to)| nodes::config::is_address(to)).ok_or_else(|| {
            usage(format!("expected PORT=HOST:PORT, such as 7400=node-2:7400, got `{way}`"))
        })?;
        let listener =
            TcpListener::bind(("0.0.0.0", port)).await.with_context(|| format!("listening on {port}"))?;
        listening.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(carry(stream, to.clone(), delay));
            }
        });
    }
    tokio::select! {
        () = stop => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = listening.join_next() => anyhow::bail!("a port has stopped accepting connections"),
    }
}

/// Forwards one connection. When either side closes, so does the other.
async fn carry(near: TcpStream, to: String, delay: Duration) {
    let Ok(far) = TcpStream::connect(&to).await else { return };
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    let (near_read, near_write) = near.into_split();
    let (far_read, far_write) = far.into_split();
    tokio::select! {
        () = later(near_read, far_write, delay) => {}
        () = later(far_read, near_write, delay) => {}
    }
}

async fn later(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, delay: Duration) {
    let (pieces, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    let read = async move {
        loop {
            let mut piece = Vec::with_capacity(READ_BYTES);
            match from.read_buf(&mut piece).await {
                Ok(0) | Err(_) => return,
                Ok(_) if pieces.send((Instant::now() + delay, piece)).await.is_err() => return,
                Ok(_) => {}
            }
        }
    };
    let write = async move {
        while let Some((due, piece)) = under_way.recv().await {
            sleep_until(due).await;
            if to.write_all(&piece).await.is_err() {
                return;
            }
        }
    };
    // Data sent before the close is still delivered.
    tokio::join!(read, write);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn data_arrives_complete_and_delayed() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (to, address) = (server.local_addr().unwrap().to_string(), near.local_addr().unwrap());
        tokio::spawn(
            async move { carry(near.accept().await.unwrap().0, to, Duration::from_millis(40)).await },
        );
        let mut client = TcpStream::connect(address).await.unwrap();
        let began = Instant::now();
        client.write_all(b"far").await.unwrap();
        let (mut served, _) = server.accept().await.unwrap();
        let mut heard = [0; 3];
        served.read_exact(&mut heard).await.unwrap();
        assert!(&heard == b"far" && began.elapsed() >= Duration::from_millis(40));
    }
}
