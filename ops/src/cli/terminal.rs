//! Flags for the memory and the components of the terminal that is connected to a station.

use anyhow::Result;
use clap::Args;
use control::components::{SLOT_BYTES, Value, fingerprint_of, read_values};
use control::exit::{check_failed, usage};
use control::output::say;
use events::identity::otp::{FuseSecret, RECORD_BYTES};
use events::vocabulary::shared::ComponentKind;
use provisioning::otp::{FileOtp, NvmemOtp, OtpMemory};
use provisioning::station::{Memory, Spellings, Station, Terminal, VerifiedUnit};
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct TerminalArguments {
    /// The station's directory
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// OTP memory in a file (development)
    #[arg(long, value_name = "FILE", required_unless_present = "nvmem", conflicts_with = "nvmem")]
    otp: Option<PathBuf>,
    /// OTP memory in fuses: a folder below /sys/bus/nvmem/devices
    #[arg(long, value_name = "DIR")]
    nvmem: Option<PathBuf>,
    /// First byte of the slot in --nvmem
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    offset: usize,
    /// The value of an unburned byte of --nvmem
    #[arg(long, value_name = "BYTE", default_value_t = 0)]
    blank: u8,
    /// Profile `seed`: the slot gets only a 32-byte secret, and this file gets the sealed record
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    /// A hardware component and the file with its value; may be given again
    #[arg(long = "component", value_name = "KIND=FILE", required = true, value_parser = parse_component_file)]
    components: Vec<(ComponentKind, PathBuf)>,
    /// Burn component values that a terminal would probably read differently (labels, byte-order marks, other
    /// notations of MAC addresses); the station accepts that spelling from then on
    #[arg(long)]
    raw_components: bool,
}

impl TerminalArguments {
    /// Burns with `work`, unless a value has an unusual spelling that this station never burned.
    pub(super) fn burn<T>(
        &self,
        work: impl FnOnce(&mut Station, &mut Terminal<'_>) -> Result<T>,
    ) -> Result<T> {
        let values = read_values(&self.components)?;
        let mut station = super::station::open(&self.dir)?;
        let mut spellings = Spellings::open(&self.dir, &station)?;
        for value in
            values.iter().filter(|value| !self.raw_components && !spellings.has(value.kind, &value.bytes))
        {
            let Some((why, doubt)) = value.doubt() else { continue };
            if !spellings.may_have(value.kind, why) {
                let what_to_do = "The terminal compares with what it reads itself, and what is burned stays: put the bare value \
                    there, as the running terminal shows it, or say --raw-components if it reads just this";
                return Err(usage(format!("{doubt}. {what_to_do}")));
            }
            say(&format!(
                "muster: warning: {doubt}. An earlier version may have burned such values at this station, so it goes on with \
                 this spelling: check that this terminal passes its boot check"
            ));
        }
        let burned = self.with_terminal(&mut station, &values, work)?;
        if let Err(error) = values.iter().try_for_each(|value| spellings.note(value.kind, &value.bytes)) {
            say(&format!("muster: warning: {error}"));
        }
        Ok(burned)
    }

    /// The record decides, whatever the spelling of the values is. An unusual one is named if it may be why they differ.
    pub(super) fn verify(&self) -> Result<VerifiedUnit> {
        let values = read_values(&self.components)?;
        let verified =
            self.with_terminal(&mut super::station::open(&self.dir)?, &values, |station, terminal| {
                station.verify_unit(terminal).map_err(|error| check_failed(&error))
            });
        let may_differ =
            |value: &&Value| !verified.as_ref().is_ok_and(|unit| !unit.mismatched.contains(&value.kind));
        for (_, doubt) in values.iter().filter(may_differ).filter_map(Value::doubt) {
            say(&format!("muster: warning: {doubt}"));
        }
        verified
    }

    fn with_terminal<T>(
        &self,
        station: &mut Station,
        values: &[Value],
        work: impl FnOnce(&mut Station, &mut Terminal<'_>) -> Result<T>,
    ) -> Result<T> {
        let fingerprint = fingerprint_of(values)?;
        let mut slot = self.slot()?;
        let memory = match &self.record {
            None => Memory::Full(&mut *slot),
            Some(record) => Memory::Seed { fuses: &mut *slot, record },
        };
        work(station, &mut Terminal { fingerprint: &fingerprint, memory })
    }

    /// Whether there is a value for this component.
    pub(super) fn names(&self, kind: ComponentKind) -> bool {
        self.components.iter().any(|(named, _)| *named == kind)
    }

    fn slot(&self) -> Result<Box<dyn OtpMemory>> {
        let size = if self.record.is_some() { FuseSecret::BYTES } else { SLOT_BYTES };
        match (&self.otp, &self.nvmem) {
            (Some(file), None) => Ok(Box::new(FileOtp::new(file, size))),
            (None, Some(folder)) => {
                // A terminal also reads the bytes after its record, if there are any.
                let least = if self.record.is_some() { FuseSecret::BYTES } else { RECORD_BYTES };
                Ok(Box::new(NvmemOtp::open_up_to(folder, self.offset, least, size, self.blank)?))
            }
            _ => Err(usage("give --otp FILE or --nvmem DIR")),
        }
    }
}

fn parse_component_file(text: &str) -> Result<(ComponentKind, PathBuf), String> {
    let (kind, file) = text.split_once('=').ok_or("expected KIND=FILE, such as soc-serial=/sys/…")?;
    Ok((kind.parse()?, file.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_component_is_a_kind_and_a_file() {
        let (kind, file) = parse_component_file("mac-address=/sys/class/net/eth0/address").unwrap();
        assert_eq!((kind, file), (ComponentKind::MacAddress, PathBuf::from("/sys/class/net/eth0/address")));
        assert!(parse_component_file("nose=/x").unwrap_err().contains("soc-serial"));
    }
}
