//! Measures activations and resumes per second. The terminals open the answers.

use super::load::{Pace, WorkerResult};
use super::processes::CpuMark;
use super::report::Measurement;
use super::stage::Stage;
use super::terminals::{PendingActivation, PendingResume, Terminal};
use anyhow::{Result, anyhow};
use std::sync::Arc;
use std::time::Duration;

/// Activations in flight, fewer than the nodes' pools accept.
const ACTIVATING: usize = 256;
const RESUMING: usize = 1024;
const WITHIN: Duration = Duration::from_secs(60);

/// Every terminal activates with its code.
pub async fn activate(stage: &mut Stage) -> Result<Measurement> {
    let ticket = stage.hello().await?;
    let public = stage.public.clone();
    let activating =
        on_all(&mut stage.terminals, |terminal, number| terminal.seal_activation(&public, &ticket, number))?;
    let lists: Vec<_> = activating
        .iter()
        .map(|list: &Vec<PendingActivation>| {
            Arc::new(list.iter().map(|one| one.request.clone()).collect::<Vec<_>>())
        })
        .collect();
    let mark = CpuMark::now();
    let sent = stage.send(&lists, Pace::Window(ACTIVATING, WITHIN)).await?;
    let cpu = mark.cores_since();
    let terminals = &mut stage.terminals;
    Ok(Measurement::judged(&sent, cpu, |worker, number, answer| {
        terminals[worker][number].activated(&activating[worker][number], answer)
    }))
}

/// Every terminal resumes several times, one after the other.
pub async fn resume(stage: &mut Stage, passes: usize) -> Result<Vec<Measurement>> {
    let mut measured = Vec::new();
    for _ in 0..passes {
        let ticket = stage.hello().await?;
        let resuming =
            on_all(&mut stage.terminals, |terminal, number| terminal.seal_resume(&ticket, number))?;
        let lists: Vec<_> = resuming
            .iter()
            .map(|list: &Vec<PendingResume>| {
                Arc::new(list.iter().map(|one| one.request.clone()).collect::<Vec<_>>())
            })
            .collect();
        let mark = CpuMark::now();
        let sent: Vec<WorkerResult> = stage.send(&lists, Pace::Window(RESUMING, WITHIN)).await?;
        let cpu = mark.cores_since();
        let terminals = &mut stage.terminals;
        measured.push(Measurement::judged(&sent, cpu, |worker, number, answer| {
            terminals[worker][number].resumed(&resuming[worker][number], answer)
        }));
        // A node that is behind delays messages that it cannot check yet, so the next pass begins when all nodes are
        // equal.
        stage.cluster.settle().await?;
    }
    Ok(measured)
}

/// Calls a function for every terminal, with its number among its worker's. Each worker has a thread.
fn on_all<T: Send>(
    terminals: &mut [Vec<Terminal>],
    work: impl Fn(&mut Terminal, usize) -> Result<T> + Sync,
) -> Result<Vec<Vec<T>>> {
    let work = &work;
    std::thread::scope(|scope| {
        let one = |list: &mut Vec<Terminal>| -> Result<Vec<T>> {
            list.iter_mut().enumerate().map(|(number, terminal)| work(terminal, number)).collect()
        };
        let threads: Vec<_> = terminals.iter_mut().map(|list| scope.spawn(move || one(list))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("sealing panicked"))?).collect()
    })
}
