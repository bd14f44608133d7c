//! `muster-agent doctor`: checks everything that the agent needs, and reports problems with advice. It is read-only,
//! and works with or without a running agent.
//!
//! ```text
//!  config ─▶ keys ─▶ OTP ─▶ components, boot check ─▶ state ─▶ clock ─▶ license ─▶ hooks ─▶ update ─▶ trust ─▶ NATS
//! ```
//!
//! Each check adds its results to the report. A check is skipped if an earlier one did not find what it depends on.

mod clock;
mod finding;
mod hardware;
mod hardware_key;
mod hooks;
mod keys;
pub(crate) mod license;
mod mounts;
mod nats;
mod outputs;
mod permissions;
mod state;
mod trust;
mod update;

pub use finding::{Finding, FindingCode, Level, Report};

use crate::platform::clock::Clock;
use crate::platform::trusted_clock::TrustedClock;
use crate::shell::config::Config;
use finding::FindingCode::{ConfigInvalid, ConfigRead};
use std::path::Path;

/// Checks the terminal that `config_file` describes. `newest_cluster` is a cluster file known to be current.
pub async fn examine(config_file: &Path, newest_cluster: Option<&Path>) -> Report {
    let mut report = Report::default();
    let config = match Config::load(config_file) {
        Ok(config) => config,
        Err(error) => {
            report.add(ConfigInvalid, error);
            return report;
        }
    };
    report.add(ConfigRead, format!("`{}`", config_file.display()));
    permissions::examine(config_file, &config, &mut report);
    outputs::examine(&config, &mut report);
    let store = keys::cluster(&config, newest_cluster, &mut report);
    let firmware = keys::lot_firmware(&config, &mut report);
    let check = firmware.and_then(|firmware| hardware::examine(&config, &firmware, &mut report));
    let device = check.as_ref().and_then(crate::machine::BootCheck::device);
    let state = state::examine(&config, device, &mut report);
    hardware_key::examine(&config, state.as_ref(), &mut report).await;
    clock::examine(state.as_ref(), &mut report);
    if let (Some(store), Some(state)) = (&store, &state) {
        license::examine(&config, &store.keys().cluster, state, Clock::start().now().wall, &mut report);
    }
    license::socket(&config, &mut report);
    hooks::examine(&config, &mut report);
    let clock = TrustedClock::of_boot(config.files_of_image(), state.as_ref());
    update::examine(&config, &clock, &mut report).await;
    if let Some(store) = &store {
        trust::examine(&config, store, &mut report).await;
    }
    let endpoints = store.as_ref().map_or(vec![&config.nats], |store| {
        [store.endpoints()].into_iter().chain(store.fallback()).collect()
    });
    nats::examine(&config, &endpoints, check.as_ref(), &clock, &mut report).await;
    report
}
