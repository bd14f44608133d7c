//! `muster device add`: turns a Linux machine into a running terminal, through a root shell and without a factory.
//!
//! ```text
//!   hardware.rs ─▶ identity.rs ─▶ stations.rs ─▶ registration.rs ─▶ settings.rs ─▶ checks.rs
//!   components     known or new   the record     import, license    the files
//! ```
//!
//! The station's journal finds a terminal by its components, and every later step compares before it changes anything.
//! So the command can be repeated after a failure at any step, and creates no second device.

mod checks;
mod hardware;
mod identity;
mod registration;
mod settings;
mod stations;
mod terminal;

pub use hardware::is_kernel_file;
pub use terminal::{is_name, is_plain};

use crate::cluster::Signers;
use crate::cluster::regions::Regions;
use anyhow::{Context as _, Result, bail, ensure};
use checks::{check_agent, check_site, poll};
use events::identity::hardware_key::HardwareKey;
use events::ids::{DeviceId, LicenseId, RegionName};
use events::keyring::ClusterPublic;
use events::time::Timestamp;
use events::vocabulary::shared::ComponentKind;
use identity::Identity;
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::{CHECK_FAILED, REFUSED, coded, usage};
use nodes_client::files::read_text;
use ops_present::output::{or_dash, shell_word};
use platform::entropy::{EntropyRng, OsEntropy};
use serde::Serialize;
use settings::{Settings, configure_proxy};
use stations::{Entry, Holder, Stations};
use std::path::{Path, PathBuf};
use terminal::{Shell, TPM};

const AS_ROOT: &str = r#"sh -c 'if [ "$(id -u)" = 0 ]; then exec sh; else exec sudo -n sh; fi'"#;

/// What applies to all terminals of a command.
pub struct Options {
    pub region: Option<RegionName>,
    pub site: Option<reqwest::Url>,
    /// PEM certificates.
    pub site_ca: Option<String>,
    pub trust_url: Option<reqwest::Url>,
    pub player: Option<String>,
    pub sku: Option<String>,
    pub components: Vec<(ComponentKind, PathBuf)>,
    /// Kinds of updates, with their install programs.
    pub installers: Vec<(String, String)>,
    /// The end of a new license's paid time, if it has one.
    pub paid_until: Option<Timestamp>,
    pub binds: bool,
    pub is_same_terminal: bool,
    /// Whether `ssh` may ask for a password or about a host key.
    pub may_prompt: bool,
    pub by: String,
}

pub enum Link {
    /// A destination as `ssh` takes it.
    Ssh(String),
    /// A command that opens a root shell.
    Command(String),
}

/// One terminal to add.
pub struct Request {
    pub link: Link,
    pub label: Option<String>,
    pub plan: Option<String>,
    pub customer: Option<String>,
}

#[derive(Serialize)]
pub struct Added {
    pub device: DeviceId,
    pub label: String,
    pub sku: String,
    /// False if an earlier run has created the device.
    pub is_new: bool,
    pub components: Vec<ComponentKind>,
    pub license: Option<LicenseId>,
    pub may_play: bool,
    pub player: String,
    /// The file on the terminal with the local proxy's URL.
    pub url_file: Option<String>,
    pub hardware_key: Option<HardwareKey>,
    pub warnings: Vec<String>,
}

/// What every terminal of a region gets from the cluster's directory.
struct ClusterFiles {
    public: ClusterPublic,
    terminals: toml_edit::DocumentMut,
    nats_ca: String,
    signers: Signers,
}

pub struct Enrollment {
    dir: PathBuf,
    cluster: ClusterFiles,
    options: Options,
    api: Api,
    runtime: tokio::runtime::Handle,
}

impl Request {
    /// How the terminal is reached, without the user.
    #[must_use]
    pub fn address(&self) -> &str {
        match &self.link {
            Link::Ssh(destination) => {
                destination.trim_start_matches("ssh://").rsplit('@').next().unwrap_or_default()
            }
            Link::Command(command) => command,
        }
    }

    fn default_label(&self, shell: &Shell) -> Option<String> {
        match self.link {
            Link::Ssh(_) => Some(self.address().to_owned()),
            Link::Command(_) => shell.fact("name").map(str::to_owned),
        }
    }
}

impl Enrollment {
    /// Creates the signing keys if the cluster's directory has none.
    pub fn open(context_file: &Path, api: Api, options: Options) -> Result<Self> {
        let (context, dir) =
            (Context::load(Some(context_file))?, fileio::atomic_file::folder_of(context_file));
        let regions = Regions::load(dir)?;
        let region = options.region.as_ref().or(regions.nats_regions().next());
        let nats = region.map(|region| dir.join("nats").join(region.as_str()));
        let Some(nats) = nats.filter(|nats| nats.join("terminals.toml").exists()) else {
            return Err(usage(format!(
                "{} has no NATS servers for this region. Use the context in the directory of `muster cluster init` \
                 with --server or --nats-host",
                dir.display()
            )));
        };
        if !crate::nats::Registry::load(&nats)?.has_gate() {
            return Err(usage("terminals need NATS auth callout to log in; see docs/operate/nats.md"));
        }
        let terminals: toml_edit::DocumentMut = read_text(&nats.join("terminals.toml"))?.parse()?;
        let is_complete = terminals.contains_key("region") && terminals.contains_table("nats");
        ensure!(is_complete, "{} lacks `region` or `[nats]`", nats.join("terminals.toml").display());
        let cluster = ClusterFiles {
            public: provisioning::ceremony::load_cluster_public(&context.public)?,
            terminals,
            nats_ca: read_text(&dir.join("nats-ca.pem"))?,
            signers: Signers::open(dir, context_file, &OsEntropy)?,
        };
        Ok(Enrollment {
            dir: dir.to_owned(),
            cluster,
            options,
            api,
            runtime: tokio::runtime::Handle::current(),
        })
    }

    fn stations(&self) -> Result<Stations<'_>> {
        Stations::lock(&self.dir, &self.cluster.signers.factory, &self.cluster.public)
    }

    fn with_entry<T>(&self, identity: &Identity, work: impl FnOnce(&Entry<'_>) -> Result<T>) -> Result<T> {
        let _lock = self.stations()?;
        work(&Entry::open(identity.station.clone(), &identity.hardware.fingerprint)?)
    }

    /// Blocks, so it needs a thread outside the runtime. Several threads may call it at once.
    pub fn add(&self, request: &Request) -> Result<Added> {
        let (shell, options) = (self.connect(&request.link)?, &self.options);
        let player = options
            .player
            .as_deref()
            .or(shell.fact("player"))
            .or(shell.fact("login"))
            .context("pass --player")?;
        let player_uid = shell.uid_of(player)?;
        if options.binds && !shell.has("tpm") {
            bail!("--bind needs a TPM, but it has no {TPM}");
        }
        let mut settings = Settings::read(&shell)?;
        let identity = self.identify(&shell, request, &settings)?;
        let (device, mut warnings) = (identity.device, Vec::new());
        let hardware_key = match shell.has("tpm").then(|| self.prove_key(&shell, &identity)).transpose() {
            Err(error) if !options.binds => {
                warnings.push(format!("its TPM is not usable: {error:#}"));
                None
            }
            key => key?,
        };
        if let Some(plan) = &request.plan {
            warnings.extend(self.runtime.block_on(self.license(&self.summary(device)?, request, plan))?);
        }

        settings.take_over(&shell)?;
        settings.set_identity(&identity, hardware_key.is_some());
        settings.set_cluster(&self.cluster);
        settings.set_player(player_uid, shell.fact("player").and_then(|former| shell.uid_of(former).ok()));
        settings.set_options(options, shell.has("packages"));
        settings.set_trust_url(&shell, options)?;
        let reported = self.summary(device)?.firmware;
        if i64::from(reported) > settings.firmware() {
            warnings.push(format!(
                "it had firmware {reported}, and starts again at {}. {}",
                settings.firmware(),
                self.mark_reinstalled(device)?
            ));
        }
        settings.install(&shell, &identity, &self.cluster, options)?;
        let holder = Holder { address: request.address().to_owned(), has_received_record: true };
        let sku = self.with_entry(&identity, |entry| {
            entry.set_holder(&holder)?;
            Ok(entry.station.firmware().declaration.sku().to_owned())
        })?;
        let has_components = options.components.iter().all(|named| identity.hardware.files.contains(named));
        if !has_components || options.sku.as_ref().is_some_and(|wanted| *wanted != sku) {
            warnings.push("it keeps its identity, so --sku and --component have no effect".to_owned());
        }
        let site = self.start(&shell, device, player)?;
        let url_file = (!site.is_empty()).then(|| format!("/run/muster-proxy-{player}/url"));

        let summary = self.summary(device)?;
        let may_play = summary.service.as_ref().is_some_and(|service| service.may_play);
        warnings.extend(check_agent(&shell, device, url_file.as_deref(), may_play.then_some(player))?);
        if request.plan.is_some() && !may_play {
            let reason = or_dash(summary.service.and_then(|service| service.reason));
            bail!(coded(
                REFUSED,
                format!("{device} is running, but may not play ({reason}); `muster device explain` says why")
            ));
        }
        if let Some(url_file) = url_file.as_ref().filter(|_| may_play && options.site.is_some()) {
            check_site(&shell, player, url_file, &site).map_err(|why| {
                coded(CHECK_FAILED, format!("{device} is running, but your site gives it no token: {why:#}. Check the site's nginx configuration, --url and --ca-file"))
            })?;
        }
        if let Some(key) = hardware_key.filter(|_| options.binds) {
            poll(|| Ok(self.bind(device, key).is_ok()))?;
            self.bind(device, key).with_context(|| format!("{device} is running, but not bound"))?;
        }
        let components = identity.hardware.files.iter().map(|(kind, _)| *kind).collect();
        let (Identity { label, is_new, .. }, license, player) =
            (identity, summary.license, player.to_owned());
        Ok(Added {
            device,
            label,
            sku,
            is_new,
            components,
            license,
            may_play,
            player,
            url_file,
            hardware_key,
            warnings,
        })
    }

    fn connect(&self, link: &Link) -> Result<Shell> {
        match link {
            Link::Command(command) => Shell::open(command),
            Link::Ssh(destination) => Shell::open(&format!(
                "exec ssh -T -o ConnectTimeout=20 {}-- {} {}",
                if self.options.may_prompt { "" } else { "-o BatchMode=yes " },
                shell_word(destination),
                shell_word(AS_ROOT)
            )),
        }
    }

    /// Has the chip sign a challenge for the agent's user.
    fn prove_key(&self, shell: &Shell, identity: &Identity) -> Result<HardwareKey> {
        shell.call(&["share_tpm"])?;
        let helper =
            Shell::command(&["as_user", "muster", "/usr/bin/muster-agent", "hardware-key", "--tpm", TPM]);
        self.with_entry(identity, |Entry { dir, station, .. }| {
            let (fingerprint, rng) = (&identity.hardware.fingerprint, &mut EntropyRng(&OsEntropy));
            Ok(station.read_hardware_key(dir, (&shell.board, &helper), fingerprint, rng)?)
        })
    }

    /// Returns the proxy's arguments that describe the site, if the terminal has a proxy.
    fn start(&self, shell: &Shell, device: DeviceId, player: &str) -> Result<Vec<String>> {
        shell.call(&["start", "agent", "muster-agent", "S80muster-agent"]).context("starting the agent")?;
        shell.call(&["remove_other_states", &device.to_string()])?;
        if shell.has("packages") {
            shell.call(&["systemctl", "--quiet", "enable", "--now", "muster-install.path"])?;
        }
        if let Some(former) = shell.fact("player").filter(|former| *former != player) {
            shell.call(&["stop_proxy", former])?;
        }
        let site = configure_proxy(shell, &self.options, player)?;
        if !site.is_empty() {
            let unit = format!("muster-proxy@{player}");
            shell.call(&["start", "proxy", &unit, "S81muster-proxy"]).context("starting the proxy")?;
        }
        Ok(site)
    }
}
