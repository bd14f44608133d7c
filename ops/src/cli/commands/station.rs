//! `muster station`: a provisioning station on a factory line. Everything but `register` and `revoke` works offline.

mod records;
mod terminal;

use crate::cli::shared::answer::fields;
use crate::cli::shared::durations;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, factory_dir, factory_public};
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use events::identity::certificate::CertifiedStation;
use events::identity::key::PublicKey;
use events::identity::otp::SealError;
use events::ids::StationId;
use events::vocabulary::shared::ComponentKind;
use nodes_api::{Base64, CertifyStation, Reason, StationAnswer, endpoints};
use nodes_client::Api;
use nodes_client::exit::{CHECK_FAILED, answered, usage};
use nodes_client::stderr::say;
use ops_present::interrupt::Interrupt;
use ops_present::output::{counted, joined, shell_word};
use ops_present::times::now;
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::ceremony::{FACTORY_KEY_FILE, load_cluster_public, load_factory_key, load_factory_public};
use provisioning::lot::{FIRMWARE_FILE, Lot, load_certificate, load_firmware};
use provisioning::station::{
    BurnConsent, BurnError, BurnedUnit, OpenError, Station, UnitState, VerifiedUnit, setup,
};
use records::RecordsArguments;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use terminal::TerminalArguments;

/// How long a command waits for another command that is using the same station directory.
const PATIENCE: Duration = Duration::from_secs(15);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

#[derive(Subcommand)]
pub(crate) enum StationCommand {
    /// Create the station's key (run at the station)
    Create {
        /// Station directory (mode 0700)
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Certify a station for one lot, with a quota and an end date (run at the factory)
    Certify(CertifyArguments),
    /// Install the lot's firmware file and the cluster's public keys (run at the station)
    ///
    /// After this step, the station works offline. If its certificate has expired or its quota is used, the command
    /// installs the files and exits with status 5.
    Equip {
        /// Station directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// The lot's firmware file, which contains this station's certificate (secret)
        #[arg(long, value_name = "FILE")]
        firmware: PathBuf,
        /// The cluster's public keys
        #[arg(long, value_name = "FILE")]
        cluster: PathBuf,
    },
    /// Provision one terminal by writing its one-time programmable (OTP) memory
    ///
    /// The command reads the memory back to verify it, and records each step in the station's journal.
    /// After the station was restored from a backup, it also recovers a terminal that was provisioned since the backup.
    Burn(BurnArguments),
    /// Read back a provisioned terminal and decrypt its identity record, as its boot check will
    Verify(TerminalArguments),
    /// Create identity records for boards that are already sold, from a list of serial numbers
    ///
    /// These records are kept in the board's regular storage. Anyone who has a record, the lot's firmware and the
    /// serial number can derive the board's key, so send each board only its own record.
    Records(RecordsArguments),
    /// Write a manifest of the units that have not been exported yet, or rewrite an earlier manifest
    Export {
        /// Station directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// New file for the manifest. The manifest is encrypted and needs no further protection
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Rewrite the manifest with this number, with the same units, if its file was lost or could not be written
        #[arg(long, value_name = "N")]
        manifest: Option<u32>,
    },
    /// Void a unit that a power failure left unfinished, if its terminal is lost
    GiveUp {
        /// Station directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Register a certified station with the cluster before its first manifest is imported
    Register {
        /// Station certificate: `sta_….certificate` in the lot directory at the factory
        #[arg(value_name = "FILE")]
        certificate: PathBuf,
        /// Trusted public key of the factory, `factory.pub` [default: the key of the factory in the context file]
        #[arg(long, value_name = "FILE")]
        factory_key: Option<PathBuf>,
    },
    /// Revoke a station, so that the cluster rejects its records from now on
    ///
    /// The station must be registered, through a manifest, `muster station certify --register`, or `muster station
    /// register` with the certificate from the lot directory at the factory.
    Revoke {
        /// Station ID (sta_…)
        station: StationId,
        /// Reason for the change, recorded in the log
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Args)]
pub(crate) struct CertifyArguments {
    /// Factory directory [default: the directory in the context file]
    #[arg(long, value_name = "DIR")]
    factory: Option<PathBuf>,
    /// Lot directory at the factory
    #[arg(long, value_name = "DIR")]
    lot: PathBuf,
    /// The station's public key, `station.pub`
    #[arg(long, value_name = "FILE")]
    station: PathBuf,
    /// Total number of units that the station may provision, including those under earlier certificates
    #[arg(long, value_name = "N")]
    quota: u32,
    /// Last day or time at which the station may provision units, such as 2027-12-31 or 90d
    #[arg(long, visible_alias = "for", value_name = "TIME")]
    until: String,
    /// Do not warn about an end date that is 25 or more years away
    #[arg(long = "allow-distant-date")]
    far_off: bool,
    /// Also register the station with the cluster
    #[arg(long)]
    register: bool,
}

#[derive(Args)]
pub(crate) struct BurnArguments {
    #[command(flatten)]
    terminal: TerminalArguments,
    /// Acknowledge that burning real fuses is irreversible
    #[arg(long)]
    burn_permanently: bool,
    /// Bind the unit to the hardware key of this helper command, such as 'muster-agent hardware-key --tpm
    /// /dev/tpmrm0'. With --board, the helper runs on the board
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
        StationCommand::Register { certificate, factory_key } => {
            register_certificate(global, &certificate, factory_key).await
        }
        StationCommand::Revoke { station, reason, .. } => {
            let done = global.api()?.post(endpoints::REVOKE_STATION.at(station), &Reason { reason }).await?;
            global.print(&done, |done| format!("{station} is revoked as of log index {}", done.index))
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
    let until = durations::until(&arguments.until, arguments.far_off)?;
    let factory = load_factory_key(&factory_dir(global, arguments.factory)?.join(FACTORY_KEY_FILE))?;
    let station = setup::load_public(&arguments.station)?;
    let mut lot = Lot::open(&arguments.lot)?;
    let interrupt = Interrupt::watch_write()?;
    let certified = lot.certify(&factory, station, arguments.quota, until, now())?;
    let registered = match arguments.register {
        true => {
            let done = async { register(&global.api()?, &certified, &factory.public()).await };
            let again = "the station is certified; run the same command again to register it";
            Some(interrupt.or_result_of(done).await.map_err(|error| error.context(again))?)
        }
        false => None,
    };
    let (station, lot, quota, until) =
        (certified.station(), certified.lot(), certified.quota(), certified.until());
    let known = match registered {
        None => "it will be registered when its first manifest is imported".to_owned(),
        Some(registered) => format!("registered at log index {}", registered.index),
    };
    let text = format!(
        "{station} may provision {} of {lot} until {until}; {known}\n\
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
        format!("{} is registered as of log index {}", registered.station, registered.index)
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
    api.post(endpoints::CERTIFY_STATION, &request).await
}

fn equip(global: &Global, dir: &Path, firmware: &Path, cluster: &Path) -> Result<()> {
    let (firmware, cluster) = (load_firmware(firmware)?, load_cluster_public(cluster)?);
    setup::equip(dir, &firmware, &cluster)?;
    let (lot, cluster) = (firmware.lot, cluster.cluster);
    // A station that may not provision still needs the files, to export its units.
    let station = open(dir).context("the files are installed, but the station cannot be opened")?;
    let allowed = station.check_certificate(now());
    let (ready, until) = (allowed.is_ok(), station.until());
    let text = match ready {
        true => format!("ready to provision {lot} for {cluster}"),
        false => format!("installed the files of {lot} and {cluster}, but the station cannot provision"),
    };
    global.answer(fields! { lot, cluster, ready, until }, &text)?;
    allowed.map_err(|error| answered(CHECK_FAILED, error.to_string()))
}

/// The station cannot tell whether its clock is behind now, or was ahead before.
fn warn_about_clock(station: &Station) {
    let now = now();
    if let Some(previous) = station.date_ahead_of(now) {
        say(&format!(
            "muster: warning: this station's clock shows {now}, but its previous unit is dated {previous}. Check the clock"
        ));
    }
}

fn burn(global: &Global, arguments: &BurnArguments) -> Result<()> {
    let consent = match arguments.burn_permanently {
        true => BurnConsent::Permanently,
        false => BurnConsent::DevelopmentOnly,
    };
    let mut hardware_key = None;
    let unit = arguments.terminal.burn(arguments.hardware_key.as_deref(), |station, terminal, key| {
        hardware_key = key;
        warn_about_clock(station);
        let burned = station.burn_bound_unit(terminal, key, consent, &mut EntropyRng(&OsEntropy), now());
        burned.map_err(|error| match &error {
            BurnError::Seal(SealError::ComponentMissing(kind)) => {
                usage(format!("{error}: pass --component {kind}=FILE"))
            }
            _ => error.into(),
        })
    })?;
    let BurnedUnit { unit, device, record, at, resumed, recovered } = unit;
    let before = if resumed { " (before the interruption)" } else { "" };
    // An interrupted unit keeps the manifest entry of its first attempt.
    let hardware_key = hardware_key.filter(|_| !resumed);
    let bound = if hardware_key.is_some() { "; it is bound to its hardware key" } else { "" };
    let how = match recovered {
        true => "recovered from the record that this station wrote earlier".to_owned(),
        false => format!("provisioned at {at}{before}"),
    };
    let text = format!("unit {unit} is {device}, {how}, verified and recorded in the journal{bound}");
    global.answer(fields! { unit, device, record, at, resumed, recovered, hardware_key }, &text)
}

fn verify(global: &Global, arguments: &TerminalArguments) -> Result<()> {
    let VerifiedUnit { unit, device, record, station, passes, mismatched, journal } = arguments.verify()?;
    let result = if passes {
        "its boot check will pass"
    } else {
        "its boot check will FAIL, and it will be restricted"
    };
    let (given, missing): (Vec<_>, Vec<_>) =
        mismatched.iter().copied().partition(|kind| arguments.names(*kind));
    let list = |kinds: &[ComponentKind], what: &str| match kinds {
        [] => String::new(),
        _ => format!("; {} {what}", joined(kinds, ", ")),
    };
    let why = list(&given, "differ") + &list(&missing, "not given (--component)");
    let text = format!("unit {unit} of {station} is {device}: {result}{why}");
    global.answer(fields! { unit, device, record, station, passes, mismatched }, &text)?;
    let problem = match journal {
        _ if !passes => "the terminal will fail its boot check and be restricted",
        None | Some(UnitState::Burned) => return Ok(()),
        Some(UnitState::Voided(_)) => "the unit is void, so no manifest will list it: scrap this terminal",
        Some(UnitState::Planned | UnitState::Burning | UnitState::ReadBack) => {
            "the unit is unfinished, so no manifest lists it yet: run `muster station burn` on this terminal again"
        }
    };
    Err(answered(CHECK_FAILED, problem))
}

fn export(global: &Global, dir: &Path, out: &Path, again: Option<u32>) -> Result<()> {
    let mut station = open(dir)?;
    let next_manifest = station.ledger().next_manifest();
    let exported = station.export_into(out, again, &mut EntropyRng(&OsEntropy), now())?;
    let (manifest, units, left) = (exported.number, exported.units.len(), exported.left);
    let (file, was_exported) = (out.display(), manifest < next_manifest);
    let more = if left > 0 { format!("; {left} did not fit; run the export again") } else { String::new() };
    let is_last = again.is_none() && was_exported;
    let same = if is_last {
        "no unit was provisioned since the last export, so this repeats that export: "
    } else {
        ""
    };
    // The station does not know where the operator keeps the factory's public key.
    let next = format!(
        "Next: muster manifest import {} --factory-key FACTORY_DIR/factory.pub\n\
         FACTORY_DIR is the directory that `muster keys create` wrote the factory's keys to.",
        shell_word(file.to_string())
    );
    let text = format!("{same}manifest {manifest} with {} in {file}{more}\n{next}", counted(units, "unit"));
    global.answer(fields! { manifest, units, left, again: was_exported, file: out }, &text)
}

fn give_up(global: &Global, dir: &Path) -> Result<()> {
    let unit = open(dir)?.give_up(now())?;
    global.print(&unit, |unit| match unit {
        Some(unit) => format!("unit {unit} is voided; scrap its terminal if it is found later"),
        None => "there is no unfinished unit".to_owned(),
    })
}

/// Opens a station. Waits for another command in the same directory, because a factory line may provision and export at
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
