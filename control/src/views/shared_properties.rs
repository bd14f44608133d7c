//! Finds the properties that the devices in many cases share. During an attack, they point to its origin.

use super::cases::LOOK_FOR;
use crate::listing::pages;
use anyhow::Result;
use events::ids::DeviceId;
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

/// The common properties of these devices, all with an open flag of this kind, and the number of devices that were
/// looked at. None if there are few devices.
pub async fn in_common(
    api: &Api,
    kind: &str,
    devices: &BTreeSet<DeviceId>,
) -> Option<(usize, Vec<SharedProperty>)> {
    if devices.len() < DEVICES_MIN {
        return None;
    }
    let found = flagged(api, kind, devices, LOOK_FOR).await.ok()?;
    (found.len() >= DEVICES_MIN).then(|| (found.len(), shared(&found)))
}

/// Those of these devices that have an open flag of this kind, or as many as are found before the time limit.
pub async fn flagged(
    api: &Api,
    kind: &str,
    devices: &BTreeSet<DeviceId>,
    within: Duration,
) -> Result<Vec<DeviceSummary>> {
    let (began, mut found) = (Instant::now(), Vec::new());
    let query = DeviceQuery { flag: Some(kind.parse().map_err(anyhow::Error::msg)?), ..Default::default() };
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
