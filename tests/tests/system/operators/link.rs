//! A TCP proxy that simulates a network partition: it neither forwards nor refuses traffic, and data in flight arrives
//! late.

use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

pub(super) struct Link {
    pub(super) address: SocketAddr,
    is_cut: watch::Sender<bool>,
}

impl Link {
    /// It forwards until the runtime ends.
    pub(super) async fn to(far: String) -> Link {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, (is_cut, cut)) = (listener.local_addr().unwrap(), watch::channel(false));
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let Ok(far) = TcpStream::connect(&far).await else { continue };
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                let ((from_near, to_near), (from_far, to_far)) = (near.into_split(), far.into_split());
                tokio::spawn(forward(from_near, to_far, cut.clone()));
                tokio::spawn(forward(from_far, to_near, cut.clone()));
            }
        });
        Link { address, is_cut }
    }

    pub(super) fn cut(&self, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
    }
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut cut: watch::Receiver<bool>) {
    let mut bytes = vec![0; 16 * 1024];
    loop {
        let read = from.read(&mut bytes).await.unwrap_or(0);
        let is_open = cut.wait_for(|is_cut| !is_cut).await.is_ok();
        if !is_open || read == 0 || to.write_all(&bytes[..read]).await.is_err() {
            return;
        }
    }
}
