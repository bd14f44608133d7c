//! `muster manifest`: imports the units that stations have provisioned.

use crate::cli::shared::options::{Global, factory_public};
use anyhow::{Context as _, Error, Result};
use clap::Subcommand;
use events::identity::key::PublicKey;
use events::identity::lot::DeclarationError;
use events::identity::manifest::{Manifest, ManifestError};
use nodes_api::ImportReport;
use nodes_client::exit::{REFUSED, answered};
use nodes_client::stderr::say;
use ops_present::output::counted;
use ops_present::uploads::import_manifest;
use provisioning::ceremony::load_factory_public;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(crate) enum ManifestCommand {
    /// Import a station's manifest, including its lot, station and units; repeating an import changes nothing
    Import {
        /// One or more files from `muster station export`; with --json, several files produce a list of
        /// results
        #[arg(value_name = "FILE", required = true)]
        manifests: Vec<PathBuf>,
        /// The trusted factory public key, `factory.pub` [default: the key of the factory in the context]
        #[arg(long, value_name = "FILE")]
        factory_key: Option<PathBuf>,
    },
}

pub(crate) async fn run(global: &Global, command: ManifestCommand) -> Result<()> {
    let ManifestCommand::Import { manifests: files, factory_key } = command;
    // Read all files first, so that an invalid one is reported before anything is imported.
    let manifests =
        files.iter().map(|file| provisioning::manifest::load(file)).collect::<Result<Vec<_>, _>>()?;
    let key_file = factory_public(global, factory_key)?;
    let factory_key = load_factory_public(&key_file)?;
    let api = global.api()?;
    let mut reports = Vec::new();
    for (file, manifest) in files.iter().zip(&manifests) {
        let report = import_manifest(&api, manifest, &factory_key).await;
        let report = report.map_err(|refused| name_factory(refused, manifest, &factory_key, &key_file));
        let imported = reports.len();
        reports.push(match files.len() {
            1 => report?,
            _ => report.with_context(|| {
                format!("importing {} (manifests imported before it: {imported})", file.display())
            })?,
        });
    }
    for (file, report) in files.iter().zip(&reports) {
        if let Some(warning) = &report.warning {
            say(&format!("muster: warning: {}: {warning}", file.display()));
        }
    }
    match reports.as_slice() {
        [report] => global.print(report, human)?,
        several => global.print(&several, |several| {
            several.iter().map(|report| human(report).trim_end().to_owned()).collect::<Vec<_>>().join("\n")
        })?,
    }
    match reports.iter().map(|report| report.refused.len()).sum::<usize>() {
        0 => Ok(()),
        refused => {
            let refused = counted(refused, "unit");
            Err(answered(REFUSED, format!("refused: {refused}; the others are imported")))
        }
    }
}

/// Adds the key file to the error if it belongs to a different factory than the manifest. The cluster reports only an
/// invalid signature.
fn name_factory(refused: Error, manifest: &Manifest, factory: &PublicKey, file: &Path) -> Error {
    match manifest.clone().verify(factory) {
        Err(ManifestError::Declaration(DeclarationError::Signature)) => refused.context(format!(
            "{} is not the key of the factory that signed {}: pass the correct key with --factory-key",
            file.display(),
            manifest.lot()
        )),
        _ => refused,
    }
}

fn human(report: &ImportReport) -> String {
    let refused: Vec<_> = report
        .refused
        .iter()
        .map(|unit| format!("  unit {} ({}): {}", unit.unit, unit.device, unit.why))
        .collect();
    format!(
        "imported {} of {} from {}; {} already known, {} refused\n{}",
        counted(report.imported, "unit"),
        report.lot,
        report.station,
        report.duplicate,
        report.refused.len(),
        refused.join("\n")
    )
}
