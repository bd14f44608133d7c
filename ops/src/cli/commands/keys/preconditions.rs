//! Asks the running cluster whether a rotation step is safe. Each check gets the keyring as it is after the step.

use crate::cli::shared::lots;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use nodes_api::authorizer_status::STATUS_INTERVAL;
use nodes_api::{AuthorizerView, KeyUse, LoadedKey, Status, TrustStatus, endpoints};
use nodes_client::Api;
use nodes_client::exit::{CHECK_FAILED, UNREACHABLE, coded, usage};
use nodes_client::stderr::say;
use nodes_storage::key_usage::{file_needing, has_segments};
use ops_present::output::{counted, joined};
use ops_present::views::health_issues::Survey;
use platform::key_fingerprints::fingerprints;
use projector::view::{StationView, TrustCount};
use std::path::PathBuf;
use std::time::{Duration, Instant};

pub(super) const UNCHANGED: &str = "the keyring was not changed: ";
/// How long to wait for nodes to load a keyring that was just installed.
const RELOAD_WITHIN: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The node's copy of a key in `keyring`.
pub(super) fn loaded<'a>(
    node: &'a Status,
    keyring: &Keyring,
    list: KeyList,
    key: u32,
) -> Option<&'a LoadedKey> {
    let fingerprint = fingerprints(keyring, list).remove(&key)?;
    node.keys.iter().find(|it| it.purpose == list.as_str() && it.key == key && it.fingerprint == fingerprint)
}

/// Whether these terminals will get a newer key set of `keyring` from the published bundle.
pub(super) fn can_catch_up(group: &TrustCount, trust: &TrustStatus, keyring: &Keyring) -> bool {
    let offered = trust.bundle.as_ref().map(|bundle| bundle.key_set);
    group.bundle_version.is_some()
        && offered.is_some_and(|set| set > group.key_set && keyring.key_set(set).is_some())
}

pub(super) async fn stage(global: &Global, keyring: &Keyring) -> Result<()> {
    let (_, status) = connect(global, keyring).await?;
    // Two different keys with one number would split the cluster.
    let is_unknown = |it: &&LoadedKey| {
        KeyList::ALL.into_iter().filter(|list| list.as_str() == it.purpose).any(|list| {
            it.key >= keyring.progress(list).active && loaded(&status, keyring, list, it.key).is_none()
        })
    };
    match status.keys.iter().find(is_unknown) {
        Some(LoadedKey { purpose, key, .. }) => Err(refusal(format!(
            "{} has a {purpose} key {key} that is not in this keyring. Use the newest copy of the keyring",
            status.name
        ))),
        None => Ok(()),
    }
}

pub(super) async fn promote(global: &Global, keyring: &Keyring, lists: &[KeyList]) -> Result<()> {
    let (api, status) = connect(global, keyring).await?;
    let has_staged = |node: &Status| has_active_keys(node, keyring, lists);
    let started = Instant::now();
    loop {
        let survey = on_every_member(&api, &status, "the staged keys are not loaded", has_staged).await?;
        // Nodes share the reports of authorizers with each other.
        let authorizers = &survey.newest().unwrap_or(&status).authorizers;
        let behind: Vec<_> = authorizers.iter().filter(|it| lacks_keys(it, keyring, lists)).collect();
        let names = joined(
            behind
                .iter()
                .map(|it| format!("{} ({})", it.credential, it.host.as_ref().unwrap_or(&it.instance))),
            ", ",
        );
        let problem = format!("these authorizers lack the staged keys, and would refuse new tokens: {names}");
        if behind.iter().all(|it| it.silent) {
            if !behind.is_empty() {
                say(&format!("muster: warning: {problem}. They are silent, and may have been shut down"));
            }
            return Ok(());
        }
        if started.elapsed() > 5 * STATUS_INTERVAL {
            return Err(refusal(problem));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Encryption keys can be promoted offline, so only a node that is known to lack one is an obstacle.
pub(super) async fn promote_encryption_keys(
    api: Result<Api>,
    keyring: &Keyring,
    lists: &[KeyList],
) -> Result<()> {
    let started = Instant::now();
    while let Ok(api) = &api {
        let survey = Survey::of(api).await;
        let mut nodes = survey.answered();
        nodes.retain(|node| node.cluster == keyring.cluster && !node.keys.is_empty());
        match nodes.iter().find(|node| !has_active_keys(node, keyring, lists)) {
            None if nodes.first().is_some_and(|node| node.members.len() <= nodes.len()) => return Ok(()),
            None => break,
            Some(node) if started.elapsed() > RELOAD_WITHIN => {
                return Err(refusal(format!(
                    "the staged keys are not loaded on {}. Install this keyring there",
                    node.name
                )));
            }
            Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
    say("muster: warning: not every node could be asked whether it has the staged keys");
    Ok(())
}

fn has_active_keys(node: &Status, keyring: &Keyring, lists: &[KeyList]) -> bool {
    lists.iter().all(|list| loaded(node, keyring, *list, keyring.progress(*list).active).is_some())
}

fn lacks_keys(authorizer: &AuthorizerView, keyring: &Keyring, lists: &[KeyList]) -> bool {
    lists.iter().any(|&list| match list {
        KeyList::Cluster => authorizer.key_set < Some(keyring.progress(list).active),
        KeyList::Ticket => authorizer.ticket_key.is_some_and(|key| key < keyring.progress(list).active),
        _ => false,
    })
}

pub(super) async fn retire(global: &Global, keyring: &Keyring, list: KeyList, key: u32) -> Result<()> {
    // A stolen key must go whoever holds it, and nobody holds a key that was only staged.
    let may_be_held = key > keyring.stolen_through(list) && key < keyring.progress(list).active;
    match list {
        KeyList::Segment => return Ok(()),
        KeyList::Device | KeyList::Session => {
            let api = global.api()?;
            check_secrets(&api, list, key).await?;
            // A node that still encrypts with it would write secrets that no other can read.
            let is_inactive = |node: &Status| {
                !node.keys.iter().any(|it| it.active && it.key == key && it.purpose == list.as_str())
            };
            let problem = format!("{} key {key} is still active", list.as_str());
            let status = api.get(endpoints::STATUS).await?;
            on_every_member(&api, &status, &problem, is_inactive).await?;
            if list == KeyList::Device && may_be_held {
                check_backups(&api, &status, key).await?;
            }
            return Ok(());
        }
        KeyList::Cluster | KeyList::Import | KeyList::Ticket => {}
    }
    let ((api, status), active) = (connect(global, keyring).await?, keyring.progress(list).active);
    let has_promoted = |node: &Status| loaded(node, keyring, list, active).is_some_and(|it| it.active);
    let problem = format!("{} key {active} is not active", list.as_str());
    let survey = on_every_member(&api, &status, &problem, has_promoted).await?;
    let trust = api.get(endpoints::TRUST_STATUS).await?;
    require_quorum(&api)?;
    if [(KeyList::Cluster, trust.key_sets.newest), (KeyList::Ticket, trust.ticket_keys.newest)]
        .contains(&(list, key))
    {
        return Err(refusal(format!(
            "the cluster has logged the staged key {key}, so it cannot be withdrawn. Promote it, or leave it staged"
        )));
    }
    match list {
        KeyList::Cluster => check_terminals(&trust, keyring, key)?,
        KeyList::Ticket => check_nats(&survey, key)?,
        _ if may_be_held => return check_stations(&api, &status, key).await,
        _ => return Ok(()),
    }
    check_streams(&survey, list, key)?;
    // This check comes last, because its remedy can be --force.
    if list == KeyList::Cluster && may_be_held && trust.never_seen > 0 {
        return Err(refusal(format!(
            "{} never connected, such as unsold stock, and may pin key set {key}. If their firmware has a newer \
             set or accepts the published trust bundle, pass --force; all other checks have passed",
            counted(trust.never_seen, "device")
        )));
    }
    Ok(())
}

async fn check_backups(api: &Api, status: &Status, key: u32) -> Result<()> {
    let responses = api.patient().get_from_each(endpoints::KEYS).await;
    let nodes: Vec<_> = responses.into_iter().filter_map(|(url, uses)| Some((url, uses.ok()?))).collect();
    if nodes.len() < status.members.len() {
        return Err(coded(UNREACHABLE, format!("{UNCHANGED}not every member has checked its backups")));
    }
    for (url, uses) in nodes {
        if let Some(backup) = uses.into_iter().filter(|it| it.key == key).find_map(|it| it.backup) {
            return Err(refusal(format!(
                "the node {url} needs device key {key} for {backup}. Wait until the backups from before the \
                 rotation have expired, or pass --force to give them up"
            )));
        }
    }
    Ok(())
}

/// Stations are offline, so the cluster does not know which import key they have.
async fn check_stations(api: &Api, status: &Status, key: u32) -> Result<()> {
    let is_open = |it: &&StationView| !it.revoked && it.used < it.quota && it.until > status.stamp;
    let stations = lots::all(api).await?.stations;
    let open = joined(stations.iter().filter(is_open).map(|it| it.station), ", ");
    if open.is_empty() {
        return Ok(());
    }
    Err(refusal(format!(
        "these stations may still encrypt units to import key {key}: {open}. Once they have the new key, and you \
         have imported their earlier units, pass --force"
    )))
}

pub(super) async fn retire_segment_key(
    global: &Global,
    keyring: &Keyring,
    key: u32,
    backups: &[PathBuf],
) -> Result<()> {
    let (api, status) = connect(global, keyring).await?;
    require_quorum(&api)?;
    let responses = api.patient().get_from_each(endpoints::SEGMENT_KEY_USE.at(key)).await;
    let uses: Vec<_> = responses.into_iter().filter_map(|(_, response)| response.ok()).collect();
    for member in &status.members {
        let why = match uses.iter().find(|it| it.node == member.id).map(|it| &it.needed_by) {
            Some(None) => continue,
            Some(Some(file)) => {
                format!("may need segment key {key} until {file} has expired or its backup is deleted")
            }
            None => "does not respond, is not in the context, or cannot read its archive".to_owned(),
        };
        return Err(refusal(format!("{} {why}", member.name)));
    }
    for dir in backups {
        if !dir.is_dir() {
            return Err(usage(format!("--backups: {} is not a directory", dir.display())));
        }
        if !has_segments(dir)? {
            return Err(refusal(format!(
                "{} contains no backup, so it proves nothing. Is the storage mounted?",
                dir.display()
            )));
        }
        if let Some(file) = file_needing(dir, key)? {
            return Err(refusal(format!("a backup needs segment key {key} for {}", file.display())));
        }
    }
    Ok(())
}

/// A player renews a refused token, but often does not reopen a stream.
fn check_streams(survey: &Survey, list: KeyList, key: u32) -> Result<()> {
    let authorizers =
        survey.answered().into_iter().flat_map(|node| &node.authorizers).filter(|it| !it.silent);
    let mut oldest = authorizers
        .filter_map(|it| it.stream_keys)
        .map(|it| if list == KeyList::Cluster { it.key_set } else { it.ticket_key });
    if oldest.all(|oldest| oldest > key) {
        return Ok(());
    }
    Err(refusal(format!(
        "relayed streams still depend on {} key {key}. Players renew their tokens within the authorizers' `token_lifetime`; after that, pass --force to end the remaining streams",
        list.as_str()
    )))
}

fn refusal(why: String) -> anyhow::Error {
    coded(CHECK_FAILED, format!("{UNCHANGED}{why}"))
}

async fn connect(global: &Global, keyring: &Keyring) -> Result<(Api, Status)> {
    let purpose = "checking this step with the cluster (--force skips the check)";
    let api = global.api().context(purpose)?;
    let status: Status = api.get(endpoints::STATUS).await.context(purpose)?;
    if status.cluster != keyring.cluster {
        return Err(usage(format!(
            "the keyring belongs to cluster {}, but the context to cluster {}",
            keyring.cluster, status.cluster
        )));
    }
    Ok((api, status))
}

async fn on_every_member(
    api: &Api,
    status: &Status,
    problem: &str,
    is_ready: impl Fn(&Status) -> bool,
) -> Result<Survey> {
    let started = Instant::now();
    loop {
        let survey = Survey::of(api).await;
        let nodes = survey.answered();
        let members = &survey.newest().unwrap_or(status).members;
        if let Some(absent) = members.iter().find(|member| nodes.iter().all(|node| node.node != member.id)) {
            return Err(coded(
                UNREACHABLE,
                format!(
                    "{UNCHANGED}{} does not respond or is not in the context, so its keys are unknown. \
                 If it will get the keyring before it serves again, pass --force",
                    absent.name
                ),
            ));
        }
        let behind =
            nodes.iter().filter(|node| members.iter().any(|it| it.id == node.node) && !is_ready(node));
        let behind = joined(behind.map(|node| &node.name), ", ");
        if behind.is_empty() {
            return Ok(survey);
        }
        if started.elapsed() > RELOAD_WITHIN {
            return Err(refusal(format!(
                "{problem} on {behind}. Install this keyring there; `muster status` shows if a node refuses it"
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn check_nats(survey: &Survey, key: u32) -> Result<()> {
    let users = nodes_api::ticket_key_users(survey.answered(), key);
    if users.is_empty() {
        return Ok(());
    }
    Err(refusal(format!(
        "ticket key {key} may still be used by {}. Install the files of `muster source rotate`, or pass --force to lock them out",
        users.join(", ")
    )))
}

fn check_terminals(trust: &TrustStatus, keyring: &Keyring, key: u32) -> Result<()> {
    let (following, stranded): (Vec<&TrustCount>, Vec<_>) = trust
        .terminals
        .iter()
        .filter(|it| it.key_set == key)
        .partition(|it| can_catch_up(it, trust, keyring));
    let total = |groups: &[&TrustCount]| groups.iter().map(|it| it.terminals).sum::<u64>();
    let (terminals, advice) = match (total(&stranded), following.iter().map(|it| it.online).sum()) {
        (0, 0) => return Ok(()),
        (0, online) => (counted(online, "online terminal"), "Wait until they have re-keyed"),
        (stranded, _) => (
            counted(stranded, "terminal"),
            "To avoid cutting off terminals, publish a trust bundle with the active key set, and update the software of \
             terminals that do not accept bundles",
        ),
    };
    Err(refusal(format!(
        "key set {key} is still used by {terminals}. {advice}; `muster keys status --devices` lists them. To \
         retire the key set anyway, pass --force"
    )))
}

fn require_quorum(api: &Api) -> Result<()> {
    let why = "the key was not removed: only a node with a quorum knows whether it is in use";
    api.old_state().map_or(Ok(()), |_| Err(coded(UNREACHABLE, why)))
}

async fn check_secrets(api: &Api, list: KeyList, key: u32) -> Result<()> {
    let uses: Vec<KeyUse> = api.get(endpoints::KEYS).await?;
    require_quorum(api)?;
    let kept = uses.iter().find(|one| one.purpose == list.as_str() && one.key == key && one.is_needed());
    kept.map_or(Ok(()), |kept| Err(coded(CHECK_FAILED, still_used(list, kept))))
}

fn still_used(list: KeyList, kept: &KeyUse) -> String {
    let KeyUse { key, secrets, terminals, .. } = kept;
    if list == KeyList::Device {
        return format!(
            "{secrets} secrets are still encrypted with device key {key}. The leader re-encrypts them \
             after a newer key is promoted; check the progress with `muster keys status`"
        );
    }
    let silenced = terminals.unwrap_or(*secrets);
    format!(
        "{silenced} terminals still use session key {key}, and without it they would be silent until they \
         re-key. A terminal stops using the key when it resumes, at the latest when it renews its \
         license token or its agent restarts; check the progress with `muster keys status`. If some \
         terminals will never return, pass --force"
    )
}
