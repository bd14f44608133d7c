//! Code shared by `muster rollout` and the console for starting a rollout and describing its status.

pub mod phases;
pub mod windows;

use crate::output::{counted, joined};
use crate::times::{self, TimeRole, now};
use anyhow::{Error, Result};
use events::identity::key::PublicKey;
use events::ids::RolloutId;
use events::time::Timestamp;
use events::vocabulary::update::RolloutRules;
use nodes_api::{Base64, CreateUpdate, PlanUpdate, UpdateDone, endpoints};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, coded, in_words, usage};
use phases::{Phases, parse_phases};
use projector::Decline;
use projector::view::{
    RolloutDeviceState, RolloutDeviceView, RolloutEnding, RolloutObstacle, RolloutStatus, RolloutView,
};
use protocol::update::{SignedOffer, UpdateScope};
use provisioning::armor::{self, Kind};
use std::path::Path;

pub const SUCCESS_PERMILLE: u16 = 800;
pub const FAILURE_PERMILLE: u16 = 50;
pub const SAMPLE_MIN: u32 = 20;
pub const PER_MINUTE_MAX: u32 = 1_000;
/// The default minimum time for which the canaries have the offer before the rest of the fleet.
pub const FIRST_SECONDS: u32 = 86_400;

/// Gives a plan with canaries its canary phase. Returns `None` for a plan that restricts nothing.
#[must_use]
pub fn complete_plan(plan: PlanUpdate, first_seconds: u32) -> Option<PlanUpdate> {
    let has_canaries = !plan.first_devices.is_empty() || plan.first_group.is_some();
    let plan = PlanUpdate { first_seconds: if has_canaries { first_seconds } else { 0 }, ..plan };
    (plan != PlanUpdate::default()).then_some(plan)
}

/// A signed offer, and the public key that verifies it.
pub struct SignedFiles {
    offer: Vec<u8>,
    key: PublicKey,
    pub rollout: RolloutId,
}

impl SignedFiles {
    /// Verifies `offer` with `key`, so that errors are reported before anything is sent. `name` is used in error
    /// messages.
    pub fn read(name: &Path, offer: &[u8], key: PublicKey) -> Result<Self> {
        let offer = armor::decode_bytes(Kind::UpdateOffer, name, offer)?;
        let verified = SignedOffer::parse(&offer).and_then(|signed| signed.verify(&[key]));
        let wrong = |error| usage(format!("{}: {error}", name.display()));
        let rollout = verified.map_err(wrong)?.rollout;
        Ok(SignedFiles { offer, key, rollout })
    }

    /// A rollout of this offer, without a plan.
    pub fn with_rules(self, rules: RolloutRules, by: String, reason: String) -> CreateUpdate {
        CreateUpdate {
            offer: Base64(self.offer),
            update_key: Base64(self.key.as_bytes().to_vec()),
            rules,
            plan: None,
            same_artifact: false,
            by: Some(by),
            reason,
        }
    }
}

/// The default rollout rules, with `phases` in the format of `--phase`.
pub fn usual_rules(phases: &str) -> Result<RolloutRules, String> {
    let Phases(phases) = parse_phases(phases)?;
    Ok(RolloutRules {
        phases,
        success_permille: SUCCESS_PERMILLE,
        failure_permille: FAILURE_PERMILLE,
        sample_min: SAMPLE_MIN,
        per_minute_max: PER_MINUTE_MAX,
    })
}

/// Starts the rollout. Fails if it has already ended.
pub async fn start(api: &Api, rollout: RolloutId, body: &CreateUpdate) -> Result<UpdateDone> {
    // The request may list thousands of canary devices.
    let done: Result<UpdateDone> = api.patient().post(endpoints::CREATE_UPDATE, body).await;
    let done = done.map_err(|refused| match SignedOffer::parse(&body.offer.0) {
        Ok(offer) => name_sku(&offer.unverified().scope, refused),
        Err(_) => refused,
    })?;
    let ended =
        done.update.as_ref().filter(|update| update.end.is_some()).map(|update| standing(update.standing));
    if let Some(ended) = ended.filter(|_| done.duplicate) {
        let what_to_do = match ended {
            "aborted" => format!("to continue it, run: muster rollout retry {rollout} --reason …"),
            _ => "sign the artifact again".to_owned(),
        };
        return Err(coded(REFUSED, format!("{rollout} was already started and is {ended}; {what_to_do}")));
    }
    Ok(done)
}

/// Adds the offer's SKU to the error if no lot has it. The cluster reports only that a lot is unknown.
fn name_sku(scope: &UpdateScope, refused: Error) -> Error {
    match scope {
        UpdateScope::Sku(sku) if in_words(&refused).contains(&Decline::UnknownLot.to_string()) => refused
            .context(format!("no lot has the SKU `{sku}`; `muster lot list` shows the SKUs of all lots")),
        _ => refused,
    }
}

/// Reads the time at which a rollout begins.
pub fn parse_time(text: &str) -> Result<Timestamp, String> {
    parse_time_in(text, &times::Zone::default())
}

pub fn parse_time_in(text: &str, zone: &times::Zone) -> Result<Timestamp, String> {
    let time = zone.time(text, now(), TimeRole::Since).map_err(|error| error.to_string())?;
    let is_past = now().millis_since(time) > 60_000;
    if is_past {
        Err(format!("{time} is in the past; for three hours from now, write `in 3h`"))
    } else {
        Ok(time)
    }
}

/// As [`standing`], but `scheduled` before it starts, and `complete` once its last phase has begun and every terminal has installed it.
pub const fn progress(view: &projector::view::RolloutView) -> &'static str {
    match view.standing {
        RolloutStatus::Running if view.scheduled => "scheduled",
        RolloutStatus::Running | RolloutStatus::Ended(RolloutEnding::Expired) if view.complete => "complete",
        other => standing(other),
    }
}

pub const fn standing(standing: RolloutStatus) -> &'static str {
    match standing {
        RolloutStatus::Running => "running",
        RolloutStatus::Paused => "paused",
        RolloutStatus::Ended(RolloutEnding::Aborted) => "aborted",
        RolloutStatus::Ended(RolloutEnding::Replaced) => "replaced",
        RolloutStatus::Ended(RolloutEnding::Expired) => "expired",
    }
}

pub fn failures(view: &RolloutView) -> u32 {
    view.failed.values().sum()
}

/// Devices that have the offer, and no result yet.
pub fn pending(view: &RolloutView) -> u32 {
    view.offered.saturating_sub(view.installed + failures(view))
}

/// Why devices have no result, apart from those that are held back.
pub fn obstacles(view: &RolloutView) -> Vec<String> {
    let Some(found) = &view.obstacles else { return Vec::new() };
    let counts = [
        (found.silent, RolloutObstacle::Silent),
        (found.identity_lost, RolloutObstacle::IdentityLost),
        (found.disputed, RolloutObstacle::Disputed),
        (found.below_required, RolloutObstacle::BelowRequired),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    counts.map(|(count, it)| format!("{}: {}", counted(count, "device"), obstacle(it))).collect()
}

pub const fn obstacle(obstacle: RolloutObstacle) -> &'static str {
    match obstacle {
        RolloutObstacle::Silent => "silent since it ran the new version",
        RolloutObstacle::IdentityLost => "cannot open its identity record",
        RolloutObstacle::Disputed => "identity in dispute, so not counted",
        RolloutObstacle::BelowRequired => "below the required version",
        RolloutObstacle::HeldBack => "held back until its lot is included",
        RolloutObstacle::Other => "no result",
    }
}

/// Names the canaries that have not received the offer.
pub fn waiting_canaries(view: &RolloutView) -> Option<String> {
    let found = view.obstacles.as_ref().filter(|it| it.waiting_canaries > 0)?;
    let more = if found.waiting_canary_ids.len() < found.waiting_canaries as usize { ", …" } else { "" };
    let effect = match view.phase {
        0 => "The canary phase waits if too few of the others run the new version",
        _ => "The canary phase has ended anyway",
    };
    Some(format!(
        "{} did not receive the offer yet, and may be switched off: {}{more}. {effect}",
        counted(found.waiting_canaries, "canary device"),
        joined(&found.waiting_canary_ids, ", ")
    ))
}

/// The lots that have a later station than the rollout, with a description.
pub fn held_back(view: &RolloutView) -> impl Iterator<Item = (events::ids::LotId, String)> {
    view.obstacles.iter().flat_map(|it| &it.held_back).map(|(lot, devices)| {
        let effect = match devices {
            0 => "no device in use is affected yet".to_owned(),
            _ => format!("{} in use held back", counted(*devices, "device")),
        };
        (*lot, format!("{lot} has a station that was registered after this rollout began, so the image may lack its lot file ({effect})"))
    })
}

/// The last output of the install hook, until the update is installed.
pub fn last_words(device: &RolloutDeviceView) -> Option<&str> {
    device.words.as_deref().filter(|_| device.state != RolloutDeviceState::Installed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit_code::code_of;

    #[test]
    fn an_offer_for_a_sku_that_no_lot_has_is_refused_with_the_name_of_the_sku() {
        let refused = || coded(REFUSED, format!("the cluster refused: {}", Decline::UnknownLot));
        let named = name_sku(&UpdateScope::Sku("box-9".to_owned()), refused());
        assert!(in_words(&named).starts_with("no lot has the SKU `box-9`"), "{named:#}");
        assert_eq!(code_of(&named), REFUSED);
        let of_lots = name_sku(&UpdateScope::of_lots(Vec::new()), refused());
        assert!(in_words(&of_lots).starts_with("the cluster refused"), "{of_lots:#}");
    }
}
