//! `muster cluster`: creates the files of a cluster, and maintains it.

mod bootstrap;
pub(super) mod bundle;
mod certify;
mod deploy;
mod extend;
pub(super) mod heartbeat_interval;
mod install;
mod move_nats;
mod remote;
mod replace_ca;
mod server;
mod transfer;

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{Args, Subcommand};
use events::ids::RegionName;
use nodes_api::{DeclareRestore, endpoints};
use nodes_client::exit::usage;
use ops_install::cluster::regions::{NatsHost, Regions, round_trip};
use ops_install::cluster::{ClusterFiles, ClusterPlan, NatsAccess, NodePlan, init, node_configs};
use ops_present::output::shell_word;
use ops_present::times::this_year;
use platform::entropy::OsEntropy;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

/// The default port of a nats-server.
const NATS_PORT: u16 = 4222;

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    Init(Box<InitArguments>),
    Bundle(bundle::BundleArguments),
    Install(install::InstallArguments),
    Bootstrap(bootstrap::BootstrapArguments),
    Extend(extend::ExtendArguments),
    /// Report a restore from backup, so that terminals with newer data are not flagged as clones
    ///
    /// The cluster starts a new generation. Terminals learn about it with their next ticket, and resume or
    /// re-key automatically. For ten minutes, rejected requests do not count as signs of an attack. Run this
    /// command once, as soon as the cluster has a leader again. You do not need it after
    /// `muster backup restore`. It also acknowledges the health issue WRITES_LOST.
    Restored,
    Certify(certify::CertifyArguments),
    ReplaceCa(replace_ca::ReplaceCaArguments),
    MoveNats(move_nats::MoveNatsArguments),
    TransferLeader(transfer::TransferArguments),
    SetHeartbeat(heartbeat_interval::SetHeartbeatArguments),
}

/// Create a new cluster: its keys and files or, with --server, a complete installation on one host
///
/// The command creates the cluster's identity and keyring, a certificate authority, a certificate and a
/// configuration file for each node, the operator token, and the context file that other commands use. Without
/// --server, it does not start anything.
///
/// Each node's data directory contains a bootstrap file. The node deletes it on its first start, so that a
/// node that has lost its data cannot start again with its old ID.
///
/// With --bundles, continue with `muster cluster install` on each host (docs/operate/installation.md). Otherwise, copy
/// `nodes/<n>`, `keyring.json`, `ca.pem` and, if they exist, `nats-ca.pem` and `nats.password` to each host, and
/// run `muster node --config nodes/<n>/node.toml` there. Store `operator.token` (nodes know only its digest),
/// `ca.key` and a copy of `keyring.json` somewhere other than these hosts.
#[derive(Args)]
#[command(group(clap::ArgGroup::new("nats_servers").args(["nats_host", "server"])))]
pub(crate) struct InitArguments {
    /// Directory for the cluster's files; it must not contain a cluster yet
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Install and start everything on this host, over SSH unless it is this machine: a node, nats-server with auth
    /// callout, an authorizer, a console and backups. Terminals must reach the host under this name. After a failure,
    /// repeat the command. See docs/start/first-server.md
    #[arg(long, value_name = "[USER@]HOST", value_parser = server::parse, group = "authorizers",
          conflicts_with_all = ["nodes", "host", "nats", "nats_host", "nats_user", "nats_ca", "round_trip"])]
    server: Option<server::Server>,
    /// Number of nodes on this host; for several hosts, pass --host once per node instead
    #[arg(long, value_name = "N", default_value_t = 3, conflicts_with = "host")]
    nodes: u16,
    /// Host at which peers and operators reach a node, and its region: HOST or HOST@REGION; once per node
    #[arg(long, value_name = "HOST[@REGION]")]
    host: Vec<String>,
    /// Region of the nodes whose --host does not specify one
    #[arg(long, value_name = "NAME", default_value = "home")]
    region: RegionName,
    /// Peer port of the first node; incremented for further nodes on the same host
    #[arg(long, value_name = "PORT", default_value_t = 7400)]
    peers_port: u16,
    /// API port of the first node; incremented for further nodes on the same host
    #[arg(long, value_name = "PORT", default_value_t = 7500)]
    api_port: u16,
    /// NATS servers, version 2.12.7 or newer
    #[arg(long, value_name = "URL", required_unless_present_any = ["nats_host", "server"], value_delimiter = ',')]
    nats: Vec<String>,
    /// Also create the files for a nats-server: HOST or HOST@REGION, where HOST can be HOST:PORT; can be
    /// repeated. The files include gateways between regions, certificates and the nodes' credentials, so no
    /// other --nats… option is needed
    #[arg(long, value_name = "HOST[@REGION]", conflicts_with_all = ["nats", "nats_user", "nats_ca"])]
    nats_host: Vec<String>,
    /// Name at which terminals reach a region's nats-servers if it differs from their host names, such as
    /// that of a load balancer: HOST or HOST@REGION, where HOST can be HOST:PORT; can be repeated
    #[arg(long, value_name = "HOST[@REGION]", requires = "nats_servers", conflicts_with = "nats")]
    nats_name: Vec<String>,
    /// Also accept terminals over WebSockets on this port, for networks and proxies that allow only HTTPS, and add the
    /// wss:// URLs to terminals.toml [default port: 443]
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "443", requires = "nats_servers", conflicts_with = "nats")]
    websocket: Option<std::num::NonZeroU16>,
    /// Round-trip time in milliseconds between two regions, as measured by ping: REGION:REGION=MS; once per
    /// pair. The longest time between nodes determines the Raft timeouts
    #[arg(long, value_name = "A:B=MS", value_delimiter = ',')]
    round_trip: Vec<String>,
    /// The nodes' NATS user
    #[arg(long, value_name = "NAME", requires = "nats_password_file")]
    nats_user: Option<String>,
    /// File with the password of the nodes' NATS user
    #[arg(long, value_name = "FILE", requires = "nats_user")]
    nats_password_file: Option<PathBuf>,
    /// Certificate authority of the NATS servers (PEM); nodes then use only encrypted connections to them
    #[arg(long, value_name = "FILE")]
    nats_ca: Option<PathBuf>,
    /// Use NATS auth callout (`muster source set --auth-callout`): the NATS servers ask the nodes who may connect, so
    /// neither terminals nor nodes need a configured NATS user
    #[arg(long = "auth-callout")]
    gate: bool,
    /// Heartbeat interval of the devices, such as 60s; a plain number means milliseconds
    #[arg(long = "heartbeat", value_name = "DURATION", default_value_t = 60_000, value_parser = ops_present::times::millis::<u32>)]
    heartbeat_ms: u32,
    /// Directory on each node's host, preferably on a separate disk, to which the node archives its log. The
    /// node removes archived history from its own disk before the disk fills up. Without an archive, a node
    /// keeps all history until its disk is full
    #[arg(long, value_name = "DIR")]
    archive: Option<String>,
    /// Also write one bundle for each host, for `muster cluster install`; implied by --authorizer and --console
    #[arg(long)]
    bundles: bool,
    #[command(flatten)]
    services: bundle::ServiceArguments,
}

pub(crate) async fn run(global: &Global, command: ClusterCommand) -> Result<()> {
    match command {
        ClusterCommand::Init(arguments) => match arguments.server.clone() {
            Some(server) => server::run(global, *arguments, server).await,
            None => run_init(global, &arguments),
        },
        ClusterCommand::Bundle(arguments) => bundle::run(global, &arguments),
        ClusterCommand::Install(arguments) => install::run(global, arguments).await,
        ClusterCommand::Bootstrap(arguments) => bootstrap::run(global, arguments).await,
        ClusterCommand::Extend(arguments) => extend::run(global, &arguments),
        ClusterCommand::Restored => {
            let done = global.api()?.post(endpoints::DECLARE_RESTORE, &DeclareRestore {}).await?;
            global.print(&done, |done| format!("a new generation started at log index {}", done.index))
        }
        ClusterCommand::Certify(arguments) => certify::run(global, &arguments),
        ClusterCommand::ReplaceCa(arguments) => replace_ca::run(global, arguments).await,
        ClusterCommand::MoveNats(arguments) => move_nats::run(global, arguments).await,
        ClusterCommand::SetHeartbeat(arguments) => heartbeat_interval::run(global, arguments).await,
        ClusterCommand::TransferLeader(arguments) => transfer::run(global, &arguments).await,
    }
}

fn run_init(global: &Global, arguments: &InitArguments) -> Result<()> {
    let plan = arguments.plan()?;
    let has_bundles = arguments.bundles || !arguments.services.is_empty();
    if has_bundles {
        bundle::check(&plan)?;
    }
    let ClusterFiles { cluster, context, keyring, public, node_configs: nodes, nats_configs } =
        init(&arguments.dir, &plan, &OsEntropy, this_year())?;
    let warnings: Vec<_> = assumed(&plan).into_iter().chain(even(plan.nodes.len())).collect();
    let mut lines = [vec![format!("Cluster {cluster}")], warnings.clone()].concat();
    let mut bundles = None;
    if has_bundles {
        ops_install::cluster::bundle::trust_client_certificates(&arguments.dir)?;
        lines.push(bundle::instructions(bundles.insert(arguments.services.write(&arguments.dir)?)));
        lines.push(format!(
            "Then start the cluster:\n  muster cluster bootstrap --dir {}",
            shell_word(&arguments.dir)
        ));
    } else {
        lines.extend(start_instructions(&nats_configs, &nodes, &context));
    }
    let (nats_servers, warnings) = (if_any(&nats_configs), if_any(&warnings));
    global.answer(
        fields! { cluster, context, public, keyring, nodes, nats_servers, warnings, bundles },
        &lines.join("\n"),
    )
}

fn start_instructions(nats_configs: &[PathBuf], nodes: &[PathBuf], context: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    if !nats_configs.is_empty() {
        lines.push("Start its NATS servers:".to_owned());
    }
    for config in nats_configs {
        let (folder, name) = (config.parent().unwrap_or(config), config.file_name().unwrap_or_default());
        lines.push(format!("  cd {} && nats-server --config {}", folder.display(), name.display()));
    }
    lines.push("Start its nodes:".to_owned());
    lines.extend(nodes.iter().map(|config| format!("  muster node --config {}", shell_word(config))));
    lines.push(format!("Then check its status:\n  muster status --context {}", shell_word(context)));
    lines
}

/// `None` for an empty list, which omits it from the output.
fn if_any<T>(items: &[T]) -> Option<&[T]> {
    (!items.is_empty()).then_some(items)
}

/// A warning if the plan had to assume a round-trip time.
fn assumed(plan: &ClusterPlan) -> Option<String> {
    let (round_trip, assumed) =
        plan.regions.longest(&plan.nodes.iter().map(|node| node.region.clone()).collect());
    assumed.then(|| {
        format!(
            "No --round-trip was given for some pairs of regions: the timeouts assume {round_trip} ms, so \
             detecting a failed leader may take longer than necessary"
        )
    })
}

/// The warning about an even number of nodes, where the last node adds no fault tolerance.
pub(super) fn even(nodes: usize) -> Option<String> {
    let lost = match nodes.saturating_sub(1) / 2 {
        0 => "none".to_owned(),
        lost => lost.to_string(),
    };
    (nodes > 0 && nodes.is_multiple_of(2)).then(|| {
        format!(
            "A cluster of {nodes} nodes tolerates the loss of {lost}, the same as a cluster of {}: an odd \
         number of nodes is better",
            nodes - 1
        )
    })
}

/// The configuration file that serves as the template for new nodes.
pub(super) fn model_node(dir: &Path, like: Option<&Path>) -> Result<PathBuf> {
    let first = || node_configs(dir).into_values().find(|config| config.exists());
    let none = || {
        usage(format!(
            "there is no node in {}; pass --like FILE with the node.toml of an existing node",
            dir.display()
        ))
    };
    like.map(Path::to_owned).or_else(first).ok_or_else(none)
}

impl InitArguments {
    /// Sets the options that `--server` stands for.
    fn use_one_host(&mut self, host: &str) {
        (self.host, self.nats_host, self.gate) = (vec![host.to_owned()], vec![host.to_owned()], true);
        self.archive.get_or_insert_with(|| ops_install::host::DEFAULT_ARCHIVE.to_owned());
        self.services.add_host(host);
    }

    fn plan(&self) -> Result<ClusterPlan> {
        let hosts: Vec<String> = match self.host.as_slice() {
            [] => vec!["127.0.0.1".to_owned(); usize::from(self.nodes)],
            named => named.to_vec(),
        };
        if hosts.is_empty() || hosts.len() > 9 {
            return Err(usage(format!("a cluster has 1 to 9 nodes, got {}", hosts.len())));
        }
        let mut nodes: Vec<NodePlan> = Vec::new();
        for (id, text) in (1..).zip(&hosts) {
            let (host, region) = host_and_region(text)?;
            let region = region.unwrap_or_else(|| self.region.clone());
            let same_host =
                u16::try_from(nodes.iter().filter(|node| node.host == host).count()).unwrap_or(u16::MAX);
            let port = |first: u16| {
                first.checked_add(same_host).ok_or_else(|| usage(format!("no port is left above {first}")))
            };
            let (peers_port, api_port) = (port(self.peers_port)?, port(self.api_port)?);
            nodes.push(NodePlan { id, region, host, peers_port, api_port });
        }
        let login = match (&self.nats_user, &self.nats_password_file) {
            (Some(user), Some(file)) => Some((user.clone(), nodes_client::files::read_one_secret(file)?)),
            _ => None,
        };
        let authority = self.nats_ca.as_deref().map(authority_in).transpose()?;
        let regions = self.regions(&nodes)?;
        let terminal_nats = match regions.for_terminals().nats_servers.as_slice() {
            [] => self.nats.clone(),
            servers => servers.iter().map(NatsHost::url).collect(),
        };
        Ok(ClusterPlan {
            second_person_for_plans: true,
            regions,
            nodes,
            nats: NatsAccess { urls: self.nats.clone(), login, authority, gate: self.gate },
            terminal_nats,
            heartbeat_millis: self.heartbeat_ms,
            archive: self.archive.clone(),
        })
    }

    fn regions(&self, nodes: &[NodePlan]) -> Result<Regions> {
        let mut regions = Regions { websocket_port: self.websocket.map(u16::from), ..Regions::default() };
        nodes.iter().for_each(|node| regions.add(&node.region));
        for text in &self.nats_host {
            let server = nats_host("--nats-host", text, &self.region)?;
            regions.add(&server.region);
            regions.nats_servers.push(server);
        }
        regions.check_websocket_port()?;
        for text in &self.nats_name {
            let name = nats_host("--nats-name", text, &self.region)?;
            if !regions.nats_regions().any(|region| *region == name.region) {
                return Err(usage(format!(
                    "--nats-name {text}: no --nats-host is in region {}",
                    name.region
                )));
            }
            regions.nats_names.push(name);
        }
        for text in &self.round_trip {
            let trip = round_trip(text, &regions.order)?;
            regions.set_round_trip(trip);
        }
        Ok(regions)
    }
}

/// HOST, HOST@REGION or HOST:PORT@REGION.
fn nats_host(flag: &str, text: &str, region: &RegionName) -> Result<NatsHost> {
    let unfit = |why: &str| usage(format!("{flag} {text}: {why}"));
    let (host, named) = host_and_region(text).map_err(|error| unfit(&error.to_string()))?;
    let (host, port) =
        host.rsplit_once(':').map_or((&*host, Ok(NATS_PORT)), |(host, port)| (host, port.parse::<u16>()));
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    match port {
        Ok(port @ 1..=62_000) if !host.is_empty() && host.chars().all(is_part) => {
            Ok(NatsHost { region: named.unwrap_or_else(|| region.clone()), host: host.to_owned(), port })
        }
        Ok(_) | Err(_) => {
            Err(unfit("expected a host name or an IPv4 address, with a port no higher than 62000"))
        }
    }
}

/// HOST or HOST@REGION. An IPv6 address gets brackets, as in URLs.
pub(super) fn host_and_region(text: &str) -> Result<(String, Option<RegionName>)> {
    let (host, region) = text.split_once('@').map_or((text, None), |(host, region)| (host, Some(region)));
    let region = region.map(str::parse).transpose();
    let region = region.map_err(|e| usage(format!("--host {text}: {e}")))?;
    // Host names in certificates have no trailing dot.
    let host = host.strip_suffix('.').unwrap_or(host);
    let address = host.trim_start_matches('[').trim_end_matches(']').parse::<Ipv6Addr>();
    Ok((address.map_or_else(|_| host.to_owned(), |address| format!("[{address}]")), region))
}

/// Reads a file of CA certificates for the nodes.
fn authority_in(file: &Path) -> Result<String> {
    nodes::tls::roots(file).map_err(|unfit| usage(format!("--nats-ca: {unfit}")))?;
    Ok(nodes_client::files::read_pem(file)?.to_string())
}
