//! The agent's TOML file, parsed once. An error names the file, line, field and what was expected.
//!
//! Relative paths are relative to the file's folder. The agent makes them absolute, because hooks run in another
//! folder.

mod nats;
mod spool;
mod trust;

pub use nats::{NatsConfig, NatsServers};
pub use spool::SpoolConfig;
pub use trust::TrustConfig;

use crate::hardware_key::{HardwareKeyConfig, KeyDevice};
use crate::hooks::HooksConfig;
use crate::license::LicenseConfig;
use crate::machine::Settings;
use crate::net::{NoProxy, Proxy, ProxySetting};
use crate::platform::Millis;
use crate::update::UpdateConfig;
use events::ids::{GATE, RegionName, SourceName};
use events::vocabulary::challenge::extensions::READS_TRUST_BUNDLES;
use events::vocabulary::shared::{ComponentKind, Suite};
use fileio::text_file::read_text;
use fileio::toml_text;
use protocol::envelope::SuiteSet;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read the config `{}`: {source}{}", file.display(), advice(source))]
    Read { file: PathBuf, source: std::io::Error },
    #[error("`{}`: {explained}", file.display())]
    Parse { file: PathBuf, explained: String },
}

/// Advice for a config that cannot be read. The file is not world-readable, and users rarely log in to a terminal as
/// the agent's user. On other machines, the file is at a different path.
fn advice(error: &std::io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::PermissionDenied => "; run this as the agent's user (sudo -u muster muster-agent ...)",
        ErrorKind::NotFound => "; use --config FILE to specify another path",
        _ => "",
    }
}

/// The agent's whole configuration.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The region whose NATS subjects the terminal uses; up to 32 characters from `a-z`, `0-9` and `-`.
    pub region: RegionName,
    /// The connection identity to which the NATS server confines this terminal.
    pub source: Option<SourceName>,
    /// The terminal's firmware version, reported in heartbeats; must never decrease.
    pub firmware: u32,
    /// The agent's state directory; mode 0700, on flash that is not part of any image or A/B slot.
    pub state_dir: PathBuf,
    /// The cluster's public keys (JSON); anyone who can write this file controls the terminal.
    pub cluster_file: PathBuf,
    /// The lot file in the image (JSON, secret), or a directory of such files; not needed if `identity_dir` has it. [unset: none]
    #[serde(default)]
    pub lot_firmware_file: PathBuf,
    /// A directory that updates and factory resets leave alone, for the terminal's own [lot file](../terminals/porting.md#the-lot-file).
    pub identity_dir: Option<PathBuf>,
    /// The [HTTP proxy](../terminals/networks.md#http-proxies) for all connections: `http://host:port` or
    /// `http://user:password@host:port`.
    pub proxy: Option<Proxy>,
    /// An alternative to `proxy`: a file with the proxy URL, read for each connection.
    pub proxy_file: Option<PathBuf>,
    /// [Hosts that bypass the proxy](../terminals/networks.md#http-proxies), including that of `[update]`.
    pub no_proxy: Option<NoProxy>,
    pub nats: NatsConfig,
    pub otp: OtpConfig,
    /// The file with each component's identifier; see [components](#components).
    pub components: BTreeMap<ComponentKind, PathBuf>,
    #[serde(default)]
    pub timing: TimingConfig,
    /// Cipher suites to offer, from which the cluster chooses: `aes-256-gcm`, `chacha20-poly1305`. [unset: both]
    #[serde(default = "default_suites")]
    pub suites: Vec<Suite>,
    /// Send a W3C `traceparent` header with each request.
    #[serde(default)]
    pub traces: bool,
    /// Send `traceparent` headers, and write a trace span for each request to this file.
    pub traces_file: Option<PathBuf>,
    /// A status file for other software on the terminal (JSON, mode 0644), such as `/run/muster/standing.json`.
    pub standing_file: Option<PathBuf>,
    #[serde(default)]
    pub license: LicenseConfig,
    #[serde(default)]
    pub hooks: HooksConfig,
    #[serde(default)]
    pub update: UpdateConfig,
    #[serde(default)]
    pub trust: TrustConfig,
    #[serde(default)]
    pub spool: SpoolConfig,
    pub hardware_key: Option<HardwareKeyConfig>,
}

/// Where the OTP record is and, for the `seed` profile, the secret in the fuses.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OtpConfig {
    /// The nvmem node or file that contains the record.
    pub record: PathBuf,
    /// The byte offset of the record.
    #[serde(default)]
    pub offset: u64,
    /// `full`: the entire record is in OTP memory; `seed`: a secret is in fuses, and the record is stored elsewhere.
    #[serde(default)]
    pub profile: ProfileName,
    /// For `seed`: the nvmem node or file that contains the 32-byte fuse secret.
    pub fuse_secret: Option<PathBuf>,
    /// For `seed`: the byte offset of the secret, equal to the station's `--offset`.
    pub fuse_offset: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProfileName {
    /// All of the record is in OTP memory.
    #[default]
    Full,
    /// A 32-byte secret is in the fuses, the record in ordinary storage.
    Seed,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimingConfig {
    /// How long to wait for a reply, in addition to the backoff, before resending a request.
    pub reply_timeout_ms: Option<Millis>,
    /// The upper bound of the first backoff, which doubles with each attempt.
    pub backoff_first_ms: Option<Millis>,
    /// The maximum backoff.
    pub backoff_max_ms: Option<Millis>,
    /// The minimum time between re-keys that the agent initiates.
    pub rekey_interval_ms: Option<Millis>,
    /// The maximum random delay before a re-key that the agent initiates.
    pub rekey_jitter_ms: Option<Millis>,
    /// The minimum time between writes that only update the [time floor](../internals/agent.md#timekeeping), to limit
    /// flash wear.
    pub time_floor_interval_ms: Option<Millis>,
    /// The time between repeated reports of a failed boot check.
    pub tamper_interval_ms: Option<Millis>,
    /// How long the boot check waits for unreadable hardware, such as a driver that is not yet probed; also the retry
    /// interval afterward.
    pub hardware_patience_ms: Option<Millis>,
}

fn default_suites() -> Vec<Suite> {
    Suite::ALL.to_vec()
}

impl Config {
    /// Reads and checks the whole file.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        let text = read_text(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
        let mut config = Self::parse(&text)
            .map_err(|explained| ConfigError::Parse { file: file.to_owned(), explained })?;
        let absolute = std::path::absolute(file)
            .map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
        config.anchor_paths(absolute.parent().unwrap_or(Path::new("/")));
        Ok(config)
    }

    fn parse(text: &str) -> Result<Self, String> {
        if text.chars().all(|c| c.is_whitespace() || c == '\0') {
            return Err(EMPTY.to_owned());
        }
        let mut config: Config = toml_text::parse(text).map_err(|error| error.to_string())?;
        config.check().map_err(str::to_owned)?;
        config.update.no_proxy.clone_from(&config.no_proxy);
        if config.update.proxy.is_none() && config.update.proxy_file.is_none() {
            (config.update.proxy, config.update.proxy_file) =
                (config.proxy.clone(), config.proxy_file.clone());
        }
        Ok(config)
    }

    /// Validates constraints that involve several fields.
    fn check(&self) -> Result<(), &'static str> {
        if self.suites.is_empty() {
            return Err("field `suites`: expected at least one cipher suite");
        }
        if self.lot_firmware_file.as_os_str().is_empty() && self.identity_dir.is_none() {
            return Err("missing field `lot_firmware_file` or `identity_dir`");
        }
        if self.components.is_empty() {
            return Err("table `[components]`: expected at least one `kind = \"path\"`");
        }
        if self.proxy.is_some() && self.proxy_file.is_some() {
            return Err("expected `proxy` or `proxy_file`, got both");
        }
        self.nats.check()?;
        self.update.check()?;
        self.trust.check()?;
        self.hardware_key.iter().try_for_each(HardwareKeyConfig::check)?;
        if self.nats.user.is_some() && self.source.is_none() {
            return Err(
                "field `source`: expected the name of the source that corresponds to `[nats] user`, got none",
            );
        }
        match (self.otp.profile, &self.otp.fuse_secret) {
            (ProfileName::Seed, None) => Err("table `[otp]`: profile `seed` needs `fuse_secret`"),
            (ProfileName::Full, Some(_)) => Err("table `[otp]`: profile `full` does not use `fuse_secret`"),
            (ProfileName::Full, None) if self.otp.fuse_offset.is_some() => {
                Err("table `[otp]`: profile `full` does not use `fuse_offset`")
            }
            _ => Ok(()),
        }
    }

    fn anchor_paths(&mut self, folder: &Path) {
        let paths = [&mut self.state_dir, &mut self.cluster_file]
            .into_iter()
            .chain(Some(&mut self.lot_firmware_file).filter(|file| !file.as_os_str().is_empty()))
            .chain(&mut self.identity_dir)
            .chain([&mut self.otp.record, &mut self.license.socket])
            .chain(&mut self.standing_file)
            .chain(&mut self.traces_file)
            .chain(&mut self.proxy_file)
            .chain(&mut self.otp.fuse_secret)
            .chain(&mut self.nats.password_file)
            .chain(&mut self.nats.ca_file)
            .chain(&mut self.update.ca_file)
            .chain(&mut self.update.proxy_file)
            .chain(self.hardware_key.iter_mut().flat_map(|key| &mut key.tpm))
            .chain(self.components.values_mut());
        for path in paths {
            *path = folder.join(&*path);
        }
    }

    /// This configuration with other NATS servers.
    pub(crate) fn with_nats(&self, nats: &NatsConfig) -> Config {
        Config { nats: nats.clone(), ..self.clone() }
    }

    /// Files that are part of the terminal's image.
    #[must_use]
    pub fn files_of_image(&self) -> [&Path; 2] {
        [&self.cluster_file, &self.lot_firmware_file]
    }

    #[must_use]
    pub fn key_device(&self) -> Option<KeyDevice> {
        self.hardware_key.as_ref()?.device()
    }

    #[must_use]
    pub fn proxy_setting(&self) -> Option<ProxySetting> {
        ProxySetting::of(self.proxy.as_ref(), self.proxy_file.as_deref(), self.no_proxy.as_ref())
    }

    /// The subject of this terminal's requests, up to the device ID.
    pub(crate) fn subject_prefix(&self) -> String {
        format!("muster.v1.{}.up.{}.", self.region, self.source_name())
    }

    /// The NATS user (*source*) token in this terminal's subjects.
    #[must_use]
    pub fn source_name(&self) -> &str {
        self.source.as_ref().map_or(GATE, SourceName::as_str)
    }

    /// How long the boot check waits for hardware that cannot be read, and how often the agent reads it again
    /// afterwards.
    #[must_use]
    pub fn hardware_timeout(&self) -> Duration {
        self.timing.hardware_patience_ms.map_or(Duration::from_mins(1), Millis::as_duration)
    }

    /// The machine's settings, with defaults for the fields that the file leaves out.
    #[must_use]
    pub fn settings(&self) -> Settings {
        let defaults = Settings::default();
        let bundles = if self.trust.is_used() { READS_TRUST_BUNDLES } else { 0 };
        let or = |given: Option<Millis>, default: u64| given.map_or(default, Millis::get);
        Settings {
            firmware: self.firmware,
            offered: SuiteSet::of(&self.suites)
                .with_abilities(defaults.offered.abilities())
                .with_extensions(defaults.offered.extensions() | bundles),
            has_hardware_key: self.hardware_key.is_some(),
            is_metered: self.nats.metered,
            license_keys: self.license.keys.clone(),
            reply_timeout: or(self.timing.reply_timeout_ms, defaults.reply_timeout),
            backoff_first: or(self.timing.backoff_first_ms, defaults.backoff_first),
            backoff_max: or(self.timing.backoff_max_ms, defaults.backoff_max),
            rekey_interval: or(self.timing.rekey_interval_ms, defaults.rekey_interval),
            rekey_jitter: or(self.timing.rekey_jitter_ms, defaults.rekey_jitter),
            time_floor_interval: or(self.timing.time_floor_interval_ms, defaults.time_floor_interval),
            spool_bodies: self.spool.bodies,
            spool_interval_min: or(self.spool.interval_min_ms, defaults.spool_interval_min),
            spool_write_interval: or(self.spool.write_interval_ms, defaults.spool_write_interval),
            tamper_interval: or(self.timing.tamper_interval_ms, defaults.tamper_interval),
            ..defaults
        }
    }
}

/// After a power cut, some file systems leave a file empty or filled with zeros.
const EMPTY: &str =
    "the file is empty, possibly because of a power loss or a full disk while it was being written";

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"region = "eu-west"
source = "shop-7"
firmware = 3
state_dir = "/var/lib/muster"
cluster_file = "cluster.json"
lot_firmware_file = "lot.firmware.json"

[nats]
url = "nats://127.0.0.1:4222"
user = "shop-7"
password = "secret-word"

[otp]
record = "otp.bin"

[components]
soc-serial = "hw/soc"
mac-address = "/sys/class/net/eth0/address"

[timing]
reply_timeout_ms = 700
"#;

    fn refused(text: &str) -> String {
        Config::parse(text).unwrap_err()
    }

    #[test]
    fn a_valid_config_is_read_with_paths_relative_to_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("agent.toml");
        std::fs::write(&file, GOOD).unwrap();
        let config = Config::load(&file).unwrap();
        assert_eq!(config.otp.record, folder.path().join("otp.bin"));
        assert_eq!(config.components[&ComponentKind::MacAddress], Path::new("/sys/class/net/eth0/address"));
        assert_eq!(config.settings().reply_timeout, 700);
        assert_eq!(config.settings().rekey_interval, 3_600_000);
        assert!(!format!("{config:?}").contains("secret-word"));
    }

    #[test]
    fn an_unknown_field_is_refused_with_its_line_and_what_was_expected() {
        let said = refused(&GOOD.replace("firmware = 3", "firmwear = 3"));
        assert!(said.starts_with("line 3, column 1: unknown field `firmwear`, expected one of"), "{said}");
        assert!(said.contains("`firmware`"), "{said}");
        assert!(!said.contains("secret-word"));
    }

    #[test]
    fn a_value_out_of_range_is_refused_with_its_line() {
        let said = refused(&GOOD.replace("= 700", "= 0"));
        assert!(
            said.starts_with("line 21, ") && said.contains("1 to 2592000000 milliseconds, got 0"),
            "{said}"
        );
        let said = refused(&GOOD.replace("\"shop-7\"\nfirm", "\"Shop 7\"\nfirm"));
        assert!(said.starts_with("line 2, ") && said.contains("a-z, 0-9"), "{said}");
        let said = refused(&GOOD.replace("soc-serial", "soc"));
        assert!(said.starts_with("line 17, ") && said.contains("soc-serial"), "{said}");
    }

    #[test]
    fn a_seed_profile_without_its_fuse_secret_is_refused() {
        let said = refused(&GOOD.replace("[otp]", "[otp]\nprofile = \"seed\""));
        assert!(said.contains("needs `fuse_secret`"), "{said}");
    }

    #[test]
    fn a_user_without_a_password_and_a_password_without_a_user_are_refused() {
        for half in ["user = \"shop-7\"", "password = \"secret-word\""] {
            let said = refused(&GOOD.replace(&format!("{half}\n"), ""));
            assert!(said.contains("[nats]") && said.contains("only one of them"), "{said}");
            assert!(!said.contains("secret-word"));
        }
        Config::parse(&GOOD.replace("password = \"secret-word\"", "password_file = \"nats.password\""))
            .unwrap();
        Config::parse(&GOOD.replace("user = \"shop-7\"\npassword = \"secret-word\"\n", "")).unwrap();
    }

    #[test]
    fn an_unquoted_password_is_not_echoed_in_the_error() {
        let said = refused(&GOOD.replace("\"secret-word\"", "20261219"));
        assert!(said.starts_with("line 11, ") && said.contains("the password in quotes"), "{said}");
        assert!(!said.contains("20261219"), "{said}");
    }

    #[test]
    fn one_nats_server_or_an_ordered_list_is_accepted() {
        let one = Config::parse(GOOD).unwrap();
        assert_eq!(one.nats.url.as_slice().len(), 1);
        let list = r#"["tls://a.example.net", "b.example.net:4223", "nats://[::1]:4224"]"#;
        let several = Config::parse(&GOOD.replace("\"nats://127.0.0.1:4222\"", list)).unwrap();
        let servers = several.nats.url.as_slice().iter();
        let servers: Vec<_> = servers.map(|server| (server.host(), server.port())).collect();
        assert_eq!(servers, [("a.example.net", 4222), ("b.example.net", 4223), ("::1", 4224)]);
    }

    #[test]
    fn an_invalid_nats_url_is_rejected_with_line_and_field_and_without_its_credentials() {
        for (wrong, says) in [
            ("\"http://nats.example.net\"", "http"),
            ("\"ws://nats.example.net\"", "nats://"),
            ("\"nats://\"", "host"),
            ("\"nats://a b\"", "invalid"),
            ("\"nats://host:port\"", "port"),
            ("\"\"", "host"),
            ("\"nats://shop:hunter2@nats.example.net\"", "`password_file`"),
            ("\"shop:hunter2@nats.example.net\"", "`password_file`"),
            ("[\"nats://good\", \"nats://x:hunter2@bad:port\"]", "port"),
            ("[]", "at least one"),
            ("7", "a list of them"),
        ] {
            let said = refused(&GOOD.replace("\"nats://127.0.0.1:4222\"", wrong));
            assert!(said.starts_with("line 9, ") && said.contains(says), "{wrong}: {said}");
            assert!(said.contains("`[nats] url`") || wrong == "7", "{wrong}: {said}");
            assert!(!said.contains("hunter2"), "{said}");
        }
    }

    #[test]
    fn an_offer_url_that_cannot_be_fetched_is_refused_with_line_and_field() {
        let with = |url: &str| Config::parse(&format!("{GOOD}\n[update]\noffer_url = \"{url}\"\n"));
        with("https://updates.example.net:8443/box/offer").unwrap();
        for wrong in
            ["updates.example.net/offer", "ftp://a/b", "https://", "http://u:hunter2@a/b", "https://a b/c"]
        {
            let said = with(wrong).unwrap_err();
            assert!(
                said.starts_with("line 24, ") && said.contains("`[update] offer_url`"),
                "{wrong}: {said}"
            );
            assert!(!said.contains("hunter2"), "{said}");
        }
    }

    #[test]
    fn a_hook_that_is_not_a_list_or_not_an_absolute_path_is_rejected_with_an_example() {
        for wrong in ["\"/usr/bin/lock\"", "[]", "[\"lock\"]", "[\"/usr/bin/lock\", 7]"] {
            let said = refused(&format!("{GOOD}\n[hooks]\nrestricted = {wrong}\n"));
            assert!(said.starts_with("line 24, ") && said.contains("such as [\"/usr"), "{wrong}: {said}");
        }
    }

    #[test]
    fn an_empty_or_zero_filled_file_is_reported_as_empty() {
        for left in ["", "\n", &"\0".repeat(600)] {
            assert!(refused(left).starts_with("the file is empty"));
        }
    }

    #[test]
    fn an_unreadable_config_error_says_which_user_to_run_as_or_how_to_pass_another_file() {
        let error = |kind: ErrorKind| ConfigError::Read { file: "agent.toml".into(), source: kind.into() };
        assert!(error(ErrorKind::PermissionDenied).to_string().contains("sudo -u muster"));
        let missing = error(ErrorKind::NotFound).to_string();
        assert!(missing.contains("--config") && !missing.contains("sudo"), "{missing}");
    }
}
