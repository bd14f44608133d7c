//! `muster keys stage|promote|retire`: rotates the keys in the keyring without rewriting the log.

use super::preconditions;
use crate::cli::shared::options::{self, Global};
use anyhow::{Context as _, Result};
use clap::{ArgGroup, Args, ValueEnum};
use events::keyring::Keyring;
use events::keyring::rotation::{KeyList, RotationError};
use fileio::atomic_file::folder_of;
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::{CHECK_FAILED, answered, usage};
use nodes_client::stderr::say;
use ops_install::cluster::deploy_hint;
use ops_present::output::joined;
use ops_replay::open_keyring;
use platform::entropy::{EntropyRng, OsEntropy};
use platform::keyring_store::KeyringStore;
use provisioning::files::lock_folder;
use serde::Serialize;
use std::fs::File;
use std::path::PathBuf;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Purpose {
    /// Device and lot secrets in events
    Device,
    /// Session secrets in events
    Session,
    /// Segments and snapshots on disk
    Segment,
    /// The key set that terminals pin: the activation, license and checkpoint keys
    Cluster,
    /// Manifests from factory stations
    Import,
    /// Tickets, NATS auth callout, gateway passwords and access tokens
    Ticket,
}

#[derive(Args)]
#[command(group(ArgGroup::new("selection").required(true)))]
pub(crate) struct RotateArguments {
    /// The cluster's keyring, which is the same on every node [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Purpose of the key; can be repeated
    #[arg(long, value_enum, group = "selection")]
    purpose: Vec<Purpose>,
    /// All purposes
    #[arg(long, group = "selection")]
    all: bool,
    /// Do not check whether the nodes and authorizers are ready for this step. Those that are not may refuse
    /// terminals
    #[arg(long)]
    force: bool,
}

#[derive(Args)]
pub(crate) struct StageArguments {
    #[command(flatten)]
    rotate: RotateArguments,
    /// Declare all current keys stolen, and stage new keys for all purposes. Once a node has loaded the
    /// keyring, this cannot be undone. See docs/operate/theft.md
    #[arg(long, group = "selection")]
    stolen: bool,
    /// With --stolen: the keys that were created after an earlier theft were stolen too
    #[arg(long, conflicts_with_all = ["purpose", "all"])]
    again: bool,
}

/// Key rotation, step 3: remove an old key from the keyring
///
/// The command refuses to remove a device key while a secret or a kept backup is encrypted with it; the leader
/// re-encrypts the secrets automatically. It refuses to remove a session key while terminals have sessions
/// that use it; each terminal gets a new session when it renews its license token. A segment key is needed
/// until the history that it encrypts has expired on every node, and from every backup.
///
/// It refuses to remove a cluster key while terminals or unsold stock would be cut off, an import key while a
/// station may use it, and a ticket key while a NATS server uses it. Backups, stock and stations never block
/// the removal of a stolen device, cluster or import key.
#[derive(Args)]
pub(crate) struct RetireArguments {
    /// The cluster's keyring [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Purpose of the key
    #[arg(long, value_enum, required_unless_present = "all")]
    purpose: Option<Purpose>,
    /// Number of the key
    #[arg(long, value_name = "NUMBER", required_unless_present = "all")]
    key: Option<u32>,
    /// Retire every old key that passes its checks, and exit with status 5 if one does not. Segment keys are included
    /// only with --backups, and stolen keys that only decrypt are kept
    #[arg(long, conflicts_with_all = ["purpose", "key", "force"])]
    all: bool,
    /// For a segment key: the directories of all backups that you keep. They and every node are searched for files that
    /// need the key
    #[arg(long, value_name = "DIR", num_args = 1.., conflicts_with = "force")]
    backups: Vec<PathBuf>,
    /// Do not check whether the cluster still uses the key. Secrets encrypted with a removed device key are
    /// lost. Terminals whose sessions use a removed session key stay silent until they re-key, for up to an
    /// hour. Terminals that pin a removed cluster key need a trust bundle or a software update
    #[arg(long)]
    force: bool,
}

#[derive(Serialize)]
struct KeyChange {
    purpose: &'static str,
    key: u32,
    keyring: PathBuf,
    next: String,
}

impl Purpose {
    fn list(self) -> KeyList {
        match self {
            Purpose::Device => KeyList::Device,
            Purpose::Session => KeyList::Session,
            Purpose::Segment => KeyList::Segment,
            Purpose::Cluster => KeyList::Cluster,
            Purpose::Import => KeyList::Import,
            Purpose::Ticket => KeyList::Ticket,
        }
    }
}

impl RotateArguments {
    /// The named lists, or else all of them.
    fn lists(&self) -> Vec<KeyList> {
        let mut lists = Vec::new();
        for list in self.purpose.iter().map(|purpose| purpose.list()) {
            lists.extend((!lists.contains(&list)).then_some(list));
        }
        if lists.is_empty() { KeyList::ALL.to_vec() } else { lists }
    }

    /// Encryption keys alone can be staged and promoted without a running cluster.
    fn asks_cluster(&self, lists: &[KeyList]) -> bool {
        !self.force && lists.iter().any(|list| !KeyList::WRAPPING.contains(list))
    }
}

/// The lock keeps concurrent commands from overwriting each other's keys.
struct LockedStore {
    store: KeyringStore,
    _lock: File,
}

impl LockedStore {
    fn open(global: &Global, named: Option<PathBuf>) -> Result<(Self, Keyring)> {
        let path = options::keyring_path(global, named)?;
        let _lock = lock_folder(folder_of(&path))?;
        let (store, keyring) = open_keyring(&path)?;
        store.check_writable().map_err(|why| usage(format!("{}: {why}", path.display())))?;
        Ok((LockedStore { store, _lock }, keyring))
    }

    fn write(&self, keyring: &Keyring) -> Result<()> {
        self.store.write(keyring).with_context(|| format!("writing {}", self.store.file().display()))
    }

    fn change(&self, list: KeyList, key: u32, then: &str) -> KeyChange {
        let by_hand = || "Install this file on every node, which reloads it. ".to_owned();
        let next = deploy_hint(folder_of(self.store.file())).unwrap_or_else(by_hand) + then;
        KeyChange { purpose: list.as_str(), key, keyring: self.store.file().to_owned(), next }
    }
}

pub(super) async fn stage(global: &Global, arguments: &StageArguments) -> Result<()> {
    let StageArguments { rotate, stolen, again } = arguments;
    let (store, mut keyring) = LockedStore::open(global, rotate.keyring.clone())?;
    let mut lists = rotate.lists();
    if *stolen {
        lists = declare_theft(&mut keyring, *again)?;
    }
    let mut changes = Vec::new();
    for &list in &lists {
        let key = match keyring.stage(list, &mut EntropyRng(&OsEntropy)) {
            Err(RotationError::Staged(key)) if rotate.purpose.is_empty() => key,
            staged => staged.map_err(|error| refused(list, error))?,
        };
        let named = lists.iter().map(|list| format!(" --purpose {}", list.as_str()));
        let options = if rotate.purpose.is_empty() { " --all".to_owned() } else { named.collect() };
        changes.push(store.change(list, key, &format!("Store a copy off site now, because later backups need the new keys. Then run: muster keys promote{options}")));
    }
    if rotate.asks_cluster(&lists) {
        preconditions::stage(global, &keyring).await?;
    }
    store.write(&keyring)?;
    print(global, &changes)
}

/// Returns the lists whose active key is stolen. A repeated command must not declare the replacements stolen too.
fn declare_theft(keyring: &mut Keyring, is_another: bool) -> Result<Vec<KeyList>> {
    let declared = keyring.stolen_through(KeyList::Cluster);
    if declared == 0 || is_another {
        keyring.declare_stolen();
        return Ok(KeyList::ALL.to_vec());
    }
    let note = format!(
        "the theft of key set {declared} is already declared; if the newer keys were stolen too, add --again"
    );
    let mut lists = KeyList::ALL.to_vec();
    lists.retain(|list| keyring.progress(*list).active <= keyring.stolen_through(*list));
    if lists.is_empty() {
        return Err(usage(format!("nothing was changed: {note}")));
    }
    say(&format!("muster: {note}"));
    Ok(lists)
}

pub(super) async fn promote(global: &Global, arguments: &RotateArguments) -> Result<()> {
    let (store, mut keyring) = LockedStore::open(global, arguments.keyring.clone())?;
    let mut lists = arguments.lists();
    lists.retain(|list| !arguments.all || keyring.key_numbers(*list).1.is_some());
    if lists.is_empty() {
        return Err(usage(RotationError::NothingStaged));
    }
    let steps = lists.iter().filter_map(|list| match list {
        KeyList::Cluster => Some("Give terminals the new key set (docs/operate/keys.md). "),
        KeyList::Import => Some("Give stations the output of `muster keys public`. "),
        KeyList::Ticket => {
            Some("If NATS uses auth callout, switch it to the new ticket key (docs/operate/nats.md). ")
        }
        KeyList::Device | KeyList::Session | KeyList::Segment => None,
    });
    let then = format!(
        "First make sure that your off-site copy has the new keys, because the next backups need them. {}Later, run: muster keys retire",
        steps.collect::<String>()
    );
    let mut changes = Vec::new();
    for &list in &lists {
        changes.push(store.change(list, keyring.promote(list).map_err(|error| refused(list, error))?, &then));
    }
    if arguments.asks_cluster(&lists) {
        preconditions::promote(global, &keyring, &lists).await?;
    } else if !arguments.force {
        let beside = || Api::of(&Context::load(Some(&store.store.file().with_file_name("context.json")))?);
        preconditions::promote_encryption_keys(global.api().or_else(|_| beside()), &keyring, &lists).await?;
    }
    store.write(&keyring)?;
    print(global, &changes)
}

fn print(global: &Global, changes: &[KeyChange]) -> Result<()> {
    global.print(&changes, |changes| {
        let keys = joined(changes.iter().map(|one| format!("{} key {}", one.purpose, one.key)), ", ");
        format!("{}: {keys}\n{}", changes[0].keyring.display(), changes[0].next)
    })
}

fn refused(list: KeyList, error: RotationError) -> anyhow::Error {
    usage(format!("{} keys: {error}", list.as_str()))
}

pub(super) async fn retire(global: &Global, arguments: &RetireArguments) -> Result<()> {
    let (store, mut keyring) = LockedStore::open(global, arguments.keyring.clone())?;
    let Some((list, key)) = arguments.purpose.map(Purpose::list).zip(arguments.key) else {
        return retire_all(global, arguments, &store, keyring).await;
    };
    remove_key(global, arguments, &mut keyring, list, key).await?;
    store.write(&keyring)?;
    if list == KeyList::Device && key <= keyring.stolen_through(list) {
        say(&format!(
            "muster: warning: backups from before the rotation need device key {key}, and a restore refuses the \
             stolen keyring. Before you install this file, save the keyring that the nodes have now"
        ));
    }
    let then = match list {
        KeyList::Cluster | KeyList::Ticket => "Then replace your offline copy",
        KeyList::Import => "Manifests for this key can then no longer be imported",
        KeyList::Device | KeyList::Session | KeyList::Segment => {
            "Keep one offline copy of the old file until all earlier backups have expired, and destroy the others"
        }
    };
    global.print(&store.change(list, key, then), |KeyChange { purpose, key, keyring, next }| {
        format!("{purpose} key {key} is no longer in {}\n{next}", keyring.display())
    })
}

async fn retire_all(
    global: &Global,
    arguments: &RetireArguments,
    store: &LockedStore,
    mut keyring: Keyring,
) -> Result<()> {
    let mut changes = Vec::new();
    let mut kept = Vec::new();
    for list in
        KeyList::ALL.into_iter().filter(|list| *list != KeyList::Segment || !arguments.backups.is_empty())
    {
        let numbers = keyring.progress(list);
        let only_decrypts = !matches!(list, KeyList::Cluster | KeyList::Ticket);
        let mut old = keyring.key_numbers(list).0;
        old.retain(|key| *key < numbers.active && !(only_decrypts && *key <= numbers.stolen_through));
        old.sort_unstable();
        for key in old {
            let mut without = Keyring::from_json(&keyring.to_json())?;
            if let Err(error) = remove_key(global, arguments, &mut without, list, key).await {
                kept.push(format!(
                    "{} key {key} is kept: {}",
                    list.as_str(),
                    format!("{error:#}").trim_start_matches(preconditions::UNCHANGED)
                ));
                break;
            }
            keyring = without;
            changes.push(store.change(
                list,
                key,
                "Keep the previous off-site copy until all earlier backups have expired",
            ));
        }
    }
    if changes.is_empty() {
        global.print(&changes, |_| "no key was retired".to_owned())?;
    } else {
        store.write(&keyring)?;
        say("These keys are retired:");
        print(global, &changes)?;
    }
    kept.iter().for_each(|why| say(why));
    if kept.is_empty() {
        Ok(())
    } else {
        Err(answered(CHECK_FAILED, "some old keys are still needed; repeat this command later"))
    }
}

async fn remove_key(
    global: &Global,
    arguments: &RetireArguments,
    keyring: &mut Keyring,
    list: KeyList,
    key: u32,
) -> Result<()> {
    match keyring.retire(list, key) {
        Err(error @ RotationError::History(_)) if arguments.backups.is_empty() => {
            return Err(usage(format!(
                "segment keys: {error}. If that history has expired, pass --backups DIR"
            )));
        }
        Err(RotationError::History(_)) => {
            preconditions::retire_segment_key(global, keyring, key, &arguments.backups).await?;
            keyring.retire_expired_segment_key(key)?;
        }
        retired => retired.map_err(|error| refused(list, error))?,
    }
    // The log records only the oldest accepted key.
    let numbers = keyring.progress(list);
    if matches!(list, KeyList::Cluster | KeyList::Ticket) && (numbers.oldest..numbers.active).contains(&key) {
        return Err(usage(format!(
            "retire {} key {} first, because it is older",
            list.as_str(),
            numbers.oldest
        )));
    }
    if !arguments.force {
        preconditions::retire(global, keyring, list, key).await?;
    }
    Ok(())
}
