//! Generates the terminals' messages: an activation, then one heartbeat per interval, with occasional reboots, changes
//! of NATS user, and outages.

use super::LogPlan;
use super::active_fleet::UsableSessions;
use super::daily_work::DailyWork;
use super::factory::{code, device, source, wrapped};
use super::writer::LogWriter;
use anyhow::Result;
use events::batch::{Batch, HeartbeatRow};
use events::ids::{BootId, Epoch, Sequence, Slot, SourceId};
use events::limits::{BATCH_HEARTBEATS_MAX, SPOOLED_BODIES_MAX};
use events::time::Timestamp;
use events::vocabulary::heartbeat::{HeartbeatBody, SpooledBody, condition};
use events::vocabulary::rejection::{RejectionCount, RejectionReason};
use events::vocabulary::{
    DeviceActivated, Event, HeartbeatObserved, RejectionSummary, SessionResumed, SpoolDrained,
};
use ops_simulation::Chance;
use testkit::sample;

/// Activations per batch.
const ACTIVATED_AT_ONCE: u32 = 256;
/// How many batches after the next one a late heartbeat arrives.
const LATE_BATCHES: u64 = 3;
/// How often rejections of unknown devices are summarized, in milliseconds of log time.
const REFUSALS_EVERY_MILLIS: u64 = 60_000;
/// The number of leader terms in the whole log.
const LEADERS: u64 = 4;
/// The size of an activation without its code: header, encapsulated key, ciphertext and tag.
const TRANSCRIPT_BYTES: usize = 411;

/// The terminal state needed to generate its next message.
#[derive(Clone, Copy, Default)]
struct Terminal {
    epoch: Epoch,
    sequence: Sequence,
    /// The number of its last heartbeat since boot.
    number: u32,
    boot_count: u32,
    /// Low half of the index of the last verdict that it verified.
    seen: u32,
    /// Rounds until it is online again.
    silent: u8,
    /// Rounds in which it was offline, which is the number of heartbeats in its spool.
    spooled: u8,
    away: bool,
}

/// What happens instead of a regular heartbeat.
enum Incident {
    /// It never arrives.
    Lost,
    /// It arrives after later ones.
    Late,
    /// It arrives twice.
    Repeated,
    /// The terminal's clock went back.
    ClockRollback,
    /// The terminal moves to another network, and so to another NATS user.
    Roaming,
    Reboot,
    /// No network for a while. Its spooled heartbeats come later.
    Outage,
}

pub(super) struct Fleet<'a> {
    plan: &'a LogPlan,
    chance: Chance,
    sessions: Option<&'a UsableSessions<'a>>,
    terminals: Vec<Terminal>,
    /// Late rows, each with the number of the batch in which it arrives.
    late: Vec<(u64, HeartbeatRow)>,
    /// Terminals with an event in the open batch. The projector applies a batch's rows before its events.
    outspoken: Vec<Slot>,
    refusals_due: u64,
    daily: DailyWork,
    /// Committed batches of heartbeats, and the rows in them.
    batches: u64,
    written: u64,
}

impl<'a> Fleet<'a> {
    pub(super) fn new(plan: &'a LogPlan, chance: Chance) -> Self {
        let terminal = Terminal { boot_count: 1, ..Terminal::default() };
        Fleet {
            plan,
            chance,
            sessions: None,
            terminals: vec![terminal; plan.devices as usize],
            late: Vec::new(),
            outspoken: Vec::new(),
            refusals_due: 0,
            daily: DailyWork::default(),
            batches: 0,
            written: 0,
        }
    }

    /// Terminals activate with these sessions.
    pub(super) fn with(self, sessions: &'a UsableSessions<'a>) -> Self {
        Fleet { sessions: Some(sessions), ..self }
    }

    fn source(&self, unit: u32, away: bool) -> Result<SourceId> {
        match self.sessions {
            Some(UsableSessions { sources, .. }) => Ok(sources[unit as usize % sources.len()].clone()),
            None => source(self.plan, unit, away),
        }
    }

    /// Each terminal activates with its code and sends one heartbeat.
    pub(super) fn activate(
        &mut self,
        writer: &mut LogWriter,
        go_on: &mut dyn FnMut(u32) -> Result<()>,
    ) -> Result<()> {
        for first in (0..self.plan.devices).step_by(ACTIVATED_AT_ONCE as usize) {
            let end = self.plan.devices.min(first + ACTIVATED_AT_ONCE);
            writer.pass(100);
            let mut activations = Vec::new();
            for unit in first..end {
                activations.push(self.activation(writer, unit)?);
            }
            writer.commit_events(activations)?;
            writer.pass(100);
            let mut heard = Vec::new();
            for unit in first..end {
                heard.push(self.observed(writer, unit)?.into());
            }
            writer.commit_events(heard)?;
            go_on(end)?;
        }
        Ok(())
    }

    /// Writes the plan's heartbeats.
    pub(super) fn beat(
        &mut self,
        writer: &mut LogWriter,
        go_on: &mut dyn FnMut(u64) -> Result<()>,
    ) -> Result<()> {
        let begin = writer.now().as_millis();
        let interval = u64::from(self.plan.interval_seconds) * 1000;
        let mut order = self.order();
        let (mut batch, mut turns) = (writer.batch(), 0_u64);
        self.refusals_due = begin + REFUSALS_EVERY_MILLIS;
        while self.room(&batch) > 0 {
            // Each terminal has a fixed time within the interval, with some network jitter.
            let place = (turns % order.len() as u64) as usize;
            let other = (place + self.chance.index(64)).min(order.len() - 1);
            order.swap(place, other);
            let unit = order[place];
            turns += 1;
            if self.outspoken.contains(&Slot(unit)) {
                batch = self.commit(writer, batch)?;
            }
            self.say(writer, unit, &mut batch)?;
            if batch.heartbeats.len() >= self.plan.batch as usize {
                writer.be_at(begin + turns * interval / order.len() as u64);
                batch = self.commit(writer, batch)?;
                go_on(self.written)?;
            }
        }
        self.commit(writer, batch)?;
        go_on(self.written)
    }

    /// Simulates clones of the first terminals. A clone has the same keys, so one heartbeat arrives twice with
    /// different contents.
    pub(super) fn copy(
        &mut self,
        writer: &mut LogWriter,
        go_on: &mut dyn FnMut() -> Result<()>,
    ) -> Result<()> {
        for unit in 0..self.plan.copied.min(self.plan.devices) {
            writer.pass(100);
            let own = self.observed(writer, unit)?;
            let elsewhere = source(self.plan, unit, true)?;
            let of_copy = HeartbeatObserved { digest: !own.digest, source: elsewhere, ..own.clone() };
            writer.commit_events([own.into()])?;
            writer.commit_events([of_copy.into()])?;
            go_on()?;
        }
        Ok(())
    }

    /// Heartbeats that are still to be written, without those in the open batch.
    fn room(&self, batch: &Batch) -> u64 {
        self.plan.heartbeats.saturating_sub(self.written + batch.heartbeats.len() as u64)
    }

    /// The devices, sorted by their offset within the heartbeat interval.
    fn order(&mut self) -> Vec<u32> {
        let mut order: Vec<u32> = (0..self.plan.devices).collect();
        for last in (1..order.len()).rev() {
            order.swap(last, self.chance.index(last + 1));
        }
        order
    }

    /// Commits the open batch and begins the next.
    fn commit(&mut self, writer: &mut LogWriter, mut batch: Batch) -> Result<Batch> {
        self.batches += 1;
        self.bring_late(&mut batch);
        let now = writer.now().as_millis();
        if now >= self.refusals_due {
            self.refusals_due = now + REFUSALS_EVERY_MILLIS;
            batch.push(&self.refusals(writer.now())?)?;
        }
        self.outspoken.clear();
        let (before, part) = (self.written, (self.plan.heartbeats / LEADERS).max(1));
        self.written += batch.heartbeats.len() as u64;
        writer.commit(&batch)?;
        self.daily.write_if_due(writer, self.plan)?;
        if self.written / part > before / part && self.written < self.plan.heartbeats {
            writer.lead()?;
        }
        Ok(writer.batch())
    }

    fn bring_late(&mut self, batch: &mut Batch) {
        let mut at = 0;
        while at < self.late.len() && self.room(batch) > 0 && batch.heartbeats.len() < BATCH_HEARTBEATS_MAX {
            if self.late[at].0 > self.batches {
                at += 1;
                continue;
            }
            let (_, row) = self.late.swap_remove(at);
            let epoch = self.terminals[row.slot.index()].epoch;
            // A heartbeat of an earlier epoch is not a routine one.
            if epoch.low_bits() == row.epoch_low && !self.outspoken.contains(&row.slot) {
                batch.heartbeats.push(row);
            }
        }
    }

    /// Generates one terminal's messages for this round.
    fn say(&mut self, writer: &LogWriter, unit: u32, batch: &mut Batch) -> Result<()> {
        let terminal = &mut self.terminals[unit as usize];
        if terminal.silent > 0 {
            terminal.silent -= 1;
            terminal.number += 1;
            return Ok(());
        }
        if terminal.spooled > 0 {
            let drained = self.drain(writer, unit)?;
            self.outspoken.push(Slot(unit));
            return Ok(batch.push(&drained.into())?);
        }
        let incident =
            (self.chance.number().is_multiple_of(self.plan.incidents.into())).then(|| self.incident());
        match incident {
            None => batch.heartbeats.push(self.row(writer, unit)),
            Some(Incident::Lost) => drop(self.row(writer, unit)),
            Some(Incident::Late) => {
                let row = self.row(writer, unit);
                let round = u64::from(self.plan.devices / self.plan.batch);
                self.late.push((self.batches + round + LATE_BATCHES, row));
            }
            Some(Incident::Repeated) => {
                let row = self.row(writer, unit);
                batch.heartbeats.push(row);
                if self.room(batch) > 0 && batch.heartbeats.len() < BATCH_HEARTBEATS_MAX {
                    batch.heartbeats.push(row);
                }
            }
            Some(Incident::ClockRollback) => {
                let row = HeartbeatRow { condition: condition::CLOCK_ROLLBACK, ..self.row(writer, unit) };
                batch.heartbeats.push(row);
            }
            Some(Incident::Roaming) => {
                self.terminals[unit as usize].away ^= true;
                batch.push(&self.observed(writer, unit)?.into())?;
                self.outspoken.push(Slot(unit));
            }
            Some(Incident::Reboot) => {
                batch.push(&self.resume(writer, unit)?)?;
                batch.push(&self.observed(writer, unit)?.into())?;
                self.outspoken.push(Slot(unit));
            }
            Some(Incident::Outage) => {
                let rounds = 1 + self.chance.index(SPOOLED_BODIES_MAX) as u8;
                let terminal = &mut self.terminals[unit as usize];
                (terminal.silent, terminal.spooled) = (rounds - 1, rounds);
                terminal.number += 1;
            }
        }
        Ok(())
    }

    fn incident(&mut self) -> Incident {
        match self.chance.index(20) {
            0..5 => Incident::Lost,
            5..9 => Incident::Late,
            9 => Incident::Repeated,
            10..13 => Incident::ClockRollback,
            13..16 => Incident::Roaming,
            16..19 => Incident::Reboot,
            _ => Incident::Outage,
        }
    }

    fn row(&mut self, writer: &LogWriter, unit: u32) -> HeartbeatRow {
        let digest = self.chance.number() as u32;
        let terminal = &mut self.terminals[unit as usize];
        terminal.sequence += 1;
        terminal.number += 1;
        let seen_low = std::mem::replace(&mut terminal.seen, writer.next_index() as u32);
        HeartbeatRow {
            slot: Slot(unit),
            epoch_low: terminal.epoch.low_bits(),
            sequence: terminal.sequence,
            digest,
            seen_low,
            unacked: 1,
            condition: 0,
        }
    }

    fn observed(&mut self, writer: &LogWriter, unit: u32) -> Result<HeartbeatObserved> {
        let row = self.row(writer, unit);
        let terminal = self.terminals[unit as usize];
        let (plan, seen) = (self.plan, u64::from(row.seen_low));
        Ok(HeartbeatObserved {
            device: device(plan, unit),
            epoch: terminal.epoch,
            sequence: row.sequence,
            seen,
            acked: row.sequence - 1,
            digest: row.digest,
            source: self.source(unit, terminal.away)?,
            body: HeartbeatBody {
                number: terminal.number,
                uptime_seconds: terminal.sequence.0.saturating_mul(plan.interval_seconds),
                firmware: 1,
                ..HeartbeatBody::default()
            },
        })
    }

    /// The first heartbeat after an outage, with the spooled ones.
    fn drain(&mut self, writer: &LogWriter, unit: u32) -> Result<SpoolDrained> {
        let heartbeat = self.observed(writer, unit)?;
        let terminal = &mut self.terminals[unit as usize];
        let missed = u32::from(std::mem::take(&mut terminal.spooled));
        let (last, boot_count) = (terminal.number - 1, terminal.boot_count);
        let interval = self.plan.interval_seconds;
        let body = |ago: u32| SpooledBody {
            boot_count,
            number: last - ago,
            uptime_seconds: interval.saturating_mul(last - ago),
            firmware: 1,
            made: Timestamp::from_millis(writer.now().as_millis() - u64::from((ago + 1) * interval) * 1000),
            condition: 0,
        };
        Ok(SpoolDrained { heartbeat, spooled: (0..missed).map(body).collect() })
    }

    fn activation(&mut self, writer: &LogWriter, unit: u32) -> Result<Event> {
        let source = self.source(unit, false)?;
        let chance = &mut self.chance;
        let (transcript, signature) =
            (chance.bytes::<TRANSCRIPT_BYTES>().to_vec(), chance.bytes::<96>().to_vec());
        let (boot, server_nonce) = (BootId::from_bytes(chance.bytes()), chance.bytes());
        let terminal = &mut self.terminals[unit as usize];
        terminal.epoch = Epoch(1);
        terminal.seen = writer.next_index() as u32;
        Ok(DeviceActivated {
            code: Some(code(self.plan, unit)),
            transcript,
            signature,
            ticket_applied: writer.next_index() - 1,
            boot,
            boot_count: terminal.boot_count,
            epoch: terminal.epoch,
            server_nonce,
            resumption: self
                .sessions
                .map_or_else(|| wrapped(chance), |real| real.secrets[unit as usize].clone()),
            ..sample::activation(device(self.plan, unit), source)
        }
        .into())
    }

    fn resume(&mut self, writer: &LogWriter, unit: u32) -> Result<Event> {
        let boot = BootId::from_bytes(self.chance.bytes());
        let (server_nonce, client_nonce) = (self.chance.bytes(), self.chance.bytes());
        let resumption = wrapped(&mut self.chance);
        let terminal = &mut self.terminals[unit as usize];
        let from_epoch = terminal.epoch;
        terminal.epoch += 1;
        terminal.boot_count += 1;
        (terminal.sequence, terminal.number) = (Sequence::NONE, 0);
        Ok(SessionResumed {
            from_epoch,
            epoch: terminal.epoch,
            client_nonce,
            server_nonce,
            ticket_applied: writer.next_index() - 1,
            boot,
            boot_count: terminal.boot_count,
            resumption,
            ..sample::resume(device(self.plan, unit), source(self.plan, unit, terminal.away)?)
        }
        .into())
    }

    /// Refusals of unknown devices, too few to raise a flag.
    fn refusals(&mut self, now: Timestamp) -> Result<Event> {
        let unit = self.chance.index(self.plan.devices as usize) as u32;
        let entry = RejectionCount {
            source: source(self.plan, unit, false)?,
            reason: RejectionReason::NotAuthentic,
            device: None,
            count: 1,
        };
        let from = Timestamp::from_millis(now.as_millis().saturating_sub(2000));
        Ok(RejectionSummary { node: 1, from, until: now, entries: vec![entry], overflow: 0 }.into())
    }
}
