//! The wire format of the NATS auth callout (ADR-26). Requests and responses are signed JWTs, encrypted between the
//! server's key and the callout's key.
//!
//! ```text
//! sealed   "xkv1" ‖ nonce 24 ‖ XSalsa20-Poly1305 under X25519 (NaCl box)
//! JWT      base64url(header) . base64url(claims) . base64url(Ed25519 signature)
//! ```

use super::keys::CalloutKeys;
use super::permissions::Permissions;
use crypto_box::aead::Aead;
use crypto_box::{PublicKey, SalsaBox};
use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};
use events::identity::nkey::{NkeyKind, parse_public};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

const VERSION: &[u8] = b"xkv1";
pub const NONCE_BYTES: usize = 24;
const HEADER: &[u8] = br#"{"typ":"JWT","alg":"ed25519-nkey"}"#;
/// The account that terminals, nodes and static users share.
pub const ACCOUNT: &str = "MUSTER";

/// The server's request to authorize a client.
#[derive(Debug, Deserialize)]
pub struct Request {
    /// Unix seconds by the server's clock.
    #[serde(default)]
    pub iat: Option<u64>,
    nats: RequestClaims,
}

#[derive(Debug, Deserialize)]
struct RequestClaims {
    server_id: Server,
    user_nkey: String,
    client_info: Client,
    connect_opts: Login,
}

#[derive(Debug, Deserialize)]
struct Server {
    id: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    xkey: String,
}

#[derive(Debug, Default, Deserialize)]
struct Client {
    #[serde(default)]
    id: u64,
    #[serde(default)]
    host: String,
    #[serde(default)]
    nonce: String,
}

/// What the client claimed in `CONNECT`. None of it is verified.
#[derive(Default, Deserialize)]
pub struct Login {
    #[serde(default)]
    pub user: String,
    #[serde(default)]
    pub pass: String,
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub nkey: String,
    #[serde(default)]
    pub sig: String,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Login(user {:?}, nkey {:?})", self.user, self.nkey)
    }
}

/// Why a request is not answered. All causes are configuration errors, not client errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CalloutError {
    #[error(
        "the server's request has no `Nats-Server-Xkey` header: `xkey` is missing from the server's configuration"
    )]
    Unsealed,
    #[error(
        "cannot decrypt the server's request: `xkey` in the server's configuration does not match this keyring"
    )]
    Sealed,
    #[error("the server's request is not an authorization request")]
    Malformed,
}

/// The cipher for messages to one server. It is cached, since the key agreement is expensive.
pub struct ServerBox {
    cipher: SalsaBox,
    keys: CalloutKeys,
    /// `X…`
    key: String,
}

impl ServerBox {
    /// `server_key` comes with the request, in its header.
    pub fn new(keys: CalloutKeys, server_key: &str) -> Result<Self, CalloutError> {
        let public = parse_public(NkeyKind::Curve, server_key).ok_or(CalloutError::Unsealed)?;
        let cipher = SalsaBox::new(&PublicKey::from(public), &keys.sealing);
        Ok(ServerBox { cipher, keys, key: server_key.to_owned() })
    }

    #[must_use]
    pub fn is_of(&self, server_key: &str) -> bool {
        self.key == server_key
    }

    pub fn open(&self, sealed: &[u8]) -> Result<Request, CalloutError> {
        let rest = sealed.strip_prefix(VERSION).ok_or(CalloutError::Sealed)?;
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_BYTES>().ok_or(CalloutError::Sealed)?;
        let token = self.cipher.decrypt(nonce.into(), sealed).map_err(|_| CalloutError::Sealed)?;
        let claims = token.split(|&byte| byte == b'.').nth(1).ok_or(CalloutError::Malformed)?;
        let claims = BASE64URL_NOPAD.decode(claims).map_err(|_| CalloutError::Malformed)?;
        let request: Request = serde_json::from_slice(&claims).map_err(|_| CalloutError::Malformed)?;
        // The claimed server key must be the one that the answer is sealed to.
        if request.nats.server_id.xkey != self.key {
            return Err(CalloutError::Malformed);
        }
        Ok(request)
    }

    /// Builds the response that admits a client. `random` must be fresh.
    #[must_use]
    pub fn grant(&self, request: &Request, grant: &Grant<'_>, random: [u8; NONCE_BYTES]) -> Vec<u8> {
        let user = sign(
            &self.keys,
            json!({
                "aud": ACCOUNT,
                "sub": request.nats.user_nkey,
                "name": grant.name,
                "iat": grant.now,
                "exp": grant.until,
                "nats": {
                    "pub": { "allow": grant.may.publish },
                    "sub": { "allow": grant.may.subscribe },
                    "subs": -1, "data": -1, "payload": -1,
                    "allowed_connection_types": ["STANDARD", "WEBSOCKET"],
                    "type": "user", "version": 2,
                },
            }),
        );
        let answer = sign(
            &self.keys,
            json!({
                "aud": request.nats.server_id.id,
                "sub": request.nats.user_nkey,
                "iat": grant.now,
                "nats": { "jwt": user, "type": "authorization_response", "version": 2 },
            }),
        );
        self.seal(answer.as_bytes(), random)
    }

    fn seal(&self, plain: &[u8], random: [u8; NONCE_BYTES]) -> Vec<u8> {
        #[allow(clippy::expect_used, reason = "the cipher fails only above 256 GiB")]
        let sealed =
            self.cipher.encrypt(&random.into(), plain).expect("the response is within the size limit");
        [VERSION, &random, &sealed].concat()
    }
}

/// Who is admitted, and until when.
pub struct Grant<'a> {
    /// The name under which the server lists the connection.
    pub name: &'a str,
    pub may: &'a Permissions,
    /// Unix seconds.
    pub now: u64,
    pub until: u64,
}

impl Request {
    #[must_use]
    pub fn login(&self) -> &Login {
        &self.nats.connect_opts
    }

    /// The server's ID, and its number for the client's connection.
    #[must_use]
    pub fn connection(&self) -> (String, u64) {
        (self.nats.server_id.id.clone(), self.nats.client_info.id)
    }

    #[must_use]
    pub fn server_name(&self) -> &str {
        &self.nats.server_id.name
    }

    /// The nonce that the client had to sign.
    #[must_use]
    pub fn nonce(&self) -> &str {
        &self.nats.client_info.nonce
    }

    /// The address of the client's connection.
    #[must_use]
    pub fn address(&self) -> Option<std::net::IpAddr> {
        self.nats.client_info.host.parse().ok()
    }
}

/// Signs claims as the auth callout's issuer.
fn sign(keys: &CalloutKeys, mut claims: Value) -> String {
    claims["iss"] = keys.issuer_text().into();
    let id = Sha256::digest(claims.to_string().as_bytes());
    claims["jti"] = BASE32_NOPAD.encode(&id).into();
    let mut token = BASE64URL_NOPAD.encode(HEADER);
    token.push('.');
    token.push_str(&BASE64URL_NOPAD.encode(claims.to_string().as_bytes()));
    let signature = keys.issuer.sign(token.as_bytes());
    token.push('.');
    token.push_str(&BASE64URL_NOPAD.encode(&signature));
    token
}
