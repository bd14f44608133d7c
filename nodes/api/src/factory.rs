//! Requests and responses about lots, stations and manifests.

use crate::Base64;
use events::ids::{DeviceId, LogIndex, LotId, StationId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateLot {
    /// The lot declaration, as encoded by `LotDeclaration::encode`.
    pub declaration: Base64,
    /// The lot's 32-byte tamper key (`LotSecret::tamper_key`). The lot secret itself never leaves the factory.
    pub tamper_key: Base64,
    /// The factory public key that signed the declaration (see [`ImportManifest::factory_key`]).
    pub factory_key: Base64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertifyStation {
    /// The station certificate, as encoded by `StationCertificate::encode`.
    pub certificate: Base64,
    /// The factory public key that signed the certificate (see [`ImportManifest::factory_key`]).
    pub factory_key: Base64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Certified)]
pub struct StationAnswer {
    pub station: StationId,
    pub lot: LotId,
    pub index: LogIndex,
    pub duplicate: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportManifest {
    /// The manifest as the station exported it, containing the lot, station and units.
    pub manifest: Base64,
    /// The factory public key that signed the lot and station: an uncompressed SEC1 point of 97 bytes. If the
    /// node's configuration lists factory keys, it must be one of them. Otherwise the node trusts the caller.
    pub factory_key: Base64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportReport {
    pub lot: LotId,
    pub station: StationId,
    pub imported: u32,
    /// Units that are already in the log with the same properties.
    pub duplicate: u32,
    pub refused: Vec<RefusedUnit>,
    /// Set if the manifest is encrypted to a stolen import key, or if the station has used unit numbers again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedUnit {
    pub unit: u32,
    pub device: DeviceId,
    pub why: String,
}
