//! The operator's registry of NATS users (sources). Its directory contains `sources.json` (with passwords, mode 0600),
//! the `nats.conf` and `logins.nft` generated from it, and a password file for each user.

mod rotation;
mod rules_file;

use super::config::{PING_SECONDS, Permissions, ServerTls, User, config_text, websocket_text};
use anyhow::{Context, Result, bail};
use data_encoding::HEXLOWER;
use events::ids::{DeviceId, GATE, LotId, RegionName, SourceName};
use events::json;
use events::keyring::{CalloutSecret, Keyring};
use nodes::auth_callout::{CalloutPublicKeys, SourcePasswords, SpeaksFor};
use nodes_client::exit::usage;
use nodes_client::files::{read_list, write_secret};
use nodes_client::random::random_text;
use ops_present::dirs::create_dir;
use platform::entropy::Entropy;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const SOURCES_FILE: &str = "sources.json";
const CONFIG_FILE: &str = "nats.conf";
const PASSWORD_BYTES: usize = 16;
/// The name of the nodes' own user; no source can have it.
pub const NODES: &str = "nodes";

/// All NATS users of one region.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Registry {
    region: RegionName,
    listen: String,
    nodes_password: String,
    /// None means no encryption, so that passwords can be read on the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls: Option<ServerTls>,
    /// Where the server listens for WebSockets; only with `tls`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    websocket: Option<String>,
    /// False in a registry of a released version, until the WebSocket listener is set again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    websocket_allows_slow_links: bool,
    /// How long a connection may be idle before the server pings it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ping_seconds: Option<u32>,
    sources: BTreeMap<SourceName, SourceEntry>,
    /// None means that only users in the server's configuration can log in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    gate: Option<CalloutKeysFile>,
    #[serde(skip)]
    dir: PathBuf,
}

/// One source.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceEntry {
    pub inbox: Inbox,
    password: String,
    /// Whether the user logs in via auth callout instead of being listed in the server's configuration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_gate: bool,
}

/// The keys from the cluster's keyring that the registry needs for auth callout.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CalloutKeysFile {
    public: CalloutPublicKeys,
    /// The key for the passwords that nodes accept, in hexadecimal.
    passwords: Zeroizing<String>,
}

impl CalloutKeysFile {
    fn of(keyring: &Keyring) -> Self {
        let passwords = HEXLOWER.encode(&keyring.gate_secret(CalloutSecret::Passwords)[..]);
        CalloutKeysFile { public: CalloutPublicKeys::of(keyring), passwords: Zeroizing::new(passwords) }
    }

    fn passwords(&self) -> Result<SourcePasswords> {
        let key = HEXLOWER.decode(self.passwords.as_bytes()).ok().and_then(|key| key.try_into().ok());
        let key = key.context(
            "`gate.passwords` in the list is not a key; `muster source set --auth-callout` replaces it",
        )?;
        Ok(SourcePasswords::new(Zeroizing::new(key)))
    }
}

/// Where a source receives answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Inbox {
    /// One terminal.
    Device(DeviceId),
    /// A terminal that cannot decrypt its OTP record. It can only report tampering.
    Lot(LotId),
    /// A source for many devices, such as a gateway: `*.<token>.>`.
    Token(String),
}

impl Inbox {
    fn speaks_for(&self) -> SpeaksFor {
        match self {
            Inbox::Device(device) => SpeaksFor::Device(*device),
            Inbox::Lot(lot) => SpeaksFor::Lot(*lot),
            Inbox::Token(token) => SpeaksFor::Token(token.clone()),
        }
    }
}

impl Registry {
    /// Creates a registry without sources, so that only the nodes may connect. `listen` is the server's `host:port`.
    pub fn create(
        dir: &Path,
        region: RegionName,
        listen: &str,
        tls: Option<ServerTls>,
        entropy: &dyn Entropy,
    ) -> Result<Self> {
        let nodes_password = random_text(entropy, PASSWORD_BYTES);
        Registry::create_with(dir, region, listen, tls, &nodes_password)
    }

    /// As [`Registry::create`], with the same password for the nodes as in other regions.
    pub fn create_with(
        dir: &Path,
        region: RegionName,
        listen: &str,
        tls: Option<ServerTls>,
        nodes_password: &str,
    ) -> Result<Self> {
        if dir.join(SOURCES_FILE).exists() {
            bail!("{} already has sources; `muster source add` adds to them", dir.display());
        }
        check_listen(listen)?;
        create_dir(dir)?;
        write_secret(&dir.join(format!("{NODES}.password")), nodes_password.as_bytes())?;
        let registry = Registry {
            region,
            listen: listen.to_owned(),
            nodes_password: nodes_password.to_owned(),
            tls,
            websocket: None,
            websocket_allows_slow_links: false,
            ping_seconds: None,
            sources: BTreeMap::new(),
            gate: None,
            dir: dir.to_owned(),
        };
        registry.save()?;
        Ok(registry)
    }

    /// Like [`Registry::load`], but also takes a lock, so that concurrent commands do not overwrite each other's
    /// changes.
    pub fn load_to_change(dir: &Path) -> Result<(Option<std::fs::File>, Self)> {
        let lock = dir.is_dir().then(|| provisioning::files::lock_folder(dir)).transpose()?;
        Ok((lock, Registry::load(dir)?))
    }

    pub fn load(dir: &Path) -> Result<Self> {
        let file = dir.join(SOURCES_FILE);
        if !file.exists() {
            let why = format!("{} has no {SOURCES_FILE}; `muster source init` creates one", dir.display());
            return Err(usage(why));
        }
        let text = read_list(&file)?;
        let registry: Registry =
            json::read(&text).map_err(|error| usage(format!("reading {}: {error}", file.display())))?;
        Ok(Registry { dir: dir.to_owned(), ..registry })
    }

    /// Sets or replaces the server's certificate. An existing login rate limit is preserved.
    pub fn certify(&mut self, tls: ServerTls) -> Result<()> {
        let logins_per_second = self.tls.as_ref().unwrap_or(&tls).logins_per_second;
        self.tls = Some(ServerTls { logins_per_second, ..tls });
        self.save()
    }

    /// Sets how many logins per second each server accepts.
    pub fn limit(&mut self, logins_per_second: u32) -> Result<()> {
        let why = "nats-server limits only encrypted connections; run `muster source set --tls-cert` first";
        self.tls.as_mut().ok_or_else(|| usage(why))?.logins_per_second = Some(logins_per_second);
        self.save()
    }

    pub fn set_ping_interval(&mut self, seconds: u32) -> Result<()> {
        self.ping_seconds = Some(seconds);
        self.save()
    }

    /// Makes the server listen for WebSockets at this `host:port`. `None` disables WebSockets.
    pub fn set_websocket(&mut self, listen: Option<String>) -> Result<()> {
        if let Some(listen) = &listen {
            check_listen(listen)?;
            let port = |listen: &str| listen.rsplit(':').next()?.parse::<u16>().ok();
            if port(listen) == port(&self.listen) {
                return Err(usage(format!(
                    "WebSockets need their own port; the server already uses this port, as {}",
                    self.listen
                )));
            }
            if self.tls.is_none() {
                return Err(usage(
                    "WebSockets need a certificate; create one with `muster source set --tls-cert`",
                ));
            }
        }
        self.websocket_allows_slow_links = listen.is_some();
        self.websocket = listen;
        self.save()
    }

    /// Enables auth callout for all unknown logins. From then on, terminals need no source, and adding a source needs
    /// no reload. Existing sources remain static users.
    pub fn open_gate(&mut self, keyring: &Keyring) -> Result<()> {
        if self.sources.contains_key(GATE) {
            bail!("a source is named `{GATE}`, which is reserved for NATS auth callout; rename it first");
        }
        // Only a new registry, whose server has no terminals yet.
        if !self.has_gate() && self.sources.is_empty() {
            self.ping_seconds.get_or_insert(PING_SECONDS);
        }
        self.gate = Some(CalloutKeysFile::of(keyring));
        self.save()
    }

    #[must_use]
    pub fn has_gate(&self) -> bool {
        self.gate.is_some()
    }

    #[must_use]
    pub fn region(&self) -> &RegionName {
        &self.region
    }

    /// Adds a source, and returns its password file. Adding the same source again changes nothing. With auth callout,
    /// the server's configuration does not change.
    pub fn add(&mut self, name: &SourceName, inbox: Inbox, entropy: &dyn Entropy) -> Result<PathBuf> {
        self.enter(name, inbox, self.has_gate(), entropy)
    }

    /// Adds a source to the server's configuration, so that it can log in while no node answers. The server must
    /// reload.
    pub fn add_static(&mut self, name: &SourceName, inbox: Inbox, entropy: &dyn Entropy) -> Result<PathBuf> {
        self.enter(name, inbox, false, entropy)
    }

    fn enter(
        &mut self,
        name: &SourceName,
        inbox: Inbox,
        by_gate: bool,
        entropy: &dyn Entropy,
    ) -> Result<PathBuf> {
        if name.as_str() == NODES {
            bail!("`{NODES}` is the nodes' own user; choose another name");
        }
        if self.has_gate() && name.as_str() == GATE {
            bail!("`{GATE}` is reserved for NATS auth callout; choose another name");
        }
        let file = self.password_file(name.as_str());
        match self.sources.get(name) {
            Some(known) if known.inbox == inbox => return Ok(file),
            Some(known) => {
                bail!(
                    "source {name} exists with the inbox {:?}; remove it first",
                    known.inbox.speaks_for().inbox()
                )
            }
            None => {}
        }
        let password = match self.gate.as_ref().filter(|_| by_gate) {
            Some(gate) => gate.passwords()?.make(&self.region, name, &inbox.speaks_for()).to_string(),
            None => random_text(entropy, PASSWORD_BYTES).to_string(),
        };
        write_secret(&file, password.as_bytes())?;
        self.sources.insert(name.clone(), SourceEntry { inbox, password, by_gate });
        self.save()?;
        Ok(file)
    }

    /// Removes a source, and returns false if it did not exist. To close its connections, reload the server for a
    /// static user, or ban an auth callout user.
    pub fn remove(&mut self, name: &SourceName) -> Result<bool> {
        let was = self.sources.remove(name).is_some();
        if was {
            self.save()?;
        }
        // Remove the password file even if the source is not listed, because an earlier removal may have been
        // interrupted. Never remove the file of the nodes' own user.
        let file = self.password_file(name.as_str());
        if name.as_str() != NODES {
            match std::fs::remove_file(&file) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(error).with_context(|| format!("removing {}", file.display()));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(was)
    }

    pub fn sources(&self) -> impl Iterator<Item = (&SourceName, &SourceEntry)> {
        self.sources.iter()
    }

    /// Whether the server accepts only encrypted connections.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// The server's configuration file.
    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.dir.join(CONFIG_FILE)
    }

    /// Writes the list first, then the configuration generated from it. After a crash between the two writes, the next
    /// change makes them consistent again.
    fn save(&self) -> Result<()> {
        let text = serde_json::to_string_pretty(self).context("writing the sources")?;
        write_secret(&self.dir.join(SOURCES_FILE), text.as_bytes())?;
        let gate = self.gate.as_ref().map(|gate| &gate.public);
        let mut config = config_text(
            &self.listen,
            self.region.as_str(),
            &self.users(),
            self.tls.as_ref(),
            gate,
            self.ping_seconds,
        );
        if let (Some(listen), Some(tls)) = (&self.websocket, &self.tls) {
            config.push_str(&websocket_text(listen, tls, self.websocket_allows_slow_links));
        }
        write_secret(&self.config_file(), config.as_bytes())?;
        self.save_login_rules()
    }

    fn users(&self) -> Vec<User> {
        let nodes =
            User { name: NODES.to_owned(), password: self.nodes_password.clone(), may: Permissions::Nodes };
        let sources = self.sources.iter().filter(|(_, entry)| !entry.by_gate).map(|(name, entry)| User {
            name: name.to_string(),
            password: entry.password.clone(),
            may: Permissions::Source { source: name.to_string(), inbox: entry.inbox.speaks_for().inbox() },
        });
        std::iter::once(nodes).chain(sources).collect()
    }
}

/// Checks the address, because it is written to the server's configuration unchanged.
fn check_listen(listen: &str) -> Result<()> {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | ':' | '[' | ']');
    let (host, port) = listen.rsplit_once(':').unwrap_or_default();
    if host.is_empty() || !host.chars().all(fits) || !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return Err(usage(format!(
            "invalid listen address: expected host:port such as 0.0.0.0:4222, got `{listen}`"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
