//! The authorizer's part of the Kubernetes guide: the image runs it read-only, unprivileged and with a persistent cache.

use super::container::Container;
use super::pod::{Kubelet, Pod};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use tests::wait::until_true;

/// The response with its head, or an empty string if the authorizer does not answer.
async fn get(authorizer: &Pod, path: &str, token: &str) -> String {
    let mut response = String::new();
    if let Ok(mut stream) =
        TcpStream::connect((authorizer.running.get_bridge_ip_address().await.unwrap(), 7600))
    {
        write!(stream, "GET {path} HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n").unwrap();
        stream.read_to_string(&mut response).unwrap();
    }
    response
}

async fn wait_until_ready(authorizer: &Pod) {
    until_true("the authorizer is ready", async || {
        assert_eq!(authorizer.running.exit_code().await.unwrap(), None);
        get(authorizer, "/health/ready", "").await.contains("\"ready\":true")
    })
    .await;
}

async fn assert_accepts_only(authorizer: &Pod, token: &str) {
    let allowed = get(authorizer, "/check", token).await;
    let refused = get(authorizer, "/check", "a.b.c").await;
    assert!(allowed.contains(" 200 ") && allowed.contains("Muster-Device: dev_"), "{allowed}");
    assert!(refused.contains(" 401 "), "{refused}");
}

/// Gets an access token in the terminal's container, by the name of the authorizer's service.
pub async fn access_token(terminal: &Container, authorizer: &Pod) -> String {
    wait_until_ready(authorizer).await;
    let command = ["muster-agent", "access-token"];
    let options = ["--url=http://muster-authorizer:7600", "--file=/terminal/state/token"];
    let token = terminal.execute(&[command, options].concat()).await.unwrap();
    assert_accepts_only(authorizer, &token).await;
    token
}

/// Replaces the pod while no node runs. The new pod serves from the volume.
pub async fn restart_and_check(kubelet: &Kubelet, authorizer: Pod, token: &str) {
    assert_eq!(authorizer.running.terminate().await, 0);
    drop(authorizer);
    let authorizer = kubelet.create("muster-authorizer").await;
    wait_until_ready(&authorizer).await;
    assert_accepts_only(&authorizer, token).await;
    until_true("it reports the outage", async || {
        get(&authorizer, "/health/ready", "").await.contains("\"connected\":false")
    })
    .await;
}
