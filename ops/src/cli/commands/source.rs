//! `muster source`: manages NATS users (sources) and their permissions.

mod bans;
mod rotate;
mod set;

use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use events::ids::{DeviceId, LotId, RegionName, SourceName};
use nodes_client::exit::usage;
use nodes_client::files::read_pem;
use ops_install::nats::{Inbox, NODES, Registry, ServerTls};
use ops_present::output::Table;
use platform::entropy::OsEntropy;
use serde::Serialize;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(crate) enum SourceCommand {
    Set(set::SetArguments),
    Init(InitArguments),
    Rotate(rotate::RotateArguments),
    Add(AddArguments),
    /// Remove a source
    Remove {
        /// Name of the source
        source: SourceName,
        #[command(flatten)]
        place: FolderArgument,
    },
    /// List the sources
    List(FolderArgument),
    Ban(bans::BanArguments),
    Unban(bans::UnbanArguments),
    /// List the banned sources
    Bans,
}

#[derive(Args)]
pub(crate) struct FolderArgument {
    /// Directory that contains sources.json, nats.conf and the password files
    #[arg(long, value_name = "DIR", default_value = "nats", env = "MUSTER_SOURCES")]
    dir: PathBuf,
}

/// Create the NATS configuration of a region
///
/// The command writes the list of sources, a NATS user for the nodes, and a nats.conf. Start the server with
/// `nats-server --config DIR/nats.conf`. The nodes log in as `nodes` with the password in DIR/nodes.password (`muster
/// cluster init --nats-user nodes --nats-password-file …`).
#[derive(Args)]
pub(crate) struct InitArguments {
    #[command(flatten)]
    place: FolderArgument,
    /// Region that the server serves
    #[arg(long, value_name = "NAME", default_value = "home")]
    region: RegionName,
    /// Address that the server listens on
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:4222")]
    listen: String,
    #[command(flatten)]
    tls: Tls,
}

/// Without a certificate, clients send their passwords unencrypted, and the password is all that identifies a NATS
/// user.
#[derive(Args)]
struct Tls {
    /// Server certificate (PEM), valid for the host names that nodes and terminals use. The server then accepts only
    /// TLS connections. Specify a local file, or an absolute path on the server
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
}

/// Add a source (a NATS user)
///
/// NATS restricts the connection to the subjects of this source, so a client with the password can publish only as
/// this source.
///
/// With NATS auth callout (`muster source set --auth-callout`), only shops and gateways that serve many terminals
/// need a source, and the server needs no reload. Without it, add one source per terminal and then reload the server
/// (`nats-server --signal reload`, or SIGHUP).
#[derive(Args)]
pub(crate) struct AddArguments {
    /// Name of the source
    source: SourceName,
    #[command(flatten)]
    place: FolderArgument,
    #[command(flatten)]
    who: InboxArguments,
    /// Add the user to the server configuration, so that it can log in while no node is available. This requires a
    /// reload, which disconnects every terminal if auth callout is enabled
    #[arg(long = "static")]
    is_static: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct InboxArguments {
    /// The single terminal that uses this source
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
    /// For a terminal of this lot that cannot decrypt its identity record; it can only report tampering
    #[arg(long, value_name = "LOT")]
    lot: Option<LotId>,
    /// For a source with many terminals, such as a gateway or `muster dev fleet --token`
    #[arg(long, value_name = "TOKEN")]
    token: Option<String>,
}

#[derive(Serialize)]
struct SourceOutput {
    source: String,
    password_file: PathBuf,
    config: PathBuf,
    /// Whether passwords are sent encrypted.
    encrypted: bool,
    /// Whether the server must reload its configuration.
    reload: bool,
}

#[derive(Serialize)]
struct SourceRow<'a> {
    source: &'a SourceName,
    hears: &'a Inbox,
    /// The nodes authenticate this user through NATS auth callout; otherwise it is a static user of the server.
    by_gate: bool,
}

pub(crate) async fn run(global: &Global, command: SourceCommand) -> Result<()> {
    match command {
        SourceCommand::Set(arguments) => set::run(global, arguments),
        SourceCommand::Init(arguments) => init(global, arguments),
        SourceCommand::Rotate(arguments) => rotate::run(global, arguments),
        SourceCommand::Add(arguments) => add(global, arguments),
        SourceCommand::Remove { source, place } => remove(global, &source, &place.dir),
        SourceCommand::List(place) => list(global, &place.dir),
        SourceCommand::Ban(arguments) => bans::ban(global, arguments).await,
        SourceCommand::Unban(arguments) => bans::unban(global, arguments).await,
        SourceCommand::Bans => bans::list(global).await,
    }
}

fn init(global: &Global, arguments: InitArguments) -> Result<()> {
    let dir = &arguments.place.dir;
    let tls = server_tls(&arguments.tls)?;
    let registry = Registry::create(dir, arguments.region, &arguments.listen, tls, &OsEntropy)?;
    let output = output(NODES.to_owned(), dir.join(format!("{NODES}.password")), &registry, false);
    global.print(&output, |output| {
        let clear = match output.encrypted {
            true => "",
            false => "\nNothing is encrypted, so anybody on the network can read every password. Pass --tls-cert and --tls-key to enable TLS",
        };
        format!(
            "Start the server:\n  nats-server --config {}\nThe nodes are user `{NODES}`, with the password in {}{clear}",
            output.config.display(),
            output.password_file.display()
        )
    })
}

fn output(source: String, password_file: PathBuf, registry: &Registry, reload: bool) -> SourceOutput {
    SourceOutput {
        source,
        password_file,
        config: registry.config_file(),
        encrypted: registry.is_encrypted(),
        reload,
    }
}

fn server_tls(given: &Tls) -> Result<Option<ServerTls>> {
    let (Some(certificate), Some(key)) = (&given.tls_cert, &given.tls_key) else { return Ok(None) };
    let tls = ServerTls::new(for_server("--tls-cert", certificate)?, for_server("--tls-key", key)?);
    if tls.certificate.exists() && tls.key.exists() {
        check_pair(&tls).map_err(usage)?;
    }
    Ok(Some(tls))
}

/// The path for the server's configuration, which must not depend on the server's working directory.
fn for_server(flag: &str, path: &Path) -> Result<PathBuf> {
    // Symbolic links are not resolved, because a renewal of the certificate may change their target.
    let absolute = if path.exists() { std::path::absolute(path)? } else { path.to_owned() };
    let text =
        absolute.to_str().filter(|text| !text.contains(['"', '\\']) && !text.contains(char::is_control));
    match text {
        None => Err(usage(format!("{flag}: expected a path without quotes, `\\` and control characters"))),
        Some(_) if !absolute.is_absolute() => {
            let why = "does not exist; expected a local file, or an absolute path on the server";
            Err(usage(format!("{flag}: {} {why}", path.display())))
        }
        Some(_) => Ok(absolute),
    }
}

/// Checks that the key matches the certificate, because the server would not start otherwise.
fn check_pair(tls: &ServerTls) -> Result<()> {
    let chain = nodes::tls::certificates(&tls.certificate)?;
    let key = nodes::tls::private_key(&tls.key)?;
    [&tls.certificate, &tls.key].into_iter().try_for_each(|file| check_plain(file))?;
    let builder = rustls::ServerConfig::builder_with_provider(nodes::tls::provider());
    let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
    builder
        .with_single_cert(chain, key)
        .map(drop)
        .with_context(|| format!("{} is not the key of {}", tls.key.display(), tls.certificate.display()))
}

/// Checks that nats-server can parse the PEM file. It accepts fewer variants of the format than muster does.
fn check_plain(file: &Path) -> Result<()> {
    let sections = |text: &[u8]| {
        text.split(|byte| *byte == b'\n').filter(|line| line.starts_with(b"-----BEGIN ")).count()
    };
    if sections(&nodes_client::files::read_bytes(file)?) == sections(read_pem(file)?.as_bytes()) {
        return Ok(());
    }
    bail!(
        "{}: nats-server cannot read it as it was saved; save it as UTF-8 without a byte-order mark, with `-----BEGIN` at the \
         beginning of a line",
        file.display()
    )
}

fn add(global: &Global, arguments: AddArguments) -> Result<()> {
    let inbox = match arguments.who {
        InboxArguments { device: Some(device), .. } => Inbox::Device(device),
        InboxArguments { lot: Some(lot), .. } => Inbox::Lot(lot),
        InboxArguments { token: Some(token), .. } => Inbox::Token(checked(token)?),
        _ => return Err(usage("specify the terminals of the source with --device, --lot or --token")),
    };
    let (_lock, mut registry) = Registry::load_to_change(&arguments.place.dir)?;
    let reload = arguments.is_static || !registry.has_gate();
    let is_terminal = matches!(inbox, Inbox::Device(_) | Inbox::Lot(_));
    let password_file = match arguments.is_static {
        true => registry.add_static(&arguments.source, inbox, &OsEntropy)?,
        false => registry.add(&arguments.source, inbox, &OsEntropy)?,
    };
    let output = output(arguments.source.to_string(), password_file, &registry, reload);
    global.print(&output, |output| {
        let ca =
            if output.encrypted { "\n  ca_file = \"…\"  # the CA of the server's certificate" } else { "" };
        let first = match (output.reload, is_terminal && registry.has_gate()) {
            (true, _) => "Reload the server, then the agent connects with",
            (false, true) => {
                "With auth callout, a terminal needs no source: without `source` and `user`, its agent logs in \
                 with its provisioned key. This source can connect immediately with"
            }
            (false, false) => "The source can connect immediately with",
        };
        format!(
            "{first}\n  source = \"{source}\"\n  [nats]\n  user = \
             \"{source}\"\n  password_file = \"{}\"{ca}",
            output.password_file.display(),
            source = output.source,
        )
    })
}

/// Validates a token of a NATS subject. A wildcard would also match other clients' messages.
fn checked(token: String) -> Result<String> {
    let good = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    // The token is the second part of the inbox subjects, where `v1` would match all messages from terminals.
    if (3..=32).contains(&token.len()) && token.chars().all(good) {
        Ok(token)
    } else {
        Err(usage("--token: expected 3 to 32 letters, digits, `-` or `_`"))
    }
}

fn remove(global: &Global, source: &SourceName, dir: &Path) -> Result<()> {
    let (_lock, mut registry) = Registry::load_to_change(dir)?;
    let by_gate = registry.sources().any(|(name, entry)| name == source && entry.by_gate);
    let removed = registry.remove(source)?;
    global.print(&serde_json::json!({ "source": source, "removed": removed }), |_| {
        if by_gate {
            let region = registry.region();
            format!(
                "{source} was removed from the list, but its password is still valid. To block it, run\n  muster source ban \
                 {region}.{source} --reason …"
            )
        } else if removed {
            format!("{source} is removed. Reload the server to end its connections")
        } else {
            format!("there is no source {source}; nothing changed")
        }
    })
}

fn list(global: &Global, dir: &Path) -> Result<()> {
    let registry = Registry::load(dir)?;
    let listed: Vec<_> = registry
        .sources()
        .map(|(source, entry)| SourceRow { source, hears: &entry.inbox, by_gate: entry.by_gate })
        .collect();
    global.print(&listed, |listed| {
        let mut table = Table::with_head(&["source", "terminals", "authenticated by"]);
        for source in listed {
            let hears = match source.hears {
                Inbox::Device(device) => device.to_string(),
                Inbox::Lot(lot) => format!("{lot} (tamper reports only)"),
                Inbox::Token(token) => format!("all that use token {token}"),
            };
            let by = if source.by_gate { "the nodes" } else { "the server" };
            table.row([source.source.to_string(), hears, by.to_owned()]);
        }
        table.to_string()
    })
}
