//! `muster console`: serves the web console.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_client::exit::usage;
use ops_console::{Console, Guard, Team, TeamConfig, set_time_zone};
use ops_present::times::Zone;
use platform::entropy::OsEntropy;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use tokio::net::TcpListener;

/// Serve the web console: fleet overview, cases, device history, detection rules and rollouts
///
/// By default, the console listens only on the loopback interface and runs until Ctrl-C. The printed URL
/// works once, in one browser, and gives that browser the permissions of the context. To connect from another
/// machine, use `ssh -L` with any local port, and put that port in the URL.
///
/// With --serve, the console is a shared service over TLS. Each user logs in and acts under their own name.
#[derive(Args)]
pub(crate) struct ConsoleArguments {
    /// Port on the loopback interface [default: any free port]
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Name that the log records for commands sent from the console
    #[arg(long, value_name = "NAME", env = "USER", default_value = "operator")]
    by: String,
    /// Serve a team, using this configuration file [default: console.toml]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "console.toml", conflicts_with = "port")]
    serve: Option<PathBuf>,
    /// Show and read dates in this time zone, such as Europe/Berlin [default: `time_zone` in the --serve file, or UTC]
    #[arg(long, value_name = "NAME")]
    time_zone: Option<Zone>,
}

pub(crate) async fn run(global: &Global, arguments: ConsoleArguments) -> Result<()> {
    fileio::log_output::start(fileio::log_output::QueueOptions {
        bytes_max: 1 << 20,
        report_dropped: |count| nodes_client::stderr::say(&format!("muster: {count} log lines were dropped")),
    });
    let stop = ops_present::stop::asked()?;
    tokio::select! {
        ended = serve(global, arguments) => ended,
        () = stop => Ok(()),
    }
}

async fn serve(global: &Global, arguments: ConsoleArguments) -> Result<()> {
    if let Some(file) = &arguments.serve {
        let config = TeamConfig::load(file)?;
        let configured = config.time_zone.as_deref().map(str::parse).transpose();
        let configured = configured.map_err(|why| usage(format!("{}: time_zone: {why}", file.display())))?;
        set_time_zone(arguments.time_zone.or(configured).unwrap_or_default());
        let address = config.origin.clone();
        let served = Team::new(config, &global.context()?).await?.listen()?;
        global.answer(fields! { address }, &format!("The console is at {address}"))?;
        return served.await;
    }
    set_time_zone(arguments.time_zone.unwrap_or_default());
    let api = global.api()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, arguments.port)).await;
    let listener = listener
        .map_err(|error| usage(format!("port {}: {error}; omit --port to use a free one", arguments.port)))?;
    let port = listener.local_addr()?.port();
    let guard = Guard::new(port, &OsEntropy);
    let address = guard.address();
    let console = Console::new(api, arguments.by, guard);
    let address = address.as_str();
    let text = format!(
        "Open this address in a browser; it works once:\n  {address}\nPress Ctrl-C to stop the console."
    );
    global.answer(fields! { address }, &text)?;
    console.serve(listener).await
}
