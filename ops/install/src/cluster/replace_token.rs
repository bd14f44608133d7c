//! `muster token replace`: generates a new API token, and puts its digest in every `node.toml`.

use super::install::Install;
use super::node_files::{NodeFile, absent_members};
use anyhow::Result;
use events::ids::NodeId;
use nodes::config::TokenDigest;
use nodes_client::exit::usage;
use nodes_client::files::write_secret;
use nodes_client::random::random_text;
use platform::entropy::Entropy;
use std::path::Path;
use toml_edit::{Table, value};

pub struct ReplacedToken {
    pub digest: TokenDigest,
    pub install: Vec<Install>,
    /// Members whose `node.toml` is not in the directory.
    pub absent: Vec<NodeId>,
}

/// Replaces the token that is listed as `name`, and writes the new one to `out`.
pub fn replace_token(dir: &Path, name: &str, out: &Path, entropy: &dyn Entropy) -> Result<ReplacedToken> {
    let _lock = dir.is_dir().then(|| provisioning::files::lock_folder(dir)).transpose()?;
    let mut files = NodeFile::all(dir)?;
    let absent = absent_members(&files)?;
    let token = random_text(entropy, 32);
    let digest = TokenDigest::of(&token);
    let has_name = |entry: &&mut Table| {
        entry.get("name").and_then(|it| it.as_str()).is_some_and(|it| it.eq_ignore_ascii_case(name))
    };
    for file in &mut files {
        let tokens =
            file.document.get_mut("api").and_then(|api| api.get_mut("tokens")?.as_array_of_tables_mut());
        let entries =
            Vec::from_iter(tokens.into_iter().flat_map(|tokens| tokens.iter_mut()).filter(has_name));
        if entries.is_empty() {
            return Err(usage(format!(
                "{} has no [[api.tokens]] entry named `{name}`; nothing was changed",
                file.path.display()
            )));
        }
        entries.into_iter().for_each(|entry| entry["sha256"] = value(digest.to_string()));
    }
    // Written first, so that no node lists the digest of a lost token.
    write_secret(out, token.as_bytes())?;
    Ok(ReplacedToken {
        digest,
        install: files.into_iter().map(NodeFile::save).collect::<Result<_>>()?,
        absent,
    })
}
