//! The actions that a user can take on a license.

use super::act::Act;
use super::forms::{Fields, Forms, hidden};
use super::parts::with_days;
use crate::time_zone::zone;
use events::ids::{DeviceId, LicenseId};
use events::vocabulary::license::Plan;
use maud::{Html, html};
use nodes_api::{BatchQuery, endpoints};
use nodes_client::Api;
use ops_present::views::ledger::{has_ended, hold_text, is_in_grace};
use ops_present::views::sales::{entitlements_text, term_text};
use projector::view::{LicenseDetails, PlanView, UnusedCode};

/// The plan selector offers the plans of this many recent batches.
const BATCHES_READ: usize = 500;

pub(super) struct LicenseActs<'a> {
    pub(super) forms: &'a Forms<'a>,
    /// The forms return to this device's page, or else to the license's.
    pub(super) device: Option<DeviceId>,
    pub(super) license: LicenseId,
}

impl LicenseActs<'_> {
    /// The actions that apply to the license's state, most likely first.
    pub(super) fn all(&self, license: &LicenseDetails, plans: &[Plan]) -> Vec<Act> {
        if license.successor.is_some() {
            return Vec::new();
        }
        let term = &license.term;
        let runs = !has_ended(term);
        let is_unpaid = !runs || is_in_grace(term);
        let is_held = term.status == "on_hold" || license.holds.iter().any(|hold| hold.is_open());
        let acts = [
            is_held.then(|| self.resume(license)),
            license.device.is_none().then(|| self.assign()),
            term.cancels_at.map(|_| self.withdraw_cancellation(license)),
            (!runs).then(|| self.pay()),
            is_unpaid.then(|| self.extend()),
            Some(self.change_plan(plans)),
            (!term.endless).then(|| self.top_up()),
            runs.then(|| self.pause()),
            (runs && !term.endless).then(|| self.pay()),
            (!is_unpaid && !term.endless).then(|| self.extend()),
            (!term.endless).then(|| self.credit()),
            Some(self.temporary_add_on()),
            Some(self.add_ons(license)),
            Some(self.new_code()),
            Some(self.rename(
                "license/customer",
                "Change the customer",
                "customer",
                license.customer.as_deref(),
            )),
            Some(self.rename(
                "license/reference",
                "Change the reference",
                "reference",
                license.reference.as_deref(),
            )),
            license.device.map(|_| self.transfer()),
            license.device.map(|_| self.detach()),
            Some(self.hold()),
            (!term.endless && !term.cancels_at_period_end).then(|| self.cancel_at_period_end()),
            Some(self.cancel()),
        ];
        acts.into_iter().flatten().collect()
    }

    /// What lets a license play again after its end.
    pub(super) fn restart(&self, license: &LicenseDetails) -> Act {
        match self.device {
            Some(device) if license.successor.is_some() => move_here(self.forms, device),
            _ if license.term.status == "cancelled" => self.withdraw_cancellation(license),
            _ => self.pay(),
        }
    }

    fn pay(&self) -> Act {
        let effect =
            html! { "Adds a paid period, including both days. Credit, suspensions and a cancellation stay." };
        self.act("license-pay", "license/pay", "Record a payment", effect, |fields| html! {
            label.short { "Invoice number" input name="reference" value=(fields.value("reference", "")) required maxlength="64" autocomplete="off"; }
            (date(fields, "starts", "From (default: today)", false))
            (date(fields, "until", "Last paid day", true))
            (fields.reason())
        })
    }

    fn extend(&self) -> Act {
        let effect = html! { "For a customer who will pay later. Service runs until the end of this day, and the payment overlaps that time." };
        self.act(
            "license-extend",
            "license/extend",
            "Allow time to pay",
            effect,
            |fields| html! { (date(fields, "until", "Last day", true)) (fields.reason()) },
        )
    }

    fn credit(&self) -> Act {
        let effect = html! { "The days are used only while no invoice covers the license." };
        self.act("license-credit", "license/credit", "Add free days", effect, |fields| html! {
            label.short { "Days" input name="days" inputmode="numeric" value=(fields.value("days", "")) required; }
            (fields.reason())
        })
    }

    /// The code is not shown again in a form that was refused.
    fn top_up(&self) -> Act {
        let effect = html! { "Redeems any unused code, and adds its time as credit." };
        self.act("license-top-up", "license/top-up", "Top up with a code", effect, |fields| {
            html! {
                label { "Code" input name="code" required maxlength="64" autocomplete="off"; }
                (fields.reason())
            }
        })
    }

    pub(super) fn apply_code(&self, UnusedCode { code, plan, .. }: &UnusedCode) -> Act {
        let effect = html! { "Redeems the code and adds its time (" (term_text(plan)) ") to the license. Ask first whether the code is meant for another terminal." };
        self.act(
            "license-apply",
            "license/top-up",
            "Apply the code",
            effect,
            |fields| html! { (hidden("code_id", code)) (fields.reason()) },
        )
    }

    fn pause(&self) -> Act {
        let effect = html! { "Service resumes at the start of the selected day (" (zone()) "). No paid time is used meanwhile, and other pauses stay." };
        self.act("license-pause", "license/pause", "Pause", effect, |fields| {
            html! {
                (date(fields, "starts", "From (optional)", false))
                (date(fields, "until", "Resume on", true))
                (fields.reason())
            }
        })
    }

    fn hold(&self) -> Act {
        let effect =
            html! { "Service stops until someone lifts the suspension. A payment does not lift it." };
        risky(self.act("license-hold", "license/hold", "Suspend", effect, |fields| html! {
            label.short { "Cause" select name="name" { @for name in ["unpaid", "fraud"] { option value=(name) selected[fields.has("name", name)] { (name) } } } }
            (date(fields, "starts", "From (optional)", false))
            (fields.reason())
        }))
    }

    pub(super) fn resume(&self, license: &LicenseDetails) -> Act {
        let mut holds = Vec::from_iter(license.holds.iter().filter(|hold| hold.is_open()));
        let is_stopped = matches!(license.term.status.as_str(), "on_hold" | "paused");
        // Scheduled ones are lifted on the timeline.
        holds.retain(|hold| !is_stopped || hold.status == "active");
        let action = if holds.is_empty() { "license/resume" } else { "license/lift" };
        let effect = html! {
            @match holds[..] {
                [] => "Ends the suspension.",
                [hold] => { "Lifts the " (with_days(&hold_text(hold))) "." @if hold.name == "pause" { " The customer loses no paid time." } }
                _ => "Lifts only the one that you choose. Service resumes when none is active.",
            }
        };
        let name = if is_stopped { "Resume" } else { "Lift a suspension or pause" };
        self.act("license-resume", action, name, effect, |fields| html! {
            @match holds[..] {
                [] => {}
                [hold] => (hidden("hold", hold.index)),
                _ => label { "Lift" select name="hold" required { option value="" { "choose" } @for hold in &holds { option value=(hold.index) { (with_days(&hold_text(hold))) } } } },
            }
            (fields.reason())
        })
    }

    fn cancel_at_period_end(&self) -> Act {
        let effect = html! { "The customer uses all paid time, including later pauses and credit. No grace period follows." };
        self.act(
            "license-cancel-at-end",
            "license/cancel",
            "Cancel at the period end",
            effect,
            |fields| html! { (hidden("at_period_end", "yes")) (fields.reason()) },
        )
    }

    fn cancel(&self) -> Act {
        let effect = html! { "Service continues until the end of the selected day (" (zone()) "). Without a day, it stops now. The payments stay." };
        risky(self.act(
            "license-cancel",
            "license/cancel",
            "Cancel the license",
            effect,
            |fields| html! { (date(fields, "until", "Last day of service", false)) (fields.reason()) },
        ))
    }

    fn withdraw_cancellation(&self, license: &LicenseDetails) -> Act {
        // Withdrawing would not bring back the paid time of a voided order.
        if let Some(void) = license.cancellation.as_ref().filter(|it| it.repaid) {
            let effect =
                html! { "The license ended because its order was voided. This restores its paid time." };
            return self.act(
                "license-withdraw",
                "license/undo",
                "Undo the void",
                effect,
                |fields| html! { (hidden("change", void.index)) (fields.reason()) },
            );
        }
        let effect = html! { "The license runs until the end of its paid time." };
        self.act("license-withdraw", "license/withdraw", "Withdraw the cancellation", effect, |fields| {
            fields.reason()
        })
    }

    fn change_plan(&self, plans: &[Plan]) -> Act {
        let effect = html! { "The device receives the plan at its next heartbeat, unless you set a start date. The end date and the add-ons stay." };
        self.act("license-plan", "license/plan", "Change the plan", effect, |fields| html! {
            label.short { "New plan" input name="plan" list="plans" value=(fields.value("plan", "")) required maxlength="64" autocomplete="off"; }
            (plan_list(plans))
            (date(fields, "starts", "From (optional)", false))
            (fields.reason())
        })
    }

    fn add_ons(&self, license: &LicenseDetails) -> Act {
        let effect =
            html! { "Entitlements in addition to those of the plan. They stay when the plan changes." };
        self.act("license-add-ons", "license/add-ons", "Change the add-ons", effect, |fields| html! {
            label { "Add-ons" input name="add_ons" value=(fields.value("add_ons", &license.add_ons.join(", "))) placeholder="separated by commas" autocomplete="off"; }
            (fields.reason())
        })
    }

    fn temporary_add_on(&self) -> Act {
        let effect = html! { "The add-on ends by itself after this day. The plan and other add-ons stay." };
        self.act("license-add-on", "license/add-ons", "Give an add-on until a date", effect, |fields| html! {
            label.short { "Add-on" input name="add_ons" value=(fields.value("add_ons", "")) required autocomplete="off"; }
            (date(fields, "until", "Last day", true))
            (fields.reason())
        })
    }

    pub(super) fn new_code(&self) -> Act {
        let effect = html! { "Invalidates any earlier code. The next page shows the new code once. Whoever has the code owns the license, so check the proof of purchase first." };
        self.act("license-reissue", "license/code", "Send a new code", effect, |fields| {
            fields.reason_called("Proof of purchase that you checked")
        })
    }

    fn assign(&self) -> Act {
        let effect = html! { "The terminal starts to play without a code." };
        self.act(
            "license-assign",
            "license/assign",
            "Assign a device",
            effect,
            |fields| html! { (target(fields)) (fields.reason()) },
        )
    }

    pub(super) fn transfer(&self) -> Act {
        let effect = html! { "The other device receives the license. The present one loses service, unless you swap their licenses." };
        risky(self.act("license-transfer", "license/assign", "Move the license", effect, |fields| html! {
            (target(fields))
            label.short { "If it has a license" select name="swap" { option value="" { "change nothing" } option value="yes" { "swap them" } } }
            (fields.reason())
        }))
    }

    fn detach(&self) -> Act {
        let effect = html! { "For a terminal that was sold or returned. The customer keeps the license, and its paid time keeps running. Check the proof of purchase first." };
        risky(self.act("license-detach", "license/detach", "Detach the device", effect, |fields| html! {
            label { "The customer's next terminal" select name="next" { option value="code" { "gets a new code" } option value="none" { "is assigned later" } } }
            (fields.reason())
        }))
    }

    fn rename(
        &self,
        action: &'static str,
        name: &'static str,
        field: &'static str,
        value: Option<&str>,
    ) -> Act {
        let effect = html! { "You can search for the license by its " (field) "." };
        let fields = |fields: Fields| {
            html! {
                (fields.id())
                label { "New " (field) input name=(field) value=(fields.value(field, value.unwrap_or_default())) maxlength="64" placeholder="leave empty to delete"; }
            }
        };
        Act { right: endpoints::SET_CUSTOMER.right(), ..self.act(field, action, name, effect, fields) }
    }

    fn act(
        &self,
        id: &'static str,
        action: &'static str,
        name: &'static str,
        effect: Html,
        fields: impl FnOnce(Fields) -> Html,
    ) -> Act {
        let fields = html! {
            @if let Some(device) = self.device { (hidden("device", device)) }
            (hidden("license", self.license)) (hidden("title", name)) (fields(self.forms.fields(id)))
        };
        Act { id, action, name, right: endpoints::CHANGE_LICENSES.right(), is_risky: false, effect, fields }
    }
}

fn risky(act: Act) -> Act {
    Act { is_risky: true, ..act }
}

pub(super) fn date(fields: Fields, name: &str, label: &str, is_required: bool) -> Html {
    html! { label.short { (label) input type="date" name=(name) value=(fields.value(name, "")) required[is_required]; } }
}

fn target(fields: Fields) -> Html {
    html! { label { "To device" input name="to" value=(fields.value("to", "")) required placeholder="label or ID" autocomplete="off"; } }
}

/// For a device without a license, such as the replacement of a broken one.
pub(super) fn move_here(forms: &Forms, device: DeviceId) -> Act {
    let fields = forms.fields("license-fetch");
    Act {
        id: "license-fetch",
        action: "license-fetch",
        name: "Move the license",
        right: endpoints::ASSIGN_DEVICE.right(),
        is_risky: true,
        effect: html! { "This device receives the license, and the other device loses service." },
        fields: html! {
            (hidden("device", device))
            label { "License ID, or its device" input name="from" value=(fields.value("from", "")) required placeholder="label or ID" autocomplete="off"; }
            (fields.reason())
        },
    }
}

/// The plans of the catalog, and others that were sold recently.
pub(super) async fn sold_plans(api: &Api) -> Vec<Plan> {
    let query = BatchQuery { descending: Some(true), limit: Some(BATCHES_READ), ..Default::default() };
    let batches = api.get(endpoints::CODES.with(&query)).await.map(|page| page.batches).unwrap_or_default();
    let catalog = api.get(endpoints::LIST_PLANS).await.map(|catalog| catalog.plans).unwrap_or_default();
    let defined = catalog.into_iter().map(|PlanView { name, entitlements, lease_seconds, .. }| Plan {
        name,
        entitlements,
        term_seconds: 0,
        lease_seconds,
    });
    let sold = batches.into_iter().filter(|batch| batch.kind.is_sold()).map(|batch| batch.plan);
    let mut plans: Vec<_> = defined.chain(sold).collect();
    plans.sort_by(|one, other| one.name.cmp(&other.name));
    plans.dedup_by(|one, other| one.name == other.name);
    plans
}

pub(super) fn plan_list(plans: &[Plan]) -> Html {
    html! { datalist #plans { @for plan in plans { option value=(plan.name) { (entitlements_text(&plan.entitlements)) } } } }
}
