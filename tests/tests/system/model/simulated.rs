//! The product in virtual time: agents, ingress, projector, API, console and an authorizer, and a player on each terminal.

use super::action::{Action, Fate};
use super::client::{Client, Request, Role, logins};
use super::customer::TERMINALS;
use super::office::Cluster;
use super::tally::Tally;
use authorizer::decision::{Refusal, SessionGrant};
use events::batch::{Batch, BatchId};
use events::identity::hardware_key::SoftwareKey;
use events::ids::DeviceId;
use events::keyring::Keyring;
use nodes::proposer::ProposeError;
use nodes_client::Api;
use ops_console::{Console, Guard};
use ops_simulation::{Backup, Chance, DrivenFleet, Identity};
use platform::entropy::OsEntropy;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use tests_lab::simulated::{Edge, NodeApi, network_digest};

/// What all runs share, because it is slow to set up.
pub struct Rig {
    template: DrivenFleet,
    pub api: NodeApi,
    /// The accepted kinds of event, and the service reasons on which all agreed.
    pub seen: BTreeSet<String>,
    pub tally: Tally,
}

impl Rig {
    pub fn new() -> Self {
        let template = DrivenFleet::new(&["eu"; TERMINALS]);
        Rig {
            api: NodeApi::start(&template, &logins()).unwrap(),
            template,
            seen: BTreeSet::new(),
            tally: Tally::default(),
        }
    }
}

pub struct Simulated<'a> {
    pub rig: &'a mut Rig,
    pub fleet: DrivenFleet,
    pub edge: Edge,
    pub chance: Chance,
    /// The terminals that are in use, including copies.
    pub terminals: BTreeMap<usize, Terminal>,
    pub backup: Option<Backup>,
    /// Terminals may take until this time to recover from the faults so far.
    pub heals_by: u64,
    /// Detection and automation pause until this time, after a restore or a decision.
    pub lenient_until: u64,
    /// The fault that will strike during the next attack.
    pub interruption: Option<Action>,
    /// The next write will time out.
    pub timeout: Option<Fate>,
    pub refused_report: Option<String>,
    client: Client,
}

#[derive(Default)]
pub struct Terminal {
    /// The last license token, which a player keeps trying to use.
    identity: Option<Identity>,
    pub access_token: Option<String>,
    pub chip: Option<SoftwareKey>,
    /// The chip was installed after the last backup.
    pub has_new_chip: bool,
    pub copy_of: Option<usize>,
    /// How often it has moved.
    pub moves: usize,
    /// When its first copy that is still in use was switched on.
    pub copied_at: u64,
    /// A restore lost its license, or it has copied an access token. That token stays valid until this time.
    pub keeps_token_until: u64,
    /// The license with which it has played.
    pub activated_with: Option<String>,
    /// Until when somebody else's use of its identity justifies a prompt for the code. Zero if there was none.
    pub disputed_until: u64,
    /// Lost writes look like a copy until this time.
    pub suspect_until: u64,
    /// When its factory resets were over at the latest.
    pub resets: Vec<u64>,
}

/// Addresses are only values: nothing is sent to them.
pub fn address(home: usize) -> IpAddr {
    Ipv4Addr::new(10, home as u8, (home >> 8) as u8, 1).into()
}

impl<'a> Simulated<'a> {
    pub fn new(rig: &'a mut Rig, level: u16) -> Self {
        let fleet = rig.template.recording(level);
        rig.api.serve(&fleet).unwrap();
        Simulated {
            client: Client::of(&rig.api.context),
            edge: Edge::new(&fleet).unwrap(),
            rig,
            fleet,
            chance: Chance::new(1),
            terminals: BTreeMap::new(),
            backup: None,
            heals_by: 0,
            lenient_until: 0,
            interruption: None,
            timeout: None,
            refused_report: None,
        }
    }

    pub fn restart_api(&mut self) {
        self.rig.api.serve(&self.fleet).unwrap();
        self.client = Client::of(&self.rig.api.context);
    }

    pub fn pass(&mut self, mut seconds: u64) {
        while seconds > 0 {
            let until_report = 30 - self.now() / 1_000 % 30;
            seconds -= self.fleet.pass_at_most(seconds.min(until_report));
            if self.now().is_multiple_of(30_000) {
                self.edge.follow_feed(&self.fleet);
                self.report_usage();
            }
        }
        self.edge.follow_feed(&self.fleet);
    }

    fn report_usage(&mut self) {
        let report = self.edge.authorizer.take_report("edge", self.fleet.now());
        if !(report.sessions.is_empty() && report.violations.is_empty())
            && let Err(error) = self.rig.api.report(&mut self.fleet, &report)
        {
            self.refused_report = Some(format!("{error:#}"));
        }
    }

    pub fn heal_within(&mut self, millis: u64) {
        self.heals_by = self.heals_by.max(self.now() + millis);
    }

    pub fn connect(&mut self, terminal: usize) {
        self.fleet.connect(terminal, network_digest(&self.fleet, address(self.network(terminal))));
    }

    /// Customers have two networks, and copies any number. No two terminals share one.
    pub fn network(&self, terminal: usize) -> usize {
        let moves = self
            .terminals
            .get(&terminal)
            .map_or(0, |it| it.moves % if it.copy_of.is_some() { 15 } else { 2 });
        terminal + 16 * 256 * moves
    }

    pub fn terminal(&mut self, terminal: usize) -> &mut Terminal {
        if !self.terminals.contains_key(&terminal) {
            self.connect(terminal);
            self.fleet.switch_on(terminal);
        }
        self.terminals.entry(terminal).or_default()
    }

    pub fn reboot(&mut self, terminal: usize) {
        self.fleet.cut_power(terminal);
        self.fleet.switch_on(terminal);
    }

    pub fn has_copy(&self, original: usize) -> bool {
        self.terminals.values().any(|it| it.copy_of == Some(original))
    }

    /// A factory reset, after which the player has no tokens either.
    pub fn reset(&mut self, terminal: usize) {
        self.fleet.reset(terminal);
        let known = self.terminal(terminal);
        known.identity = None;
        known.access_token = None;
        if let Some(chip) = known.chip.clone() {
            self.fleet.set_chip(terminal, Some(chip));
        }
        self.connect(terminal);
        self.fleet.switch_on(terminal);
    }

    /// Opens or renews the player's session. `None` if the terminal never had a license token.
    pub fn open_session(&mut self, terminal: usize) -> Option<Result<SessionGrant, Refusal>> {
        let (now, network) = (self.fleet.now(), self.network(terminal));
        let player = self.terminals.get_mut(&terminal)?;
        player.identity = self.fleet.identity(terminal, &self.edge.app).cloned().or(player.identity.take());
        let identity = player.identity.as_ref()?;
        let grant =
            self.edge.authorizer.nonce(player.access_token.as_deref(), self.chance.bytes(), now).and_then(
                |nonce| {
                    let proof = identity.prove(&self.edge.app, nonce, now);
                    self.edge.request_session(identity, nonce, proof.as_bytes(), address(network), now)
                },
            );
        grant.iter().for_each(|grant| player.access_token = Some(grant.access_token.clone()));
        Some(grant)
    }

    /// One request with the terminal's access token.
    pub fn request(&self, terminal: usize, home: usize) -> Result<(), Refusal> {
        let token = self.terminals[&terminal].access_token.as_deref();
        self.edge.authorizer.check(token, None, address(self.network(home)), self.fleet.now()).map(drop)
    }

    /// One request, which is repeated with a new token if it fails.
    pub fn play(&mut self, terminal: usize) -> Result<(), Refusal> {
        self.request(terminal, terminal).or_else(|_| {
            self.open_session(terminal).transpose()?;
            self.request(terminal, terminal)
        })
    }

    /// The HTML of these pages of an admin's console.
    pub fn console_pages(&mut self, paths: &[String]) -> Vec<String> {
        let api = Api::of(&self.rig.api.context).unwrap().with_token(Role::Admin.token().into());
        let http = &self.client.http;
        let browse = async {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let guard = Guard::new(address.port(), &OsEntropy);
            let entry = guard.address();
            let console = tokio::spawn(Console::new(api, "model".into(), guard).serve(listener));
            let entered = http.get(entry.as_str()).send().await.unwrap();
            let cookie = entered.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap();
            let mut pages = Vec::new();
            for path in paths {
                let page = http
                    .get(format!("http://{address}{path}"))
                    .header("Cookie", cookie)
                    .header("Connection", "close");
                pages.push(page.send().await.unwrap().text().await.unwrap());
            }
            console.abort();
            pages
        };
        self.rig.api.run(&mut self.fleet, browse).unwrap().0
    }
}

impl Cluster for Simulated<'_> {
    const TOLERANCE: u64 = 10_000;

    fn send(&mut self, request: &Request) -> (u16, Value) {
        let mut delayed = None;
        let mut has_timed_out = false;
        let commit = |batch: Vec<u8>| {
            match self.timeout.take() {
                None => return self.fleet.append(&batch),
                Some(Fate::Lost) => {}
                Some(Fate::Committed) => drop(self.fleet.append(&batch)),
                Some(Fate::CommittedAfterRetry) => delayed = Some(batch),
            }
            has_timed_out = true;
            Err(ProposeError::Unknown { why: "the leader does not respond".into() })
        };
        let mut response = self.rig.api.run_with(commit, self.client.send(request)).unwrap().0;
        if has_timed_out && response.0 == 504 {
            response = self.send(request);
        }
        delayed.into_iter().for_each(|batch| drop(self.fleet.append(&batch)));
        response
    }

    fn log(&mut self, events: &[events::vocabulary::Event]) -> (u64, projector::Outcome) {
        let index = self.fleet.projector().read(projector::Projector::applied) + 1;
        let mut batch = Batch::new(BatchId { node: 99, boot: 1, counter: index });
        events.iter().for_each(|event| batch.push(event).unwrap());
        let mut committed = self.fleet.append(&batch.encode().unwrap()).unwrap();
        (committed.index, committed.events.remove(0))
    }

    fn keyring(&self) -> Arc<Keyring> {
        self.fleet.keyring().current()
    }

    fn now(&mut self) -> u64 {
        self.fleet.now().as_millis()
    }

    fn device(&mut self, terminal: usize) -> Option<DeviceId> {
        self.terminal(terminal);
        Some(self.fleet.device(terminal))
    }
}
