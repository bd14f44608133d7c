//! Opens a TCP connection to any address of a host, directly or through an HTTP proxy.

use super::{Proxy, ProxySetting, Reach};
use crate::platform::boot_clock::Instant;
use futures::future::select_ok;
use parking_lot::Mutex;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};

/// Web application firewalls reject requests without a `User-Agent`.
pub const USER_AGENT: &str = concat!("muster-agent/", env!("CARGO_PKG_VERSION"));
/// Each address of a name is tried this long after the one before it.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(200);
/// A resolver waits 5 s for each dead name server.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
const LOOKUP_LIFETIME: Duration = Duration::from_secs(5);

/// Whether IPv4 won the last race between both families.
static PREFERS_IPV4: AtomicBool = AtomicBool::new(false);

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error("{0}")]
    Direct(io::Error),
    #[error("cannot use the proxy {0}")]
    Proxy(io::Error),
    #[error("the address is in a private network")]
    OutOfReach,
}

impl DialError {
    /// Whether the terminal lacks a route or name resolution, so that the attempt cost the server nothing.
    pub fn is_offline(&self) -> bool {
        matches!(self, DialError::Direct(error) | DialError::Proxy(error)
            if matches!(error.kind(), ErrorKind::NetworkUnreachable | ErrorKind::NetworkDown | ErrorKind::AddrNotAvailable))
    }
}

pub struct Dialer<'a> {
    pub proxy: Option<&'a ProxySetting>,
    /// Whether to ask the proxy for a tunnel. Otherwise the caller sends its HTTP requests to the proxy.
    pub tunnels: bool,
    /// The most private kind of address that is allowed.
    pub reach: Reach,
    /// The time limit for connecting, and separately for the proxy's response.
    pub time_limit: Duration,
    /// Which of the host's addresses is tried first. A server may accept connections and still be unusable.
    pub first_address: usize,
}

pub struct Dialed {
    pub stream: TcpStream,
    pub proxy: Option<Proxy>,
    pub reach: Reach,
}

impl Dialer<'_> {
    pub async fn dial(&self, host: &str, port: u16) -> Result<Dialed, DialError> {
        let reach = Reach::of_name(host);
        // A proxy cannot reach a server on this terminal.
        let proxy = self.proxy.filter(|_| reach != Reach::Link).map_or(Ok(None), |it| it.for_host(host));
        match proxy.map_err(|why| DialError::Proxy(io::Error::other(why)))? {
            None => self.dial_directly(host, port).await,
            Some(_) if reach > self.reach => Err(DialError::OutOfReach),
            Some(proxy) => match self.dial_through(&proxy, host, port).await {
                Ok(stream) => Ok(Dialed { stream, proxy: Some(proxy), reach }),
                Err(error) => {
                    Err(DialError::Proxy(io::Error::new(error.kind(), format!("{proxy:?}: {error}"))))
                }
            },
        }
    }

    async fn dial_directly(&self, host: &str, port: u16) -> Result<Dialed, DialError> {
        let mut addresses = resolve(host, port).await.map_err(DialError::Direct)?;
        addresses.retain(|address| Reach::of(address.ip()) <= self.reach);
        let first = self.first_address.checked_rem(addresses.len()).ok_or(DialError::OutOfReach)?;
        addresses.rotate_left(first);
        let addresses = alternate_families(addresses, self.first_address > 0);
        let stream = connect_to_any(addresses, self.time_limit).await.map_err(DialError::Direct)?;
        let reach = Reach::of(stream.peer_addr().map_err(DialError::Direct)?.ip());
        Ok(Dialed { stream, proxy: None, reach })
    }

    /// The proxy resolves the server's name.
    async fn dial_through(&self, proxy: &Proxy, host: &str, port: u16) -> io::Result<TcpStream> {
        let addresses = alternate_families(resolve(&proxy.host, proxy.port).await?, false);
        let mut stream = connect_to_any(addresses, self.time_limit).await?;
        if self.tunnels {
            let target =
                if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
            timeout(self.time_limit, proxy.tunnel(&mut stream, &target, USER_AGENT)).await??;
        }
        Ok(stream)
    }
}

/// The last result is reused briefly, because a token renewal makes two connections, and a lookup can take seconds.
async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    static LAST: Mutex<Option<(String, Instant, Vec<SocketAddr>)>> = Mutex::new(None);
    let name = format!("{host}:{port}");
    if let Some((_, _, addresses)) =
        LAST.lock().as_ref().filter(|(last, at, _)| *last == name && at.elapsed() < LOOKUP_LIFETIME)
    {
        return Ok(addresses.clone());
    }
    let addresses = timeout(RESOLVE_TIMEOUT, lookup_host((host, port))).await?;
    let addresses =
        Vec::from_iter(addresses.map_err(|error| io::Error::new(ErrorKind::AddrNotAvailable, error))?);
    *LAST.lock() = Some((name, Instant::now(), addresses.clone()));
    Ok(addresses)
}

/// Orders addresses as in RFC 8305, so that a broken family costs one attempt, and only once.
fn alternate_families(addresses: Vec<SocketAddr>, keeps_first: bool) -> Vec<SocketAddr> {
    let starts_with_ipv4 = addresses.first().is_some_and(SocketAddr::is_ipv4)
        || !keeps_first && PREFERS_IPV4.load(Ordering::Relaxed);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.iter().copied().partition(|it| it.is_ipv4() == starts_with_ipv4);
    (0..addresses.len()).flat_map(|at| [first.get(at), second.get(at)]).flatten().copied().collect()
}

/// Returns the first successful connection to one of the addresses. Attempts overlap, so that a dead address does not
/// delay the others.
async fn connect_to_any(addresses: Vec<SocketAddr>, time_limit: Duration) -> io::Result<TcpStream> {
    if addresses.is_empty() {
        return Err(io::ErrorKind::AddrNotAvailable.into());
    }
    let has_both = addresses.iter().any(|it| it.is_ipv4() != addresses[0].is_ipv4());
    let attempts = addresses.into_iter().zip(0_u32..).map(|(address, earlier)| {
        Box::pin(async move {
            sleep(NEXT_ADDRESS_AFTER * earlier).await;
            TcpStream::connect(address).await
        })
    });
    let (stream, _) = timeout(time_limit, select_ok(attempts)).await??;
    if has_both {
        PREFERS_IPV4.store(stream.local_addr()?.is_ipv4(), Ordering::Relaxed);
    }
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpSocket;

    /// An unresponsive address: its listener accepts no connection, and its queue is full.
    async fn black_hole() -> (SocketAddr, Vec<Box<dyn Send>>) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        let mut held: Vec<Box<dyn Send>> = vec![Box::new(socket.listen(1).unwrap())];
        while let Ok(stream) = timeout(Duration::from_millis(300), TcpStream::connect(address)).await {
            held.push(Box::new(stream.unwrap()));
        }
        (address, held)
    }

    #[tokio::test]
    async fn an_unresponsive_address_does_not_block_other_addresses() {
        let (hole, _held) = black_hole().await;
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = vec![hole, server.local_addr().unwrap()];
        let stream =
            timeout(RESOLVE_TIMEOUT / 3, connect_to_any(addresses, RESOLVE_TIMEOUT)).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), server.local_addr().unwrap());
        let failed = connect_to_any(vec![hole], Duration::from_millis(200)).await;
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
