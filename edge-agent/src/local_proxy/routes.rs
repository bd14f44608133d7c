//! Translates between local URLs and those of the configured origins. Pure.
//!
//! `/SECRET/…` is the site's URL, which may have a path. `/SECRET-0/…` is the root of the site's origin, and
//! `/SECRET-N/…` is the root of the Nth other origin. `/SECRET-N-LABEL/…` is that of a host that matches the Nth wildcard.

use super::origins::{Origin, WildcardOrigin, origin_of};
use crate::access::Site;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use std::sync::Arc;
use subtle::ConstantTimeEq;
use url::{Position, Url};

pub struct Routes {
    secret: String,
    /// Pairs of what follows the secret in the first path segment, and the URL that the segment stands for.
    mounts: Vec<(String, String)>,
    /// Each with the text between the secret and its label.
    wildcards: Vec<(String, WildcardOrigin)>,
}

impl Routes {
    pub fn new(
        site: &Site,
        origins: &[Origin],
        wildcards: &[WildcardOrigin],
        secret: &str,
    ) -> Result<Self, url::ParseError> {
        let site = Url::parse(&site.to_string())?;
        let roots = [origin_of(&site).to_owned()].into_iter().chain(origins.iter().map(Origin::to_string));
        let mut mounts = vec![(String::new(), site.as_str().trim_end_matches('/').to_owned())];
        mounts.extend(roots.enumerate().map(|(number, root)| (format!("-{number}"), root)));
        let wildcards = wildcards
            .iter()
            .zip(1..)
            .map(|(wildcard, number)| (format!("-{number}-"), wildcard.clone()))
            .collect();
        Ok(Routes { secret: secret.to_owned(), mounts, wildcards })
    }

    /// The URL that a local path stands for, or `None` without the secret.
    pub fn resolve(&self, path: &str) -> Option<Url> {
        let (secret, rest) = path.strip_prefix('/')?.split_at_checked(self.secret.len())?;
        if !bool::from(secret.as_bytes().ct_eq(self.secret.as_bytes())) {
            return None;
        }
        let (name, rest) = rest.split_once('/').unwrap_or((rest, ""));
        let base = match self.mounts.iter().find(|(mount, _)| mount == name) {
            Some((_, base)) => base,
            None => &self
                .wildcards
                .iter()
                .find_map(|(prefix, wildcard)| wildcard.with_label(name.strip_prefix(prefix)?))?,
        };
        Url::parse(&format!("{base}/{rest}")).ok()
    }

    pub fn is_site(&self, url: &Url) -> bool {
        origin_of(url) == self.mounts[1].1
    }

    /// What follows the secret in the first segment of the URL's local path, and the rest of that path.
    pub fn mount_of<'a>(&self, url: &'a Url) -> Option<(String, &'a str)> {
        let fixed = self.mounts.iter().find_map(|(name, base)| {
            let rest = url.as_str().strip_prefix(base).filter(|rest| rest.starts_with('/'))?;
            Some((name.clone(), rest))
        });
        fixed.or_else(|| {
            self.wildcards.iter().find_map(|(prefix, wildcard)| {
                Some(([prefix, wildcard.label_of(url)?].concat(), &url[Position::BeforePath..]))
            })
        })
    }

    fn local_path(&self, url: &Url) -> Option<String> {
        self.mount_of(url).map(|(name, rest)| format!("/{}{name}{rest}", self.secret))
    }

    /// The URL that the proxy requests for a link. It has no login, and uses HTTPS unless its plain origin is configured.
    pub fn target(&self, mut link: Url) -> Option<Url> {
        link.set_password(None).and_then(|()| link.set_username("")).ok()?;
        if link.scheme() == "http" && self.mount_of(&link).is_none() {
            link.set_scheme("https").ok()?;
        }
        Some(link)
    }
}

/// Translates the URLs in one response.
#[derive(Clone)]
pub struct Links {
    pub routes: Arc<Routes>,
    /// The URL of the response, without its query.
    pub base: Url,
    /// The host and port under which the player reached the proxy.
    pub host: String,
}

impl Links {
    /// Returns `None` if `reference` works unchanged.
    pub fn rewrite(&self, reference: &str) -> Option<String> {
        self.rewrite_at(&self.base, reference)
    }

    /// Like [`Links::rewrite`], for a reference that is relative to `base`.
    pub fn rewrite_at(&self, base: &Url, reference: &str) -> Option<String> {
        // The query may be signed, so it is not normalized. Kodi's options follow a `|`.
        let (path, query) = reference.split_at(reference.find(['?', '#', '|']).unwrap_or(reference.len()));
        if !path.starts_with('/') && !path.contains(':') && !self.may_leave_mount(base, path) {
            return None;
        }
        let link = base.join(path).ok()?;
        let login = link[Position::BeforeUsername..Position::BeforeHost].to_owned();
        let Some(mut local) = self.routes.local_path(&self.routes.target(link)?) else {
            return (path.starts_with("//") && base.scheme() != "http")
                .then(|| format!("{}:{reference}", base.scheme()));
        };
        // The player substitutes HLS variables, and the placeholders of catch-up URLs.
        if path.contains('{') {
            local = local.replace("%7B", "{").replace("%7D", "}");
        }
        Some(format!("http://{login}{}{local}{query}", self.host))
    }

    fn may_leave_mount(&self, base: &Url, relative: &str) -> bool {
        let up = relative.split('/').filter(|segment| *segment == "..").count();
        up > 0 && self.routes.mount_of(base).is_none_or(|(_, rest)| up >= rest.matches('/').count())
    }

    /// The local form of a cookie's `Path`.
    pub fn cookie_path(&self, path: &str) -> Option<String> {
        let url = format!("{}{path}", origin_of(&self.base));
        let site = format!("{}/", self.routes.mounts[0].1);
        let covers_site = site.starts_with(&format!("{}/", url.trim_end_matches('/')));
        let url = if covers_site && self.base.as_str().starts_with(&site) { site } else { url };
        self.routes.local_path(&Url::parse(&url).ok()?)
    }

    pub fn contains_secret(&self, text: &[u8]) -> bool {
        String::from_utf8_lossy(text).contains(&self.routes.secret)
    }
}

pub fn is_absolute(text: &[u8]) -> bool {
    text.trim_ascii_start().get(..4).is_some_and(|start| start.eq_ignore_ascii_case(b"http"))
}

/// Older channel lists are not UTF-8. Percent-encoding gives the site the same bytes.
pub fn url_text(url: &[u8]) -> String {
    let mut text = String::new();
    for chunk in url.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(percent_encode(chunk.invalid(), NON_ALPHANUMERIC));
    }
    text
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// For a response at this local path.
    pub fn links(path: &str) -> Links {
        let (origins, wildcards) =
            (["https://CDN.example:443/".parse().unwrap()], ["https://*.edges.tv.example".parse().unwrap()]);
        let routes =
            Routes::new(&"https://tv.example/app".parse().unwrap(), &origins, &wildcards, "S").unwrap();
        Links { base: routes.resolve(path).unwrap(), routes: routes.into(), host: "h".into() }
    }

    #[test]
    fn a_local_path_never_leaves_the_configured_origins() {
        for (path, expected) in [
            ("/S", Some("https://tv.example/app/")),
            ("/S/a%2Fb", Some("https://tv.example/app/a%2Fb")),
            ("/S/../%2e%2e/../a", Some("https://tv.example/a")),
            ("/S-1//other.example/", Some("https://cdn.example//other.example/")),
            ("/S-1@other.example/", None),
            ("/S-2/a", None),
            ("/S-1-e7/a", Some("https://e7.edges.tv.example/a")),
            ("/S-1-a.b/", None),
            ("/S-1-other\\/", None),
            ("/S-1-/", None),
            ("/T/a", None),
            ("/", None),
        ] {
            assert_eq!(links("/S").routes.resolve(path).as_ref().map(Url::as_str), expected, "{path}");
        }
    }

    #[test]
    fn only_links_to_configured_origins_lead_to_the_proxy() {
        let links = links("/S/film/a.m3u8");
        for (reference, expected) in [
            ("1.ts?from=http://a/", None),
            ("/app/{$name}.ts?sig='x'", Some("http://h/S/{$name}.ts?sig='x'")),
            ("/apple.ts", Some("http://h/S-0/apple.ts")),
            ("../../../../1.ts", Some("http://h/S-0/1.ts")),
            ("HTTPS://TV.example:443/app/1.ts", Some("http://h/S/1.ts")),
            ("//cdn.example/1.ts", Some("http://h/S-1/1.ts")),
            ("//ads.example/1.ts", Some("https://ads.example/1.ts")),
            ("http://cdn.example/1.ts", Some("http://h/S-1/1.ts")),
            ("http://cdn.example:8080/1.ts", None),
            (
                "https://u:p%40@cdn.example/1.ts|User-Agent=a b",
                Some("http://u:p%40@h/S-1/1.ts|User-Agent=a b"),
            ),
            ("../1.ts", None),
            ("../../1.ts", Some("http://h/S-0/1.ts")),
            ("https://E7.edges.tv.example/1.ts", Some("http://h/S-1-e7/1.ts")),
            ("https://a.e7.edges.tv.example/", None),
            ("https://e7.edges.tv.example:8443/", None),
            ("https://edges.tv.example/", None),
            ("https://cdn.example.net/1.ts", None),
            ("https://cdn.example@ads.example/1.ts", None),
            ("skd://key", None),
        ] {
            assert_eq!(links.rewrite(reference).as_deref(), expected, "{reference}");
        }
        for (path, expected) in [("/", "/S/"), ("/app", "/S/"), ("/app/film", "/S/film"), ("/ap", "/S-0/ap")]
        {
            assert_eq!(links.cookie_path(path).unwrap(), expected);
        }
    }
}
