//! The signed document that gives terminals new cluster keys, NATS URLs and CAs (protocol.md 6.6), and the request for
//! it (4.12).

use crate::envelope::{Header, MessageKind, PROTOCOL_VERSION, Pins, SuiteSet};
use events::armored::{self, ArmoredError};
use events::identity::key::{PublicKey, Signature, SigningKey};
use events::ids::{ClusterId, DeviceId};
use events::keyring::{ClusterPublic, HpkePublicKey};
use events::reader::{LengthError, Reader};
use events::vocabulary::challenge::extensions::REQUESTS_BUNDLE;

/// A bundle fits into one NATS message with the generated server configuration.
pub const BUNDLE_BYTES_MAX: usize = 7680;
pub const SIGNERS_MAX: usize = 4;
pub const FIRST_LINE: &str = "muster trust bundle v1";
pub const ARMOR_LABEL: &str = "MUSTER TRUST BUNDLE";
const FORMAT: u8 = 1;
const LABEL: &[u8] = b"muster v1 trust bundle\0";
const RESPONSE_HEADER: &[u8] = &[PROTOCOL_VERSION, MessageKind::TrustBundle as u8];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustBundle {
    pub version: u16,
    /// Key sets up to this number are stolen.
    pub revoked_through: u16,
    pub keys: ClusterPublic,
    pub endpoints: Vec<RegionEndpoints>,
    /// CA certificates in DER.
    pub authorities: Vec<Vec<u8>>,
}

/// The NATS servers for the terminals of one region.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct RegionEndpoints {
    /// The empty name matches all other regions.
    pub region: String,
    /// Terminals are spread across this many URLs at the start of the list.
    pub own_servers: u8,
    pub urls: Vec<String>,
}

/// A bundle whose signatures are valid. [`SignedBundle::accept`] decides whether to trust its signers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedBundle {
    bundle: TrustBundle,
    signers: Vec<PublicKey>,
    bytes: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    #[error("not a complete trust bundle: {0}")]
    File(#[from] ArmoredError),
    #[error("the trust bundle has format {0}, which this version does not support")]
    Format(u8),
    #[error("the trust bundle is truncated")]
    Truncated,
    #[error("the trust bundle is invalid: {0}")]
    Invalid(&'static str),
    #[error("the trust bundle has {0} bytes, and the limit is {BUNDLE_BYTES_MAX}")]
    TooLarge(usize),
    #[error("the trust bundle has an invalid signature")]
    Signature,
    #[error("the trust bundle is not signed by a trusted key")]
    UnknownSigner,
    #[error("the trust bundle is for another cluster, {0}")]
    OtherCluster(ClusterId),
    #[error("the trust bundle has version {version}, which is not newer than the current version {current}")]
    NotNewer { version: u16, current: u16 },
    #[error("the trust bundle would lift the revocation of key set {0}")]
    LiftsRevocation(u16),
}

impl From<LengthError> for BundleError {
    fn from(_: LengthError) -> Self {
        BundleError::Truncated
    }
}

fn require(condition: bool, rule: &'static str) -> Result<(), BundleError> {
    condition.then_some(()).ok_or(BundleError::Invalid(rule))
}

impl TrustBundle {
    #[must_use]
    pub const fn key_set(&self) -> u32 {
        self.keys.cluster_key.id
    }

    #[must_use]
    pub fn endpoints_of(&self, region: &str) -> Option<&RegionEndpoints> {
        [region, ""].iter().find_map(|name| self.endpoints.iter().find(|it| it.region == *name))
    }

    pub fn sign(&self, keys: &[SigningKey]) -> Result<SignedBundle, BundleError> {
        let mut bytes = self.body()?;
        let message = [LABEL, &bytes].concat();
        bytes.push(length(keys)?);
        for key in keys {
            bytes.extend(key.public().as_bytes());
            bytes.extend(key.sign(&message).as_bytes());
        }
        SignedBundle::parse(&bytes)
    }

    fn body(&self) -> Result<Vec<u8>, BundleError> {
        let ClusterPublic { cluster, cluster_key, import_key, license_key, checkpoint_key } = &self.keys;
        let mut body = vec![FORMAT];
        body.extend(cluster.as_bytes());
        body.extend([self.version, self.revoked_through].into_iter().flat_map(u16::to_le_bytes));
        for key in [cluster_key, import_key] {
            body.extend(key.id.to_le_bytes());
            body.extend(key.key.as_bytes());
        }
        body.extend([license_key, checkpoint_key].into_iter().flat_map(PublicKey::as_bytes));
        body.push(length(&self.endpoints)?);
        for RegionEndpoints { region, own_servers, urls } in &self.endpoints {
            put_text(&mut body, region)?;
            body.extend([*own_servers, length(urls)?]);
            urls.iter().try_for_each(|url| put_text(&mut body, url))?;
        }
        body.push(length(&self.authorities)?);
        for certificate in &self.authorities {
            // A longer certificate exceeds the limit of the whole bundle.
            body.extend((certificate.len() as u16).to_le_bytes());
            body.extend(certificate);
        }
        Ok(body)
    }

    fn parse(reader: &mut Reader<'_>) -> Result<Self, BundleError> {
        let format = reader.u8()?;
        if format != FORMAT {
            return Err(BundleError::Format(format));
        }
        let cluster = ClusterId::from_bytes(reader.array()?);
        let bundle = TrustBundle {
            version: reader.u16()?,
            revoked_through: reader.u16()?,
            keys: ClusterPublic {
                cluster,
                cluster_key: HpkePublicKey { id: reader.u32()?, key: take_key(reader)? },
                import_key: HpkePublicKey { id: reader.u32()?, key: take_key(reader)? },
                license_key: take_key(reader)?,
                checkpoint_key: take_key(reader)?,
            },
            endpoints: take_list(reader, RegionEndpoints::parse)?,
            authorities: take_list(reader, |reader| Ok(reader.counted_u16()?.to_vec()))?,
        };
        require(bundle.version > 0, "versions begin at 1")?;
        let is_usable = u16::try_from(bundle.key_set()).is_ok_and(|set| set > bundle.revoked_through);
        require(is_usable, "its own key set is revoked, or above 65535")?;
        Ok(bundle)
    }
}

impl RegionEndpoints {
    fn parse(reader: &mut Reader<'_>) -> Result<Self, BundleError> {
        let (region, own_servers, urls) = (take_text(reader)?, reader.u8()?, take_list(reader, take_text)?);
        require(
            (1..=urls.len()).contains(&own_servers.into()),
            "`own_servers` must be 1 to the number of URLs",
        )?;
        let is_url = |url: &String| {
            url.split_once("://").is_some_and(|(scheme, rest)| {
                matches!(scheme, "nats" | "tls" | "wss") && !rest.is_empty() && !rest.contains('@')
            })
        };
        require(
            urls.iter().all(is_url),
            "a URL must begin with nats://, tls:// or wss://, and have no credentials",
        )?;
        Ok(RegionEndpoints { region, own_servers, urls })
    }
}

impl SignedBundle {
    pub fn parse(bytes: &[u8]) -> Result<Self, BundleError> {
        if bytes.len() > BUNDLE_BYTES_MAX {
            return Err(BundleError::TooLarge(bytes.len()));
        }
        let mut reader = Reader::new(bytes);
        let bundle = TrustBundle::parse(&mut reader)?;
        let message = [LABEL, &bytes[..bytes.len() - reader.remaining()]].concat();
        let signatures =
            take_list(&mut reader, |reader| Ok((take_key(reader)?, Signature::from_bytes(reader.array()?))))?;
        require(reader.is_at_end(), "data follows its signatures")?;
        require((1..=SIGNERS_MAX).contains(&signatures.len()), "it must have 1 to 4 signatures")?;
        for (key, signature) in &signatures {
            key.verify(&message, signature).or(Err(BundleError::Signature))?;
        }
        let signers = signatures.into_iter().map(|(key, _)| key).collect();
        Ok(SignedBundle { bundle, signers, bytes: bytes.to_vec() })
    }

    /// Parses an armored file.
    pub fn from_file(file: &[u8]) -> Result<Self, BundleError> {
        SignedBundle::parse(&armored::contents(file, FIRST_LINE, ARMOR_LABEL)?)
    }

    /// The armored file.
    #[must_use]
    pub fn to_file(&self) -> String {
        let note = format!("version {} for {}. Public.", self.bundle.version, self.bundle.keys.cluster);
        armored::encode(FIRST_LINE, &note, ARMOR_LABEL, &self.bytes)
    }

    /// Checks that this bundle may replace `current`.
    pub fn accept(
        &self,
        signers: &[PublicKey],
        cluster: ClusterId,
        current: Option<&TrustBundle>,
    ) -> Result<&TrustBundle, BundleError> {
        let bundle = &self.bundle;
        match current {
            _ if bundle.keys.cluster != cluster => Err(BundleError::OtherCluster(bundle.keys.cluster)),
            _ if !self.signers.iter().any(|key| signers.contains(key)) => Err(BundleError::UnknownSigner),
            Some(current) if bundle.version <= current.version => {
                Err(BundleError::NotNewer { version: bundle.version, current: current.version })
            }
            Some(current) if bundle.revoked_through < current.revoked_through => {
                Err(BundleError::LiftsRevocation(current.revoked_through))
            }
            _ => Ok(bundle),
        }
    }

    /// The contents, whoever signed them.
    #[must_use]
    pub const fn contents(&self) -> &TrustBundle {
        &self.bundle
    }

    #[must_use]
    pub fn signers(&self) -> &[PublicKey] {
        &self.signers
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// The hello that asks for a bundle that is newer than the one in `pins`.
#[must_use]
pub fn encode_request(device: DeviceId, pins: Pins) -> Vec<u8> {
    let offered = SuiteSet::from_bits(0).with_extensions(REQUESTS_BUNDLE).with_pins(pins);
    Header::offering(MessageKind::Hello, device, offered).encode().to_vec()
}

#[must_use]
pub fn encode_response(bundle: &[u8]) -> Vec<u8> {
    [RESPONSE_HEADER, bundle].concat()
}

/// The unverified bundle in a response, or `None` for another kind of message.
#[must_use]
pub fn parse_response(message: &[u8]) -> Option<&[u8]> {
    message.strip_prefix(RESPONSE_HEADER)
}

fn length<T>(items: &[T]) -> Result<u8, BundleError> {
    u8::try_from(items.len()).or(Err(BundleError::Invalid("a list or a URL is longer than 255")))
}

fn put_text(body: &mut Vec<u8>, text: &str) -> Result<(), BundleError> {
    body.push(length(text.as_bytes())?);
    body.extend(text.as_bytes());
    Ok(())
}

fn take_text(reader: &mut Reader<'_>) -> Result<String, BundleError> {
    let bytes = reader.counted_u8()?;
    require(bytes.iter().all(u8::is_ascii_graphic), "names and URLs must be ASCII, without spaces")?;
    Ok(String::from_utf8_lossy(bytes).into_owned())
}

fn take_key(reader: &mut Reader<'_>) -> Result<PublicKey, BundleError> {
    PublicKey::from_bytes(&reader.array::<97>()?).or(Err(BundleError::Invalid("a public key is damaged")))
}

fn take_list<T>(
    reader: &mut Reader<'_>,
    take: fn(&mut Reader<'_>) -> Result<T, BundleError>,
) -> Result<Vec<T>, BundleError> {
    (0..reader.u8()?).map(|_| take(reader)).collect()
}
