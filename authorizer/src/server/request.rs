//! Finds the access token and the client's address in a request. Headers are read as bytes, because another cookie or
//! parameter may contain anything.

use crate::decision::{Refusal, Target};
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, COOKIE, HeaderName, HeaderValue, RANGE};
use ipnet::IpNet;
use percent_encoding::percent_decode;
use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};

const ORIGINAL_URI: [HeaderName; 2] =
    [HeaderName::from_static("x-original-uri"), HeaderName::from_static("x-forwarded-uri")];
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const TOKEN: HeaderName = HeaderName::from_static("muster-token");
const TOKEN_COOKIE: &[u8] = b"muster_token=";
const REQUIRE: HeaderName = HeaderName::from_static("muster-require");

/// Looks for a token in the `Muster-Token` and `Authorization` headers, the URL and the cookie, in that order. The service may
/// use the same places for its own credentials, so a token that `is_ours` takes precedence.
pub(super) fn access_token<'a>(
    headers: &'a HeaderMap,
    own_query: Option<&'a str>,
    is_ours: impl Fn(&str) -> bool,
) -> Option<Cow<'a, str>> {
    let in_header = headers.get(TOKEN).filter(|token| !token.is_empty()).map(|token| text(token.as_bytes()));
    let uris = ORIGINAL_URI.into_iter().filter_map(|name| headers.get(name));
    let queries = uris.filter_map(|uri| uri.as_bytes().splitn(2, |byte| *byte == b'?').nth(1));
    let in_url = values_of(b"access_token=", b'&', own_query.map(str::as_bytes).into_iter().chain(queries))
        .map(|token| percent_decode(token).decode_utf8_lossy());
    let cookies = headers.get_all(COOKIE).into_iter().map(HeaderValue::as_bytes);
    let in_cookie = values_of(TOKEN_COOKIE, b';', cookies).map(|token| {
        text(token.strip_prefix(b"\"").and_then(|token| token.strip_suffix(b"\"")).unwrap_or(token))
    });
    let mut tokens = in_header.into_iter().chain(bearer_token(headers)).chain(in_url).chain(in_cookie);
    let first = tokens.next()?;
    if is_ours(&first) { Some(first) } else { tokens.find(|token| is_ours(token)).or(Some(first)) }
}

/// What the request that a reverse proxy asks about is for. `query` is that of the check.
pub(super) fn target<'a>(headers: &'a HeaderMap, query: Option<&str>) -> Target<'a> {
    // A proxy that does not replace a client's header appends its own.
    let uris =
        ORIGINAL_URI.map(|name| headers.get_all(name).into_iter().next_back().map(HeaderValue::as_bytes));
    Target { uris, is_recheck: query == Some("recheck"), is_later_part: is_later_part(headers) }
}

pub(super) fn is_later_part(headers: &HeaderMap) -> bool {
    let start = || headers.get(RANGE)?.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?.0.parse().ok();
    start().is_some_and(|start: u64| start > 0)
}

/// The `Cookie` header for the service, which does not get the token.
pub(super) fn other_cookies(headers: &HeaderMap) -> Option<HeaderValue> {
    let cookies =
        headers.get_all(COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let others = Vec::from_iter(
        cookies.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty() && !it.starts_with(TOKEN_COOKIE)),
    );
    HeaderValue::from_bytes(&others.join(&b"; "[..])).ok().filter(|line| !line.is_empty())
}

/// The entitlements that the reverse proxy requires for a relayed request. If a proxy appends to a client's header instead of
/// replacing it, the client's value must not win.
pub(super) fn required_entitlements(headers: &HeaderMap) -> Result<Vec<String>, Refusal> {
    if headers.get_all(REQUIRE).iter().count() > 1 {
        return Err(Refusal::Malformed("the request has several Muster-Require headers"));
    }
    // nginx has made this check already. The relay needs its entitlement to close the stream when the plan changes.
    let inherited =
        headers.get("muster-check").and_then(|uri| uri.as_bytes().strip_prefix(b"/_muster/check/"));
    let names = headers.get(REQUIRE).map(|name| name.as_bytes()).into_iter().chain(inherited);
    Ok(names.map(|name| percent_decode(name).decode_utf8_lossy().into_owned()).collect())
}

pub(super) fn bearer_token(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.as_bytes().split_at_checked(7)?;
    let token = token.trim_ascii();
    (scheme.eq_ignore_ascii_case(b"bearer ") && !token.is_empty()).then(|| text(token))
}

/// `from_utf8` is several times faster than `from_utf8_lossy` on ASCII.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

fn values_of<'a>(
    name: &[u8],
    separator: u8,
    lists: impl Iterator<Item = &'a [u8]>,
) -> impl Iterator<Item = &'a [u8]> {
    let pairs = lists.flat_map(move |list| list.split(move |byte| *byte == separator));
    pairs.filter_map(move |pair| pair.trim_ascii().strip_prefix(name).filter(|value| !value.is_empty()))
}

/// The last address that is not a trusted proxy. Each proxy appends its peer to `X-Forwarded-For`, so only entries that
/// trusted proxies appended are reliable.
pub(super) fn client_address(headers: &HeaderMap, peer: IpAddr, trusted: &[IpNet]) -> IpAddr {
    let lines = headers.get_all(FORWARDED_FOR).into_iter().rev();
    let mut hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    let mut client = peer.to_canonical();
    while trusted.iter().any(|range| range.contains(&client))
        && let Some(before) = hops.next().and_then(parse_address)
    {
        client = before.to_canonical();
    }
    client
}

/// Some load balancers add the port, or brackets.
fn parse_address(hop: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(hop.trim_ascii()).ok()?;
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    bare.parse().ok().or_else(|| text.parse::<SocketAddr>().ok().map(|address| address.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let line = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).expect("a valid value"))
        };
        lines.iter().map(line).collect()
    }

    #[test]
    fn the_token_is_found_beside_other_credentials_cookies_and_parameters() {
        let cases: [(&[_], _); 14] = [
            (&[("authorization", "Bearer of-the-shop"), ("cookie", "muster_token=a.b.c")], Some("a.b.c")),
            (
                &[("x-original-uri", "/?access_token=of-the-shop"), ("cookie", "muster_token=a.b.c")],
                Some("a.b.c"),
            ),
            (&[("authorization", "Bearer a.b.old"), ("muster-token", "a.b.c")], Some("a.b.c")),
            (&[("authorization", "Bearer a.b.c"), ("cookie", "muster_token=a.b.old")], Some("a.b.c")),
            (&[("authorization", "Bearer junk"), ("muster-token", "")], Some("junk")),
            (&[("authorization", "bearer  a.b.c"), ("cookie", "muster_token=x")], Some("a.b.c")),
            (
                &[("authorization", "Basic a2lt"), ("cookie", "office=München; muster_token=\"a.b.c\"")],
                Some("a.b.c"),
            ),
            (&[("cookie", "a=b"), ("cookie", "muster_token=a.b.c")], Some("a.b.c")),
            (
                &[("x-original-uri", "/ü.ts?a=?&access_token=a%2Eb.c&z"), ("cookie", "muster_token=old")],
                Some("a.b.c"),
            ),
            (&[("x-forwarded-uri", "/?access_token=a.b.c")], Some("a.b.c")),
            (&[("x-original-uri", "/?access_token="), ("cookie", "muster_token=a.b.c")], Some("a.b.c")),
            (&[("x-original-uri", "/access_token=a.b.c?my_access_token=x")], None),
            (&[("cookie", "not_muster_token=a.b.c")], None),
            (&[("authorization", "Bearer ")], None),
        ];
        for (lines, expected) in cases {
            assert_eq!(
                access_token(&headers(lines), None, |token| token.starts_with("a.")).as_deref(),
                expected,
                "{lines:?}"
            );
        }
    }

    #[test]
    fn only_trusted_proxies_can_name_the_client() {
        let trusted = ["127.0.0.1/32", "10.0.0.0/8"].map(|range| range.parse().expect("a range"));
        let cases: [(_, &[_], _); 7] = [
            ("192.0.2.1", &["198.51.100.1"], "192.0.2.1"),
            ("127.0.0.1", &["203.0.113.9, 198.51.100.1"], "198.51.100.1"),
            ("::ffff:127.0.0.1", &["203.0.113.9", "198.51.100.1:4711,10.1.1.1"], "198.51.100.1"),
            ("127.0.0.1", &["[2001:db8::1]:443"], "2001:db8::1"),
            ("127.0.0.1", &["198.51.100.1, unknown"], "127.0.0.1"),
            ("127.0.0.1", &["10.1.1.1"], "10.1.1.1"),
            ("127.0.0.1", &[], "127.0.0.1"),
        ];
        for (peer, lines, expected) in cases {
            let lines: Vec<_> = lines.iter().map(|line| ("x-forwarded-for", *line)).collect();
            let client = client_address(&headers(&lines), peer.parse().expect("an address"), &trusted);
            assert_eq!(client.to_string(), expected, "{peer} {lines:?}");
        }
    }
}
