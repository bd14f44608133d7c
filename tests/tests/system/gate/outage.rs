//! What happens to connections while no node can commit.

use super::support::{PATIENCE, World, by_key};
use async_nats::ConnectOptions;
use std::time::Instant;

#[tokio::test]
async fn while_no_node_can_commit_new_logins_are_refused_and_existing_connections_stay() {
    let mut world = World::with_nodes(3, 1).await;
    let terminal = world.terminal(0);
    let login = || by_key(&terminal.device.to_string(), &terminal.key);
    let mut connected = world.enter(&terminal).await;

    let left = world.cluster.leader().await.unwrap();
    let others: Vec<_> = world.cluster.ids().filter(|node| *node != left).collect();
    others.into_iter().for_each(|node| world.cluster.kill(node).unwrap());
    // The node that is left needs a moment to notice.
    let give_up = Instant::now() + PATIENCE;
    while world.knock(login()).await.is_ok() {
        assert!(Instant::now() < give_up, "a node that cannot commit admits terminals");
    }
    let shop = &world.shop;
    let shop = ConnectOptions::with_user_and_password(shop.name.clone(), shop.password.clone());
    world.knock(shop).await.expect("a static user needs no node");
    assert!(!connected.was_cut().await);

    world.cluster.launch().await.unwrap();
    world.enter(&terminal).await;
    assert!(!connected.was_cut().await);
}
