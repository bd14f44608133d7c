//! Checks the license token on flash, and the folder of the socket from which apps get it.

use super::finding::FindingCode::{
    AppsOff, LicenseExpired, LicenseHeld, LicenseNone, LicenseNotAuthentic, LicenseSocketMissing,
    LicenseSocketUnsafe,
};
use super::finding::Report;
use crate::machine::StateSummary;
use crate::shell::config::Config;
use crate::shell::control;
use crate::shell::owner::agents_user;
use events::keyring::ClusterPublic;
use events::license::{Claims, TokenError, token};
use events::time::Timestamp;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Verifies the stored token as the agent would, and returns the time that it used. `wall` is the terminal's wall
/// clock.
pub fn verify(
    config: &Config,
    cluster: &ClusterPublic,
    state: &StateSummary,
    wall: Timestamp,
) -> Option<(Result<Claims, TokenError>, Timestamp)> {
    let held = state.license_token.as_ref()?;
    // The terminal's clock is used only until the first authenticated reply of a boot.
    let has_heard = control::network(&config.state_dir).is_some_and(|now| now.answered_seconds_ago.is_some());
    let sealed = state.time_reached.max(state.time_floor);
    let at = if has_heard { sealed } else { state.known_time(wall) };
    let keys =
        [&cluster.license_key].into_iter().chain(&state.previous_license_key).chain(&config.license.keys);
    let mut judged = keys.map(|key| token::verify(key, held, at));
    Some((
        judged.find(|judged| *judged != Err(TokenError::Signature)).unwrap_or(Err(TokenError::Signature)),
        at,
    ))
}

pub fn examine(
    config: &Config,
    cluster: &ClusterPublic,
    state: &StateSummary,
    wall: Timestamp,
    report: &mut Report,
) {
    let Some((judged, at)) = verify(config, cluster, state, wall) else {
        let why = state.service.map(|service| format!("; the cluster's reason is `{}`", service.reason));
        return report.add(LicenseNone, format!("the state contains no token{}", why.unwrap_or_default()));
    };
    match judged {
        Ok(claims) if claims.device == state.device => {
            report.add(LicenseHeld, format!("plan `{}`, lease until {}", claims.plan, claims.expires));
        }
        Ok(claims) => report.add(LicenseNotAuthentic, format!("the token belongs to {}", claims.device)),
        Err(TokenError::Expired(end)) => {
            report.add(LicenseExpired, format!("expired at {end}; the current time is {at}"))
        }
        Err(error) => report.add(LicenseNotAuthentic, error),
    }
}

pub fn socket(config: &Config, report: &mut Report) {
    if !config.license.is_used() {
        return report.add(AppsOff, "[license] lists no user");
    }
    let folder = config.license.socket.parent().unwrap_or(Path::new("/"));
    let Ok(metadata) = folder.metadata() else {
        return report.add(LicenseSocketMissing, format!("`{}` does not exist", folder.display()));
    };
    let ours = metadata.uid() == 0 || metadata.uid() == agents_user(&config.state_dir);
    if metadata.mode() & 0o022 != 0 || !ours {
        let mode = metadata.mode() & 0o777;
        let about = format!("`{}` has mode {mode:04o} and owner {}", folder.display(), metadata.uid());
        report.add(LicenseSocketUnsafe, about);
    }
}
