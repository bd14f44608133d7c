//! Tests static and password-authenticated NATS users alongside terminals.

use super::support::{PATIENCE, REGION, World};
use async_nats::ConnectOptions;
use events::keyring::CalloutSecret;
use futures::StreamExt;
use nodes::auth_callout::SourcePasswords;
use ops_demo::cluster::sources::crowd_by_gate;
use protocol::envelope::Ticket;
use protocol::envelope::ticket::encode_hello;
use tokio::time::timeout;

#[tokio::test]
async fn static_users_and_new_gateways_work_alongside_terminals_without_disconnecting_any() {
    let world = World::new(1).await;
    let terminal = world.terminal(0);
    let mut inside = world.enter(&terminal).await;

    // This user was created after the server started, and is not in its configuration.
    let passwords = SourcePasswords::new(world.keyring.gate_secret(CalloutSecret::Passwords));
    let gateway = crowd_by_gate(&passwords, &REGION.parse().unwrap(), &"gateway".parse().unwrap(), "many");
    for (user, token) in [(&world.shop, "crowd"), (&gateway, "many")] {
        let login = || ConnectOptions::with_user_and_password(user.name.clone(), user.password.clone());
        let mut connection = world.enter_by(login).await;
        let client = &connection.client;
        let mut answers = client.subscribe(format!("*.{token}.>")).await.unwrap();
        let device = terminal.device;
        let subject = format!("muster.v1.{REGION}.up.{}.{device}.hello", user.name);
        let reply = format!("_INBOX_{device}.{token}.1");
        client.publish_with_reply(subject, reply, encode_hello(device).into()).await.unwrap();
        let answer = timeout(PATIENCE, answers.next()).await.unwrap().unwrap();
        assert!(Ticket::parse_answer(&answer.payload).is_ok(), "{}: {answer:?}", user.name);
        let other = format!("muster.v1.{REGION}.up.other.{device}.hello");
        client.publish(other, "x".into()).await.unwrap();
        assert!(connection.complaint().await.contains("publish"), "{}", user.name);
        let wrong = ConnectOptions::with_user_and_password(user.name.clone(), format!("{}x", user.password));
        assert!(world.knock(wrong).await.is_err(), "{} came in with a wrong password", user.name);
    }
    inside.client.flush().await.unwrap();
    let cut = std::iter::from_fn(|| inside.said.try_recv().ok());
    assert!(!cut.into_iter().any(|event| matches!(event, async_nats::Event::Disconnected)));
}
