//! The title and the summary by which people know a rule.

use super::Rule;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The titles and summaries of the shipped rules and the built-in detections, by name.
static BUILT_IN: LazyLock<BTreeMap<String, (String, String)>> =
    LazyLock::new(|| toml::from_str(include_str!("titles.toml")).unwrap_or_default());

/// The title of a shipped rule or a built-in detection. Any other name is spelled as words.
#[must_use]
pub fn default_title(rule: &str) -> String {
    if let Some((title, _)) = BUILT_IN.get(rule) {
        return title.clone();
    }
    let mut title = rule.replace(['-', '_'], " ");
    if let Some(first) = title.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    title
}

/// The summary of a shipped rule or a built-in detection.
#[must_use]
pub fn default_summary(rule: &str) -> Option<&'static str> {
    BUILT_IN.get(rule).map(|(_, summary)| summary.as_str())
}

impl Rule {
    /// Its own title, or else the default for its name.
    #[must_use]
    pub fn shown_title(&self) -> String {
        self.title.clone().unwrap_or_else(|| default_title(&self.name))
    }

    /// Its own summary, or else the default for its name, or else what it counts.
    #[must_use]
    pub fn shown_summary(&self) -> String {
        let written = self.summary.as_deref().or_else(|| default_summary(&self.name));
        let signal = self.on.as_str().replace('_', " ");
        written
            .map_or_else(|| format!("Counts “{signal}” signals for each {}.", self.group_by), str::to_owned)
    }
}
