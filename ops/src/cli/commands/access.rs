//! `muster access`: the audit log, and revocation of logins.

use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text;
use anyhow::Result;
use clap::{Args, Subcommand};
use control::listing::{Listing, pages};
use control::output::{Column, counted, table};
use control::times::{self, TimeRole};
use events::ids::DeviceId;
use events::time::Timestamp;
use nodes_api::{AccessList, AuditPage, CallerAccess, Done, LoginList, SwitchLogin};
use nodes_client::exit::usage;
use projector::view::{AuditEntry, LoginView};

#[derive(Subcommand)]
pub(crate) enum AccessCommand {
    /// Show the identity and permissions of the current context
    Show,
    /// Show the audit log, newest first
    Changes(ChangesArguments),
    /// List the identities that have made changes or are revoked
    List {
        /// List identities with their roles: configured tokens and certificates, and everyone who has made a change
        #[arg(long)]
        roles: bool,
    },
    /// Revoke a user, token or certificate immediately, and end its sessions and streams
    Revoke(LoginArguments),
    /// Allow a revoked identity to log in again
    Restore(LoginArguments),
}

#[derive(Args)]
pub(crate) struct ChangesArguments {
    /// Only changes made by this user, token or certificate
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Only changes to this device
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
    /// Only changes on this day (UTC), such as 2026-11-22 or yesterday
    #[arg(long, value_name = "DAY", conflicts_with = "since")]
    day: Option<String>,
    /// Only changes since this time, such as 2h or 2026-11-22
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
}

#[derive(Args)]
pub(crate) struct LoginArguments {
    /// Name of the identity, as shown by `muster access list`
    name: String,
    #[command(flatten)]
    signature: Signature,
}

pub(crate) async fn run(global: &Global, command: AccessCommand) -> Result<()> {
    match command {
        AccessCommand::Show => global.print(&global.api()?.identity().await?, |own| {
            format!("{} ({}) has these permissions: {}", own.name, own.role, own.rights.join(", "))
        }),
        AccessCommand::Changes(arguments) => changes(global, arguments).await,
        AccessCommand::List { roles: true } => {
            let list: AccessList = global.api()?.get("/v1/access").await?;
            global.print(&list, |list| table(&list.callers, CALLERS) + NOT_LISTED)
        }
        AccessCommand::List { roles: false } => {
            let list: LoginList = global.api()?.get("/v1/logins").await?;
            global.print(&list, |list| table(&list.logins, LOGINS))
        }
        AccessCommand::Revoke(login) => switch(global, login, "revoke", "is revoked").await,
        AccessCommand::Restore(login) => switch(global, login, "restore", "may log in").await,
    }
}

async fn changes(global: &Global, arguments: ChangesArguments) -> Result<()> {
    let ChangesArguments { name, device, day, since, limit } = arguments;
    let day = day.map(|day| times::day(&day, times::now())).transpose();
    let (begin, before) = day.map_err(|why| usage(format!("--day: {why}")))?.unzip();
    let since = since.map(|since| times::time(&since, times::now(), TimeRole::Since)).transpose();
    let since = since.map_err(|why| usage(format!("--since: {why}")))?.or(begin);
    let conditions = [
        name.map(|name| ("name", name)),
        device.map(|device| ("device", device.to_string())),
        since.map(|since| ("since", since.to_string())),
        before.map(|before| ("before", before.to_string())),
    ];
    let query: Vec<_> = conditions.into_iter().flatten().collect();
    Listing::new(global.format(), CHANGES)
        .print::<AuditPage>(&global.api()?, "/v1/audit", &query, limit, "change")
        .await
}

async fn switch(global: &Global, login: LoginArguments, verb: &str, result: &str) -> Result<()> {
    let LoginArguments { name, signature: Signature { reason, by } } = login;
    let request = SwitchLogin { name, by: Some(by), reason };
    let done: Done = global.api()?.post(&format!("/v1/logins/{verb}"), &request).await?;
    pages::warn(done.warning.as_deref());
    global.print(&done, |done| match done.duplicate {
        true => format!("{} {result}; this was already the case, so nothing changed", request.name),
        false => format!("{} {result} as of log index {}", request.name, done.index),
    })
}

const CHANGES: &[Column<AuditEntry>] = &[
    ("when", |change| change.stamp.to_string()),
    ("who", |change| format!("{} ({})", change.name, change.role)),
    ("what", |change| format!("{} {}", change.what(), change.about)),
    ("devices", |change| match change.devices[..] {
        [] => "-".to_owned(),
        [only] => only.to_string(),
        _ => counted(change.device_count, "device"),
    }),
    ("reason", |change| change.reason.clone()),
];

const LOGINS: &[Column<LoginView>] = &[
    ("name", |login| login.name.clone()),
    ("login", |login| if login.is_revoked { "revoked" } else { "allowed" }.to_owned()),
    ("last change", |login| match login.last_change {
        Timestamp::ZERO => "never".to_owned(),
        stamp => stamp.to_string(),
    }),
];

const CALLERS: &[Column<CallerAccess>] = &[
    ("name", |caller| caller.name.clone()),
    ("kind", |caller| caller.kind.clone()),
    ("roles", |caller| if caller.role.is_empty() { "-".to_owned() } else { caller.role.clone() }),
    ("known from", |caller| if caller.is_configured { "configuration" } else { "audit log" }.to_owned()),
    ("login", |caller| if caller.is_revoked { "revoked" } else { "allowed" }.to_owned()),
    ("last change", |caller| time_text::when(caller.last_change)),
];

const NOT_LISTED: &str =
    "Single sign-on users, and certificates that specify their own role, appear after their first change.";
