//! Checks who plays, what everyone is told, and the snapshots.

use super::action::{CUSTOMERS, REGULARS};
use super::office::Cluster as _;
use super::promise::{Outcome, Promise};
use super::world::World;
use authorizer::decision::{Refusal, SessionGrant};
use nodes_api::DeviceDetail;
use projector::Projector;
use projector::view::{CustomerAction, PLAYS, Service, ServiceReason};
use std::collections::BTreeSet;

/// The heartbeat interval, plus the simulation's one-second delivery step.
const FOLLOWS_WITHIN_SECONDS: u64 = 61;

impl World<'_> {
    /// Only a few of the customers of bulk actions are checked, unless `is_thorough`.
    pub fn watch(&mut self, is_thorough: bool) -> Outcome {
        let is_watched = |at: &usize| is_thorough || !(REGULARS + 1..CUSTOMERS - 1).contains(at);
        self.settle(&Vec::from_iter(self.cluster.terminals.keys().copied().filter(is_watched)))?;
        // A terminal that its customer gave away is switched off, but its player keeps trying.
        for (terminal, _) in self.cluster.terminals.iter().filter(|(_, it)| it.copy_of.is_none()) {
            if *terminal < self.books.spares.start
                && self.books.customers.iter().all(|it| it.terminal != *terminal)
            {
                self.cluster.fleet.cut_power(*terminal);
            }
        }
        self.check_snapshot()
    }

    /// Gives these terminals one heartbeat interval, or as long as the faults take to heal.
    pub fn settle(&mut self, terminals: &[usize]) -> Outcome {
        let mut unchecked = terminals;
        loop {
            let since = self.cluster.now();
            self.cluster.pass(FOLLOWS_WITHIN_SECONDS);
            let now = self.cluster.now();
            let result = unchecked.iter().try_for_each(|terminal| {
                self.check_terminal(*terminal).map(|()| unchecked = &unchecked[1..])
            });
            if result.is_err()
                && self.cluster.terminals[&unchecked[0]].may_need_code
                && self.type_code_if_asked(unchecked[0])
            {
                continue;
            }
            // A license token counts whole seconds, so it expires up to a second before its license.
            if result.is_ok()
                || now >= self.cluster.heals_by
                    && !self.books.changes_within(unchecked[0], since + 1..now + 2_000)
            {
                return result;
            }
            self.type_code_if_asked(unchecked[0]);
        }
    }

    /// After a reset or a restore, an owner who has won against a clone enters the code if the terminal asks for it.
    /// A terminal without service asks only when service resumes.
    pub fn prove_ownership(&mut self, terminal: usize) {
        if self.books.devices[terminal].has_proven_owner {
            self.type_code_if_asked(terminal);
            self.cluster.terminal(terminal).may_need_code =
                self.books.entitlements(terminal, self.cluster.now()).is_none();
        }
    }

    /// Returns whether the customer typed it.
    fn type_code_if_asked(&mut self, terminal: usize) -> bool {
        let code = self.books.license_on(terminal).and_then(|license| license.code.clone());
        let is_asked = self.cluster.fleet.screen(terminal).is_some_and(|screen| screen.ask_code);
        let is_owed = self.books.entitlements(terminal, self.cluster.now()).is_some();
        let Some(code) = code.filter(|_| is_asked && is_owed) else { return false };
        self.cluster.terminal(terminal).may_need_code = false;
        self.type_code(terminal, &code);
        true
    }

    fn check_terminal(&mut self, terminal: usize) -> Outcome {
        let now = self.cluster.now();
        if self.books.entitlements(terminal, now).is_none()
            && now < self.cluster.terminals[&terminal].keeps_token_until
        {
            return Ok(());
        }
        let session = self.cluster.open_session(terminal);
        let request = self.cluster.request(terminal, terminal);
        let grant = session.as_ref().and_then(|session| session.as_ref().ok());
        let served = grant.map(|grant| BTreeSet::from_iter(grant.entitlements.iter().map(String::as_str)));
        let owed = self.books.entitlements(terminal, now);
        let screen = self.cluster.fleet.screen(terminal);
        let detail = self.get(&self.device_path(terminal, ""));
        if screen.as_ref().is_some_and(|screen| !screen.play) {
            self.cluster.fleet.want_license(terminal);
        }
        let evidence = || {
            let refusal = session.as_ref().and_then(|session| session.as_ref().err());
            format!(
                "terminal {terminal} is owed {owed:?}, and gets {served:?} (session refusal: {refusal:?}, request: {request:?})\n{screen:?}\n{}",
                detail["explanation"]["sentence"]
            )
        };
        let includes = |all: &Option<BTreeSet<&str>>, part: &Option<BTreeSet<&str>>| {
            part.as_ref().is_none_or(|part| all.as_ref().is_some_and(|all| all.is_superset(part)))
        };
        Promise::CustomerPlays
            .check(includes(&served, &owed) && (owed.is_none() || request.is_ok()), evidence)?;
        Promise::NobodyElsePlays
            .check(includes(&owed, &served) && (owed.is_some() || request.is_err()), evidence)?;
        if owed.is_some() {
            self.cluster.terminal(terminal).may_need_code = false;
        }
        if self.cluster.terminals[&terminal].copy_of.is_some() {
            return Ok(());
        }
        self.check_agreement(terminal, &serde_json::from_value(detail).unwrap(), session)
    }

    fn check_agreement(
        &mut self,
        terminal: usize,
        detail: &DeviceDetail,
        session: Option<Result<SessionGrant, Refusal>>,
    ) -> Outcome {
        let Some(screen) = self.cluster.fleet.screen(terminal) else { return Ok(()) };
        let service = detail.summary.service.as_ref().unwrap();
        let plan = detail
            .license
            .as_ref()
            .filter(|_| service.may_play)
            .map(|it| (&it.plan.name, &it.plan.entitlements));
        let resumes_at = service.until.filter(|_| !service.may_play);
        let screen_agrees = (screen.play, screen.reason, screen.action, screen.resumes_at)
            == (service.may_play, service.reason, service.action, resumes_at)
            && screen.plan.as_ref().zip(Some(&screen.entitlements)) == plan
            && screen.ask_code == (service.action == Some(CustomerAction::EnterCode))
            && screen.until.zip(service.until).is_none_or(|(lease, end)| lease <= end);
        Promise::AllAgree
            .check(screen_agrees, || format!("terminal {terminal}: {service:?} with {plan:?}\n{screen:?}"))?;
        let authorizer_agrees = match &session {
            Some(Ok(grant)) => plan == Some((&grant.plan, &grant.entitlements)),
            Some(Err(Refusal::Device(reason))) => service.reason == Some(*reason),
            None | Some(Err(Refusal::LicenseTokenExpired)) => plan.is_none(),
            Some(Err(_)) => false,
        };
        Promise::AllAgree.check(authorizer_agrees, || {
            format!(
                "terminal {terminal}: {service:?}; the authorizer says {:?}",
                session.map(|it| it.map(|grant| grant.plan))
            )
        })?;

        Ok(())
    }

    pub fn check_console(&mut self) -> Outcome {
        let terminal = self.terminal();
        self.watch(false)?;
        let service: Service =
            serde_json::from_value(self.get(&self.device_path(terminal, ""))["summary"]["service"].take())
                .unwrap();
        let reason = service.reason.map_or(PLAYS, ServiceReason::as_str);
        let device = self.cluster.fleet.device(terminal);
        let list =
            service.reason.map_or("/device?may_play=true".to_owned(), |_| format!("/device?reason={reason}"));
        let pages = self.cluster.console_pages(&[format!("/device/{device}"), list]);
        for page in &pages {
            let agrees = page.contains(&format!("data-service=\"{reason}\""))
                && page.contains("state legitimate\" data-service") == service.may_play;
            Promise::AllAgree.check(agrees, || format!("the console does not show {service:?}:\n{page}"))?;
        }
        let next = pages[0].split("id=\"next\"").nth(1).unwrap().split("</section>").next().unwrap();
        let offers = |action| next.contains(&format!("data-action=\"{action}\"")) && next.contains("<button");
        Promise::AllAgree.check(service.action.is_none_or(offers), || {
            format!("the console offers no step for {service:?}:\n{next}")
        })?;
        self.cluster.rig.seen.insert(reason.to_owned());
        Ok(())
    }

    fn check_snapshot(&self) -> Outcome {
        let mut state = self.cluster.fleet.projector().read(Projector::clone);
        let snapshot = state.to_snapshot();
        let loaded = Projector::from_snapshot(&snapshot).map(|mut loaded| loaded.digest());
        Promise::SoundHistory.check(loaded.as_ref().ok() == Some(&state.digest()), || {
            format!("the snapshot loads as {loaded:?}")
        })?;
        let invariants = projector::invariants::check(&state);
        Promise::SoundHistory.check(invariants.is_ok(), || format!("{invariants:?}"))?;
        let text = String::from_utf8_lossy(&snapshot);
        let kept =
            self.books.customers[..REGULARS].iter().filter_map(|it| it.license.as_ref()?.name.as_ref());
        let wrong = Vec::from_iter(
            self.books
                .erased
                .iter()
                .filter(|name| text.contains(*name))
                .chain(kept.filter(|name| !text.contains(*name))),
        );
        Promise::SoundHistory.check(wrong.is_empty(), || {
            format!("erased names are in the snapshot, or others are not: {wrong:?}")
        })
    }
}
