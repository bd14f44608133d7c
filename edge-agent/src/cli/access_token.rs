//! `muster-agent access-token`: prints an access token, or keeps one fresh in a file.

use super::args::AccessTokenArgs;
use super::exit::{FAILED, Failure, REFUSED, UNREACHABLE, USAGE};
use super::license::exit_code;
use super::output::Output;
use super::site;
use crate::access::{AccessError, Current, Grant, TokenFile};
use crate::license::client::Client;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// Timers stop during suspend, so `--watch` checks the boot clock at least this often.
const WATCH_INTERVAL_MAX: Duration = Duration::from_secs(2);
const WATCH_INTERVAL_MIN: Duration = Duration::from_millis(100);

pub fn run(wanted: &AccessTokenArgs, config_file: &Path, output: Output) -> Result<(), Failure> {
    let exchange = site::exchange(&wanted.site, config_file, Duration::from_secs(wanted.timeout))?;
    let socket = exchange.socket.clone();
    let file = TokenFile::new(exchange, wanted.file.clone())?;
    site::block_on(async {
        match wanted.watch {
            true => site::until_stopped(watch(&file, &socket, wanted.renew, output)).await,
            false => print(&file, wanted.renew, output).await,
        }
    })
}

async fn print(file: &TokenFile, renew: bool, output: Output) -> Result<(), Failure> {
    let Current { grant, renewal_error } = file.get(renew).await?;
    if let Some(error) = renewal_error {
        tracing::warn!("cannot renew the access token, which is still valid: {error}");
    }
    let mut answer = describe(&grant, file);
    answer["access_token"] = grant.access_token.as_str().into();
    output.answer(&answer, || grant.access_token.as_str().to_owned());
    Ok(())
}

/// Returns only if the files cannot be used. It prints no token, because a service's output goes to a log.
async fn watch(file: &TokenFile, socket: &Path, mut renew: bool, output: Output) -> Result<(), Failure> {
    // This value changes with the license token. It is `None` if the agent is down, or too old to report its state.
    let license = || {
        let state = Client { socket, time_limit: WATCH_INTERVAL_MAX }.state().ok();
        state.filter(|state| state.play).map(|state| (state.until, state.ask_code, state.key_set))
    };
    let (mut announced, mut known) = (None, license());
    loop {
        match file.get(std::mem::take(&mut renew)).await {
            Err(error @ AccessError::File { .. }) => return Err(error.into()),
            Err(error) | Ok(Current { renewal_error: Some(error), .. }) => {
                tracing::warn!("cannot get a new access token, will retry: {error}");
            }
            Ok(Current { grant, .. }) if announced.as_ref() != Some(&grant.access_token) => {
                output.answer(&describe(&grant, file), || {
                    format!("{}: access token valid for {} s", file.path().display(), grant.expires_in)
                });
                announced = Some(grant.access_token);
            }
            Ok(_) => {}
        }
        loop {
            tokio::time::sleep(file.due_in()?.clamp(WATCH_INTERVAL_MIN, WATCH_INTERVAL_MAX)).await;
            // Renew when the license token changes. Entering the activation code ends the sessions of the old token,
            // and this process never sees the resulting 401.
            if license().is_some_and(|now| known.replace(now) != Some(now)) {
                file.make_due()?;
            }
            if file.due_in()?.is_zero() {
                break;
            }
        }
    }
}

fn describe(grant: &Grant, file: &TokenFile) -> Value {
    let Grant { access_token: _, expires_in, renew_in, device, plan, entitlements } = grant;
    json!({
        "expires_in": expires_in, "renew_in": renew_in, "device": device, "plan": plan, "entitlements": entitlements,
        "file": file.path().to_string_lossy(),
    })
}

impl From<AccessError> for Failure {
    fn from(error: AccessError) -> Self {
        let code = match &error {
            AccessError::Agent(error) => exit_code(error),
            AccessError::Refused(refusal) if refusal.status < 500 => REFUSED,
            AccessError::BadResponse { .. } => FAILED,
            AccessError::Http { .. } if error.is_about_certificate() => FAILED,
            AccessError::Refused(_) | AccessError::Http { .. } | AccessError::Timeout(_) => UNREACHABLE,
            AccessError::File { .. } => USAGE,
        };
        Failure::new(code, error)
    }
}
