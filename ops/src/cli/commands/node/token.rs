//! `muster node token`: a bearer token, and its entry for a node's configuration.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use clap::builder::PossibleValuesParser;
use nodes::config::{TokenDigest, check_caller_name};
use nodes_api::roles::{AccessRole, Job};
use nodes_client::exit::usage;
use nodes_client::random::random_text;
use platform::entropy::OsEntropy;

#[derive(Args)]
pub(crate) struct TokenArguments {
    /// Name of the caller, as shown in the audit log
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Role for a service token [default: viewer]
    #[arg(long, value_name = "ROLE", value_parser = PossibleValuesParser::new(AccessRole::ALL.map(AccessRole::as_str)))]
    role: Option<String>,
    /// Role for a personal token; can be repeated
    #[arg(long = "user-role", value_name = "ROLE", value_delimiter = ',', conflicts_with = "role",
        value_parser = PossibleValuesParser::new(Job::ALL.map(Job::as_str)))]
    job: Vec<String>,
}

pub(crate) fn run(global: &Global, TokenArguments { name, role, job }: TokenArguments) -> Result<()> {
    name.as_deref().map(check_caller_name).transpose().map_err(|why| usage(format!("--name: {why}")))?;
    let token = random_text(&OsEntropy, 32);
    let (token, sha256) = (token.as_str(), TokenDigest::of(&token).to_string());
    let jobs = Some(Vec::from_iter(job.iter().map(|job| job.to_lowercase()))).filter(|jobs| !jobs.is_empty());
    let role = role.map(|role| role.to_lowercase());
    let rights = match &jobs {
        Some(jobs) => format!("jobs = {}", toml::Value::from(jobs.clone())),
        None => format!("role = \"{}\"", role.as_deref().unwrap_or("viewer")),
    };
    let text = format!(
        "token   {token}\nGive the token to the client. Add only its digest to the node's \
         configuration:\n\n[[api.tokens]]\nname = {}\n{rights}\nsha256 = \"{sha256}\"",
        toml::Value::from(name.as_deref().unwrap_or("…"))
    );
    global.answer(fields! { token, sha256, name, role, jobs }, &text)
}
