//! Combines the firmware's settings with the stored bundle, and decides whether another bundle may replace that one.

use super::record::{self, Accepted, FirmwareDigests, Overrides, Proven, Record};
use crate::machine::TrustedKeys;
use crate::platform::authorities;
use crate::platform::reserve::is_full;
use crate::shell::boot::{self, BootError};
use crate::shell::config::{Config, NatsConfig, NatsServers};
use events::keyring::ClusterPublic;
use protocol::trust_bundle::{BundleError, SignedBundle, TrustBundle};
use serde::Serialize;
use std::sync::Arc;
use std::{fmt, io};

#[derive(Debug, thiserror::Error)]
pub enum BundleRefusal {
    #[error(transparent)]
    Bundle(#[from] BundleError),
    #[error("the trust bundle has an unusable NATS URL, `{0}`")]
    Url(String),
    #[error("the trust bundle has an unusable CA certificate: {0}")]
    Authority(#[from] rustls::Error),
    #[error("cannot store the trust bundle: {0}")]
    Storage(#[from] io::Error),
}

/// A trusted bundle, and the NATS settings that result from it.
#[derive(Clone)]
struct Applied {
    signed: SignedBundle,
    overrides: Overrides,
    nats: NatsConfig,
}

#[derive(Clone)]
pub struct TrustStore {
    config: Config,
    firmware: ClusterPublic,
    record: Record,
    current: Option<Applied>,
    proven: Option<Applied>,
    /// Whether the flash has `record`. An empty one is saved too, which reserves the space for a bundle.
    pub(super) is_saved: bool,
}

/// What `status` and `doctor` show.
#[derive(Debug, Serialize)]
pub struct TrustSummary {
    pub key_set: u32,
    pub revoked_through: u16,
    /// The stored bundle; 0 for none.
    pub bundle_version: u16,
    /// Its NATS URLs and CAs have not worked yet.
    pub endpoints_pending: bool,
    pub urls: Vec<String>,
    /// Why the last bundle was refused.
    pub refused: Option<String>,
}

impl TrustStore {
    /// Only reads, so it is safe while an agent is running.
    pub fn load(config: &Config) -> Result<Self, BootError> {
        let (firmware, folder) = (boot::cluster(config)?, record::folder(config));
        let mut store = TrustStore {
            config: config.clone(),
            firmware,
            record: Record::default(),
            current: None,
            proven: None,
            is_saved: folder.exists(),
        };
        if config.trust.is_used() {
            let mut record =
                Record::read(&folder).map_err(|source| BootError::Read { file: folder, source })?;
            let digests = FirmwareDigests::of(config, &store.firmware);
            let open = |accepted: &Accepted| {
                store.reopen(&accepted.bundle, accepted.firmware.unchanged_in(&digests))
            };
            let mut current = record.latest.as_ref().and_then(open);
            if current.is_none() && record.latest.is_some() {
                std::mem::swap(&mut record.latest, &mut record.shelved);
                current = record.latest.as_ref().and_then(open);
            }
            let proven = record.proven.as_ref().filter(|_| current.is_some());
            store.proven = proven.and_then(|proven| store.reopen(&proven.bundle, proven.overrides));
            (store.current, store.record) = (current, record);
        }
        Ok(store)
    }

    /// Verifies a stored bundle again, because the signers may have changed.
    fn reopen(&self, bundle: &[u8], overrides: Overrides) -> Option<Applied> {
        let applied = SignedBundle::parse(bundle)
            .map_err(Into::into)
            .and_then(|signed| self.apply(signed, overrides, None));
        applied.inspect_err(|error| tracing::warn!(%error, "ignoring a stored trust bundle")).ok()
    }

    fn apply(
        &self,
        signed: SignedBundle,
        overrides: Overrides,
        current: Option<&TrustBundle>,
    ) -> Result<Applied, BundleRefusal> {
        let Config { trust, region, nats, .. } = &self.config;
        let (bundle, mut nats) = (signed.accept(&trust.keys, self.firmware.cluster, current)?, nats.clone());
        if let Some(endpoints) = bundle.endpoints_of(region.as_str())
            && overrides.urls
            && !trust.keep_endpoints
        {
            nats.url = NatsServers::parse(&endpoints.urls).map_err(|url| BundleRefusal::Url(url.clone()))?;
            // 1 is the default, and must not count as a change.
            if nats.own_servers.unwrap_or(1) != usize::from(endpoints.own_servers) {
                nats.own_servers = Some(endpoints.own_servers.into());
            }
        }
        if !bundle.authorities.is_empty() && overrides.authorities && !trust.keep_endpoints {
            authorities::parse(&bundle.authorities)?;
            (nats.ca_file, nats.authorities) = (None, bundle.authorities.clone());
        }
        Ok(Applied { signed, overrides, nats })
    }

    /// Returns `None` for the bundle that is already stored.
    fn examine(&self, signed: SignedBundle) -> Result<Option<Applied>, BundleRefusal> {
        if self.bundle() == Some(signed.contents()) {
            return Ok(None);
        }
        self.apply(signed, Overrides { keys: true, urls: true, authorities: true }, self.bundle()).map(Some)
    }

    /// Checks a bundle file without storing it.
    pub fn check_file(&self, file: &[u8]) -> Result<(), BundleRefusal> {
        self.examine(SignedBundle::from_file(file)?).map(drop)
    }

    /// Makes `signed` durable, and then puts it into effect. Returns false if it already is.
    /// In a full partition it takes effect anyway, because the old keys may stop working.
    pub(super) fn accept(&mut self, signed: SignedBundle) -> Result<bool, BundleRefusal> {
        let Some(applied) = self.examine(signed)? else { return Ok(false) };
        let is_proven = applied.nats == *self.fallback().unwrap_or(self.endpoints());
        let proven = if is_proven { Some(&applied) } else { self.working() }.cloned();
        let firmware = FirmwareDigests::of(&self.config, &self.firmware);
        let record = Record {
            latest: Some(Accepted { bundle: applied.signed.as_bytes().to_vec(), firmware }),
            shelved: self.record.shelved.clone(),
            proven: proven.as_ref().map(Applied::to_proven),
        };
        self.is_saved = match record.write(&self.config) {
            Err(error) if is_full(&error) => {
                tracing::warn!(%error, "the trust bundle stays in memory until there is space for it");
                false
            }
            written => written.map(|()| true)?,
        };
        (self.record, self.current, self.proven) = (record, Some(applied), proven);
        Ok(true)
    }

    /// Records that a sealed reply has arrived through [`TrustStore::endpoints`], which ends the fallback.
    pub(super) fn confirm_endpoints(&mut self) {
        self.proven = self.current.clone();
        self.record.proven = self.proven.as_ref().map(Applied::to_proven);
        if let Err(error) = self.record.write(&self.config) {
            tracing::warn!(%error, "cannot record that the new NATS servers work; the next start tests them again");
        }
    }

    pub(super) fn save(&mut self) {
        self.is_saved = self.record.write(&self.config).is_ok();
    }

    pub(super) fn config(&self) -> &Config {
        &self.config
    }

    pub fn firmware_keys(&self) -> &ClusterPublic {
        &self.firmware
    }

    fn bundle(&self) -> Option<&TrustBundle> {
        self.current.as_ref().map(|current| current.signed.contents())
    }

    /// The newest bundle whose endpoints have worked.
    fn working(&self) -> Option<&Applied> {
        if self.fallback().is_some() { self.proven.as_ref() } else { self.current.as_ref() }
    }

    pub(super) fn version(&self) -> u16 {
        self.bundle().map_or(0, |bundle| bundle.version)
    }

    /// The higher key set wins, so that neither old firmware nor an old bundle brings stolen or retired keys back.
    pub fn keys(&self) -> TrustedKeys {
        let firmware_set = self.firmware.cluster_key.id;
        let winner = self.current.as_ref().filter(|current| {
            let set = current.signed.contents().key_set();
            set > firmware_set || set == firmware_set && current.overrides.keys
        });
        TrustedKeys {
            cluster: Arc::new(winner.map_or(&self.firmware, |winner| &winner.signed.contents().keys).clone()),
            revoked_through: self.bundle().map_or(0, |bundle| bundle.revoked_through),
            // Operators shut old endpoints down by this number, and a restart forgets a bundle that is only in memory.
            bundle_version: self
                .working()
                .filter(|_| self.is_saved)
                .map_or(0, |working| working.signed.contents().version),
        }
    }

    /// The NATS servers and CAs to use.
    pub fn endpoints(&self) -> &NatsConfig {
        self.current.as_ref().map_or(&self.config.nats, |current| &current.nats)
    }

    /// The last endpoints that worked, until [`TrustStore::endpoints`] have.
    pub fn fallback(&self) -> Option<&NatsConfig> {
        let proven = self.proven.as_ref().map_or(&self.config.nats, |proven| &proven.nats);
        (proven != self.endpoints()).then_some(proven)
    }

    /// The firmware's servers under the CAs that are trusted now, if no other endpoints include them.
    pub(super) fn last_resort(&self) -> Option<NatsConfig> {
        let NatsConfig { url, own_servers, .. } = self.config.nats.clone();
        let nats = NatsConfig { url, own_servers, ..self.endpoints().clone() };
        (nats.url != self.endpoints().url && Some(&nats) != self.fallback()).then_some(nats)
    }

    pub fn summary(&self) -> TrustSummary {
        let keys = self.keys();
        TrustSummary {
            key_set: keys.cluster.cluster_key.id,
            revoked_through: keys.revoked_through,
            bundle_version: self.version(),
            endpoints_pending: self.fallback().is_some(),
            urls: self.endpoints().url.as_slice().iter().map(|url| url.as_url_str().to_owned()).collect(),
            refused: record::read_refusal(&record::folder(&self.config))
                .filter(|_| self.config.trust.is_used()),
        }
    }
}

impl Applied {
    fn to_proven(&self) -> Proven {
        Proven { bundle: self.signed.as_bytes().to_vec(), overrides: self.overrides }
    }
}

impl fmt::Display for TrustSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key set {}", self.key_set)?;
        match (self.bundle_version, self.revoked_through) {
            (0, _) => write!(f, ", no trust bundle"),
            (version, 0) => write!(f, ", trust bundle {version}"),
            (version, revoked) => write!(f, ", trust bundle {version}, revoked through key set {revoked}"),
        }
    }
}
