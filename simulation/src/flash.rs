//! A terminal's flash. The power may fail at each step, and data that was not synced may then be lost, whole or in part.

use crate::chance::Chance;
use edge_agent::platform::flash::Flash;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;

/// The files of an agent's state while the terminal is off.
pub(crate) type Image = Vec<(String, Vec<u8>)>;

/// Clones share one flash.
#[derive(Clone, Default)]
pub(crate) struct SimulatedFlash(Arc<Mutex<FlashState>>);

#[derive(Default)]
struct FlashState {
    files: Vec<File>,
    /// Renames that are not synced, in order: the new name, and the file that had it before.
    renamed: Vec<(String, Option<File>)>,
    /// The power fails after this many steps.
    fails_in: Option<u32>,
    /// The power is off.
    off: bool,
}

#[derive(Clone)]
struct File {
    name: String,
    bytes: Vec<u8>,
    durable: bool,
}

impl SimulatedFlash {
    pub fn holding(image: &Image) -> Self {
        let file = |(name, bytes): &(String, Vec<u8>)| File {
            name: name.clone(),
            bytes: bytes.clone(),
            durable: true,
        };
        let inner = FlashState { files: image.iter().map(file).collect(), ..FlashState::default() };
        SimulatedFlash(Arc::new(Mutex::new(inner)))
    }

    /// Lets the power fail after this many steps. Each write, rename, sync and message is one step.
    pub fn fail_in(&self, steps: u32) {
        self.0.lock().fails_in = Some(steps);
    }

    /// Does one step of the terminal. Returns false if the power fails at it.
    pub fn step(&self) -> bool {
        self.0.lock().step()
    }

    /// Cuts the power. Data that was not synced is kept, lost or cut short, at random.
    pub fn lose_power(&self, chance: &mut Chance) {
        let inner = &mut *self.0.lock();
        while let Some((to, before)) = inner.renamed.pop() {
            if chance.happens(500) {
                inner.files.retain(|file| file.name != to);
                inner.files.extend(before);
            }
        }
        for file in inner.files.iter_mut().filter(|file| !file.durable) {
            file.bytes.truncate(chance.index(file.bytes.len() + 1));
        }
        inner.files.iter_mut().for_each(|file| file.durable = true);
        (inner.fails_in, inner.off) = (None, false);
    }

    pub fn image(&self) -> Image {
        self.0.lock().files.iter().map(|file| (file.name.clone(), file.bytes.clone())).collect()
    }
}

impl FlashState {
    fn step(&mut self) -> bool {
        if let Some(left) = &mut self.fails_in {
            self.off |= *left == 0;
            *left = left.saturating_sub(1);
        }
        !self.off
    }

    /// Runs `done` even if the power fails at this step, since the write may have reached the flash.
    fn write_step(&mut self, done: impl FnOnce(&mut Self)) -> io::Result<()> {
        if self.off {
            return Err(io::Error::other("the power is off"));
        }
        done(self);
        if self.step() { Ok(()) } else { Err(io::Error::other("the power failed")) }
    }

    fn file(&mut self, name: &str) -> Option<&mut File> {
        self.files.iter_mut().find(|file| file.name == name)
    }
}

impl Flash for SimulatedFlash {
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.lock().file(name).map(|file| file.bytes.clone()))
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.0.lock().write_step(|inner| {
            let file = File { name: name.to_owned(), bytes: bytes.to_vec(), durable: false };
            match inner.file(name) {
                Some(known) => *known = file,
                None => inner.files.push(file),
            }
        })
    }

    fn sync_file(&mut self, name: &str) -> io::Result<()> {
        self.0.lock().write_step(|inner| {
            if let Some(file) = inner.file(name) {
                file.durable = true;
            }
        })
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.0.lock().write_step(|inner| {
            let before = inner.files.iter().position(|file| file.name == to).map(|at| inner.files.remove(at));
            inner.renamed.push((to.to_owned(), before));
            if let Some(file) = inner.file(from) {
                to.clone_into(&mut file.name);
            }
        })
    }

    fn sync_names(&mut self) -> io::Result<()> {
        self.0.lock().write_step(|inner| inner.renamed.clear())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use edge_agent::platform::state_file::StateFile;

    #[test]
    fn a_state_file_survives_a_power_cut_at_each_step_with_the_old_or_the_new_state() {
        let mut seen = [false; 2];
        for seed in 0..200 {
            let (mut chance, flash) = (Chance::of_stream(seed, 0), SimulatedFlash::default());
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
