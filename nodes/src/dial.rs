//! Connects to a host whose name has several addresses, of which some may be dead.

use futures::future::select_ok;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{ToSocketAddrs, lookup_host};
use tokio::time::sleep;

/// The delay between attempts on successive addresses. The total timeout for connecting to a peer is less than a
/// second.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(100);

/// Races `open` across the addresses of `host`, and returns the first connection. No attempt waits for another to
/// finish.
pub async fn any_address<T, F: Future<Output = io::Result<T>>>(
    host: impl ToSocketAddrs,
    open: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let after = |opening: F, earlier: u32| async move {
        if earlier > 0 {
            sleep(NEXT_ADDRESS_AFTER * earlier).await;
        }
        opening.await
    };
    let addresses = lookup_host(host).await?.zip(0..);
    let attempts: Vec<_> =
        addresses.map(|(address, earlier)| Box::pin(after(open(address), earlier))).collect();
    if attempts.is_empty() {
        return Err(io::ErrorKind::AddrNotAvailable.into());
    }
    Ok(select_ok(attempts).await?.0)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::net::Ipv4Addr;
    use tokio::net::{TcpListener, TcpSocket, TcpStream};
    use tokio::time::timeout;

    /// An address that never answers: its listener accepts nothing, and its queue is full.
    pub(crate) async fn dead() -> (SocketAddr, Vec<Box<dyn Send>>) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let mut held: Vec<Box<dyn Send>> = vec![Box::new(socket.listen(1).unwrap())];
        while let Ok(stream) = timeout(Duration::from_millis(300), TcpStream::connect(address)).await {
            held.push(Box::new(stream.unwrap()));
        }
        (address, held)
    }

    #[tokio::test]
    async fn dead_addresses_of_a_hostname_do_not_hide_the_live_one() {
        let (dead, _held) = dead().await;
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let addresses = [dead, dead, server.local_addr().unwrap()];
        let connected =
            timeout(Duration::from_secs(10), any_address(&addresses[..], TcpStream::connect)).await;
        assert_eq!(connected.unwrap().unwrap().peer_addr().unwrap(), addresses[2]);
        assert!(any_address(&addresses[..0], TcpStream::connect).await.is_err());
    }
}
