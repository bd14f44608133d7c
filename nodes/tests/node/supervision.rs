//! Injects a panic into a task of a whole node.

use crate::support::in_time;
use crate::whole::House;
use futures::future::BoxFuture;
use nodes::bus::{Bus, BusError, BusHealth, MemBus, Outgoing, QUEUE_GROUP, Subscription};
use nodes::node::{Node, NodeDeps, NodeError};
use nodes::supervisor::{Supervisor, TaskFailure};
use nodes_storage::disk::OsDisk;
use platform::clock::SystemClock;
use platform::entropy::OsEntropy;
use std::sync::Arc;
use tokio::sync::watch;

/// Panics when the node subscribes to terminals' messages.
struct PanickingBus(MemBus);

impl Bus for PanickingBus {
    fn subscribe<'a>(
        &'a self,
        pattern: &'a str,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn Subscription>, BusError>> {
        assert_ne!(group, QUEUE_GROUP, "injected");
        self.0.subscribe(pattern, group)
    }

    fn publish<'a>(&'a self, burst: &'a mut Vec<Outgoing>) -> BoxFuture<'a, Result<(), BusError>> {
        self.0.publish(burst)
    }

    fn health(&self) -> watch::Receiver<BusHealth> {
        self.0.health()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_the_intake_fails_the_node() {
    let house = House::new(1);
    let supervisor = Supervisor::default();
    let deps = NodeDeps {
        keyring: None,
        supervisor: supervisor.clone(),
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(OsEntropy),
        disk: Arc::new(OsDisk),
        bus: Arc::new(PanickingBus(MemBus::new())),
    };
    let node = Node::start(house.config(1), deps).await.unwrap();
    std::assert_matches!(in_time("the node's failure", node.failed()).await, NodeError::Failed(_));
    assert_eq!(supervisor.failed().await, TaskFailure::Panicked("intake"));
    node.stop().await.unwrap();
}
