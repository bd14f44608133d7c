//! `muster keys`: manages the factory and update keys, and rotates the cluster's keys. `cluster init` creates the
//! keyring.

mod bundle;
mod preconditions;
mod rotation;
mod status;

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Subcommand;
use data_encoding::HEXLOWER;
use ops_present::output::shell_word;
use ops_present::times::now;
use ops_replay::read_keyring;
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::ceremony::{
    CLUSTER_PUBLIC_FILE, FACTORY_KEY_FILE, FACTORY_PUBLIC_FILE, UPDATE_KEY_FILE, UPDATE_PUBLIC_FILE,
    cluster_public_text, create_factory_key, create_update_key, load_factory_public,
};
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum KeysCommand {
    /// Create the factory key, which signs lots and certifies stations, or the update key
    Create {
        /// Directory for the key (mode 0700); an existing key is never overwritten
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// Create the update key instead, which signs update offers and trust bundles. Keep it on an offline machine.
        /// Terminals pin its public key (`[update] keys`), and the cluster never receives it
        #[arg(long)]
        update_key: bool,
    },
    /// Show the factory's public key
    Show {
        /// The factory's directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Key rotation, step 1: add a key that nodes accept, but do not encrypt or sign with yet
    Stage(rotation::StageArguments),
    /// Key rotation, step 2: encrypt and sign with the staged key
    Promote(rotation::RotateArguments),
    Retire(rotation::RetireArguments),
    /// Show the keys in the keyring, and the nodes, terminals and secrets that use each
    Status(status::StatusArguments),
    /// Sign and publish trust bundles, which give terminals new keys, NATS URLs and CAs
    #[command(subcommand)]
    Bundle(bundle::BundleCommand),
    /// Export the cluster's public keys from its keyring, for stations and agents
    Public {
        /// The cluster's keyring
        #[arg(long, value_name = "FILE")]
        keyring: PathBuf,
        /// Output file
        #[arg(long, value_name = "FILE", default_value = CLUSTER_PUBLIC_FILE)]
        out: PathBuf,
    },
}

pub(crate) async fn run(global: &Global, command: KeysCommand) -> Result<()> {
    match command {
        KeysCommand::Create { dir, update_key: false } => {
            let key = create_factory_key(&dir, &mut EntropyRng(&OsEntropy))?;
            let public_key = HEXLOWER.encode(key.public().as_bytes());
            let (public_file, secret_file) = (dir.join(FACTORY_PUBLIC_FILE), dir.join(FACTORY_KEY_FILE));
            let text = format!(
                "The factory key is in {}. Keep it there, and store a copy in a safe: anyone who has it \
                 can certify stations.\nNext: muster lot create --factory {} --sku …",
                secret_file.display(),
                shell_word(public_file.parent().unwrap_or(&dir))
            );
            global.answer(fields! { public_key, public_file, secret_file }, &text)
        }
        KeysCommand::Create { dir, update_key: true } => {
            let key = create_update_key(&dir, &mut EntropyRng(&OsEntropy))?;
            let public_key = HEXLOWER.encode(key.public().as_bytes());
            let (public_file, secret_file) = (dir.join(UPDATE_PUBLIC_FILE), dir.join(UPDATE_KEY_FILE));
            let text = format!(
                "The update key is in {}. Keep it offline, and store a copy in a safe: anyone who has it \
                 can install any software on every terminal that pins it.\nPin it in the terminals' \
                 agent.toml:\n\n[update]\nkeys = [\"{public_key}\"]\n\nTo let it sign trust bundles, list it under [trust] in the same way.",
                secret_file.display()
            );
            global.answer(fields! { public_key, public_file, secret_file }, &text)
        }
        KeysCommand::Show { dir } => {
            let public_file = dir.join(FACTORY_PUBLIC_FILE);
            let public_key = HEXLOWER.encode(load_factory_public(&public_file)?.as_bytes());
            let text = format!("factory {public_key} ({})", public_file.display());
            global.answer(fields! { public_key, public_file }, &text)
        }
        KeysCommand::Stage(arguments) => rotation::stage(global, &arguments).await,
        KeysCommand::Promote(arguments) => rotation::promote(global, &arguments).await,
        KeysCommand::Retire(arguments) => rotation::retire(global, &arguments).await,
        KeysCommand::Status(arguments) => status::run(global, &arguments).await,
        KeysCommand::Bundle(command) => bundle::run(global, command).await,
        KeysCommand::Public { keyring, out } => {
            let public = read_keyring(&keyring)?.public();
            nodes_client::files::write_public(&out, cluster_public_text(&public).as_bytes())?;
            global.print(&public, |public| {
                format!("public keys of {} written to {} at {}", public.cluster, out.display(), now())
            })
        }
    }
}
