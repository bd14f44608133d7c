//! The authorizer's part of the Kubernetes guide: the image runs it read-only, unprivileged and with a persistent cache.

use super::docker::{self, Container, try_docker};
use super::pod::{Kubelet, Pod};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use tests::wait::block_until;

/// The response with its head, or an empty string if the authorizer does not answer.
fn get(authorizer: &Pod, path: &str, token: &str) -> String {
    let mut response = String::new();
    if let Ok(mut stream) = TcpStream::connect((authorizer.running.address(), 7600)) {
        write!(stream, "GET {path} HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n").unwrap();
        stream.read_to_string(&mut response).unwrap();
    }
    response
}

fn wait_until_ready(authorizer: &Pod) {
    block_until("the authorizer is ready", || {
        assert_eq!(authorizer.running.exit_code(), None);
        get(authorizer, "/health/ready", "").contains("\"ready\":true")
    });
}

#[track_caller]
fn assert_accepts_only(authorizer: &Pod, token: &str) {
    let (allowed, refused) = (get(authorizer, "/check", token), get(authorizer, "/check", "a.b.c"));
    assert!(allowed.contains(" 200 ") && allowed.contains("Muster-Device: dev_"), "{allowed}");
    assert!(refused.contains(" 401 "), "{refused}");
}

/// Gets an access token in the terminal's container, by the name of the authorizer's service.
pub fn access_token(terminal: &Container, authorizer: &Pod) -> String {
    wait_until_ready(authorizer);
    let command = ["exec", &terminal.name, "muster-agent", "access-token"];
    let options = ["--url=http://muster-authorizer:7600", "--file=/terminal/state/token"];
    let token = try_docker(&[&command[..], &options].concat()).unwrap();
    assert_accepts_only(authorizer, &token);
    token
}

/// Replaces the pod while no node runs. The new pod serves from the volume.
pub fn restart_and_check(kubelet: &Kubelet, authorizer: Pod, token: &str) {
    assert_eq!(docker::stop(&authorizer.running.name), 0);
    drop(authorizer);
    let authorizer = kubelet.create("muster-authorizer");
    wait_until_ready(&authorizer);
    assert_accepts_only(&authorizer, token);
    block_until("it reports the outage", || {
        get(&authorizer, "/health/ready", "").contains("\"connected\":false")
    });
}
