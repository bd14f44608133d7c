//! `muster token`: creates, lists and revokes API tokens on a running cluster.

mod certificate;
mod replace;

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::{durations, time_text};
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use fileio::atomic_file::NewFile;
use nodes::config::TokenDigest;
use nodes_api::{CreateToken, RevokeToken, TOKEN_PREFIX, TokenList, TokenView, endpoints};
use nodes_client::context::Context;
use nodes_client::exit::{REFUSED, coded, explicit_code, usage};
use nodes_client::files::{read_one_secret, write_public};
use nodes_client::random::random_text;
use nodes_client::stderr::say;
use ops_present::dirs::create_dir;
use ops_present::output::{Column, joined, table};
use platform::entropy::OsEntropy;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const TOKEN_FILE: &str = "token";
const CONTEXT_FILE: &str = "context.json";
const RANDOM_BYTES: usize = 32;

#[derive(Subcommand)]
pub(crate) enum TokenCommand {
    Create(CreateArguments),
    /// List the tokens from `muster token create`; `muster access list --roles` also shows those in node.toml
    List,
    /// Revoke a token for good, and end its console sessions and streams
    ///
    /// The operator tokens that it issued are suspended, unless a newer admin token has the same name.
    Revoke {
        /// ID of the token, or its name if only one token has that name
        token: String,
        #[command(flatten)]
        signature: Signature,
    },
    Replace(replace::ReplaceTokenArguments),
    Certificate(certificate::EnrolArguments),
}

/// Create or renew a token for a service or a user (requires the admin role)
///
/// Every node accepts the token at once. For approvals and bulk limits, it counts as you. Without --out, the
/// command prints the token on standard output; it cannot be shown again.
#[derive(Args)]
pub(crate) struct CreateArguments {
    /// Name of the caller, as shown in the audit log
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Role for a service: viewer, operator, admin, factory, shop, seller, authorizer, or support, which can only look
    /// up cases. For staff, use --user-role
    #[arg(long, value_name = "ROLE", required_unless_present = "job")]
    role: Option<String>,
    /// Role for a user: reader, support, billing, analyst, operator or admin; can be repeated
    #[arg(long = "user-role", value_name = "ROLE", value_delimiter = ',', conflicts_with = "role")]
    job: Vec<String>,
    /// Limit a seller or shop token to this reseller's codes, orders and licenses
    #[arg(long, value_name = "NAME", requires = "role")]
    reseller: Option<String>,
    /// When the token expires, such as 2027-06-30 or 90d
    #[arg(long, visible_alias = "for", value_name = "TIME")]
    until: String,
    /// Do not warn if the expiration date is 25 or more years away
    #[arg(long = "allow-distant-date")]
    far_off: bool,
    /// Directory for `token`, `ca.pem` and `context.json`. If it already has a token, that one is kept and
    /// gets the new expiry
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    signature: Signature,
}

pub(crate) async fn run(global: &Global, command: TokenCommand) -> Result<()> {
    match command {
        TokenCommand::Create(arguments) => create(global, arguments).await,
        TokenCommand::Replace(arguments) => replace::run(global, arguments),
        TokenCommand::Certificate(arguments) => certificate::run(global, &arguments),
        TokenCommand::List => {
            let list = global.api()?.get(endpoints::LIST_TOKENS).await?;
            global.print(&list, |list| table(&list.tokens, COLUMNS))
        }
        TokenCommand::Revoke { token, signature } => revoke(global, token.trim(), signature).await,
    }
}

async fn create(global: &Global, arguments: CreateArguments) -> Result<()> {
    let CreateArguments {
        name,
        role,
        job,
        reseller,
        until,
        far_off,
        out,
        signature: Signature { reason, by },
    } = arguments;
    let (expires, api) = (durations::until(&until, far_off)?, global.api()?);
    let expires = durations::later_log_time(&api)
        .await
        .and_then(|start| durations::until_from(start, &until, true).ok())
        .unwrap_or(expires);
    let saved = out.as_deref().map(saved_token).transpose()?.flatten();
    let is_new = saved.is_none();
    let secret = saved.unwrap_or_else(|| {
        Zeroizing::new(format!("{TOKEN_PREFIX}{}", *random_text(&OsEntropy, RANDOM_BYTES)))
    });
    // Save the secret first, so that the command can be repeated if the response is lost.
    let new_file = out.as_deref().filter(|_| is_new).map(|dir| save_token(dir, &secret)).transpose()?;
    let normalized = |role: String| role.trim().to_lowercase();
    let request = CreateToken {
        name,
        role: role.map(normalized),
        jobs: job.into_iter().map(normalized).collect(),
        reseller,
        sha256: TokenDigest::of(&secret).to_string(),
        expires,
        by: Some(by),
        reason,
    };
    let created = api.post(endpoints::CREATE_TOKEN, &request).await.inspect_err(|error| {
        if let Some(file) = new_file.filter(|_| explicit_code(error) == Some(REFUSED)) {
            let _ = std::fs::remove_file(file);
        }
    });
    let TokenView { id, name, role, expires, creator, .. } = created?;
    let summary = format!(
        "{id}: {name} has the role {role} until {expires}, and counts as the login `{creator}` for approvals"
    );
    let Some(dir) = out else {
        say(&summary);
        return global.answer(fields! { id, name, role, expires, creator, token: secret.as_str() }, &secret);
    };
    let context = save_context(&dir, &global.context()?)?;
    let state = if is_new { "is new" } else { "already existed, and is unchanged" };
    let text = format!(
        "{summary}\nThe secret in {} {state}. Commands use it with --context {}",
        dir.join(TOKEN_FILE).display(),
        context.display()
    );
    global.answer(fields! { id, name, role, expires, creator, context, is_new }, &text)
}

/// The token that an earlier run saved in `dir`.
fn saved_token(dir: &Path) -> Result<Option<Zeroizing<String>>> {
    let (file, context) = (dir.join(TOKEN_FILE), dir.join(CONTEXT_FILE));
    if context.exists() && Context::load(Some(&context))?.token.as_ref() != Some(&file) {
        return Err(usage(format!("{} belongs to another login; choose another --out", context.display())));
    }
    let token = file.exists().then(|| read_one_secret(&file)).transpose()?;
    if token.as_ref().is_some_and(|token| {
        token.strip_prefix(TOKEN_PREFIX).is_none_or(|random| random.len() < RANDOM_BYTES)
    }) {
        return Err(usage(format!(
            "{} was not written by this command; choose another --out",
            file.display()
        )));
    }
    Ok(token)
}

fn save_token(dir: &Path, secret: &str) -> Result<PathBuf> {
    create_dir(dir)?;
    let file = dir.join(TOKEN_FILE);
    let written = NewFile::beside_shared(&file, 0o600).and_then(|new| new.with(secret.as_bytes())?.create());
    written.with_context(|| format!("writing {}", file.display()))?;
    Ok(file)
}

fn save_context(dir: &Path, own: &Context) -> Result<PathBuf> {
    let ((context, files), file) = (own.for_client()?, dir.join(CONTEXT_FILE));
    for (name, text) in files {
        write_public(&dir.join(name), text.as_bytes())?;
    }
    Context { token: Some(TOKEN_FILE.into()), ..context }.save(&file)?;
    Ok(file)
}

async fn revoke(global: &Global, wanted: &str, Signature { reason, by }: Signature) -> Result<()> {
    let api = global.api()?;
    let TokenList { mut tokens } = api.get(endpoints::LIST_TOKENS).await?;
    let is_id = tokens.iter().any(|token| token.id.eq_ignore_ascii_case(wanted));
    tokens.retain(|token| if is_id { &token.id } else { &token.name }.eq_ignore_ascii_case(wanted));
    let (revoked, others): (Vec<_>, Vec<_>) = tokens.iter().partition(|token| token.status == "revoked");
    if others.len() > 1 {
        let ids = joined(others.iter().map(|token| &token.id), ", ");
        return Err(usage(format!("several tokens have the name {wanted}; pass one of their IDs: {ids}")));
    }
    // The argument is not repeated, because it may be the secret.
    let unknown = "`muster token list` has no token with this ID or name. For one in node.toml, use `muster access revoke`";
    let TokenView { id, name, .. } =
        others.first().or(revoked.last()).ok_or_else(|| coded(REFUSED, unknown))?;
    let done = api.post(endpoints::REVOKE_TOKEN.at(id), &RevokeToken { by: Some(by), reason }).await?;
    ops_present::listing::pages::warn(done.warning.as_deref());
    global.print(&done, |done| match done.duplicate {
        true => format!("{id} ({name}) was already revoked"),
        false => format!("{id} ({name}) is revoked as of log index {}", done.index),
    })
}

const COLUMNS: &[Column<TokenView>] = &[
    ("id", |token| token.id.clone()),
    ("name", |token| token.name.clone()),
    ("kind", |token| if token.is_person { "user" } else { "service" }.to_owned()),
    ("roles", |token| token.role.clone()),
    ("created by", |token| token.issued_by.clone()),
    ("counts as", |token| token.creator.clone()),
    ("created", |token| time_text::when(token.created_at)),
    ("expires", |token| time_text::when(token.expires)),
    ("status", |token| token.status.clone()),
    ("reseller", |token| token.reseller.clone().unwrap_or_else(|| "all".to_owned())),
];
