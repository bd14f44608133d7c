//! Tests terminals that log in through the auth callout, each on its own connection.

use super::support::{PATIENCE, World};
use events::batch::access;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{ConnectionSeen, Event};
use nodes_api::{OrderAnswer, OrderOperation};
use ops_demo::cluster::sales::issue_codes;
use ops_demo::fleet::TerminalReport;
use ops_demo::fleet::task::{FleetPlan, Login, SimulatedFleet};
use ops_replay::{Replay, open_log};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const HOME: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 7);
const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(127, 0, 2, 7);

/// Starts the terminal at this address, waits until it has a session, and stops it. Its flash contents are kept.
pub(super) async fn boot(world: &World, code: Option<&String>, from: Ipv4Addr) -> TerminalReport {
    let mut fleet = SimulatedFleet::start(FleetPlan {
        nats_url: world.nats.url(),
        login: Login::Gate(Some(from.into())),
        cluster: &world.keyring.public(),
        firmware: &world.burned.lot_firmware,
        terminals: &world.burned.terminals[..1],
        codes: code.cloned().as_slice(),
        flash: Some(world.dir().join("flash")),
    })
    .unwrap();
    let give_up = Instant::now() + PATIENCE;
    while fleet.counters().activations + fleet.counters().resumes == 0 {
        assert!(Instant::now() < give_up, "no session: {:?}", fleet.counters());
        sleep(Duration::from_millis(50)).await;
    }
    fleet.end().await.unwrap().terminals.remove(0)
}

async fn order(world: &World, kind: OperationKind) {
    let (by, reason) = ("kim".to_owned(), "a test".to_owned());
    let order = OrderOperation { kind, by, reason, for_seconds: None, factors: Vec::new() };
    let path = format!("/v1/devices/{}/operations", world.terminal(0).device);
    let _: OrderAnswer = world.cluster.api.post(&path, &order).await.unwrap();
}

#[tokio::test]
async fn a_revoked_terminal_may_connect_and_works_again_once_it_is_reinstated() {
    let world = World::new(1).await;
    let codes = issue_codes(&world.cluster.api, world.dir(), 1).await.unwrap();
    let mut connected = world.enter(&world.terminal(0)).await;
    assert_eq!(boot(&world, codes.first(), HOME).await.legitimacy, Some(Legitimacy::Legitimate));
    order(&world, OperationKind::Revoke).await;
    assert_eq!(boot(&world, None, HOME).await.legitimacy, Some(Legitimacy::Revoked));
    order(&world, OperationKind::Reinstate).await;
    assert_eq!(boot(&world, None, HOME).await.legitimacy, Some(Legitimacy::Legitimate));
    assert!(!connected.was_cut().await);
}

#[tokio::test]
async fn the_log_records_from_which_network_a_terminal_activated_and_resumed() {
    let mut world = World::new(1).await;
    let codes = issue_codes(&world.cluster.api, world.dir(), 1).await.unwrap();
    boot(&world, codes.first(), HOME).await;
    boot(&world, None, ELSEWHERE).await;
    world.cluster.stop(1).await.unwrap();

    let log = open_log(&world.cluster.data_directory(1).unwrap(), &world.keyring).unwrap();
    let (mut fold, mut told) = (Replay::new(log), Vec::new());
    while let Some(folded) = fold.next_within(u64::MAX).unwrap() {
        let Some((batch, _)) = &folded.batch else { continue };
        for event in access(batch).unwrap().decode_events() {
            match event.unwrap() {
                Event::ConnectionSeen(ConnectionSeen { device, network, .. }) => {
                    assert_eq!(device, world.terminal(0).device);
                    told.push(LoggedFact::Network(network));
                }
                Event::DeviceActivated(_) => told.push(LoggedFact::Activation),
                Event::SessionResumed(_) => told.push(LoggedFact::Resume),
                _ => {}
            }
        }
    }
    let [
        LoggedFact::Network(home),
        LoggedFact::Activation,
        LoggedFact::Network(elsewhere),
        LoggedFact::Resume,
    ] = told[..]
    else {
        panic!("{told:?}");
    };
    assert_ne!(home, elsewhere);
}

#[derive(Debug)]
enum LoggedFact {
    Network([u8; 8]),
    Activation,
    Resume,
}
