//! Decides whether a login is admitted. It depends only on the log's state.

use super::accepted_keys::AcceptedKeys;
use super::callout::Request;
use super::permissions::Permissions;
use crate::shared_projector::SharedProjector;
use data_encoding::BASE64URL_NOPAD;
use events::identity::nkey::{NkeyKind, parse_public, proves};
use events::ids::{DeviceId, LotId, RegionName};

/// An admitted client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Visitor {
    /// The name under which the server lists the connection: a device, a lot, or `<region>.<source>`.
    pub name: String,
    pub may: Permissions,
    /// The device, if it authenticated with its nkey.
    pub device: Option<DeviceId>,
    /// The ticket key of its password, if it authenticated with one.
    pub password_key: Option<u32>,
}

/// Why a login is refused. The client does not learn it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum LoginRefusal {
    /// The login is of no known kind.
    Nobody,
    /// The signature does not match this nonce, or the password does not match this name.
    Unproven,
    /// The device or lot is not in the log, or the device has a different key.
    Unknown,
    Banned,
}

impl LoginRefusal {
    pub const ALL: [LoginRefusal; 4] =
        [LoginRefusal::Nobody, LoginRefusal::Unproven, LoginRefusal::Unknown, LoginRefusal::Banned];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }
}

/// Authenticates a login. `regions` are the cluster's regions.
///
/// The signature is checked first, with the key that the login names, so that neither timing nor the response reveals
/// whether a device is known.
pub fn judge(
    keys: &AcceptedKeys,
    request: &Request,
    regions: &[RegionName],
    projector: &SharedProjector,
) -> Result<Visitor, LoginRefusal> {
    let login = request.login();
    // Some client libraries cannot send a user name together with a key. They send it as the connection's name.
    let named = if login.user.is_empty() { &login.name } else { &login.user };
    if !login.nkey.is_empty() {
        let device = named.parse().map_err(|_| LoginRefusal::Nobody)?;
        return terminal(device, proven_key(request)?, regions, projector);
    }
    if !login.pass.is_empty() {
        let (source, may, key) =
            keys.check_password(&login.user, &login.pass).ok_or(LoginRefusal::Unproven)?;
        if projector.read(|fold| fold.is_banned(&source)) {
            return Err(LoginRefusal::Banned);
        }
        return Ok(Visitor { name: source.to_string(), may, device: None, password_key: Some(key) });
    }
    keyless(named.parse().map_err(|_| LoginRefusal::Nobody)?, regions, projector)
}

/// The key that the login names, if its holder signed this connection's nonce.
fn proven_key(request: &Request) -> Result<[u8; 32], LoginRefusal> {
    let login = request.login();
    let key = parse_public(NkeyKind::User, &login.nkey).ok_or(LoginRefusal::Unproven)?;
    // Client libraries write it with padding or without, in either alphabet.
    let signature = login.sig.trim_end_matches('=').replace('+', "-").replace('/', "_");
    let signature = BASE64URL_NOPAD.decode(signature.as_bytes()).map_err(|_| LoginRefusal::Unproven)?;
    let signature = signature.try_into().map_err(|_| LoginRefusal::Unproven)?;
    let nonce = request.nonce();
    let is_proven = !nonce.is_empty() && proves(&key, nonce.as_bytes(), &signature);
    is_proven.then_some(key).ok_or(LoginRefusal::Unproven)
}

fn terminal(
    device: DeviceId,
    key: [u8; 32],
    regions: &[RegionName],
    projector: &SharedProjector,
) -> Result<Visitor, LoginRefusal> {
    projector.read(|fold| {
        let record = fold.slot_of(&device).and_then(|slot| fold.device(slot));
        if record.is_none_or(|record| *record.nats_key() != key || record.public_key().is_empty()) {
            return Err(LoginRefusal::Unknown);
        }
        if fold.is_banned_at_gate(&device.to_string()) { Err(LoginRefusal::Banned) } else { Ok(()) }
    })?;
    Ok(Visitor {
        name: device.to_string(),
        may: Permissions::of_device(device, regions),
        device: Some(device),
        password_key: None,
    })
}

/// Admits a terminal that has no key because it cannot decrypt its identity record.
fn keyless(lot: LotId, regions: &[RegionName], projector: &SharedProjector) -> Result<Visitor, LoginRefusal> {
    projector.read(|fold| {
        if fold.lot(&lot).is_none() {
            return Err(LoginRefusal::Unknown);
        }
        if fold.is_banned_at_gate(&lot.to_string()) { Err(LoginRefusal::Banned) } else { Ok(()) }
    })?;
    Ok(Visitor {
        name: lot.to_string(),
        may: Permissions::of_lot(lot, regions),
        device: None,
        password_key: None,
    })
}
