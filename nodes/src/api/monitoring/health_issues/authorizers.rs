//! Reports authorizers that have stopped reporting.

use nodes_api::AuthorizerView;
use nodes_api::health_issues::{AUTHORIZER_SILENT, Finding};

/// Only the first are named, to keep the status short.
const NAMED_MAX: usize = 5;

pub(super) fn silent(authorizers: &[AuthorizerView]) -> Option<Finding> {
    let silent = authorizers.iter().filter(|authorizer| authorizer.silent);
    let names = Vec::from_iter(silent.map(AuthorizerView::name));
    (!names.is_empty()).then(|| {
        AUTHORIZER_SILENT.because(format!(
            "{} of {} authorizers stopped reporting, and may miss revocations and attacks: {}",
            names.len(),
            authorizers.len(),
            names[..names.len().min(NAMED_MAX)].join(", ")
        ))
    })
}
