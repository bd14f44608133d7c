//! Flags for the memory and the components of the terminal that is connected to a station.

use anyhow::{Context as _, Result};
use clap::Args;
use events::identity::hardware_key::HardwareKey;
use events::identity::otp::{FuseSecret, RECORD_BYTES};
use events::vocabulary::shared::ComponentKind;
use nodes_client::exit::usage;
use nodes_client::stderr::say;
use ops_present::components::{SLOT_BYTES, Value, fingerprint_of, read_values, read_values_on};
use ops_present::exit_code::check_failed;
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::otp::{Board, FileOtp, Host, NvmemOtp, OtpMemory, ThisMachine};
use provisioning::station::{Memory, Spellings, Station, Terminal, VerifiedUnit};
use std::path::PathBuf;
use std::rc::Rc;

#[derive(Args)]
pub(crate) struct TerminalArguments {
    /// Station directory
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Command that opens a shell on the board, such as 'ssh root@192.168.7.2 sh'. --nvmem, --component and --record
    /// then refer to files on the board
    #[arg(long, value_name = "COMMAND", conflicts_with = "otp")]
    board: Option<String>,
    /// File that simulates OTP memory, for development
    #[arg(long, value_name = "FILE", required_unless_present = "nvmem", conflicts_with = "nvmem")]
    otp: Option<PathBuf>,
    /// OTP fuses: a directory under /sys/bus/nvmem/devices
    #[arg(long, value_name = "DIR")]
    nvmem: Option<PathBuf>,
    /// Byte offset of the slot in --nvmem
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    offset: usize,
    /// Value of an unwritten byte in --nvmem
    #[arg(long, value_name = "BYTE", default_value_t = 0)]
    blank: u8,
    /// Use the `seed` profile: write only a 32-byte secret to the slot, and the encrypted record to this file
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    /// A hardware component and the file that contains its value; can be repeated
    #[arg(long = "component", value_name = "KIND=FILE", required = true, value_parser = parse_kind_and::<PathBuf>)]
    components: Vec<(ComponentKind, PathBuf)>,
    /// Accept component values that a terminal would probably read differently (labels, byte-order marks, other MAC
    /// address notations). The station accepts that format from then on
    #[arg(long)]
    raw_components: bool,
}

impl TerminalArguments {
    /// Provisions the terminal by calling `work`, unless a component value has an unusual format that this station has
    /// never provisioned. `work` receives the hardware key that `key_helper` has proven.
    pub(super) fn burn<T>(
        &self,
        key_helper: Option<&str>,
        work: impl FnOnce(&mut Station, &mut Terminal<'_>, Option<HardwareKey>) -> Result<T>,
    ) -> Result<T> {
        let (board, values) = self.connect()?;
        let mut station = super::open(&self.dir)?;
        let mut spellings = Spellings::open(&self.dir)?;
        let is_new_format = |value: &&Value| !self.raw_components && !spellings.has(value.kind, &value.bytes);
        if let Some(doubt) = values.iter().filter(is_new_format).find_map(Value::doubt) {
            let what_to_do = "The terminal compares this value with the one it reads at boot, and \
                provisioning is permanent. Use the bare value as the running terminal reports it, or pass \
                --raw-components if it reads exactly this value";
            return Err(usage(format!("{doubt}. {what_to_do}")));
        }
        let burned = self.with_terminal(&mut station, board.clone(), &values, |station, terminal| {
            let Some(helper) = key_helper else { return work(station, terminal, None) };
            let shell = board.map_or_else(|| Board::connect("sh").map(Rc::new), Ok)?;
            let key = station.read_hardware_key(
                &self.dir,
                (&shell, helper),
                terminal.fingerprint,
                &mut EntropyRng(&OsEntropy),
            );
            work(station, terminal, Some(key.context("nothing was written")?))
        })?;
        if let Err(error) = values.iter().try_for_each(|value| spellings.note(value.kind, &value.bytes)) {
            say(&format!("muster: warning: {error}"));
        }
        Ok(burned)
    }

    /// Verifies the terminal against its record, regardless of the format of the component values. Warns about an
    /// unusual format if it could explain a mismatch.
    pub(super) fn verify(&self) -> Result<VerifiedUnit> {
        let (board, values) = self.connect()?;
        let verified =
            self.with_terminal(&mut super::open(&self.dir)?, board, &values, |station, terminal| {
                station.verify_unit(terminal).map_err(|error| check_failed(&error))
            });
        let may_differ =
            |value: &&Value| !verified.as_ref().is_ok_and(|unit| !unit.mismatched.contains(&value.kind));
        for doubt in values.iter().filter(may_differ).filter_map(Value::doubt) {
            say(&format!("muster: warning: {doubt}"));
        }
        verified
    }

    /// Returns the connection to the board (`None` if the fuses are on this machine), and the component values.
    fn connect(&self) -> Result<(Option<Rc<Board>>, Vec<Value>)> {
        let Some(command) = &self.board else {
            return Ok((None, read_values(&self.components)?));
        };
        let board = Board::connect(command).context("the --board command did not open a usable shell")?;
        let values = read_values_on(&board, &self.components)?;
        Ok((Some(Rc::new(board)), values))
    }

    fn with_terminal<T>(
        &self,
        station: &mut Station,
        board: Option<Rc<Board>>,
        values: &[Value],
        work: impl FnOnce(&mut Station, &mut Terminal<'_>) -> Result<T>,
    ) -> Result<T> {
        let fingerprint = fingerprint_of(values)?;
        let mut slot = self.slot(board.map_or(Rc::new(ThisMachine), |board| board as Rc<dyn Host>))?;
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

    fn slot(&self, host: Rc<dyn Host>) -> Result<Box<dyn OtpMemory>> {
        let size = if self.record.is_some() { FuseSecret::BYTES } else { SLOT_BYTES };
        match (&self.otp, &self.nvmem) {
            (Some(file), None) => Ok(Box::new(FileOtp::new(file, size))),
            (None, Some(folder)) => {
                // A terminal also reads the bytes after its record, if there are any.
                let least = if self.record.is_some() { FuseSecret::BYTES } else { RECORD_BYTES };
                Ok(Box::new(NvmemOtp::open_up_to(host, folder, self.offset, least, size, self.blank)?))
            }
            _ => Err(usage("specify --otp FILE or --nvmem DIR")),
        }
    }
}

/// `KIND=FILE` or `KIND=NAME`
pub(super) fn parse_kind_and<T: From<String>>(text: &str) -> Result<(ComponentKind, T), String> {
    let (kind, rest) =
        text.split_once('=').ok_or("expected a component's kind and `=`, such as soc-serial=…")?;
    Ok((kind.parse()?, rest.to_owned().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_component_is_a_kind_and_a_file() {
        let (kind, file) = parse_kind_and::<PathBuf>("mac-address=/sys/class/net/eth0/address").unwrap();
        assert_eq!((kind, file), (ComponentKind::MacAddress, PathBuf::from("/sys/class/net/eth0/address")));
        assert!(parse_kind_and::<PathBuf>("nose=/x").unwrap_err().contains("soc-serial"));
    }
}
