//! Checks the keys of the terminal's cluster and of its lot.

use super::finding::FindingCode::{
    ClusterFileInvalid, ClusterKeyRetired, ClusterKeysPinned, ClusterOther, LotFirmwareInvalid,
    LotFirmwareNotKept, LotFirmwareRead, StationsMissing,
};
use super::finding::Report;
use crate::shell::boot;
use crate::shell::config::Config;
use crate::shell::lot_file;
use crate::shell::trust::TrustStore;
use events::identity::lot::LotFirmware;
use events::keyring::ClusterPublic;
use std::path::Path;

pub fn cluster(config: &Config, newest: Option<&Path>, report: &mut Report) -> Option<TrustStore> {
    let trust = match TrustStore::load(config) {
        Ok(trust) => trust,
        Err(error) => {
            report.add(ClusterFileInvalid, error);
            return None;
        }
    };
    let pinned = trust.keys().cluster;
    let about = format!("{}, cluster key {}", pinned.cluster, pinned.cluster_key.id);
    report.add(ClusterKeysPinned, about);
    match newest.map(boot::cluster_file) {
        Some(Ok(newest)) => compare(&pinned, &newest, report),
        Some(Err(error)) => report.add(ClusterFileInvalid, error),
        None => {}
    }
    Some(trust)
}

fn compare(pinned: &ClusterPublic, newest: &ClusterPublic, report: &mut Report) {
    if pinned.cluster != newest.cluster {
        let about = format!(
            "the pinned cluster is {}, but the given file belongs to {}",
            pinned.cluster, newest.cluster
        );
        return report.add(ClusterOther, about);
    }
    if pinned.cluster_key != newest.cluster_key {
        let (old, new) = (pinned.cluster_key.id, newest.cluster_key.id);
        report.add(ClusterKeyRetired, format!("cluster key {old} is pinned, but {new} is the newest"));
    }
    if pinned.license_key != newest.license_key {
        report.add(ClusterKeyRetired, "the pinned license key is not the newest");
    }
}

pub fn lot_firmware(config: &Config, report: &mut Report) -> Option<LotFirmware> {
    match boot::lot_firmware(config) {
        Ok(firmware) => {
            let stations = firmware.stations.len();
            let about = format!("{}, certified stations: {stations}", firmware.lot);
            report.add(if stations == 0 { StationsMissing } else { LotFirmwareRead }, about);
            if let Some(folder) = config.identity_dir.as_ref().filter(|_| !lot_file::is_kept(config)) {
                report.add(
                    LotFirmwareNotKept,
                    format!("`{}` has no lot file for this terminal's record", folder.display()),
                );
            }
            Some(firmware)
        }
        Err(error) => {
            report.add(LotFirmwareInvalid, error);
            None
        }
    }
}
