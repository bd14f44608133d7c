//! Measures activations and resumes. The terminals decrypt the replies.

use super::load::{Pace, Request, Run, send};
use super::report::Measurement;
use super::stage::Stage;
use super::terminals::{Terminal, refusal};
use anyhow::{Result, anyhow};
use ops_demo::attacker::{ScriptedTerminal, SessionAnswer, SessionRequest};
use protocol::envelope::Ticket;
use std::sync::Arc;
use std::time::Duration;

/// Activations in flight, fewer than the nodes' pools accept.
const ACTIVATING: usize = 256;
const RESUMING: usize = 1024;
const WITHIN: Duration = Duration::from_mins(1);
/// Terminals of each worker that share a ticket, which expires after a minute.
const PER_TICKET: usize = 2_500;

type Seal = fn(&mut ScriptedTerminal, &Ticket) -> Result<SessionRequest>;

pub fn seal_activation(terminal: &mut ScriptedTerminal, ticket: &Ticket) -> Result<SessionRequest> {
    terminal.seal_activation(ticket, terminal.code.clone())
}

/// Every terminal activates with its code. Returns the measurement of the first ones, which share a ticket.
pub async fn activate(stage: &mut Stage) -> Result<Measurement> {
    let mut measured = measure(stage, ACTIVATING, (0, PER_TICKET), seal_activation).await?;
    for first in (PER_TICKET..stage.terminals[0].len()).step_by(PER_TICKET) {
        for (why, count) in measure(stage, ACTIVATING, (first, PER_TICKET), seal_activation).await?.failed {
            *measured.failed.entry(why).or_default() += count;
        }
    }
    Ok(measured)
}

/// Every terminal resumes several times, one after the other.
pub async fn resume(stage: &mut Stage, passes: usize) -> Result<Vec<Measurement>> {
    let mut measured = Vec::new();
    for _ in 0..passes {
        measured.push(measure(stage, RESUMING, (0, usize::MAX), ScriptedTerminal::seal_resume).await?);
        // A lagging node delays messages that it cannot check yet, so the next pass waits until all nodes have caught
        // up.
        stage.cluster.settle().await?;
    }
    Ok(measured)
}

async fn measure(stage: &mut Stage, window: usize, part: (usize, usize), seal: Seal) -> Result<Measurement> {
    let ticket = stage.hello().await?;
    let requests = SessionRequests::seal(&mut stage.terminals, part, &ticket, seal)?;
    let run = send(&mut stage.workers, &requests.lists, Pace::Window(window, WITHIN)).await?;
    Ok(requests.open_answers(&mut stage.terminals, run))
}

/// Activation or resume requests, encrypted before a measurement and grouped by worker.
pub struct SessionRequests {
    pub lists: Vec<Arc<Vec<Request>>>,
    sealed: Vec<Vec<SessionRequest>>,
    first: usize,
}

impl SessionRequests {
    /// Encrypts a request for `count` terminals of each worker, starting at number `first`, in one thread per worker.
    pub fn seal(
        terminals: &mut [Vec<Terminal>],
        (first, count): (usize, usize),
        ticket: &Ticket,
        seal: Seal,
    ) -> Result<Self> {
        let seal_all = |own: &mut [Terminal]| {
            own.iter_mut().skip(first).take(count).map(|one| seal(&mut one.scripted, ticket)).collect()
        };
        let sealed: Vec<Vec<SessionRequest>> = std::thread::scope(|scope| {
            let threads: Vec<_> = terminals.iter_mut().map(|own| scope.spawn(|| seal_all(own))).collect();
            threads
                .into_iter()
                .map(|thread| thread.join().map_err(|_| anyhow!("sealing panicked"))?)
                .collect::<Result<_>>()
        })?;
        let list = |(own, sealed): (&Vec<Terminal>, &Vec<SessionRequest>)| {
            let request = |(at, one): (usize, &SessionRequest)| {
                own[first + at].request(one.kind, first + at, one.message.clone())
            };
            Arc::new(sealed.iter().enumerate().map(request).collect())
        };
        Ok(SessionRequests { lists: terminals.iter().zip(&sealed).map(list).collect(), sealed, first })
    }

    /// The terminals start the sessions that they were granted.
    pub fn open_answers(&self, terminals: &mut [Vec<Terminal>], run: Run) -> Measurement {
        Measurement::of(run, |worker, number, answer| {
            let terminal = &mut terminals[worker][self.first + number].scripted;
            match terminal.open_answer(&self.sealed[worker][number], answer) {
                SessionAnswer::Granted => Ok(()),
                SessionAnswer::Refused(reason) => Err(format!("sealed refusal {reason}")),
                SessionAnswer::Missing => Err(refusal(answer)),
            }
        })
    }
}
