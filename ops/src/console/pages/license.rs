//! The license of a device: how it stands, and what people can do with it.

use super::act::Act;
use super::forms::{Forms, hidden};
use super::parts::time;
use events::ids::{DeviceId, LicenseId};
use events::time::Timestamp;
use maud::{Markup, html};
use nodes::config::Right;
use projector::view::{LicenseState, LicenseView};

/// Makes the acts for the license of one device.
pub(super) struct LicenseActs<'a> {
    pub(super) forms: &'a Forms<'a>,
    pub(super) device: DeviceId,
    pub(super) license: LicenseId,
}

impl LicenseActs<'_> {
    /// Those that fit its state, the most common call first.
    pub(super) fn all(&self, license: &LicenseView) -> Vec<Act> {
        let mut acts = match license.state {
            LicenseState::Active => {
                vec![self.new_code(), self.transfer(), self.renew(license), self.cancel(), self.suspend()]
            }
            LicenseState::Suspended => {
                vec![self.resume(), self.new_code(), self.transfer(), self.renew(license), self.cancel()]
            }
            LicenseState::Expired => vec![self.renew(license)],
        };
        acts.push(self.reference(license));
        acts
    }

    pub(super) fn new_code(&self) -> Act {
        let effect = html! { "The old code ends, and the next page shows the new one, once. Whoever has the code owns the license, so check the proof of purchase first." };
        let fields = self.forms.fields("license-reissue").reason_called("Proof of purchase that you checked");
        self.act("license-reissue", "Send a new code", effect, &fields)
    }

    pub(super) fn transfer(&self) -> Act {
        let fields = self.forms.fields("license-transfer");
        let fields = html! {
            label { "To device" input name="to" value=(fields.value("to", "")) required placeholder="label or id" autocomplete="off"; }
            (fields.reason())
        };
        let effect = html! { "The other device gets the license, and this one loses its service." };
        Act { is_risky: true, ..self.act("license-transfer", "Move the license", effect, &fields) }
    }

    pub(super) fn renew(&self, license: &LicenseView) -> Act {
        let effect = html! {
            "The license is valid until the end of this day (UTC)."
            @if let Some(cancelled) = &license.cancellation { " This takes the cancellation back. The end before it: " (time(cancelled.former_expires)) "." }
        };
        self.act("license-renew", "Renew", effect, &self.day("license-renew", "Valid until"))
    }

    pub(super) fn resume(&self) -> Act {
        let effect = html! { "The device plays again after its next heartbeat." };
        self.act("license-resume", "Resume", effect, &self.forms.fields("license-resume").reason())
    }

    fn cancel(&self) -> Act {
        let effect =
            html! { "The device plays until the end of this day (UTC). “Renew” takes a cancellation back." };
        Act {
            is_risky: true,
            ..self.act(
                "license-cancel",
                "Cancel the license",
                effect,
                &self.day("license-cancel", "End it on"),
            )
        }
    }

    fn suspend(&self) -> Act {
        let effect =
            html! { "The device stops playing with its next heartbeat, until somebody resumes the license." };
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
        let effect = html! { "The search finds the license by it." };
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
        effect: html! { "This device gets the license of the other one, which loses its service." },
        fields: html! {
            (hidden("device", device))
            label { "From device" input name="from" value=(fields.value("from", "")) required placeholder="label or id" autocomplete="off"; }
            (fields.reason())
        },
    }
}

pub(super) fn license_facts(license: &LicenseView) -> Markup {
    html! {
        dl {
            dt { "Status" } dd { (license_state(license)) }
            dt { "Ends" } dd { (time(license.expires)) }
            @if let Some(cancelled) = &license.cancellation {
                dt { "Cancelled" } dd { (time(cancelled.stamp)) " by " bdi { (cancelled.by) } ": " bdi { (cancelled.reason) } }
            }
            dt { "Plan" } dd { bdi { (license.plan.name) } ", sold by " bdi { (license.reseller) } }
            dt { "Order" } dd { @match &license.reference { Some(reference) => a href={ "/sale/" (license.license) } { (reference) }, None => span.quiet { "no reference" } } }
            dt { "License" } dd { code { (license.license) } }
        }
    }
}

pub(super) fn license_state(license: &LicenseView) -> Markup {
    let is_cancelled = license.cancellation.is_some() && license.expires > Timestamp::ZERO;
    html! {
        @match license.state {
            LicenseState::Active if is_cancelled => span.state.suspect { "active, cancelled" },
            LicenseState::Active => span.state.legitimate { "active" },
            LicenseState::Suspended => span.state.suspect { "suspended" },
            LicenseState::Expired if is_cancelled => span.state.restricted { "cancelled" },
            LicenseState::Expired => span.state.restricted { "expired" },
        }
    }
}
