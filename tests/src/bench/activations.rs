//! Measures activations and resumes per second. The terminals open the answers.

use super::load::{Pace, send};
use super::report::Measurement;
use super::stage::Stage;
use super::terminals::{Terminal, refusal};
use anyhow::{Result, anyhow};
use events::envelope::Ticket;
use std::sync::Arc;
use std::time::Duration;
use testbed::attacker::{ScriptedTerminal, SessionAnswer, SessionRequest};

/// Activations in flight, fewer than the nodes' pools accept.
const ACTIVATING: usize = 256;
const RESUMING: usize = 1024;
const WITHIN: Duration = Duration::from_secs(60);

/// Every terminal activates with its code.
pub async fn activate(stage: &mut Stage) -> Result<Measurement> {
    activate_some(stage, 0, usize::MAX).await
}

/// So many terminals of each worker activate, from number `first` on. All of them use one ticket, which lasts a minute.
pub async fn activate_some(stage: &mut Stage, first: usize, count: usize) -> Result<Measurement> {
    let seal = |terminal: &mut ScriptedTerminal, ticket: &Ticket| {
        terminal.seal_activation(ticket, terminal.code.clone())
    };
    measure(stage, ACTIVATING, (first, count), seal).await
}

/// Every terminal resumes several times, one after the other.
pub async fn resume(stage: &mut Stage, passes: usize) -> Result<Vec<Measurement>> {
    let mut measured = Vec::new();
    for _ in 0..passes {
        measured.push(measure(stage, RESUMING, (0, usize::MAX), ScriptedTerminal::seal_resume).await?);
        // A node that is behind delays messages that it cannot check yet, so the next pass begins when all nodes are
        // equal.
        stage.cluster.settle().await?;
    }
    Ok(measured)
}

/// These terminals of each worker ask for a session. The requests of each worker are sealed in a thread, before the measurement.
async fn measure(
    stage: &mut Stage,
    window: usize,
    (first, count): (usize, usize),
    seal: fn(&mut ScriptedTerminal, &Ticket) -> Result<SessionRequest>,
) -> Result<Measurement> {
    let ticket = stage.hello().await?;
    let seal_all = |own: &mut [Terminal]| {
        own.iter_mut().skip(first).take(count).map(|one| seal(&mut one.scripted, &ticket)).collect()
    };
    let sealed: Vec<Vec<SessionRequest>> = std::thread::scope(|scope| {
        let threads: Vec<_> = stage.terminals.iter_mut().map(|own| scope.spawn(|| seal_all(own))).collect();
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
    let lists: Vec<_> = stage.terminals.iter().zip(&sealed).map(list).collect();
    let run = send(&mut stage.workers, &lists, Pace::Window(window, WITHIN)).await?;
    Ok(Measurement::of(run, |worker, number, answer| {
        match stage.terminals[worker][first + number].scripted.open_answer(&sealed[worker][number], answer) {
            SessionAnswer::Granted => Ok(()),
            SessionAnswer::Refused(reason) => Err(format!("sealed refusal {reason}")),
            SessionAnswer::Missing => Err(refusal(answer)),
        }
    }))
}
