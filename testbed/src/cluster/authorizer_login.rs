//! The API login that authorizers use at a local cluster.

use anyhow::Result;
use control::context::Context;
use control::files::{read_text, write_secret};
use control::random::random_text;
use nodes::config::TokenDigest;
use nodes::entropy::OsEntropy;
use std::path::{Path, PathBuf};
use std::process::Command;

const TOKEN_FILE: &str = "authorizer.token";
const NEXT_SECTION: &str = "\n[nats]\n";

pub(super) struct AuthorizerLogin {
    pub context: PathBuf,
    /// The token's entry in `node.toml`.
    entry: String,
}

impl AuthorizerLogin {
    /// Writes a token and a context for it beside the operator's context.
    pub fn create(operator: &Path) -> Result<Self> {
        let token = random_text(&OsEntropy, 32);
        write_secret(&operator.with_file_name(TOKEN_FILE), token.as_bytes())?;
        // Not `Context::load`, so that the paths stay relative to the file.
        let template: Context = serde_json::from_str(&read_text(operator)?)?;
        let context = operator.with_file_name("authorizer-context.json");
        Context { token: Some(TOKEN_FILE.into()), keyring: None, ..template }.save(&context)?;
        let digest = TokenDigest::of(&token);
        let entry = format!(
            "\n[[api.tokens]]\nname = \"dev-authorizer\"\nrole = \"authorizer\"\nsha256 = \"{digest}\"\n"
        );
        Ok(AuthorizerLogin { context, entry })
    }

    /// Adds the token to a node's configuration, or removes it.
    pub fn configure(&self, node_config: &Path, is_accepted: bool) -> Result<()> {
        let mut text = read_text(node_config)?.replace(&self.entry, "");
        if is_accepted {
            text = text.replacen(NEXT_SECTION, &format!("{}{NEXT_SECTION}", self.entry), 1);
        }
        write_secret(node_config, text.as_bytes())
    }
}

/// Whether this `muster` program knows the role. Releases before 0.2.0 refuse a configuration that contains it.
pub(super) fn is_supported_by(muster: &Path) -> bool {
    Command::new(muster).args(["authorizer", "--help"]).output().is_ok_and(|output| output.status.success())
}
