//! Runs an agent's state machine on a flash, without the agent's I/O layer. The caller supplies time and network.

use edge_agent::machine::{BootCheck, Machine, Now, Settings};
use edge_agent::platform::flash::Flash;
use edge_agent::platform::state_file::{StateFile, StateFileError};
use events::keyring::ClusterPublic;
use rand_core::CryptoRng;
use std::sync::Arc;

pub struct AgentDriver {
    pub machine: Machine,
    state: Option<StateFile<Box<dyn Flash + Send>>>,
}

impl AgentDriver {
    /// Starts from the state on the flash. Without a usable state, a licensed device re-keys.
    pub fn boot(
        flash: Option<impl Flash + Send + 'static>,
        settings: &Settings,
        cluster: &Arc<ClusterPublic>,
        check: &BootCheck,
        now: Now,
        rng: &mut dyn CryptoRng,
    ) -> Result<Self, StateFileError> {
        let open = |flash| StateFile::open(Box::new(flash) as Box<dyn Flash + Send>);
        let (state, found) = flash.map(open).transpose()?.unzip();
        let restored = found.and_then(|found| {
            Machine::restore(settings.clone(), cluster.clone(), check.clone(), &found.payload?).ok()
        });
        let mut machine =
            restored.unwrap_or_else(|| Machine::blank(settings.clone(), cluster.clone(), check.clone()));
        machine.handle_started(now, rng);
        Ok(AgentDriver { machine, state })
    }

    /// Saves the state. The machine withholds its messages and events until then.
    pub fn persist(&mut self) -> Result<(), StateFileError> {
        while let Some(snapshot) = self.machine.poll_persist() {
            self.state.iter_mut().try_for_each(|state| state.save(&snapshot.bytes))?;
            self.machine.handle_persisted(snapshot.revision);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Chance;
    use edge_agent::platform::memory_flash::MemoryFlash;

    #[test]
    fn a_state_file_survives_a_power_cut_at_each_step_with_the_old_or_the_new_state() {
        let mut seen = [false; 2];
        for seed in 0..200 {
            let (mut chance, flash) = (Chance::of_stream(seed, 0), MemoryFlash::default());
            let (mut file, _) = StateFile::open(flash.clone()).unwrap();
            file.save(b"old").unwrap();
            file.save(b"older now").unwrap();
            flash.fail_in(chance.below(6) as u32);
            let saved = file.save(b"new").is_ok();
            flash.lose_power(&mut chance);
            let (_, found) = StateFile::open(flash).unwrap();
            let payload = found.payload.unwrap();
            let is_new = payload.as_slice() == b"new";
            assert!(is_new || payload.as_slice() == b"older now", "seed {seed}");
            assert!(is_new || !saved, "seed {seed}: what was saved is gone");
            seen[usize::from(is_new)] = true;
        }
        assert_eq!(seen, [true; 2]);
    }
}
