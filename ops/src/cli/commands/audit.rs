//! `muster audit`: the audit log.

use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::DeviceId;
use nodes_api::{AuditQuery, endpoints};
use nodes_client::exit::usage;
use ops_present::listing::Listing;
use ops_present::output::{Column, counted};
use ops_present::times::{self, TimeRole};
use projector::view::AuditEntry;

/// Show the audit log, newest first
#[derive(Args)]
pub(crate) struct AuditArguments {
    /// Only changes made by this user, token or certificate
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Only changes to this device
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
    /// Only changes on this day (UTC), such as 2026-11-22 or yesterday
    #[arg(long, value_name = "DAY", conflicts_with = "since")]
    day: Option<String>,
    /// Only changes since this time, such as 2h or 2026-11-22
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
}

pub(crate) async fn run(global: &Global, arguments: AuditArguments) -> Result<()> {
    let AuditArguments { name, device, day, since, limit } = arguments;
    let day = day.map(|day| times::Zone::default().day(&day, times::now())).transpose();
    let (begin, before) = day.map_err(|why| usage(format!("--day: {why}")))?.unzip();
    let since = since.map(|since| times::time(&since, times::now(), TimeRole::Since)).transpose();
    let since = since.map_err(|why| usage(format!("--since: {why}")))?.or(begin);
    let query = AuditQuery { name, device, since, before, ..Default::default() };
    Listing::new(global.format(), CHANGES)
        .print(&global.api()?, endpoints::LIST_AUDIT.with(&query), limit, "change")
        .await
}

const CHANGES: &[Column<AuditEntry>] = &[
    ("when", |change| change.stamp.to_string()),
    ("who", |change| format!("{} ({})", change.name, change.role)),
    ("what", |change| format!("{} {}", change.what(), change.target())),
    ("devices", |change| match change.devices[..] {
        [] => "-".to_owned(),
        [only] => only.to_string(),
        _ => counted(change.device_count, "device"),
    }),
    ("reason", |change| change.reason.clone()),
];
