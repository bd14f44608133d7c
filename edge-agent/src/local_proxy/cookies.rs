//! A player sees all origins as one host, so each cookie is confined to the local path of the origin that set it. The proxy
//! adds it to the requests for other origins in its domain (RFC 6265).

use super::cookie_prefixes;
use super::headers::{TOKEN_COOKIE, change_cookies, replace_cookies, text};
use super::origins::{is_shared, is_within};
use super::routes::Links;
use crate::platform::boot_clock::Instant;
use cookie::Cookie;
use hyper::header::{DATE, HeaderMap, HeaderValue, SET_COOKIE};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::time::{Duration, SystemTime};
use url::Url;

const COOKIES_MAX: usize = 256;
const COOKIE_BYTES_MAX: usize = 8 * 1024;

/// The oldest is first.
#[derive(Default)]
pub struct SharedCookies(Mutex<Vec<Shared>>);

struct Shared {
    name: String,
    value: String,
    domain: String,
    has_subdomains: bool,
    path: String,
    is_secure: bool,
    received: Instant,
    lifetime: Duration,
    /// Where the player sends the cookie itself.
    mount: String,
}

impl SharedCookies {
    pub fn add_to_request(&self, headers: &mut HeaderMap, links: &Links) {
        change_cookies(headers, cookie_prefixes::without_marker);
        let (cookies, mount) = (self.0.lock(), links.routes.mount_of(&links.base).unwrap_or_default().0);
        let mut matching = Vec::from_iter(cookies.iter().filter(|it| it.applies_to(&links.base)));
        // The player's cookies of these names are replaced, because another origin may have renewed them.
        let names = Vec::from_iter(matching.iter().filter(|it| it.mount != mount).map(|it| &it.name));
        matching.retain(|it| names.contains(&&it.name));
        matching.sort_unstable_by_key(|it| Reverse(it.path.len()));
        if !matching.is_empty() {
            replace_cookies(
                headers,
                &Vec::from_iter(matching.iter().map(|it| (it.name.as_str(), it.value.as_str()))),
            );
        }
    }

    pub fn take_from_response(&self, headers: &mut HeaderMap, links: &Links, is_browser: bool) {
        let lines = Vec::from_iter(headers.get_all(SET_COOKIE).iter().cloned());
        headers.remove(SET_COOKIE);
        for line in lines {
            let decoded = String::from_utf8_lossy(line.as_bytes());
            let cookie = Cookie::parse(&*decoded).ok();
            if cookie.as_ref().is_some_and(|it| it.name() == TOKEN_COOKIE)
                || !cookie_prefixes::is_allowed(&decoded, &links.base)
            {
                continue;
            }
            let directory = links.base.path().rsplit_once('/').map(|(directory, _)| directory);
            let path = [cookie.as_ref().and_then(Cookie::path), directory]
                .into_iter()
                .flatten()
                .find(|it| it.starts_with('/'))
                .unwrap_or("/");
            if let Some(new) = cookie
                .as_ref()
                .filter(|_| line.len() <= COOKIE_BYTES_MAX)
                .and_then(|it| Shared::new(it, path, headers, links))
            {
                self.insert(new);
            }
            if let Some(local) = links.cookie_path(path).and_then(|path| confine(&line, &path, is_browser)) {
                headers.append(SET_COOKIE, local);
            }
        }
    }

    fn insert(&self, new: Shared) {
        let mut cookies = self.0.lock();
        cookies.retain(|old| {
            old.is_current() && (&old.name, &old.domain, &old.path) != (&new.name, &new.domain, &new.path)
        });
        if cookies.len() == COOKIES_MAX {
            // An origin that sets a cookie for each segment displaces its own.
            let oldest = cookies
                .iter()
                .position(|old| !old.has_subdomains)
                .or_else(|| cookies.iter().position(|old| old.mount == new.mount));
            cookies.remove(oldest.unwrap_or(0));
        }
        cookies.push(new);
    }
}

impl Shared {
    fn new(cookie: &Cookie<'_>, path: &str, response: &HeaderMap, links: &Links) -> Option<Self> {
        let host = links.base.host_str()?;
        let domain = cookie.domain().unwrap_or(host).to_ascii_lowercase();
        let has_subdomains = cookie.domain().is_some()
            && links.base.domain().is_some_and(|host| is_within(host, &domain))
            && !is_shared(&domain);
        // The terminal's clock may be wrong.
        let now = text(response, DATE)
            .and_then(|date| httpdate::parse_http_date(date).ok())
            .unwrap_or_else(SystemTime::now);
        let lifetime = cookie.max_age().or_else(|| Some(cookie.expires_datetime()? - now));
        (has_subdomains || domain == host).then_some(Shared {
            name: cookie.name().to_owned(),
            value: cookie.value().to_owned(),
            domain,
            has_subdomains,
            path: path.to_owned(),
            is_secure: cookie.secure() == Some(true),
            received: Instant::now(),
            lifetime: lifetime.map_or(Duration::MAX, |it| it.try_into().unwrap_or_default()),
            mount: links.routes.mount_of(&links.base)?.0,
        })
    }

    fn is_current(&self) -> bool {
        self.received.elapsed() < self.lifetime
    }

    fn applies_to(&self, url: &Url) -> bool {
        self.is_current()
            && (url.scheme() == "https" || !self.is_secure)
            && url.host_str().is_some_and(|host| {
                host == self.domain || self.has_subdomains && is_within(host, &self.domain)
            })
            && url
                .path()
                .strip_prefix(&self.path)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || self.path.ends_with('/'))
    }
}

/// Keeps all other attributes as they are, including unknown ones.
fn confine(line: &HeaderValue, local_path: &str, is_browser: bool) -> Option<HeaderValue> {
    let mut parts = line.as_bytes().split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
    let path = format!("Path={local_path}");
    let pair = cookie_prefixes::for_player(parts.next()?, is_browser);
    let mut kept = vec![&pair[..], path.as_bytes()];
    for attribute in parts {
        match &attribute.split(|byte| *byte == b'=').next()?.trim_ascii().to_ascii_lowercase()[..] {
            b"domain" | b"path" => {}
            // Only browsers treat plain HTTP on loopback as secure.
            b"secure" if !is_browser => {}
            _ => kept.push(attribute),
        }
    }
    HeaderValue::from_bytes(&kept.join(&b"; "[..])).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_proxy::routes::tests::links;
    use hyper::header::COOKIE;

    #[test]
    fn a_cookie_reaches_other_origins_only_within_its_domain_path_and_lifetime() {
        for (attributes, to, expected) in [
            ("Domain=.TV.example; Path=/; Secure", "/S-1-e7/a", "a=new"),
            ("Domain=tv.example; Path=/; Expires=Tue, 02-Jan-2001 00:00:00 GMT", "/S-1-e7/a", "a=new"),
            ("Domain=tv.example; Path=/; Max-Age=0", "/S-1-e7/a", "a=own"),
            ("Domain=tv.example; Path=/a", "/S-1-e7/ab", "a=own"),
            ("Domain=tv.example; Path=/", "/S/a", "a=own"),
            ("Domain=tv.example; Path=/", "/S-1/a", "a=own"),
            ("Domain=cdn.example; Path=/", "/S-1/a", "a=own"),
            ("Domain=example; Path=/", "/S-1/a", "a=own"),
            ("Path=/", "/S-1-e7/a", "a=own"),
            ("Path=/", "/S-0/a", "a=new"),
        ] {
            let cookies = SharedCookies::default();
            let response =
                [(SET_COOKIE, &*format!("a=new; {attributes}")), (DATE, "Mon, 01 Jan 2001 00:00:00 GMT")];
            let mut response =
                HeaderMap::from_iter(response.map(|(name, value)| (name, value.parse().unwrap())));
            cookies.take_from_response(&mut response, &links("/S/a"), false);
            let mut request = HeaderMap::from_iter([(COOKIE, HeaderValue::from_static("a=own"))]);
            cookies.add_to_request(&mut request, &links(to));
            assert_eq!(request[COOKIE], expected, "{attributes} {to}");
        }
    }
}
