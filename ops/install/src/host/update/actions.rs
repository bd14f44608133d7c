//! What a running service needs in order to use a changed file. See "When changed files take effect" in docs/operate/certificates.md.

use super::changes::Change;
use super::diff::lines;
use crate::cluster::bundle::Bundle;
use crate::host::layout::settings_in;
use crate::host::node_health::reachable;
use crate::host::service::{Action, Service};
use nodes_client::context::Context;
use std::net::SocketAddr;
use std::path::Path;
use toml::{Table, Value};

pub(super) fn needed(change: &Change, bundle: &Bundle) -> Option<Action> {
    let name = change.path.file_name()?.to_str()?;
    let [old, new] = change.contents();
    let restart_unless = |is_reloadable| Some(if is_reloadable { Action::Reload } else { Action::Restart });
    // With the auth callout, a reload disconnects the terminals too, and a server with the `nats.conf` of
    // 0.4.0 or earlier can then no longer count them.
    let nats_reloads = || {
        Some(!lines(&bundle.nats.as_ref()?.files.get(Path::new("nats.conf"))?.0).contains("auth_callout {"))
    };
    match (change.service, name) {
        (Service::Backup, _) => None,
        (Service::LoginRules | Service::Nginx, _) => Some(Action::Reload),
        (_, "10-bundle.conf" | "muster-node" | "muster-nats") => Some(Action::Restart),
        (Service::Nats, "sources.json" | "terminals.toml") => None,
        (Service::Nats, "tls.pem" | "tls.key") => restart_unless(nats_reloads() == Some(true)),
        // nats-server rejects most other changes in a reload, and only logs that.
        (Service::Nats, "nats.conf") => restart_unless(
            nats_reloads() == Some(true)
                && (&lines(old) ^ &lines(new)).iter().all(|line| line.starts_with("{ user:")),
        ),
        (Service::Nats, _) => {
            let is_of_another_server = name.starts_with("server")
                && name.ends_with(".conf")
                && bundle.nats.as_ref()?.config != Path::new(name);
            (!is_of_another_server && !name.ends_with(".password")).then_some(Action::Restart)
        }
        (Service::Node, "node.toml") => (node_follows(old, new) != Some(true)).then_some(Action::Restart),
        (Service::Node, _) => is_read_once(name, bundle)?.then_some(Action::Restart),
        (Service::Authorizer, "authorizer.toml") => {
            restart_unless(authorizer_reloads(old, new) == Some(true))
        }
        (Service::Authorizer, "context.json") => restart_unless(without_urls(old) == without_urls(new)),
        (Service::Authorizer, _) | (Service::Console, "ca.pem" | "cluster.public.json") => None,
        (Service::Console, _) => Some(Action::Restart),
    }
}

/// A node reloads its tokens, and takes its members from the log, unless one has moved.
fn node_follows(old: &[u8], new: &[u8]) -> Option<bool> {
    let split = |contents| -> Option<(Table, Vec<Value>)> {
        let mut settings = settings_in(contents)?;
        settings.get_mut("api")?.as_table_mut()?.remove("tokens");
        let members = settings.remove("members")?.try_into().ok()?;
        Some((settings, members))
    };
    let (old, old_members) = split(old)?;
    let (new, new_members) = split(new)?;
    Some(old == new && new_members.iter().all(|member| old_members.contains(member)))
}

fn is_read_once(name: &str, bundle: &Bundle) -> Option<bool> {
    let (_, config) = bundle.node.as_ref()?.files.iter().find(|(path, _)| path.ends_with("node.toml"))?;
    let settings = settings_in(&config.0)?;
    let webhooks = settings.get("webhooks").and_then(Value::as_array).into_iter().flatten();
    let files = webhooks
        .filter_map(|hook| hook.get("secret_file"))
        .chain(settings.get("telemetry").and_then(|it| it.get("ca_file")));
    Some(files.filter_map(Value::as_str).any(|file| Path::new(file).ends_with(name)))
}

fn authorizer_reloads(old: &[u8], new: &[u8]) -> Option<bool> {
    let [old, new] = [old, new].map(authorizer_settings);
    Some(new?.keep_fixed_settings(&old?).is_empty())
}

pub(super) fn authorizer_settings(contents: &[u8]) -> Option<authorizer::Config> {
    settings_in(contents)?.try_into().ok()
}

/// Whether a proxy on this host would no longer reach the authorizer or its relay.
pub(super) fn moves_authorizer(change: &Change) -> bool {
    let is_settings = change.path.ends_with("authorizer.toml") && change.old.is_some();
    let (true, [Some(old), Some(new)]) = (is_settings, change.contents().map(authorizer_settings)) else {
        return false;
    };
    let [old, new] =
        [old, new].map(|config| Vec::from_iter([config.listen].into_iter().chain(config.relay.address())));
    let covers = |new: &SocketAddr, old: &SocketAddr| {
        new.port() == old.port() && (new.ip().is_unspecified() || new.ip() == reachable(*old).ip())
    };
    old.iter().any(|old| !new.iter().any(|new| covers(new, old)))
}

fn without_urls(context: &[u8]) -> Option<String> {
    serde_json::to_string(&Context { apis: Vec::new(), ..serde_json::from_slice(context).ok()? }).ok()
}
