//! Rules know addresses and customers only by their digests. This module translates what people type.

use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use crate::auth_callout::NetworkKey;
use events::ids::AddressDigest;
use nodes_api::TypedSubject;
use projector::view::FlagSubject;
use std::net::IpAddr;

pub(in crate::api) fn read(state: &ApiState, text: &str) -> Result<FlagSubject, Refused> {
    match text.parse().map_err(|why| Refused::malformed(format!("`subject`: {why}")))? {
        TypedSubject::Subject(subject) => Ok(state.read(|projector| projector.spelled(subject))),
        TypedSubject::Address(address) => Ok(FlagSubject::Address(address_digest(state, address))),
        TypedSubject::Customer(name) => {
            let stored = state.read(|projector| {
                projector.license_details_numbered(projector.licenses_of_customer(&name).next()?)?.customer
            });
            let unknown = || {
                Refused::conflict(
                    "unknown_subject",
                    "no license has this customer",
                    "look it up with `muster find`",
                )
            };
            Ok(FlagSubject::Customer(
                state.deps.keyring.current().customer_key().digest(&stored.ok_or_else(unknown)?),
            ))
        }
    }
}

pub(in crate::api) fn address_digest(state: &ApiState, address: IpAddr) -> AddressDigest {
    AddressDigest::from_bytes(NetworkKey::of(&state.deps.keyring.current()).digest(address))
}
