//! `muster cluster`: creates the files of a cluster, and shows the state of a running one.

mod backup;
mod regions;
mod status;
mod transfer;

use super::Global;
use anyhow::Result;
use clap::{Args, Subcommand};
use control::cluster::regions::{NatsHost, Regions, round_trip};
use control::cluster::{
    ClusterPlan, Extension, ExtensionFiles, NatsAccess, NodePlan, RegionAdditions, extend, init,
    renew_certificate,
};
use control::exit::{USAGE, coded};
use control::times::this_year;
use events::ids::RegionName;
use nodes::api::shapes::{DeclareRestore, Done};
use nodes::entropy::OsEntropy;
use serde::Serialize;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::str::FromStr as _;

/// The default port of a nats-server.
const NATS_PORT: u16 = 4222;

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create the files of a new cluster: keys, certificates and one configuration file per node
    Init(InitArguments),
    /// Create the files of another node: for a region, or to replace a lost one
    Extend(ExtendArguments),
    Backup(backup::BackupArguments),
    Restore(backup::RestoreArguments),
    /// Report that the nodes' data was restored from a backup, so that terminals with newer data do not count as
    /// copies
    ///
    /// The cluster starts a new generation. Terminals learn it with their next ticket, and resume or re-key by
    /// themselves; for ten minutes refusals do not count as signs of an attack. Run this once, as soon as there is a
    /// leader again. After `muster cluster restore` it is not needed.
    Restored,
    /// Create a new certificate and key for a member, signed by the cluster's own authority: before the old one ends,
    /// or for another host
    Certify(CertifyArguments),
    /// Give somebody access to the cluster: a certificate with a role, and a context file
    Enrol(super::enrol::EnrolArguments),
    /// Show the state of every node: leader, lag, digests, counts
    ///
    /// Exit code 0: a majority agrees on one leader, the states are equal and automation runs. 3: no node answers, all
    /// refuse the credentials, or there is no agreed leader. 5: digests differ, automation has stopped, a node lacks keys,
    /// an archive is mixed, or a whole region does not answer. A single node that does not answer, webhooks that differ, and
    /// harmful rules are reported and do not change the code.
    Status,
    /// Make another node the leader: before maintenance of a region
    TransferLeader(transfer::TransferArguments),
}

/// Create a new certificate and key for a member. The node uses both from its next start; restart one node after the
/// other.
///
/// Needs `ca.key`, which must not be on any node. Peers check the name `node-<n>.<cluster>.muster` in the
/// certificate, operators the host.
#[derive(Args)]
pub(crate) struct CertifyArguments {
    /// Folder with `ca.key`, `ca.pem` and `context.json` of `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The member's id
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    node: u64,
    /// Where operators reach it: a host name or an address
    #[arg(long, value_name = "HOST")]
    host: String,
    /// Folder for the new `node.pem` and `node.key`; older ones in it are renamed to `.old`
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

/// Create the files of another node: its certificate, its birth file, and a configuration like that of an existing
/// node.
///
/// Needs `ca.key`, which must not be on any node. Copy `nodes/<n>` with the shared files to its machine, start it
/// there, and add it to the cluster: `muster member add nodes/<n>/node.toml --reason …`. The others need no change
/// and no restart.
#[derive(Args)]
pub(crate) struct ExtendArguments {
    /// Folder with `ca.key`, `ca.pem` and `context.json` of `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Host under which peers and operators reach it, and its region: HOST or HOST@REGION
    #[arg(long, value_name = "HOST[@REGION]")]
    host: String,
    /// Configuration to copy from [default: that of the first node in DIR/nodes]
    #[arg(long, value_name = "FILE")]
    like: Option<PathBuf>,
    /// The new member's id, which no member may ever have had [default: the next one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    node: Option<u64>,
    /// Peers' port [default: as the others, counting up on one host]
    #[arg(long, value_name = "PORT")]
    peers_port: Option<u16>,
    /// API port [default: as the others, counting up on one host]
    #[arg(long, value_name = "PORT")]
    api_port: Option<u16>,
    /// A nats-server of a new region, whose files are created too: HOST or HOST@REGION; may be given again
    #[arg(long, value_name = "HOST[@REGION]")]
    nats_host: Vec<String>,
    /// Round trip in milliseconds between a new region and another: REGION:REGION=MS; may be given again
    #[arg(long, value_name = "A:B=MS", value_delimiter = ',')]
    round_trip: Vec<String>,
    /// It gets the log and never votes (`member add --learner`), so the timers of the others stay the same
    #[arg(long)]
    learner: bool,
}

/// Create the files of a new cluster: its identity and keyring, a certificate authority, a certificate and a
/// configuration file per node, the operator's token, and the context file for other commands.
///
/// Each node's data directory has a birth file, which the first start deletes, so that a node that lost its data
/// cannot start again with its old id. This command starts nothing. Copy `nodes/<n>` with `keyring.json`, `ca.pem`
/// and, if they exist, `nats-ca.pem` and `nats.password` to each machine, keep `operator.token` (nodes know its
/// digest), `ca.key` and a copy of `keyring.json` off all of them, and start `muster node --config
/// nodes/<n>/node.toml` there.
#[derive(Args)]
pub(crate) struct InitArguments {
    /// Directory for the cluster's files; it must not contain a cluster yet
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Number of nodes on this host; for several hosts give --host once per node instead
    #[arg(long, value_name = "N", default_value_t = 3, conflicts_with = "host")]
    nodes: u16,
    /// Host under which peers and operators reach a node, and its region: HOST or HOST@REGION; once per node
    #[arg(long, value_name = "HOST[@REGION]")]
    host: Vec<String>,
    /// Region of nodes whose --host has none
    #[arg(long, value_name = "NAME", default_value = "home")]
    region: RegionName,
    /// Peers' port of the first node; nodes on the same host count up from it
    #[arg(long, value_name = "PORT", default_value_t = 7400)]
    peers_port: u16,
    /// API port of the first node; nodes on the same host count up from it
    #[arg(long, value_name = "PORT", default_value_t = 7500)]
    api_port: u16,
    /// NATS servers, version 2.12.7 or newer
    #[arg(long, value_name = "URL", required_unless_present = "nats_host", value_delimiter = ',')]
    nats: Vec<String>,
    /// A nats-server whose files are created too, and its region: HOST or HOST@REGION, also HOST:PORT; may be given
    /// again. The servers get gateways between regions, certificates and the nodes' login, so no other --nats… option
    /// is needed
    #[arg(long, value_name = "HOST[@REGION]", conflicts_with_all = ["nats", "nats_user", "nats_ca"])]
    nats_host: Vec<String>,
    /// Round trip in milliseconds between two regions, as ping measures it: REGION:REGION=MS; once per pair. The
    /// longest one between nodes determines the timers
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
    /// The NATS servers ask the nodes who may connect (`muster source gate`): terminals need no source, and the nodes
    /// no user
    #[arg(long)]
    gate: bool,
    /// The interval of the devices' heartbeats, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 60_000, value_parser = super::millis::<u32>)]
    heartbeat_ms: u32,
}

pub(crate) async fn run(global: &Global, command: ClusterCommand) -> Result<()> {
    match command {
        ClusterCommand::Init(arguments) => run_init(global, &arguments),
        ClusterCommand::Extend(arguments) => run_extend(global, &arguments),
        ClusterCommand::Backup(arguments) => backup::run_backup(global, &arguments),
        ClusterCommand::Restore(arguments) => backup::run_restore(global, arguments).await,
        ClusterCommand::Restored => {
            let done: Done = global.api()?.post("/v1/restored", &DeclareRestore {}).await?;
            global.format().print(&done, |done| format!("a new generation began at log index {}", done.index))
        }
        ClusterCommand::Certify(arguments) => run_certify(global, &arguments),
        ClusterCommand::Enrol(arguments) => super::enrol::run(global, &arguments),
        ClusterCommand::Status => status::status(global).await,
        ClusterCommand::TransferLeader(arguments) => transfer::run(global, &arguments).await,
    }
}

#[derive(Serialize)]
struct InitOutput {
    cluster: events::ids::ClusterId,
    context: PathBuf,
    public: PathBuf,
    keyring: PathBuf,
    nodes: Vec<PathBuf>,
    /// Configurations of nats-servers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nats_servers: Vec<PathBuf>,
    /// Assumptions about values that were not given.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

fn run_init(global: &Global, arguments: &InitArguments) -> Result<()> {
    let plan = arguments.plan()?;
    let files = init(&arguments.dir, &plan, &OsEntropy, this_year())?;
    let said = InitOutput {
        nats_servers: files.nats_configs,
        warnings: assumed(&plan).into_iter().chain(even(plan.nodes.len())).collect(),
        cluster: files.cluster,
        context: files.context,
        public: files.public,
        keyring: files.keyring,
        nodes: files.node_configs,
    };
    global.format().print(&said, |said| {
        let starts: Vec<_> =
            said.nodes.iter().map(|config| format!("  muster node --config {}", config.display())).collect();
        let folder = |config: &PathBuf| config.parent().map(Path::to_owned).unwrap_or_default();
        let name = |config: &PathBuf| config.file_name().map(PathBuf::from).unwrap_or_default();
        let servers: String = said
            .nats_servers
            .iter()
            .map(|config| {
                format!("\n  cd {} && nats-server --config {}", folder(config).display(), name(config).display())
            })
            .collect();
        let servers = if servers.is_empty() { servers } else { format!("\nStart its NATS servers:{servers}") };
        let warnings: String = said.warnings.iter().map(|warning| format!("\n{warning}")).collect();
        format!(
            "Cluster {}{warnings}{servers}\nStart its nodes:\n{}\nThen look at it:\n  muster cluster status --context {}",
            said.cluster,
            starts.join("\n"),
            said.context.display()
        )
    })
}

/// The warning about an assumed round trip.
fn assumed(plan: &ClusterPlan) -> Option<String> {
    let (round_trip, assumed) =
        plan.regions.longest(&plan.nodes.iter().map(|node| node.region.clone()).collect());
    assumed.then(|| {
        format!(
            "No --round-trip between some of its regions was given: timers are made for {round_trip} ms, so that a dead leader \
             is missed for longer than need be"
        )
    })
}

/// The warning about a node that makes a cluster no safer.
fn even(nodes: usize) -> Option<String> {
    let lost = match nodes.saturating_sub(1) / 2 {
        0 => "none".to_owned(),
        lost => lost.to_string(),
    };
    (nodes > 0 && nodes.is_multiple_of(2)).then(|| {
        format!("Of {nodes} nodes {lost} may be lost, as of {}: an odd number of nodes is better", nodes - 1)
    })
}

#[derive(Serialize)]
struct ExtendOutput {
    config: PathBuf,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nats_servers: Vec<PathBuf>,
    /// New configurations of existing nodes, with longer timers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changed: Vec<PathBuf>,
    /// The round trip that the timers assume, because it was not given.
    #[serde(skip_serializing_if = "Option::is_none")]
    assumed_round_trip_ms: Option<u64>,
}

fn run_extend(global: &Global, arguments: &ExtendArguments) -> Result<()> {
    let (host, region) = host_and_region(&arguments.host)?;
    let like = match &arguments.like {
        Some(like) => like.clone(),
        None => first_config(&arguments.dir)?,
    };
    let home = region.clone().map_or_else(|| RegionName::from_str("home"), Ok);
    let home = home.map_err(|error| coded(USAGE, format!("--host: {error}")))?;
    let nats_servers =
        arguments.nats_host.iter().map(|text| nats_host(text, &home)).collect::<Result<_>>()?;
    let wanted = Extension {
        dir: &arguments.dir,
        like: &like,
        node: arguments.node,
        host: &host,
        region,
        peers_port: arguments.peers_port,
        api_port: arguments.api_port,
        places: RegionAdditions { nats_servers, round_trips: arguments.round_trip.clone() },
        learner: arguments.learner,
    };
    let ExtensionFiles { config, nats_configs, changed, assumed_ms } =
        extend(&wanted, &OsEntropy, this_year())?;
    let said =
        ExtendOutput { config, nats_servers: nats_configs, changed, assumed_round_trip_ms: assumed_ms };
    global.format().print(&said, |said| {
        let config = said.config.display();
        let lines = |files: &[PathBuf]| files.iter().map(|file| format!("\n  {}", file.display())).collect::<String>();
        let changed = match said.changed.as_slice() {
            [] => String::new(),
            files => format!("First give these nodes their new configuration, and restart one after the other:{}\n", lines(files)),
        };
        let servers = match said.nats_servers.as_slice() {
            [] => String::new(),
            files => format!("Start its NATS servers, each in its folder (nats-server --config …):{}\n", lines(files)),
        };
        let assumed = said.assumed_round_trip_ms.map_or_else(String::new, |ms| {
            format!("No --round-trip between some regions was given: the timers assume {ms} ms\n")
        });
        let learner = if arguments.learner { " --learner" } else { "" };
        format!(
            "{assumed}{changed}{servers}Start it:\n  muster node --config {config}\nAdd it:\n  muster member add {config}{learner} --reason …"
        )
    })
}

/// The configuration of the node with the lowest id in this folder.
fn first_config(dir: &Path) -> Result<PathBuf> {
    let nodes = std::fs::read_dir(dir.join("nodes")).into_iter().flatten().flatten();
    let configs = nodes.filter_map(|entry| {
        let id: u64 = entry.file_name().to_str()?.parse().ok()?;
        let config = entry.path().join("node.toml");
        config.exists().then_some((id, config))
    });
    configs.min().map(|(_, config)| config).ok_or_else(|| {
        coded(USAGE, format!("there is no node in {}; give --like FILE, a node's node.toml", dir.display()))
    })
}

#[derive(Serialize)]
struct CertifiedAnew {
    node: u64,
    certificate: PathBuf,
    key: PathBuf,
}

fn run_certify(global: &Global, arguments: &CertifyArguments) -> Result<()> {
    let (certificate, key) =
        renew_certificate(&arguments.dir, arguments.node, &arguments.host, &arguments.out, this_year())?;
    let said = CertifiedAnew { node: arguments.node, certificate, key };
    global.format().print(&said, |said| {
        format!(
            "node {}: {} and {}\nGive the node both, and start it again: one node after the other",
            said.node,
            said.certificate.display(),
            said.key.display()
        )
    })
}

impl InitArguments {
    fn plan(&self) -> Result<ClusterPlan> {
        let hosts: Vec<String> = match self.host.as_slice() {
            [] => vec!["127.0.0.1".to_owned(); usize::from(self.nodes)],
            named => named.to_vec(),
        };
        if hosts.is_empty() || hosts.len() > 9 {
            return Err(coded(USAGE, format!("a cluster has 1 to 9 nodes, got {}", hosts.len())));
        }
        let mut nodes: Vec<NodePlan> = Vec::new();
        for (id, text) in (1..).zip(&hosts) {
            let (host, region) = host_and_region(text)?;
            let region = region.unwrap_or_else(|| self.region.clone());
            let same_host =
                u16::try_from(nodes.iter().filter(|node| node.host == host).count()).unwrap_or(u16::MAX);
            let port = |first: u16| {
                first
                    .checked_add(same_host)
                    .ok_or_else(|| coded(USAGE, format!("no port is left above {first}")))
            };
            let (peers_port, api_port) = (port(self.peers_port)?, port(self.api_port)?);
            nodes.push(NodePlan { id, region, host, peers_port, api_port });
        }
        let login = match (&self.nats_user, &self.nats_password_file) {
            (Some(user), Some(file)) => Some((user.clone(), control::files::read_one_secret(file)?)),
            _ => None,
        };
        let authority = self.nats_ca.as_deref().map(authority_in).transpose()?;
        let regions = self.regions(&nodes)?;
        let terminal_nats = match regions.nats_servers.as_slice() {
            [] => self.nats.clone(),
            servers => servers.iter().map(NatsHost::url).collect(),
        };
        Ok(ClusterPlan {
            regions,
            nodes,
            nats: NatsAccess { urls: self.nats.clone(), login, authority, gate: self.gate },
            terminal_nats,
            heartbeat_millis: self.heartbeat_ms,
        })
    }

    fn regions(&self, nodes: &[NodePlan]) -> Result<Regions> {
        let mut regions = Regions::default();
        nodes.iter().for_each(|node| regions.add(&node.region));
        for text in &self.nats_host {
            let server = nats_host(text, &self.region)?;
            regions.add(&server.region);
            regions.nats_servers.push(server);
        }
        for text in &self.round_trip {
            let trip = round_trip(text, &regions.order)?;
            regions.set_round_trip(trip);
        }
        Ok(regions)
    }
}

/// HOST, HOST@REGION or HOST:PORT@REGION.
fn nats_host(text: &str, region: &RegionName) -> Result<NatsHost> {
    let unfit = |why: &str| coded(USAGE, format!("--nats-host {text}: {why}"));
    let (host, named) = host_and_region(text).map_err(|error| unfit(&error.to_string()))?;
    let (host, port) =
        host.rsplit_once(':').map_or((&*host, Ok(NATS_PORT)), |(host, port)| (host, port.parse::<u16>()));
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    match port {
        Ok(port @ 1..=62_000) if !host.is_empty() && host.chars().all(is_part) => {
            Ok(NatsHost { region: named.unwrap_or_else(|| region.clone()), host: host.to_owned(), port })
        }
        Ok(_) | Err(_) => {
            Err(unfit("expected a host name or an IPv4 address, with a port up to 62000 at most"))
        }
    }
}

/// HOST or HOST@REGION. An IPv6 address gets brackets, as in URLs.
fn host_and_region(text: &str) -> Result<(String, Option<RegionName>)> {
    let (host, region) = text.split_once('@').map_or((text, None), |(host, region)| (host, Some(region)));
    let region = region.map(str::parse).transpose();
    let region = region.map_err(|e| coded(USAGE, format!("--host {text}: {e}")))?;
    let address = host.trim_start_matches('[').trim_end_matches(']').parse::<Ipv6Addr>();
    Ok((address.map_or_else(|_| host.to_owned(), |address| format!("[{address}]")), region))
}

/// The text of a file with certificate authorities for the nodes.
fn authority_in(file: &Path) -> Result<String> {
    nodes::tls::roots(file).map_err(|unfit| coded(USAGE, format!("--nats-ca: {unfit}")))?;
    Ok(control::files::read_pem(file)?.to_string())
}
