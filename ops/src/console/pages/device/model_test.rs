//! Applies random license and device operations to the real projector, ingress and agents. Once a device's state has lasted one
//! heartbeat interval, the API's `service`, the console's pages, the agent's socket and the authorizer must agree on it.
//!
//! `MUSTER_SEEDS=200` runs more seeds.

use super::screen;
use crate::console::pages::devices::first_cells;
use crate::console::pages::forms::Forms;
use ::authorizer::Config;
use ::authorizer::decision::{Authorizer, KeySet, Refusal, SessionGrant, SessionRequest};
use data_encoding::HEXLOWER;
use events::ids::{AppName, CodeBatchId, LicenseId};
use events::license::ActivationCode;
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::*;
use nodes::api::{FeedCursor, feed_page};
use nodes_api::roles::Right;
use nodes_api::{DeviceDetail, DeviceHistory, authorizer_keys};
use projector::view::{CustomerAction, PLAYS, Service, ServiceReason};
use simulation::{Chance, DrivenFleet, Identity, Rules};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

const TERMINALS: usize = 6;
const ROUNDS: usize = 40;
/// The heartbeat interval, plus the simulation's one-second delivery step.
const FOLLOWS_WITHIN: u64 = 61_000;
const MINUTE: u64 = 60_000;

/// The state that the terminal must converge to: the service, and the license with its plan.
type Expected = (Service, Option<(LicenseId, String, Vec<String>)>);

struct Model {
    fleet: DrivenFleet,
    authorizer: Authorizer,
    cursor: Option<FeedCursor>,
    app: AppName,
    chance: Chance,
    codes: Vec<ActivationCode>,
    customers: Vec<Customer>,
    /// The steps so far, for the failure message.
    steps: Vec<String>,
}

#[derive(Default)]
struct Customer {
    expected: Option<Expected>,
    /// When `expected` changed last, or the terminal was restarted or given a code.
    since: Timestamp,
    /// The terminal's last license token, which a player keeps trying to use.
    identity: Option<Identity>,
    access_token: Option<String>,
}

impl Customer {
    fn is_settled(&self, now: Timestamp) -> bool {
        // A license token counts whole seconds, so it expires up to a second before its license.
        let end = self.expected.as_ref().and_then(|(service, _)| service.until);
        now.millis_since(self.since) >= FOLLOWS_WITHIN && end.is_none_or(|end| end.millis_since(now) >= 1000)
    }
}

fn plan(name: &str) -> Plan {
    let entitlements = vec!["tv".to_owned(), name.to_owned()];
    Plan { name: name.to_owned(), entitlements, term_seconds: 15 * 60, lease_seconds: 10 * 60 }
}

impl Model {
    fn new(seed: u64) -> Self {
        let (mut fleet, config) = (DrivenFleet::new(&["eu"; TERMINALS]), Config::default());
        if seed % 2 == 1 {
            fleet.adopt(&Rules::shipped());
        }
        let app = config.apps[0].clone();
        let authorizer = Authorizer::new(config, nodes_common::crypto_engine::node_engine());
        let numbers = fleet.projector().read(|fold| fold.authorizer_keys().clone());
        authorizer.set_keys(
            KeySet::new(&authorizer_keys(fleet.keyring(), &numbers, &Default::default()).unwrap()).unwrap(),
        );
        (0..TERMINALS).for_each(|terminal| fleet.switch_on(terminal));
        let customers = (0..TERMINALS).map(|_| Customer::default()).collect();
        Model {
            fleet,
            authorizer,
            cursor: None,
            app,
            chance: Chance::new(seed),
            codes: Vec::new(),
            customers,
            steps: Vec::new(),
        }
    }

    fn detail(&self, terminal: usize) -> DeviceDetail {
        self.fleet.projector().read(|fold| {
            let device = fold.device(fold.slot_of(&self.fleet.device(terminal)).unwrap()).unwrap();
            DeviceDetail {
                summary: device.summary(),
                license: device.license().and_then(|license| fold.license(&license)),
                explanation: Some(device.explain()),
                flags: Vec::new(),
                operations: fold.operations_of(&device.id()).map(Into::into).collect(),
                cases: Vec::new(),
                ladders: Vec::new(),
            }
        })
    }

    fn pass_second(&mut self) {
        self.fleet.pass_second();
        let (projector, now) = (self.fleet.projector(), self.fleet.now());
        loop {
            let page = projector.read(|fold| feed_page(fold, projector.changed_devices(), self.cursor));
            self.authorizer.apply(&page, now);
            self.cursor = FeedCursor::parse(&page.cursor);
            if page.as_of.is_some() {
                break;
            }
        }
        for (terminal, customer) in self.customers.iter_mut().enumerate() {
            let expected = projector.read(|fold| {
                let device = fold.device(fold.slot_of(&self.fleet.device(terminal))?)?;
                let license = device.license().and_then(|license| fold.license(&license));
                Some((device.service(), license.map(|it| (it.license, it.plan.name, it.plan.entitlements))))
            });
            if expected != customer.expected {
                (customer.expected, customer.since) = (expected, now);
            }
        }
    }

    fn new_code(&mut self) -> (ActivationCode, events::ids::CodeDigest) {
        let code = ActivationCode::generate(&mut self.chance);
        self.codes.push(code.clone());
        let digest = self.fleet.keyring().code_digest(&code);
        (code, digest)
    }

    fn sell(&mut self, is_top_up: bool) -> (ActivationCode, events::ids::CodeDigest) {
        let (code, digest) = self.new_code();
        let (batch, plan) = (CodeBatchId::from_bytes(self.chance.bytes()), self.any_plan());
        let codes = CodesIssued { batch, plan, reseller: "north".into(), codes: vec![digest] };
        self.fleet.commit(&[if is_top_up {
            TopUpCodesIssued { codes, same_plan: false }.into()
        } else {
            codes.into()
        }]);
        (code, digest)
    }

    fn any_plan(&mut self) -> Plan {
        plan(["basic", "sports", "films"][self.chance.index(3)])
    }

    /// Most operations are valid for the device. The projector declines the others.
    fn operate(&mut self, terminal: usize) {
        let (DeviceDetail { summary, license: view, .. }, now) = (self.detail(terminal), self.fleet.now());
        let (device, to) = (summary.device, self.fleet.device(self.chance.index(TERMINALS)));
        let (by, reason) = ("kim".to_owned(), "a call".to_owned());
        let (soon, license) = (now.plus_millis(self.chance.between(MINUTE, 6 * MINUTE)), summary.license);
        let order = |kind, expires| {
            let cause = Cause::Operator { name: "kim".into(), reason: "a call".into() };
            Event::from(OperationOrdered { kind, device, cause, expires })
        };
        let recall = |license| {
            LicenseTokenRecalled { license, device, by: "kim".into(), reason: "a call".into() }.into()
        };
        let events: Vec<Event> = match (self.chance.below(26), license) {
            (0, _) => vec![order(OperationKind::Revoke, Timestamp::ZERO)],
            (1, _) => vec![order(
                OperationKind::Restrict,
                if self.chance.happens(500) { soon } else { Timestamp::ZERO },
            )],
            (2..=4, _) => vec![order(OperationKind::Reinstate, Timestamp::ZERO)],
            (5, _) => vec![DeviceMarkedStolen { device, by, reason }.into()],
            (6..=8, _) => vec![StolenMarkLifted { device, by, reason }.into()],
            (9, _) => {
                self.note(terminal, "restarts");
                self.fleet.cut_power(terminal);
                return self.fleet.switch_on(terminal);
            }
            (kind @ 10..=12, _) | (kind @ 13..=16, None) => {
                let code = match self.codes.last().cloned().filter(|_| kind == 12) {
                    Some(latest) => latest,
                    None => self.sell(kind == 11).0,
                };
                self.note(terminal, &format!("types a code of the kind {kind}"));
                return self.fleet.type_this_code(terminal, code);
            }
            (_, None) => return,
            (13, Some(license)) => vec![LicenseSuspended { license, by, reason }.into(), recall(license)],
            (14, Some(license)) => vec![LicenseResumed { license, by, reason }.into()],
            (15, Some(license)) => vec![LicensePaused { license, until: soon, by, reason }.into()],
            (16, Some(license)) => {
                vec![LicenseRenewed { license, expires: soon.plus_millis(20 * MINUTE), by, reason }.into()]
            }
            (17, Some(license)) => {
                let ends = if self.chance.happens(500) { soon } else { Timestamp::ZERO };
                vec![LicenseCancelled { license, ends, by, reason }.into()]
            }
            (18, Some(license)) => {
                let Plan { name, entitlements, .. } = self.any_plan();
                let starts = if self.chance.happens(300) { soon } else { Timestamp::ZERO };
                vec![PlanChanged { license, name, entitlements, starts, by, reason }.into()]
            }
            (19, Some(license)) => {
                vec![LicenseToppedUp { license, code: self.sell(false).1, by, reason }.into()]
            }
            (20, Some(license)) => {
                vec![LicenseConvertedToCode { license, code: self.new_code().1, by, reason }.into()]
            }
            (21, Some(license)) => {
                let codes = vec![events::ids::CodeDigest::from_bytes(*license.as_bytes())];
                vec![SaleVoided { codes, by, reason }.into()]
            }
            (22 | 23, Some(license)) => {
                vec![LicenseTransferred { license, from: device, to, by, reason }.into(), recall(license)]
            }
            (_, Some(license)) => {
                let Some(change) = view.and_then(|view| view.undoable) else { return };
                vec![LicenseChangeUndone { license, change, by, reason }.into()]
            }
        };
        self.steps.push(format!("{now} {terminal}: {:?}", events[0]));
        self.fleet.commit(&events);
    }

    fn note(&mut self, terminal: usize, what: &str) {
        self.steps.push(format!("{} {terminal}: {what}", self.fleet.now()));
        self.customers[terminal].since = self.fleet.now();
    }

    /// None if the terminal never had a license token.
    fn open_session(&mut self, terminal: usize) -> Option<Result<SessionGrant, Refusal>> {
        let (now, customer) = (self.fleet.now(), &mut self.customers[terminal]);
        customer.identity = self.fleet.identity(terminal, &self.app).cloned().or(customer.identity.take());
        let identity = customer.identity.as_ref()?;
        let nonce =
            self.authorizer.nonce(customer.access_token.as_deref(), self.chance.bytes(), now).unwrap();
        let request = SessionRequest {
            hardware_proof: None,
            app: self.app.clone(),
            nonce: HEXLOWER.encode(&nonce),
            token: identity.token.clone(),
            device_key: HEXLOWER.encode(identity.device_key.as_bytes()),
            at: now,
            proof: HEXLOWER.encode(identity.prove(&self.app, nonce, now).as_bytes()),
        };
        let (body, address) =
            (serde_json::to_vec(&request).unwrap(), Ipv4Addr::new(10, terminal as u8, 0, 1));
        let pending = self.authorizer.begin_session(&body, address.into(), now);
        let grant = pending.and_then(|pending| self.authorizer.finish_session(&pending, now));
        grant.iter().for_each(|grant| customer.access_token = Some(grant.access_token.clone()));
        Some(grant)
    }

    /// Returns the service reason on which all components agree.
    fn check(&mut self, terminal: usize, seed: u64) -> &'static str {
        let (session, detail) = (self.open_session(terminal), self.detail(terminal));
        let (service, socket) =
            (detail.summary.service.clone().unwrap(), self.fleet.screen(terminal).unwrap());
        let context = || {
            format!(
                "seed {seed}, terminal {terminal} at {}: {service:?}\n{socket:?}\n{}",
                self.fleet.now(),
                self.steps.join("\n")
            )
        };

        let plan = detail.license.as_ref().filter(|_| service.may_play).map(|license| &license.plan);
        let resumes_at = service.until.filter(|_| !service.may_play);
        assert_eq!(
            (socket.play, socket.reason, socket.action, socket.resumes_at),
            (service.may_play, service.reason, service.action, resumes_at),
            "{}",
            context()
        );
        assert_eq!(
            socket.plan.as_ref().zip(Some(&socket.entitlements)),
            plan.map(|plan| (&plan.name, &plan.entitlements)),
            "{}",
            context()
        );
        assert_eq!(socket.ask_code, service.action == Some(CustomerAction::EnterCode), "{}", context());
        assert!(
            socket.until.is_none_or(|lease| service.until.is_none_or(|end| lease <= end)),
            "{}",
            context()
        );

        match (session, plan) {
            (Some(Ok(grant)), Some(plan)) => assert_eq!(
                (&grant.plan, &grant.entitlements),
                (&plan.name, &plan.entitlements),
                "{}",
                context()
            ),
            (Some(Err(Refusal::Device(reason))), _) => {
                assert_eq!(Some(reason), service.reason, "{}", context())
            }
            (None | Some(Err(Refusal::LicenseTokenExpired)), None) => {}
            (other, _) => {
                panic!("the authorizer says {:?}: {}", other.map(|grant| grant.map(drop)), context())
            }
        }

        let (reason, now) = (service.reason.map_or(PLAYS, ServiceReason::as_str), self.fleet.now());
        let lines = self.fleet.projector().read(|fold| fold.story(&detail.summary.device));
        let story = DeviceHistory {
            summary: detail.summary.clone(),
            lines,
            explanation: None,
            cases: Vec::new(),
            ladders: Vec::new(),
        };
        let license =
            detail.summary.license.and_then(|id| self.fleet.projector().read(|f| f.license_details(&id)));
        let page = screen(&Forms::example(&Right::ALL, ""), &detail, license.as_ref(), &story, &[], now)
            .into_string();
        for shown in [&page, &first_cells(&detail.summary, now).into_string()] {
            assert!(shown.contains(&format!("data-service=\"{reason}\"")), "{shown}\n{}", context());
            assert_eq!(
                shown.contains("state legitimate\" data-service"),
                service.may_play,
                "{shown}\n{}",
                context()
            );
        }
        let next = page.split("id=\"next\"").nth(1).unwrap().split("</section>").next().unwrap();
        if let Some(action) = service.action {
            assert!(
                next.contains(&format!("data-action=\"{action}\"")) && next.contains("<button"),
                "{next}\n{}",
                context()
            );
        }
        reason
    }
}

#[test]
fn api_console_agent_and_authorizer_agree_after_one_heartbeat_interval() {
    let seeds = std::env::var("MUSTER_SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    let mut agreed = BTreeSet::new();
    for seed in 0..seeds {
        let mut model = Model::new(seed);
        for _ in 0..ROUNDS {
            for _ in 0..TERMINALS {
                let terminal = model.chance.index(TERMINALS);
                model.operate(terminal);
                (0..=model.chance.below(4)).for_each(|_| model.pass_second());
            }
            let mut unchecked: BTreeSet<_> = (0..TERMINALS).collect();
            while !unchecked.is_empty() {
                model.pass_second();
                let now = model.fleet.now();
                let is_due = |terminal: &usize| model.customers[*terminal].is_settled(now);
                for terminal in Vec::from_iter(unchecked.extract_if(.., is_due)) {
                    agreed.insert(model.check(terminal, seed));
                }
            }
        }
    }
    // A banned terminal receives no messages, and no operation changes hardware.
    let expected = [
        "cancelled",
        "expired",
        "no_license",
        "paused",
        PLAYS,
        "restricted",
        "revoked",
        "stolen",
        "suspended",
    ];
    assert_eq!(Vec::from_iter(agreed), expected);
}
