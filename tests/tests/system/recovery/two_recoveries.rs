//! The disaster drill with second events: a seeded sequence of them around two successive recoveries, while a client of
//! every site keeps selling, and the model test's shop and staff work in production.
//! `MUSTER_DRILL_SEED` chooses the sequence.

use super::checker::{ConfirmedSale, ReplacedSite, STOPS_WITHIN, Violation, check};
use super::expiry::allow_quick_expiry;
use super::site::{Shared, Site, faketime, sell};
use crate::model::Workload;
use nodes_api::health_issues::PREDECESSOR_RUNNING;
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::HistoryRecord;
use ops_demo::cluster::members::settle;
use ops_simulation::Chance;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

#[derive(Clone, Copy, Debug)]
enum Step {
    BackUp,
    /// The current site loses power, and is restored on hosts whose clocks are ahead by this many seconds.
    Recover {
        clock_offset: i64,
    },
    /// An isolated site first runs without NATS, and confirms sales.
    OldSiteReturns {
        site: usize,
        is_isolated: bool,
    },
    OldTimerRuns {
        site: usize,
        clock_offset: i64,
    },
    /// A node without fencing does not yield, so a recovery that it meets earlier would wait for its operator.
    AwaitStatement,
    RotateKeys,
    ReplaceMember,
    /// All history so far expires, and the next backup follows.
    Expire,
    Rehearse,
    /// Someone follows the runbook without `--rehearsal`, and cannot reach the peer ports of production.
    RehearseCarelessly,
}

fn draw(chance: &mut Chance) -> Vec<Step> {
    let offset = |chance: &mut Chance| [0, 600, -600, -86_400][chance.index(4)];
    let mut steps = vec![Step::BackUp];
    for _ in 0..2 {
        steps.extend([Step::BackUp, Step::Recover { clock_offset: offset(chance) }]);
    }
    let mut events = [Step::RotateKeys, Step::ReplaceMember, Step::Rehearse, Step::RehearseCarelessly]
        .map(|it| (0, it))
        .to_vec();
    for site in 0..2 {
        events.push((site + 1, Step::OldSiteReturns { site, is_isolated: chance.happens(600) }));
        events.push((site + 1, Step::OldTimerRuns { site, clock_offset: -offset(chance) }));
    }
    for (recoveries, event) in events {
        let after =
            steps.iter().enumerate().filter(|(_, it)| matches!(it, Step::Recover { .. })).take(recoveries);
        let earliest = after.last().map_or(1, |(at, _)| at + 1);
        steps.insert(earliest + chance.index(steps.len() + 1 - earliest), event);
    }
    let last = steps.iter().rposition(|it| matches!(it, Step::BackUp)).unwrap();
    steps.insert(1 + chance.index(last), Step::Expire);
    // The abandoned history always has the most recent backup.
    let second = steps.iter().rposition(|it| matches!(it, Step::Recover { .. })).unwrap();
    steps.insert(second, Step::OldTimerRuns { site: 0, clock_offset: 3_600 });
    steps
}

struct Drill {
    clients: JoinSet<()>,
    /// The last one is production.
    sites: Vec<Site>,
    shared: Shared,
    chance: Chance,
    workload: Workload,
    uses_rclone: bool,
    backed_up_at: Instant,
    sales: Arc<Mutex<Vec<ConfirmedSale>>>,
    replaced: BTreeMap<usize, ReplacedSite>,
}

impl Drill {
    async fn start(nodes: u64, mut chance: Chance) -> Self {
        let (shared, site) = Shared::start_with(nodes, &tests::programs(), &crate::model::logins()).await;
        let mut drill = Drill {
            workload: Workload::start(&site.context(), chance.clone().below(1 << 32)),
            clients: JoinSet::new(),
            sites: Vec::new(),
            shared,
            uses_rclone: chance.happens(500) && Command::new("rclone").arg("version").output().is_ok(),
            chance,
            backed_up_at: Instant::now(),
            sales: Arc::default(),
            replaced: BTreeMap::new(),
        };
        drill.add(site);
        drill
    }

    fn add(&mut self, new: Site) {
        let (api, sales, site) = (new.api(), self.sales.clone(), self.sites.len());
        self.clients.spawn(async move {
            for number in 0..u64::MAX {
                let (name, sent_at) = (format!("shop-{site}-{number}"), Instant::now());
                if let Some(index) = sell(&api, &name).await {
                    sales.lock().push(ConfirmedSale {
                        site,
                        name,
                        index,
                        sent_at,
                        confirmed_at: Instant::now(),
                    });
                }
                sleep(Duration::from_millis(250)).await;
            }
        });
        self.sites.push(new);
    }

    fn current(&mut self) -> &mut Site {
        self.sites.last_mut().unwrap()
    }

    async fn until_sale(&self, site: usize) {
        let now = Instant::now();
        let is_new = |sale: &ConfirmedSale| sale.site == site && sale.sent_at > now;
        tests::wait::until("a confirmed sale", || self.sales.lock().iter().any(is_new).then_some(())).await;
    }

    /// The command of a site's backup timer. All sites use one store.
    fn timer(&self, site: &Site) -> String {
        let upload = tests::root().join("ops/deploy/backup/upload-rclone");
        match self.uses_rclone {
            true => site.backup(&format!("local-{} --keep-last 2 --upload {}", site.name, upload.display())),
            false => site.backup("backups --keep-last 2"),
        }
    }

    async fn run(mut self, steps: &[Step]) -> Vec<Violation> {
        for (number, step) in steps.iter().enumerate() {
            eprintln!("drill: {step:?}");
            match *step {
                Step::BackUp => self.back_up().await,
                Step::Recover { clock_offset } => self.recover(clock_offset).await,
                Step::OldSiteReturns { site, is_isolated } => self.bring_back(site, is_isolated).await,
                Step::OldTimerRuns { site, clock_offset } => self.run_old_timer(site, clock_offset),
                Step::AwaitStatement => self.await_statement().await,
                Step::RotateKeys => self.rotate_keys().await,
                Step::ReplaceMember => self.replace_member().await,
                Step::Expire => self.expire().await,
                Step::Rehearse => self.rehearse(&format!("rehearsal-{number}")).await,
                Step::RehearseCarelessly => self.rehearse_carelessly(&format!("rehearsal-{number}")).await,
            }
            // No step may stop production.
            self.until_sale(self.sites.len() - 1).await;
            self.workload.work(&self.sites.last().unwrap().context(), 3);
        }
        self.clients.shutdown().await;
        self.current().until_heartbeats().await;
        let resellers = self.current().json("code list --resellers").to_string();
        let present = resellers.split('"').map(str::to_owned).collect();
        let sales = self.sales.lock();
        let listed: usize = self.replaced.values().map(|old| old.listed.len()).sum();
        eprintln!("drill: {} confirmed sales, {listed} listed by fenced sites", sales.len());
        check(&sales, &self.replaced, &present)
    }

    async fn back_up(&mut self) {
        self.backed_up_at = Instant::now();
        self.until_sale(self.sites.len() - 1).await;
        let site = self.sites.last().unwrap();
        settle(&site.api(), site.nodes.count()).await.unwrap();
        site.json(&self.timer(site));
        self.workload.note_backup();
    }

    async fn recover(&mut self, clock_offset: i64) {
        self.current().cut_power();
        let (lost_at, old) = (Instant::now(), self.sites.len() - 1);
        let nodes = self.sites[old].nodes.count().try_into().unwrap();
        let mut new = self.sites[old].replacement(&format!("site-{}", old + 1), nodes).await;
        new.clock_offset = clock_offset;
        let kept_through = new.restore("--from backups")["kept_through_index"].as_u64().unwrap();
        let (backed_up_at, (met_at, activity, listed)) = (self.backed_up_at, Default::default());
        self.replaced
            .insert(old, ReplacedSite { backed_up_at, lost_at, kept_through, met_at, activity, listed });
        for node in new.ids() {
            new.boot_node(node);
            sleep(Duration::from_millis(self.chance.below(1_000))).await;
        }
        new.start().await;
        self.workload.recover(&new.context());
        self.add(new);
        // An old site yields by comparing clocks. If they differ, only a terminal can confirm the recovery.
        if self.sites.iter().any(|site| site.clock_offset != 0) {
            self.await_statement().await;
        }
    }

    async fn await_statement(&mut self) {
        let site = self.current();
        let data = site.path(&site.config(site.ids()[0])).with_file_name("data");
        let statement = || {
            let record = HistoryRecord::read(&OsDisk, &data).ok()?;
            record.statement_of(record.generation).map(drop)
        };
        tests::wait::until("the signed statement", statement).await;
    }

    async fn bring_back(&mut self, site: usize, is_isolated: bool) {
        if is_isolated || self.chance.happens(500) {
            self.sites[site].hide_peers();
        }
        if is_isolated {
            // An earlier site would pass on the statement when this one contacts it.
            self.sites[..site].iter_mut().for_each(Site::cut_power);
            self.sites[site].link.switch(false);
            self.sites[site].boot();
            self.until_sale(site).await;
        }
        let (old, observed) = (&mut self.sites[site], self.replaced.get_mut(&site).unwrap());
        old.link.switch(true);
        old.boot();
        let met_at = tests::wait::until("a connection to NATS", || *old.link.reached_at.lock()).await;
        observed.met_at = Some(met_at);
        sleep_until((met_at + STOPS_WITHIN).into()).await;
        // A new leader commits the last entries from before the power cut.
        old.until("its log is applied", |all| {
            all.iter().all(|it| it.committed >= Some(1) && it.leader.is_some())
        })
        .await;
        for pause in [0, 2] {
            sleep(Duration::from_secs(pause)).await;
            let status = settle(&old.api(), old.nodes.count()).await.unwrap().remove(0);
            let webhooks = self.shared.webhooks_of(old).len() as u64;
            observed.activity.push([status.stamp.as_millis(), status.counts.heartbeats, webhooks]);
        }
        observed.listed.extend(old.unshared_sales("").unwrap_or_default());
        // The workload repeats its lost sales, and checks them itself.
        observed.listed.remove(crate::model::RESELLER);
        if self.chance.happens(500) {
            old.cut_power();
        }
    }

    fn run_old_timer(&mut self, site: usize, clock_offset: i64) {
        let own = std::mem::replace(&mut self.sites[site].clock_offset, clock_offset);
        let ran = self.sites[site].run(&self.timer(&self.sites[site]));
        self.sites[site].clock_offset = own;
        assert_eq!(ran.code, if self.replaced[&site].met_at.is_some() { 4 } else { 0 }, "{}", ran.stderr);
    }

    async fn rotate_keys(&mut self) {
        let site = self.current();
        for verb in ["stage", "promote"] {
            site.json(&format!("keys {verb} --purpose segment --purpose session --purpose device"));
        }
        site.cut_power();
        site.start().await;
    }

    async fn expire(&mut self) {
        let site = self.current();
        site.cut_power();
        site.edit_configs(allow_quick_expiry);
        site.start().await;
        let now = site.applied().await;
        site.expire_through(now).await;
        site.stop_expiry().await;
        self.back_up().await;
    }

    async fn replace_member(&mut self) {
        let site = self.current();
        let old = *site.ids().last().unwrap();
        site.add_member().await;
        let remove =
            || Some(site.run(&format!("member remove {old} --reason drill"))).filter(|it| it.code != 5);
        let removed = tests::wait::until("another member has all entries", remove).await;
        assert_eq!(removed.code, 0, "{}", removed.stderr);
        site.nodes.forget(old);
        site.until("the old member is gone", |all| all.iter().all(|it| it.members.len() == all.len())).await;
    }

    async fn rehearse(&mut self, name: &str) {
        let mut copy = self.current().replacement(name, 1).await;
        copy.restore("--from backups --rehearsal");
        copy.start().await;
        copy.sell(name).await;
        copy.json(&self.timer(&copy));
        assert_eq!((*copy.link.reached_at.lock(), self.shared.webhooks_of(&copy)), (None, Vec::new()));
    }

    async fn rehearse_carelessly(&mut self, name: &str) {
        let site = self.current();
        site.cut_power();
        site.hide_peers();
        site.start().await;
        let mut copy = site.replacement(name, 1).await;
        copy.restore("--from backups");
        copy.boot();
        copy.until_all_report(&PREDECESSOR_RUNNING).await;
        assert_eq!((sell(&copy.api(), name).await, self.shared.webhooks_of(&copy)), (None, Vec::new()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn second_events_around_two_recoveries_leave_one_cluster_and_lose_no_sale_silently() {
    if faketime().is_none() {
        testkit::skip("there is no libfaketime, so all clocks in this drill are correct");
    }
    let mut chance = Chance::new(std::env::var("MUSTER_DRILL_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let steps = draw(&mut chance);
    assert_eq!(Drill::start(3, chance).await.run(&steps).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_checker_fails_without_fencing() {
    let mut drill = Drill::start(1, Chance::new(1)).await;
    drill
        .current()
        .edit_configs(|text| text.replace("[limits]\n", "[limits]\ndanger_disable_fencing = true\n"));
    let steps = [
        Step::BackUp,
        Step::Recover { clock_offset: 0 },
        Step::AwaitStatement,
        Step::OldSiteReturns { site: 0, is_isolated: false },
    ];
    let found = drill.run(&steps).await;
    assert!(found.contains(&Violation::StillActive { site: 0 }), "{found:?}");
    assert!(found.iter().any(|it| matches!(it, Violation::ConfirmedLate { .. })), "{found:?}");
}
