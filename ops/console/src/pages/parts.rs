//! Small page components: numbers, times, and text that contains commands.

use crate::time_zone::zone;
use events::ids::{DeviceId, LicenseId, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use maud::{Html, html};
use nodes_api::calendar::{self, DayOrMoment};
use ops_present::output::thousands;
use projector::view::{DeviceHistoryLine, OperationView};

/// Longer names of NATS users are truncated.
const SOURCE_CHARS: usize = 22;

/// How often something happened, such as `once` or `12 times`.
pub(super) fn times(count: u64) -> String {
    if count == 1 { "once".to_owned() } else { format!("{} times", thousands(count)) }
}

/// A short number, such as `12.5k`.
pub(super) fn short_number(count: u64) -> String {
    let unit = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")];
    match unit.into_iter().find(|(size, _)| count >= *size) {
        None => count.to_string(),
        Some((size, name)) => match count % size * 10 / size {
            0 => format!("{}{name}", count / size),
            tenth => format!("{}.{tenth}{name}", count / size),
        },
    }
}

/// A time to the second, or `never`.
pub(super) fn time(stamp: Timestamp) -> Html {
    let exact = stamp.to_string();
    html! {
        @if stamp == Timestamp::ZERO { "never" } @else { time datetime=(exact) { (to_the_second(stamp)) } }
    }
}

/// How long before `now` something was, with the exact time as a tooltip.
pub(super) fn since(stamp: Timestamp, now: Timestamp) -> Html {
    html! {
        @if stamp == Timestamp::ZERO { "never" } @else {
            time datetime=(stamp) title={ (to_the_second(stamp)) " " (zone()) } { (ago(stamp, now)) }
        }
    }
}

fn to_the_second(stamp: Timestamp) -> String {
    let exact = zone().wall_clock(stamp).to_string();
    exact.get(..19).unwrap_or(&exact).replace('T', " ")
}

/// The time since `stamp` in the largest unit that fits.
fn ago(stamp: Timestamp, now: Timestamp) -> String {
    let seconds = now.millis_since(stamp) / 1000;
    match seconds {
        0..5 => "now".to_owned(),
        5..120 => format!("{seconds} s ago"),
        120..7_200 => format!("{} min ago", seconds / 60),
        7_200..172_800 => format!("{} h ago", seconds / 3_600),
        _ => format!("{} days ago", seconds / 86_400),
    }
}

/// The state of a device, as a colored word.
pub(super) fn standing(state: Legitimacy) -> Html {
    html! { span class={ "state " (state) } { (state) } }
}

/// A shortened id, with the complete one as a tooltip.
pub(super) fn device_link(device: DeviceId) -> Html {
    let id = device.to_string();
    html! { a.id href={ "/device/" (id) } title=(id) { (shortened(&id)) } }
}

fn shortened(id: &str) -> String {
    format!("{}…", id.get(..12).unwrap_or(id))
}

/// A text with shortened ids, if these are long.
pub(super) fn brief(text: &str) -> String {
    let word = |word: &str| if word.len() > SOURCE_CHARS { shortened(word) } else { word.to_owned() };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Renders a participant: a device, a license, or the name of any other subject.
pub(super) fn participant(who: &str) -> Html {
    match (who.parse(), who.parse::<LicenseId>()) {
        (Ok(device), _) => device_link(device),
        (_, Ok(license)) => html! { a.id href={ "/license/" (license) } { (license) } },
        _ => html! { (who) },
    }
}

/// A text as a headline, in which devices have their labels, or shortened ids.
pub(super) fn headline(text: &str, label: Option<&str>) -> String {
    let name = |word: &str| match word.parse::<DeviceId>() {
        Ok(_) => label.map_or_else(|| shortened(word), ToOwned::to_owned),
        Err(_) => word.to_owned(),
    };
    let text = text.split(' ').map(name).collect::<Vec<_>>().join(" ");
    let first = text.split(' ').next().unwrap_or_default();
    // Do not capitalize names and IDs.
    if first.bytes().all(|letter| letter.is_ascii_lowercase()) { capitalized(&text) } else { text }
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    let first: String = letters.next().into_iter().flat_map(char::to_uppercase).collect();
    format!("{first}{}", letters.as_str())
}

/// A link to the devices of a NATS user (source). The name of a terminal's own user contains its full ID.
pub(super) fn source_link(source: &SourceId) -> Html {
    let name = source.as_str();
    let short = name.get(..SOURCE_CHARS).filter(|_| name.len() > SOURCE_CHARS + 1);
    html! {
        a.plain href={ "/device?source=" (source) } title=(source) { @match short { Some(short) => { (short) "…" } None => (name) } }
    }
}

/// Spells an API identifier as words, such as `lot leak`.
pub(super) fn words(name: &str) -> String {
    name.replace(['_', '-'], " ")
}

/// Formats text in which backticks mark code or the name of an automated step, and which may contain RFC 3339 times.
pub(super) fn prose(text: &str) -> Html {
    let is_step = |part: &str| OperationKind::ALL.iter().any(|step| step.as_str() == part);
    html! {
        @for (at, part) in text.split('`').enumerate() {
            @if at % 2 == 0 { (with_times(part)) }
            @else if is_step(part) { strong { (words(part)) } }
            @else { code { (part) } }
        }
    }
}

/// A history line without IDs, log indices and epochs. The full line is shown as a tooltip.
pub(super) fn history_text(line: &DeviceHistoryLine) -> Html {
    html! { @match &line.summary { Some(summary) => span title=(line.what) { (with_times(summary)) }, None => (with_times(&line.what)) } }
}

/// Who or what issued a command.
pub(super) fn cause(cause: &Cause) -> Html {
    html! {
        @match cause {
            Cause::Flag(flag) => { "automation, for " a href={ "/flag/" (flag) } { "a flag" } }
            Cause::Operator { name, reason } => { bdi { (name) } ": " (reason) }
        }
    }
}

/// Explains a rejection reason to users who do not know the protocol.
pub(super) fn refusal(reason: &str) -> &str {
    match reason {
        "MALFORMED" => "Malformed message",
        "NOT_AUTHENTIC" => "Not signed by this device",
        "REPLAYED" => "Replayed message",
        "TICKET_REFUSED" => "Login expired or invalid",
        "CODE_REFUSED" => "Activation code not accepted",
        "RATE_EXCEEDED" => "Too many messages",
        "DOWNGRADE" => "Outdated encryption",
        "REPLY_SUBJECT" => "Reply addressed to another device",
        "OVERSIZED" => "Message too large",
        "UNAVAILABLE" => "Cluster unavailable",
        "EPOCH_STALE" => "Used an old session",
        "NOT_LICENSED" => "No license",
        other => other,
    }
}

/// Formats `2026-11-22T14:34:00.123Z` as `2026-11-22 14:34:00`, without a line break. Use this for text that may
/// contain user input, where backticks have no special meaning.
pub(super) fn with_times(text: &str) -> Html {
    replace_times(text, time)
}

/// As [`with_times`], but shows only the days.
pub(super) fn with_days(text: &str) -> Html {
    replace_times(text, day)
}

fn replace_times(text: &str, show: fn(Timestamp) -> Html) -> Html {
    html! {
        @for (at, word) in text.split(' ').enumerate() {
            @if at > 0 { " " }
            @if let Some((stamp, rest)) = split_time(word) { (show(stamp)) (rest) } @else { (word) }
        }
    }
}

/// Splits a word into a leading RFC 3339 time and the characters after it.
fn split_time(word: &str) -> Option<(Timestamp, &str)> {
    let (exact, rest) = word.split_at(word.find('Z').filter(|end| *end >= 19)? + 1);
    let DayOrMoment::Moment(stamp) = calendar::read(exact)? else { return None };
    Some((stamp, rest))
}

/// As `prose`, formatted as a complete sentence.
pub(super) fn sentence(text: &str) -> Html {
    let end = if text.ends_with(['.', '!', '?']) { "" } else { "." };
    html! { (prose(&capitalized(text))) (end) }
}

/// The day of a time, with the exact time as a tooltip; `never` for zero.
pub(super) fn day(stamp: Timestamp) -> Html {
    let exact = to_the_second(stamp);
    html! { @if stamp == Timestamp::ZERO { "never" } @else { time datetime=(stamp) title={ (exact) " " (zone()) } { (exact.get(..10).unwrap_or(&exact)) } } }
}

/// A table of a list. A header may end with the classes of its column: `Flags.number.minor`.
pub(super) fn table(heads: &[&str], rows: impl Iterator<Item = Html>) -> Html {
    let heads = heads.iter().map(|head| match head.split_once('.') {
        Some((name, classes)) => html! { th class=(classes.replace('.', " ")) { (name) } },
        None => html! { th { (head) } },
    });
    html! { div.wide { table.list { thead { tr { @for head in heads { (head) } } } tbody { @for row in rows { (row) } } } } }
}

/// Whether the device carried out a command.
pub(super) fn settlement(order: &OperationView) -> Html {
    html! { @match order.settled { Some(settled) => span.state { (settled.settlement) }, None => span.state.suspect { "pending" } } }
}

/// A path with a query, whose values are encoded here.
pub(crate) fn address<'a>(path: &str, query: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    format!("{path}?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_times_are_easy_to_read() {
        assert_eq!([0_u64, 999, 1_000, 1_234_567].map(thousands), ["0", "999", "1,000", "1,234,567"]);
        let short = [0, 999, 1_000, 12_500, 2_000_000].map(short_number);
        assert_eq!(short, ["0", "999", "1k", "12.5k", "2M"]);
        let at = Timestamp::from_millis;
        assert_eq!(ago(at(0), at(59_000)), "59 s ago");
        assert_eq!(ago(at(0), at(7_300_000)), "2 h ago");
        assert_eq!(time(Timestamp::ZERO).into_string(), "never");
        assert!(time(at(1_790_000_000_123)).into_string().contains(">2026-09-21 14:13:20<"));
    }

    #[test]
    fn a_headline_has_no_long_ids_and_leaves_names_as_they_are() {
        let device = DeviceId::from_bytes([1; 16]);
        let tried = format!("{device} tried 13 codes");
        assert_eq!(headline(&tried, Some("SN 7")), "SN 7 tried 13 codes");
        assert_eq!(headline(&tried, None).len(), "dev_12345678… tried 13 codes".len());
        assert_eq!(headline("codes were refused", None), "Codes were refused");
        assert_eq!(
            headline("home.garage-5 had 17 codes refused", None),
            "home.garage-5 had 17 codes refused"
        );
    }

    #[test]
    fn commands_in_a_sentence_are_highlighted_and_user_text_stays_plain() {
        let said = sentence("ask <b>him</b>, then `muster device list`").into_string();
        let at = Timestamp::from_millis(1_790_000_000_123);
        let heard = with_times(&format!("heard {at}, und größer als Zehn")).into_string();
        assert!(heard.ends_with(">2026-09-21 14:13:20</time>, und größer als Zehn"), "{heard}");
        assert!(
            sentence("`muster status --watch` shows it")
                .into_string()
                .starts_with("<code>muster status --watch</code>")
        );
        assert_eq!(said, "Ask &lt;b&gt;him&lt;/b&gt;, then <code>muster device list</code>.");
        let next = prose("`ban-source` for 1h").into_string();
        assert_eq!(next, "<strong>ban source</strong> for 1h");
    }
}
