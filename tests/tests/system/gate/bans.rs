//! Tests bans of NATS users.

use super::support::{PATIENCE, REGION, World, by_key};
use async_nats::{ConnectOptions, Event};
use events::ids::SourceId;
use events::keyring::CalloutSecret;
use events::vocabulary::operation::Cause;
use futures::StreamExt;
use nodes::auth_callout::SourcePasswords;
use nodes_api::{AdoptPolicies, BanPage, BanSource, Done, UnbanSource};
use ops_demo::cluster::sources::crowd_by_gate;
use protocol::envelope::ticket::encode_hello;
use protocol::envelope::{Refusal, Ticket};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The time limit for closing a connection after the ban.
const CUT_WITHIN: Duration = Duration::from_secs(1);
/// More malformed messages than the shipped detection rule tolerates.
const GARBAGE: usize = 300;

async fn ban(world: &World, source: &SourceId) -> Done {
    let ban = BanSource { by: "kim".into(), reason: "a stolen gateway".into(), for_seconds: None };
    world.cluster.api.post(&format!("/v1/sources/{source}/ban"), &ban).await.unwrap()
}

#[tokio::test]
async fn a_banned_terminal_is_disconnected_within_a_second_and_refused_until_the_ban_is_lifted() {
    let world = World::new(2).await;
    let (banned, neighbour) = (world.terminal(0), world.terminal(1));
    let mut connection = world.enter(&banned).await;
    let mut beside = world.enter(&neighbour).await;
    let source = SourceId::of_terminal(banned.device);

    let ordered = Instant::now();
    ban(&world, &source).await;
    connection.until(|event| matches!(event, Event::Disconnected).then_some(())).await;
    assert!(ordered.elapsed() < CUT_WITHIN, "cut after {:?}", ordered.elapsed());
    let login = || by_key(&banned.device.to_string(), &banned.key);
    assert!(world.knock(login()).await.is_err(), "a banned terminal was let in");
    let page: BanPage = world.cluster.api.get("/v1/bans").await.unwrap();
    assert_eq!(page.bans.iter().map(|ban| &ban.source).collect::<Vec<_>>(), [&source]);

    let lift = UnbanSource { by: "kim".into(), reason: "found again".into() };
    let _: Done = world.cluster.api.post(&format!("/v1/sources/{source}/unban"), &lift).await.unwrap();
    world.knock(login()).await.expect("let in again at once");
    beside.client.flush().await.unwrap();
    let events = std::iter::from_fn(|| beside.said.try_recv().ok());
    assert!(!events.into_iter().any(|event| matches!(event, Event::Disconnected)), "its neighbour stays");
}

#[tokio::test]
async fn a_banned_gateway_loses_all_its_connections() {
    let world = World::new(1).await;
    let passwords = SourcePasswords::new(world.keyring.gate_secret(CalloutSecret::Passwords));
    let gateway = crowd_by_gate(&passwords, &"home".parse().unwrap(), &"gateway".parse().unwrap(), "many");
    let login = || ConnectOptions::with_user_and_password(gateway.name.clone(), gateway.password.clone());
    let mut connections = [world.enter_by(login).await, world.enter_by(login).await];
    ban(&world, &"home.gateway".parse().unwrap()).await;
    for connection in &mut connections {
        connection.until(|event| matches!(event, Event::Disconnected).then_some(())).await;
    }
    assert!(world.knock(login()).await.is_err(), "a banned gateway was let in");
}

#[tokio::test]
async fn a_policy_disconnects_a_flooding_gateway_and_no_other_terminal() {
    let world = World::new(1).await;
    let mut beside = world.enter(&world.terminal(0)).await;
    let text = "[policy.floods]\nwhen = { flag = \"flood\" }\nladder = [{ ban_source = \"1h\" }]\n";
    let (by, reason) = ("kim".to_owned(), "a test".to_owned());
    let adopt = AdoptPolicies { text: text.to_owned(), by, reason, beyond_breaker: false };
    let _: Done = world.cluster.api.post("/v1/policies", &adopt).await.unwrap();

    let passwords = SourcePasswords::new(world.keyring.gate_secret(CalloutSecret::Passwords));
    let gateway = crowd_by_gate(&passwords, &"home".parse().unwrap(), &"garage".parse().unwrap(), "many");
    let login = || ConnectOptions::with_user_and_password(gateway.name.clone(), gateway.password.clone());
    let mut connection = world.enter_by(login).await;
    let device = world.terminal(0).device;
    let subject = format!("muster.v1.{REGION}.up.{}.{device}.heartbeat", gateway.name);
    for number in 0..GARBAGE {
        let reply = format!("_INBOX_{device}.many.{number}");
        connection.client.publish_with_reply(subject.clone(), reply, "garbage".into()).await.unwrap();
    }
    connection.until(|event| matches!(event, Event::Disconnected).then_some(())).await;
    assert!(world.knock(login()).await.is_err(), "a banned gateway was let in");
    let page: BanPage = world.cluster.api.get("/v1/bans").await.unwrap();
    let [ban] = &page.bans[..] else { panic!("one ban: {:?}", page.bans) };
    assert_eq!(ban.source, "home.garage".parse().unwrap());
    assert!(matches!(ban.cause, Cause::Flag(_)) && ban.until > ban.at, "{ban:?}");
    for (subject, is_banned) in
        [("source home.garage", true), ("region home", true), (&format!("device {device}"), false)]
    {
        let allow =
            serde_json::json!({ "subject": subject, "until": ban.until, "by": "kim", "reason": "ours" });
        let done: Done = world.cluster.api.post("/v1/allowances", &allow).await.unwrap();
        let names_ban = done.warning.map(|warning| warning.contains("muster source unban home.garage"));
        assert_eq!(names_ban, is_banned.then_some(true), "{subject}");
    }
    beside.client.flush().await.unwrap();
    let events = std::iter::from_fn(|| beside.said.try_recv().ok());
    assert!(!events.into_iter().any(|event| matches!(event, Event::Disconnected)), "the terminal stays");
}

#[tokio::test]
async fn a_banned_static_user_is_disconnected_and_its_later_messages_are_refused() {
    let world = World::new(1).await;
    let device = world.terminal(0).device;
    let shop =
        || ConnectOptions::with_user_and_password(world.shop.name.clone(), world.shop.password.clone());
    let mut connection = world.enter_by(shop).await;
    let mut answers = connection.client.subscribe("*.crowd.>").await.unwrap();
    let subject = format!("muster.v1.{REGION}.up.{}.{device}.hello", world.shop.name);
    let (client, reply) = (connection.client.clone(), format!("_INBOX_{device}.crowd.1"));
    let mut hello = async || {
        client.publish_with_reply(subject.clone(), reply.clone(), encode_hello(device).into()).await.unwrap();
        timeout(PATIENCE, answers.next()).await.expect("an answer").unwrap().payload
    };
    assert!(Ticket::parse_answer(&hello().await).is_ok());

    let ordered = Instant::now();
    ban(&world, &format!("{REGION}.{}", world.shop.name).parse().unwrap()).await;
    connection.until(|event| matches!(event, Event::Disconnected).then_some(())).await;
    assert!(ordered.elapsed() < CUT_WITHIN, "cut after {:?}", ordered.elapsed());
    connection.until(|event| matches!(event, Event::Connected).then_some(())).await;
    assert!(Refusal::parse(&hello().await).is_ok(), "what a banned source says is refused");
}

#[tokio::test]
async fn a_ban_that_would_match_all_users_or_none_is_refused() {
    let world = World::new(1).await;
    for wrong in ["home.gate", "gate", "shop"] {
        let ban = BanSource { by: "kim".into(), reason: "a slip".into(), for_seconds: None };
        let refused = world.cluster.api.post::<_, Done>(&format!("/v1/sources/{wrong}/ban"), &ban).await;
        assert!(refused.is_err(), "{wrong} was banned");
    }
}
