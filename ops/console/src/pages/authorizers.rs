//! The overview's list of authorizers.

use super::parts::table;
use maud::{Html, html};
use nodes_api::AuthorizerView;
use ops_present::output::or_dash;
use ops_present::views::authorizers::{allowed, is_shadow, last_contact, refused, shadow_summary};

const COLUMNS: [&str; 7] = [
    "Authorizer",
    "Credential.minor",
    "Mode",
    "Last contact",
    "Allowed.number",
    "Refused.number",
    "Version.minor",
];

/// Renders nothing if there are no authorizers.
pub(super) fn panel(authorizers: &[AuthorizerView]) -> Html {
    html! {
        @if !authorizers.is_empty() {
            section.panel #authorizers {
                h2 { "Authorizers" }
                (table(&COLUMNS, authorizers.iter().map(row)))
                @for authorizer in authorizers {
                    @if let Some(summary) = shadow_summary(authorizer) { p { strong { (authorizer.name()) } " " (summary) "." } }
                }
                p.quiet { "Requests are counted since each authorizer started." }
            }
        }
    }
}

fn row(authorizer: &AuthorizerView) -> Html {
    let (mode, contact) = (or_dash(authorizer.mode.as_ref()), last_contact(authorizer));
    html! {
        tr {
            td { strong { (authorizer.name()) } }
            td.minor { (authorizer.credential) }
            td { @if is_shadow(authorizer) { span.state.suspect { (mode) } } @else { (mode) } }
            td { @if authorizer.silent { span.state.restricted { (contact) } } @else { (contact) } }
            td.number { (allowed(authorizer)) }
            td.number { (refused(authorizer)) }
            td.minor { (or_dash(authorizer.version.as_ref())) }
        }
    }
}
