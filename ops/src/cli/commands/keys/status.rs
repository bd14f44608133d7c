//! `muster keys status`: shows how far nodes and terminals are in a rotation.

use super::preconditions::{can_catch_up, loaded};
use crate::cli::shared::options::{self, Global};
use anyhow::Result;
use clap::Args;
use events::ids::NodeId;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use nodes_api::{KeyUse, OutdatedQuery, OutdatedTerminal, Status, TrustStatus, endpoints};
use nodes_client::stderr::say;
use ops_present::output::{Column, Table, counted, joined, or_dash, table, thousands};
use ops_present::views::health_issues::Survey;
use ops_replay::read_keyring;
use projector::view::TrustCount;
use serde::Serialize;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct StatusArguments {
    /// The cluster's keyring [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// List the terminals that lack the active key set or the published trust bundle, as CSV for the --list
    /// option of other commands. This needs no keyring
    #[arg(long)]
    devices: bool,
    /// List only the terminals that cannot catch up by themselves
    #[arg(long, requires = "devices")]
    cut_off: bool,
}

#[derive(Serialize)]
struct KeyStatus {
    purpose: &'static str,
    key: u32,
    /// The key's role: `seals` (active), `opens` (only decrypts or verifies) or `staged`.
    role: &'static str,
    /// For a device or session key: how many of the cluster's secrets it encrypts. `None` if no node responded.
    secrets: Option<u64>,
    /// For a session key or a key set: the number of terminals that use it.
    terminals: Option<u64>,
    stolen: bool,
    /// The responding nodes that have this key, and those on which it is active.
    loaded_on: Vec<NodeId>,
    active_on: Vec<NodeId>,
    /// For a key set: its terminals by bundle version.
    #[serde(skip_serializing_if = "Option::is_none")]
    bundles: Option<Vec<TrustCount>>,
}

#[derive(Default)]
struct ClusterState {
    nodes: Vec<Status>,
    uses: Option<Vec<KeyUse>>,
    trust: Option<TrustStatus>,
}

pub(super) async fn run(global: &Global, arguments: &StatusArguments) -> Result<()> {
    if arguments.devices {
        return list_devices(global, arguments.cut_off).await;
    }
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring.clone())?)?;
    let cluster = ClusterState::ask(global, &keyring).await;
    cluster.trust.iter().for_each(warn_of_lost_bundle);
    let rows = Vec::from_iter(KeyList::ALL.into_iter().flat_map(|list| cluster.rows(&keyring, list)));
    global.print(&rows, |_| {
        let columns: &[Column<KeyStatus>] = &[
            ("purpose", |key| key.purpose.to_owned()),
            ("key", |key| key.key.to_string()),
            ("role", |key| key.role.to_owned()),
            ("secrets encrypted", |key| or_dash(key.secrets)),
            ("terminals", |key| or_dash(key.terminals)),
            ("stolen", |key| or_dash(key.stolen.then_some("yes"))),
        ];
        let terminals = cluster.trust.as_ref().map(|trust| terminal_table(trust, &keyring));
        let tables = [Some(table(&rows, columns)), cluster.node_table(&keyring), terminals];
        joined(tables.into_iter().flatten(), "\n")
    })
}

impl ClusterState {
    async fn ask(global: &Global, keyring: &Keyring) -> Self {
        let Ok(api) = global.api() else { return Self::default() };
        let answers = Survey::of(&api).await.answers.into_iter().filter_map(|(_, answer)| answer.ok());
        let nodes: Vec<_> = answers.filter(|node| node.cluster == keyring.cluster).collect();
        if nodes.is_empty() {
            say("muster: no node of this keyring's cluster responds, so only the keyring is shown");
            return Self::default();
        }
        ClusterState {
            nodes,
            uses: api.get(endpoints::KEYS).await.ok(),
            trust: api.get(endpoints::TRUST_STATUS).await.ok(),
        }
    }

    fn rows(&self, keyring: &Keyring, list: KeyList) -> Vec<KeyStatus> {
        let (numbers, staged) = keyring.key_numbers(list);
        let row = |&key: &u32| {
            let uses = self.uses.as_ref().filter(|_| matches!(list, KeyList::Device | KeyList::Session));
            let uses = uses.map(|uses| uses.iter().filter(|it| it.purpose == list.as_str() && it.key == key));
            let trust = self.trust.as_ref().filter(|_| list == KeyList::Cluster);
            let bundles =
                trust.map(|it| Vec::from_iter(it.terminals.iter().copied().filter(|it| it.key_set == key)));
            let copies =
                || self.nodes.iter().filter_map(|node| Some((node.node, loaded(node, keyring, list, key)?)));
            KeyStatus {
                purpose: list.as_str(),
                key,
                role: if key == numbers[0] {
                    "seals"
                } else if staged == Some(key) {
                    "staged"
                } else {
                    "opens"
                },
                secrets: uses.clone().map(|uses| uses.map(|it| it.secrets).sum()),
                terminals: match list {
                    KeyList::Session => uses.and_then(|uses| uses.map(|it| it.terminals).sum()),
                    _ => bundles.as_ref().map(|groups| groups.iter().map(|it| it.terminals).sum()),
                },
                stolen: key <= keyring.stolen_through(list),
                loaded_on: copies().map(|(node, _)| node).collect(),
                active_on: copies().filter(|(_, copy)| copy.active).map(|(node, _)| node).collect(),
                bundles,
            }
        };
        numbers.iter().map(row).collect()
    }

    fn node_table(&self, keyring: &Keyring) -> Option<String> {
        let mut table = Table::with_head(&["node", "keyring"]);
        for member in &self.nodes.iter().max_by_key(|node| node.applied)?.members {
            let progress = match self.nodes.iter().find(|node| node.node == member.id) {
                None => "unknown: no response".to_owned(),
                Some(node) if node.keys.is_empty() => format!("unknown: version {}", node.version),
                Some(node) => {
                    let found = joined(
                        KeyList::ALL.into_iter().filter_map(|list| difference(node, keyring, list)),
                        ", ",
                    );
                    if found.is_empty() { "up to date".to_owned() } else { found }
                }
            };
            table.row([member.name.clone(), progress]);
        }
        Some(table.to_string())
    }
}

fn difference(node: &Status, keyring: &Keyring, list: KeyList) -> Option<String> {
    let (numbers, purpose) = (keyring.key_numbers(list).0, list.as_str());
    let own = || node.keys.iter().filter(|it| it.purpose == purpose);
    let lacks =
        numbers.iter().find(|key| loaded(node, keyring, list, **key).is_none()).map(|key| ("lacks", *key));
    let uses = own().find(|it| it.active && it.key != numbers[0]).map(|it| ("uses", it.key));
    let extra = own().find(|it| !numbers.contains(&it.key)).map(|it| ("also has", it.key));
    lacks.or(uses).or(extra).map(|(verb, key)| format!("{verb} {purpose} key {key}"))
}

/// A restore can lose the latest bundle.
fn warn_of_lost_bundle(trust: &TrustStatus) {
    let newest = trust.terminals.iter().filter_map(|it| it.bundle_version).max().unwrap_or(0);
    if newest > trust.bundle.as_ref().map_or(0, |it| it.version) {
        say(&format!(
            "muster: warning: terminals report trust bundle {newest}, which is not published; publish the latest bundle again"
        ));
    }
}

fn terminal_table(trust: &TrustStatus, keyring: &Keyring) -> String {
    let mut table = Table::with_head(&["key set", "bundle", "terminals", "online", "keys"]);
    for group in &trust.terminals {
        let bundle = match group.bundle_version {
            None => "not supported".to_owned(),
            Some(0) => "none".to_owned(),
            Some(version) => version.to_string(),
        };
        let state = match group.key_set {
            set if set >= trust.key_sets.active => "current",
            _ if can_catch_up(group, trust, keyring) => "will catch up",
            set if set < trust.key_sets.oldest => "cut off",
            _ => "would be cut off",
        };
        table.row([
            group.key_set.to_string(),
            bundle,
            thousands(group.terminals),
            thousands(group.online),
            state.to_owned(),
        ]);
    }
    let published =
        trust.bundle.as_ref().map(|it| format!("version {}, with key set {}", it.version, it.key_set));
    format!(
        "{table}\npublished trust bundle: {}\nnever connected, such as unsold stock: {}",
        published.as_deref().unwrap_or("none"),
        counted(trust.never_seen, "device")
    )
}

async fn list_devices(global: &Global, only_cut_off: bool) -> Result<()> {
    let (api, mut devices, mut next) = (global.api()?, Vec::new(), Some(0));
    while let Some(from) = next {
        let page = api
            .get(endpoints::OUTDATED_TERMINALS.with(&OutdatedQuery { from: Some(from), cut_off: false }))
            .await?;
        devices.extend(page.devices.into_iter().filter(|it| it.would_be_cut_off || !only_cut_off));
        next = page.next;
    }
    let row = |terminal: &OutdatedTerminal| {
        let OutdatedTerminal { device, key_set, bundle_version, firmware, last_heard, would_be_cut_off } =
            terminal;
        let (bundle, firmware, last_heard) =
            (joined(bundle_version, ""), joined(firmware, ""), joined(last_heard, ""));
        format!("{device},{key_set},{bundle},{firmware},{last_heard},{would_be_cut_off}")
    };
    global.print(&devices, |devices| {
        let rows = joined(devices.iter().map(row), "\n");
        format!("device,key_set,bundle_version,firmware,last_heard,would_be_cut_off\n{rows}")
    })
}
