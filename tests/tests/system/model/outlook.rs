//! What a terminal will be served from now on if nobody does anything. A copy of the cluster lets the time pass, so
//! that a loss next year shows at the step that causes it.

use super::action::Action;
use super::customer::{Books, DAY, Dispute, MINUTE, NEVER};
use super::laws;
use super::license::License;
use super::office::Cluster as _;
use super::outcome::Outcome;
use super::world::World;
use events::time::Timestamp;
use ops_simulation::Backup;
use std::collections::BTreeSet;
use std::ops::Range;

const HOUR: u64 = 60 * MINUTE;

/// The entitlements that play, or `None` if the terminal is refused.
#[derive(Clone, Debug, PartialEq)]
pub struct Service(pub Option<BTreeSet<String>>);

impl Service {
    pub fn of(entitlements: Option<impl IntoIterator<Item = impl ToString>>) -> Self {
        Service(entitlements.map(|all| all.into_iter().map(|it| it.to_string()).collect()))
    }

    fn has(&self, entitlement: &str) -> bool {
        self.0.as_ref().is_some_and(|all| all.contains(entitlement))
    }

    pub fn includes(&self, part: &Service) -> bool {
        part.0.as_ref().is_none_or(|part| self.0.as_ref().is_some_and(|all| all.is_superset(part)))
    }
}

#[derive(Debug, PartialEq)]
pub struct Outlook(Vec<Span>);

#[derive(Debug, PartialEq)]
struct Span {
    time: Range<u64>,
    served: Service,
    /// Grace is not paid for, and time without a plan is paid only for what the license has from now until then.
    paid: Service,
}

impl Outlook {
    pub fn entitlements(&self) -> impl Iterator<Item = &String> {
        BTreeSet::from_iter(self.0.iter().flat_map(|span| &span.served.0).flatten()).into_iter()
    }

    /// Rounded down, because a step takes time itself.
    pub fn paid_hours(&self, entitlement: &str) -> u64 {
        self.millis(entitlement, |span| span.paid.has(entitlement)) / HOUR
    }

    pub fn served_hours(&self, entitlement: &str) -> u64 {
        self.millis(entitlement, |_| true).div_ceil(HOUR)
    }

    fn millis(&self, entitlement: &str, counts: impl Fn(&Span) -> bool) -> u64 {
        let plays = |span: &&Span| counts(span) && span.served.has(entitlement);
        let length =
            |span: &Span| if span.time.end == NEVER { NEVER } else { span.time.end - span.time.start };
        self.0.iter().filter(plays).map(length).sum::<u64>().min(NEVER)
    }
}

/// The cluster and the books at one moment.
pub struct Situation {
    cluster: Backup,
    books: Books,
}

impl World<'_> {
    pub fn situation(&self) -> Situation {
        Situation { cluster: self.cluster.fleet.back_up(), books: self.books.clone() }
    }

    /// Checks the laws for the customer's future, after a request.
    pub fn check_outlook(&mut self, before: Situation, action: Action, was_taken: bool) -> Outcome {
        let now = self.cluster.now();
        let terminal = self.books.customers[self.customer].terminal;
        // What happens next in an open dispute depends on the terminals, so only the present is checked.
        if self.books.devices[terminal].dispute == Dispute::Open {
            return Ok(());
        }
        let former = before.books.customers[self.customer].clone();
        let mut dates = BTreeSet::from([0, 1, 20, 200].map(|days| now + days * DAY));
        dates.extend(before.books.dates(former.terminal, now).chain(self.books.dates(terminal, now)));
        let times = times_between(&dates, now);

        let after = self.outlook(self.situation(), &times, true);
        for Span { time, served, .. } in &after.0 {
            let owed = Service::of(self.books.entitlements(terminal, sample(time)));
            laws::exactly_what_is_owed_plays(&owed, served, || {
                let days = (sample(time) - now) as f32 / DAY as f32;
                format!("in {days} days, terminal {terminal} is owed {owed:?}, and gets {served:?}")
            })?;
        }
        if !was_taken {
            return laws::a_refusal_changes_nothing(&self.outlook(before, &times, true), &after);
        }
        let has_set_dates = former.license.as_ref().is_some_and(|license| license.has_set_dates(now))
            || self.books.devices[terminal].restricted_until > now;
        let has_sports = former.license.as_ref().is_some_and(|license| license.has_sports_at(now));
        if laws::may_take(action)
            || laws::is_downgrade(action, has_sports)
            || laws::moves_paid_time(action) && has_set_dates
        {
            return Ok(());
        }
        let license = self.books.license_on(terminal);
        let inherits =
            !(matches!(action, Action::Pay { .. }) && license.is_some_and(License::has_enclosed_plan));
        let without_pauses = former.license.filter(|_| laws::moves_paid_time(action));
        let without_pauses = without_pauses.map(|license| without_pauses_from(now, license, &before.books));
        let before = self.outlook(before, &times, inherits);
        laws::asking_for_more_never_gives_less(&before, without_pauses.as_ref(), &after)
    }

    /// Unless it `inherits`, time without a plan is paid only for the smaller plan.
    fn outlook(
        &self,
        Situation { mut cluster, books }: Situation,
        times: &[Range<u64>],
        inherits: bool,
    ) -> Outlook {
        let terminal = books.customers[self.customer].terminal;
        let device = self.cluster.fleet.device(terminal);
        let mut lasting: Option<BTreeSet<&str>> = None;
        let span = |time: &Range<u64>| {
            let at = sample(time);
            let state = cluster.advance_to(Timestamp::from_millis(at));
            // This is the device's entry in the authorizer's feed.
            let device = state.slot_of(&device).and_then(|slot| state.device(slot)).unwrap();
            let entry = device.authorization();
            let plan = entry.license.filter(|_| entry.refusal.is_none());
            let paid = books.license_on(terminal).and_then(|license| {
                let named = books.entitlements_of(license, at);
                let lasting = lasting.get_or_insert_with(|| named.clone());
                lasting.retain(|it| named.contains(it) && (inherits || *it != "sports"));
                (license.paid_until(at) > at)
                    .then(|| if license.names_plan_at(at) { named } else { lasting.clone() })
            });
            Span {
                time: time.clone(),
                served: Service::of(plan.map(|(_, plan)| &plan.entitlements)),
                paid: Service::of(paid),
            }
        };
        Outlook(times.iter().map(span).collect())
    }
}

/// All paid time of a license, if its pauses ended now.
fn without_pauses_from(now: u64, mut license: License, books: &Books) -> Outlook {
    license.lift(now, |hold| hold.name == "pause");
    let dates = BTreeSet::from_iter(license.dates(now).into_iter().chain([now]));
    let span = |time: Range<u64>| {
        let at = sample(&time);
        let paid = Service::of((license.paid_until(at) > at).then(|| books.entitlements_of(&license, at)));
        Span { time, served: paid.clone(), paid }
    };
    Outlook(times_between(&dates, now).into_iter().map(span).collect())
}

fn times_between(dates: &BTreeSet<u64>, now: u64) -> Vec<Range<u64>> {
    let dates = Vec::from_iter(dates.range(now..NEVER).copied().chain([NEVER]));
    let times = dates.windows(2).map(|pair| pair[0]..pair[1]);
    times.filter(|time| time.end - time.start > MINUTE).collect()
}

/// A moment that is clear of both ends.
fn sample(time: &Range<u64>) -> u64 {
    time.start + ((time.end - time.start) / 2).min(HOUR)
}
