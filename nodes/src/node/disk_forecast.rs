//! Predicts when the data and archive disks will be full, from the decline of their free space.

use crate::certificate_ends::roughly;
use crate::config::NodeConfig;
use crate::telemetry::measures::Measures;
use nodes_api::health_issues::{ARCHIVE_FILLING, DISK_FILLING, DISK_FULL_SOON};
use nodes_storage::disk::Disk;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_mins(1);
const LOOKS_A_DAY: usize = 24 * 60;
/// The one-hour window detects changes quickly. The one-day window detects a disk that fills in infrequent steps, as an
/// archive does.
const SPANS: [usize; 2] = [60, LOOKS_A_DAY];
const LOOKS_MIN: usize = 15;
/// Each window is divided into this many parts. A decline in fewer than half of them is treated as a one-off large
/// file, not a trend.
const PARTS: usize = 5;
const WARN_BEFORE: Duration = Duration::from_hours(14 * 24);
const ALERT_BEFORE: Duration = Duration::from_hours(2 * 24);

pub(super) async fn run(config: Arc<NodeConfig>, disk: Arc<dyn Disk>, measures: Arc<Measures>) {
    let usable_in = |dir: &Path, reserve_bytes: u64| {
        let (disk, dir) = (disk.clone(), dir.to_owned());
        async move {
            let free_bytes = tokio::task::spawn_blocking(move || disk.free_bytes(&dir)).await.ok()?.ok()?;
            Some(free_bytes.saturating_sub(reserve_bytes))
        }
    };
    let data = || usable_in(&config.data_directory, config.limits.disk_reserve_bytes);
    let archive = async {
        let Some(retention) = &config.retention else { return };
        let tell = |forecast: Option<Forecast>| {
            measures.health_issues.set(&ARCHIVE_FILLING, forecast.map(|it| it.in_words("its archive disk")));
        };
        watch(|| usable_in(&retention.archive_directory, 0), tell).await;
    };
    let may_make_room = config.retention.as_ref().is_some_and(|retention| retention.make_room);
    // Watch the disks independently, since either may hang.
    tokio::join!(watch(data, |forecast| tell_of_data(&measures, may_make_room, forecast)), archive);
}

fn tell_of_data(measures: &Measures, may_make_room: bool, forecast: Option<Forecast>) {
    // While archiving works, the node frees space automatically.
    let makes_room =
        may_make_room && measures.archive.lock().as_ref().is_some_and(|report| report.failure.is_none());
    for (health_issue, is_soon) in [(&DISK_FULL_SOON, true), (&DISK_FILLING, false)] {
        let forecast = forecast.filter(|it| !makes_room && it.is_soon() == is_soon);
        measures.health_issues.set(health_issue, forecast.map(|it| it.in_words("its disk")));
    }
}

async fn watch<F: Future<Output = Option<u64>>>(
    usable_bytes: impl Fn() -> F,
    tell: impl Fn(Option<Forecast>),
) {
    let mut history = Vec::new();
    loop {
        match usable_bytes().await {
            Some(bytes) => history.push(bytes),
            // A failing disk is reported by the code that writes to it.
            None => history.clear(),
        }
        history.drain(..history.len().saturating_sub(LOOKS_A_DAY + 1));
        tell(Forecast::of(&history).filter(|it| it.full_in() < WARN_BEFORE));
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Forecast {
    usable_bytes: u64,
    /// Never 0.
    bytes_a_look: u64,
}

impl Forecast {
    /// `history` holds the usable bytes at each sample. Returns `None` if they are not declining.
    fn of(history: &[u64]) -> Option<Self> {
        let last = |looks: usize| &history[history.len().saturating_sub(looks + 1)..];
        let bytes_a_look = SPANS.into_iter().map(|looks| steady_fall(last(looks))).max()?;
        (bytes_a_look > 0).then_some(Forecast { usable_bytes: *history.last()?, bytes_a_look })
    }

    fn full_in(&self) -> Duration {
        Duration::from_secs((self.usable_bytes / self.bytes_a_look).saturating_mul(LOOK_EVERY.as_secs()))
    }

    fn is_soon(&self) -> bool {
        self.full_in() < ALERT_BEFORE
    }

    fn in_words(&self, disk: &str) -> String {
        let size = |bytes: u64| match bytes {
            ..10_000_000_000 => format!("{} MB", bytes / 1_000_000),
            _ => format!("{} GB", bytes / 1_000_000_000),
        };
        let (left, a_day) = (self.usable_bytes, self.bytes_a_look.saturating_mul(LOOKS_A_DAY as u64));
        let time = roughly(self.full_in());
        format!(
            "{disk} will be full in {time}: {} are left, and usage grows by {} a day",
            size(left),
            size(a_day)
        )
    }
}

/// The decline in bytes per sample: the median over the parts, or the mean if it is lower because space is freed
/// periodically.
fn steady_fall(history: &[u64]) -> u64 {
    if history.len() <= LOOKS_MIN {
        return 0;
    }
    let looks = history.len() - 1;
    let fall = |from: usize, to: usize| history[from].saturating_sub(history[to]) / (to - from) as u64;
    let mut falls: [u64; PARTS] =
        std::array::from_fn(|part| fall(part * looks / PARTS, (part + 1) * looks / PARTS));
    falls.sort_unstable();
    falls[PARTS / 2].min(fall(0, looks))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;
    /// 30 GB a day.
    const A_MINUTE: u64 = 30 * GB / 1_440 + 1;

    fn after(minutes: u64, used: impl Fn(u64) -> u64) -> Option<Forecast> {
        Forecast::of(&(0..=minutes).map(|minute| 100 * GB - used(minute)).collect::<Vec<_>>())
    }

    #[test]
    fn a_million_terminals_fill_a_hundred_gigabytes_in_three_days() {
        assert_eq!(after(14, |minute| minute * A_MINUTE), None, "too early to say");
        let forecast = after(15, |minute| minute * A_MINUTE).unwrap();
        let words = "its disk will be full in 3 days: 99 GB are left, and usage grows by 30 GB a day";
        assert_eq!((&*forecast.in_words("its disk"), forecast.is_soon()), (words, false));
        assert!(after(2_000, |minute| minute * A_MINUTE).unwrap().is_soon());
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_warns_two_weeks_and_alerts_two_days_before_a_full_disk_unless_archiving_frees_space() {
        let (measures, began) = (Measures::default(), tokio::time::Instant::now());
        let usable = async || Some(451 * GB - began.elapsed().as_secs() / 60 * A_MINUTE);
        let after = async |hours| {
            tokio::time::sleep(Duration::from_hours(hours)).await;
            measures
                .health_issues
                .raised()
                .iter()
                .map(|found| found.health_issue.code)
                .collect::<Vec<_>>()
                .concat()
        };
        let story = async {
            assert_eq!(after(24).await, "");
            assert_eq!(after(2).await, "DISK_FILLING");
            assert_eq!(after(12 * 24).await, "DISK_FULL_SOON");
            *measures.archive.lock() = Some(Default::default());
            assert_eq!(after(1).await, "");
            measures.archive.lock().as_mut().unwrap().failure = Some("it is full".to_owned());
            assert_eq!(after(1).await, "DISK_FULL_SOON");
        };
        tokio::select! {
            () = watch(usable, |forecast| tell_of_data(&measures, true, forecast)) => unreachable!(),
            () = story => {}
        }
    }

    #[test]
    fn one_big_file_or_temporary_files_are_not_a_trend() {
        for at in 0..60 {
            assert_eq!(after(60, |minute| if minute > at { 50 * GB } else { 0 }), None);
        }
        assert_eq!(after(1_440, |minute| minute % 60 * A_MINUTE), None);
    }

    #[test]
    fn rare_steps_are_a_trend_and_a_sudden_rise_shows_within_the_hour() {
        let a_day = |forecast: Option<Forecast>| (forecast.unwrap().bytes_a_look * 1_440 + GB / 2) / GB;
        assert_eq!(a_day(after(1_440, |minute| minute / 144 * GB)), 10);
        assert_eq!(a_day(after(1_440, |minute| minute.saturating_sub(1_380) * A_MINUTE)), 30);
    }
}
