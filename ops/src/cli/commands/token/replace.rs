//! `muster token replace`: replaces an API token.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_client::exit::usage;
use ops_install::cluster::{ReplacedToken, instructions, replace_token};
use platform::entropy::OsEntropy;
use std::path::PathBuf;

const OPERATOR: &str = "operator";

/// Replace the operator's API token, or another one
///
/// The command generates a token, and replaces the digest in every DIR/nodes/N/node.toml. Within a second of getting
/// that file, a node accepts only the new token, without a restart.
#[derive(Args)]
pub(crate) struct ReplaceTokenArguments {
    /// Directory from `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Name of the token in `[[api.tokens]]`
    #[arg(long, value_name = "NAME", default_value = OPERATOR)]
    name: String,
    /// File for the new token [default for the operator's token: DIR/operator.token]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) fn run(
    global: &Global,
    ReplaceTokenArguments { dir, name, out }: ReplaceTokenArguments,
) -> Result<()> {
    let token_file = out.or_else(|| name.eq_ignore_ascii_case(OPERATOR).then(|| dir.join("operator.token")));
    let token_file =
        token_file.ok_or_else(|| usage(format!("pass --out FILE for the new token of {name}")))?;
    let ReplacedToken { digest, install, absent } = replace_token(&dir, &name, &token_file, &OsEntropy)?;
    let mut text = format!(
        "The new token is in {}. Do not store it on a node\n{}",
        token_file.display(),
        instructions(&dir, &install)
    );
    for node in &absent {
        text += &format!(
            "The node.toml of node {node} is not here. If it is still a member, set sha256 = \"{digest}\" there\n"
        );
    }
    global.answer(fields! { name, token_file, sha256: digest.to_string(), install, absent }, &text)
}
