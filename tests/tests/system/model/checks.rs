//! Checks who plays, what everyone is told, and the snapshots.

use super::action::{CUSTOMERS, REGULARS};
use super::customer::Dispute;
use super::laws::{self, Law};
use super::office::Cluster as _;
use super::outcome::Outcome;
use super::outlook;
use super::world::World;
use authorizer::decision::{Refusal, SessionGrant};
use nodes_api::DeviceDetail;
use projector::Projector;
use projector::view::{CustomerAction, PLAYS, Service, ServiceReason};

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
        self.check_snapshot()?;
        self.check_erased_text()
    }

    /// Gives these terminals one heartbeat interval, or as long as the faults take to heal.
    pub fn settle(&mut self, terminals: &[usize]) -> Outcome {
        let mut unchecked = terminals;
        let mut have_typed = Vec::new();
        loop {
            let since = self.cluster.now();
            self.cluster.pass(FOLLOWS_WITHIN_SECONDS);
            let typed_before = have_typed.len();
            for terminal in unchecked {
                if !have_typed.contains(terminal) && self.answer_prompt(*terminal)? {
                    have_typed.push(*terminal);
                }
            }
            if have_typed.len() > typed_before {
                continue;
            }
            let now = self.cluster.now();
            let result = unchecked.iter().try_for_each(|terminal| {
                self.check_terminal(*terminal).map(|()| unchecked = &unchecked[1..])
            });
            let Some(&failed) = unchecked.first() else { return result };
            // A license token counts whole seconds, so it expires up to a second before its license.
            let has_changed =
                self.books.dates(failed, since).any(|date| (since + 1..now + 2_000).contains(&date));
            if now >= self.cluster.heals_by && !has_changed {
                return self.check_owner(failed, result);
            }
        }
    }

    /// A paying customer whose screen asks for the code enters it, if the prompt is lawful. Returns whether that happened.
    pub fn answer_prompt(&mut self, terminal: usize) -> Outcome<bool> {
        let now = self.cluster.now();
        let screen = self.cluster.fleet.screen(terminal).filter(|screen| screen.ask_code);
        if screen.is_none() || self.books.entitlements(terminal, now).is_none() {
            return Ok(false);
        }
        let license = self.books.license_on(terminal).unwrap().clone();
        let known = &self.cluster.terminals[&terminal];
        let is_activated = known.activated_with == Some(license.id);
        let result = laws::a_code_is_needed(is_activated, now < known.disputed_until, || {
            format!("terminal {terminal} asks for a code\n{screen:?}")
        });
        let was_disputed = known.disputed_until > 0;
        if !was_disputed || self.books.protects_owners() {
            result?;
        }
        let is_restricted = screen.as_ref().is_some_and(|it| it.reason == Some(ServiceReason::Restricted));
        let is_harmed = is_restricted && self.is_undecided(terminal) && !self.may_lose_to_copy(terminal);
        Law::CopiesHarmNoOwner
            .check(!is_harmed, || format!("terminal {terminal} waits for its code\n{screen:?}"))?;
        // Without a dispute, an assigned license must reach the terminal by itself.
        Ok(license.code.filter(|_| was_disputed).map(|code| self.type_code(terminal, &code)).is_some())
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
        let served = outlook::Service::of(grant.map(|grant| &grant.entitlements));
        let owed = outlook::Service::of(self.books.entitlements(terminal, now));
        let permitted = outlook::Service::of(self.books.permitted(terminal, now));
        let screen = self.cluster.fleet.screen(terminal);
        let detail = self.get(&self.device_path(terminal, ""));
        let owner = self.cluster.terminals[&terminal].copy_of.unwrap_or(terminal);
        self.check_locations(owner, &detail["explanation"]["holders"])?;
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
        let original = self.cluster.terminals[&terminal].copy_of;
        let is_undecided = self.books.devices[original.unwrap_or(terminal)].dispute == Dispute::Open;
        if let Some(original) = original.filter(|_| is_undecided) {
            let of_device = outlook::Service::of(self.books.permitted(original, now));
            return Law::NothingElsePlays.check(of_device.includes(&served), evidence);
        }
        laws::what_is_owed_plays(&owed, &permitted, &served, evidence)?;
        Law::PaidServiceStays.check(owed.0.is_none() || request.is_ok(), evidence)?;
        Law::NothingElsePlays.check(owed.0.is_some() || request.is_err(), evidence)?;
        if owed.0.is_some() && screen.is_some_and(|screen| screen.play && !screen.ask_code) {
            self.books.devices[terminal].has_played = true;
            self.cluster.terminal(terminal).activated_with =
                self.books.license_on(terminal).map(|it| it.id.clone());
        }
        // The API describes one terminal of a device, which can be either until the dispute is decided.
        if original.is_some() || is_undecided {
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
        Law::AllAgree
            .check(screen_agrees, || format!("terminal {terminal}: {service:?} with {plan:?}\n{screen:?}"))?;
        let authorizer_agrees = match &session {
            Some(Ok(grant)) => plan == Some((&grant.plan, &grant.entitlements)),
            Some(Err(Refusal::Device(reason))) => service.reason == Some(*reason),
            None | Some(Err(Refusal::LicenseTokenExpired)) => plan.is_none(),
            Some(Err(_)) => false,
        };
        Law::AllAgree.check(authorizer_agrees, || {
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
            Law::AllAgree.check(agrees, || format!("the console does not show {service:?}:\n{page}"))?;
        }
        let next = pages[0].split("id=\"next\"").nth(1).unwrap().split("</section>").next().unwrap();
        let offers = |action| next.contains(&format!("data-action=\"{action}\"")) && next.contains("<button");
        Law::AllAgree.check(service.action.is_none_or(offers), || {
            format!("the console offers no step for {service:?}:\n{next}")
        })?;
        self.cluster.rig.seen.insert(reason.to_owned());
        Ok(())
    }

    fn check_snapshot(&self) -> Outcome {
        let mut state = self.cluster.fleet.projector().read(Projector::clone);
        let snapshot = state.to_snapshot();
        let loaded = Projector::from_snapshot(&snapshot).map(|mut loaded| loaded.digest());
        Law::SoundHistory.check(loaded.as_ref().ok() == Some(&state.digest()), || {
            format!("the snapshot loads as {loaded:?}")
        })?;
        let invariants = projector::invariants::check(&state);
        Law::SoundHistory.check(invariants.is_ok(), || format!("{invariants:?}"))?;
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
        Law::SoundHistory.check(wrong.is_empty(), || {
            format!("erased names are in the snapshot, or others are not: {wrong:?}")
        })
    }
}
