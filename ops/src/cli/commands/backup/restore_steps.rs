//! Restores a chosen backup: checks the preconditions, shows what will be kept and lost, and writes the data directory.

use super::create::{BackupReport, with_code, with_progress};
use super::restore::RestoreArguments;
use super::restore_losses::refuse_avoidable_loss;
use super::restore_members::{
    check_majority, refuse_old_addresses, refuse_removed_ids, refuse_running_cluster,
};
use super::restore_preview::{Preview, key_warnings, missing_device_keys};
use super::restore_theft::TheftReport;
use crate::cli::shared::options::Global;
use anyhow::Result;
use events::ids::{Generation, NodeId};
use events::keyring::Keyring;
use nodes::config::NodeConfig;
use nodes::node::{
    MissingKeys, RebuiltMembers, RestoreOutlook, check_before_restore, members_of, missing_keys, rehearsal,
    roster_of,
};
use nodes::peers::Roster;
use nodes_client::exit::usage;
use nodes_client::stderr::say;
use nodes_storage::backup::{
    self, Backup, BackupCatalog, Destinations, LastBackup, RestoreNote, RestoreOutcome, RestorePlan,
    RestoreRequest, RestoreTarget, generation_at,
};
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::RecordedMember;
use nodes_storage::theft_record::TheftRecord;
use ops_present::times::now;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Serialize)]
struct RestoreReport {
    #[serde(flatten)]
    backup: BackupReport,
    #[serde(flatten)]
    preview: Option<Preview>,
    missing_keys: MissingKeys,
    #[serde(skip_serializing_if = "Option::is_none")]
    theft: Option<TheftReport>,
}

/// A restore whose backup has been chosen.
pub(super) struct Restore<'a> {
    pub global: &'a Global,
    pub arguments: &'a RestoreArguments,
    pub config: NodeConfig,
    pub keyring: Keyring,
    pub target: RestoreTarget,
    pub catalog: &'a BackupCatalog,
    pub backup: &'a Backup,
    /// The backups that it is used instead of.
    pub damaged: Vec<&'a Backup>,
    pub notes: Vec<String>,
    pub theft: Option<TheftRecord>,
}

impl Restore<'_> {
    fn is_rebuild(&self) -> bool {
        self.target != RestoreTarget::BackupFiles
    }

    fn print(&self, preview: Option<Preview>, missing_keys: MissingKeys, text: &str) -> Result<()> {
        let theft = self.theft.map(|record| TheftReport::of(record, self.backup, &self.keyring));
        let warnings = theft.iter().flat_map(TheftReport::warnings).chain(key_warnings(&missing_keys));
        let warnings: String = warnings.map(|it| format!("warning: {it}\n")).collect();
        let report = RestoreReport { backup: BackupReport::of(self.backup), preview, missing_keys, theft };
        self.global.format().print(&report, |report| format!("{}\n{warnings}{text}", report.backup))
    }

    pub fn check(mut self) -> Result<()> {
        self.config.retention = None;
        let (_, missing) = self.plan(RestoreTarget::BackupFiles)?;
        let notes: String = self.notes.iter().map(|note| format!("note: {note}\n")).collect();
        self.print(None, missing, &format!("{notes}every file matches what was backed up"))
    }

    /// Verifies that the keyring can decrypt the state at `target`.
    fn plan(&self, target: RestoreTarget) -> Result<(RestorePlan<'_>, MissingKeys)> {
        let RestoreArguments { also, generation, allow_missing_device_keys, .. } = self.arguments;
        self.backup.check_segment_keys().map_err(with_code)?;
        let passed_over =
            if self.arguments.check { Vec::new() } else { self.catalog.passed_over(*generation) };
        let neighbor = self.catalog.later_neighbor(self.backup).filter(|_| !self.arguments.check);
        let request = RestoreRequest {
            target,
            also,
            damaged: &self.damaged,
            passed_over: &passed_over,
            neighbor: neighbor.as_ref(),
            successor: generation
                .filter(|_| !self.arguments.check)
                .and_then(|it| self.catalog.successor_of(it)),
            uses_survivors: !self.arguments.check,
            keeps_generation: generation.is_some(),
            allows_old_keyring: self.arguments.allow_stolen_keys,
        };
        let plan = with_progress(self.global, |progress| {
            RestorePlan::new(self.backup, &self.config.storage(), request, progress)
        })?;
        let missing = missing_keys(&plan, &self.keyring)?;
        match missing_device_keys(&missing).filter(|_| !allow_missing_device_keys) {
            Some(what) => Err(usage(format!(
                "{what}. Use a copy of the keyring that has the key, or another backup. To restore everything \
                 else and list those devices, pass --allow-missing-device-keys"
            ))),
            None => Ok((plan, missing)),
        }
    }

    pub async fn run(self) -> Result<()> {
        let Restore { global, arguments, config, backup, .. } = &self;
        nodes_client::tls::install_provider();
        let written = if arguments.rehearsal { rehearsal::isolated(config.clone()) } else { config.clone() };
        check_before_restore(&written).map_err(|error| {
            usage(format!("nothing was restored, because the node could not start: {error}"))
        })?;
        let roster = roster_of(backup, config);
        let waiting =
            RestoreNote::waiting_in(&config.data_directory).filter(|_| !arguments.without.is_empty());
        if let Some(note) = &waiting {
            let voters = Roster::open(config, Arc::new(OsDisk)).voters();
            check_majority(&voters, &arguments.without, note.rebuilt_in_term.is_some())?;
        } else if !self.is_rebuild() {
            check_majority(&roster.voters(), &arguments.without, false)?;
        }
        let predecessors: Vec<_> = self.catalog.histories().map(members_of).collect();
        let obstacle = match arguments.rehearsal {
            true => refuse_old_addresses(config, &predecessors),
            false => refuse_running_cluster(config, &roster, &predecessors).await,
        };
        let obstacle = match obstacle {
            Ok(()) if waiting.is_none() => Backup::check_destination(&config.storage()).map_err(with_code),
            checked => checked,
        };
        let obstacle = match obstacle {
            Err(error) if !arguments.dry_run => return Err(error),
            checked => checked.err(),
        };
        if let Some(waiting) = waiting.filter(|_| !arguments.dry_run) {
            let note = RestoreNote { without: arguments.without.clone(), ..waiting };
            backup::update_note(&config.storage(), &note).map_err(with_code)?;
            let text = format!(
                "node {} was already restored; only the list of members that it waits for has changed. Start it",
                config.node
            );
            return self.print(None, MissingKeys::default(), &text);
        }

        let (plan, missing) = self.plan(self.target)?;
        let outlook = self.outlook(&plan, &roster);
        let members = RebuiltMembers::new(config, &outlook.members)?;
        let voters = if self.is_rebuild() { members.voters() } else { roster.voters() };
        if self.is_rebuild() {
            check_majority(&voters, &arguments.without, true)?;
            refuse_removed_ids(&voters, &roster, &plan)?;
        }
        let loss = refuse_avoidable_loss(&plan, self.target, voters.len());
        let obstacle = if arguments.dry_run { obstacle.or(loss.err()) } else { loss.map(|()| None)? };
        let mut note = self.note(&plan, &voters, predecessors);
        let selection = arguments.undone.select(&outlook)?;
        let undecided = arguments.undone.require_decision(&outlook, &selection);
        note.store_selection(selection, &self.keyring);
        if !note.fits_in_file() {
            return Err(usage(
                "--repeat selects too many changes; select fewer, and save the others with --export",
            ));
        }
        let mut notes = self.notes.clone();
        for (node, member) in &outlook.members {
            if member.is_some() { &mut note.added_members } else { &mut note.former_members }.push(*node);
            notes.extend(
                member
                    .as_ref()
                    .filter(|it| !it.votes)
                    .map(|_| format!("also restore the learner, node {node}")),
            );
        }
        let is_old = |id: &NodeId| {
            members_of(backup).iter().any(|it| it.id == *id) || outlook.members.contains_key(id)
        };
        if self.is_rebuild() && voters.iter().any(is_old) && !is_old(&config.node) {
            notes.push("this node joined after the backup, so older nodes may not know it. Before you start any node, list all members in `[[members]]` on every node, and restore them again".to_owned());
        }
        let mut preview = Preview::of(&plan, self.target, voters, (&self.keyring, notes));
        (preview.undone, preview.incomplete) = (outlook.undone, outlook.incomplete);
        preview.repeated = note.repeat.iter().map(|change| change.id.clone()).collect();
        if arguments.dry_run {
            arguments.undone.export(&preview.undone)?;
            let obstacle = obstacle
                .or(undecided.err())
                .map(|why| format!("\nA real restore would be refused now: {why}"))
                .unwrap_or_default();
            let text = format!("{preview}\nNothing was changed{obstacle}");
            return self.print(Some(preview), missing, &text);
        }
        say(&preview.to_string());
        undecided?;
        arguments.undone.export(&preview.undone)?;
        let membership = members.encode()?;
        let outcome = with_progress(global, |progress| match self.is_rebuild() {
            true => backup::rebuild(&plan, &written.storage(), (membership, note), progress),
            false => backup::restore(backup, &written.storage(), &note, progress),
        })?;
        if self.is_rebuild() {
            members.store(&written);
        }
        if let Some(max_age_seconds) = self.upload_interval().filter(|_| !arguments.rehearsal) {
            LastBackup { taken_at: now(), max_age_seconds }.write_upload(&written.data_directory)?;
        }
        Destinations::restore(&written.data_directory, self.catalog)?;
        if let Some(record) = self.theft {
            record.write(&OsDisk, &written.data_directory)?;
        }
        let detail = match outcome {
            _ if arguments.rehearsal => " for a rehearsal".to_owned(),
            RestoreOutcome::NoArchive => String::new(),
            RestoreOutcome::KeptArchive => ", and its archive was left unchanged".to_owned(),
            RestoreOutcome::MovedArchive(to) => format!(", and its old archive is now {}", to.display()),
        };
        let next = match self.is_rebuild() {
            true if preview.voters.len() == 1 => "Start it",
            true => {
                "Restore every other member in the same way, then start all nodes that are not already waiting"
            }
            false => "Restore the other lost nodes, then start all nodes",
        };
        self.print(
            Some(preview),
            missing,
            &format!("node {} is restored{detail}, with every rollout paused. {next}", config.node),
        )
    }

    /// Replays the log only if the result can matter.
    fn outlook(&self, plan: &RestorePlan<'_>, roster: &Roster) -> RestoreOutlook {
        let known = roster.members();
        let configured = || self.config.members.iter().map(|member| member.id);
        let is_old =
            |id| roster.was_removed(id) || members_of(self.backup).iter().any(|member| member.id == id);
        let is_in_place = self.is_rebuild() && !self.arguments.rehearsal && configured().any(is_old);
        let may_differ = !plan.continued_by.is_empty()
            || !plan.removed_members.is_empty()
            || !known.iter().map(|it| (it.id, it.votes)).eq(configured().map(|id| (id, true)));
        if !(is_in_place && may_differ || plan.has_later_entries()) {
            return RestoreOutlook::default();
        }
        let branch_point =
            plan.successor.as_ref().and_then(|it| self.plan(RestoreTarget::Index(it.after)).ok());
        let mut outlook = RestoreOutlook::of(plan, branch_point.as_ref().map(|(plan, _)| plan));
        outlook.members.retain(|_, _| is_in_place);
        outlook
    }

    /// The seconds within which the old node was expected to upload a backup. Before 0.4.0, only the name shows an upload.
    fn upload_interval(&self) -> Option<u64> {
        const ASSUMED_SECONDS: u64 = 3_600;
        let recorded = LastBackup::read_upload(&OsDisk, &self.backup.data_directory()).ok().flatten();
        let is_off_site = matches!(self.backup.dir.file_name()?.to_str()?.split('-').next(), Some("a" | "b"));
        recorded.map(|it| it.max_age_seconds).or(is_off_site.then_some(ASSUMED_SECONDS))
    }

    fn note(
        &self,
        plan: &RestorePlan<'_>,
        voters: &BTreeSet<NodeId>,
        predecessors: Vec<Vec<RecordedMember>>,
    ) -> RestoreNote {
        let (seen, rehearsal) = (&self.catalog.generations | &plan.generations, self.arguments.rehearsal);
        let former = members_of(self.backup).into_iter().map(|member| member.id);
        RestoreNote {
            generation: generation_at(now())
                .max(seen.last().map_or(Generation(0), |highest| highest.saturating_add(1))),
            without: self.arguments.without.clone(),
            rebuilt_in_term: None,
            repeat: Vec::new(),
            reasons: None,
            reviewed: None,
            added_members: Vec::new(),
            former_members: former.filter(|id| self.is_rebuild() && !voters.contains(id)).collect(),
            restored: Some((plan.lineage.clone(), plan.last_index())),
            seen,
            predecessors: if rehearsal { Vec::new() } else { predecessors },
            rehearsal,
        }
    }
}
