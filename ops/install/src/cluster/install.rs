//! Tells the operator which changed files to copy where.

use serde::Serialize;
use std::path::{Path, PathBuf};

pub(super) const RESTART: &str = "restart the servers one at a time";
pub(super) const RELOAD: &str = "reload the servers one at a time";

/// Files to copy to other hosts. A list of these is in the order in which they must be installed.
#[derive(Debug, Serialize)]
pub struct Install {
    pub files: Vec<PathBuf>,
    pub on: String,
    /// What makes the files take effect; `None` if that is automatic.
    pub then: Option<&'static str>,
}

impl Install {
    pub(super) fn new(files: impl Into<Vec<PathBuf>>, on: impl Into<String>) -> Self {
        Install { files: files.into(), on: on.into(), then: None }
    }

    pub(super) fn on_servers(
        files: impl Into<Vec<PathBuf>>,
        region: &events::ids::RegionName,
        then: &'static str,
    ) -> Self {
        Install { then: Some(then), ..Install::new(files, format!("the NATS servers of {region}")) }
    }
}

/// For a cluster that uses bundles, the command that installs the changed files.
#[must_use]
pub fn deploy_hint(dir: &Path) -> Option<String> {
    let hint = format!(
        "Update the hosts:\n  muster cluster bundle --dir {} --deploy\n",
        ops_present::output::shell_word(dir)
    );
    dir.join(super::bundle::BUNDLES_FOLDER).exists().then_some(hint)
}

/// Formats numbered instructions, one per line. With bundles, only the files of other clients are left to copy.
#[must_use]
pub fn instructions(dir: &Path, steps: &[Install]) -> String {
    let line = |(number, Install { files, on, then }): (usize, &Install)| {
        let files = ops_present::output::joined(files.iter().map(|file| file.display()), " and ");
        let then = then.map_or_else(|| "; no restart is needed".to_owned(), |then| format!(", then {then}"));
        format!("{number}. Install {files} on {on}{then}\n")
    };
    let hint = deploy_hint(dir);
    let by_hand = steps.iter().filter(|step| hint.is_none() || step.on.contains("client"));
    let lines: String = (1..).zip(by_hand).map(line).collect();
    let lines = if hint.is_some() && !lines.is_empty() {
        format!("For hosts without a bundle:\n{lines}")
    } else {
        lines
    };
    hint.unwrap_or_default() + &lines
}
