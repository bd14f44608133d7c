//! `muster-agent access-token`: prints an access token, or keeps one fresh in a file.

use super::args::AccessTokenArgs;
use super::exit::{FAILED, Failure, REFUSED, UNREACHABLE, USAGE};
use super::license::exit_code;
use super::output::Output;
use super::site;
use crate::access::{AccessError, AccessToken, Current, Demand, Grant, TokenConsumer, TokenFile, keep_fresh};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

pub fn run(wanted: &AccessTokenArgs, config_file: &Path, output: Output) -> Result<(), Failure> {
    let exchange = site::exchange(&wanted.site, config_file, Duration::from_secs(wanted.timeout))?;

    let file = TokenFile::new(exchange, wanted.file.clone())?;
    site::block_on(async {
        match wanted.watch {
            true => site::until_stopped(watch(&file, wanted.renew, output)).await,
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

/// Returns only if the files cannot be used.
async fn watch(file: &TokenFile, renew: bool, output: Output) -> Result<(), Failure> {
    let demand = if renew { Demand::Replacement } else { Demand::Token };
    match keep_fresh(file, Watcher { file, output, demand, announced: None }).await? {}
}

/// It prints no token, because a service's output goes to a log.
struct Watcher<'a> {
    file: &'a TokenFile,
    output: Output,
    demand: Demand,
    announced: Option<AccessToken>,
}

impl TokenConsumer for Watcher<'_> {
    type Error = AccessError;

    async fn wait(&mut self, pause: Duration) -> Demand {
        if self.demand == Demand::None {
            tokio::time::sleep(pause).await;
        }
        std::mem::take(&mut self.demand)
    }

    async fn receive(&mut self, result: Result<Current, AccessError>) -> Result<(), AccessError> {
        match result {
            Err(error @ AccessError::File { .. }) => return Err(error),
            Ok(Current { grant, renewal_error: None })
                if self.announced.as_ref() != Some(&grant.access_token) =>
            {
                self.output.answer(&describe(&grant, self.file), || {
                    format!("{}: access token valid for {} s", self.file.path().display(), grant.expires_in)
                });
                self.announced = Some(grant.access_token);
            }
            _ => {}
        }
        Ok(())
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
