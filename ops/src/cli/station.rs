//! `muster station`: a provisioning station on a factory line. Everything but `register` and `revoke` works offline.

mod records;
mod terminal;

use super::answer::fields;
use super::interrupt::Interrupt;
use super::lists::Consent;
use super::{Global, factory_dir, factory_public, now};
use anyhow::Result;
use clap::{Args, Subcommand};
use control::api::Api;
use control::exit::{CHECK_FAILED, answered, usage};
use control::output::{counted, joined, shell_word};
use events::identity::certificate::CertifiedStation;
use events::identity::key::PublicKey;
use events::identity::otp::SealError;
use events::ids::StationId;
use events::vocabulary::shared::ComponentKind;
use nodes::api::shapes::{Base64, CertifyStation, Done, Reason, StationAnswer};
use nodes::entropy::{EntropyRng, OsEntropy};
use provisioning::ceremony::{FACTORY_KEY_FILE, load_cluster_public, load_factory_key, load_factory_public};
use provisioning::lot::{FIRMWARE_FILE, Lot, load_certificate, load_firmware};
use provisioning::station::{BurnConsent, BurnError, OpenError, Station, VerifiedUnit, setup};
use records::RecordsArguments;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use terminal::TerminalArguments;

/// How long a command waits for another one in the same station's folder.
const PATIENCE: Duration = Duration::from_secs(15);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

#[derive(Subcommand)]
pub(crate) enum StationCommand {
    /// At the station: make its key
    Create {
        /// The station's directory (mode 0700)
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// At the factory: certify a station for one lot, a number of units and an end date
    Certify(CertifyArguments),
    /// At the station: install the lot and the cluster; from then on it works offline
    Equip {
        /// The station's directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// The lot's firmware file, with this station's certificate in it (secret)
        #[arg(long, value_name = "FILE")]
        firmware: PathBuf,
        /// The cluster's public keys
        #[arg(long, value_name = "FILE")]
        cluster: PathBuf,
    },
    /// Burn one terminal, once, and read it back; the journal has each step
    Burn(BurnArguments),
    /// Read a burned terminal back and open its record as its boot check will
    Verify(TerminalArguments),
    /// Make records for boards that are sold already, from a list of their serial numbers
    ///
    /// Such a record lies in the board's ordinary storage. Whoever has it, the lot's firmware and the serial number has the
    /// board's key: send each board only its own.
    Records(RecordsArguments),
    /// Write a manifest of all burned units that are in none yet, or an earlier one again
    Export {
        /// The station's directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// New file for the manifest; it is sealed and needs no further protection
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Write this manifest again, with the same units, if its file was lost or could not be written
        #[arg(long, value_name = "N")]
        manifest: Option<u32>,
    },
    /// Void a unit that a power cut left unfinished, if its terminal is lost
    GiveUp {
        /// The station's directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// List the stations that the cluster knows, with their units and end dates
    List,
    /// Register a certified station in the cluster, before its first manifest
    Register {
        /// The certificate: `sta_….certificate` in the lot's folder at the factory
        #[arg(value_name = "FILE")]
        certificate: PathBuf,
        /// The factory's public key, `factory.pub`, which you trust [default: that of the context's factory]
        #[arg(long, value_name = "FILE")]
        factory_key: Option<PathBuf>,
    },
    /// Revoke a station: from now on the cluster refuses its records
    ///
    /// The cluster must know the station: from a manifest, from `muster station certify --register`, or from `muster
    /// station register` with the certificate, which is in the lot's folder at the factory.
    Revoke {
        /// The station's id (sta_…)
        station: StationId,
        /// Why; the log keeps it
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Args)]
pub(crate) struct CertifyArguments {
    /// The factory's directory [default: the one that the context names]
    #[arg(long, value_name = "DIR")]
    factory: Option<PathBuf>,
    /// The lot's folder at the factory
    #[arg(long, value_name = "DIR")]
    lot: PathBuf,
    /// The station's public key, `station.pub`
    #[arg(long, value_name = "FILE")]
    station: PathBuf,
    /// Units that it may burn in all, with those under earlier certificates
    #[arg(long, value_name = "N")]
    quota: u32,
    /// The last day or time at which it may burn, such as 2027-12-31 or 90d
    #[arg(long, value_name = "TIME")]
    until: String,
    /// Do not warn of an end that is 25 years away or more
    #[arg(long)]
    far_off: bool,
    /// Register it in the cluster at once
    #[arg(long)]
    register: bool,
}

#[derive(Args)]
pub(crate) struct BurnArguments {
    #[command(flatten)]
    terminal: TerminalArguments,
    /// Confirm that a burn into real fuses can never be undone
    #[arg(long)]
    burn_permanently: bool,
    /// Bind the unit to the key of this helper command, such as 'muster-agent hardware-key --tpm /dev/tpmrm0'. With --board, it
    /// runs on the board
    #[arg(long, value_name = "COMMAND")]
    hardware_key: Option<String>,
}

pub(crate) async fn run(global: &Global, command: StationCommand) -> Result<()> {
    match command {
        StationCommand::Create { dir } => create(global, &dir),
        StationCommand::Certify(arguments) => certify(global, arguments).await,
        StationCommand::Equip { dir, firmware, cluster } => equip(global, &dir, &firmware, &cluster),
        StationCommand::Burn(arguments) => burn(global, &arguments),
        StationCommand::Verify(arguments) => verify(global, &arguments),
        StationCommand::Records(arguments) => records::run(global, &arguments),
        StationCommand::Export { dir, out, manifest } => export(global, &dir, &out, manifest),
        StationCommand::GiveUp { dir } => give_up(global, &dir),
        StationCommand::List => {
            let stations = super::lot::all(&global.api()?).await?.stations;
            global.print(&stations, |stations| super::lot::human_stations(stations))
        }
        StationCommand::Register { certificate, factory_key } => {
            register_certificate(global, &certificate, factory_key).await
        }
        StationCommand::Revoke { station, reason, .. } => {
            let path = format!("/v1/stations/{station}/revoke");
            let done: Done = global.api()?.post(&path, &Reason { reason }).await?;
            global.print(&done, |done| format!("{station} is revoked since log index {}", done.index))
        }
    }
}

fn create(global: &Global, dir: &Path) -> Result<()> {
    let station = setup::create(dir, &mut EntropyRng(&OsEntropy))?.station_id();
    let public_file = dir.join(setup::PUBLIC_FILE);
    let next =
        format!("muster station certify --station {} --lot … --quota … --until …", shell_word(&public_file));
    global.answer(fields! { station, public_file }, &format!("{station}\nNext, at the factory: {next}"))
}

async fn certify(global: &Global, arguments: CertifyArguments) -> Result<()> {
    let until = super::until(&arguments.until, arguments.far_off)?;
    let factory = load_factory_key(&factory_dir(global, arguments.factory)?.join(FACTORY_KEY_FILE))?;
    let station = setup::load_public(&arguments.station)?;
    let mut lot = Lot::open(&arguments.lot)?;
    let interrupt = Interrupt::watch_write()?;
    let certified = lot.certify(&factory, station, arguments.quota, until, now())?;
    let registered = match arguments.register {
        true => {
            let done = async { register(&global.api()?, &certified, &factory.public()).await };
            let again = "the station is certified; give the same command again to tell the cluster";
            Some(interrupt.or_result_of(done).await.map_err(|error| error.context(again))?)
        }
        false => None,
    };
    let (station, lot, quota, until) =
        (certified.station(), certified.lot(), certified.quota(), certified.until());
    let known = match registered {
        None => "the cluster learns about it from its first manifest".to_owned(),
        Some(registered) => format!("the cluster knows it since log index {}", registered.index),
    };
    let text = format!(
        "{station} may burn {} of {lot} until {until}; {known}\n\
         Next, at the station: muster station equip --dir … --firmware {} --cluster cluster.public.json",
        counted(quota, "unit"),
        shell_word(arguments.lot.join(FIRMWARE_FILE))
    );
    global.answer(fields! { station, lot, quota, until, registered }, &text)
}

async fn register_certificate(
    global: &Global,
    certificate: &Path,
    factory_key: Option<PathBuf>,
) -> Result<()> {
    let factory = load_factory_public(&factory_public(global, factory_key)?)?;
    let station = load_certificate(certificate)?
        .verify(&factory)
        .map_err(|error| usage(format!("{}: {error}", certificate.display())))?;
    let registered = register(&global.api()?, &station, &factory).await?;
    global.print(&registered, |registered| {
        format!("the cluster knows {} since log index {}", registered.station, registered.index)
    })
}

/// Registers a certified station in the cluster.
pub(crate) async fn register(
    api: &Api,
    station: &CertifiedStation,
    factory: &PublicKey,
) -> Result<StationAnswer> {
    let request = CertifyStation {
        certificate: Base64(station.certificate().encode().to_vec()),
        factory_key: Base64(factory.as_bytes().to_vec()),
    };
    api.post("/v1/stations", &request).await
}

fn equip(global: &Global, dir: &Path, firmware: &Path, cluster: &Path) -> Result<()> {
    let (firmware, cluster) = (load_firmware(firmware)?, load_cluster_public(cluster)?);
    setup::equip(dir, &firmware, &cluster)?;
    let (lot, cluster) = (firmware.lot, cluster.cluster);
    global.answer(fields! { lot, cluster }, &format!("ready to burn {lot} for {cluster}"))
}

fn burn(global: &Global, arguments: &BurnArguments) -> Result<()> {
    let consent = match arguments.burn_permanently {
        true => BurnConsent::Permanently,
        false => BurnConsent::DevelopmentOnly,
    };
    let mut hardware_key = None;
    let unit = arguments.terminal.burn(arguments.hardware_key.as_deref(), |station, terminal, key| {
        hardware_key = key;
        let burned = station.burn_bound_unit(terminal, key, consent, &mut EntropyRng(&OsEntropy), now());
        burned.map_err(|error| match &error {
            BurnError::Seal(SealError::ComponentMissing(kind)) => {
                usage(format!("{error}: give --component {kind}=FILE"))
            }
            _ => error.into(),
        })
    })?;
    let (unit, device, record, at, resumed) = (unit.unit, unit.device, unit.record, unit.at, unit.resumed);
    let before = if resumed { " (before the interruption)" } else { "" };
    // An interrupted unit keeps the manifest entry of its first attempt.
    let hardware_key = hardware_key.filter(|_| !resumed);
    let bound = if hardware_key.is_some() { "; it is bound to its hardware key" } else { "" };
    let text =
        format!("unit {unit} is {device}, burned at {at}{before}, read back and in the journal{bound}");
    global.answer(fields! { unit, device, record, at, resumed, hardware_key }, &text)
}

fn verify(global: &Global, arguments: &TerminalArguments) -> Result<()> {
    let VerifiedUnit { unit, device, record, station, passes, mismatched, .. } = arguments.verify()?;
    let result = if passes { "its boot check will be full" } else { "its boot check will be RESTRICTED" };
    let (given, missing): (Vec<_>, Vec<_>) =
        mismatched.iter().copied().partition(|kind| arguments.names(*kind));
    let list = |kinds: &[ComponentKind], what: &str| match kinds {
        [] => String::new(),
        _ => format!("; {} {what}", joined(kinds, ", ")),
    };
    let why = list(&given, "differ") + &list(&missing, "not given (--component)");
    let text = format!("unit {unit} of {station} is {device}: {result}{why}");
    global.answer(fields! { unit, device, record, station, passes, mismatched }, &text)?;
    if passes { Ok(()) } else { Err(answered(CHECK_FAILED, "the terminal's boot check will be restricted")) }
}

fn export(global: &Global, dir: &Path, out: &Path, again: Option<u32>) -> Result<()> {
    let (mut station, at) = (open(dir)?, now());
    let exported = station.export_into(out, again, &mut EntropyRng(&OsEntropy), at)?;
    let (manifest, units, left) = (exported.number, exported.units.len(), exported.left);
    let (file, was_exported) = (out.display(), exported.at < at);
    let more = if left > 0 { format!("; {left} did not fit, export once more") } else { String::new() };
    let is_last = again.is_none() && was_exported;
    let same =
        if is_last { "no unit was burned since the last export, so this is the same again: " } else { "" };
    let next =
        format!("Next: muster manifest import {} --factory-key factory.pub", shell_word(file.to_string()));
    let text = format!("{same}manifest {manifest} with {} in {file}{more}\n{next}", counted(units, "unit"));
    global.answer(fields! { manifest, units, left, again: was_exported, file: out }, &text)
}

fn give_up(global: &Global, dir: &Path) -> Result<()> {
    let unit = open(dir)?.give_up(now())?;
    global.print(&unit, |unit| match unit {
        Some(unit) => format!("unit {unit} is voided; scrap its terminal if it is found later"),
        None => "no unit is unfinished".to_owned(),
    })
}

/// Opens a station. It waits for another command in the same folder, because a factory line may burn and export at
/// the same time.
fn open(dir: &Path) -> Result<Station> {
    let until = Instant::now() + PATIENCE;
    loop {
        match Station::open(dir, now()) {
            Err(OpenError::Busy { .. }) if Instant::now() < until => std::thread::sleep(LOOK_AGAIN),
            opened => return Ok(opened?),
        }
    }
}
