//! The hosts that bypass the HTTP proxy. Pure.

use events::text::is_blank;
use hyper::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::str::FromStr;

/// A list in the format of the `no_proxy` environment variable.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct NoProxy(String);

impl NoProxy {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn contains(&self, host: &str) -> bool {
        let url = if host.contains(':') { format!("http://[{host}]") } else { format!("http://{host}") };
        let matcher = Matcher::builder().all("http://proxy").no(self.as_str()).build_lossy();
        self.0.split(',').any(|entry| entry == "*")
            || url.parse().is_ok_and(|uri: Uri| matcher.intercept(&uri).is_none())
    }
}

impl FromStr for NoProxy {
    type Err = String;

    /// Refuses entries that would silently match nothing.
    fn from_str(text: &str) -> Result<Self, String> {
        let entries = text.split(|it| it == ',' || it == ';' || is_blank(it)).filter(|it| !it.is_empty());
        let entries = Vec::from_iter(entries.map(|it| it.trim_start_matches("*.").trim_matches(['[', ']'])));
        match entries.iter().find(|it| !is_valid(it)) {
            Some(entry) => Err(format!(
                "expected a domain, an address or a network such as 10.0.0.0/8, without a port, got `{entry}`"
            )),
            None => Ok(NoProxy(entries.join(","))),
        }
    }
}

impl TryFrom<String> for NoProxy {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

fn is_valid(entry: &str) -> bool {
    let (address, prefix) = entry.split_once('/').unwrap_or((entry, "0"));
    match (address.parse::<IpAddr>(), prefix.parse::<u8>()) {
        (Ok(IpAddr::V4(_)), Ok(..=32)) | (Ok(IpAddr::V6(_)), Ok(..=128)) => true,
        _ => entry == "*" || entry.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_notations_match_and_others_are_refused() {
        let list: NoProxy = " TV.lan, *.shop.example;10.0.0.0/8 [fd00::1],".parse().unwrap();
        assert!(
            ["tv.lan", "a.tv.lan", "a.shop.example", "10.1.2.3", "fd00::1"]
                .iter()
                .all(|it| list.contains(it))
        );
        assert!(!["iptv.lan", "tv.lan.example", "11.0.0.1"].iter().any(|it| list.contains(it)));
        assert!("*".parse::<NoProxy>().unwrap().contains("10.0.0.1"));
        assert!(
            ["tv.lan:80", "http://tv.lan", "10.*", "10.0.0.0/33"]
                .iter()
                .all(|it| it.parse::<NoProxy>().is_err())
        );
    }
}
