//! Looks up the labels of devices for lists that contain only device IDs.

use super::parts::device_link;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use events::ids::DeviceId;
use maud::{Html, html};
use nodes_api::{DeviceQuery, endpoints};
use nodes_client::Api;
use ops_present::listing::pages;
use ops_present::output::{counted, joined};
use projector::view::DeviceSummary;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

/// Keeps the URL of a request below 4 KiB.
const IDS_PER_REQUEST: usize = 100;

tokio::task_local! {
    /// The number of devices on the current page whose lookup failed.
    static MISSING: Cell<usize>;
}

/// Middleware that lets every page report failed lookups, so that none has to handle them itself.
pub(crate) async fn track_missing(request: Request, next: Next) -> Response {
    MISSING.scope(Cell::new(0), next.run(request)).await
}

pub(super) fn missing_notice() -> Html {
    let count = MISSING.try_with(Cell::get).unwrap_or(0);
    html! {
        @if count > 0 {
            p.said.warn #missing-labels { "Labels could not be loaded, so this page shows " (counted(count, "device")) " by ID only." }
        }
    }
}

#[derive(Default)]
pub(super) struct Labels(BTreeMap<DeviceId, String>);

impl Labels {
    /// If a request fails, the page says how many labels are missing.
    pub(super) async fn of(api: &Api, devices: BTreeSet<DeviceId>) -> Self {
        let look_up = |ids: String| async move {
            let query = DeviceQuery { ids: Some(ids), ..Default::default() };
            pages::all(api, endpoints::DEVICES.with(&query)).await
        };
        Self::load(devices, look_up).await
    }

    async fn load<F>(devices: BTreeSet<DeviceId>, look_up: impl Fn(String) -> F) -> Self
    where
        F: Future<Output = anyhow::Result<Vec<DeviceSummary>>>,
    {
        let mut labels = BTreeMap::new();
        let mut remaining = devices.len();
        for some in Vec::from_iter(devices).chunks(IDS_PER_REQUEST) {
            let Ok(found) = look_up(joined(some, ",")).await else { break };
            labels.extend(found.into_iter().filter_map(|device| Some((device.device, device.label?))));
            remaining -= some.len();
        }
        let _ = MISSING.try_with(|missing| missing.set(missing.get() + remaining));
        Labels(labels)
    }

    pub(super) fn get(&self, device: Option<DeviceId>) -> Option<&str> {
        self.0.get(&device?).map(String::as_str)
    }

    /// The label, if there is one, and the id.
    pub(super) fn link(&self, device: DeviceId) -> Html {
        named(device, self.get(Some(device)))
    }

    #[cfg(test)]
    pub(super) fn example(device: DeviceId, label: &str) -> Self {
        Labels([(device, label.to_owned())].into())
    }
}

/// Renders a device as the label printed on the terminal, followed by its ID.
pub(super) fn named(device: DeviceId, label: Option<&str>) -> Html {
    html! {
        @if let Some(label) = label { strong { a href={ "/device/" (device) } { (label) } } " " }
        (device_link(device))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_page_reports_failed_lookups_but_not_devices_without_a_label() {
        let devices = |count: u8| (0..count).map(|number| DeviceId::from_bytes([number; 16])).collect();
        let only_full_requests = |ids: String| async move {
            anyhow::ensure!(ids.split(',').count() == IDS_PER_REQUEST, "the node is busy");
            Ok(Vec::new())
        };
        let page = async {
            Labels::load(devices(100), only_full_requests).await;
            assert_eq!(missing_notice().into_string(), "");
            Labels::load(devices(130), only_full_requests).await;
            assert!(missing_notice().into_string().contains(" 30 devices "));
        };
        MISSING.scope(Cell::new(0), page).await;
    }
}
