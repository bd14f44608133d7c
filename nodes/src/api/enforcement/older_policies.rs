//! CLIs before 0.4.0 parse the text of the adopted policies, and do not know the step `confine`. They get a placeholder with
//! the same syntax, which is converted back when they send the text.

use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use projector::policy::CONFINE;

const PLACEHOLDER: &str = "'throttle'";
const NOTE: &str =
    "# Keep this line: 'throttle' in quotes stands for the step `confine`, which this CLI does not know.\n";

/// The text that this client can parse.
pub(super) fn for_client(headers: &HeaderMap, text: &str) -> String {
    let is_older = headers.get(USER_AGENT).is_none_or(|agent| {
        ["muster/0.1.0", "muster/0.2.0", "muster/0.3.0"].iter().any(|older| agent == older)
    });
    if !is_older {
        return text.to_owned();
    }
    let mut parts = text.split(CONFINE);
    let mut shown = format!("{NOTE}{}", parts.next().unwrap_or_default());
    for after in parts {
        shown.extend([if after.trim_start().starts_with('=') { PLACEHOLDER } else { CONFINE }, after]);
    }
    shown
}

/// Reverses [`for_client`], and gives fields the names that older nodes know.
pub(in crate::api) fn restored(text: &str) -> String {
    let text = projector::with_released_names(text);
    match text.contains(NOTE.trim_end()) {
        true => text.replace(NOTE, "").replace(NOTE.trim_end(), "").replace(PLACEHOLDER, CONFINE),
        false => text,
    }
}
