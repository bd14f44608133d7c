//! `muster station`: a provisioning station on a factory line. Everything but `register` and `revoke` works offline.

use super::interrupt::Interrupt;
use super::terminal::TerminalArguments;
use super::{Global, factory_dir, factory_public, now};
use anyhow::Result;
use clap::{Args, Subcommand};
use control::api::Api;
use control::exit::{CHECK_FAILED, USAGE, answered, coded};
use control::views::counted::counted;
use events::identity::certificate::CertifiedStation;
use events::identity::key::PublicKey;
use events::identity::otp::SealError;
use events::ids::{DeviceId, LotId, RecordDigest, StationId};
use events::time::Timestamp;
use events::vocabulary::shared::ComponentKind;
use nodes::api::shapes::{Base64, CertifyStation, Done, Reason, StationAnswer};
use nodes::entropy::{EntropyRng, OsEntropy};
use provisioning::ceremony::{FACTORY_KEY_FILE, load_cluster_public, load_factory_key, load_factory_public};
use provisioning::lot::{FIRMWARE_FILE, Lot, load_certificate, load_firmware};
use provisioning::station::{BurnConsent, BurnError, OpenError, Station, setup};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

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
    /// Do not warn of an end that is a hundred years away or more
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
}

pub(crate) async fn run(global: &Global, command: StationCommand) -> Result<()> {
    match command {
        StationCommand::Create { dir } => create(global, &dir),
        StationCommand::Certify(arguments) => certify(global, arguments).await,
        StationCommand::Equip { dir, firmware, cluster } => equip(global, &dir, &firmware, &cluster),
        StationCommand::Burn(arguments) => burn(global, &arguments),
        StationCommand::Verify(arguments) => verify(global, &arguments),
        StationCommand::Export { dir, out, manifest } => export(global, &dir, &out, manifest),
        StationCommand::GiveUp { dir } => give_up(global, &dir),
        StationCommand::List => {
            let stations = super::lot::all(&global.api()?).await?.stations;
            global.format().print(&stations, |stations| super::lot::human_stations(stations))
        }
        StationCommand::Register { certificate, factory_key } => {
            register_certificate(global, &certificate, factory_key).await
        }
        StationCommand::Revoke { station, reason } => {
            let path = format!("/v1/stations/{station}/revoke");
            let done: Done = global.api()?.post(&path, &Reason { reason }).await?;
            global
                .format()
                .print(&done, |done| format!("{station} is revoked since log index {}", done.index))
        }
    }
}

#[derive(Serialize)]
struct Created {
    station: StationId,
    public_file: PathBuf,
}

fn create(global: &Global, dir: &Path) -> Result<()> {
    let public = setup::create(dir, &mut EntropyRng(&OsEntropy))?;
    let said = Created { station: public.station_id(), public_file: dir.join(setup::PUBLIC_FILE) };
    global.format().print(&said, |said| {
        let public = said.public_file.display();
        format!(
            "{}\nNext, at the factory: muster station certify --station {public} --lot … --quota … --until …",
            said.station
        )
    })
}

#[derive(Serialize)]
struct CertifiedFor {
    station: StationId,
    lot: LotId,
    quota: u32,
    until: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    registered: Option<StationAnswer>,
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
    let said = CertifiedFor {
        station: certified.station(),
        lot: certified.lot(),
        quota: certified.quota(),
        until: certified.until(),
        registered,
    };
    global.format().print(&said, |said| {
        let told = said.registered.map_or_else(
            || "the cluster learns about it from its first manifest".to_owned(),
            |registered| format!("the cluster knows it since log index {}", registered.index),
        );
        format!(
            "{} may burn {} of {} until {}; {told}\nNext, at the station: muster station equip --dir … --firmware {} --cluster \
             cluster.public.json",
            said.station,
            counted(said.quota.into(), "unit"),
            said.lot,
            said.until,
            arguments.lot.join(FIRMWARE_FILE).display()
        )
    })
}

async fn register_certificate(
    global: &Global,
    certificate: &Path,
    factory_key: Option<PathBuf>,
) -> Result<()> {
    let factory = load_factory_public(&factory_public(global, factory_key)?)?;
    let station = load_certificate(certificate)?
        .verify(&factory)
        .map_err(|error| coded(USAGE, format!("{}: {error}", certificate.display())))?;
    let registered = register(&global.api()?, &station, &factory).await?;
    global.format().print(&registered, |registered| {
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

#[derive(Serialize)]
struct Equipped {
    lot: LotId,
    cluster: events::ids::ClusterId,
}

fn equip(global: &Global, dir: &Path, firmware: &Path, cluster: &Path) -> Result<()> {
    let (firmware, cluster) = (load_firmware(firmware)?, load_cluster_public(cluster)?);
    setup::equip(dir, &firmware, &cluster)?;
    let said = Equipped { lot: firmware.lot, cluster: cluster.cluster };
    global.format().print(&said, |said| format!("ready to burn {} for {}", said.lot, said.cluster))
}

#[derive(Serialize)]
struct Burned {
    unit: u32,
    device: DeviceId,
    record: RecordDigest,
    at: Timestamp,
    resumed: bool,
}

fn burn(global: &Global, arguments: &BurnArguments) -> Result<()> {
    let consent = match arguments.burn_permanently {
        true => BurnConsent::Permanently,
        false => BurnConsent::DevelopmentOnly,
    };
    let unit = arguments.terminal.burn(|station, terminal| {
        let burned = station.burn_unit(terminal, consent, &mut EntropyRng(&OsEntropy), now());
        burned.map_err(|error| match &error {
            BurnError::Seal(SealError::ComponentMissing(kind)) => {
                coded(USAGE, format!("{error}: give --component {kind}=FILE"))
            }
            _ => error.into(),
        })
    })?;
    let said = Burned {
        unit: unit.unit,
        device: unit.device,
        record: unit.record,
        at: unit.at,
        resumed: unit.resumed,
    };
    global.format().print(&said, |said| {
        let resumed = if said.resumed { " (before the interruption)" } else { "" };
        format!(
            "unit {} is {}, burned at {}{resumed}, read back and in the journal",
            said.unit, said.device, said.at
        )
    })
}

#[derive(Serialize)]
struct Verified {
    unit: u32,
    device: DeviceId,
    record: RecordDigest,
    station: StationId,
    passes: bool,
    mismatched: Vec<ComponentKind>,
}

fn verify(global: &Global, arguments: &TerminalArguments) -> Result<()> {
    let unit = arguments.verify()?;
    let said = Verified {
        unit: unit.unit,
        device: unit.device,
        record: unit.record,
        station: unit.station,
        passes: unit.passes,
        mismatched: unit.mismatched,
    };
    global.format().print(&said, |said| {
        let result =
            if said.passes { "its boot check will be full" } else { "its boot check will be RESTRICTED" };
        let (given, missing): (Vec<_>, Vec<_>) =
            said.mismatched.iter().copied().partition(|kind| arguments.names(*kind));
        let list = |kinds: &[ComponentKind], what: &str| match kinds {
            [] => String::new(),
            _ => {
                format!("; {} {what}", kinds.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(", "))
            }
        };
        let why = list(&given, "differ") + &list(&missing, "not given (--component)");
        format!("unit {} of {} is {}: {result}{why}", said.unit, said.station, said.device)
    })?;
    if said.passes {
        Ok(())
    } else {
        Err(answered(CHECK_FAILED, "the terminal's boot check will be restricted"))
    }
}

#[derive(Serialize)]
struct Exported {
    manifest: u32,
    units: usize,
    left: usize,
    /// It was exported before, with the same units.
    again: bool,
    file: PathBuf,
}

fn export(global: &Global, dir: &Path, out: &Path, again: Option<u32>) -> Result<()> {
    let (mut station, at) = (open(dir)?, now());
    let exported = station.export_into(out, again, &mut EntropyRng(&OsEntropy), at)?;
    let said = Exported {
        manifest: exported.number,
        units: exported.units.len(),
        left: exported.left,
        again: exported.at < at,
        file: out.to_owned(),
    };
    global.format().print(&said, |said| {
        let more = if said.left > 0 {
            format!("; {} did not fit, export once more", said.left)
        } else {
            String::new()
        };
        let is_last = again.is_none() && said.again;
        let same = if is_last { "no unit was burned since the last export, so this is the same again: " } else { "" };
        format!(
            "{same}manifest {} with {} in {file}{more}\nNext: muster manifest import {file} --factory-key factory.pub",
            said.manifest,
            counted(said.units as u64, "unit"),
            file = said.file.display()
        )
    })
}

fn give_up(global: &Global, dir: &Path) -> Result<()> {
    let unit = open(dir)?.give_up(now())?;
    global.format().print(&unit, |unit| match unit {
        Some(unit) => format!("unit {unit} is voided; scrap its terminal if it is found later"),
        None => "no unit is unfinished".to_owned(),
    })
}

/// Opens a station. It waits for another command in the same folder, because a factory line may burn and export at
/// the same time.
pub(super) fn open(dir: &Path) -> Result<Station> {
    let until = Instant::now() + PATIENCE;
    loop {
        match Station::open(dir, now()) {
            Err(OpenError::Busy { .. }) if Instant::now() < until => std::thread::sleep(LOOK_AGAIN),
            opened => return Ok(opened?),
        }
    }
}
