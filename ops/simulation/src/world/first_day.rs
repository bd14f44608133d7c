//! Activates the fleet before the worlds begin, without faults. This is mostly P-384 arithmetic, so terminals do theirs on
//! all cores, in rounds. The result does not depend on the number of cores.

use super::World;
use super::packets::read_inbox;
use crate::chance::Chance;
use crate::clock::{DAY, MINUTE};
use crate::fleet::InitialState;
use crate::terminal::Terminal;
use bytes::Bytes;
use edge_agent::machine::{RequestId, Transmit};
use projector::Projector;
use std::panic::resume_unwind;
use std::thread;

/// The first random sequence of the terminals.
const STREAM: u64 = 1 << 34;

/// The time until the worlds begin. After a week, the projector treats an address as a terminal's home.
const SETTLING: u64 = 8 * DAY;

/// The answer to a terminal, if there is one.
type Reply = Option<(RequestId, Bytes)>;

impl World<'_> {
    /// Activates the first `count` terminals, waits for a heartbeat of each, and switches them off.
    pub fn activate(mut self, count: usize) -> InitialState {
        let (public, began) = (self.cluster.public.clone(), self.now());
        for one in &self.terminals[..count] {
            self.cluster.note_login(one.device, one.place.network);
        }
        let base = self.base;
        let hellos = self.on_all_cores(count, 0, |terminal, one, chance| {
            let _on = one.boot(began, &public, None, chance);
            if !base.is_subscriber[terminal] {
                one.type_code(base.codes[terminal].clone(), began, chance);
            }
        });
        let mut heard = self.ask_first_node(hellos);
        // The first round gets a ticket, and the second gets the grant.
        for round in 1..=2 {
            let said = self.on_all_cores(count, round, |terminal, one, chance| {
                if let Some((request, answer)) = &heard[terminal] {
                    one.answer(*request, answer, began, chance);
                }
            });
            heard = self.ask_first_node(said);
        }
        (0..count).for_each(|terminal| self.settle(terminal));
        while self.now() < began + DAY && !(0..count).all(|terminal| self.has_service(terminal)) {
            self.pass(self.now() + 10 * MINUTE);
        }
        let lost = (0..count).find(|terminal| !self.has_service(*terminal));
        assert_eq!(lost, None, "a terminal got no service on a day without faults");
        let now = self.now();
        for terminal in 0..count {
            self.terminals[terminal].stop(now, &mut self.chance);
        }
        let fold = self.cluster.read(Projector::clone);
        InitialState {
            fold,
            millis: now + SETTLING,
            switched_off: self.terminals.iter().map(Terminal::stored).collect(),
        }
    }

    /// Runs `act` for each of the first `count` terminals, and returns their messages in the order of the terminals.
    fn on_all_cores(
        &mut self,
        count: usize,
        round: u64,
        act: impl Fn(usize, &mut Terminal, &mut Chance) + Sync,
    ) -> Vec<(usize, Transmit)> {
        let (now, act) = (self.now(), &act);
        let part = count.div_ceil(thread::available_parallelism().map_or(1, usize::from)).max(1);
        let work = |(number, terminals): (usize, &mut [Terminal])| {
            let mut said = Vec::new();
            for (at, one) in terminals.iter_mut().enumerate() {
                let terminal = number * part + at;
                let mut chance = Chance::of_stream(round, STREAM + terminal as u64);
                act(terminal, one, &mut chance);
                let mut sent = Vec::new();
                let _on = one.settle(now, &mut sent, &mut chance);
                said.extend(sent.into_iter().map(|transmit| (terminal, transmit)));
            }
            said
        };
        thread::scope(|scope| {
            let parts = self.terminals[..count].chunks_mut(part).enumerate();
            let working: Vec<_> = parts.map(|part| scope.spawn(move || work(part))).collect();
            let join = |worker: thread::ScopedJoinHandle<'_, Vec<(usize, Transmit)>>| {
                worker.join().unwrap_or_else(|panic| resume_unwind(panic))
            };
            working.into_iter().flat_map(join).collect()
        })
    }

    /// Sends the messages one by one to the first node, and returns its answer to each terminal.
    fn ask_first_node(&mut self, said: Vec<(usize, Transmit)>) -> Vec<Reply> {
        let mut heard = vec![None; self.terminals.len()];
        for (terminal, transmit) in said {
            let message = self.message(terminal, &transmit);
            self.cluster.nodes[0].ingress.receive(vec![message]);
            while self.cluster.nodes[0].ingress.run_p384() {
                while let Some(batch) = self.cluster.nodes[0].ingress.take_batch() {
                    let outcomes = self.cluster.append(&batch.bytes);
                    self.cluster.nodes[0].ingress.settle(batch, outcomes);
                }
            }
            for answer in self.cluster.nodes[0].ingress.take_answers() {
                if let Some((terminal, _, request)) = read_inbox(answer.subject.as_str()) {
                    heard[terminal] = Some((request, answer.payload));
                }
            }
        }
        heard
    }
}
