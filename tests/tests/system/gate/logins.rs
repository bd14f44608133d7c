//! Tests which logins the auth callout accepts, and which identity it assigns.

use super::support::{PATIENCE, REGION, World, by_auth, by_key, signed};
use async_nats::Auth;
use events::identity::nkey::NatsKey;
use futures::StreamExt;
use protocol::envelope::Ticket;
use protocol::envelope::ticket::encode_hello;
use std::sync::{Arc, Mutex};
use tokio::time::timeout;

#[tokio::test]
async fn a_terminal_logs_in_with_its_provisioned_key_and_may_use_only_its_own_subjects() {
    let world = World::new(2).await;
    let (own, other) = (world.terminal(0), world.terminal(1));
    let mut terminal = world.enter(&own).await;
    let device = own.device;

    let mut answers = terminal.client.subscribe(format!("_INBOX_{device}.test.*")).await.unwrap();
    let subject = format!("muster.v1.{REGION}.up.gate.{device}.hello");
    let asked = terminal.client.publish_with_reply(
        subject,
        format!("_INBOX_{device}.test.1"),
        encode_hello(device).into(),
    );
    asked.await.unwrap();
    let answer = timeout(PATIENCE, answers.next()).await.unwrap().unwrap();
    assert!(Ticket::parse_answer(&answer.payload).is_ok(), "a node answers: {answer:?}");

    for elsewhere in [
        format!("muster.v1.{REGION}.up.gate.{}.hello", other.device),
        format!("muster.v1.{REGION}.up.shop.{device}.hello"),
        format!("muster.v1.nowhere.up.gate.{device}.hello"),
        format!("_INBOX_{}.test.1", other.device),
        "muster.v1.networks".to_owned(),
        "kick.server".to_owned(),
        "$SYS.REQ.USER.AUTH".to_owned(),
    ] {
        terminal.client.publish(elsewhere.clone(), "x".into()).await.unwrap();
        let said = terminal.complaint().await;
        assert!(said.contains("publish") && said.contains(&elsewhere.to_lowercase()), "{elsewhere}: {said}");
    }
    for elsewhere in [format!("_INBOX_{}.>", other.device), "muster.v1.>".to_owned(), ">".to_owned()] {
        let _listening = terminal.client.subscribe(elsewhere.clone()).await.unwrap();
        let said = terminal.complaint().await;
        assert!(said.contains("subscription"), "{elsewhere}: {said}");
    }
}

#[tokio::test]
async fn a_login_without_a_valid_signature_of_the_nonce_is_refused() {
    let world = World::new(2).await;
    let (own, other) = (world.terminal(0), world.terminal(1));
    // Captures a legitimate login as it appears on the wire.
    let heard: Arc<Mutex<Option<Auth>>> = Arc::default();
    let (name, key, seen) = (own.device.to_string(), own.key.clone(), heard.clone());
    let honest = move || {
        let (name, key, seen) = (name.clone(), key.clone(), seen.clone());
        by_auth(move |nonce| {
            let auth = signed(&name, &key, nonce);
            *seen.lock().unwrap() = Some(auth.clone());
            auth
        })
    };
    let _inside = world.enter_by(honest).await;
    let repeated = heard.lock().unwrap().clone().unwrap();

    let stranger = NatsKey::from_seed(&[9; 32]);
    let (device, public) = (own.device.to_string(), own.key.public_text());
    let forged = {
        let stranger = stranger.clone();
        let device = device.clone();
        move |nonce: &[u8]| {
            let mut auth = signed(&device, &stranger, nonce);
            auth.nkey = Some(public.clone());
            auth
        }
    };
    let unsigned = {
        let (device, public) = (device.clone(), own.key.public_text());
        move |_: &[u8]| {
            let mut auth = Auth::new();
            (auth.username, auth.nkey) = (Some(device.clone()), Some(public.clone()));
            auth
        }
    };
    let nobody = |_: &[u8]| Auth::new();
    for (who, options) in [
        ("an old nonce", by_auth(move |_| repeated.clone())),
        ("a forged signature", by_auth(forged)),
        ("no signature", by_auth(unsigned)),
        ("a key that nobody burned", by_key(&device, &stranger)),
        ("another terminal's key", by_key(&device, &other.key)),
        ("a device that the log does not know", by_key("dev_zzzzzzzzzzzzzzzzzzzzzzzzzw", &stranger)),
        ("a name that is none", by_key("shop", &own.key)),
        ("nobody at all", by_auth(nobody)),
    ] {
        assert!(world.knock(options).await.is_err(), "{who} was let in");
    }
    // The node is not at fault: it accepts a valid login at once.
    let device = own.device.to_string();
    world.knock(by_key(&device, &own.key)).await.expect("the honest terminal comes in");
}

#[tokio::test]
async fn a_terminal_without_a_key_may_only_report_that_and_ask_for_updates() {
    let world = World::new(1).await;
    let lot = world.lot();
    let say = move |lot: String| {
        by_auth(move |_| {
            let mut auth = Auth::new();
            auth.username = Some(lot.clone());
            auth
        })
    };
    let mut terminal = world.enter_by(|| say(lot.to_string())).await;
    let mut answers = terminal.client.subscribe(format!("_INBOX_{lot}.test.*")).await.unwrap();
    for (number, kind) in ["update", "tamper"].iter().enumerate() {
        let subject = format!("muster.v1.{REGION}.up.gate.{lot}.{kind}");
        let reply = format!("_INBOX_{lot}.test.{number}");
        terminal.client.publish_with_reply(subject, reply, "no request".into()).await.unwrap();
        // Even a refusal shows that the message reached a node.
        timeout(PATIENCE, answers.next()).await.expect(kind).unwrap();
    }
    let device = world.terminal(0).device;
    for elsewhere in [
        format!("muster.v1.{REGION}.up.gate.{device}.hello"),
        format!("muster.v1.{REGION}.up.gate.{lot}.hello"),
    ] {
        terminal.client.publish(elsewhere.clone(), "x".into()).await.unwrap();
        assert!(terminal.complaint().await.contains("publish"), "{elsewhere}");
    }
    assert!(world.knock(say("lot_zzzzzzz".to_owned())).await.is_err(), "an unknown lot was let in");
}
