//! Checks that a failed test leaves nothing behind.

use super::container::{Container, image};
use super::engine::client;
use super::network::Network;
use futures::FutureExt as _;
use std::panic::AssertUnwindSafe;
use testcontainers::ImageExt as _;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_test_removes_its_paused_container_and_its_network() {
    let name = format!("muster-{}-failed", std::process::id());
    let docker = client().await;
    let exist = async || {
        [
            docker.inspect_container(&name, None).await.is_ok(),
            docker.inspect_network(&name, None).await.is_ok(),
        ]
    };
    let mut existed = [false; 2];
    let failing = async {
        let network = Network::create(&name).await;
        let request = image("muster-nats").with_network(&network.name).with_cmd(["--port=4222"]);
        let container = Container::run(&name, request).await;
        container.pause().await.unwrap();
        existed = exist().await;
        panic!("this failure is intended");
    };
    assert!(AssertUnwindSafe(failing).catch_unwind().await.is_err());
    assert_eq!(existed, [true; 2]);
    assert_eq!(exist().await, [false; 2]);
}
