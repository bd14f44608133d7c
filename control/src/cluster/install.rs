//! Tells the operator which changed files to copy where.

use serde::Serialize;
use std::path::PathBuf;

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

/// Formats numbered instructions, one per line.
#[must_use]
pub fn instructions(steps: &[Install]) -> String {
    let line = |(number, Install { files, on, then }): (usize, &Install)| {
        let files = crate::output::joined(files.iter().map(|file| file.display()), " and ");
        let then = then.map_or_else(|| "; no restart is needed".to_owned(), |then| format!(", then {then}"));
        format!("{number}. Install {files} on {on}{then}\n")
    };
    (1..).zip(steps).map(line).collect()
}
