//! Tests artifact downloads over HTTPS. The agent sends no request until the server presents a certificate for its own
//! name from a configured CA.

use edge_agent::platform::trusted_clock::TrustedClock;
use edge_agent::update::{HttpClient, HttpError};
use events::time::Timestamp;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tempfile::TempDir;
use testkit::http;

type Authority = CertifiedIssuer<'static, KeyPair>;

pub fn authority() -> Authority {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

pub struct Server {
    pub address: SocketAddr,
    /// Requests that came through TLS.
    asked: Arc<AtomicUsize>,
}

/// Serves `artifact` from the requested offset, with a certificate for `name` issued by `authority`.
pub fn serve(authority: &Authority, name: &str, artifact: Vec<u8>) -> Server {
    serve_since(1975, authority, name, artifact)
}

/// Like `serve`, with a certificate that is valid from `year`.
fn serve_since(year: i32, authority: &Authority, name: &str, artifact: Vec<u8>) -> Server {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.not_before = rcgen::date_time_ymd(year, 1, 1);
    let certificate = params.signed_by(&key, authority).unwrap();
    let config = ServerConfig::builder_with_provider(edge_agent::platform::authorities::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        )
        .unwrap();
    let (config, asked) = (Arc::new(config), Arc::new(AtomicUsize::new(0)));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let requests = asked.clone();
    std::thread::spawn(move || {
        for tcp in listener.incoming() {
            let tls = ServerConnection::new(config.clone()).unwrap();
            // A client that rejects the certificate disconnects here.
            let _gone = answer(StreamOwned::new(tls, tcp.unwrap()), &artifact, &requests);
        }
    });
    Server { address, asked }
}

fn answer(
    mut stream: StreamOwned<ServerConnection, std::net::TcpStream>,
    artifact: &[u8],
    asked: &AtomicUsize,
) -> std::io::Result<()> {
    let request = http::Request::read(&mut stream, 0)?;
    asked.fetch_add(1, Ordering::SeqCst);
    stream.write_all(&http::file(artifact, request.offset(), usize::MAX))?;
    stream.conn.send_close_notify();
    stream.flush()
}

struct Terminal {
    _dir: TempDir,
    roots: PathBuf,
    clock: TrustedClock,
}

fn believing(authority: &Authority) -> Terminal {
    let dir = tempfile::tempdir().unwrap();
    let roots = dir.path().join("roots.pem");
    std::fs::write(&roots, authority.pem()).unwrap();
    Terminal { _dir: dir, roots, clock: TrustedClock::default() }
}

impl Terminal {
    async fn fetch(&self, host: &str, server: &Server, from: u64) -> Result<Vec<u8>, HttpError> {
        let url = format!("https://{host}:{}/artifact", server.address.port());
        let mut response = HttpClient::new(Some(&self.roots), self.clock.clone()).get(&url, from).await?;
        assert_eq!(response.from, from);
        let mut bytes = Vec::new();
        while let Some(piece) = response.piece().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes)
    }
}

pub fn artifact() -> Vec<u8> {
    (0..50_000_u32).flat_map(u32::to_le_bytes).collect()
}

#[tokio::test]
async fn full_and_resumed_downloads_work_over_https() {
    let authority = authority();
    let server = serve(&authority, "localhost", artifact());
    let terminal = believing(&authority);
    assert_eq!(terminal.fetch("localhost", &server, 0).await.unwrap(), artifact());
    assert_eq!(terminal.fetch("localhost", &server, 123_456).await.unwrap(), artifact()[123_456..]);
}

#[tokio::test]
async fn no_request_is_sent_to_a_server_with_an_untrusted_ca_or_a_wrong_name() {
    let (ours, theirs) = (authority(), authority());
    let strange = serve(&theirs, "localhost", artifact());
    let misnamed = serve(&ours, "updates.example", artifact());
    let terminal = believing(&ours);
    for server in [&strange, &misnamed] {
        let refused = terminal.fetch("localhost", server, 0).await.unwrap_err();
        std::assert_matches!(refused, HttpError::Connect(_), "{refused}");
        assert_eq!(server.asked.load(Ordering::SeqCst), 0);
    }
}

/// A certificate from 2040 is not yet valid on this machine, just like a current one on a terminal with a dead clock
/// battery.
#[tokio::test]
async fn a_terminal_with_a_reset_clock_validates_certificates_against_the_stored_time_floor() {
    let authority = authority();
    let server = serve_since(2040, &authority, "localhost", artifact());
    let mut terminal = believing(&authority);
    let refused = terminal.fetch("localhost", &server, 0).await.unwrap_err();
    assert!(refused.to_string().contains("not valid yet"), "{refused}");
    terminal.clock = TrustedClock::knowing(Timestamp::from_millis(2_240_611_200_000)); // 2041
    assert_eq!(terminal.fetch("localhost", &server, 0).await.unwrap(), artifact());
}

#[tokio::test]
async fn an_updated_ca_file_takes_effect_at_the_next_request() {
    let (old, new) = (authority(), authority());
    let server = serve(&new, "localhost", artifact());
    let terminal = believing(&old);
    let url = format!("https://localhost:{}/artifact", server.address.port());
    let mut http = HttpClient::new(Some(&terminal.roots), terminal.clock.clone());
    for (believed, is_taken) in [(&old, false), (&new, true), (&old, false)] {
        std::fs::write(&terminal.roots, believed.pem()).unwrap();
        assert_eq!(http.get(&url, 0).await.is_ok(), is_taken);
    }
}

#[tokio::test]
async fn an_unreadable_ca_file_is_named_in_the_error() {
    let authority = authority();
    let server = serve(&authority, "localhost", artifact());
    let terminal = believing(&authority);
    std::fs::remove_file(&terminal.roots).unwrap();
    let refused = terminal.fetch("localhost", &server, 0).await.unwrap_err();
    std::assert_matches!(&refused, HttpError::Certificates { file, .. } if file.ends_with("roots.pem"),
        "{refused}");
}
