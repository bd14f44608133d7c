//! Checks that the hardware key signs, and that the cluster has not refused it.

use super::finding::FindingCode::{HardwareKeyFailed, HardwareKeyRefused, HardwareKeyWorks};
use super::finding::Report;
use crate::machine::StateSummary;
use crate::shell::config::Config;
use events::identity::hardware_key::digest_of;
use events::service::ServiceReason;

pub async fn examine(config: &Config, state: Option<&StateSummary>, report: &mut Report) {
    let about = match config.key_device() {
        None => "the config has no [hardware_key]",
        Some(device) => {
            match device.sign(digest_of(b"muster doctor")).await {
                Ok((key, _)) => {
                    report.add(HardwareKeyWorks, format!("signs with {key}; `muster device explain` shows the key that the device is bound to"));
                    "the last request was not signed with it; if this persists, the chip holds a different key"
                }
                Err(error) => {
                    report.add(HardwareKeyFailed, error);
                    "this terminal cannot sign"
                }
            }
        }
    };
    if state
        .and_then(|state| state.service)
        .is_some_and(|service| service.reason == ServiceReason::HardwareKey)
    {
        report.add(HardwareKeyRefused, format!("the device is bound to a hardware key, and {about}"));
    }
}
