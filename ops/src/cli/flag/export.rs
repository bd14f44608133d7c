//! `muster flag export`: findings for a SIEM.

use super::ListArguments;
use crate::api::Api;
use crate::cli::Global;
use crate::cli::replay::moment;
use crate::ocsf::{Told, detection_findings};
use crate::offline::Moment;
use crate::output::line;
use anyhow::Result;
use clap::Args;
use events::ids::{ClusterId, LogIndex};
use nodes::api::shapes::{Cursor, FlagPage};

/// Flags of one page.
const FLAGS_AT_ONCE: usize = 1_000;

/// Write flags for a SIEM, one JSON object a line, in the order of the log
///
/// There is one object for each thing that became of a flag: it was raised, a person confirmed it, it was closed. Without
/// --all and --since only open flags are written.
///
/// `metadata.sequence` of the last line is a log index. The next run goes on behind it with --since and that index plus 1:
/// nothing is missing then, and nothing comes twice.
#[derive(Args)]
pub(crate) struct ExportArguments {
    /// As OCSF Detection Findings
    #[arg(long, required = true)]
    ocsf: bool,
    /// Only what happened from this moment on, also to flags that are closed: a log index (4711), a time, a day, or a span
    /// before now (2h)
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    #[command(flatten)]
    which: ListArguments,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ExportArguments) -> Result<()> {
    let ExportArguments { since, mut which, .. } = arguments;
    let cluster = global.context()?.cluster;
    which.all |= since.is_some();
    let mut query = which.query();
    query.extend(since.map(|since| match since {
        Moment::Index(index) => ("since_index", index.to_string()),
        Moment::Time(time) => ("since", time.as_millis().to_string()),
    }));
    let told = told(api, cluster, &query).await?;
    let is_wanted = |told: &&Told| since.is_none_or(|since| !since.is_after(told.index, told.at));
    told.iter().filter(is_wanted).try_for_each(|told| line(&told.finding.to_string()))
}

/// All that became of the flags, in the order of the log.
async fn told(api: &Api, cluster: ClusterId, query: &[(&str, String)]) -> Result<Vec<Told>> {
    let (mut told, mut through, mut after) = (Vec::new(), LogIndex::MAX, None);
    loop {
        let mut query = query.to_vec();
        query.push(("limit", FLAGS_AT_ONCE.to_string()));
        query.extend(after.map(|Cursor(after)| ("after", after)));
        let page: FlagPage = api.get_where("/v1/flags", &query).await?;
        through = page.through.map_or(through, |index| index.min(through));
        for flag in &page.flags {
            told.extend(detection_findings(cluster, flag, page.right.get(&flag.id).copied()));
        }
        after = page.next;
        crate::listing::pages::warn(page.warning.as_deref());
        if after.is_none() {
            break;
        }
    }
    // What happened while the pages were read is in some of them only. It is left to the next run.
    told.retain(|told| told.index <= through);
    told.sort_by_key(|told| told.index);
    Ok(told)
}
