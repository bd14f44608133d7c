//! The keys in a cluster's directory that sign identities, updates and trust bundles. No host gets them.

use anyhow::Result;
use events::identity::key::PublicKey;
use nodes_client::context::Context;
use ops_present::dirs::create_once;
use platform::entropy::{Entropy, EntropyRng};
use provisioning::ceremony::{UPDATE_PUBLIC_FILE, create_factory_key, create_update_key, load_update_public};
use std::path::{Path, PathBuf};

pub const FACTORY_FOLDER: &str = "factory";
pub const SIGNERS_FOLDER: &str = "signers";
/// The stations of `muster device add`, with a copy of each terminal's record.
pub const STATIONS_FOLDER: &str = "stations";

pub struct Signers {
    /// The factory's directory.
    pub factory: PathBuf,
    pub update: PublicKey,
    pub trust: PublicKey,
}

impl Signers {
    /// Creates the keys that are missing. It reads only public keys, so the update and trust keys can be offline.
    pub fn open(dir: &Path, context_file: &Path, entropy: &dyn Entropy) -> Result<Self> {
        let _lock = provisioning::files::lock_folder(dir)?;
        let named = Context::load(Some(context_file))?.factory;
        let factory = named.clone().unwrap_or_else(|| dir.join(FACTORY_FOLDER));
        create_once(&factory, |new| Ok(create_factory_key(new, &mut EntropyRng(entropy)).map(drop)?))?;
        if named.is_none() {
            Context::edit(context_file, |context| context.factory = Some(FACTORY_FOLDER.into()))?;
        }
        let signer = |name| -> Result<PublicKey> {
            let own = dir.join(SIGNERS_FOLDER).join(name);
            create_once(&own, |new| Ok(create_update_key(new, &mut EntropyRng(entropy)).map(drop)?))?;
            Ok(load_update_public(&own.join(UPDATE_PUBLIC_FILE))?)
        };
        Ok(Signers { factory, update: signer("update")?, trust: signer("trust")? })
    }

    /// Makes the nodes reject offers of other keys, unless the operator has listed keys already.
    pub fn pin_update_key(&self, dir: &Path) -> Result<()> {
        for mut file in super::node_files::NodeFile::all(dir)? {
            let key = data_encoding::HEXLOWER.encode(self.update.as_bytes());
            file.document
                .entry("update_keys")
                .or_insert(toml_edit::value(toml_edit::Array::from_iter([key])));
            file.save()?;
        }
        Ok(())
    }
}
