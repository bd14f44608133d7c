//! A proxy's memory with many open streams.

use super::site::{FILM_PATH, LIVE_PATH, Proxy};
use crate::authorizer::{AuthorizerPlan, resources};
use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::os::fd::AsRawFd as _;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const OPENED_AT_ONCE: usize = 200;
const OPEN_WITHIN: Duration = Duration::from_mins(1);
/// Lets adaptive buffers grow before a client stops reading.
const READ_BEFORE_STALL_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy)]
pub enum Clients {
    /// They keep up with a live stream.
    Reading,
    /// They stop reading while the origin has more to send, which fills every buffer in the proxy.
    Stalled,
}

/// The proxy's peak resident memory, which excludes the kernel's socket buffers.
pub async fn megabytes(plan: &AuthorizerPlan, proxy: &Proxy, clients: Clients) -> Result<f64> {
    let open_one = async |_| timeout(OPEN_WITHIN, open(proxy, clients)).await.context("opening a stream")?;
    let mut opened = stream::iter(0..plan.streams).map(open_one).buffer_unordered(OPENED_AT_ONCE);
    let (mut readers, mut stalled) = (JoinSet::new(), Vec::new());
    while let Some(mut stream) = opened.try_next().await? {
        match clients {
            Clients::Reading => drop(readers.spawn(async move { copy(&mut stream, &mut sink()).await })),
            Clients::Stalled => stalled.push(stream),
        }
    }
    sleep(plan.play_for).await;
    // A stalled client cannot see that its stream was closed, but each open stream needs two sockets.
    let files = std::fs::read_dir(format!("/proc/{}/fd", proxy.pid))?.count();
    ensure!(
        files >= 2 * plan.streams && readers.try_join_next().is_none(),
        "the proxy closed streams during the measurement, and has {files} open files"
    );
    resources::megabytes(proxy.pid, "VmHWM")
}

async fn open(proxy: &Proxy, clients: Clients) -> Result<TcpStream> {
    let (path, bytes) = match clients {
        Clients::Reading => (LIVE_PATH, 0),
        Clients::Stalled => (FILM_PATH, READ_BEFORE_STALL_BYTES),
    };
    let (mut stream, mut status) = (small_socket()?.connect(proxy.address).await?, [0; 12]);
    stream.write_all(&proxy.request(path)).await?;
    stream.read_exact(&mut status).await.context("reading the status of a stream")?;
    ensure!(status.ends_with(b" 200"), "a stream was refused: {}", status.escape_ascii());
    ensure!(copy(&mut (&mut stream).take(bytes), &mut sink()).await? == bytes, "a stream ended early");
    Ok(stream)
}

/// A socket with Ethernet's segment size. With that of loopback, the kernel would buffer megabytes for each stream.
#[allow(unsafe_code, reason = "TCP_MAXSEG has no safe setter in tokio or rustix")]
fn small_socket() -> Result<TcpSocket> {
    let (socket, size): (_, libc::c_int) = (TcpSocket::new_v4()?, 1_460);
    socket.set_recv_buffer_size(32 * 1_024)?;
    let length = size_of_val(&size).try_into()?;
    // SAFETY: the call only reads `length` bytes of `size`, and the socket is open.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_MAXSEG,
            (&raw const size).cast(),
            length,
        )
    };
    ensure!(result == 0, "cannot set TCP_MAXSEG: {}", std::io::Error::last_os_error());
    Ok(socket)
}
