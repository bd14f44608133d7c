//! Reads the values of a terminal's hardware components from files.

use anyhow::{Context as _, Result};
use events::identity::fingerprint::{Component, Fingerprint};
use events::limits::COMPONENT_VALUE_BYTES_MAX;
use events::vocabulary::shared::ComponentKind;
use nodes_client::exit::usage;
use provisioning::otp::{Board, Host as _};
use provisioning::saved_value;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// Size of a development slot, which is larger than a record.
pub const SLOT_BYTES: usize = 256;

/// The value of a component. Its file is read once, because it may be a pipe.
pub struct Value {
    pub kind: ComponentKind,
    file: PathBuf,
    /// The value came directly from the terminal or its kernel, so any format is accepted.
    is_first_hand: bool,
    pub bytes: Zeroizing<Vec<u8>>,
}

impl Value {
    /// Returns a message if the value appears to have been saved in a different form than the terminal
    /// reads.
    pub fn doubt(&self) -> Option<String> {
        let why = saved_value::check(self.kind, &self.bytes).err().filter(|_| !self.is_first_hand)?;
        Some(format!("component {} in {}: {why}", self.kind, self.file.display()))
    }
}

pub fn read_values(files: &[(ComponentKind, PathBuf)]) -> Result<Vec<Value>> {
    let read = |(kind, file): &(ComponentKind, PathBuf)| {
        let bytes = nodes_client::files::read_bytes(file).with_context(|| format!("component {kind}"))?;
        let real = file.canonicalize().unwrap_or_default();
        let is_first_hand = real.starts_with("/sys") || real.starts_with("/proc");
        Ok(Value { kind: *kind, file: file.clone(), is_first_hand, bytes })
    };
    files.iter().map(read).collect()
}

/// As [`read_values`], for files of a board.
pub fn read_values_on(board: &Board, files: &[(ComponentKind, PathBuf)]) -> Result<Vec<Value>> {
    let read = |(kind, file): &(ComponentKind, PathBuf)| {
        // Read as many bytes as the agent does.
        let bytes = board.read(file, 0, COMPONENT_VALUE_BYTES_MAX + 16);
        let bytes = bytes.with_context(|| format!("component {kind} in {}", file.display()))?;
        Ok(Value { kind: *kind, file: file.clone(), is_first_hand: true, bytes })
    };
    files.iter().map(read).collect()
}

/// Reads every component as the terminal's agent does.
pub fn read_fingerprint(files: &[(ComponentKind, PathBuf)]) -> Result<Fingerprint> {
    fingerprint_of(&read_values(files)?)
}

pub fn fingerprint_of(values: &[Value]) -> Result<Fingerprint> {
    let component = |Value { kind, file, bytes, .. }: &Value| {
        Component::new(*kind, bytes).map_err(|why| usage(format!("{}: {why}", file.display())))
    };
    let components = values.iter().map(component).collect::<Result<_>>()?;
    Fingerprint::new(components).map_err(usage)
}
