//! Shows whether a device is allowed service, based on the API's structured `service` field.

use super::parts::standing;
use events::ids::Epoch;
use events::vocabulary::shared::Legitimacy;
use maud::{Html, html};
use ops_present::views::search::service_text;
use projector::view::{CustomerAction, DeviceSummary, PLAYS, Service, ServiceReason};

/// Green only if the device is allowed service. Its legitimacy is shown too if that adds information.
pub(super) fn status(legitimacy: Legitimacy, service: Option<&Service>) -> Html {
    let Some(service) = service else { return standing(legitimacy) };
    html! {
        (badge(service.reason, &service_text(Some(service))))
        @if legitimacy == Legitimacy::Suspect { " " (standing(legitimacy)) }
    }
}

/// A device that has been given a license is not green until it has fetched it.
pub(super) fn device_status(device: &DeviceSummary) -> Html {
    match &device.service {
        Some(service) if service.may_play && device.epoch == Epoch::NONE && device.pending.is_empty() => {
            html! { span.state data-service=(PLAYS) { "not connected yet" } }
        }
        service => status(device.legitimacy, service.as_ref()),
    }
}

pub(super) fn badge(reason: Option<ServiceReason>, text: &str) -> Html {
    let colour = match reason {
        None => "legitimate",
        Some(ServiceReason::NoLicense) => "provisioned",
        Some(ServiceReason::Paused | ServiceReason::Suspended) => "suspect",
        Some(_) => "restricted",
    };
    html! { span class={ "state " (colour) } data-service=(reason.map_or(PLAYS, ServiceReason::as_str)) { (text) } }
}

/// The customer's next step, as the terminal gets it.
pub(super) fn customer_view(service: &Service) -> Html {
    let Some(action) = service.action else { return html! {} };
    let advice = match action {
        CustomerAction::EnterCode => "enter an activation code",
        CustomerAction::Renew if service.reason == Some(ServiceReason::Suspended) => "pay the open invoice",
        CustomerAction::Renew => "renew, or enter a new code",
        CustomerAction::Wait => "wait",
        CustomerAction::ContactSupport | CustomerAction::Other => "contact support",
    };
    html! {
        span data-action=(action) { "The terminal tells the customer to " strong { (advice) } }
    }
}
