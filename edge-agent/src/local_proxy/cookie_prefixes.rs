//! Cookie names that promise attributes (RFC 6265bis, "Cookie Name Prefixes"). The proxy changes those attributes, so a
//! player would reject the cookie. The proxy therefore checks them itself, and hides the prefix behind a marker. Pure.

use super::origins::is_loopback;
use cookie::Cookie;
use url::Url;

const MARKER: &[u8] = b"muster-";

fn starts_with(pair: &[u8], prefix: &str) -> bool {
    pair.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
}

fn has_prefix(pair: &[u8]) -> bool {
    ["__Host-", "__Secure-", "__Http-"].iter().any(|prefix| starts_with(pair, prefix))
}

/// Whether `url` may send this `Set-Cookie` line.
pub fn is_allowed(line: &str, url: &Url) -> bool {
    // A player returns a cookie without a name as its value alone.
    let pair = line.trim_start_matches([' ', '\t', '=']).as_bytes();
    if !has_prefix(pair) {
        return without_marker(pair).is_none();
    }
    let Ok(cookie) = Cookie::parse(line) else { return false };
    let needs_http_only = starts_with(pair, "__Http-") || starts_with(pair, "__Host-Http-");
    cookie.secure() == Some(true)
        && (url.scheme() == "https" || is_loopback(url.authority()))
        && (!starts_with(pair, "__Host-") || cookie.domain().is_none() && cookie.path() == Some("/"))
        && (!needs_http_only || cookie.http_only() == Some(true))
}

/// For a browser, only `Path` and `Domain` change, so its scripts find the other cookies under their real names.
pub fn for_player(pair: &[u8], is_browser: bool) -> Vec<u8> {
    let needs_marker = if is_browser { starts_with(pair, "__Host-") } else { has_prefix(pair) };
    if needs_marker { [MARKER, pair].concat() } else { pair.to_vec() }
}

pub fn without_marker(pair: &[u8]) -> Option<&[u8]> {
    pair.strip_prefix(MARKER).filter(|rest| has_prefix(rest))
}
