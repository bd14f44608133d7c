//! Forged and replayed messages of a takeover that is not signed yet: docs/internals/threat-model.md.

use super::site::{Shared, Site, reports};
use super::test_copy::PrivateNats;
use async_nats::{Client, ConnectOptions};
use events::ids::Generation;
use events::keyring::{Keyring, TicketKey};
use futures::StreamExt as _;
use nodes::bus::HISTORY_SUBJECT;
use nodes::config::{NatsLogin, NodeConfig};
use nodes::fence::{Announcement, Probe};
use nodes_api::health_issues::FENCED;
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::HistoryRecord;
use ops_replay::read_keyring;
use platform::entropy::{Entropy as _, EntropyRng, OsEntropy};
use std::time::Duration;
use tests::wait::until_true;
use tokio::time::{sleep, timeout};

/// A client of a site's NATS server, with the login and the ticket key of its nodes.
struct Listener {
    nats: Client,
    keyring: Keyring,
}

impl Listener {
    async fn at(site: &Site) -> Self {
        let config = NodeConfig::load(&site.path(&site.config(site.ids()[0]))).unwrap().nats;
        let NatsLogin::Password { user, password } = config.login else { panic!("nodes have a password") };
        let options = ConnectOptions::with_user_and_password(user, password.expose().to_string());
        let nats = options.connect(config.urls[0].to_string()).await.unwrap();
        Listener { nats, keyring: read_keyring(&site.path("cluster/keyring.json")).unwrap() }
    }

    async fn send(&self, probe: &Probe, key: &TicketKey) {
        self.nats.publish(HISTORY_SUBJECT, probe.seal(key)).await.unwrap();
    }

    /// Sends the `question`, if there is one, and waits for a message that is `wanted`.
    async fn next(&self, question: Option<Probe>, wanted: impl Fn(&Probe) -> bool) -> Probe {
        let (mut heard, key) =
            (self.nats.subscribe(HISTORY_SUBJECT).await.unwrap(), self.keyring.ticket_key());
        if let Some(question) = question {
            self.send(&question, key).await;
        }
        let search = async {
            loop {
                if let Some(probe) = Probe::open(&heard.next().await.unwrap().payload, key).filter(&wanted) {
                    return probe;
                }
            }
        };
        timeout(Duration::from_mins(1), search).await.unwrap()
    }

    async fn next_claim(&self) -> Probe {
        self.next(None, |it| it.sender.is_active && it.sender.pending.is_some()).await
    }

    /// Whether the site's node yields after it has received `claim` under this key.
    async fn yields_to(&self, claim: &Probe, key: &TicketKey) -> bool {
        self.send(claim, key).await;
        let asker = OsEntropy.number();
        let sender = Announcement { instance: asker, generation: Generation::FIRST, ..Default::default() };
        let question = Probe { asker, asked_at_millis: 0, sender };
        self.next(Some(question), |it| it.asker == asker && it.sender.instance != asker)
            .await
            .sender
            .is_fenced
    }
}

/// A stopped cluster without running terminals, and a restored copy that runs on a NATS server of its own.
async fn old_and_copy() -> (Shared, Site, Site, PrivateNats) {
    let (mut shared, mut old) = Shared::start(1, &tests::programs()).await;
    shared.staged.stage.crowd.stop().await.unwrap();
    for (_, agent) in &mut shared.staged.stage.agents {
        agent.stop().await.unwrap();
    }
    // A generation counts whole seconds, and must follow the last heartbeat.
    sleep(Duration::from_secs(2)).await;
    old.json(&old.backup("backups"));
    old.cut_power();
    let mut copy = old.replacement("copy", 1).await;
    old.hide_peers();
    let nats = PrivateNats::for_site(&shared, &copy);
    copy.restore("--from backups");
    copy.start().await;
    (shared, old, copy, nats)
}

fn foreign_keyring(like: &Keyring) -> Keyring {
    Keyring::generate(&mut EntropyRng(&OsEntropy), like.cluster)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forged_claim_stops_nobody_and_a_replayed_one_pauses_a_node_once() {
    let (_shared, mut old, mut copy, _nats) = old_and_copy().await;
    let claim = Listener::at(&copy).await.next_claim().await;
    copy.cut_power();
    old.start().await;
    let listener = Listener::at(&old).await;
    let key = listener.keyring.ticket_key();
    assert!(!listener.yields_to(&claim, foreign_keyring(&listener.keyring).ticket_key()).await);

    assert!(listener.yields_to(&claim, key).await);
    until_true("replays have no effect", async || !listener.yields_to(&claim, key).await).await;
    old.sell("served").await;
    assert!(!reports(&old.until("it responds", |_| true).await[0], &FENCED));
    assert!(HistoryRecord::read(&OsDisk, &old.path(&old.data())).unwrap().statements.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forged_or_replayed_reply_does_not_make_a_copy_sign() {
    let (_shared, _old, copy, _nats) = old_and_copy().await;
    let listener = Listener::at(&copy).await;
    let key = listener.keyring.ticket_key();
    let has_signed =
        || !HistoryRecord::read(&OsDisk, &copy.path(&copy.data())).unwrap().statements.is_empty();
    let yielding = |claim: Probe| {
        let sender = Announcement {
            instance: 7,
            generation: Generation::FIRST,
            is_fenced: true,
            ..Default::default()
        };
        Probe { sender, ..claim }
    };
    let recorded = yielding(listener.next_claim().await);
    sleep(Duration::from_millis(3_100)).await;
    listener.send(&recorded, key).await;
    let fresh = yielding(listener.next_claim().await);
    listener.send(&fresh, foreign_keyring(&listener.keyring).ticket_key()).await;
    listener.send(&Probe { asker: fresh.asker ^ 1, ..fresh }, key).await;
    // A witness leads to a signature after two seconds.
    sleep(Duration::from_secs(4)).await;
    assert!(!has_signed());

    until_true("a genuine reply counts", async || {
        let probe = listener.next(None, |it| it.asker == it.sender.instance).await;
        listener.send(&yielding(probe), key).await;
        has_signed()
    })
    .await;
}
