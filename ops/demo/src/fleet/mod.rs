//! Simulates many terminals in one process. Each runs the same protocol state machine as `muster-agent`, over a shared
//! NATS connection or its own.
//!
//! ```text
//!   TerminalSpec ──boot check──▶ FleetTerminal (Machine, snapshot) ──transmit──▶ Wire ──▶ NATS
//!                                     ▲                                           │
//!        Schedule: whose timeout is next, one queue, no task per device           │
//!                                     └── answer: _INBOX_<device>.<token>.<terminal>.<request> ◀┘
//! ```
//!
//! The subject of a reply contains the terminal's number. Looking up a terminal costs at most O(log n), so the fleet
//! size is limited only by memory.

mod callout_connections;
mod counters;
mod license_socket;
mod report;
mod schedule;
pub mod task;
mod terminal;
mod wire;

pub use counters::Counters;
pub use license_socket::{LicenseRequest, LicenseRequests, SimulatedSocket};
pub use report::{Acknowledgement, FleetReport, TerminalReport};
pub use terminal::TerminalSpec;
pub use wire::{FleetConnection, FleetError};

use edge_agent::machine::Settings;
use edge_agent::platform::clock::Clock;
use events::identity::lot::LotFirmware;
use events::keyring::ClusterPublic;
use futures::future::BoxFuture;
use schedule::Schedule;
use std::collections::VecDeque;
use std::future::Future;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use terminal::FleetTerminal;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use wire::Wire;

/// The options of a fleet.
pub struct FleetOptions {
    pub connection: FleetConnection,
    /// The cluster's public keys, which every terminal pins.
    pub cluster: Arc<ClusterPublic>,
    pub firmware: Arc<LotFirmware>,
    pub settings: Settings,
    /// The time over which the boots are spread.
    pub ramp: Duration,
    /// The maximum number of concurrent activations; further boots wait. Use it for new terminals that all have a code.
    /// Without it, a slow machine spends all its time on retries and activates none.
    pub activating_max: Option<u64>,
    /// The directory with one state file per device. If unset, state is kept only in memory.
    pub state_dir: Option<PathBuf>,
    /// How long the fleet waits for outstanding verdicts after it is stopped.
    pub drain: Duration,
    /// How often `progress` is called.
    pub progress_every: Duration,
}

/// Runs `terminals` until `stop` completes and all in-flight requests are answered or time out.
///
/// # Errors
/// Fails if the NATS server refuses the connection, or a state directory cannot be written. A terminal that the cluster
/// refuses is listed in the report, and is not an error.
pub async fn run(
    options: FleetOptions,
    terminals: Vec<TerminalSpec>,
    stop: impl Future<Output = ()> + Send,
    mut progress: impl FnMut(&Counters) + Send,
) -> Result<FleetReport, FleetError> {
    run_boxed(options, terminals, mpsc::unbounded_channel().1, Box::pin(stop), &mut progress).await
}

/// Neither generic nor `async`, so that the fleet is compiled in this crate, at this crate's optimization level.
fn run_boxed<'a>(
    options: FleetOptions,
    terminals: Vec<TerminalSpec>,
    apps: LicenseRequests,
    stop: BoxFuture<'a, ()>,
    progress: &'a mut (dyn FnMut(&Counters) + Send),
) -> BoxFuture<'a, Result<FleetReport, FleetError>> {
    Box::pin(async move {
        let wire = Wire::open(&options.connection).await?;
        run_on(wire, options, terminals, apps, stop, progress).await
    })
}

/// Like [`run`], but each terminal opens its own connection from this local address, and logs in via auth callout with
/// its provisioned key. The user, password and source in `connection` are ignored.
///
/// # Errors
/// Fails if a state directory cannot be written. A refused login is not an error; the terminal retries.
async fn run_at_gate(
    from: Option<IpAddr>,
    options: FleetOptions,
    terminals: Vec<TerminalSpec>,
    apps: LicenseRequests,
    stop: impl Future<Output = ()>,
    progress: impl FnMut(&Counters),
) -> Result<FleetReport, FleetError> {
    let wire = Wire::at_gate(&options.connection, from)?;
    run_on(wire, options, terminals, apps, stop, progress).await
}

async fn run_on(
    wire: Wire,
    options: FleetOptions,
    terminals: Vec<TerminalSpec>,
    mut apps: LicenseRequests,
    stop: impl Future<Output = ()>,
    mut progress: impl FnMut(&Counters),
) -> Result<FleetReport, FleetError> {
    let mut fleet = Fleet::new(&options, wire, terminals);
    let mut next_progress = Instant::now() + options.progress_every;
    tokio::pin!(stop);
    loop {
        let due = fleet.schedule.next_due().map(|millis| fleet.clock.instant_at(millis).into());
        let wake = due.map_or(next_progress, |due: Instant| due.min(next_progress));
        tokio::select! {
            () = &mut stop => break,
            answer = fleet.wire.next_answer() => fleet.handle_answer(answer?).await?,
            Some(request) = apps.recv() => fleet.hand_out_license(request),
            () = sleep_until(wake) => fleet.handle_due().await?,
        }
        if Instant::now() >= next_progress {
            progress(&fleet.counters);
            next_progress = Instant::now() + options.progress_every;
        }
    }
    drop(apps);
    fleet.drain(options.drain).await?;
    progress(&fleet.counters);
    fleet.finish()
}

struct Fleet<'a> {
    options: &'a FleetOptions,
    /// Terminals that have not booted yet.
    asleep: Vec<Option<TerminalSpec>>,
    /// Terminals that are due to boot, but are delayed by `activating_max`.
    waiting: VecDeque<usize>,
    terminals: Vec<Option<FleetTerminal>>,
    schedule: Schedule,
    wire: Wire,
    clock: Clock,
    counters: Counters,
    acknowledged: Vec<Acknowledgement>,
}

/// The maximum number of due terminals to handle before processing replies.
const DUE_BATCH: usize = 256;

impl<'a> Fleet<'a> {
    fn new(options: &'a FleetOptions, wire: Wire, specs: Vec<TerminalSpec>) -> Self {
        let mut schedule = Schedule::default();
        let count = specs.len().max(1) as u64;
        let ramp = options.ramp.as_millis() as u64;
        for number in 0..specs.len() {
            schedule.set(number, Some(ramp * number as u64 / count));
        }
        let counters = Counters { terminals: specs.len() as u64, ..Counters::default() };
        Fleet {
            options,
            terminals: specs.iter().map(|_| None).collect(),
            asleep: specs.into_iter().map(Some).collect(),
            waiting: VecDeque::new(),
            schedule,
            wire,
            clock: Clock::start(),
            counters,
            acknowledged: Vec::new(),
        }
    }

    /// Wakes the terminal with this number, and boots it on the first call. Boots are spread out, because the boot
    /// check takes milliseconds of P-384 arithmetic.
    fn wake(&mut self, number: usize) -> Result<(), FleetError> {
        if let Some(spec) = self.asleep[number].take() {
            self.terminals[number] = Some(FleetTerminal::boot(spec, self.options, self.clock.now())?);
        } else if let Some(terminal) = &mut self.terminals[number] {
            terminal.handle_timeout(self.clock.now());
        }
        Ok(())
    }

    async fn handle_due(&mut self) -> Result<(), FleetError> {
        for _ in 0..DUE_BATCH {
            let now = self.clock.now().monotonic_millis;
            let Some(number) = self.schedule.pop_due(now) else { break };
            if self.asleep[number].is_some() && !self.may_boot() {
                self.waiting.push_back(number);
                continue;
            }
            self.wake(number)?;
            self.settle(number).await?;
        }
        Ok(())
    }

    async fn handle_answer(&mut self, answer: wire::InboundReply) -> Result<(), FleetError> {
        let Some(Some(terminal)) = self.terminals.get_mut(answer.terminal) else { return Ok(()) };
        terminal.handle_answer(answer.request, &answer.bytes, self.clock.now());
        self.settle(answer.terminal).await?;
        if self.may_boot()
            && let Some(number) = self.waiting.pop_front()
        {
            self.schedule.set(number, Some(self.clock.now().monotonic_millis));
        }
        Ok(())
    }

    fn hand_out_license(&self, request: LicenseRequest) {
        if let Some(Some(terminal)) = self.terminals.get(request.terminal) {
            drop(request.reply.send(terminal.hand_out_license(
                &request.app,
                request.nonce,
                self.clock.now(),
            )));
        }
    }

    fn may_boot(&self) -> bool {
        let activating = self.counters.booted.saturating_sub(self.counters.activations);
        self.options.activating_max.is_none_or(|most| activating < most)
    }

    /// Carries out the state machine's requests: persists the state, then sends messages, then reports events.
    async fn settle(&mut self, number: usize) -> Result<(), FleetError> {
        let Some(terminal) = &mut self.terminals[number] else { return Ok(()) };
        loop {
            terminal.persist()?;
            while let Some(transmit) = terminal.poll_transmit() {
                self.counters.count_transmit(&transmit, terminal.is_retry(&transmit));
                self.wire.publish(number, terminal.address(), terminal.boot_check(), &transmit).await?;
            }
            let Some(event) = terminal.poll_event() else { break };
            self.counters.count_event(&event);
            self.acknowledged.extend(Acknowledgement::from_event(
                terminal.device(),
                &event,
                terminal.heartbeat_left(),
            ));
            // The owner's reaction may produce more to persist or send, so the loop runs again.
            terminal.handle_event(&event, self.clock.now());
        }
        let due = terminal.due();
        self.schedule.set(number, due);
        Ok(())
    }

    /// Waits for outstanding replies without starting new requests.
    async fn drain(&mut self, patience: Duration) -> Result<(), FleetError> {
        let deadline = Instant::now() + patience;
        loop {
            let waiting = self.terminals.iter().enumerate().filter_map(|(number, terminal)| {
                let due = terminal.as_ref().filter(|terminal| terminal.heartbeat_under_way())?.due()?;
                Some((due, number))
            });
            let Some((due, number)) = waiting.min() else { return Ok(()) };
            tokio::select! {
                answer = self.wire.next_answer() => {
                    let answer = answer?;
                    if self.is_waiting(answer.terminal) {
                        self.handle_answer(answer).await?;
                    }
                }
                () = sleep_until(self.clock.instant_at(due).into()) => {
                    self.wake(number)?;
                    self.settle(number).await?;
                }
                () = sleep_until(deadline) => return Ok(()),
            }
        }
    }

    fn is_waiting(&self, number: usize) -> bool {
        matches!(self.terminals.get(number), Some(Some(terminal)) if terminal.heartbeat_under_way())
    }

    fn finish(mut self) -> Result<FleetReport, FleetError> {
        for terminal in self.terminals.iter_mut().flatten() {
            terminal.stop()?;
        }
        let terminals = self.terminals.iter().flatten().map(FleetTerminal::report).collect();
        Ok(FleetReport { counters: self.counters, acknowledged: self.acknowledged, terminals })
    }
}
