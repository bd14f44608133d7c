//! `muster cluster install --update`: replaces the host's files, and undoes that unless its services end up at least
//! as healthy as they were.

mod actions;
mod changes;
mod diff;
mod health;
mod keys;
mod terminals;

use super::plan::Plan;
use super::service::{Action, Service};
use super::state::HostState;
use super::step::{Step, systemctl};
use crate::cluster::bundle::{Bundle, digest};
use anyhow::{Result, ensure};
use changes::Changes;
use nodes_client::exit::{CHECK_FAILED, REFUSED, coded};
use nodes_client::stderr::say;
use ops_present::output::{joined, name_of};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use terminals::{NatsServer, TerminalCount};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A service notices changed files, or exits because of them, within this time.
const HEALTHY_FOR: Duration = Duration::from_secs(3);
/// A member that has just been added or restarted counts within this time.
const MAJORITY_WITHIN: Duration = Duration::from_secs(15);

#[derive(clap::Args)]
pub struct UpdateOptions {
    /// Keep the host's version of this edited file, or of `all`; can be repeated
    #[arg(long, value_name = "FILE", requires = "update")]
    keep: Vec<PathBuf>,
    /// Replace this edited file, or `all`, with the bundle's version; can be repeated
    #[arg(long, value_name = "FILE", requires = "update")]
    replace: Vec<PathBuf>,
    /// Apply a bundle that is not newer than the installed one
    #[arg(long, requires = "update")]
    allow_older: bool,
    /// Accept a risk of an outage, such as a restart of a node without which the cluster has no majority
    #[arg(long, requires = "update")]
    allow_outage: bool,
    /// How long the services may take to become healthy, and the terminals to return after their login spread
    #[arg(long, value_name = "TIME", default_value = "2m", requires = "update", value_parser = events::span::read)]
    timeout: Duration,
}

#[derive(Serialize)]
pub struct Update<'a> {
    #[serde(flatten)]
    files: Changes,
    actions: BTreeMap<Service, Action>,
    #[serde(skip)]
    bundle: &'a Bundle,
    #[serde(skip)]
    plan: &'a Plan,
    #[serde(skip)]
    options: &'a UpdateOptions,
    #[serde(skip)]
    state: HostState,
}

/// The host before the update.
#[derive(Default)]
struct Baseline {
    /// The services that must run afterwards, and whether they were ready.
    services: BTreeMap<Service, bool>,
    terminals: TerminalCount,
}

impl<'a> Update<'a> {
    pub fn new(
        bundle: &'a Bundle,
        plan: &'a Plan,
        state: HostState,
        options: &'a UpdateOptions,
    ) -> Result<Self> {
        nodes_client::tls::install_provider();
        let files = Changes::find(plan, &state, options)?;
        let mut actions = state.pending.clone();
        for change in &files.changes {
            let action = actions::needed(change, bundle).max(actions.remove(&change.service));
            actions.extend(action.map(|action| (change.service, action)));
        }
        if plan.root.is_none() {
            actions.retain(|service, _| service.is_active());
            // An older program may not know a setting, or not reload it.
            if Service::Authorizer.runs_old_program() {
                actions.entry(Service::Authorizer).and_modify(|action| *action = Action::Restart);
            }
            for service in [Service::Nats, Service::Node, Service::Authorizer, Service::Console] {
                if state.files.values().any(|it| it.service == service)
                    && plan.files.values().all(|it| it.service != service)
                    && service.is_active()
                {
                    say(&format!(
                        "muster: warning: {} is no longer in the bundle, and gets no updates; disable it",
                        service.unit()
                    ));
                }
            }
        }
        Ok(Update { files, actions, bundle, plan, options, state })
    }

    pub fn is_empty(&self) -> bool {
        self.files.changes.is_empty() && self.actions.is_empty() && self.plan.steps().is_empty()
    }

    pub fn describe(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.plan.steps.iter().map(ToString::to_string));
        for change in &self.files.changes {
            lines.push(format!("{} {}", change.action, change.path.display()));
            lines.extend(change.differences.iter().map(|line| format!("    {line}")));
        }
        lines.extend(
            self.files
                .kept
                .iter()
                .map(|file| format!("keep {}, which differs from the bundle", file.display())),
        );
        lines.extend(
            self.actions.iter().map(|(service, action)| format!("{} {}", name_of(action), service.unit())),
        );
        lines.extend(self.plan.units.iter().map(ToString::to_string));
        lines
    }

    /// Fails if the update is forbidden, or lacks the operator's consent.
    pub async fn check(&self) -> Result<()> {
        let Update { files: Changes { changes, conflicts, .. }, bundle, plan, options, state, .. } = self;
        let refusal = |why: String| coded(REFUSED, format!("nothing was changed: {why}"));
        let is_newer = bundle.serial.follows(&state.serial);
        let is_edited = |change: &changes::Change| {
            change.old.is_some()
                && state
                    .files
                    .get(&state.relative(&change.path))
                    .is_none_or(|it| it.digest != digest(change.contents()[0]))
        };
        let is_successor = is_newer
            && !changes.iter().filter(|change| plan.keyring_files.contains(&change.path)).any(is_edited);
        keys::check_keyring(plan, changes, is_successor).map_err(|why| {
            refusal(format!("the bundle's keyring cannot replace this host's, because {why}"))
        })?;
        if keys::changed_issuer(changes).is_some_and(|[_, new]| state.former_issuers.contains(&new)) {
            return Err(refusal("nats.conf would return to an earlier ticket key. Run `muster source rotate` with the newest keyring".to_owned()));
        }
        if !is_newer && bundle.serial != state.serial && !options.allow_older {
            return Err(refusal(format!(
                "this host has bundle {}, and bundle {} does not follow it. It may come from an outdated copy of the cluster directory. To apply it anyway, pass --allow-older",
                state.serial.number, bundle.serial.number
            )));
        }
        // The terminals may be on other servers by now, so a second attempt would seem to work.
        if !options.allow_outage
            && self.nats_certificate().is_some_and(|new| Some(new) == state.rejected_certificate)
        {
            return Err(refusal("terminals did not reconnect with this NATS certificate. Once they trust it, pass --allow-outage".to_owned()));
        }
        if !conflicts.is_empty() {
            return Err(refusal(format!(
                "these files were edited on this host, or installed by version 0.3.0. Copy any edits to the cluster directory, and pass --replace or --keep with a file or `all`:\n  {}",
                joined(conflicts.iter().map(|file| file.display()), "\n  ")
            )));
        }
        if !options.allow_outage
            && self.actions.contains_key(&Service::Authorizer)
            && changes.iter().any(actions::moves_authorizer)
        {
            return Err(refusal("the authorizer would leave an address that the reverse proxy uses. Pass --allow-outage, and then change the proxy".to_owned()));
        }
        let started = Instant::now();
        let restarts_node = plan.root.is_none() && self.actions.get(&Service::Node) == Some(&Action::Restart);
        while restarts_node && !options.allow_outage && health::is_needed_for_majority().await {
            if started.elapsed() > MAJORITY_WITHIN.min(options.timeout) {
                return Err(refusal("the node must restart, but the cluster has no majority without it. Bring the other members back, or pass --allow-outage".to_owned()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub async fn apply(&mut self) -> Result<()> {
        let baseline = self.baseline().await?;
        Step::apply_all(&Vec::from_iter(&self.plan.steps))?;
        for change in self.files.changes.iter().filter(|change| keys::may_roll_back(self.plan, change)) {
            self.state.previous.insert(self.state.relative(&change.path), change.old.clone());
        }
        self.state.save()?;
        if let Err(error) = self.activate(&baseline).await {
            let result = match self.roll_back(&baseline).await {
                Ok(()) => "The previous files are back, except for the keyring".to_owned(),
                Err(error) => format!("The rollback has not made the host healthy either: {error:#}"),
            };
            return Err(coded(CHECK_FAILED, format!("{error:#}\n{result}")));
        }
        let state = &mut self.state;
        state.serial = self.bundle.serial.clone();
        state.files.clone_from(&self.files.installed);
        state.former_issuers.extend(keys::changed_issuer(&self.files.changes).map(|[old, _]| old));
        state.previous.clear();
        state.pending.clear();
        state.save()?;
        Step::apply_all(&Vec::from_iter(
            self.plan.units.iter().filter(|step| matches!(step, Step::Enable { .. })),
        ))
    }

    async fn baseline(&self) -> Result<Baseline> {
        let mut baseline = Baseline::default();
        if self.plan.root.is_some() || self.is_empty() {
            return Ok(baseline);
        }
        for service in BTreeSet::from_iter(self.plan.files.values().map(|file| file.service)) {
            if service.is_active() || self.starts(service) {
                baseline.services.insert(service, health::probe(service, true).await.is_ok());
            }
        }
        if self.actions.contains_key(&Service::Nats) {
            baseline.terminals = NatsServer::installed()?.count().await;
        }
        Ok(baseline)
    }

    /// The digest of the new certificate.
    fn nats_certificate(&self) -> Option<String> {
        let change = self
            .files
            .changes
            .iter()
            .find(|it| it.service == Service::Nats && it.path.ends_with("tls.pem"))?;
        Some(digest(change.contents()[1]))
    }

    fn starts(&self, service: Service) -> bool {
        self.plan.units.iter().any(|step| matches!(step, Step::Start { unit } if unit == service.unit()))
    }

    async fn activate(&mut self, baseline: &Baseline) -> Result<()> {
        for change in &self.files.changes {
            self.state.write(&self.state.relative(&change.path), change.new.as_ref())?;
        }
        if baseline.services.is_empty() {
            return Ok(());
        }
        systemctl(None, &["daemon-reload"])?;
        for (&service, &was_ready) in &baseline.services {
            if self.files.changes.iter().any(|change| change.service == service) {
                health::check_files(service, was_ready)?;
            }
        }
        if let Some(change) = self.files.changes.iter().find(|it| it.path.ends_with("authorizer.toml")) {
            health::check_upstreams(change.contents()).await?;
        }
        for (&service, &action) in &self.actions {
            self.state.pending.insert(service, action);
            self.state.save()?;
            systemctl(None, &[&name_of(&action), service.unit()])?;
        }
        Step::apply_all(&Vec::from_iter(
            self.plan.units.iter().filter(|step| matches!(step, Step::Start { .. })),
        ))?;
        self.wait_until_healthy(&baseline.services).await?;
        if self.actions.contains_key(&Service::Nats) {
            let waited = NatsServer::installed()?
                .wait_for_terminals(baseline.terminals, self.options.timeout, self.options.allow_outage)
                .await;
            waited.inspect_err(|_| self.state.rejected_certificate = self.nats_certificate())?;
        }
        Ok(())
    }

    async fn roll_back(&mut self, baseline: &Baseline) -> Result<()> {
        self.state.roll_back()?;
        if baseline.services.is_empty() {
            return Ok(());
        }
        systemctl(None, &["daemon-reload"])?;
        let (started, running): (BTreeMap<_, _>, _) =
            baseline.services.iter().partition(|(service, _)| self.starts(**service));
        for service in started.keys() {
            systemctl(None, &["stop", Service::unit(*service)])?;
        }
        for (service, action) in
            self.state.pending.iter().filter(|(service, _)| running.contains_key(service))
        {
            let action = if service.is_active() { *action } else { Action::Restart };
            systemctl(None, &[&name_of(&action), service.unit()])?;
        }
        self.state.pending.clear();
        self.state.save()?;
        self.wait_until_healthy(&running).await
    }

    async fn wait_until_healthy(&self, services: &BTreeMap<Service, bool>) -> Result<()> {
        let started = Instant::now();
        let mut healthy_since = started;
        while healthy_since.elapsed() < HEALTHY_FOR {
            tokio::time::sleep(POLL_INTERVAL).await;
            for (&service, &was_ready) in services {
                if let Err(error) = health::probe(service, was_ready).await {
                    // A service that has exited will not recover, and customers may depend on it.
                    ensure!(
                        service.is_active() && started.elapsed() < self.options.timeout,
                        "{} is not healthy: {error:#}",
                        service.unit()
                    );
                    healthy_since = Instant::now();
                }
            }
        }
        Ok(())
    }
}
