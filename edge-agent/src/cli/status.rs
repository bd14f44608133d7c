//! `muster-agent status`: shows the state on flash. It is safe to use while an agent is running.

use super::args::StatusArgs;
use super::exit::{FAILED, Failure, UNREACHABLE};
use super::output::Output;
use crate::doctor::license;
use crate::machine::{ShownService, StateSummary};
use crate::platform::clock::Clock;
use crate::platform::flash::{FolderFlash, is_read_only};
use crate::platform::state_file::{self, StateFileError};
use crate::shell::config::Config;
use crate::shell::control::{self, NetworkState};
use crate::shell::owner;
use crate::shell::trust::{TrustStore, TrustSummary};
use events::ids::LicenseId;
use events::license::{Claims, TokenError};
use events::service::ServiceReason;
use events::time::Timestamp;
use serde::Serialize;
use std::path::Path;

#[derive(Debug, Serialize)]
struct Status {
    /// Whether an agent uses the state directory now; with --running, whether it answers.
    running: bool,
    /// The last boot check, from `boot-check.json`.
    boot_check: Option<serde_json::Value>,
    state: Option<StateSummary>,
    /// The keys and endpoints in effect. `None` if the cluster file or the stored bundle cannot be read.
    trust: Option<TrustSummary>,
    /// Whether the running agent reaches the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    network: Option<NetworkState>,
    /// The result of verifying the stored token. `None` if there is no token, or the cluster file cannot be read.
    #[serde(skip)]
    token: Option<Result<Claims, TokenError>>,
    #[serde(skip)]
    is_read_only: bool,
}

pub fn show(config: &Config, wanted: &StatusArgs, output: Output) -> Result<(), Failure> {
    let mut status = read(config, Clock::start().now().wall)?;
    if wanted.running {
        status.running = control::is_alive(&config.state_dir);
    }
    if status.running {
        status.network = control::network(&config.state_dir);
    }
    output.answer(&status, || describe(&status));
    match wanted.running && !status.running {
        true => Err(Failure::new(UNREACHABLE, "no running agent responded")),
        false => Ok(()),
    }
}

/// The license of the token on flash, if that is valid by the cluster's last known time.
pub fn stored_license(config: &Config) -> Option<LicenseId> {
    Some(read(config, Timestamp::ZERO).ok()?.token?.ok()?.license)
}

fn read(config: &Config, wall: Timestamp) -> Result<Status, Failure> {
    let dir = &config.state_dir;
    let boot_check = std::fs::read(dir.join("boot-check.json")).ok();
    let boot_check = boot_check.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let state = match FolderFlash::existing(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => return Err(Failure::new(FAILED, format!("cannot read `{}`: {error}", dir.display()))),
        Ok(flash) => {
            let found = state_file::read_only(&flash).map_err(|error| unread(dir, &error))?;
            let summary = found.payload.map(|payload| StateSummary::parse(&payload)).transpose();
            summary.map_err(|error| Failure::new(FAILED, error))?
        }
    };
    let trust = TrustStore::load(config).ok();
    let token = state
        .as_ref()
        .zip(trust.as_ref())
        .and_then(|(state, trust)| Some(license::verify(config, &trust.keys().cluster, state, wall)?.0));
    Ok(Status {
        running: control::is_running(dir),
        is_read_only: is_read_only(dir),
        boot_check,
        state,
        trust: trust.map(|trust| trust.summary()),
        network: None,
        token,
    })
}

/// Explains a read error. If another user owns the state, that is reported as the cause.
fn unread(dir: &Path, error: &StateFileError) -> Failure {
    match owner::check(dir) {
        Err(other) => Failure::new(FAILED, other),
        Ok(()) => Failure::new(FAILED, error),
    }
}

fn describe(status: &Status) -> String {
    let mut text = format!("agent       {}\n", if status.running { "running" } else { "not running" });
    if let Some(network) = &status.network {
        text += &format!("network     {}\n", describe_network(network));
    }
    if status.is_read_only || status.network.is_some_and(|it| it.storage_failed) {
        text += "storage     failed: the state cannot be saved; free some space, or replace the flash\n";
    }
    let found = |field| status.boot_check.as_ref()?.get(field)?.as_str();
    if let Some(standing) = found("standing") {
        let why = found("explained").map(|why| format!(": {why}")).unwrap_or_default();
        text += &format!("boot check  {standing}{why}\n");
    }
    if let Some(trust) = &status.trust {
        text += &format!("trust       {trust}\n");
        if trust.endpoints_pending {
            text += &format!("endpoints   not confirmed yet: {}\n", trust.urls.join(", "));
        }
        if let Some(why) = &trust.refused {
            text += &format!("bundle      refused: {why}\n");
        }
    }
    let Some(state) = &status.state else {
        return text + "state       none: the agent has never run on this terminal\n";
    };
    let epoch = match (state.epoch, state.epoch_proven) {
        (None, _) if state.rekey_pending => "none: the key set has changed".to_owned(),
        (None, _) => "none: not activated".to_owned(),
        (Some(epoch), true) => format!("{epoch}, confirmed by a verdict"),
        (Some(epoch), false) => format!("{epoch}, not yet confirmed by a verdict"),
    };
    text += &format!("device      {}\nboots       {}\nepoch       {epoch}\n", state.device, state.boot_count);
    text += &format!("legitimacy  {}\n", state.legitimacy);
    let license = describe_license(state, status.token.as_ref());
    text +=
        &format!("license     {license}\ntime floor  {} (latest stored cluster time)\n", state.time_floor);
    if let Some(end) = state.license_ends.filter(|end| *end != Timestamp::ZERO) {
        text += &format!("paid until  {end}\n");
    }
    if let Some(ShownService { reason, action, resumes_at }) = state.service {
        let until = resumes_at.map(|until| format!(" until {until}")).unwrap_or_default();
        let has_token = reason.concerns_license() && matches!(status.token, Some(Ok(_)));
        let availability = if has_token { "only until the token expires" } else { "unavailable" };
        text += &format!("service     {availability}: {reason}{until}; next step: {action}\n");
        if reason == ServiceReason::HardwareKey {
            text += "            `muster-agent doctor` tests the chip; if it has failed, support must unbind the device\n";
        }
    }
    if state.spooled > 0 {
        text += &format!("spooled     heartbeats buffered during an outage: {}\n", state.spooled);
    }
    if state.restricted {
        text += "restricted  by the cluster: software update only\n";
    }
    if let Some(case) = &state.case {
        let end =
            if case.until == Timestamp::ZERO { String::new() } else { format!(", until {}", case.until) };
        text += &format!("case        {}{end}: {}\n", case.number, case.reason);
    }
    if state.activation_lost {
        text += "code        required: the cluster was restored from a backup and lost the activation (run `muster-agent activate`)\n";
    } else if state.code_asked {
        text += "code        required: enter the activation code to prove ownership (run `muster-agent activate`)\n";
    }
    if state.rekey_pending {
        text += "re-key      pending: the terminal has no session under the new key set yet\n";
    }
    if state.activation_pending {
        text += "activation  pending: waiting for the cluster's response\n";
    }
    text
}

fn describe_license(state: &StateSummary, token: Option<&Result<Claims, TokenError>>) -> String {
    match (token, state.service.map(|service| service.reason)) {
        (Some(Ok(Claims { plan, entitlements, expires, .. })), _) => {
            format!("token held until {expires}, plan {plan}, entitlements [{}]", entitlements.join(", "))
        }
        (_, Some(ServiceReason::Expired)) if let Some(start) = state.service.and_then(|it| it.resumes_at) => {
            format!("paid from {start}")
        }
        (_, Some(ServiceReason::Expired)) => "ended: it has expired".to_owned(),
        (_, Some(ServiceReason::Cancelled)) => "ended: it was cancelled".to_owned(),
        (Some(Err(TokenError::Expired(end))), _) => format!("ended: its token expired at {end}"),
        (Some(Err(error)), _) => format!("token not valid: {error}"),
        (None, _) if state.licensed => "token held".to_owned(),
        (None, _) => "no token".to_owned(),
    }
}

fn describe_network(network: &NetworkState) -> String {
    let connection = match (network.connected, network.waits_seconds) {
        (true, _) => "connected to NATS".to_owned(),
        (false, Some(seconds)) => format!("waiting another {} for its turn to log in", in_words(seconds)),
        (false, None) => "not connected to NATS (run `muster-agent doctor` for the reason)".to_owned(),
    };
    match network.answered_seconds_ago {
        Some(seconds) => format!("{connection}, the cluster answered {} ago", in_words(seconds)),
        None => format!("{connection}, the cluster has not answered since the agent started"),
    }
}

/// Formats a duration in the largest unit that gives a value of at least two.
fn in_words(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_shows_whether_the_terminal_is_connected_and_since_when_it_has_had_no_reply() {
        let said = |connected, answered_seconds_ago| {
            describe_network(&NetworkState {
                connected,
                answered_seconds_ago,
                waits_seconds: None,
                storage_failed: false,
            })
        };
        assert_eq!(said(true, Some(12)), "connected to NATS, the cluster answered 12 s ago");
        assert!(said(true, None).ends_with("has not answered since the agent started"));
        let away = said(false, Some(90_000));
        assert!(away.contains("doctor") && away.ends_with("answered 25 h ago"), "{away}");
    }
}
