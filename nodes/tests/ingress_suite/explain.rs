//! Tests that a developer who ports the agent learns which check refused a message, only if an operator enabled that.

use crate::terminal::Terminal;
use crate::world::{World, answered, limits, reason};
use nodes::bus::subject::UpKind;
use nodes::ingress::IngressLimits;
use serde_json::Value;
use std::time::Duration;

async fn told(world: &World, kind: UpKind, terminal: &Terminal, name: &str, message: Vec<u8>) -> Value {
    let mut why = world.nodes[0].bus.listen(&format!("_INBOX_{name}.*.why"));
    let answer = world.ask(kind, &terminal.source, name, message).await;
    let why: Value = serde_json::from_slice(&answered(&mut why).await).unwrap();
    assert_eq!(why["reason"], reason(&answer).to_string());
    why
}

#[tokio::test]
async fn in_developer_mode_a_refusal_names_the_failed_check() {
    let mut world = World::with_limits(IngressLimits { explains_refusals: true, ..limits() }).await;
    let (terminal, unknown) = (world.burn(), world.burn_unknown());
    let live = terminal.activate(&mut world).await;
    let ticket = terminal.hello(&world).await;
    let says = |why: &Value, rule: u8, words: &str| {
        assert!(why["rule"] == rule && why["why"].as_str().unwrap().contains(words), "{why}");
    };

    let name = terminal.name();
    let why = told(&world, UpKind::Heartbeat, &terminal, &name, vec![7; 83]).await;
    says(&why, 17, "not a header of kind 7");
    let (_, mut resume) = terminal.seal_resume(&live, &ticket, 1);
    *resume.last_mut().unwrap() ^= 1;
    let why = told(&world, UpKind::Resume, &terminal, &name, resume).await;
    says(&why, 17, "does not match the key of epoch");
    let other = unknown.seal_activation(&world, &ticket, &unknown.activation_body(None)).message;
    let why = told(&world, UpKind::Activation, &unknown, &unknown.name(), other.clone()).await;
    says(&why, 16, "not in any imported manifest");
    let why = told(&world, UpKind::Activation, &terminal, &name, other).await;
    says(&why, 13, "the header names");

    world.log.advance(120_000);
    world.commit(&[events::vocabulary::Tick {}.into()]);
    let (_, late) = terminal.seal_resume(&live, &ticket, 2);
    let why = told(&world, UpKind::Resume, &terminal, &name, late).await;
    says(&why, 1, "older than 60 s");
}

#[tokio::test]
async fn outside_developer_mode_a_refusal_has_only_its_reason() {
    let mut world = World::new().await;
    let terminal = world.burn();
    let mut why = world.nodes[0].bus.listen(&format!("_INBOX_{}.*.why", terminal.name()));
    world.ask(UpKind::Heartbeat, &terminal.source, &terminal.name(), vec![7; 83]).await;
    world.admitted(0).await;
    assert!(tokio::time::timeout(Duration::from_millis(20), why.recv()).await.is_err());
}
