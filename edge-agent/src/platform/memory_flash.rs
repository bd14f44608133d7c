//! The flash of tests and simulations.
//! The power may fail at each step, and data that was not synced may then be lost, whole or in part.

use super::flash::Flash;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;

/// The files of an agent's state while the terminal is off.
pub type Image = Vec<(String, Vec<u8>)>;

/// Clones share one flash.
#[derive(Clone, Default)]
pub struct MemoryFlash(Arc<Mutex<FlashState>>);

#[derive(Default)]
struct FlashState {
    files: Vec<File>,
    /// Renames that are not synced, in order: the new name, and the file that had it before.
    renamed: Vec<(String, Option<File>)>,
    /// The power fails after this many steps.
    fails_in: Option<u32>,
    /// The power is off.
    off: bool,
    is_worn_out: bool,
}

/// Decides what a power cut leaves of the changes that were not synced.
pub trait PowerCut {
    fn undoes_rename(&mut self) -> bool;
    fn kept_bytes(&mut self, written: usize) -> usize;
}

#[derive(Clone)]
struct File {
    name: String,
    bytes: Vec<u8>,
    durable: bool,
    /// The error code with which reading or syncing it fails.
    errno: Option<i32>,
}

impl MemoryFlash {
    pub fn holding(image: &Image) -> Self {
        let file = |(name, bytes): &(String, Vec<u8>)| File {
            name: name.clone(),
            bytes: bytes.clone(),
            durable: true,
            errno: None,
        };
        let inner = FlashState { files: image.iter().map(file).collect(), ..FlashState::default() };
        MemoryFlash(Arc::new(Mutex::new(inner)))
    }

    /// Lets the power fail after this many steps. Each write, rename, sync and message is one step.
    pub fn fail_in(&self, steps: u32) {
        self.0.lock().fails_in = Some(steps);
    }

    /// Does one step of the terminal. Returns false if the power fails at it.
    pub fn step(&self) -> bool {
        self.0.lock().step()
    }

    /// Worn-out flash can be read, but fails every write.
    pub fn set_worn_out(&self, is_worn_out: bool) {
        self.0.lock().is_worn_out = is_worn_out;
    }

    /// Makes a file unreadable until it is replaced.
    pub fn damage(&self, name: &str, errno: i32) {
        self.0.lock().file(name).into_iter().for_each(|file| file.errno = Some(errno));
    }

    /// Cuts the power, and restores it.
    pub fn lose_power(&self, cut: &mut impl PowerCut) {
        let inner = &mut *self.0.lock();
        while let Some((to, before)) = inner.renamed.pop() {
            if cut.undoes_rename() {
                inner.files.retain(|file| file.name != to);
                inner.files.extend(before);
            }
        }
        for file in inner.files.iter_mut().filter(|file| !file.durable) {
            file.bytes.truncate(cut.kept_bytes(file.bytes.len()));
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

impl Flash for MemoryFlash {
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match self.0.lock().file(name) {
            Some(File { errno: Some(errno), .. }) => Err(io::Error::from_raw_os_error(*errno)),
            file => Ok(file.map(|file| file.bytes.clone())),
        }
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if self.0.lock().is_worn_out {
            return Err(io::Error::other("the flash is worn out"));
        }
        self.0.lock().write_step(|inner| {
            let file = File { name: name.to_owned(), bytes: bytes.to_vec(), durable: false, errno: None };
            match inner.file(name) {
                Some(known) => *known = file,
                None => inner.files.push(file),
            }
        })
    }

    fn sync_file(&mut self, name: &str) -> io::Result<()> {
        self.read(name)?;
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
