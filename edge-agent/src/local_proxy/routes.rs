//! Translates between local URLs and those of the configured origins. Pure.
//!
//! `/SECRET/…` is the site's URL, which may have a path. `/SECRET-0/…` is the root of the site's origin, and
//! `/SECRET-N/…` is the root of the Nth other origin.

use crate::access::Site;
use std::str::FromStr;
use subtle::ConstantTimeEq;
use url::{Position, Url};

/// A scheme, a host and a port.
#[derive(Clone, Debug)]
pub struct Origin(String);

impl FromStr for Origin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let url = Url::parse(text).ok().filter(|url| url.path() == "/" && text.parse::<Site>().is_ok());
        let url = url.ok_or("expected an origin such as https://cdn.example, without a login or a path")?;
        Ok(Origin(origin_of(&url).to_owned()))
    }
}

pub fn origin_of(url: &Url) -> &str {
    &url[..Position::BeforePath]
}

pub struct Routes {
    secret: String,
    /// Pairs of what follows the secret in the first path segment, and the URL that the segment stands for.
    mounts: Vec<(String, String)>,
}

impl Routes {
    pub fn new(site: &Site, origins: &[Origin], secret: &str) -> Result<Self, url::ParseError> {
        let site = Url::parse(&site.to_string())?;
        let roots = [origin_of(&site)].into_iter().chain(origins.iter().map(|origin| origin.0.as_str()));
        let mut mounts = vec![(String::new(), site.as_str().trim_end_matches('/').to_owned())];
        mounts.extend(roots.enumerate().map(|(number, root)| (format!("-{number}"), root.to_owned())));
        Ok(Routes { secret: secret.to_owned(), mounts })
    }

    /// The URL that a local path stands for, or `None` without the secret.
    pub fn resolve(&self, path: &str) -> Option<Url> {
        let (secret, rest) = path.strip_prefix('/')?.split_at_checked(self.secret.len())?;
        if !bool::from(secret.as_bytes().ct_eq(self.secret.as_bytes())) {
            return None;
        }
        let (name, rest) = rest.split_once('/').unwrap_or((rest, ""));
        let (_, base) = self.mounts.iter().find(|(mount, _)| mount == name)?;
        Url::parse(&format!("{base}/{rest}")).ok()
    }

    fn local_path(&self, url: &Url) -> Option<String> {
        self.mounts.iter().find_map(|(name, base)| {
            let rest = url.as_str().strip_prefix(base).filter(|rest| rest.starts_with('/'))?;
            Some(format!("/{}{name}{rest}", self.secret))
        })
    }
}

/// Translates the URLs in one response.
pub struct Links<'a> {
    pub routes: &'a Routes,
    /// The URL of the response, without its query.
    pub base: Url,
    /// The host and port under which the player reached the proxy.
    pub host: String,
}

impl Links<'_> {
    /// Returns `None` if `reference` works unchanged.
    pub fn rewrite(&self, reference: &str) -> Option<String> {
        // The query may be signed, so it is not normalized.
        let (path, query) = reference.split_at(reference.find(['?', '#']).unwrap_or(reference.len()));
        if !path.starts_with('/') && !path.contains(':') && !path.contains("..") {
            return None;
        }
        let Some(mut local) = self.routes.local_path(&self.base.join(path).ok()?) else {
            return path.starts_with("//").then(|| format!("{}:{reference}", self.base.scheme()));
        };
        // The player substitutes HLS variables, and the placeholders of catch-up URLs.
        if path.contains('{') {
            local = local.replace("%7B", "{").replace("%7D", "}");
        }
        Some(format!("http://{}{local}{query}", self.host))
    }

    /// The local form of a cookie's `Path`.
    pub fn cookie_path(&self, path: &str) -> Option<String> {
        let url = format!("{}{}", origin_of(&self.base), path.starts_with('/').then_some(path)?);
        let site = format!("{}/", self.routes.mounts[0].1);
        let covers_site = site.starts_with(&format!("{}/", url.trim_end_matches('/')));
        let url = if covers_site && self.base.as_str().starts_with(&site) { site } else { url };
        self.routes.local_path(&Url::parse(&url).ok()?)
    }

    pub fn contains_secret(&self, text: &[u8]) -> bool {
        String::from_utf8_lossy(text).contains(&self.routes.secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes() -> Routes {
        let origins = ["https://CDN.example:443/".parse().unwrap()];
        Routes::new(&"https://tv.example/app".parse().unwrap(), &origins, "S").unwrap()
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
            ("/T/a", None),
            ("/", None),
        ] {
            assert_eq!(routes().resolve(path).as_ref().map(Url::as_str), expected, "{path}");
        }
    }

    #[test]
    fn only_links_to_configured_origins_lead_to_the_proxy() {
        let routes = routes();
        let links =
            Links { base: routes.resolve("/S/film/a.m3u8").unwrap(), routes: &routes, host: "h".into() };
        for (reference, expected) in [
            ("1.ts?from=http://a/", None),
            ("/app/{$name}.ts?sig='x'", Some("http://h/S/{$name}.ts?sig='x'")),
            ("/apple.ts", Some("http://h/S-0/apple.ts")),
            ("../../../../1.ts", Some("http://h/S-0/1.ts")),
            ("HTTPS://TV.example:443/app/1.ts", Some("http://h/S/1.ts")),
            ("//cdn.example/1.ts", Some("http://h/S-1/1.ts")),
            ("//ads.example/1.ts", Some("https://ads.example/1.ts")),
            ("http://cdn.example/1.ts", None),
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
