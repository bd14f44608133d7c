//! Finds the properties that the devices in many cases share. During an attack, they point to its origin.

use super::cases::LOOK_FOR;
use crate::listing::pages;
use anyhow::Result;
use events::ids::DeviceId;
use events::time::Timestamp;
use nodes_api::{DeviceQuery, endpoints};
use nodes_client::Api;
use projector::view::DeviceSummary;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Fewer devices than this are easy to inspect individually.
const DEVICES_MIN: usize = 20;

/// A property that more than half of the devices share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SharedProperty {
    /// The property's name in the device list's filter.
    pub property: &'static str,
    pub value: String,
    pub devices: usize,
}

/// A shared property that is rare in the rest of the fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Distinction {
    pub shared: SharedProperty,
    /// The number of devices that were examined.
    pub examined: usize,
    /// The number of other devices that have ever connected, and how many of them have the property.
    pub others: usize,
    pub others_with_it: usize,
}

impl Distinction {
    /// Whether the property is at least twice as frequent among the examined devices as among the others.
    fn is_distinctive(&self) -> bool {
        let [with_it, examined, others, others_with_it] =
            [self.shared.devices, self.examined, self.others, self.others_with_it].map(|count| count as u64);
        others > 0 && with_it * others >= 2 * others_with_it * examined
    }
}

/// What sets these devices, which all have an open flag of this rule, apart from the fleet. Empty if there are few
/// devices, or if the node cannot count the fleet.
pub async fn distinctions(api: &Api, rule: &str, devices: &BTreeSet<DeviceId>) -> Vec<Distinction> {
    if devices.len() < DEVICES_MIN {
        return Vec::new();
    }
    let (found, fleet) = tokio::join!(flagged(api, rule, devices, LOOK_FOR), count_connected(api, None));
    let mut found = found.unwrap_or_default();
    found.retain(|device| device.last_heard != Timestamp::ZERO);
    let Some(fleet) = fleet.filter(|_| found.len() >= DEVICES_MIN) else { return Vec::new() };
    let examined = found.len();
    let others = fleet.saturating_sub(examined);
    let mut distinctions = Vec::new();
    for shared in shared(&found) {
        let Some(with_it) = count_connected(api, Some(&shared)).await else { continue };
        let others_with_it = with_it.saturating_sub(shared.devices);
        distinctions.push(Distinction { shared, examined, others, others_with_it });
    }
    distinctions.retain(Distinction::is_distinctive);
    distinctions
}

/// The number of devices that have ever connected, with this property if one is given. Devices in a warehouse have no
/// source or firmware, and would make every value look rare.
async fn count_connected(api: &Api, with: Option<&SharedProperty>) -> Option<usize> {
    let mut query = DeviceQuery {
        firmware_below: Some(u32::MAX),
        with_total: Some(true),
        limit: Some(1),
        ..Default::default()
    };
    if let Some(SharedProperty { property, value, .. }) = with {
        match *property {
            "source" => query.source = Some(value.parse().ok()?),
            "lot" => query.lot = Some(value.parse().ok()?),
            _ => query.firmware = Some(value.parse().ok()?),
        }
    }
    Some(api.get(endpoints::DEVICES.with(&query)).await.ok()?.total? as usize)
}

/// Those of these devices that have an open flag of this rule, or as many as are found before the time limit.
pub async fn flagged(
    api: &Api,
    rule: &str,
    devices: &BTreeSet<DeviceId>,
    within: Duration,
) -> Result<Vec<DeviceSummary>> {
    let (began, mut found) = (Instant::now(), Vec::new());
    let query = DeviceQuery { rule: Some(rule.to_owned()), ..Default::default() };
    pages::read(api, endpoints::DEVICES.with(&query), usize::MAX, |some| {
        found.extend(some.into_iter().filter(|device| devices.contains(&device.device)));
        Ok(found.len() < devices.len() && began.elapsed() < within)
    })
    .await?;
    Ok(found)
}

/// What more than half of the devices have in common.
pub fn shared(devices: &[DeviceSummary]) -> Vec<SharedProperty> {
    type Property = fn(&DeviceSummary) -> Option<String>;
    let properties: [(&str, Property); 3] = [
        ("source", |device| device.source.as_ref().map(ToString::to_string)),
        ("lot", |device| Some(device.lot.to_string())),
        ("firmware", |device| Some(device.firmware.to_string())),
    ];
    let most = |(property, of): (&'static str, Property)| {
        let mut counts = BTreeMap::new();
        devices.iter().filter_map(of).for_each(|value| *counts.entry(value).or_insert(0) += 1);
        let (value, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        (count * 2 > devices.len()).then_some(SharedProperty { property, value, devices: count })
    };
    properties.into_iter().filter_map(most).collect()
}
