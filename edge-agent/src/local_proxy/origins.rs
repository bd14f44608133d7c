//! The origins that may receive the token. Pure.

use crate::access::Site;
use hyper::http::uri::Authority;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use url::{Position, Url};

/// CDNs and object stores that give subdomains to their customers, but are missing from the Public Suffix List.
const SHARED_DOMAINS: [&str; 14] = [
    "aliyuncs.com",
    "amazonaws.com",
    "b-cdn.net",
    "backblazeb2.com",
    "cachefly.net",
    "cloudflarestorage.com",
    "cloudflarestream.com",
    "digitaloceanspaces.com",
    "gcdn.co",
    "googleapis.com",
    "kxcdn.com",
    "llnwd.net",
    "myqcloud.com",
    "wasabisys.com",
];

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

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The HTTPS origins that are one label below a domain, on one port.
#[derive(Clone, Debug)]
pub struct WildcardOrigin {
    /// With the port, unless that is 443.
    domain: String,
}

impl FromStr for WildcardOrigin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "expected a pattern such as https://*.cdn.example or https://*.cdn.example:8443";
        let Origin(origin) = text.parse().map_err(|_| EXPECTED)?;
        let domain = origin.strip_prefix("https://*.").ok_or(EXPECTED)?;
        let name = domain.split_once(':').map_or(domain, |(name, _port)| name);
        if !name.split('.').all(is_label) {
            return Err(EXPECTED);
        }
        if is_shared(name) {
            return Err(
                "other parties have hosts under this domain, and would receive the token; use a domain of your own, or list each host with --origin",
            );
        }
        Ok(WildcardOrigin { domain: domain.to_owned() })
    }
}

impl WildcardOrigin {
    pub(super) fn with_label(&self, label: &str) -> Option<String> {
        is_label(label).then(|| format!("https://{label}.{}", self.domain))
    }

    pub(super) fn label_of<'a>(&self, url: &'a Url) -> Option<&'a str> {
        let (label, domain) = origin_of(url).strip_prefix("https://")?.split_once('.')?;
        (domain == self.domain && is_label(label)).then_some(label)
    }
}

fn is_label(text: &str) -> bool {
    (1..64).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

pub fn origin_of(url: &Url) -> &str {
    &url[..Position::BeforePath]
}

/// `host` may have a port.
pub fn is_loopback(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().trim_matches(['[', ']']);
    name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

pub fn is_within(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Whether the hosts directly below `domain` are known to have different owners.
pub fn is_shared(domain: &str) -> bool {
    let host = format!("host.{domain}");
    public_suffix::DEFAULT_PROVIDER.public_suffix(&host).len() >= domain.len()
        || SHARED_DOMAINS.iter().any(|it| is_within(domain, it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_needs_https_one_label_and_a_domain_with_one_owner() {
        for host in ["*.cdn.example", "*.CDN.example:8443/", "*.tv.co.uk"] {
            assert!(format!("https://{host}").parse::<WildcardOrigin>().is_ok(), "{host}");
            assert!(format!("http://{host}").parse::<WildcardOrigin>().is_err(), "{host}");
        }
        for host in [
            "*",
            "*.com",
            "*.co.uk",
            "*.cloudfront.net",
            "*.cloudfront.net.",
            "*.akamaized.net",
            "*.azureedge.net",
            "*.global.ssl.fastly.net",
            "*.b-cdn.net",
            "*.s3.amazonaws.com",
            "*.*.cdn.example",
            "a*.cdn.example",
            "*.cdn.example:*",
            "*.cdn.example/a",
        ] {
            assert!(format!("https://{host}").parse::<WildcardOrigin>().is_err(), "{host}");
        }
    }
}
