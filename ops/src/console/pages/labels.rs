//! Looks up the labels of devices for lists that contain only device IDs.

use super::parts::device_link;
use events::ids::DeviceId;
use futures::StreamExt as _;
use maud::{Markup, html};
use nodes_api::endpoints;
use nodes_client::Api;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of concurrent requests. A node allows each caller only a few.
const ASKED_AT_ONCE: usize = 4;
/// The time limit for the lookups. The remaining devices are shown by ID.
const LOOK_FOR: Duration = Duration::from_millis(400);

#[derive(Default)]
pub(super) struct Labels(BTreeMap<DeviceId, String>);

impl Labels {
    /// Fetches each device once.
    pub(super) async fn of(api: &Api, devices: BTreeSet<DeviceId>) -> Self {
        let asked = devices.into_iter().map(|device| async move {
            let detail = api.get(endpoints::DEVICE.at(device)).await.ok()?;
            Some((device, detail.summary.label?))
        });
        let answers = futures::stream::iter(asked).buffer_unordered(ASKED_AT_ONCE);
        let in_time = answers.take_until(tokio::time::sleep(LOOK_FOR));
        Labels(in_time.filter_map(std::future::ready).collect().await)
    }

    pub(super) fn get(&self, device: Option<DeviceId>) -> Option<&str> {
        self.0.get(&device?).map(String::as_str)
    }

    /// The label, if there is one, and the id.
    pub(super) fn link(&self, device: DeviceId) -> Markup {
        named(device, self.get(Some(device)))
    }

    #[cfg(test)]
    pub(super) fn example(device: DeviceId, label: &str) -> Self {
        Labels([(device, label.to_owned())].into())
    }
}

/// Renders a device as the label printed on the terminal, followed by its ID.
pub(super) fn named(device: DeviceId, label: Option<&str>) -> Markup {
    html! {
        @if let Some(label) = label { strong { a href={ "/device/" (device) } { (label) } } " " }
        (device_link(device))
    }
}
