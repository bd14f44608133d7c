//! Reads and validates the rule and policy files given on the command line.

use anyhow::Result;
use nodes_client::exit::usage;
use nodes_client::files::read_text;
use ops_present::rules::{self, at};
use projector::policy::{self, FindingType, Policy, PolicyTargets};
use projector::rule::{BackTestReport, RuleHits, RuleSet, shipped};
use std::collections::BTreeMap;
use std::path::Path;

/// The argument that selects this version's default rules instead of a file.
const SHIPPED: &str = "shipped";

pub(crate) fn rules_at(path: &Path) -> Result<RuleSet> {
    if path == Path::new(SHIPPED) && !path.exists() { Ok(shipped()) } else { rules::read(path) }
}

pub(crate) fn policies_at(path: &Path) -> Result<String> {
    if path == Path::new(SHIPPED) && !path.exists() {
        return Ok(policy::SHIPPED.to_owned());
    }
    read_policies(path).map(|(text, _)| text)
}

/// Reads a policy file, and reports every error that a node would reject, with file name and line.
pub(crate) fn read_policies(file: &Path) -> Result<(String, Vec<Policy>)> {
    let text = projector::with_released_names(&read_text(file)?);
    let policies = policy::read(&text).map_err(|error| at(file, &error))?;
    match policies.is_empty() {
        true => Err(usage(format!("{} has no policy ([policy.NAME])", file.display()))),
        false => Ok((text, policies)),
    }
}

/// Like [`refuse_idle_among`], for the rules that a back-test evaluated.
pub(crate) fn refuse_idle_in(tested: &BackTestReport, file: &Path, text: &str) -> Result<()> {
    let finds = |hits: &RuleHits| FindingType { kind: hits.raises, about: hits.group_by };
    let rules = tested.rules.iter().map(|hits| (hits.rule.clone(), finds(hits))).collect();
    refuse_idle_among(rules, file, text)
}

/// Rejects policies that can never match a flag of these rules. The error names the file and line.
pub(crate) fn refuse_idle_among(rules: BTreeMap<String, FindingType>, file: &Path, text: &str) -> Result<()> {
    PolicyTargets { rules, lots: None }.check(text).map_err(|error| at(file, &error))
}
