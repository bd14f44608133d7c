//! Expands shortened IDs. The beginning of an ID is enough if it is unique in the cluster.
//!
//! | Input | Read-only command | Command that writes |
//! |---|---|---|
//! | `dev_qe3s` | accepted | accepted |
//! | `qe3s` | accepted | accepted, but a device or license needs at least 8 characters |
//! | a complete label, reference or case number | accepted | prints the ID, and changes nothing |
//!
//! Writes are stricter because a few characters could be a mistyped label that happens to match another customer's ID.

use super::lots;
use anyhow::Result;
use events::ids::{CodeBatchId, DeviceId, FlagId, IdError, LicenseId, LotId, RolloutId, StationId};
use nodes_api::{FoundBy, LotPage, SearchAnswer, SearchResult, endpoints};
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::in_words;
use nodes_client::stderr::say;
use ops_present::listing::pages;
use ops_present::views::search::search;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;

/// The minimum number of characters after the prefix.
const LETTERS_MIN: usize = 4;
/// The minimum number of characters, without a prefix, that identifies a device or license for a write.
const LETTERS_TO_CHANGE: usize = 8;
/// The maximum number of IDs listed in an error.
const SHOWN_MAX: usize = 5;

/// Looks up ids for one command.
#[derive(Clone)]
pub(crate) struct ShortIds {
    pub(crate) context: Option<PathBuf>,
    /// The command is read-only.
    pub(crate) only_reads: bool,
}

/// The IDs that match an input.
#[derive(Default)]
struct Candidates {
    by_id: BTreeSet<String>,
    /// Matches by label, reference or case number.
    by_name: BTreeSet<String>,
    /// The search results were truncated.
    more: bool,
}

impl ShortIds {
    /// Parses an ID with this prefix. If it expands a shortened ID, it reports the result on stderr.
    pub(crate) fn read<T>(&self, prefix: &str, text: &str) -> Result<T, String>
    where
        T: FromStr<Err = IdError> + Display,
    {
        let lower = text.trim_end_matches(['…', '.', ',']).to_lowercase();
        let wrong = match lower.parse() {
            Ok(id) => return Ok(id),
            Err(wrong) => wrong,
        };
        let letters = lower.strip_prefix(prefix).unwrap_or(&lower);
        let (beginning, is_bare) = (format!("{prefix}{letters}"), letters.len() == lower.len());
        if let Some(id) = beginning.parse().ok().filter(|id: &T| id.to_string() == beginning) {
            return Ok(id);
        }
        let is_short =
            letters.len() >= LETTERS_MIN && letters.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let name = Some(text).filter(|text| is_bare && has_names(prefix) && !text.is_empty());
        if !is_short && name.is_none() {
            return Err(wrong.to_string());
        }
        let candidates = self.ask(prefix, is_short.then_some(beginning.as_str()), name);
        let candidates = candidates
            .map_err(|error| format!("{wrong}; it could not be looked up: {}", in_words(&error)))?;
        let needs_care = name.is_some() && !self.only_reads;
        let id = candidates.the_one(needs_care, letters.len())?;
        let advice = if name.is_some() { "; look up the ID with `muster find …`" } else { "" };
        let id =
            id.ok_or_else(|| format!("{wrong}; no ID in the cluster starts with this prefix{advice}"))?;
        say(&format!("muster: `{text}` is {id}"));
        id.parse().map_err(|wrong: IdError| wrong.to_string())
    }

    fn ask(&self, prefix: &str, beginning: Option<&str>, name: Option<&str>) -> Result<Candidates> {
        let api = Api::of(&Context::load(self.context.as_deref())?)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        if has_names(prefix) {
            return runtime.block_on(candidates(&api, prefix, beginning, name));
        }
        let all = runtime.block_on(all_ids(&api, prefix))?.into_iter();
        let by_id = all.filter(|id| beginning.is_some_and(|beginning| id.starts_with(beginning))).collect();
        Ok(Candidates { by_id, ..Candidates::default() })
    }
}

impl Candidates {
    /// `needs_care` is set if the command writes and the input has no type prefix.
    fn the_one(&self, needs_care: bool, letters: usize) -> Result<Option<&str>, String> {
        let ids: Vec<_> = self.by_id.union(&self.by_name).map(String::as_str).collect();
        match ids[..] {
            _ if self.more => Err("it has too many matches; enter more of the ID".to_owned()),
            [] => Ok(None),
            [id] if needs_care && (letters < LETTERS_TO_CHANGE || !self.by_name.is_empty()) => Err(format!(
                "this command makes a change, so it requires an exact match; if you mean {id}, enter that ID"
            )),
            [id] => Ok(Some(id)),
            _ => {
                let some = ids[..ids.len().min(SHOWN_MAX)].join(", ");
                Err(format!("it matches {} IDs, such as {some}; enter more of the ID", ids.len()))
            }
        }
    }
}

/// Whether objects with this ID prefix can also have a label or a reference.
fn has_names(prefix: &str) -> bool {
    [DeviceId::PREFIX, LicenseId::PREFIX].contains(&prefix)
}

async fn candidates(
    api: &Api,
    prefix: &str,
    beginning: Option<&str>,
    name: Option<&str>,
) -> Result<Candidates> {
    let id_of = |found: &SearchResult| match prefix {
        DeviceId::PREFIX => Some(found.device.as_ref()?.device.to_string()),
        _ => Some(found.license.as_ref()?.license?.to_string()),
    };
    let mut candidates = Candidates::default();
    if let Some(beginning) = beginning {
        let SearchAnswer { found, more, licenses, .. } = search(api, beginning).await?;
        let by_id = found.iter().filter(|found| matches!(found.by, FoundBy::DeviceId | FoundBy::LicenseId));
        (candidates.by_id, candidates.more) = (by_id.filter_map(id_of).collect(), more);
        candidates
            .by_id
            .extend(licenses.iter().map(|it| it.license.to_string()).filter(|id| id.starts_with(beginning)));
    }
    if let Some(name) = name {
        let SearchAnswer { found, licenses, .. } = search(api, name).await?;
        candidates.by_name = found.iter().filter(|found| found.whole).filter_map(id_of).collect();
        let named =
            licenses.iter().filter(|it| prefix == LicenseId::PREFIX && it.reference.as_deref() == Some(name));
        candidates.by_name.extend(named.map(|it| it.license.to_string()));
    }
    Ok(candidates)
}

async fn all_ids(api: &Api, prefix: &str) -> Result<Vec<String>> {
    Ok(match prefix {
        FlagId::PREFIX => {
            let flags = pages::all(api, endpoints::FLAGS).await?;
            flags.iter().map(|flag| flag.id.to_string()).collect()
        }
        CodeBatchId::PREFIX => {
            let batches = pages::all(api, endpoints::CODES).await?;
            batches.iter().map(|batch| batch.batch.to_string()).collect()
        }
        RolloutId::PREFIX => {
            let list = api.get(endpoints::UPDATES).await?;
            list.updates.iter().map(|update| update.rollout.to_string()).collect()
        }
        LotId::PREFIX | StationId::PREFIX => {
            let LotPage { lots, stations, .. } = lots::all(api).await?;
            let stations = stations.iter().map(|station| station.station.to_string());
            lots.iter().map(|lot| lot.lot.to_string()).chain(stations).collect()
        }
        _ => Vec::new(),
    })
}

/// Finds the context file in a command line that has not been parsed yet.
pub(crate) fn context(arguments: &[OsString]) -> Option<PathBuf> {
    let after_flag = arguments.windows(2).find(|pair| pair[0] == "--context").map(|pair| pair[1].clone());
    let in_flag =
        || arguments.iter().find_map(|word| word.to_str()?.strip_prefix("--context=").map(Into::into));
    after_flag.or_else(in_flag).or_else(|| std::env::var_os("MUSTER_CONTEXT")).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_id_is_not_resolved_if_ambiguous_or_if_the_list_is_incomplete() {
        let ids = |ids: &[&str]| ids.iter().map(ToString::to_string).collect();
        let two = Candidates { by_id: ids(&["dev_a", "dev_b"]), ..Candidates::default() };
        assert!(two.the_one(false, 20).unwrap_err().contains("dev_a, dev_b"));
        let cut = Candidates { by_id: ids(&["dev_a"]), more: true, ..Candidates::default() };
        assert!(cut.the_one(false, 20).is_err());
    }

    #[test]
    fn the_context_is_found_on_a_command_line_that_does_not_parse() {
        let words = |line: &str| line.split(' ').map(Into::into).collect::<Vec<OsString>>();
        assert_eq!(context(&words("muster --context a.json x")), Some("a.json".into()));
        assert_eq!(context(&words("muster x --context=b.json")), Some("b.json".into()));
    }
}
