//! Downloads through an HTTP proxy. Only the proxy knows where `files.test` is.

use crate::https::{artifact, authority, serve};
use edge_agent::platform::trusted_clock::TrustedClock;
use edge_agent::update::{HttpClient, HttpError, UpdateConfig};
use std::net::SocketAddr;
use std::path::Path;
use testkit::http;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Starts a proxy that requires the login `shop:p@ss`. It tunnels to `server`, and answers plain HTTP requests itself.
async fn proxy(server: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut client, mut head) = (listener.accept().await.unwrap().0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(client.read_u8().await.unwrap());
            }
            let head = String::from_utf8(head).unwrap();
            assert!(head.to_lowercase().contains("user-agent: muster-agent/"), "{head}");
            let answer = match head.split(' ').take(2).collect::<Vec<_>>()[..] {
                _ if !head.contains(": Basic c2hvcDpwQHNz\r\n") => http::head(407, ""),
                ["CONNECT", _] => http::head(200, ""),
                ["GET", "http://files.test/image?v=8"] => http::response(200, "", "image"),
                ["GET", url] => {
                    http::head(302, &format!("Location: {}\r\n", url.split_once("?to=").unwrap().1))
                }
                _ => panic!("{head}"),
            };
            client.write_all(answer.as_bytes()).await.unwrap();
            if answer == http::head(200, "") {
                let mut server = TcpStream::connect(server).await.unwrap();
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
            }
        }
    });
    address
}

async fn fetch(http: &mut HttpClient, url: &str, from: u64) -> Result<Vec<u8>, HttpError> {
    let (mut response, mut bytes) = (http.get(url, from).await?, Vec::new());
    while let Some(piece) = response.piece().await? {
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}

fn client(dir: &Path, roots: &str) -> HttpClient {
    std::fs::write(dir.join("roots.pem"), roots).unwrap();
    let (ca_file, proxy_file) = (Some(dir.join("roots.pem")), Some(dir.join("proxy")));
    UpdateConfig { ca_file, proxy_file, ..UpdateConfig::default() }.http(TrustedClock::default())
}

#[tokio::test]
async fn downloads_use_the_current_proxy_which_cannot_impersonate_an_https_server() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), authority());
    let proxy = proxy(serve(&authority, "files.test", artifact()).address).await;
    let mut http = client(dir.path(), &authority.pem());
    let name_proxy = |text: String| std::fs::write(dir.path().join("proxy"), text).unwrap();

    for (text, says) in [(format!("shop:hunter2@{proxy}"), "407"), ("shop:hunter2@proxy".into(), "expected")]
    {
        name_proxy(text);
        for url in ["http://files.test/image?v=8", "https://files.test/image"] {
            let error = fetch(&mut http, url, 0).await.unwrap_err();
            let said = error.to_string();
            assert!(
                matches!(error, HttpError::Proxy(_)) && said.contains(says) && !said.contains("hunter2"),
                "{said}"
            );
        }
    }
    name_proxy(format!("\u{feff}http://shop:p%40ss@{proxy}\r\n"));
    assert_eq!(fetch(&mut http, "http://files.test/image?v=8", 0).await.unwrap(), b"image");
    assert_eq!(fetch(&mut http, "https://files.test/image", 1_000).await.unwrap(), artifact()[1_000..]);
    let misnamed = fetch(&mut http, "https://other.test/image", 0).await.unwrap_err();
    assert!(misnamed.to_string().contains("certificate"), "{misnamed}");
}

#[tokio::test]
async fn a_server_on_the_terminal_is_reached_directly_but_never_by_a_redirect_from_outside() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), authority());
    let own = serve(&authority, "localhost", artifact()).address;
    let proxy = proxy(serve(&authority, "files.test", artifact()).address).await;
    let mut http = client(dir.path(), &authority.pem());
    std::fs::write(dir.path().join("proxy"), format!("shop:p@ss@{proxy}")).unwrap();
    let own = format!("https://localhost:{}/image", own.port());
    assert_eq!(fetch(&mut http, &own, 0).await.unwrap(), artifact());
    let redirect = |to: &str| format!("http://files.test/?to={to}");
    assert_eq!(fetch(&mut http, &redirect("https://files.test/image"), 0).await.unwrap(), artifact());
    for inwards in [&own, "http://router/"] {
        let refused = fetch(&mut http, &redirect(inwards), 0).await.unwrap_err();
        std::assert_matches!(refused, HttpError::Redirect(_), "{refused}");
    }
}
