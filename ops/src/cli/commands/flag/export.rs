//! `muster flag export`: exports flags for a SIEM.

use super::ListArguments;
use crate::cli::shared::moments::moment;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::{ClusterId, LogIndex};
use events::vocabulary::shared::FlagKind;
use nodes_api::endpoint::Address;
use nodes_api::{FlagPage, FlagQuery, endpoints};
use nodes_client::Api;
use nodes_client::unknown_kinds::read_known;
use ops_present::moment::Moment;
use ops_present::ocsf::{FindingEvent, detection_findings};
use ops_present::output::line;
use serde_json::Value;
use std::collections::BTreeSet;

/// Flags per request.
const FLAGS_AT_ONCE: usize = 1_000;

/// Export flags for a SIEM as JSON Lines, in log order
///
/// The command writes one object each time a flag is raised, confirmed or closed. Without --all or --since, it exports
/// only open flags.
///
/// `metadata.sequence` in the last line is a log index. To continue without gaps or duplicates, pass that index plus 1
/// as --since in the next run.
#[derive(Args)]
pub(crate) struct ExportArguments {
    /// Write OCSF Detection Findings
    #[arg(long, required = true)]
    ocsf: bool,
    /// Only changes from this point on, including changes to closed flags: a log index (4711), a time, a day, or a
    /// duration before now (2h)
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    #[command(flatten)]
    filter: ListArguments,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ExportArguments) -> Result<()> {
    let ExportArguments { since, mut filter, .. } = arguments;
    let cluster = global.context()?.cluster;
    filter.all |= since.is_some();
    let mut query = filter.query();
    match since {
        Some(Moment::Index(index)) => query.since_index = Some(index),
        Some(Moment::Time(time)) => query.since = Some(time),
        None => {}
    }
    let told = told(api, cluster, &query).await?;
    let is_wanted = |told: &&FindingEvent| since.is_none_or(|since| !since.is_after(told.index, told.at));
    told.iter().filter(is_wanted).try_for_each(|told| line(&told.finding.to_string()))
}

/// Every change to the flags, in log order.
async fn told(api: &Api, cluster: ClusterId, query: &FlagQuery) -> Result<Vec<FindingEvent>> {
    let (mut told, mut through, mut after) = (Vec::new(), LogIndex::MAX, None);
    loop {
        let query = FlagQuery { after, limit: Some(FLAGS_AT_ONCE), ..query.clone() };
        let mut page: Value = api.get(endpoints::FLAGS.with(&query).read_as()).await?;
        let unknown = take_unknown_kinds(&mut page);
        let page: FlagPage = read_known(page.to_string().as_bytes())?;
        through = page.through.map_or(through, |index| index.min(through));
        for flag in &page.flags {
            let right = page.right.get(&flag.id).copied();
            let mut findings = detection_findings(cluster, flag, right);
            if unknown.contains(&flag.id.to_string()) && !flag.reports_only() {
                for FindingEvent { finding, .. } in &mut findings {
                    (finding["severity_id"], finding["severity"]) = (0.into(), "Unknown".into());
                }
            }
            told.extend(findings);
        }
        after = page.next;
        ops_present::listing::pages::warn(page.warning.as_deref());
        if after.is_none() {
            break;
        }
    }
    // Only some pages reflect the changes that happened during pagination, so leave those changes to the next run.
    told.retain(|told| told.index <= through);
    told.sort_by_key(|told| told.index);
    Ok(told)
}

/// Removes each `raises` that this version does not know, and returns the IDs of those flags.
/// These flags must not be skipped, because the next run continues after them.
fn take_unknown_kinds(page: &mut Value) -> BTreeSet<String> {
    let take = |flag: &mut Value| {
        flag["raises"].as_str().filter(|kind| kind.parse::<FlagKind>().is_err())?;
        flag["raises"] = Value::Null;
        Some(flag["id"].as_str()?.to_owned())
    };
    page.get_mut("flags").and_then(Value::as_array_mut).into_iter().flatten().filter_map(take).collect()
}
