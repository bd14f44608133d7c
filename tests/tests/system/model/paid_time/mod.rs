//! One license gets random payments, cards, trials, pauses, plan changes and undos, with three plans that do not nest. Its
//! service is observed every day, and judged by the five laws in `laws.rs`. Nothing here works out which plan applies.

mod books;
mod laws;
mod rows;
mod run;
mod upgrade;
mod writes;

use super::simulated::Rig;
use laws::Violation;
use run::Run;
use writes::{Script, draw};

const LEVEL_BEFORE_TIMELINE: u16 = 15;

fn judge(rig: &mut Rig, level: u16, script: &Script) -> Result<(), Violation> {
    let mut run = Run::start(rig, level, script);
    script.steps.iter().try_for_each(|step| run.take(*step))?;
    run.finish()
}

/// Removes steps as long as the script still fails.
fn shrink<E>(mut script: Script, mut judge: impl FnMut(&Script) -> Result<(), E>) -> Option<(Script, E)> {
    let mut failure = judge(&script).err()?;
    for at in (0..script.steps.len()).rev() {
        let mut shorter = script.clone();
        shorter.steps.remove(at);
        if let Err(simpler) = judge(&shorter) {
            (script, failure) = (shorter, simpler);
        }
    }
    Some((script, failure))
}

pub fn try_seed(rig: &mut Rig, seed: u64) -> Result<(), String> {
    if let Some((script, violation)) = shrink(draw(seed), |it| judge(rig, projector::SNAPSHOT_VERSION, it)) {
        return Err(format!("seed {seed}: {violation:?}\n{script:?}"));
    }
    let loss = shrink(draw(seed), |script| upgrade::takes_nothing(rig, script));
    loss.map_or(Ok(()), |(script, loss)| Err(format!("seed {seed}: {loss}\n{script:?}")))
}

#[test]
fn fixed_seeds_keep_the_laws_and_lose_nothing_in_the_upgrade() {
    let mut rig = Rig::new();
    let failures = Vec::from_iter((1..=40).filter_map(|seed| try_seed(&mut rig, seed).err()));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Prints the shortest script for each law that level 15 breaks.
#[test]
#[ignore = "it shows that the laws can fail, and takes a minute"]
fn random_scripts_find_the_defects_of_level_15() {
    let mut rig = Rig::new();
    let found =
        (1..=150).filter_map(|seed| shrink(draw(seed), |it| judge(&mut rig, LEVEL_BEFORE_TIMELINE, it)));
    let found =
        Vec::from_iter(found.inspect(|(script, violation)| eprintln!("{violation:?}\n    {script:?}")));
    assert!(!found.is_empty());
}
