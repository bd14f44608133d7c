//! One customer's terminal, its copies, and a player on each.

use events::ids::LicenseId;
use events::license::ActivationCode;
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::End;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    LicenseCreated, LicenseReissued, OperationOrdered, OwnerConfirmed, PlanDefined, StepApproved,
};
use ops_simulation::{Chance, DrivenFleet, Identity, Rules};
use projector::view::{FlagSubject, HolderView};
use projector::{CaseStatus, CaseView, DeviceView};
use std::net::{IpAddr, Ipv4Addr};
use tests_lab::simulated::{Edge, NodeApi, network_digest};

pub const OWNER: usize = 0;
pub const HOME: u8 = 1;
pub const ABROAD: u8 = 100;
pub const MINUTE: u64 = 60;
pub const HOUR: u64 = 60 * MINUTE;
const SEGMENT_SECONDS: u64 = 2;

/// Addresses are only values: nothing is sent to them.
pub fn address(network: u8) -> IpAddr {
    Ipv4Addr::new(10, network, 0, 1).into()
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Customer {
    WithCode,
    WithoutCode,
}

#[derive(Default)]
pub struct Player {
    pub network: u8,
    pub is_playing: bool,
    /// It ignores what its agent is told, and keeps using the last license token that it got.
    pub is_modified: bool,
    /// It never presents a newer license token.
    pub keeps_token: bool,
    pub served_seconds: u64,
    pub refused_seconds: u64,
    pub prompted_seconds: u64,
    pub is_served: bool,
    identity: Option<Identity>,
    access_token: Option<String>,
    renews_at: u64,
}

pub struct Household {
    pub fleet: DrivenFleet,
    /// By terminal.
    pub players: Vec<Player>,
    pub chance: Chance,
    edge: Edge,
    api: NodeApi,
    has_authorizer: bool,
}

impl Household {
    /// A terminal that has played at home for eight days, and is playing now.
    pub fn settled(customer: Customer) -> Self {
        let mut household = Household::new(customer, projector::SNAPSHOT_VERSION);
        household.live(8);
        household
    }

    /// A terminal that has just been activated at home, and is playing.
    pub fn new(customer: Customer, level: u16) -> Self {
        Household::among(0, customer, level)
    }

    /// As [`Household::new`], with other subscribers who play in the same network.
    pub fn among(neighbors: usize, customer: Customer, level: u16) -> Self {
        let mut fleet = DrivenFleet::new(&vec!["eu"; 1 + neighbors]).recording(level);
        let early_policy = "[policy.clone]\nwhen = { flag = \"clone\" }\n\
             ladder = [{ challenge = [\"otp\", \"signature\"], within = \"15m\" }, { restrict = \"30m\", again = \"double\", most = \"30d\" }]";
        fleet.adopt(&match level {
            14.. => Rules::shipped_for(level),
            _ => Rules { rules: Default::default(), policies: Some(early_policy.to_owned()) },
        });
        let mut household = Household {
            edge: Edge::new(&fleet).unwrap(),
            api: NodeApi::start(&fleet, "").unwrap(),
            players: Vec::from_iter((0..=neighbors).map(|_| Player::default())),
            chance: Chance::new(1),
            has_authorizer: level >= projector::features::AUTHORIZERS,
            fleet,
        };
        if customer == Customer::WithoutCode {
            household.subscribe();
        }
        household.switch_on(OWNER, HOME);
        if customer == Customer::WithCode {
            household.fleet.type_code(OWNER);
        }
        for neighbor in 1..=neighbors {
            household.switch_on(neighbor, HOME);
            household.fleet.type_code(neighbor);
        }
        household.pass(3 * MINUTE);
        household.forget_counts();
        household
    }

    fn subscribe(&mut self) {
        let [by, reason] = ["shop", "sale"].map(str::to_owned);
        let plan = PlanDefined {
            name: "tv".into(),
            entitlements: vec!["tv".into()],
            lease_seconds: 259_200,
            by: by.clone(),
            reason: reason.clone(),
        };
        let license = LicenseCreated {
            license: LicenseId::from_bytes([8; 16]),
            reference: "sub-1".into(),
            customer: "K-1".into(),
            plan: "tv".into(),
            reseller: "direct".into(),
            device: Some(self.fleet.device(OWNER)),
            paid_until: Some(End::At(self.fleet.now().plus_millis(3_000 * DAY_MILLIS))),
            by,
            reason,
        };
        self.fleet.commit(&[plan.into(), license.into()]);
    }

    /// The terminals spend each day in standby, and then play for three minutes.
    pub fn live(&mut self, days: u64) {
        for _ in 0..days {
            self.standby(24 * HOUR);
            self.pass(2 * MINUTE);
        }
    }

    /// Players start once the terminals have had a minute to wake up.
    pub fn standby(&mut self, seconds: u64) {
        self.fleet.sleep(seconds);
        (0..MINUTE + 5).for_each(|_| self.fleet.pass_second());
        self.edge.follow_feed(&self.fleet);
    }

    pub fn forget_counts(&mut self) {
        for player in &mut self.players {
            (player.served_seconds, player.refused_seconds, player.prompted_seconds) = (0, 0, 0);
        }
    }

    /// A copy of the owner's terminal, which is switched off. Its player opens a session of its own.
    pub fn copy(&mut self) -> usize {
        let identity = self.players[OWNER].identity.clone();
        self.players.push(Player { is_modified: true, identity, ..Player::default() });
        self.fleet.copy(OWNER)
    }

    /// Gives a copy the owner's session at the authorizer, as the files of the local proxy do.
    pub fn share_session(&mut self, copy: usize) {
        self.players[copy].access_token = self.players[OWNER].access_token.clone();
    }

    pub fn start_copy(&mut self, network: u8) -> usize {
        let copy = self.copy();
        self.switch_on(copy, network);
        copy
    }

    /// Its player starts once the agent has had a few seconds to connect.
    pub fn switch_on(&mut self, terminal: usize, network: u8) {
        self.fleet.cut_power(terminal);
        self.players[terminal].is_playing = false;
        self.log_in(terminal, network);
        self.fleet.switch_on(terminal);
        self.pass(4);
        (self.players[terminal].is_playing, self.players[terminal].renews_at) = (true, 0);
    }

    /// The terminal's address changes while it runs.
    pub fn log_in(&mut self, terminal: usize, network: u8) {
        self.players[terminal].network = network;
        self.fleet.connect(terminal, network_digest(&self.fleet, address(network)));
    }

    pub fn switch_off(&mut self, terminal: usize) {
        self.fleet.cut_power(terminal);
        (self.players[terminal].is_playing, self.players[terminal].is_served) = (false, false);
    }

    pub fn reset(&mut self, terminal: usize) {
        self.fleet.reset(terminal);
        (self.players[terminal].identity, self.players[terminal].access_token) = (None, None);
        self.switch_on(terminal, self.players[terminal].network);
    }

    /// Restores a backup. The authorizer keeps its state.
    pub fn restore(&mut self, backup: &ops_simulation::Backup) {
        self.fleet.skip_seconds(1);
        self.fleet.restore(backup, (self.fleet.now().as_millis() / 1_000) as u32);
        self.api.serve(&self.fleet).unwrap();
    }

    /// Support sends the customer a new code, which is entered on this terminal.
    pub fn enter_new_code(&mut self, terminal: usize) {
        let code = ActivationCode::generate(&mut self.chance);
        let reissue = LicenseReissued {
            license: self.device(|device| device.license().unwrap()),
            code: self.fleet.keyring().current().code_digest(&code),
            by: "support".into(),
            reason: "call".into(),
        };
        self.fleet.commit(&[reissue.into()]);
        self.fleet.type_this_code(terminal, code);
    }

    pub fn confirm_owner(&mut self, terminal: usize) {
        let (device, epoch) = (self.fleet.device(OWNER), self.fleet.epoch(terminal));
        self.fleet
            .commit(&[OwnerConfirmed { device, epoch, by: "support".into(), reason: "call".into() }.into()]);
    }

    pub fn approve(&mut self) {
        let [approver, by, reason] = ["analyst"; 3].map(str::to_owned);
        self.fleet.commit(&[StepApproved { case: 0, approver, by, reason }.into()]);
    }

    pub fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.fleet.pass_second();
            let second = self.fleet.now().as_millis() / 1_000;
            if !self.has_authorizer || !second.is_multiple_of(SEGMENT_SECONDS) {
                continue;
            }
            if second.is_multiple_of(30) {
                let report = self.edge.authorizer.take_report("edge", self.fleet.now());
                self.api.report(&mut self.fleet, &report).unwrap();
            }
            self.edge.follow_feed(&self.fleet);
            (0..self.players.len()).for_each(|terminal| self.play(terminal, second));
        }
    }

    /// Returns the seconds until a terminal's player is served, or refused.
    #[track_caller]
    pub fn until_served(&mut self, terminal: usize, is_served: bool, patience: u64) -> u64 {
        for second in (SEGMENT_SECONDS..=patience).step_by(SEGMENT_SECONDS as usize) {
            self.pass(SEGMENT_SECONDS);
            if self.players[terminal].is_served == is_served {
                return second;
            }
        }
        panic!("terminal {terminal}: served is not {is_served} after {patience} s\n{}", self.history());
    }

    /// One request. As the agent's proxy does, the player renews on schedule, with a new license token, and after a 401.
    fn play(&mut self, terminal: usize, second: u64) {
        let is_prompted = self.fleet.asks_for_code(terminal);
        let player = &mut self.players[terminal];
        player.prompted_seconds += SEGMENT_SECONDS * u64::from(is_prompted);
        if !player.is_playing {
            return;
        }
        let offered = self.fleet.identity(terminal, &self.edge.app).filter(|_| !player.keeps_token);
        let has_token = offered.is_some() || player.is_modified;
        if let Some(offered) =
            offered.filter(|new| player.identity.as_ref().is_none_or(|it| it.token != new.token))
        {
            (player.identity, player.renews_at) = (Some(offered.clone()), 0);
        }
        if has_token && player.renews_at <= second {
            self.renew(terminal, second);
        }
        let mut status = self.request(terminal);
        if status == 401 && self.players[terminal].is_served {
            self.renew(terminal, second);
            status = self.request(terminal);
        }
        let player = &mut self.players[terminal];
        player.is_served = has_token && status == 200;
        match player.is_served {
            true => player.served_seconds += SEGMENT_SECONDS,
            false => player.refused_seconds += SEGMENT_SECONDS,
        }
    }

    /// One request with a terminal's access token from another network.
    pub fn lend_token(&self, terminal: usize, network: u8) {
        let token = self.players[terminal].access_token.as_deref();
        let _served_or_not = self.edge.authorizer.check(token, None, address(network), self.fleet.now());
    }

    /// An operator restricts the device.
    pub fn restrict(&mut self) {
        let cause = Cause::Operator { name: "operator".into(), reason: "clone".into() };
        let device = self.fleet.device(OWNER);
        self.fleet.commit(&[OperationOrdered {
            kind: OperationKind::Restrict,
            device,
            cause,
            expires: Timestamp::ZERO,
        }
        .into()]);
    }

    fn request(&self, terminal: usize) -> u16 {
        let Player { access_token, network, .. } = &self.players[terminal];
        let result =
            self.edge.authorizer.check(access_token.as_deref(), None, address(*network), self.fleet.now());
        result.map_or_else(|refusal| refusal.status(), |_| 200)
    }

    fn renew(&mut self, terminal: usize, second: u64) {
        let (player, now) = (&mut self.players[terminal], self.fleet.now());
        let Some(identity) = &player.identity else { return };
        let nonce = self.edge.authorizer.nonce(player.access_token.as_deref(), self.chance.bytes(), now);
        let grant = nonce.and_then(|nonce| {
            let proof = identity.prove(&self.edge.app, nonce, now);
            self.edge.request_session(identity, nonce, proof.as_bytes(), address(player.network), now)
        });
        player.renews_at = second + grant.as_ref().map_or(20, |grant| grant.renew_in.into());
        player.access_token = grant.ok().map(|grant| grant.access_token).or(player.access_token.take());
    }

    pub fn device<T>(&self, read: impl FnOnce(DeviceView<'_>) -> T) -> T {
        let id = self.fleet.device(OWNER);
        self.fleet.projector().read(|state| read(state.device(state.slot_of(&id).unwrap()).unwrap()))
    }

    pub fn terminals(&self) -> Vec<HolderView> {
        self.device(|device| device.explain().holders)
    }

    pub fn cases(&self) -> Vec<CaseView> {
        self.fleet.projector().read(|state| state.cases_of(&FlagSubject::Device(self.fleet.device(OWNER))))
    }

    pub fn asks_a_person(&self) -> bool {
        self.cases().iter().any(|case| case.standing == CaseStatus::Asks)
    }

    pub fn history(&self) -> String {
        let lines = self.fleet.projector().read(|state| state.story(&self.fleet.device(OWNER)));
        let lines = String::from_iter(lines.iter().map(|line| format!("{} {}\n", line.stamp, line.what)));
        let terminals = self.terminals();
        let terminals = Vec::from_iter(terminals.iter().map(|it| (it.epoch, it.legitimacy, it.at_home)));
        format!("{lines}now {}: {terminals:?}", self.fleet.now())
    }

    #[track_caller]
    pub fn assert_owner_lost_nothing(&self) {
        assert_eq!(self.players[OWNER].refused_seconds, 0, "{}", self.history());
        assert_eq!(self.fleet.projector().read(projector::invariants::check), Ok(()));
    }

    #[track_caller]
    pub fn assert_owner_noticed_nothing(&self) {
        self.assert_owner_lost_nothing();
        assert_eq!(self.players[OWNER].prompted_seconds, 0, "{}", self.history());
    }

    /// Lets time pass, in which these terminals must be served throughout, and those never.
    #[track_caller]
    pub fn watch(&mut self, seconds: u64, served: &[usize], refused: &[usize]) {
        let counts = |it: &Self| {
            let lost = served.iter().map(|terminal| it.players[*terminal].refused_seconds);
            Vec::from_iter(lost.chain(refused.iter().map(|terminal| it.players[*terminal].served_seconds)))
        };
        let before = counts(self);
        self.pass(seconds);
        assert_eq!(
            counts(self),
            before,
            "{served:?} must play, and {refused:?} must not\n{}",
            self.history()
        );
    }
}
