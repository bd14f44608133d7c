//! The panel about one NATS user (source) in the device list: whether it may connect, and buttons to ban and unban it.

use super::finding::title;
use super::forms::{Forms, hidden};
use super::parts::{cause, since, time, times};
use crate::Console;
use events::ids::SourceId;
use events::time::Timestamp;
use maud::{Html, html};
use nodes_api::{BanQuery, FlagQuery, endpoints};
use projector::view::FlagView;

/// Open flags of the source that are shown.
const FLAGS_SHOWN: usize = 5;

/// The choices for the duration of a ban, in seconds. An empty value means a permanent ban.
const LASTS: [(&str, &str); 4] =
    [("3600", "for an hour"), ("86400", "for a day"), ("604800", "for a week"), ("", "indefinitely")];

/// Renders nothing unless the list is filtered to one source in one region.
pub(super) async fn source(console: &Console, name: Option<&str>, now: Timestamp) -> Html {
    let Some(source) = name.and_then(|name| name.parse::<SourceId>().ok()).filter(|id| id.region().is_some())
    else {
        return html! {};
    };
    let api = &console.api;
    // Some roles may not list bans.
    let of_bans = BanQuery { source: Some(source.clone()), ..Default::default() };
    let of_flags = FlagQuery { source: Some(source.clone()), open: Some(true), ..Default::default() };
    let (bans, flags) =
        tokio::join!(api.get(endpoints::BANS.with(&of_bans)), api.get(endpoints::FLAGS.with(&of_flags)));
    let Ok(bans) = bans else { return html! {} };
    let flags = flags.map(|page| page.flags).unwrap_or_default();
    let ban = bans.bans.iter().find(|ban| ban.source == source);
    let forms = Forms::of(console);
    let fields = forms.fields("source");
    html! {
        section.panel {
            h2 { "Source (NATS user) " (source) " " @if ban.is_some() { span.state.restricted { "banned" } } }
            (accused(&flags, now))
            @if let Some(ban) = ban {
                p { "Banned " (since(ban.at, now)) @if ban.until > Timestamp::ZERO { ", until " (time(ban.until)) } ": " (cause(&ban.cause)) "." }
            } @else {
                p.quiet { "A ban disconnects all devices that use this source. If it affects more than a few, the next page shows how many." }
            }
            @if forms.may(if ban.is_some() { endpoints::UNBAN.right() } else { endpoints::BAN.right() }) {
                form method="post" action="/act/source" {
                    (hidden("source", source.as_str()))
                    @if ban.is_none() {
                        label { "Ban"
                            select name="lasts" {
                                @for (seconds, words) in LASTS { option value=(seconds) selected[fields.has("lasts", seconds)] { (words) } }
                            }
                        }
                    }
                    (fields.reason())
                    @if ban.is_some() { button name="do" value="unban" { "Lift the ban" } } @else { button.plain.danger name="do" value="ban" { "Ban this source" } }
                }
            }
        }
    }
}

/// The open flags that might justify a ban.
fn accused(flags: &[FlagView], now: Timestamp) -> Html {
    html! {
        @if !flags.is_empty() {
            ul.plainlist {
                @for flag in flags.iter().take(FLAGS_SHOWN) {
                    li { strong { a href={ "/flag/" (flag.id) } { (title(flag, None)) } } " " small { (times(flag.count)) ", " (since(flag.raised_at, now)) } }
                }
            }
            @if flags.len() > FLAGS_SHOWN { p.quiet { "and " (flags.len() - FLAGS_SHOWN) " more open flags" } }
        }
    }
}
