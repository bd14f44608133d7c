//! The actions that a user can take on a device.

use super::act::Act;
use super::forms::{Forms, hidden};
use super::lanes::letter;
use events::ids::DeviceId;
use events::vocabulary::shared::Legitimacy;
use maud::{Html, html};
use nodes_api::endpoints;
use nodes_api::roles::Right;
use ops_present::output::joined;
use ops_present::output::or_dash;
use ops_present::views::holders::location_of;
use projector::view::{DeviceSummary, HardwareKeyView, HolderView, ServiceReason};

/// The command kind in the form, its display name, and its effect on the customer.
type Order = (&'static str, &'static str, &'static str);

pub(super) const REINSTATE: Order = (
    "reinstate",
    "Reinstate",
    "Restores service. Automation takes no action against the device for one hour.",
);
pub(super) const REINSTATE_BOTH: Order = (
    "reinstate",
    "Reinstate both",
    "Restores service to both terminals, even if one is a pirated copy. Use this only if you know that both belong to the customer.",
);
pub(super) const ASK_FOR_CODE: Order = (
    "challenge-code",
    "Ask for the activation code",
    "The terminal prompts for the code. Only the owner has it, so this distinguishes the genuine terminal from a full copy.",
);
pub(super) const RESTRICT: Order =
    ("restrict", "Restrict", "Stops service. The device accepts only software updates.");
const CHALLENGE: Order = (
    "challenge",
    "Challenge",
    "The device must prove that it has its factory secrets. A genuine device responds automatically.",
);
pub(super) const REKEY: Order = (
    "rekey",
    "Renew keys",
    "Starts a new session, which invalidates any copy of the old one. The customer is not affected.",
);
const KEEP: Order =
    ("restrict", "Restrict indefinitely", "The restriction lasts until someone reinstates the device.");
const REVOKE: Order = ("revoke", "Revoke", "Stops all service until someone reinstates the device.");

/// The actions, most likely first. `ends` means that the restriction expires, and `is_copied` that several terminals
/// use the identity.
pub(super) fn device_acts(forms: &Forms, summary: &DeviceSummary, ends: bool, is_copied: bool) -> Vec<Act> {
    if summary.service.as_ref().is_some_and(|service| service.reason == Some(ServiceReason::Stolen)) {
        return vec![mark_found(forms, summary.device), label(forms, summary)];
    }
    let orders: &[Order] = match summary.legitimacy {
        Legitimacy::Restricted if ends => &[REINSTATE, ASK_FOR_CODE, KEEP, REVOKE],
        Legitimacy::Restricted => &[REINSTATE, ASK_FOR_CODE, REVOKE],
        Legitimacy::Revoked | Legitimacy::Retired => &[REINSTATE],
        Legitimacy::Provisioned => &[RESTRICT, REVOKE],
        Legitimacy::Legitimate | Legitimacy::Suspect => &[CHALLENGE, ASK_FOR_CODE, REKEY, RESTRICT, REVOKE],
    };
    let orders = orders.iter().map(|one| if is_copied && *one == REINSTATE { REINSTATE_BOTH } else { *one });
    orders
        .map(|one| order(forms, summary.device, one))
        .chain([mark_stolen(forms, summary), label(forms, summary)])
        .collect()
}

fn mark_stolen(forms: &Forms, summary: &DeviceSummary) -> Act {
    let fields = forms.fields("stolen");
    Act {
        id: "stolen",
        action: "stolen",
        name: "Mark as stolen",
        right: endpoints::MARK_STOLEN.right(),
        is_risky: true,
        effect: html! { "The device loses service and accepts no activation codes. Only an operator can undo this, so check the proof of purchase first." },
        fields: html! {
            (hidden("device", summary.device))
            @if summary.license.is_some() && forms.may(endpoints::ASSIGN_DEVICE.right()) {
                label { "Move the license to" input name="to" value=(fields.value("to", "")) placeholder="label or ID (optional)" autocomplete="off"; }
            }
            (fields.reason())
        },
    }
}

/// Binds a device that has proven a key, or unbinds a bound one.
pub(super) fn change_binding(forms: &Forms, device: DeviceId, key: &HardwareKeyView) -> Act {
    let (id, name, effect) = match key.bound {
        true => (
            "unbind",
            "Unbind the hardware key",
            "The device works without its security chip, and so does any copy of it. Check the proof of purchase first.",
        ),
        false => (
            "bind",
            "Bind the hardware key",
            "The device needs its proven hardware key to start a session, so copies of it stop working.",
        ),
    };
    Act {
        id,
        action: id,
        name,
        right: endpoints::BIND_DEVICE.right(),
        is_risky: true,
        effect: html! { (effect) },
        fields: html! { (hidden("device", device)) (hidden("key", key.key)) (forms.fields(id).reason()) },
    }
}

pub(super) fn confirm_owner(forms: &Forms, device: DeviceId, terminals: &[HolderView]) -> Act {
    Act {
        id: "confirm-owner",
        action: "confirm-owner",
        name: "Confirm the owner",
        right: endpoints::CONFIRM_OWNER.right(),
        is_risky: true,
        effect: html! { "Acts as if the customer had entered the activation code: copies lose their license tokens. The caller might have a copy, so verify their identity first." },
        fields: html! {
            (hidden("device", device))
            @if !terminals.is_empty() {
                label { "The customer's terminal"
                    select name="epoch" required {
                        option value="" {}
                        @for (lane, terminal) in terminals.iter().enumerate() {
                            option value=(terminal.epoch) {
                                (letter(lane)) ": epoch " (terminal.epoch) ", " (location_of(terminal)) ", from " (or_dash(terminal.source.as_ref()))
                                "; stops " (joined((0..terminals.len()).filter(|other| *other != lane).map(letter), ", "))
                            }
                        }
                    }
                }
            }
            (forms.fields("confirm-owner").reason())
        },
    }
}

pub(super) fn mark_found(forms: &Forms, device: DeviceId) -> Act {
    Act {
        id: "found",
        action: "found",
        name: "Mark as found",
        right: endpoints::MARK_FOUND.right(),
        is_risky: true,
        effect: html! { "The device accepts activation codes again, and regains service if it still has its license." },
        fields: html! { (hidden("device", device)) (forms.fields("found").reason()) },
    }
}

pub(super) fn order(forms: &Forms, device: DeviceId, order @ (kind, name, effect): Order) -> Act {
    Act {
        id: kind,
        action: "order",
        name,
        right: kind.parse().map_or(endpoints::ORDER_DEVICE.right(), Right::for_command),
        is_risky: [REINSTATE_BOTH, RESTRICT, KEEP, REVOKE].contains(&order),
        effect: html! { (effect) },
        fields: html! { (hidden("device", device)) (hidden("kind", kind)) (forms.fields(kind).reason()) },
    }
}

/// Lifts the ban on a device's connection. `how` has the form fields for `action`.
pub(super) fn let_in(
    forms: &Forms,
    device: DeviceId,
    (action, name): (&'static str, &'static str),
    how: &Html,
) -> Act {
    Act {
        id: "let-in",
        action,
        name,
        right: endpoints::UNBAN.right(),
        is_risky: false,
        effect: html! { "Lifts the ban for all devices that use this source. The device reconnects automatically, or immediately if it is restarted." },
        fields: html! { (hidden("device", device)) (how) (forms.fields("let-in").reason()) },
    }
}

/// Approves the pending step of a policy.
pub(super) fn approve(forms: &Forms, device: DeviceId, case: &str) -> Act {
    Act {
        id: "approve",
        action: "decide",
        name: "Approve",
        right: endpoints::APPROVE_STEP.right(),
        is_risky: true,
        effect: html! { "Automation performs the step that case " (case) " requests. For a clone whose owner is not known, that stops the customer's terminal too." },
        fields: html! {
            (hidden("device", device)) (hidden("case", case)) (hidden("decision", "approve"))
            (forms.fields("approve").reason())
        },
    }
}

pub(super) fn retry_update(forms: &Forms, device: DeviceId, rollout: &str) -> Act {
    Act {
        id: "retry",
        action: "update",
        name: "Retry the update",
        right: endpoints::RETRY_UPDATE.right(),
        is_risky: true,
        effect: html! { "All devices on which " a href={ "/rollouts/" (rollout) } { "this rollout" } " failed receive the offer again, even if the rollout was aborted." },
        fields: html! {
            (hidden("device", device)) (hidden("rollout", rollout)) (hidden("do", "retry"))
            (forms.fields("retry").reason())
        },
    }
}

fn label(forms: &Forms, summary: &DeviceSummary) -> Act {
    let fields = forms.fields("label");
    let label = fields.value("label", summary.label.as_deref().unwrap_or_default());
    Act {
        id: "label",
        action: "label",
        name: "Change the label",
        right: endpoints::LABEL_DEVICES.right(),
        is_risky: false,
        effect: html! { "You can search for the device by its label." },
        fields: html! {
            (hidden("device", summary.device)) (fields.id())
            label { "Label printed on the terminal" input name="label" value=(label) maxlength="64" placeholder="leave empty to delete"; }
        },
    }
}
