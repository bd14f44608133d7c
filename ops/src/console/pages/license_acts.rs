//! The actions that a user can take on a device's license.

use super::act::Act;
use super::forms::{Forms, hidden};
use super::parts::{time, with_times};
use control::views::sales::{entitlements_text, term_text};
use events::ids::{DeviceId, LicenseId};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use maud::{Markup, html};
use nodes_api::CodePage;
use nodes_api::roles::Right;
use nodes_client::Api;
use projector::view::{CodeKind, LicenseState, LicenseView, UnusedCode};

/// The plan selector offers the plans of this many recent batches.
const BATCHES_READ: usize = 500;

/// Builds the actions for the license of one device.
pub(super) struct LicenseActs<'a> {
    pub(super) forms: &'a Forms<'a>,
    pub(super) device: DeviceId,
    pub(super) license: LicenseId,
}

impl LicenseActs<'_> {
    /// The actions that apply to the license's state, most commonly requested first.
    pub(super) fn all(&self, license: &LicenseView, plans: &[Plan]) -> Vec<Act> {
        let (runs, has_end) = (license.state != LicenseState::Expired, license.expires != Timestamp::ZERO);
        let is_suspended = license.state == LicenseState::Suspended && license.paused_until.is_none();
        let acts = [
            (license.state == LicenseState::Suspended).then(|| self.resume(license)),
            runs.then(|| self.change_plan(plans)),
            has_end.then(|| self.top_up()),
            (runs && !is_suspended && license.cancellation.is_none()).then(|| self.pause()),
            runs.then(|| self.new_code()),
            runs.then(|| self.transfer()),
            Some(self.renew(license)),
            runs.then(|| self.cancel()),
            (runs || license.paid_until().is_some()).then(|| self.end_now(runs)),
            (runs && !is_suspended).then(|| self.suspend()),
            self.undo(license),
            Some(self.reference(license)),
        ];
        acts.into_iter().flatten().collect()
    }

    fn change_plan(&self, plans: &[Plan]) -> Act {
        let fields = self.forms.fields("license-plan");
        let fields = html! {
            label.short { "New plan" input name="plan" list="plans" value=(fields.value("plan", "")) required maxlength="64" autocomplete="off"; }
            (plan_list(plans))
            label { "Entitlements" input name="entitlements" value=(fields.value("entitlements", "")) placeholder="default: the plan's entitlements" autocomplete="off"; }
            label.short { "Start date (optional)" input type="date" name="starts" value=(fields.value("starts", "")); }
            (fields.reason())
        };
        let effect = html! { "The device receives the plan at its next heartbeat, unless you set a start date. The license expiry does not change." };
        self.act("license-plan", "Change the plan", effect, &fields)
    }

    /// The code is not shown again in a form that was refused.
    fn top_up(&self) -> Act {
        let fields = html! {
            label { "Code" input name="code" required maxlength="64" autocomplete="off"; }
            (self.forms.fields("license-top-up").reason())
        };
        let effect = html! { "Redeems any unused code and adds its time to this license." };
        self.act("license-top-up", "Top up with a code", effect, &fields)
    }

    pub(super) fn apply_code(&self, UnusedCode { code, plan, .. }: &UnusedCode) -> Act {
        let fields = html! { (hidden("code_id", code)) (self.forms.fields("license-apply").reason()) };
        let effect = html! { "Redeems the code and adds its time (" (term_text(plan)) ") to the license. Ask first whether the code is meant for another terminal." };
        Act { action: "license-top-up", ..self.act("license-apply", "Apply the code", effect, &fields) }
    }

    fn pause(&self) -> Act {
        let effect = html! { "Service stops now and resumes automatically at the start of the selected day (UTC). The license is extended by the length of the pause." };
        self.act("license-pause", "Pause", effect, &self.day("license-pause", "Resume on"))
    }

    fn end_now(&self, runs: bool) -> Act {
        let fields = self.forms.fields("license-end");
        let fields = html! {
            @if runs {
                label { "Remaining paid time"
                    select name="rest" {
                        option value="code" { "becomes a new code" }
                        option value="none" selected[fields.has("rest", "none")] { "is not converted" }
                    }
                }
            } @else { (hidden("rest", "code")) }
            (fields.reason())
        };
        let effect = html! {
            @if runs { "Service stops at the next heartbeat, and the next owner of the device can enter another code. " }
            "The next page shows the new code once. It has monetary value, so check the proof of purchase first."
        };
        let name = if runs { "End the license now" } else { "Convert the paid time to a code" };
        Act { is_risky: true, ..self.act("license-end", name, effect, &fields) }
    }

    fn undo(&self, license: &LicenseView) -> Option<Act> {
        let change = license.moves.iter().find(|done| Some(done.index) == license.undoable)?;
        let fields = html! { (hidden("change", change.index)) (self.forms.fields("license-undo").reason()) };
        let effect = html! { "Reverts: " strong { (with_times(&change.summary())) } ", by " bdi { (change.by) } " at " (time(change.stamp)) "." };
        Some(self.act("license-undo", "Undo the last change", effect, &fields))
    }

    pub(super) fn new_code(&self) -> Act {
        let effect = html! { "Invalidates the old code. The next page shows the new code once. Whoever has the code owns the license, so check the proof of purchase first." };
        let fields = self.forms.fields("license-reissue").reason_called("Proof of purchase that you checked");
        self.act("license-reissue", "Send a new code", effect, &fields)
    }

    pub(super) fn transfer(&self) -> Act {
        let fields = self.forms.fields("license-transfer");
        let fields = html! {
            label { "To device" input name="to" value=(fields.value("to", "")) required placeholder="label or ID" autocomplete="off"; }
            (fields.reason())
        };
        let effect = html! { "The other device receives the license, and this device loses service." };
        Act { is_risky: true, ..self.act("license-transfer", "Move the license", effect, &fields) }
    }

    pub(super) fn renew(&self, license: &LicenseView) -> Act {
        let effect = html! {
            "The license is valid until the end of the selected day (UTC)."
            @if license.cancellation.is_some() { " This reverts the cancellation." }
            @if let Some(paid) = license.paid_until() { " The customer has paid until " strong { (time(paid)) } "." }
        };
        self.act("license-renew", "Renew", effect, &self.day("license-renew", "Valid until"))
    }

    pub(super) fn resume(&self, license: &LicenseView) -> Act {
        let effect = html! {
            "Service resumes at the next heartbeat."
            @if license.paused_until.is_some() { " The expiry moves earlier by the unused part of the pause." }
        };
        self.act("license-resume", "Resume", effect, &self.forms.fields("license-resume").reason())
    }

    fn cancel(&self) -> Act {
        let effect = html! { "Service continues until the end of the selected day (UTC). To revert a cancellation, use “Undo the last change”." };
        Act {
            is_risky: true,
            ..self.act(
                "license-cancel",
                "Cancel the license",
                effect,
                &self.day("license-cancel", "Last day of service"),
            )
        }
    }

    fn suspend(&self) -> Act {
        let effect = html! { "Service stops at the next heartbeat, until someone resumes the license." };
        let fields = self.forms.fields("license-suspend").reason();
        Act { is_risky: true, ..self.act("license-suspend", "Suspend", effect, &fields) }
    }

    fn reference(&self, license: &LicenseView) -> Act {
        let fields = self.forms.fields("license-reference");
        let reference = fields.value("reference", license.reference.as_deref().unwrap_or_default());
        let fields = html! {
            (fields.id())
            label { "Customer or order" input name="reference" value=(reference) maxlength="64" placeholder="leave empty to delete"; }
        };
        let effect = html! { "You can search for the license by its reference." };
        Act { right: Right::Name, ..self.act("license-reference", "Change the reference", effect, &fields) }
    }

    fn day(&self, id: &str, label: &str) -> Markup {
        let fields = self.forms.fields(id);
        html! { label.short { (label) input type="date" name="until" value=(fields.value("until", "")) required; } (fields.reason()) }
    }

    fn act(&self, id: &'static str, name: &'static str, effect: Markup, fields: &Markup) -> Act {
        let fields = html! { (hidden("device", self.device)) (hidden("license", self.license)) (fields) };
        Act { id, action: id, name, right: Right::License, is_risky: false, effect, fields }
    }
}

/// For a device without a license, such as the replacement of a broken one.
pub(super) fn move_here(forms: &Forms, device: DeviceId) -> Act {
    let fields = forms.fields("license-fetch");
    Act {
        id: "license-fetch",
        action: "license-fetch",
        name: "Move the license",
        right: Right::License,
        is_risky: true,
        effect: html! { "This device receives the license, and the other device loses service." },
        fields: html! {
            (hidden("device", device))
            label { "From device" input name="from" value=(fields.value("from", "")) required placeholder="label or ID" autocomplete="off"; }
            (fields.reason())
        },
    }
}

/// The distinct plans that were sold recently.
pub(super) async fn sold_plans(api: &Api) -> Vec<Plan> {
    let query = [("descending", "true".to_owned()), ("limit", BATCHES_READ.to_string())];
    let batches =
        api.get_where::<CodePage>("/v1/codes", &query).await.map(|page| page.batches).unwrap_or_default();
    let mut plans: Vec<_> = batches
        .into_iter()
        .filter(|batch| batch.kind != CodeKind::Remainder)
        .map(|batch| batch.plan)
        .collect();
    plans.sort_by(|one, other| one.name.cmp(&other.name));
    plans.dedup_by(|one, other| one.name == other.name);
    plans
}

pub(super) fn plan_list(plans: &[Plan]) -> Markup {
    html! { datalist #plans { @for plan in plans { option value=(plan.name) { (entitlements_text(&plan.entitlements)) } } } }
}
