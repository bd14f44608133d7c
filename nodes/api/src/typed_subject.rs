//! The subject of an exemption or a search, as a person types it.

use projector::view::FlagSubject;
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypedSubject {
    Subject(FlagSubject),
    /// It stands for its /24 or /48 network.
    Address(IpAddr),
    /// A customer's reference.
    Customer(String),
}

impl std::str::FromStr for TypedSubject {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        FlagSubject::typed(text).map(TypedSubject::Subject).or_else(|why| {
            let (kind, name) = text.trim().split_once(char::is_whitespace).unwrap_or(("address", text));
            match kind.to_ascii_lowercase().as_str() {
                "customer" => Ok(TypedSubject::Customer(name.trim().to_owned())),
                "address" | "ip" => address(name.trim()).ok_or(why)?.map(TypedSubject::Address),
                _ => Err(why),
            }
        })
    }
}

/// Accepts a port, as in a server's log, and a prefix length.
fn address(text: &str) -> Option<Result<IpAddr, String>> {
    let (host, prefix) = text.split_once('/').unwrap_or((text, "128"));
    let address =
        host.parse().map(|it: SocketAddr| it.ip()).or_else(|_| host.trim_matches(['[', ']']).parse()).ok()?;
    let least = if address.is_ipv4() { 24 } else { 48 };
    Some(match prefix.parse::<u8>().ok()? >= least {
        true => Ok(address.to_canonical()),
        false => Err(format!(
            "{text} has several /{least} networks; name each of them, or the provider as `asn NUMBER`"
        )),
    })
}

impl std::fmt::Display for TypedSubject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            TypedSubject::Subject(subject) => subject.fmt(f),
            TypedSubject::Address(address) => {
                write!(f, "address {address}/{}", if address.is_ipv4() { 24 } else { 48 })
            }
            TypedSubject::Customer(name) => write!(f, "customer {name}"),
        }
    }
}
