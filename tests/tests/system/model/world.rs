//! Takes steps in the simulation. Faults and changes of the whole cluster are here; the other actions have own files.

use super::action::Action::{self, *};
use super::action::{CUSTOMERS, INTERRUPTIONS, REGULARS, Step};
use super::client::{ADMINISTER, ASSIST, Role};
use super::customer::{Books, DAY, Dispute, MINUTE};
use super::exemptions;
use super::manual::{KEYRING_FULL, NO_BACKUP, NO_HIGHER_LEVEL, OLD_LEVEL};
use super::office::{Cluster as _, Model};
use super::outcome::{Outcome, Stop, require, was_taken};
use super::simulated::Simulated;
use events::ids::Slot;
use events::keyring::rotation::KeyList;
use events::log::horizon::Horizon;
use events::log::merkle::{Frontier, TreeHash};
use events::vocabulary::{HorizonAdvanced, KeyringChanged, LevelRaised, SegmentBoundary};
use nodes::api::ApiDeps;
use nodes::leader::rewrap::Rewrapper;
use ops_simulation::Rules;
use projector::SNAPSHOT_VERSION as NEWEST_LEVEL;
use serde_json::json;

pub type World<'a> = Model<Simulated<'a>>;

/// docs/terminals/porting.md#storage-failures
pub const RESET_COOLDOWN: u64 = 45 * MINUTE;

impl World<'_> {
    pub fn run<'s>(&mut self, steps: impl Iterator<Item = &'s Step>) -> Outcome {
        self.cluster.pass(30);
        self.use_level()?;
        steps.enumerate().try_for_each(|(number, step)| self.step(number + 1, *step))?;
        self.watch(true)?;
        (0..CUSTOMERS).try_for_each(|customer| self.check_paid_time(customer))
    }

    pub fn step(&mut self, number: usize, step: Step) -> Outcome {
        let step = self.available(step);
        self.begin(number, step);
        let Step(customer, _, action) = step;
        let license = self.books.customers[customer].license.as_ref();
        let ends_suspension =
            action == Resume && license.is_some_and(|it| it.has_hold("suspension", self.cluster.now()));
        let is_exempt = self.books.level < NEWEST_LEVEL
            && self.books.level
                < exemptions::first_level(
                    action,
                    &license.cloned().unwrap_or_default(),
                    &self.books,
                    self.cluster.now(),
                );
        let outcome = require(!is_exempt, OLD_LEVEL).and_then(|()| self.take(step));
        self.cluster.rig.tally.count(action, &outcome);
        // Ending a suspension is a decision in the device's favor.
        if was_taken(outcome)? && ends_suspension {
            self.cluster.lenient_until = self.cluster.now() + 61 * MINUTE;
        }
        self.confirm_reset_terminal()?;
        self.cluster.pass(1);
        match action {
            Wait(_) | Restore | RaiseLevel => {
                (0..REGULARS).try_for_each(|customer| self.check_paid_time(customer))
            }
            _ => self.check_paid_time(customer),
        }
    }

    fn take(&mut self, step: Step) -> Outcome {
        let Step(_, _, action) = step;
        match action {
            Watch => self.watch(false),
            TimeOut(fate) => {
                self.cluster.timeout = Some(fate);
                Ok(())
            }
            Interrupt(which) => {
                self.cluster.interruption = Some(INTERRUPTIONS[which]);
                Ok(())
            }
            Browse => self.check_console(),
            StartAtLevel(_) | StartWithoutCatalog => Ok(()),
            RotateKeys => self.rotate_keys(),
            ExpireHistory => self.expire_history(),
            BackUp => self.back_up(),
            Restore => self.restore(),
            NodeClocks(days) => self.jump_node_clocks(days),
            Wait(days) => self.wait(days),
            Unattended => {
                self.cluster.pass(30 * 60);
                Ok(())
            }
            Chore(which) => self.chore(which),
            Settle => self.settle_at_home(),
            Move => self.move_terminals(false),
            MoveCopies => self.move_terminals(true),
            TypeCodeOnCopy => self.type_code_on_copy(),
            Reboot
            | Reset
            | Offline { .. }
            | CutPower { .. }
            | LoseWrites
            | FailFlash
            | TerminalClock { .. } => self.disturb(action),
            CloneTerminal { owner_reboots, review } => self.clone_terminal(owner_reboots, review),
            StartCopy => self.start_copy(),
            StopCopies => self.stop_copies(),
            ResetCopies => self.reset_copies(),
            ShareToken => self.share_token(),
            Flood { zombies, is_long } => self.flood(zombies, is_long),
            Forge => self.forge(),
            RaiseLevel => self.raise_level().map(|()| self.repeat_after_restore(step)),
            _ => self.request(action).map(|()| self.repeat_after_restore(step)),
        }
    }

    /// Takes an action of a shop, a customer or staff, and checks what it does to the customer's future.
    fn request(&mut self, action: Action) -> Outcome {
        let before = self.situation();
        let outcome = self.assist(action);
        if matches!(outcome, Ok(()) | Err(Stop::Refused(_))) {
            self.check_outlook(before, action, outcome.is_ok())?;
        }
        outcome
    }

    /// The current customer's terminal, which is switched on.
    pub fn terminal(&mut self) -> usize {
        let terminal = self.books.customers[self.customer].terminal;
        self.cluster.terminal(terminal);
        terminal
    }

    pub fn device_path(&self, terminal: usize, route: &str) -> String {
        format!("/v1/devices/{}{route}", self.cluster.fleet.device(terminal))
    }

    pub fn wait(&mut self, days: u64) -> Outcome {
        self.cluster.fleet.sleep(days * 86_400);
        self.cluster.heal_within(2 * MINUTE);
        self.end_old_disputes(days * DAY);
        // Ledger entries are merged after 400 days, and can then no longer be undone.
        self.books.customers.iter_mut().filter(|_| days > 100).for_each(|customer| customer.undo = None);
        Ok(())
    }

    pub fn disturb(&mut self, action: Action) -> Outcome {
        let terminal = self.terminal();
        let cluster = &mut self.cluster;
        match action {
            Reset => return self.reset(terminal),
            Offline { minutes } => {
                cluster.fleet.disconnect(terminal);
                cluster.pass(60 * minutes);
                cluster.connect(terminal);
                cluster.heal_within(6 * MINUTE);
                return Ok(());
            }
            CutPower { after_steps } => {
                cluster.fleet.cut_power(terminal);
                cluster.fleet.cut_power_in(terminal, after_steps);
                cluster.fleet.switch_on(terminal);
                cluster.pass(5);
            }
            LoseWrites => {
                cluster.reboot(terminal);
                cluster.pass(70);
                cluster.fleet.discard_writes(terminal);
                // A terminal without a session is then like one that was reset.
                let is_repeated = std::mem::replace(&mut self.books.devices[terminal].has_lost_writes, true);
                let may_wait = is_repeated && !self.books.handles_terminal_faults();
                self.books.devices[terminal].was_copied_since_confirmation = true;
                cluster.heal_within(5 * MINUTE + if may_wait { RESET_COOLDOWN } else { 0 });
                cluster.terminal(terminal).suspect_until = cluster.now() + DAY;
            }
            FailFlash => {
                cluster.fleet.set_flash_worn_out(terminal, true);
                cluster.reboot(terminal);
                cluster.pass(70);
                if self.books.handles_terminal_faults() {
                    // The agent's I/O layer sends this report, which must change nobody's service.
                    let device = cluster.fleet.device(terminal);
                    cluster.fleet.commit(&[events::vocabulary::StorageFailed { device }.into()]);
                }
                cluster.fleet.set_flash_worn_out(terminal, false);
            }
            TerminalClock { days_ahead } => {
                cluster.fleet.set_terminal_clock_ahead(terminal, days_ahead * DAY as i64)
            }
            _ => {}
        }
        cluster.reboot(terminal);
        Ok(())
    }

    /// The manual promises service at once after two resets in a row, or after one if the device is not legitimate.
    fn reset(&mut self, terminal: usize) -> Outcome {
        let now = self.cluster.now();
        let known = self.cluster.terminal(terminal);
        let burst = if now >= known.suspect_until.max(known.disputed_until) { 2 } else { 1 };
        let cooldown_ends = known.resets.last().map_or(0, |last| last + RESET_COOLDOWN);
        if cooldown_ends <= now {
            known.resets.clear();
        }
        let mut starts = if known.resets.len() < burst { now } else { cooldown_ends };
        // The activation of a restricted device may count as its first reset.
        if !self.books.devices[terminal].is_free(now) || !self.books.handles_terminal_faults() {
            starts = starts.max(now + RESET_COOLDOWN);
        }
        let over_by = starts + 8 * MINUTE;
        known.resets.push(over_by);
        self.cluster.heal_within(over_by - now);
        self.cluster.reset(terminal);
        self.end_decision(terminal);
        self.cluster.pass(150);
        self.books.devices[terminal].awaits_confirmation = self.books.devices[terminal].has_confirmed_owner;
        Ok(())
    }

    fn raise_level(&mut self) -> Outcome {
        require(self.books.level < NEWEST_LEVEL, NO_HIGHER_LEVEL)?;
        self.books.forget_ended_suspensions(self.cluster.now());
        self.books.level = self.books.next_level();
        self.cluster.fleet.commit(&[LevelRaised { level: self.books.level }.into()]);
        if self.books.has_timeline() {
            self.follow_upgrade_of_ledgers();
        }
        self.use_level()
    }

    fn use_level(&mut self) -> Outcome {
        self.role = Role::Usual;
        if self.books.level >= projector::features::BUSINESS_RULES {
            self.cluster.fleet.adopt(&Rules::shipped_for(self.books.level));
        }
        if self.books.has_ledgers() && self.defines_plans {
            self.define_plans(self.books.plans_have_news)?;
        }
        Ok(())
    }

    fn rotate_keys(&mut self) -> Outcome {
        let cluster = &mut self.cluster;
        let mut keyring = (*cluster.fleet.keyring().current()).clone();
        // A backup of an older level cannot follow the keyring.
        require(self.backup.iter().all(|(books, _)| books.level >= 13), OLD_LEVEL)?;
        for list in [KeyList::Device, KeyList::Session, KeyList::Ticket, KeyList::Cluster] {
            keyring.stage(list, &mut cluster.chance).map_err(|_| Stop::Skipped(KEYRING_FULL))?;
            keyring.promote(list).unwrap();
        }
        cluster.fleet.keyring().replace(keyring);
        self.arrange(
            ADMINISTER,
            "/v1/authorizer/keys/rotate",
            json!({ "revoke_previous": self.customer == 0 }),
        )?;
        self.follow_keyring();
        Ok(())
    }

    /// Does what the leader and the authorizer do when the keyring is ahead of the log.
    fn follow_keyring(&mut self) {
        let cluster = &mut self.cluster;
        let ApiDeps { keyring, entropy, projector, proposer, .. } = cluster.rig.api.deps.clone();
        let [key_sets, ticket_keys] =
            [KeyList::Cluster, KeyList::Ticket].map(|list| keyring.current().progress(list));
        if self.books.level >= 13 {
            cluster.fleet.commit(&[KeyringChanged { key_sets, ticket_keys }.into()]);
        }
        let rewrapper = Rewrapper { keyring, entropy, projector, proposer };
        cluster.rig.api.run(&mut cluster.fleet, rewrapper.step(Slot(0))).unwrap().0.unwrap();
        cluster.edge.fetch_keys(&cluster.fleet).unwrap();
    }

    /// The simulation has no segment files, so only the state expires.
    fn expire_history(&mut self) -> Outcome {
        self.write(
            ADMINISTER,
            "/v1/retention",
            json!({ "action": "set", "max_age_seconds": 30 * 86_400, "confirm": true }),
        )?;
        let mut horizon = self.cluster.fleet.projector().read(|it| Horizon {
            index: it.applied(),
            stamp: it.stamp(),
            generation: it.generation(),
            ..Horizon::default()
        });
        self.books.expired_through = horizon.index;
        let mut tree = Frontier::default();
        (0..=horizon.index).for_each(|_| tree.push(TreeHash::default()));
        horizon.frontier = tree.encode();
        self.cluster.fleet.commit(&[SegmentBoundary {}.into()]);
        // Time in which the log stands still does not count.
        (0..34 * 48).for_each(|_| self.cluster.fleet.skip_seconds(1_800));
        self.end_old_disputes(34 * DAY);
        self.wait(1)?;
        self.cluster.fleet.commit(&[HorizonAdvanced { horizon }.into()]);
        Ok(())
    }

    fn back_up(&mut self) -> Outcome {
        self.note_backup();
        self.cluster.backup = Some(self.cluster.fleet.back_up());
        self.cluster.terminals.values_mut().for_each(|it| it.has_new_chip = false);
        Ok(())
    }

    /// Follows docs/operate/recovery.md. Agents and the authorizer keep their state.
    fn restore(&mut self) -> Outcome {
        let backup = self.cluster.backup.take().ok_or(Stop::Skipped(NO_BACKUP))?;
        let before = self.books.clone();
        let lost = self.roll_back();
        let cluster = &mut self.cluster;
        let now = cluster.now();
        for (terminal, device) in self.books.devices.iter_mut().enumerate() {
            if cluster.has_copy(terminal) || device.dispute != before.devices[terminal].dispute {
                device.dispute = Dispute::Open;
            }
        }
        // A customer whose purchase is lost plays on until the shop has repeated it.
        let soon = now + 10 * MINUTE;
        let mut buyers = Vec::from_iter(before.customers[..REGULARS].iter().map(|it| it.terminal));
        buyers.retain(|&terminal| {
            let device = &self.books.devices[terminal];
            let is_lost =
                self.books.license_on(terminal).is_none() && before.entitlements(terminal, soon).is_some();
            is_lost
                && self.books.has_ledgers()
                && device.is_free(now)
                && !device.is_bound
                && cluster.play(terminal).is_ok()
        });
        // No real restore ends in the millisecond in which the lost cluster issued its last token.
        cluster.fleet.skip_seconds(1);
        cluster.fleet.restore(&backup, (now / 1_000) as u32);
        cluster.restart_api();
        for terminal in Vec::from_iter(cluster.terminals.keys().copied()) {
            cluster.connect(terminal);
            // The cluster cannot reach a retired terminal, so its screen is not promised to agree.
            if cluster.fleet.screen(terminal).is_none()
                && !self.books.devices.get(terminal).is_some_and(|it| it.is_retired)
            {
                cluster.fleet.switch_on(terminal);
            }
            let [had, has] = [&before, &self.books].map(|books| books.license_on(terminal).map(|it| &it.id));
            if has.is_none() || had != has {
                cluster.terminal(terminal).keeps_token_until = now + 3 * DAY;
                cluster.terminal(terminal).activated_with = None;
            }
            // The token of a lost renewal stays valid, too.
            let has_ended = self.books.license_on(terminal).is_some_and(|it| it.service_ends(now) == now);
            if has_ended && before.entitlements(terminal, now).is_some() {
                cluster.terminal(terminal).keeps_token_until = now + 3 * DAY;
            }
        }
        cluster.lenient_until = cluster.lenient_until.max(now + 11 * MINUTE);
        cluster.heal_within(10 * MINUTE);
        self.follow_keyring();
        self.cluster.pass(4 * 60);
        self.play(&buyers)?;
        self.repeat_key_changes(&before)?;
        lost.into_iter().try_for_each(|(number, step)| self.step(number, step))?;
        self.cluster.heal_within(5 * MINUTE);
        self.back_up()
    }

    /// The runbook repeats these first, because the restored cluster refuses a chip that was replaced since the backup.
    fn repeat_key_changes(&mut self, before: &Books) -> Outcome {
        let replaced = self.cluster.terminals.iter().filter(|(_, it)| it.has_new_chip);
        let mut keys =
            Vec::from_iter(replaced.filter_map(|(at, it)| Some((*at, it.chip.as_ref()?.public()))));
        keys.retain(|(terminal, _)| self.books.devices[*terminal].is_bound);
        for (terminal, key) in keys {
            let is_bound = before.devices[terminal].is_bound;
            let (route, body) = match is_bound {
                true => ("/bind", json!({ "key": key, "replace": true })),
                false => ("/unbind", json!({})),
            };
            self.arrange(ASSIST, &self.device_path(terminal, route), body)?;
            self.books.devices[terminal].is_bound = is_bound;
        }
        Ok(())
    }

    fn jump_node_clocks(&mut self, days: u64) -> Outcome {
        self.watch(false)?;
        self.back_up()?;
        self.cluster.fleet.set_node_clocks_ahead((days * DAY) as i64);
        self.cluster.pass(120);
        self.cluster.fleet.set_node_clocks_ahead(0);
        self.restore()
    }
}
