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
    /// Grace and a bridged gap after credit are not paid for.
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

        let after = self.outlook(self.situation(), &times, false);
        for Span { time, served, .. } in &after.0 {
            let owed = Service::of(self.books.entitlements(terminal, sample(time)));
            let permitted = Service::of(self.books.permitted(terminal, sample(time)));
            laws::what_is_owed_plays(&owed, &permitted, served, || {
                let days = (sample(time) - now) as f32 / DAY as f32;
                format!("in {days} days, terminal {terminal} is owed {owed:?}, and gets {served:?}")
            })?;
        }
        if !was_taken {
            return laws::a_refusal_changes_nothing(&self.outlook(before, &times, false), &after);
        }
        let has_set_dates = former.license.as_ref().is_some_and(|license| license.has_set_dates(now))
            || self.books.devices[terminal].restricted_until > now;
        if laws::may_take(action) || laws::moves_paid_time(action) && has_set_dates {
            return Ok(());
        }
        let is_mixed = self.books.license_on(terminal).is_some_and(|license| license.is_mixed);
        let without_pauses = former.license.filter(|_| laws::moves_paid_time(action));
        let without_pauses = without_pauses.map(|license| without_pauses_from(now, license, &before.books));
        let before = self.outlook(before, &times, is_mixed);
        laws::asking_for_more_never_gives_less(&before, without_pauses.as_ref(), &after)
    }

    /// If the license `is_mixed` now, its time counts as paid only for what both plans have.
    fn outlook(
        &self,
        Situation { mut cluster, books }: Situation,
        times: &[Range<u64>],
        is_mixed: bool,
    ) -> Outlook {
        let terminal = books.customers[self.customer].terminal;
        let device = self.cluster.fleet.device(terminal);
        let span = |time: &Range<u64>| {
            let at = sample(time);
            let state = cluster.advance_to(Timestamp::from_millis(at));
            // This is the device's entry in the authorizer's feed.
            let device = state.slot_of(&device).and_then(|slot| state.device(slot)).unwrap();
            let entry = device.authorization();
            let plan = entry.license.filter(|_| entry.refusal.is_none());
            let license = books.license_on(terminal).filter(|license| license.is_bought_at(at));
            let paid = license.map(|it| {
                books.entitlements_of(&License { is_mixed: is_mixed || it.is_mixed, ..it.clone() }, at)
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
        let paid = Service::of(license.is_bought_at(at).then(|| books.entitlements_of(&license, at)));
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
