//! The URL of a protected site.

use hyper::Uri;
use std::fmt;
use std::str::FromStr;

/// A base URL without a trailing slash. The authorizer's routes are below `/muster/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site(String);

impl Site {
    pub(crate) fn route(&self, name: &str) -> String {
        format!("{}/muster/{name}", self.0)
    }
}

impl FromStr for Site {
    type Err = &'static str;

    /// Accepts a trailing `/` or `/muster`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "expected a URL such as https://tv.example, without a login, query or fragment";
        let uri: Uri = text.parse().map_err(|_| EXPECTED)?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(EXPECTED);
        };
        let has_invalid_port = authority.as_str() != authority.host() && authority.port().is_none();
        if text.contains(['@', '?', '#']) || authority.host().is_empty() || has_invalid_port {
            return Err(EXPECTED);
        }
        let path = uri.path().trim_end_matches('/');
        let path = path.strip_suffix("/muster").unwrap_or(path);
        Ok(Site(format!("{scheme}://{}{path}", authority.as_str().to_ascii_lowercase())))
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
