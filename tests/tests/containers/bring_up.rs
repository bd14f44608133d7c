//! Tests that the images start and serve terminals that run in containers.

use super::world::World;

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_containers_serves_terminals_in_containers() {
    let world = World::set_up(12).await;
    world.beats(30).await;
    for node in &world.nodes {
        world
            .until("its own health check calls a node healthy", async || node.running.is_healthy().await)
            .await;
    }
    for agent in &world.agents {
        world.until("an agent is answered", async || agent.acknowledged().await.len() > 2).await;
    }
    world.nothing_is_lost().await;
}
