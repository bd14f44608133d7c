//! Tests whether a NATS server accepts an nkey.

use super::connect::dial;
use super::trust::Trust;
use async_nats::{ServerAddr, ServerInfo};
use data_encoding::BASE64URL_NOPAD;
use events::identity::nkey::NatsKey;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

/// Longer than a server waits for the auth callout.
const TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: u64 = 64 * 1024;

/// Logs in and disconnects. An error means that the server neither accepted nor rejected the key.
pub(crate) async fn accepts_nkey(server: &ServerAddr, trust: &Trust, key: &NatsKey) -> io::Result<bool> {
    let (mut stream, greeting, _) = dial(server, trust).await?;
    let info: ServerInfo = serde_json::from_slice(greeting.strip_prefix(b"INFO ").unwrap_or_default())?;
    let connect = serde_json::json!({
        "name": "muster login probe",
        "verbose": false,
        "nkey": key.public_text(),
        "sig": BASE64URL_NOPAD.encode(&key.sign(info.nonce.as_bytes())),
    });
    let exchange = async {
        stream.write_all(format!("CONNECT {connect}\r\nPING\r\n").as_bytes()).await?;
        stream.flush().await?;
        let mut lines = BufReader::new((&mut stream).take(RESPONSE_BYTES_MAX)).lines();
        while let Some(line) = lines.next_line().await? {
            if line == "PONG" || line == "-ERR 'Authorization Violation'" {
                let _ = stream.shutdown().await;
                return Ok(line == "PONG");
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    };
    tokio::time::timeout(TIMEOUT, exchange).await?
}
