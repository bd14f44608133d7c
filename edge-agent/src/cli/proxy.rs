//! `muster-agent proxy`: runs the local proxy. It never prints the secret, because a service's output goes to a log.

use super::args::ProxyArgs;
use super::exit::{FAILED, Failure, LOCKED, USAGE};
use super::output::Output;
use super::site;
use crate::local_proxy::{LocalProxy, Settings, StartError, Texts};
use crate::shell::supervisor::Supervisor;
use serde_json::json;
use std::path::Path;
use std::time::Duration;

/// A renewal has two requests, and a reverse proxy may wait 10 s for a frozen authorizer in each.
const RENEWAL_TIME_LIMIT: Duration = Duration::from_secs(25);

pub fn run(wanted: &ProxyArgs, config_file: &Path, output: Output) -> Result<(), Failure> {
    for origin in wanted.origin.iter().map(ToString::to_string) {
        if origin.contains('*') {
            tracing::warn!("--origin {origin} matches no host; use --wildcard-origin");
        } else if origin.starts_with("http:") && wanted.site.url.to_string().starts_with("https:") {
            tracing::warn!("--origin {origin} receives the token in plain text; use https://");
        }
    }
    let settings = Settings {
        exchange: site::exchange(&wanted.site, config_file, RENEWAL_TIME_LIMIT)?,
        origins: wanted.origin.clone(),
        wildcards: wanted.wildcard_origin.clone(),
        listen: wanted.listen,
        url_file: wanted.url_file.clone(),
        retry_for: wanted.retry_for.map(Duration::from_secs),
        playlist_bytes_max: usize::from(wanted.max_playlist_mib) << 20,
        texts: Texts::read(wanted.texts.as_deref()).map_err(|why| Failure::new(USAGE, why))?,
    };
    site::block_on(site::until_stopped(async {
        let proxy = LocalProxy::bind(settings).map_err(failure)?;
        let (address, file) = (proxy.address(), proxy.url_file().to_string_lossy());
        output.answer(&json!({"listen": address.to_string(), "url_file": file}), || {
            format!("listening on {address}; the URL for players is in {file}")
        });
        Supervisor::from_environment().ready();
        match proxy.serve().await {}
    }))
}

fn failure(error: StartError) -> Failure {
    let code = match error {
        StartError::Site(_) | StartError::File(_) => USAGE,
        StartError::Locked(_) => LOCKED,
        StartError::Listen { .. } => FAILED,
    };
    Failure::new(code, error)
}
