//! `muster lot`: production batches of devices.

use crate::cli::shared::answer::fields;
use crate::cli::shared::lots;
use crate::cli::shared::options::{Global, factory_dir};
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use events::identity::fingerprint::ComponentPolicy;
use events::identity::lot::LotFirmware;
use events::ids::LotId;
use events::vocabulary::shared::ComponentKind;
use nodes_api::{Base64, CreateLot, Done, LotPage, endpoints};
use nodes_client::Api;
use ops_present::interrupt::Interrupt;
use ops_present::output::{Table, joined, shell_word};
use platform::entropy::{EntropyRng, OsEntropy};
use projector::view::StationView;
use provisioning::ceremony::{FACTORY_KEY_FILE, load_factory_key};
use provisioning::lot::{FIRMWARE_FILE, Lot};
use std::path::PathBuf;

/// The directory of lots within the factory's directory.
pub(crate) const LOTS_FOLDER: &str = "lots";

#[derive(Subcommand)]
pub(crate) enum LotCommand {
    Create(CreateArguments),
    /// Register a lot with the cluster before importing its first manifest
    Register {
        /// The lot's directory at the factory
        #[arg(value_name = "DIR")]
        lot: PathBuf,
    },
    /// List the lots and stations that are registered with the cluster
    List,
}

/// Create a lot at the factory, with an ID, a secret and the hardware requirements of its terminals
///
/// Each lot has its own directory. Its `lot.firmware.json` is secret: include it in the lot's firmware and
/// give it to the lot's stations.
///
/// A terminal can decrypt its OTP record only if all required components match, and at least `--threshold` of
/// the optional ones.
#[derive(Args)]
pub(crate) struct CreateArguments {
    /// The factory's directory [default: the directory in the context]
    #[arg(long, value_name = "DIR")]
    factory: Option<PathBuf>,
    /// The product name (SKU) of the lot's terminals
    #[arg(long, value_name = "TEXT")]
    sku: String,
    /// Components that must match, such as soc-serial
    #[arg(long, value_name = "KIND", required = true, value_delimiter = ',')]
    require: Vec<ComponentKind>,
    /// Components of which --threshold must match, such as emmc-cid,mac-address
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    optional: Vec<ComponentKind>,
    /// How many optional components must match
    #[arg(long, value_name = "N", default_value_t = 0)]
    threshold: u8,
    /// Also register the lot with the cluster
    #[arg(long)]
    register: bool,
}

pub(crate) async fn run(global: &Global, command: LotCommand) -> Result<()> {
    match command {
        LotCommand::Create(arguments) => create(global, arguments).await,
        LotCommand::Register { lot } => {
            let lot = Lot::open(&lot)?;
            let done = register(&global.api()?, lot.firmware()).await?;
            global.print(&done, |done| registered(lot.firmware().lot, done))
        }
        LotCommand::List => {
            let list = lots::all(&global.api()?).await?;
            global.print(&list, human_list)
        }
    }
}

async fn create(global: &Global, arguments: CreateArguments) -> Result<()> {
    let factory_dir = factory_dir(global, arguments.factory)?;
    let factory = load_factory_key(&factory_dir.join(FACTORY_KEY_FILE))?;
    let policy = ComponentPolicy::new(arguments.require, arguments.optional, arguments.threshold)?;
    let lots = factory_dir.join(LOTS_FOLDER);
    let interrupt = Interrupt::watch_write()?;
    let lot = Lot::create(&lots, &factory, &arguments.sku, policy, &mut EntropyRng(&OsEntropy))?;
    let registered_at = match arguments.register {
        true => {
            let done = interrupt.or_result_of(async { register(&global.api()?, lot.firmware()).await }).await;
            let again = global.command(&["lot", "register", &lot.folder().to_string_lossy()]);
            Some(
                done.context(format!(
                    "the lot was created; register it with the cluster by running `{again}`"
                ))?,
            )
        }
        false => None,
    };
    let firmware = lot.folder().join(FIRMWARE_FILE);
    let id = lot.firmware().lot;
    let next = match &registered_at {
        Some(done) => registered(id, done),
        None => format!(
            "Next, for each station: muster station certify --lot {} --station station.pub --quota … --until …",
            shell_word(lot.folder())
        ),
    };
    let text = format!("lot {id}; secret firmware file {}\n{next}", firmware.display());
    global.answer(fields! { lot: id, firmware, registered: registered_at }, &text)
}

/// Registers a lot in the cluster. The lot secret stays at the factory; the cluster only gets the key for tamper
/// reports.
pub(crate) async fn register(api: &Api, firmware: &LotFirmware) -> Result<Done> {
    let request = CreateLot {
        declaration: Base64(firmware.declaration.encode()),
        tamper_key: Base64(firmware.lot_secret.tamper_key(firmware.lot).as_bytes().to_vec()),
        factory_key: Base64(firmware.factory.as_bytes().to_vec()),
    };
    api.post(endpoints::CREATE_LOT, &request).await
}

fn registered(lot: LotId, done: &Done) -> String {
    match done.duplicate {
        true => format!("{lot} was already registered at log index {}", done.index),
        false => format!("registered {lot} at log index {}", done.index),
    }
}

fn human_list(list: &LotPage) -> String {
    let mut lots = Table::with_head(&["lot", "sku", "devices", "required", "optional"]);
    for lot in &list.lots {
        lots.row([
            lot.lot.to_string(),
            lot.sku.clone(),
            lot.devices.to_string(),
            joined(&lot.required, ","),
            match lot.optional.as_slice() {
                [] => "-".to_owned(),
                optional => format!("{} of {}", lot.threshold, joined(optional, ",")),
            },
        ]);
    }
    format!("{lots}\n{}", human_stations(&list.stations))
}

fn human_stations(stations: &[StationView]) -> String {
    let mut table = Table::with_head(&["station", "lot", "burned", "quota", "until", "revoked"]);
    for station in stations {
        table.row([
            station.station.to_string(),
            station.lot.to_string(),
            station.used.to_string(),
            station.quota.to_string(),
            station.until.to_string(),
            if station.revoked { "yes" } else { "no" }.to_owned(),
        ]);
    }
    table.to_string()
}
