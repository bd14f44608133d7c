//! `muster authorizer`: runs the forward-auth sidecar in the foreground, or rotates the keys of all authorizers.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use authorizer::{Config, Server};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use nodes::config::TelemetryConfig;
use nodes::telemetry::Telemetry;
use nodes_api::RotateAuthorizerKeys;
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use platform::clock::SystemClock;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};

/// Protect a service by answering forward-auth requests from nginx, Caddy or Traefik
///
/// The authorizer issues access tokens to terminals that may use the service, checks each request, and
/// reports abuse to the cluster. It requires a context with the role `authorizer`, and runs until SIGTERM or
/// Ctrl-C. SIGHUP reloads its settings. While the cluster is down, it serves from its cached state.
/// See docs/service/reverse-proxy.md.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct AuthorizerArguments {
    /// Configuration file (TOML); without one, the defaults apply
    #[arg(long, value_name = "FILE", env = "MUSTER_AUTHORIZER_CONFIG")]
    config: Option<PathBuf>,
    /// Address and port to listen on [default: 127.0.0.1:7600]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Directory for cached keys and device state [default: /var/lib/muster-authorizer]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// Check the configuration and the cluster credentials, then exit
    #[arg(long)]
    check: bool,
    /// Print a reverse proxy's configuration or the example settings, then exit
    #[arg(long, value_name = "FILE", value_parser = PossibleValuesParser::new(examples().map(|(name, _)| name)))]
    example: Option<String>,
    #[command(subcommand)]
    command: Option<AuthorizerCommand>,
}

#[derive(Subcommand)]
enum AuthorizerCommand {
    /// Rotate the signing key of all authorizers without failing any request (requires the admin role)
    RotateKeys {
        /// Stop accepting previous keys immediately, for example after a theft. Every player gets one 401
        /// response and renews its token
        #[arg(long)]
        revoke_previous: bool,
        #[command(flatten)]
        signature: Signature,
    },
}

pub(crate) async fn run(global: &Global, arguments: AuthorizerArguments) -> Result<()> {
    let AuthorizerArguments { config, listen, state_dir, check, example, command } = arguments;
    if let Some((file, text)) = examples().find(|(name, _)| example.as_deref() == Some(name)) {
        return global.answer(fields! { file, text }, text);
    }
    if let Some(AuthorizerCommand::RotateKeys { revoke_previous, signature }) = command {
        return rotate_keys(global, revoke_previous, signature).await;
    }
    if !check {
        nodes::telemetry::queue_log_output();
    }
    let load = || {
        let mut config = config.as_deref().map(Config::load).transpose()?.unwrap_or_default();
        config.listen = listen.unwrap_or(config.listen);
        config.state_dir = state_dir.clone().unwrap_or(config.state_dir);
        if config.trusted_proxies.iter().any(|range| range.prefix_len() == 0) {
            nodes_client::stderr::say(
                "muster: `trusted_proxies` includes every address, so clients can choose their own address",
            );
        }
        Ok(config)
    };
    let mut hangup = signal(SignalKind::hangup())?;
    let config = load()?;
    let context_file = context_file(global, &config).map(PathBuf::from);
    let context = Context::load(context_file.as_deref())?;
    let authorizer::config::Telemetry { otlp_endpoint, ca_file } = config.telemetry.clone();
    let telemetry = TelemetryConfig { otlp_endpoint, ca_file, ..TelemetryConfig::default() };
    nodes::telemetry::check(&telemetry).map_err(usage)?;
    context.client.iter().for_each(options::warn_before_end);
    if check {
        if let Some(file) =
            config.state_dir.ancestors().find(|path| path.exists()).filter(|path| !path.is_dir())
        {
            return Err(usage(format!(
                "`state_dir` cannot be created: {} is not a directory",
                file.display()
            )));
        }
        let (api, cluster) = (Api::of(&context)?, context.cluster);
        authorizer::cluster::fetch_keys(&api, cluster).await?;
        // An unknown plan is no error, because it may not have been sold yet.
        let clock = Arc::new(SystemClock::new());
        let warnings = match authorizer::cluster::fetch_unknown_plans(&api, cluster, config, clock).await {
            Ok(plans) => Vec::from_iter(plans.iter().map(|plan| {
                format!("no device has the plan `{plan}` of `limits.channels.plans`; check its spelling")
            })),
            Err(error) => vec![format!("cannot check the names in `limits.channels.plans`: {error:#}")],
        };
        let lines: String = warnings.iter().map(|warning| format!("\nwarning: {warning}")).collect();
        let text = format!("the settings are valid, and cluster {cluster} accepts the login{lines}");
        return global.answer(fields! { ok: true, cluster, warnings }, &text);
    }
    let _telemetry = Telemetry::start(
        &telemetry,
        "muster-authorizer",
        std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim(),
    )?;
    let (mut terminate, interrupted) = (signal(SignalKind::terminate())?, ops_present::stop::asked()?);
    let mut server = Server::start(config, &context, Arc::new(SystemClock::new())).await?;
    let mut interrupted = std::pin::pin!(interrupted);
    loop {
        tokio::select! {
            _ = terminate.recv() => break,
            () = &mut interrupted => break,
            _ = hangup.recv() => {
                match Context::load(context_file.as_deref()) {
                    Ok(new) if new.cluster == context.cluster => server.set_nodes(new.apis),
                    _ => nodes_client::stderr::say("muster: cannot use the changed context; keeping the previous nodes"),
                }
                server.reload(load());
            }
            error = server.failed() => return Err(error),
        }
    }
    server.stop().await;
    Ok(())
}

fn examples() -> impl Iterator<Item = (&'static str, &'static str)> {
    ops_install::host::NGINX_SNIPPETS.into_iter().chain([
        ("Caddyfile", include_str!("../../../deploy/proxies/Caddyfile")),
        ("traefik.yml", include_str!("../../../deploy/proxies/traefik.yml")),
        ("authorizer.toml", include_str!("../../../deploy/authorizer.toml")),
    ])
}

/// The flag overrides the file. `MUSTER_CONTEXT` does not, since it usually names the operator's own login.
fn context_file<'a>(global: &'a Global, config: &'a Config) -> Option<&'a std::path::Path> {
    let is_flag = |word: OsString| word == "--context" || word.as_encoded_bytes().starts_with(b"--context=");
    let flag = global.context.as_ref().filter(|_| std::env::args_os().any(is_flag));
    flag.or(config.context.as_ref()).or(global.context.as_ref()).map(PathBuf::as_path)
}

async fn rotate_keys(
    global: &Global,
    revoke_previous: bool,
    Signature { reason, by }: Signature,
) -> Result<()> {
    let request = RotateAuthorizerKeys { revoke_previous, by: Some(by), reason };
    let done = authorizer::cluster::rotate_keys(&global.api()?, &request).await?;
    let previous = if revoke_previous { "are no longer accepted" } else { "are accepted for another hour" };
    global.print(&done, |done| {
        format!("authorizers sign with a new key as of log index {}; previous keys {previous}", done.index)
    })
}
