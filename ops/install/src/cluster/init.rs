//! `muster cluster init`: writes the files of a cluster from its plan.

use super::certificates::Authority;
use super::nats_servers::{ServerKeys, lay_out_region};
use super::node_config::node_config_text;
use super::regions::Regions;
use crate::nats::NODES;
use anyhow::{Result, bail};
use events::ids::{ClusterId, Generation, NodeId, RegionName};
use nodes::config::{HEARTBEAT_MS, TokenDigest, nats_server};
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::{write_public, write_secret};
use nodes_client::random::random_text;
use nodes_storage::bootstrap::BootstrapFile;
use nodes_storage::disk::OsDisk;
use ops_present::dirs::create_dir;
use ops_replay::read_keyring;
use platform::entropy::{Entropy, EntropyRng};
use provisioning::ceremony::{CLUSTER_PUBLIC_FILE, KEYRING_FILE, create_keyring};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A node's data directory, beside its configuration.
pub const DATA_FOLDER: &str = "data";
pub(super) const NATS_PASSWORD_BYTES: usize = 16;

/// The operator's plan of a cluster.
#[derive(Clone)]
pub struct ClusterPlan {
    pub nodes: Vec<NodePlan>,
    pub nats: NatsAccess,
    /// NATS URLs for terminals, if they differ from those of the nodes.
    pub terminal_nats: Vec<String>,
    /// The interval granted to devices, in milliseconds.
    pub heartbeat_millis: u32,
    /// The cluster's regions. If they have NATS servers, their files are written, too, and determine `nats`.
    pub regions: Regions,
    /// `retention.archive_directory` of every node.
    pub archive: Option<String>,
    /// The setting of this name, which nodes before 0.4.0 reject.
    pub second_person_for_plans: bool,
}

/// One node of the plan.
#[derive(Clone)]
pub struct NodePlan {
    pub id: NodeId,
    pub region: RegionName,
    /// The host under which peers and operators reach the node: a name, an IPv4 address, or an IPv6 address in
    /// brackets.
    pub host: String,
    pub peers_port: u16,
    pub api_port: u16,
}

/// How the nodes reach NATS.
#[derive(Clone)]
pub struct NatsAccess {
    pub urls: Vec<String>,
    /// User and password; none if NATS needs no login.
    pub login: Option<(String, Zeroizing<String>)>,
    /// The CA certificate of the servers (PEM). `None` means the system's CAs, or no encryption.
    pub authority: Option<String>,
    /// Whether the servers use NATS auth callout.
    pub gate: bool,
}

impl ClusterPlan {
    /// Rejects a plan that the nodes would reject, before keys and bootstrap files are written, since those are created
    /// only once.
    fn check(&self) -> Result<()> {
        for url in self.nats.urls.iter().chain(&self.terminal_nats) {
            nats_server(url).map_err(|why| usage(format!("a NATS server's URL: {why}")))?;
        }
        if !HEARTBEAT_MS.contains(&self.heartbeat_millis) {
            let (shortest, longest, got) = (HEARTBEAT_MS.start(), HEARTBEAT_MS.end(), self.heartbeat_millis);
            return Err(usage(format!(
                "the heartbeat interval must be {shortest} to {longest} ms, got {got}"
            )));
        }
        if self.nats.login.as_ref().is_some_and(|(user, password)| user.is_empty() || password.is_empty()) {
            return Err(usage("the nodes' NATS user or password is empty"));
        }
        if let Some(archive) = self.archive.as_ref().filter(|dir| !Path::new(dir).is_absolute()) {
            return Err(usage(format!(
                "the archive must be an absolute path on the nodes' hosts, got `{archive}`"
            )));
        }
        for node @ NodePlan { host, .. } in &self.nodes {
            let url = reqwest::Url::parse(&node.api_url());
            if !url.is_ok_and(|url| url.host_str() == Some(&host.to_ascii_lowercase())) {
                let address = "an IP address such as 10.0.0.7 or [2001:db8::7]";
                return Err(usage(format!("`{host}` is neither a host name nor {address}")));
            }
        }
        Ok(())
    }
}

impl NodePlan {
    fn api_url(&self) -> String {
        format!("https://{}:{}", self.host, self.api_port)
    }
}

/// The files that `init` wrote.
pub struct ClusterFiles {
    pub cluster: ClusterId,
    pub context: PathBuf,
    pub keyring: PathBuf,
    pub public: PathBuf,
    /// Configuration files, in the order of the plan.
    pub node_configs: Vec<PathBuf>,
    /// Configuration files of the nats-servers, if they were written.
    pub nats_configs: Vec<PathBuf>,
}

/// Writes a new cluster to `dir` (mode 0700), which must not already contain one. `this_year` is the calendar year, for
/// certificates.
pub fn init(dir: &Path, plan: &ClusterPlan, entropy: &dyn Entropy, this_year: i32) -> Result<ClusterFiles> {
    refuse_if_taken(dir)?;
    plan.check()?;
    let mut id = [0; 16];
    entropy.fill(&mut id);
    let cluster = ClusterId::from_bytes(id);

    create_keyring(dir, cluster, &mut EntropyRng(entropy))?;
    let (mut plan, mut nats_configs) = (plan.clone(), Vec::new());
    if !plan.regions.nats_servers.is_empty() {
        (plan.nats, nats_configs) = lay_out_nats(dir, cluster, &plan, entropy, this_year)?;
    }
    let authority = Authority::generate(cluster, this_year)?;
    write_public(&dir.join("ca.pem"), authority.own().certificate.as_bytes())?;
    write_secret(&dir.join("ca.key"), authority.own().key.as_bytes())?;
    let token = random_text(entropy, 32);
    write_secret(&dir.join("operator.token"), token.as_bytes())?;
    let digest = TokenDigest::of(&token);
    if let Some((_, password)) = &plan.nats.login {
        write_secret(&dir.join("nats.password"), password.as_bytes())?;
    }

    if let Some(authority) = &plan.nats.authority {
        write_public(&dir.join("nats-ca.pem"), authority.as_bytes())?;
    }

    let mut node_configs = Vec::with_capacity(plan.nodes.len());
    for node in &plan.nodes {
        let own = dir.join("nodes").join(node.id.to_string());
        create_dir(&own)?;
        let certified = authority.certify_node(cluster, node.id, &node.host)?;
        write_public(&own.join("node.pem"), certified.certificate.as_bytes())?;
        write_secret(&own.join("node.key"), certified.key.as_bytes())?;
        let config = own.join("node.toml");
        // A NATS URL in the file may contain credentials.
        write_secret(&config, node_config_text(cluster, &plan, node, &digest).as_bytes())?;
        let birth = BootstrapFile::fresh(cluster, node.id, Generation::FIRST, entropy);
        birth.write_to(&OsDisk, &own.join(DATA_FOLDER))?;
        node_configs.push(config);
    }

    plan.regions.save(dir)?;
    // Written last, so that a directory with a context is a complete cluster.
    let context = dir.join("context.json");
    context_of(cluster, &plan).save(&context)?;
    Ok(ClusterFiles {
        cluster,
        context,
        keyring: dir.join(KEYRING_FILE),
        public: dir.join(CLUSTER_PUBLIC_FILE),
        node_configs,
        nats_configs,
    })
}

/// Writes the files of the NATS servers. The nodes use the same login in all regions, and all servers share one CA.
fn lay_out_nats(
    dir: &Path,
    cluster: ClusterId,
    plan: &ClusterPlan,
    entropy: &dyn Entropy,
    this_year: i32,
) -> Result<(NatsAccess, Vec<PathBuf>)> {
    let authority = Authority::generate_for_nats(cluster, this_year)?;
    write_secret(&dir.join("nats-ca.key"), authority.own().key.as_bytes())?;
    let gate = plan.nats.gate;
    let keys = ServerKeys {
        cluster,
        authority,
        nodes_password: random_text(entropy, NATS_PASSWORD_BYTES),
        gate: gate.then(|| read_keyring(&dir.join(KEYRING_FILE))).transpose()?,
    };
    let mut configs = Vec::new();
    for region in plan.regions.nats_regions() {
        configs.extend(lay_out_region(dir, &plan.regions, region, &keys)?);
    }
    let login = Some((NODES.to_owned(), keys.nodes_password));
    let authority = Some(keys.authority.own().certificate.clone());
    Ok((NatsAccess { urls: Vec::new(), login, authority, gate }, configs))
}

fn refuse_if_taken(dir: &Path) -> Result<()> {
    for name in ["context.json", KEYRING_FILE] {
        if dir.join(name).exists() {
            bail!(
                "{} already contains a cluster ({name}) whose keys cannot be recreated, so nothing was \
                 written. Choose another --dir",
                dir.display()
            );
        }
    }
    Ok(())
}

fn context_of(cluster: ClusterId, plan: &ClusterPlan) -> Context {
    Context {
        cluster,
        apis: plan.nodes.iter().map(NodePlan::api_url).collect(),
        ca: "ca.pem".into(),
        token: Some("operator.token".into()),
        client: None,
        public: CLUSTER_PUBLIC_FILE.into(),
        keyring: Some(KEYRING_FILE.into()),
        factory: None,
        nats: plan.terminal_nats.clone(),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use nodes_client::exit::USAGE;
    use ops_present::exit_code::code_of;
    use platform::entropy::OsEntropy;

    pub fn plan() -> ClusterPlan {
        let node = |id: NodeId| NodePlan {
            id,
            region: "home".parse().unwrap(),
            host: "127.0.0.1".into(),
            peers_port: 7000 + u16::try_from(id).unwrap(),
            api_port: 8000 + u16::try_from(id).unwrap(),
        };
        let login = Some(("nodes".to_owned(), Zeroizing::new("a \"quoted\" password".to_owned())));
        ClusterPlan {
            second_person_for_plans: true,
            nodes: vec![node(1), node(2), node(3)],
            nats: NatsAccess {
                urls: vec!["nats://127.0.0.1:4222".into()],
                login,
                authority: None,
                gate: true,
            },
            terminal_nats: vec![],
            heartbeat_millis: 1000,
            regions: Regions::default(),
            archive: None,
        }
    }

    #[test]
    fn every_node_accepts_its_generated_configuration() {
        let dir = tempfile::tempdir().unwrap();
        let files = init(&dir.path().join("cluster"), &plan(), &OsEntropy, 2026).unwrap();
        assert_eq!(files.node_configs.len(), 3);
        for (config, id) in files.node_configs.iter().zip(1..) {
            let config = nodes::config::NodeConfig::load(config).unwrap();
            assert_eq!((config.node, config.cluster, config.members.len()), (id, files.cluster, 3));
            assert_eq!(config.limits.heartbeat_ms, 1000);
            assert!(config.peers.certificate.exists() && config.api.key.exists() && config.keyring.exists());
            assert!(config.data_directory.join("birth.json").exists(), "node {id} may begin, once");
        }
    }

    #[test]
    fn init_writes_no_files_for_an_invalid_configuration() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("cluster");
        let refused = |change: fn(&mut ClusterPlan)| {
            let mut plan = plan();
            change(&mut plan);
            let error = init(&dir, &plan, &OsEntropy, 2026).err().unwrap();
            assert_eq!(code_of(&error), USAGE);
            assert!(!dir.exists(), "{error}");
            error.to_string()
        };
        assert!(refused(|plan| plan.heartbeat_millis = 5).contains("100 to 86400000"));
        assert!(refused(|plan| plan.nats.urls[0] = "http://x".to_owned()).contains("expected nats://"));
        assert!(refused(|plan| plan.archive = Some("archive".into())).contains("absolute path"));
        assert!(refused(|plan| plan.nodes[2].host = "a b".to_owned()).contains("a b"));
        assert!(refused(|plan| plan.nodes[2].host = "x/y".to_owned()).contains("x/y"));
        assert!(
            refused(|plan| plan.nats.login = Some(("nodes".into(), Zeroizing::default()))).contains("empty")
        );
    }

    #[test]
    fn a_second_init_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("cluster");
        init(&dir, &plan(), &OsEntropy, 2026).unwrap();
        let keyring = std::fs::read(dir.join(KEYRING_FILE)).unwrap();
        let error = init(&dir, &plan(), &OsEntropy, 2026).err().unwrap().to_string();
        assert!(error.contains("already contains a cluster"), "{error}");
        assert_eq!(std::fs::read(dir.join(KEYRING_FILE)).unwrap(), keyring);
    }
}
