//! `muster-agent update`: shows the state of the terminal's software update; with an offer, installs it.

use super::exit::{self, Failure};
use super::output::Output;
use crate::machine::StateSummary;
use crate::platform::flash::FolderFlash;
use crate::platform::state_file::read_only;
use crate::platform::trusted_clock::TrustedClock;
use crate::shell::boot;
use crate::shell::config::Config;
use crate::shell::lock::{InstanceLock, LockError};
use crate::shell::owner;
use crate::update::{
    Step, Target, UpdateConfig, UpdateEffect, UpdateEvent, UpdateState, Updater, folder, holds, judge, read,
};
use events::time::Timestamp;
use protocol::update::{SignedOffer, UpdateFailure, UpdateRefusal, offer_in_file};
use serde::Serialize;
use std::path::Path;

#[derive(Serialize)]
struct UpdateStatus {
    running: u32,
    floor: u32,
    /// The version that is being installed, and the step that it has reached.
    offered: Option<u32>,
    step: Option<&'static str>,
    last_failure: Option<UpdateFailure>,
}

/// Read-only, so it is safe while an agent is running.
fn stored_state(config: &Config) -> Result<UpdateState, Failure> {
    match FolderFlash::existing(&folder(&config.state_dir)) {
        Ok(flash) => read(&flash).map_err(|error| Failure::new(exit::FAILED, error)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(UpdateState::default()),
        Err(error) => Err(Failure::new(exit::FAILED, error)),
    }
}

/// Takes only the offer's bytes from the agent's state, and judges them by the configuration. The expiry is left to the
/// agent, because only it knows the time.
pub(super) fn verify(config: &Config, file: &Path, output: Output) -> Result<(), Failure> {
    let job =
        stored_state(config)?.job.ok_or_else(|| Failure::new(exit::REFUSED, "no update is in progress"))?;
    let check = boot::check(config).map_err(|error| Failure::new(exit::USAGE, error))?;
    let identity = boot::update_identity(config, &check).map_err(|error| Failure::new(exit::USAGE, error))?;
    let target = Target {
        keys: &config.update.keys,
        lot: identity.own_lot,
        sku: &identity.sku,
        running: config.firmware,
        floor: 0,
        time: Timestamp::ZERO,
        kinds: config.update.install.keys().map(String::as_str).collect(),
    };
    let offer = judge(&job.signed, &target).map_err(|reason| Failure::new(exit::REFUSED, explain(reason)))?;
    if !holds(file, offer.size, &offer.digest).map_err(|error| Failure::new(exit::FAILED, error))? {
        return Err(Failure::new(exit::REFUSED, "the file is not the artifact of the offer"));
    }
    output.answer(&serde_json::json!({ "firmware": offer.firmware }), || offer.firmware.to_string());
    Ok(())
}

/// Shows the update state on flash.
pub(super) fn show(config: &Config, output: Output) -> Result<(), Failure> {
    let kept = stored_state(config)?;
    let job = kept.job.as_ref();
    let shown = UpdateStatus {
        running: config.firmware,
        floor: kept.floor,
        offered: job.and_then(|job| job.offer()).map(|offer| offer.firmware),
        step: job.map(|job| match job.step {
            Step::Downloading => "downloading",
            Step::Verified => "verified",
            Step::Installing { .. } => "installing",
            Step::Installed { .. } => "installed: waiting for the terminal to restart",
        }),
        last_failure: kept.failed.and_then(|(_, number)| UpdateFailure::from_number(number)),
    };
    output.answer(&shown, || {
        let way = match (shown.offered, shown.step) {
            (Some(firmware), Some(step)) => format!("{firmware} ({step})"),
            _ => "none".to_owned(),
        };
        let failure = shown.last_failure.map_or("none", UpdateFailure::as_str);
        format!(
            "running       {}\nfloor         {} (minimum version)\nin progress   {way}\nlast failure  {failure}",
            shown.running, shown.floor
        )
    });
    Ok(())
}

/// Installs an offer from a file, with the same checks as for an offer from the cluster. This works while the
/// terminal is restricted, and without a network if the artifact's URL is on this machine.
pub(super) async fn install(config: &Config, file: &Path, output: Output) -> Result<(), Failure> {
    // On a workbench this may be the first command that the terminal ever runs.
    FolderFlash::open(&config.state_dir).map_err(|error| {
        let what = format!("cannot use the state directory `{}`: {error}", config.state_dir.display());
        Failure::new(exit::FAILED, what)
    })?;
    owner::check(&config.state_dir).map_err(|error| Failure::new(exit::REFUSED, error))?;
    let _lock = InstanceLock::acquire(&config.state_dir).map_err(|error| match error {
        LockError::Held(_) => Failure::new(exit::LOCKED, error),
        LockError::Io { .. } => Failure::new(exit::FAILED, error),
    })?;
    let usage = |why: String| Failure::new(exit::USAGE, why);
    let bytes = fileio::text_file::read_bytes(file)
        .map_err(|error| usage(format!("cannot read `{}`: {error}", file.display())))?;
    let offer = offer_in_file(&bytes).map_err(|error| usage(format!("`{}`: {error}", file.display())))?;
    let signed =
        SignedOffer::parse(&offer).map_err(|error| usage(format!("`{}`: {error}", file.display())))?;
    // The journal may still contain a different rollout from an earlier run, whose result must be ignored.
    let rollout = signed.unverified().rollout;
    let mut updater = open(config)?;
    updater.handed(offer);
    loop {
        let wanted = updater.next().await.map_err(|error| Failure::new(exit::FAILED, error))?;
        let UpdateEffect::Tell(event) = wanted else { continue };
        output.answer(&event, || format!("{event:?}"));
        match event {
            UpdateEvent::Installed { rollout: done, .. } if done == rollout => return Ok(()),
            UpdateEvent::Failed { rollout: failed, reason } if failed == rollout => {
                return Err(Failure::new(exit::FAILED, reason));
            }
            UpdateEvent::Refused { reason } => {
                let why = format!("{reason}: {}", explain(reason));
                return Err(Failure::new(exit::REFUSED, why));
            }
            UpdateEvent::Installed { .. }
            | UpdateEvent::Failed { .. }
            | UpdateEvent::Taken { .. }
            | UpdateEvent::Verified { .. }
            | UpdateEvent::Held { .. }
            | UpdateEvent::NotNow { .. }
            | UpdateEvent::Running { .. } => {}
        }
    }
}

const fn explain(refusal: UpdateRefusal) -> &'static str {
    match refusal {
        UpdateRefusal::Malformed => "the offer is malformed",
        UpdateRefusal::NotAuthentic => "the offer is not signed by any key in `[update] keys`",
        UpdateRefusal::OtherLot => "the offer is for other lots or another SKU",
        UpdateRefusal::NotNewer => {
            "its version is not newer than the running version (`firmware` in the config)"
        }
        UpdateRefusal::BelowFloor => {
            "its version is below this terminal's minimum version (floor); see `muster-agent update`"
        }
        UpdateRefusal::Expired => "the offer has expired according to this terminal's time",
        UpdateRefusal::UnknownKind => "`[update.install]` has no install hook for this kind of artifact",
        UpdateRefusal::AlreadyFailed => "it already failed on this terminal; sign the artifact again",
        UpdateRefusal::AlreadyTaken => {
            "it is already being installed, or is waiting for the terminal to restart"
        }
    }
}

fn open(config: &Config) -> Result<Updater, Failure> {
    let check = boot::check(config).map_err(|error| Failure::new(exit::USAGE, error))?;
    let identity = boot::update_identity(config, &check).map_err(|error| Failure::new(exit::USAGE, error))?;
    // Use only the offer from the file, and not the configured URL.
    let update = UpdateConfig { offer_url: None, ..config.update.clone() };
    let state = FolderFlash::existing(&config.state_dir).ok().and_then(|flash| read_only(&flash).ok());
    let state = state.and_then(|found| StateSummary::parse(found.payload.as_ref()?).ok());
    let clock = TrustedClock::of_boot(config.files_of_image(), state.as_ref());
    Updater::open(&update, identity, &config.state_dir, clock)
        .map_err(|error| Failure::new(exit::FAILED, error))
}
