//! API credentials for an authorizer and a shop in a local cluster.

use anyhow::Result;
use nodes::config::TokenDigest;
use nodes_client::context::Context;
use nodes_client::files::{read_text, write_secret};
use nodes_client::random::random_text;
use platform::entropy::OsEntropy;
use std::path::{Path, PathBuf};
use std::process::Command;

const NEXT_SECTION: &str = "\n[nats]\n";

pub(super) struct ProgramLogins {
    /// The authorizer's context file.
    pub context: PathBuf,
    /// The tokens' entries in `node.toml`.
    entries: String,
}

impl ProgramLogins {
    /// Writes the tokens and the authorizer's context file next to the operator's context file.
    pub fn create(operator: &Path) -> Result<Self> {
        let mut entries = String::new();
        for role in ["authorizer", "shop"] {
            let token = random_text(&OsEntropy, 32);
            write_secret(&operator.with_file_name(format!("{role}.token")), token.as_bytes())?;
            let digest = TokenDigest::of(&token);
            entries += &format!(
                "\n[[api.tokens]]\nname = \"dev-{role}\"\nrole = \"{role}\"\nsha256 = \"{digest}\"\n"
            );
        }
        // Not `Context::load`, so that the paths stay relative to the file.
        let template: Context = serde_json::from_str(&read_text(operator)?)?;
        let context = operator.with_file_name("authorizer-context.json");
        Context { token: Some("authorizer.token".into()), keyring: None, ..template }.save(&context)?;
        Ok(ProgramLogins { context, entries })
    }

    /// Adds the tokens to a node's configuration, or removes them.
    pub fn configure(&self, node_config: &Path, is_accepted: bool) -> Result<()> {
        let mut text = read_text(node_config)?.replace(&self.entries, "");
        if is_accepted {
            text = text.replacen(NEXT_SECTION, &format!("{}{NEXT_SECTION}", self.entries), 1);
        }
        write_secret(node_config, text.as_bytes())
    }
}

/// Whether this `muster` program knows the roles. Releases before 0.2.0 refuse a configuration that contains them.
pub(super) fn is_supported_by(muster: &Path) -> bool {
    Command::new(muster).args(["authorizer", "--help"]).output().is_ok_and(|output| output.status.success())
}
