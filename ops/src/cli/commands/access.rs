//! `muster access`: permissions, and revocation of logins.

use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text;
use anyhow::Result;
use clap::{Args, Subcommand};
use events::time::Timestamp;
use nodes_api::endpoint::Endpoint;
use nodes_api::{CallerAccess, Done, SwitchLogin, endpoints};
use ops_present::listing::pages;
use ops_present::output::{Column, table};
use projector::view::LoginView;

#[derive(Subcommand)]
pub(crate) enum AccessCommand {
    /// Show the identity and permissions of the current context
    Show,
    /// List the identities that have made changes or are revoked
    List {
        /// List identities with their roles: configured tokens and certificates, and everyone who has made a change
        #[arg(long)]
        roles: bool,
    },
    /// Revoke a user, token or certificate immediately, and end its sessions and streams
    ///
    /// The admin and operator tokens that it issued are suspended until another admin renews them.
    Revoke(LoginArguments),
    /// Allow a revoked identity to log in again
    Restore(LoginArguments),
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
            let days = ops_present::views::sales::quotas_text(&own.quotas);
            let scope =
                own.reseller.as_ref().map(|name| format!("\nit sells only as {name}; days left: {days}"));
            format!(
                "{} ({}) has these permissions: {}{}",
                own.name,
                own.role,
                own.rights.join(", "),
                scope.unwrap_or_default()
            )
        }),
        AccessCommand::List { roles: true } => {
            let list = global.api()?.get(endpoints::LIST_ACCESS).await?;
            global.print(&list, |list| table(&list.callers, CALLERS) + NOT_LISTED)
        }
        AccessCommand::List { roles: false } => {
            let list = global.api()?.get(endpoints::LIST_LOGINS).await?;
            global.print(&list, |list| table(&list.logins, LOGINS))
        }
        AccessCommand::Revoke(login) => switch(global, login, endpoints::REVOKE_LOGIN, "is revoked").await,
        AccessCommand::Restore(login) => switch(global, login, endpoints::RESTORE_LOGIN, "may log in").await,
    }
}

async fn switch(
    global: &Global,
    login: LoginArguments,
    endpoint: Endpoint<(), SwitchLogin, Done>,
    result: &str,
) -> Result<()> {
    let LoginArguments { name, signature: Signature { reason, by } } = login;
    let request = SwitchLogin { name, by: Some(by), reason };
    let done = global.api()?.post(endpoint, &request).await?;
    pages::warn(done.warning.as_deref());
    global.print(&done, |done| match done.duplicate {
        true => format!("{} {result}; this was already the case, so nothing changed", request.name),
        false => format!("{} {result} as of log index {}", request.name, done.index),
    })
}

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
    ("known from", |caller| {
        if caller.is_configured {
            "configuration"
        } else if caller.kind == "token" {
            "token list"
        } else {
            "audit log"
        }
        .to_owned()
    }),
    ("login", |caller| if caller.is_revoked { "revoked" } else { "allowed" }.to_owned()),
    ("last change", |caller| time_text::when(caller.last_change)),
];

const NOT_LISTED: &str =
    "Single sign-on users, and certificates that specify their own role, appear after their first change.";
