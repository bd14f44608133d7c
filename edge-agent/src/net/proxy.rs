//! HTTP proxy support, for networks that allow no direct connections.

use super::NoProxy;
use data_encoding::BASE64;
use events::text::is_blank;
use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use serde::Deserialize;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zeroize::Zeroizing;

/// The maximum size of the response to `CONNECT`.
const HEAD_BYTES_MAX: usize = 8192;
/// This error does not quote the input, which may contain a password.
const EXPECTED: &str =
    "expected a proxy such as http://proxy.example.net:3128 or http://user:password@10.0.0.1:8080";

#[derive(Clone, Deserialize)]
#[serde(try_from = "Zeroizing<String>")]
pub struct Proxy {
    pub(super) host: String,
    pub(super) port: u16,
    /// The value of `Proxy-Authorization`.
    pub(crate) login: Option<Zeroizing<String>>,
    /// The proxy URL including its credentials, for a hook that downloads the artifact itself.
    pub(crate) url: Zeroizing<String>,
    pub(crate) no_proxy: Option<NoProxy>,
}

/// Where the proxy is configured.
#[derive(Clone, Debug)]
pub enum ProxySetting {
    Fixed(Proxy),
    /// The terminal's network settings write this file, so it is read for each request.
    File(PathBuf),
    /// `None` stands for the agent's proxy, in a command that asks the agent for it.
    Except(Option<Box<ProxySetting>>, NoProxy),
}

impl ProxySetting {
    /// Combines the settings `proxy`, `proxy_file` and `no_proxy`.
    pub(crate) fn of(proxy: Option<&Proxy>, file: Option<&Path>, no_proxy: Option<&NoProxy>) -> Option<Self> {
        let setting =
            proxy.cloned().map(ProxySetting::Fixed).or_else(|| Some(ProxySetting::File(file?.to_owned())));
        match no_proxy {
            Some(hosts) => Some(ProxySetting::Except(setting.map(Box::new), hosts.clone())),
            None => setting,
        }
    }

    /// The current proxy, unless `host` bypasses it.
    pub(super) fn for_host(&self, host: &str) -> Result<Option<Proxy>, String> {
        Ok(self.current()?.filter(|proxy| proxy.no_proxy.as_ref().is_none_or(|hosts| !hosts.contains(host))))
    }

    /// The current proxy.
    pub(crate) fn current(&self) -> Result<Option<Proxy>, String> {
        match self {
            ProxySetting::Fixed(proxy) => Ok(Some(proxy.clone())),
            ProxySetting::File(file) => read(file).map_err(|why| format!("`{}`: {why}", file.display())),
            ProxySetting::Except(None, _) => Ok(None),
            ProxySetting::Except(Some(setting), hosts) => {
                Ok(setting.current()?.map(|proxy| Proxy { no_proxy: Some(hosts.clone()), ..proxy }))
            }
        }
    }
}

/// None if the file is missing or empty.
fn read(file: &Path) -> Result<Option<Proxy>, String> {
    match fileio::text_file::read_text(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
        Ok(text) if text.chars().all(is_blank) => Ok(None),
        Ok(text) => Ok(Some(Proxy::try_from(text)?)),
    }
}

impl TryFrom<Zeroizing<String>> for Proxy {
    type Error = &'static str;

    /// As for curl, `http://` may be left out, and a password may have `%40` for `@`.
    fn try_from(text: Zeroizing<String>) -> Result<Self, Self::Error> {
        let text = text.trim_matches(is_blank);
        let rest = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
            Some(_) => return Err(EXPECTED),
            None => text,
        };
        if rest.contains(char::is_control) {
            return Err(EXPECTED);
        }
        let (login, address) = rest.rsplit_once('@').map_or((None, rest), |(login, to)| (Some(login), to));
        let uri: Uri = format!("http://{address}").parse().map_err(|_| EXPECTED)?;
        // The port is required, because programs disagree on the default.
        let (Some(host), Some(port @ 1..), "/") = (uri.host(), uri.port_u16(), uri.path()) else {
            return Err(EXPECTED);
        };
        let host = Some(host.trim_matches(['[', ']'])).filter(|host| !host.is_empty()).ok_or(EXPECTED)?;
        Ok(Proxy {
            host: host.to_owned(),
            port,
            login: login.map(basic),
            no_proxy: None,
            url: login
                .map_or_else(
                    || format!("http://{address}"),
                    |login| format!("http://{}@{address}", *escaped(login)),
                )
                .into(),
        })
    }
}

/// Percent-encodes the credentials for a URL. Existing escapes keep their meaning.
fn escaped(login: &str) -> Zeroizing<String> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    let mut text = Zeroizing::new(String::with_capacity(3 * login.len()));
    for (separator, part) in ["", ":"].into_iter().zip(login.splitn(2, ':')) {
        text.push_str(separator);
        text.extend(percent_encode(&decoded(part), RESERVED));
    }
    text
}

/// It has room for a colon, because a vector that grows leaves a copy in memory.
fn decoded(text: &str) -> Zeroizing<Vec<u8>> {
    let mut plain = Zeroizing::new(Vec::with_capacity(text.len() + 1));
    plain.extend(percent_decode_str(text));
    plain
}

fn basic(login: &str) -> Zeroizing<String> {
    let mut plain = decoded(login);
    if !login.contains(':') {
        plain.push(b':');
    }
    let mut header = Zeroizing::new(String::with_capacity(6 + BASE64.encode_len(plain.len())));
    header.push_str("Basic ");
    BASE64.encode_append(&plain, &mut header);
    header
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl Proxy {
    /// Asks the proxy at the other end of `stream` for a tunnel to `target`, which is `host:port`.
    pub(super) async fn tunnel(&self, stream: &mut TcpStream, target: &str, agent: &str) -> io::Result<()> {
        let head = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: {agent}\r\n");
        let login = self.login.as_ref().map_or([""; 3], |login| ["Proxy-Authorization: ", login, "\r\n"]);
        let request = Zeroizing::new([&head, login[0], login[1], login[2], "\r\n"].concat());
        stream.write_all(request.as_bytes()).await?;
        // Read one byte at a time, because the bytes after the response headers belong to TLS.
        let mut answer = Vec::new();
        while !answer.ends_with(b"\n\r\n") && !answer.ends_with(b"\n\n") && answer.len() < HEAD_BYTES_MAX {
            answer.push(stream.read_u8().await?);
        }
        let answer = String::from_utf8_lossy(&answer);
        let status =
            answer.strip_prefix("HTTP/1.").and_then(|rest| rest.split_whitespace().nth(1)?.parse().ok());
        match status {
            Some(200..=299_u16) if answer.len() < HEAD_BYTES_MAX => Ok(()),
            Some(status) => Err(io::Error::other(refusal(status))),
            None => Err(io::Error::other("it is not an HTTP proxy")),
        }
    }
}

pub(crate) fn refusal(status: u16) -> String {
    let advice = match status {
        401 | 407 => ": it wants another login",
        403 => ": it does not allow this client, host or port",
        _ => "",
    };
    format!("it answered {status}{advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Proxy, &'static str> {
        Zeroizing::new(text.to_owned()).try_into()
    }

    #[test]
    fn a_proxy_is_parsed_in_common_notations_and_shown_without_its_credentials() {
        for (text, shown, login) in [
            ("http://proxy.example.net:3128", "proxy.example.net:3128", None),
            (" HTTP://10.0.0.1:8080/\r\n", "10.0.0.1:8080", None),
            ("[fd00::1]:80", "fd00::1:80", None),
            ("http://shop:p%40ss%@proxy:3128", "proxy:3128", Some("shop:p@ss%")),
            ("shop:p@ss/#@proxy:3128", "proxy:3128", Some("shop:p@ss/#")),
            ("shop@proxy:3128", "proxy:3128", Some("shop:")),
        ] {
            let proxy = parse(text).unwrap();
            assert_eq!(format!("{proxy:?}"), shown);
            let login = login.map(|login| format!("Basic {}", BASE64.encode(login.as_bytes())));
            assert_eq!(proxy.login.as_deref(), login.as_ref(), "{text}");
        }
        for wrong in
            ["", "proxy", "socks5://proxy:1080", "http://proxy:3128/a.pac", ":3128", "a:1\nb@c:2", "a:0"]
        {
            assert_eq!(parse(wrong).unwrap_err(), EXPECTED, "{wrong}");
        }
    }

    #[test]
    fn a_hook_gets_the_credentials_percent_encoded() {
        let proxy =
            Proxy::try_from(Zeroizing::new("shop\\kim:pa#s:s@%40%/@10.0.0.1:8080".to_owned())).unwrap();
        assert_eq!(*proxy.url, "http://shop%5Ckim:pa%23s%3As%40%40%25%2F@10.0.0.1:8080");
        assert_eq!(Proxy::try_from(proxy.url.clone()).unwrap().login, proxy.login);
    }
}
