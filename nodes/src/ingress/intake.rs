//! The loop that takes messages from the bus and admits them, burst by burst. One task owns all of admission, so that
//! it needs no locks of its own.

use super::activation::Activations;
use super::ban_list::BanList;
use super::buckets::{PairBuckets, Rate};
use super::context::IngressContext;
use super::heartbeat::Heartbeats;
use super::hello::Hellos;
use super::inbound_message::InboundMessage;
use super::membership::Membership;
use super::parking::{ParkingExit, ParkingLot, WaitCondition};
use super::resume::Resumes;
use super::tamper::TamperReports;
use super::update::Updates;
use super::{AdmissionOutput, IngressLimits};
use crate::bus::subject::UpKind;
use crate::bus::{Bus, BusHealth, Message};
use events::ids::{LogIndex, Slot};
use events::vocabulary::rejection::RejectionReason;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The retry interval for joining the queue group.
const REJOIN_AFTER: Duration = Duration::from_secs(1);
/// The time limit for draining messages that were delivered before this node left the group.
const DRAIN_WITHIN: Duration = Duration::from_secs(2);

/// While only heartbeats arrive, the bus may delay messages by this fraction of the heartbeat interval,
const DELAYS_PER_INTERVAL: u32 = 12_000;
/// and by at most this much, because a user may be waiting for the next message.
const DELAY_MAX: Duration = Duration::from_millis(5);

/// How many messages of one source are traced; others are admitted without a trace.
const TRACES: Rate = Rate { burst: 256, every_millis: 100 };

pub(super) struct Intake {
    context: Arc<IngressContext>,
    bus: Arc<dyn Bus>,
    membership: Membership,
    /// Publishes whether this node is in the group.
    joined: watch::Sender<bool>,
    signals: Signals,
    parked: ParkingLot,
    hellos: Hellos,
    activations: Activations,
    resumes: Resumes,
    heartbeats: Heartbeats,
    tamper_reports: TamperReports,
    updates: Updates,
    traces: PairBuckets,
    banned: BanList,
    gate: bool,
}

/// Signals that interrupt the loop.
pub(super) struct Signals {
    /// Whether this node can commit.
    pub serving: watch::Receiver<bool>,
    pub health: watch::Receiver<BusHealth>,
    pub applied: watch::Receiver<LogIndex>,
    pub stop: watch::Receiver<bool>,
}

enum Wakeup {
    Messages,
    /// A parked message may continue.
    Parked,
    /// Perhaps this node must join or leave the group.
    Membership,
    Stop,
}

impl Intake {
    pub fn new(
        context: Arc<IngressContext>,
        bus: Arc<dyn Bus>,
        limits: &IngressLimits,
        signals: Signals,
        joined: watch::Sender<bool>,
    ) -> Self {
        Intake {
            membership: Membership::new(Arc::clone(&bus)),
            bus,
            joined,
            signals,
            parked: ParkingLot::new(limits.parked_per_source),
            hellos: Hellos::new(Arc::clone(&context)),
            activations: Activations::new(Arc::clone(&context)),
            resumes: Resumes::new(Arc::clone(&context)),
            heartbeats: Heartbeats::new(Arc::clone(&context), limits.sessions_kept),
            tamper_reports: TamperReports::new(Arc::clone(&context)),
            updates: Updates::new(Arc::clone(&context)),
            traces: PairBuckets::new(TRACES, &*context.entropy),
            banned: BanList::default(),
            gate: limits.gate,
            context,
        }
    }

    /// Runs until it is told to stop; then leaves the group and admits what was delivered before.
    pub async fn run(mut self) {
        let mut messages = Vec::new();
        loop {
            let joined = self.reconcile().await;
            self.tell_membership();
            match self.news(&mut messages, joined).await {
                Wakeup::Messages => self.admit(&mut messages).await,
                Wakeup::Parked => self.go_on().await,
                Wakeup::Membership => {}
                Wakeup::Stop => break,
            }
        }
        self.drain(messages).await;
    }

    /// Joins or leaves the group, as this node's state demands; false if it should be a member and could not.
    async fn reconcile(&mut self) -> bool {
        let connected = matches!(*self.signals.health.borrow(), BusHealth::Connected);
        let refused = matches!(*self.signals.health.borrow(), BusHealth::Refused(_));
        let serving = *self.signals.serving.borrow() && !refused;
        match (serving, self.membership.is_member()) {
            (true, true) | (false, false) => true,
            (true, false) if !connected => true,
            (true, false) => match self.membership.join().await {
                Ok(()) => true,
                Err(error) => {
                    tracing::warn!(%error, "cannot join the queue group");
                    false
                }
            },
            (false, true) => {
                self.membership.leave().await;
                true
            }
        }
    }

    fn tell_membership(&self) {
        let is_member = self.membership.is_member();
        self.joined.send_if_modified(|told| std::mem::replace(told, is_member) != is_member);
    }

    async fn news(&mut self, messages: &mut Vec<Message>, joined: bool) -> Wakeup {
        let Signals { serving, health, applied, stop } = &mut self.signals;
        let due = due_in_millis(&self.parked, &self.context).map(Duration::from_millis);
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => Wakeup::Stop,
            Ok(()) = serving.changed() => Wakeup::Membership,
            Ok(()) = health.changed() => Wakeup::Membership,
            () = sleep(REJOIN_AFTER), if !joined => Wakeup::Membership,
            () = sleep(due.unwrap_or_default()), if due.is_some() => Wakeup::Parked,
            Ok(()) = applied.changed(), if due.is_some() => Wakeup::Parked,
            () = self.context.batcher.knows_more(), if due.is_some() => Wakeup::Parked,
            () = self.membership.next_burst(messages) => Wakeup::Messages,
        }
    }

    /// Milliseconds until a parked message expires, or until the planned check of the log's end; none if nothing
    /// waits.
    pub fn due_in_millis(&self) -> Option<u64> {
        due_in_millis(&self.parked, &self.context)
    }

    pub async fn admit(&mut self, messages: &mut Vec<Message>) {
        self.context.counters.received.add(messages.len());
        let now = self.context.now_millis();
        let mut admitted = AdmissionOutput::default();
        let mut received = Vec::with_capacity(messages.len());
        self.banned.look(&self.context.projector);
        for message in messages.drain(..) {
            let traced = |source: &str| self.traces.take(Slot(0), source, now);
            match InboundMessage::read(message, now, self.gate, traced) {
                Ok(message) if self.banned.has(&message) => {
                    admitted.answers.push(self.context.refuse_banned(message));
                }
                Ok(message) => received.push(message),
                Err(refused) => admitted.answers.extend(self.context.refuse(refused)),
            }
        }
        let interval = self.context.projector.read(|fold| fold.heartbeat_millis());
        self.bus.allow_delay(allowed_delay(received.iter().map(|message| message.kind), interval));
        self.admit_received(received, false, &mut admitted);
        self.finish(admitted).await;
    }

    /// Admits parked messages: this node caught up, or they waited long enough.
    pub async fn go_on(&mut self) {
        let applied = self.context.applied();
        let has_caught_up = |arrived_millis| self.context.batcher.has_caught_up(arrived_millis, applied);
        let ParkingExit { ready, expired } =
            self.parked.leave(applied, has_caught_up, self.context.now_millis());
        let mut admitted = AdmissionOutput::default();
        self.admit_received(ready, false, &mut admitted);
        self.admit_received(expired, true, &mut admitted);
        self.finish(admitted).await;
    }

    fn admit_received(
        &mut self,
        messages: Vec<InboundMessage>,
        expired: bool,
        admitted: &mut AdmissionOutput,
    ) {
        let mut heartbeats = Vec::with_capacity(messages.len());
        for received in messages {
            match received.kind {
                UpKind::Heartbeat => heartbeats.push(received),
                UpKind::Hello => admitted.answers.extend(self.hellos.admit(received)),
                UpKind::Resume => self.resumes.admit(received, expired, admitted),
                UpKind::Activation => self.activations.admit(received, expired, admitted),
                UpKind::Tamper => self.tamper_reports.admit(received, admitted),
                UpKind::Update => admitted.answers.extend(self.updates.admit(received)),
            }
        }
        if !heartbeats.is_empty() {
            self.heartbeats.admit(&mut heartbeats, expired, admitted);
        }
    }

    async fn finish(&mut self, admitted: AdmissionOutput) {
        let AdmissionOutput { mut answers, waiting } = admitted;
        for (received, until) in waiting {
            match self.parked.park(received, until) {
                None => self.context.counters.parked.add(1),
                Some(received) => {
                    self.context.failures.note(&received, self.context.now_millis());
                    answers.extend(self.context.refuse(received.refused(without_place(until))));
                }
            }
        }
        self.context.look_if_due();
        self.context.outbox.send(answers).await;
    }

    async fn drain(mut self, mut messages: Vec<Message>) {
        self.membership.leave().await;
        self.tell_membership();
        let rest = async {
            while !self.membership.is_empty() {
                self.membership.next_burst(&mut messages).await;
                self.admit(&mut messages).await;
            }
        };
        if timeout(DRAIN_WITHIN, rest).await.is_err() {
            tracing::warn!("timed out unsubscribing from NATS");
        }
        let parked = self.parked.take_all();
        let refuse =
            |received: InboundMessage| self.context.refuse(received.refused(RejectionReason::Unavailable));
        self.context.outbox.send(parked.into_iter().filter_map(refuse).collect()).await;
    }
}

/// The delay that the bus may add after a burst of messages of these kinds.
fn allowed_delay(mut kinds: impl Iterator<Item = UpKind>, interval_millis: u32) -> Duration {
    match kinds.all(|kind| kind == UpKind::Heartbeat) {
        true => (Duration::from_millis(interval_millis.into()) / DELAYS_PER_INTERVAL).min(DELAY_MAX),
        false => Duration::ZERO,
    }
}

fn due_in_millis(parked: &ParkingLot, context: &IngressContext) -> Option<u64> {
    let now = context.now_millis();
    parked.due_in_millis(now).into_iter().chain(context.looks_in_millis(now)).min()
}

/// The rejection reason for a message that must wait when the parking queue is full.
fn without_place(until: WaitCondition) -> RejectionReason {
    match until {
        WaitCondition::Applied(_) => RejectionReason::Unavailable,
        WaitCondition::CaughtUp => RejectionReason::NotAuthentic,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_heartbeats_with_a_long_interval_allow_a_delay() {
        let delay = |kinds: &[UpKind], interval| allowed_delay(kinds.iter().copied(), interval).as_millis();
        assert_eq!(delay(&[UpKind::Heartbeat], 60_000), 5);
        assert_eq!(delay(&[UpKind::Heartbeat], 86_400_000), 5);
        assert_eq!(delay(&[UpKind::Heartbeat], 1_000), 0);
        assert_eq!(delay(&[UpKind::Heartbeat, UpKind::Hello], 60_000), 0);
    }
}
