//! The setup shared by the commands that talk to a protected site: `access-token` and `proxy`.

use super::args::SiteArgs;
use super::exit::{FAILED, Failure, USAGE};
use super::license::socket_of;
use crate::access::Exchange;
use crate::net::ProxySetting;
use crate::platform::authorities;
use std::path::Path;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

pub fn exchange(wanted: &SiteArgs, config_file: &Path, time_limit: Duration) -> Result<Exchange, Failure> {
    if let Some(file) = &wanted.ca_file
        && let Err(why) = authorities::read_required(file)
    {
        return Err(Failure::new(USAGE, format!("cannot use --ca-file `{}`: {why}", file.display())));
    }
    Ok(Exchange {
        site: wanted.url.clone(),
        app: wanted.app.clone(),
        socket: wanted.socket.clone().unwrap_or_else(|| socket_of(config_file)),
        ca_file: wanted.ca_file.clone(),
        proxy: ProxySetting::of(None, wanted.proxy_file.as_deref(), wanted.no_proxy.as_ref()),
        time_limit,
    })
}

pub fn block_on(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(16).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::new(FAILED, error))?;
    let result = runtime.block_on(work);
    // A name lookup that hangs must not delay the exit.
    runtime.shutdown_background();
    result
}

/// Runs `work` until SIGTERM or SIGINT.
pub async fn until_stopped(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::new(FAILED, error));
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    tokio::select! {
        result = work => result,
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}
