//! A factory with one lot and one station, held in memory, for simulations and tests.

use super::certificate::StationCertificate;
use super::fingerprint::{ComponentPolicy, Fingerprint};
use super::key::{DeviceSeed, FactoryKey, StationKey};
use super::lot::{FirmwareError, LotFirmware, LotSecret};
use super::otp::{OtpProfile, OtpRecord, SealError, SealParams};
use crate::ids::LotId;
use crate::time::Timestamp;
use rand_core::CryptoRng;

/// The keys and the lot file that the `provisioning` crate keeps on disk.
pub struct InMemoryFactory {
    pub key: FactoryKey,
    pub station: StationKey,
    pub certificate: StationCertificate,
    pub firmware: LotFirmware,
}

impl InMemoryFactory {
    pub const LOT: LotId = LotId::from_bytes([1, 2, 3, 4]);

    /// Generates the keys, and certifies the station for `quota` units until `until`.
    pub fn new(
        rng: &mut impl CryptoRng,
        sku: &str,
        policy: ComponentPolicy,
        quota: u32,
        until: Timestamp,
    ) -> Result<Self, FirmwareError> {
        let (key, station) = (FactoryKey::generate(rng), StationKey::generate(rng));
        let mut firmware = LotFirmware::create(&key, Self::LOT, sku, policy, LotSecret::generate(rng))?;
        let certificate = StationCertificate::issue(&key, station.public(), Self::LOT, quota, until);
        firmware.add_station(certificate.clone())?;
        Ok(InMemoryFactory { key, station, certificate, firmware })
    }

    /// Seals the OTP record of one unit, in the `full` profile.
    pub fn seal(
        &self,
        unit: u32,
        salt: [u8; 16],
        seed: &DeviceSeed,
        fingerprint: &Fingerprint,
    ) -> Result<OtpRecord, SealError> {
        let LotFirmware { policy, lot_secret, .. } = &self.firmware;
        let profile = OtpProfile::Full;
        let params =
            SealParams { profile, lot: Self::LOT, unit, salt, policy, lot_secret, fuse_secret: None };
        OtpRecord::seal(&params, seed, fingerprint, &self.station)
    }
}
