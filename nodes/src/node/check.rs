//! Checks whether a node could start with the files that its configuration names, without writing anything or calling
//! other nodes.

use super::opening::{log_options, segment_keys};
use super::{NodeError, keyring};
use crate::bus::Trust;
use crate::config::NodeConfig;
use crate::peers::Roster;
use crate::peers::roster::Member;
use crate::peers::tls::{PeerTls, check_member};
use crate::webhooks::Receiver;
use nodes_storage::backup::RESTORING_FILE;
use nodes_storage::config::RetentionConfig;
use nodes_storage::disk::{Disk, OsDisk};
use nodes_storage::error::StorageError;
use nodes_storage::inspect::inspect;
use nodes_storage::retention::ArchiveIdentity;
use platform::shared_keyring::SharedKeyring;
use std::sync::Arc;

/// Loads each file as node startup does. The error names the first missing or invalid file. Returns warnings, which do
/// not prevent startup.
pub fn check(config: &NodeConfig) -> Result<Vec<String>, NodeError> {
    let config = &super::rehearsal::effective_config(config.clone());
    let keyring = load_files(config)?;
    let roster = Roster::open(config, Arc::new(OsDisk));
    let mut warnings = belong_together(config, &keyring, (&OsDisk, &roster), usize::MAX)?;
    match ArchiveIdentity::of(&config.storage(), Arc::new(OsDisk)).map(|archive| archive.check()) {
        Some(Err(unknown @ StorageError::UnknownArchive { .. })) => warnings.push(unknown.to_string()),
        _ => warnings.extend(config.retention.as_ref().and_then(archive_is_shut)),
    }
    Ok(warnings)
}

/// Loads the files that the configuration names, except for the data directory.
pub(super) fn load_files(config: &NodeConfig) -> Result<SharedKeyring, NodeError> {
    let keyring = keyring::load(config)?;
    PeerTls::load(&config.peers)?;
    crate::api::check_tls(&config.api)?;
    Trust::of(&config.nats).map_err(NodeError::NatsTls)?;
    for hook in &config.webhooks {
        Receiver::open(hook)?;
    }
    crate::telemetry::check(&config.telemetry)?;
    Ok(SharedKeyring::new(keyring))
}

/// Checks that the certificate, data directory, keyring and regions all belong to this member, even if each is valid on
/// its own. The keyring is tested against the newest `segments_max` segments.
pub(super) fn belong_together(
    config: &NodeConfig,
    keyring: &SharedKeyring,
    (disk, roster): (&dyn Disk, &Roster),
    segments_max: usize,
) -> Result<Vec<String>, NodeError> {
    let mut warnings = Vec::new();
    if disk.open_read(&config.data_directory.join(RESTORING_FILE)).is_ok() {
        return Err(NodeError::RestoreUnfinished { data: config.data_directory.clone() });
    }
    keyring::refuse_stolen(config, &keyring.current(), disk)?;
    match inspect(disk, &log_options(config, segment_keys(config, keyring)?), segments_max) {
        Ok(()) => {}
        Err(StorageError::Key { path, source }) => {
            return Err(NodeError::OldKeyring { file: config.keyring.clone(), segment: path, why: source });
        }
        // The check may run as a different user than the node.
        Err(error @ StorageError::Io { .. }) => {
            warnings.push(format!("the data directory was not checked: {error}"))
        }
        Err(error) => return Err(error.into()),
    }
    if let Err(foreign) = check_member(&config.peers, config.cluster, config.node) {
        // A node without peers never presents its certificate to a member.
        match roster.peers().is_empty() {
            true => warnings.push(foreign.to_string()),
            false => return Err(foreign.into()),
        }
    }
    warnings.extend(regions_that_do_not_fit(config, &roster.members()));
    Ok(warnings)
}

/// Compares the regions of the configuration with those of the members, which the log names once the node has run.
fn regions_that_do_not_fit(config: &NodeConfig, members: &[Member]) -> Vec<String> {
    let mut misfits = Vec::new();
    let own = members.iter().find(|member| member.id == config.node);
    if let Some(own) = own.filter(|own| own.region != config.region.as_str()) {
        misfits.push(format!(
            "`region` is {}, but the cluster has this node in {}, so the members disagree on where the \
             leader belongs. Set `region = \"{1}\"`. To move a node to another region, add a new member \
             there and remove this one (docs/operate/nodes.md)",
            config.region, own.region
        ));
    }
    // Regions listed after the last one that has a member have no effect: `muster cluster extend` lists them before
    // their node is added.
    let order = &config.raft.leader_regions;
    let has_member = |region: &str| members.iter().any(|member| member.region == region);
    let counting = order.iter().rposition(|region| has_member(region.as_str())).unwrap_or(order.len());
    for region in order[..counting].iter().filter(|region| !has_member(region.as_str())) {
        misfits.push(format!(
            "`raft.leader_regions` lists {region}, which has no member, so the leader is not where you \
             planned. Correct the list in every node.toml, and `order` in cluster.toml; `muster member \
             list` shows the members' regions"
        ));
    }
    misfits
}

/// Returns the reason if the archive is not writable. This is only a warning: the node still starts and keeps its whole
/// log, which would otherwise go unnoticed until the disk is full.
fn archive_is_shut(retention: &RetentionConfig) -> Option<String> {
    let dir = &retention.archive_directory;
    let probe = dir.join(format!(".muster-check-{}", std::process::id()));
    let written = std::fs::File::create_new(&probe).map(drop).and_then(|()| std::fs::remove_file(&probe));
    written.err().map(|error| {
        format!(
            "`retention.archive_directory`: {} cannot be written: {error}; create it for this node's user, \
             and make it writable in the systemd unit (ReadWritePaths) or the container (a volume). Until \
             then, the node keeps its whole log",
            dir.display()
        )
    })
}
