//! Receivers that answer 400 or 410.

use super::super::event::CloudEvent;
use super::super::outbox::Outbox;
use super::*;
use axum::http::StatusCode;
use events::ids::Generation;
use events::vocabulary::shared::Legitimacy::{Legitimate, Restricted, Retired, Revoked, Suspect};
use parking_lot::Mutex;
use serde_json::Value;
use std::time::Duration;

/// An outbox, and a receiver that answers what `answers` says for an event's type and log index.
struct Scene {
    outbox: Outbox,
    to: Destination,
    answers: Arc<Mutex<Answers>>,
    /// The log indices of the events that the receiver accepted.
    taken: Arc<Mutex<Vec<u64>>>,
    _dir: tempfile::TempDir,
}

type Answers = fn(&str, u64) -> u16;

/// It knows two types, and not `webhook.test`.
fn strict(kind: &str, _: u64) -> u16 {
    if matches!(kind, "device.restricted" | "device.revoked") { 204 } else { 400 }
}

impl Scene {
    async fn new(answers: Answers) -> Scene {
        let (answers, taken) = (Arc::new(Mutex::new(answers)), Arc::new(Mutex::new(Vec::new())));
        let shared = (answers.clone(), taken.clone());
        let hear = move |body: String| {
            let event: Value = serde_json::from_str(&body).unwrap();
            let index = event["data"]["index"].as_u64();
            let status = (*shared.0.lock())(event["type"].as_str().unwrap(), index.unwrap_or(0));
            shared.1.lock().extend(index.filter(|_| status == 204));
            std::future::ready(StatusCode::from_u16(status).unwrap())
        };
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", socket.local_addr().unwrap());
        let app = axum::Router::new().route("/", axum::routing::post(hear));
        tokio::spawn(async move { axum::serve(socket, app).await });
        let dir = tempfile::tempdir().unwrap();
        let cursors = Arc::new(Cursors::open(Arc::new(OsDisk), dir.path().join(CURSORS_FILE), 0));
        let to = delivery_worker(dir.path(), url, &SharedProjector::new(Projector::new()), cursors).to;
        Scene { outbox: Outbox::new(to.clone(), 0), to, answers, taken, _dir: dir }
    }

    /// Sends one event of each of these types, with the next log indices.
    async fn send(&mut self, types: &[Legitimacy]) {
        for &to in types {
            let (device, index) = (DeviceId::from_bytes([1; 16]), self.outbox.read() + 1);
            let change = Change::Legitimacy { device, from: Legitimacy::Provisioned, to, stolen: false };
            self.outbox
                .send(&CloudEvent::of(self.to.cluster, (Generation(1), index, 0), Timestamp::ZERO, &change))
                .await;
            self.outbox.came_to(index);
        }
    }

    /// Lets the longest pause pass, and tries again.
    async fn retry(&mut self) {
        pass(Duration::from_secs(301)).await;
        self.outbox.retry().await;
    }

    /// Returns the accepted events, the number rejected, and where the next leader would resume.
    fn stands(&self) -> (Vec<u64>, u64, u64) {
        (self.taken.lock().clone(), self.to.counters.read(0, true).refused, self.to.cursors.all()["pager"])
    }
}

async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_receiver_gets_known_event_types_once_and_in_order_even_if_it_refuses_the_first_events() {
    let mut scene = Scene::new(strict).await;
    scene.send(&[Legitimate, Legitimate, Suspect]).await;
    assert_eq!(scene.stands(), (vec![], 0, 0), "its secret may be wrong");
    scene.send(&[Restricted, Retired, Revoked, Restricted, Legitimate]).await;
    assert_eq!(scene.stands(), (vec![4, 6, 7], 5, 8));
}

#[tokio::test]
async fn a_receiver_that_answers_400_to_everything_for_a_while_loses_nothing() {
    let mut scene = Scene::new(|_, _| 400).await;
    scene.send(&[Restricted, Legitimate, Revoked, Restricted]).await;
    scene.retry().await;
    assert_eq!(scene.stands(), (vec![], 0, 0));
    *scene.answers.lock() = strict;
    scene.retry().await;
    assert_eq!(scene.stands(), (vec![1, 3, 4], 1, 4));

    *scene.answers.lock() = |_, _| 400;
    scene.send(&[Revoked, Restricted, Suspect, Revoked]).await;
    for _ in 0..12 {
        scene.retry().await;
    }
    assert_eq!(scene.stands(), (vec![1, 3, 4], 1, 4));
    *scene.answers.lock() = |_, _| 204;
    scene.retry().await;
    assert_eq!(scene.stands(), (vec![1, 3, 4, 5, 6, 7, 8], 1, 8));
}

#[tokio::test]
async fn one_refused_event_of_a_known_type_blocks_no_other() {
    let mut scene = Scene::new(|kind, index| if index % 2 == 1 { 400 } else { strict(kind, index) }).await;
    scene.send(&[Restricted, Restricted]).await;
    for _ in 0..12 {
        scene.retry().await;
    }
    assert_eq!(scene.stands(), (vec![2], 1, 2), "although it is the very first");
    scene.send(&[Restricted, Restricted]).await;
    assert_eq!(scene.stands(), (vec![2, 2, 4], 2, 4), "the repeated event shows that the receiver works");
}

#[tokio::test]
async fn a_receiver_that_accepts_test_events_has_its_refusals_counted_immediately() {
    let mut scene = Scene::new(|kind, _| if kind == "device.suspect" { 400 } else { 204 }).await;
    scene.send(&[Suspect, Restricted, Suspect]).await;
    assert_eq!(scene.stands(), (vec![2], 2, 3));
}

#[tokio::test]
async fn a_gone_receiver_is_retried_daily_and_then_gets_the_events_it_missed() {
    const HOUR: Duration = Duration::from_hours(1);
    let mut scene = Scene::new(|_, _| 410).await;
    let (counters, answers) = (scene.to.counters.clone(), scene.answers.clone());
    let sending = tokio::spawn(async move {
        scene.send(&[Restricted, Revoked]).await;
        scene.stands()
    });
    let asked = async |times| {
        while counters.read(0, true).failed < times {
            tokio::task::yield_now().await;
        }
    };
    asked(1).await;
    pass(23 * HOUR).await;
    pass(HOUR).await;
    asked(2).await;
    *answers.lock() = strict;
    pass(24 * HOUR).await;
    assert_eq!((sending.await.unwrap(), counters.read(0, true).failed), ((vec![1, 2], 0, 2), 2));
}
