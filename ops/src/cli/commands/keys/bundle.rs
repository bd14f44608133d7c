//! `muster keys bundle`: signs, shows and publishes trust bundles.

mod sign;

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::{Global, Signature};
use anyhow::{Context, Result};
use clap::Subcommand;
use data_encoding::HEXLOWER;
use nodes_api::{Base64, PublishBundle, endpoints};
use nodes_client::exit::usage;
use nodes_client::files::{read_bytes, write_public};
use protocol::trust_bundle::{SignedBundle, TrustBundle};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(crate) enum BundleCommand {
    Sign(sign::SignArguments),
    /// Verify the signatures of a bundle, and show its contents
    Show {
        /// Bundle file [default: the bundle that the cluster has published]
        file: Option<PathBuf>,
        /// Also save the bundle to this file
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Have the cluster serve a bundle to terminals
    Publish {
        /// Bundle file written by `muster keys bundle sign`
        file: PathBuf,
        /// Accept a bundle that lacks a signer of the published one. If it shares none, it may have a lower version
        #[arg(long)]
        new_signers: bool,
        /// Accept a bundle without NATS URLs after one that had some
        #[arg(long)]
        no_endpoints: bool,
        #[command(flatten)]
        signature: Signature,
    },
}

pub(super) async fn run(global: &Global, command: BundleCommand) -> Result<()> {
    match command {
        BundleCommand::Sign(arguments) => sign::run(global, &arguments),
        BundleCommand::Show { file, out } => {
            let signed = match file {
                Some(file) => read(&file)?,
                None => {
                    let status = global.api()?.get(endpoints::TRUST_STATUS).await?;
                    SignedBundle::parse(
                        &status.bundle.context("the cluster has published no trust bundle")?.signed.0,
                    )?
                }
            };
            out.map_or(Ok(()), |out| write(&out, &signed))?;
            print(global, &signed)
        }
        BundleCommand::Publish { file, new_signers, no_endpoints, signature: Signature { reason, by } } => {
            let signed = read(&file)?;
            let request = PublishBundle {
                bundle: Base64(signed.as_bytes().to_vec()),
                new_signers,
                no_endpoints,
                by: Some(by),
                reason,
            };
            let done = global.api()?.post(endpoints::PUBLISH_TRUST_BUNDLE, &request).await?;
            done.warning
                .iter()
                .for_each(|warning| nodes_client::stderr::say(&format!("muster: warning: {warning}")));
            let version = signed.contents().version;
            global.print(&done, |_| format!("trust bundle {version} is published, and the authorizers serve it. If a terminal's `[trust] url` names another server, upload the file there.\nFollow the progress with: muster keys status"))
        }
    }
}

fn read(path: &Path) -> Result<SignedBundle> {
    SignedBundle::from_file(&read_bytes(path)?).map_err(|error| usage(format!("{}: {error}", path.display())))
}

fn write(path: &Path, signed: &SignedBundle) -> Result<()> {
    if path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0) && read(path).is_err() {
        return Err(usage(format!(
            "{} exists and is not a trust bundle; choose another --out",
            path.display()
        )));
    }
    write_public(path, signed.to_file().as_bytes())
}

fn print(global: &Global, signed: &SignedBundle) -> Result<()> {
    let TrustBundle { version, revoked_through, keys, endpoints, authorities } = signed.contents();
    let (cluster, key_set, signers) = (keys.cluster, keys.cluster_key.id, signed.signers());
    let ca_sha256: Vec<_> = authorities.iter().map(|der| HEXLOWER.encode(&Sha256::digest(der))).collect();
    let mut lines = vec![format!("trust bundle {version} for {cluster}"), format!("key set: {key_set}")];
    lines.extend((*revoked_through > 0).then(|| format!("revoked: key sets up to {revoked_through}")));
    lines.extend(endpoints.iter().map(|it| {
        let region = if it.region.is_empty() { "any region" } else { &it.region };
        format!("NATS URLs of {region}: {}", it.urls.join(", "))
    }));
    lines.extend(endpoints.is_empty().then(|| "NATS URLs: those of the firmware".to_owned()));
    lines.extend(ca_sha256.iter().map(|digest| format!("CA: SHA-256 {digest}")));
    lines.extend(ca_sha256.is_empty().then(|| "CAs: those of the firmware".to_owned()));
    lines.extend(signers.iter().map(|key| format!("signer: {}", HEXLOWER.encode(key.as_bytes()))));
    global.answer(
        fields! { cluster, version, key_set, revoked_through, endpoints, ca_sha256, signers },
        &lines.join("\n"),
    )
}
