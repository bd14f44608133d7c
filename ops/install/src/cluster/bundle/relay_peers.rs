//! Gives authorizers each other's addresses, because a stream's session can be renewed at any of them.

use super::Bundle;
use super::services::{AUTHORIZER_FILE, AUTHORIZER_PORT, AUTHORIZERS_FOLDER, any_address};
use anyhow::Result;
use nodes_api::Base64;
use nodes_client::exit::usage;
use nodes_client::files::{load_toml, read_text};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use toml_edit::{Array, DocumentMut, value};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Settings {
    audience: Option<String>,
    listen: Option<SocketAddr>,
    relay: Relay,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Relay {
    upstream: Option<String>,
    routes: toml::Table,
    peers: BTreeSet<String>,
}

impl Settings {
    fn audience(&self) -> &str {
        self.audience.as_deref().unwrap_or("muster")
    }

    fn relays(&self) -> bool {
        self.relay.upstream.is_some() || !self.relay.routes.is_empty()
    }

    fn url(&self, host: &str) -> String {
        match self.listen {
            Some(listen) if !listen.ip().is_unspecified() && !listen.ip().is_loopback() => {
                format!("http://{listen}")
            }
            listen => format!("http://{host}:{}", listen.map_or(AUTHORIZER_PORT, |listen| listen.port())),
        }
    }
}

pub(super) fn connect(dir: &Path, bundles: &mut BTreeMap<String, Bundle>) -> Result<()> {
    let file = |host: &str| dir.join(AUTHORIZERS_FOLDER).join(host).join(AUTHORIZER_FILE);
    let hosts = bundles.keys().filter(|host| file(host).exists());
    let all: BTreeMap<String, Settings> =
        hosts.map(|host| Ok((host.clone(), load_toml(&file(host))?))).collect::<Result<_>>()?;
    for (host, own) in &all {
        let group = Vec::from_iter(all.iter().filter(|(_, other)| other.audience() == own.audience()));
        if group.len() < 2 || !group.iter().any(|(_, other)| other.relays()) {
            continue;
        }
        let mut text: DocumentMut = read_text(&file(host))?.parse()?;
        text.entry("listen").or_insert_with(|| value(format!("{}:{AUTHORIZER_PORT}", any_address(host))));
        if own.listen.is_some_and(|listen| listen.ip().is_loopback() && host.parse() != Ok(listen.ip())) {
            return Err(usage(format!(
                "the other authorizers could not reach this one, and would end their streams; remove `listen` from {}",
                file(host).display()
            )));
        }
        if own.relays() {
            let peers = BTreeSet::from_iter(group.iter().map(|(host, other)| other.url(host)));
            text["relay"]["peers"] = value(Array::from_iter(&peers | &own.relay.peers));
        }
        if let Some(files) = bundles.get_mut(host).and_then(|bundle| bundle.authorizer.as_mut()) {
            files.insert(AUTHORIZER_FILE.into(), Base64(text.to_string().into_bytes()));
        }
    }
    Ok(())
}
