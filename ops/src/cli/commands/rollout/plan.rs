//! Flags for the plan of a rollout: which devices get it first, and when terminals may install it.

use crate::cli::shared::durations;
use anyhow::Result;
use clap::Args;
use events::ids::DeviceId;
use events::text::is_dash;
use events::time::Timestamp;
use events::vocabulary::rollout::UpdateWindow;
use nodes_api::PlanUpdate;
use ops_present::device_list::DeviceList;
use ops_present::rollouts::windows::{minute, read_windows};
use ops_present::rollouts::{complete_plan, parse_time};
use ops_present::times::Unit;
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct PlanArguments {
    /// Canary device that receives the offer before the fleet; can be repeated
    #[arg(long = "first", value_name = "DEVICE", conflicts_with = "first_group")]
    first: Vec<DeviceId>,
    /// File of canary devices, one per line
    #[arg(long, value_name = "FILE", conflicts_with = "first_group")]
    first_file: Option<PathBuf>,
    /// Use the devices of this group as canaries; see `muster rollout group --help`
    #[arg(long, value_name = "GROUP")]
    first_group: Option<String>,
    /// Minimum duration of the canary phase before the other phases start
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = durations::span(Unit::Hours))]
    first_for: u64,
    /// Do not offer the update before this time (UTC), such as `tomorrow 22:00`, 2027-03-01T22:00:00Z or `in 3h`
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    start: Option<Timestamp>,
    /// Install window in the terminal's local time, such as 02:00-05:00 or "mon-fri 22:00-06:00"; can be repeated
    #[arg(long = "window", value_name = "WINDOW", value_parser = |text: &str| read_windows(text).map(Windows))]
    windows: Vec<Windows>,
    /// UTC offset, such as +01:00, for terminals whose agent does not support install windows. Without it, these
    /// terminals do not receive a rollout that has windows
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, value_parser = parse_offset)]
    utc_offset: Option<i16>,
    /// Offer the update only to terminals that run at least this version. A rollout of that version can run beside it
    #[arg(long, value_name = "N")]
    requires: Option<u32>,
}

/// The value of one `--window`.
#[derive(Clone)]
struct Windows(Vec<UpdateWindow>);

impl PlanArguments {
    /// Reads the file of canary devices, if one was given.
    pub(super) fn first_list(&self) -> Result<Option<DeviceList>> {
        self.first_file.as_deref().map(DeviceList::read).transpose()
    }

    /// `None` if no flag was given.
    pub(super) fn plan(self, first_list: Option<&DeviceList>) -> Option<PlanUpdate> {
        let mut first_devices = self.first;
        first_devices.extend(first_list.into_iter().flat_map(DeviceList::ids));
        // The rows of a refusal refer to the list in this form.
        first_devices.sort_unstable();
        first_devices.dedup();
        let plan = PlanUpdate {
            first_seconds: 0,
            first_devices,
            first_group: self.first_group,
            not_before: self.start,
            windows: self.windows.into_iter().flat_map(|Windows(some)| some).collect(),
            utc_offset_minutes: self.utc_offset,
            requires: self.requires,
        };
        complete_plan(plan, u32::try_from(self.first_for).unwrap_or(u32::MAX))
    }
}

fn parse_offset(text: &str) -> Result<i16, String> {
    let text = text.replace(is_dash, "-").to_lowercase();
    let text = text.strip_prefix("utc").unwrap_or(&text);
    let (sign, hours) = match text.strip_prefix('-') {
        Some(hours) => (-1, hours),
        None => (1, text.trim_start_matches('+')),
    };
    let minutes =
        minute(hours).and_then(|minutes| i16::try_from(minutes).ok()).filter(|minutes| *minutes <= 840);
    minutes.map(|minutes| sign * minutes).ok_or_else(|| "expected +01:00".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_from_utc_are_read_with_their_sign() {
        assert_eq!(
            (parse_offset("+01:00"), parse_offset("-3:30"), parse_offset("0")),
            (Ok(60), Ok(-210), Ok(0))
        );
        assert_eq!((parse_offset("+0530"), parse_offset("UTC-08:00")), (Ok(330), Ok(-480)));
        assert!(parse_offset("+15:00").is_err() && parse_offset("CET").is_err());
    }
}
