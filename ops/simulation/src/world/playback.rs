//! Terminals play while they are on and have a license token. The authorizer is simulated: its reports list the real
//! tokens and addresses, and the real projector selects the anomalies among them.

use super::days::EVENING;
use super::{Event, World};
use crate::clock::{SECOND, at};
use events::ids::AddressDigest;
use events::license::token::{Claims, unverified_claims};
use events::limits::USAGE_ENTRIES_MAX;
use events::vocabulary::authorizer::{UsageEntry, UsageKind};
use events::vocabulary::{ServiceAddressesSeen, UsageReported};
use projector::view::{SessionSeen, SessionSurvey};

const WINDOW_SECONDS: u32 = 30;
/// A player presents its license token again after this time.
const RENEWS_SECONDS: u32 = 240;
/// One terminal in this many plays over IPv6, and sends its heartbeats over IPv4.
const DUAL_STACK_ONE_IN: usize = 4;
/// Sessions per thousand that exceed a limit as they start, with the amount and the number of windows.
const BURSTS: [(u64, UsageKind, u32, u32); 2] = [
    // The viewer zaps through the channels.
    (20, UsageKind::RateLimited, 100, 3),
    // The player crashes, and its old sessions have not timed out.
    (5, UsageKind::TooManySessions, 4, 1),
];

#[derive(Clone, Default)]
pub(super) struct Player {
    pub played_seconds: u64,
    session: Option<Session>,
}

#[derive(Clone)]
struct Session {
    boot: u32,
    age_seconds: u32,
    lease: u32,
    burst: Option<(u64, UsageKind, u32, u32)>,
}

impl World<'_> {
    pub(super) fn plan_playback(&mut self) {
        let window = u64::from(WINDOW_SECONDS) * SECOND;
        (1..=EVENING / window).for_each(|number| self.plan(number * window, Event::ReportUsage));
    }

    pub(super) fn report_usage(&mut self) {
        let mut entries = Vec::new();
        let sessions = Vec::from_iter(
            (0..self.terminals.len()).filter_map(|terminal| self.play(terminal, &mut entries)),
        );
        let mut survey = SessionSurvey::default();
        let silent_regions = self.cluster.read(|state| {
            state.survey(&mut survey, &sessions, WINDOW_SECONDS);
            state.silent_regions()
        });
        let addresses = survey.addresses();
        entries.extend(survey.entries(&silent_regions));
        let reports = entries.chunks(USAGE_ENTRIES_MAX).map(|entries| {
            UsageReported { window_seconds: WINDOW_SECONDS, entries: entries.to_vec(), overflow: 0 }.into()
        });
        let addresses = addresses
            .chunks(USAGE_ENTRIES_MAX)
            .map(|entries| ServiceAddressesSeen { entries: entries.to_vec() }.into());
        self.cluster.commit(&Vec::from_iter(reports.chain(addresses)));
        self.watch();
    }

    /// Plays for one window, also while a firewall blocks NATS.
    fn play(&mut self, terminal: usize, violations: &mut Vec<UsageEntry>) -> Option<SessionSeen> {
        let now = self.now();
        let one = &self.terminals[terminal];
        let player = &mut self.players[terminal];
        let running = player.session.take().filter(|session| session.boot == one.boots());
        let token = one.machine()?.stored_token()?;
        let mut session = running.unwrap_or_else(|| Session {
            boot: one.boots(),
            age_seconds: 0,
            lease: 0,
            burst: BURSTS.into_iter().find(|(rate, ..)| self.chance.happens(*rate)),
        });
        let age_seconds = session.age_seconds;
        if age_seconds.is_multiple_of(RENEWS_SECONDS) {
            let is_valid = |claims: &Claims| claims.expires > at(now);
            session.lease = unverified_claims(token).filter(is_valid)?.lease_counter.try_into().ok()?;
        }
        let mut network = one.place.network;
        network[6] = u8::from(terminal.is_multiple_of(DUAL_STACK_ONE_IN));
        let address = AddressDigest::from_bytes(network);
        let lease = session.lease;
        if let Some((_, kind, amount, _)) =
            session.burst.filter(|(.., windows)| age_seconds < windows * WINDOW_SECONDS)
        {
            violations.push(UsageEntry {
                device: one.device,
                kind,
                amount,
                lease,
                address,
                elsewhere: false,
            });
        }
        player.session = Some(Session { age_seconds: age_seconds + WINDOW_SECONDS, ..session });
        player.played_seconds += u64::from(WINDOW_SECONDS);
        Some(SessionSeen {
            device: one.device,
            address,
            lease,
            age_seconds,
            renewed_seconds_ago: age_seconds % RENEWS_SECONDS,
            refused: false,
            is_proved: true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::World;
    use crate::clock::DAY;
    use crate::fleet::{Fleet, Size};
    use crate::life::Life;
    use crate::rules::Rules;
    use projector::rule::RuleSet;
    use std::sync::atomic::AtomicBool;

    /// A small fleet rarely has such a firewall by chance.
    #[test]
    fn playing_behind_a_firewall_reaches_the_rules() {
        let rule = "[scenario.firewall]\nstatus = \"stable\"\non = \"service_without_heartbeats\"\n\
                    group_by = \"device\"\ncapacity = 0\nleak_every = \"30d\"\n";
        let rules = Rules { rules: RuleSet::read_adopted(rule).unwrap(), policies: None };
        let fleet = Fleet::new(Size { terminals: 200, new: 20 });
        let mut world = World::new(&fleet.base, &fleet.start, 1);
        let until = world.now() + 2 * DAY;
        for home in (0..world.terminals.len()).filter(|at| fleet.base.lives[*at] == Life::Home).take(5) {
            world.terminals[home].blocked_until = until;
        }
        let outcome = world.live(&rules, &AtomicBool::new(false)).unwrap();
        assert!(outcome.rules["firewall"].lives.contains_key(&Life::Home));
    }
}
