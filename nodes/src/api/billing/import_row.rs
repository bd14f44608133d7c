//! Makes a license follow the plan and the status of its imported row, unless staff or a shop have taken it over.

use super::commit::ListRow;
use crate::api::http::refusal::Refused;
use crate::api::writes::write::done;
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, End, HoldName, LedgerChange, PlanSelection};
use events::vocabulary::{Event, LedgerChanged, LicenseCreated, PlanSelected};
use projector::Projector;
use projector::names::same;
use projector::view::{LicenseDetails, LicenseOperation, PaymentView};

/// These reasons tell an import's changes from those of others.
const DISABLED: &str = "disabled in the imported file";
const OTHER_PLAN: &str = "the plan in the imported file";
/// A `suspension` cannot be placed on a license that has not started.
const HOLD: HoldName = HoldName::Unpaid;

pub(super) struct ImportRow<'a> {
    projector: &'a Projector,
    created: LicenseCreated,
    /// `None` if the row creates the license, or corrects an import that was undone.
    known: Option<LicenseDetails>,
    followers: Vec<Event>,
    notes: Vec<&'static str>,
    reverses_an_import: bool,
}

/// A row, and what it says about the age of its export.
pub(super) struct Planned {
    pub row: ListRow,
    /// It ends before the time that an earlier import gave.
    pub is_older: bool,
    /// It changes the plan or the hold of an existing license, and adds no time, so its export may be an old one.
    pub changes_terms: bool,
    /// An earlier import has changed that too.
    pub reverses_an_import: bool,
}

impl<'a> ImportRow<'a> {
    pub(super) fn new(projector: &'a Projector, created: LicenseCreated) -> Self {
        let known =
            projector.license_details(&created.license).filter(|it| !projector.is_first_import(&it.license));
        ImportRow {
            projector,
            created,
            known,
            followers: Vec::new(),
            notes: Vec::new(),
            reverses_an_import: false,
        }
    }

    pub(super) fn plan(mut self, actor: &Actor, enabled: Option<bool>) -> Result<Planned, Refused> {
        let imported =
            self.known.iter().flat_map(|it| &it.payments).filter(|it| is_import(it) && !it.refunded);
        let imported_until = imported.map(|it| it.until.map_or(End::Never, End::At)).max();
        let until = self.created.paid_until;
        self.follow_plan();
        match enabled {
            Some(false) => self.disable(actor),
            Some(true) => self.enable(actor)?,
            None => {}
        }
        let ImportRow { created, known, followers, notes, reverses_an_import, .. } = self;
        let changes_terms = known.is_some() && !followers.is_empty() && until <= imported_until;
        let note = (!notes.is_empty()).then(|| notes.join("; "));
        Ok(Planned {
            row: ListRow { license: created.license, event: created.into(), followers, note },
            is_older: until.is_some() && until < imported_until,
            changes_terms,
            reverses_an_import,
        })
    }

    fn follow_plan(&mut self) {
        let Some(known) = self.known.as_ref().filter(|it| !same(&it.plan, &self.created.plan)) else {
            return;
        };
        let mut choices =
            known.changes.iter().filter(|it| it.operation == Some(LicenseOperation::PlanChanged));
        let was_changed = choices.clone().next().is_some();
        let is_own = self.is_only_imported(known) && choices.all(|it| it.reason == OTHER_PLAN);
        let Some(plan) = self.projector.catalog().find(|it| is_own && same(&it.name, &self.created.plan))
        else {
            return;
        };
        let selection =
            PlanSelection::Plan { name: plan.name, entitlements: plan.entitlements, starts: None };
        let (license, by, reason) = (known.license, self.created.by.clone(), OTHER_PLAN.to_owned());
        self.followers.push(PlanSelected { license, selection, by, reason }.into());
        self.created.plan.clone_from(&known.plan);
        self.notes.push("the license changes to the line's plan");
        self.reverses_an_import |= was_changed;
    }

    fn disable(&mut self, actor: &Actor) {
        let is_held =
            |known: &LicenseDetails| known.holds.iter().any(|it| it.name == HOLD.as_str() && it.is_open());
        let holds = || self.known.iter().flat_map(|it| &it.changes).filter(|it| is_about_holds(it.operation));
        match &self.known {
            Some(known) if is_held(known) => {}
            Some(known) if !self.is_only_imported(known) || holds().any(|it| it.reason != DISABLED) => {
                self.created.paid_until = None;
                self.notes.push("disabled, so no time was added; it gets no hold, because staff or a shop have changed it");
            }
            _ => {
                self.reverses_an_import |= holds().next().is_some();
                let hold =
                    LedgerChange::PlaceHold { name: HOLD, reference: None, starts: None, until: End::Never };
                self.followers.push(self.change(actor, hold));
                self.notes.push("on hold, because the line is disabled");
            }
        }
    }

    fn enable(&mut self, actor: &Actor) -> Result<(), Refused> {
        let Some(known) = self.projector.license_details(&self.created.license) else { return Ok(()) };
        let open = Vec::from_iter(known.holds.iter().filter(|it| it.name == HOLD.as_str() && it.is_open()));
        if !open.is_empty() && open.iter().all(|it| it.reason.as_deref() == Some(DISABLED)) {
            let lift = self.change(actor, LedgerChange::LiftHold { name: Some(HOLD), reference: None });
            done(0, &self.projector.expected_outcome(&lift))?;
            let first_import =
                known.payments.first().map_or(Timestamp::ZERO, |it| it.recorded_at).max(known.created_at);
            self.reverses_an_import |= open.iter().any(|it| it.starts > first_import);
            self.followers.push(lift);
            self.notes.push("no longer on hold, because the line is active");
        }
        Ok(())
    }

    /// Whether the row is the license's own subscription, and nobody else has recorded a payment or a refund.
    fn is_only_imported(&self, known: &LicenseDetails) -> bool {
        let reference = &self.created.reference;
        (reference.is_empty() || known.reference.as_ref() == Some(reference))
            && known.payments.iter().all(|it| is_import(it) && !it.refunded)
    }

    fn change(&self, actor: &Actor, change: LedgerChange) -> Event {
        let (license, by, reason) = (self.created.license, self.created.by.clone(), DISABLED.to_owned());
        LedgerChanged { license, change, actor: actor.clone(), by, reason }.into()
    }
}

fn is_import(payment: &PaymentView) -> bool {
    payment.reference.as_ref().is_some_and(|it| it.starts_with("import-"))
}

fn is_about_holds(operation: Option<LicenseOperation>) -> bool {
    matches!(operation, Some(LicenseOperation::HoldPlaced | LicenseOperation::HoldLifted))
}
