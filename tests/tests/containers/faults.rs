//! Kills, pauses, partitions and restarts containers. No acknowledged write may be lost, and terminals must keep
//! working.

use super::world::World;

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_killed_or_frozen_is_replaced() {
    let world = World::set_up(12).await;
    let killed = world.leader().await;
    world.node(killed).running.kill().await;
    world.order().await;
    world.beats(20).await;
    world.node(killed).running.start().await.unwrap();
    world.ready().await;

    let frozen = world.leader().await;
    world.node(frozen).running.pause().await.unwrap();
    world.order().await;
    world.beats(20).await;
    world.node(frozen).running.unpause().await.unwrap();
    world.ready().await;
    world.beats(20).await;
    world.nothing_is_lost().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_follower_catches_up() {
    let world = World::set_up(12).await;
    let leader = world.leader().await;
    let killed = world.nodes.iter().map(|node| node.id).find(|id| *id != leader).unwrap();
    world.node(killed).running.kill().await;
    world.order().await;
    world.beats(20).await;
    assert_eq!(world.leader().await, leader, "two of three go on under the same leader");
    world.node(killed).running.start().await.unwrap();
    world.ready().await;
    world.beats(5).await;
    world.nothing_is_lost().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_leader_acknowledges_nothing_and_rejoins() {
    let world = World::set_up(12).await;
    let cut_off = world.leader().await;
    world.cut_off(cut_off).await;
    world.order().await;
    world.beats(20).await;
    assert_ne!(world.leader().await, cut_off);
    world.join_again(cut_off).await;
    world.ready().await;
    world.beats(20).await;
    world.nothing_is_lost().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_nats_servers_and_agents_recover_automatically() {
    let world = World::set_up(12).await;
    world.nats.kill().await;
    world.nats.start().await.unwrap();
    world.beats(20).await;

    let agent = &world.agents[0];
    let before = agent.acknowledged().await.len();
    agent.running.kill().await;
    agent.running.start().await.unwrap();
    world.until("the agent is answered again", async || agent.acknowledged().await.len() > before + 2).await;
    world.nothing_is_lost().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_is_clean_and_loses_nothing() {
    let world = World::set_up(12).await;
    for node in &world.nodes {
        assert_eq!(node.running.terminate().await, 0, "a clean end");
        world.order().await;
        world.beats(5).await;
        node.running.start().await.unwrap();
        world.ready().await;
    }
    world.beats(20).await;
    world.nothing_is_lost().await;
}
