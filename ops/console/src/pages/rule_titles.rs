//! The titles and summaries under which pages show rules.

use nodes_api::RulesInForce;
use nodes_client::Api;
use ops_present::views::rules::in_force;
use projector::rule::{default_summary, default_title};
use std::collections::BTreeMap;

/// The title and the summary of each active rule, by name. Other rules have the defaults for their names.
#[derive(Default)]
pub(super) struct RuleTitles(BTreeMap<String, (String, String)>);

impl RuleTitles {
    /// A user who may not read the rules gets the defaults.
    pub(super) async fn read(api: &Api) -> Self {
        in_force(api).await.map(|known| RuleTitles::of(&known)).unwrap_or_default()
    }

    pub(super) fn of(known: &RulesInForce) -> Self {
        let titled = known.rules.iter().filter(|rule| !rule.title.is_empty());
        RuleTitles(
            titled.map(|rule| (rule.name.clone(), (rule.title.clone(), rule.summary.clone()))).collect(),
        )
    }

    pub(super) fn title(&self, rule: &str) -> String {
        self.0.get(rule).map_or_else(|| default_title(rule), |(title, _)| title.clone())
    }

    pub(super) fn summary(&self, rule: &str) -> Option<&str> {
        self.0.get(rule).map(|(_, summary)| summary.as_str()).or_else(|| default_summary(rule))
    }
}
