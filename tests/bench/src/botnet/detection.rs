//! Reads from the API which terminals the cluster has flagged and restricted.

use anyhow::Result;
use events::ids::DeviceId;
use events::time::Timestamp;
use nodes_api::{FlagPage, OperationPage};
use nodes_client::Api;
use ops_present::listing::pages;
use projector::view::{FlagSubject, FlagView};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

const FLAGGED_WITHIN_MILLIS: u64 = 180_000;

/// Flags of experimental rules are ignored, because no policy acts on them.
#[derive(Default, Serialize)]
pub struct Detection {
    /// The zombies that any rule flagged within three minutes.
    pub zombies: Flagged,
    pub zombies_by_rule: BTreeMap<String, Flagged>,
    /// Flags that are not about zombies alone, by rule.
    pub paying_flags: BTreeMap<String, u64>,
    /// Restrictions and all other commands, by kind.
    pub paying_commands: BTreeMap<String, u64>,
    pub zombie_commands: BTreeMap<String, u64>,
}

#[derive(Default, Serialize)]
pub struct Flagged {
    pub count: usize,
    /// From the start of the attack until the last of them was flagged.
    pub seconds: u64,
    #[serde(skip)]
    devices: BTreeSet<DeviceId>,
}

impl Flagged {
    fn add(&mut self, device: DeviceId, after_millis: u64) {
        if after_millis <= FLAGGED_WITHIN_MILLIS && self.devices.insert(device) {
            self.count += 1;
            self.seconds = after_millis.div_ceil(1_000);
        }
    }
}

impl Detection {
    pub async fn read(api: &Api, zombies: &BTreeSet<DeviceId>, attack_began: Timestamp) -> Result<Self> {
        let mut detection = Detection::default();
        let mut flags = pages::all::<FlagPage>(api, "/v1/flags").await?;
        flags.sort_by_key(|flag| flag.raised);
        for flag in flags.iter().filter(|flag| !flag.reports_only()) {
            let rule = flag.rule_name.clone();
            let devices = devices_of(flag);
            // Before the attack, a zombie behaves like any other terminal.
            if flag.raised_at < attack_began || devices.is_empty() || !devices.is_subset(zombies) {
                *detection.paying_flags.entry(rule).or_default() += 1;
                continue;
            }
            let after_millis = flag.raised_at.millis_since(attack_began);
            for device in devices {
                detection.zombies.add(device, after_millis);
                detection.zombies_by_rule.entry(rule.clone()).or_default().add(device, after_millis);
            }
        }
        for command in pages::all::<OperationPage>(api, "/v1/operations").await? {
            let counts = match zombies.contains(&command.device) {
                true => &mut detection.zombie_commands,
                false => &mut detection.paying_commands,
            };
            *counts.entry(command.directive.kind.to_string()).or_default() += 1;
        }
        Ok(detection)
    }

    /// The zombies that were flagged through the authorizer's usage reports.
    pub fn flagged_at_service(&self) -> usize {
        self.zombies_by_rule.get("service-flood").map_or(0, |flagged| flagged.count)
    }
}

fn devices_of(flag: &FlagView) -> BTreeSet<DeviceId> {
    let logged_in = match &flag.subject {
        FlagSubject::Source(source) => source.at_gate().and_then(|user| user.parse().ok()),
        _ => None,
    };
    flag.devices().chain(logged_in).collect()
}
