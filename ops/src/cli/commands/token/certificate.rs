//! `muster token certificate`: issues a client certificate for a user of the cluster.

use crate::cli::shared::answer::fields;
use crate::cli::shared::durations;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_api::roles::AccessRole;
use ops_install::cluster::enrol;
use ops_present::times::this_year;
use std::path::PathBuf;

/// Grant access to the cluster by issuing a client certificate with a role, and a context file
///
/// Requires `ca.key`, which must not be stored on any node. Nodes accept the certificate if `[api]` sets
/// `client_authority = "…/ca.pem"`, and record its name in the log with each change. There is no certificate
/// revocation list, so choose a short validity period.
#[derive(Args)]
pub(crate) struct EnrolArguments {
    /// Directory with the `ca.key`, `ca.pem` and `context.json` from `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Name of the user: a to z, 0 to 9 and `-`
    #[arg(long, value_name = "NAME")]
    name: String,
    /// The role: viewer, operator, admin, factory, shop, seller, support, console for `muster console --serve`, or authorizer
    #[arg(long, value_name = "ROLE", value_parser = parse_role)]
    role: AccessRole,
    /// Last day on which the certificate is valid, such as 2027-06-30 or 90d
    #[arg(long, visible_alias = "for", value_name = "TIME")]
    until: String,
    /// Do not warn if the expiration date is 25 or more years away
    #[arg(long = "allow-distant-date")]
    far_off: bool,
    /// Directory for `operator.pem`, `operator.key`, `ca.pem` and `context.json`; existing certificates are
    /// renamed to `.old`
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

fn parse_role(text: &str) -> Result<AccessRole, String> {
    let known = AccessRole::ALL.into_iter().find(|role| role.as_str().eq_ignore_ascii_case(text));
    known.ok_or_else(|| format!("expected one of {}", AccessRole::ALL.map(AccessRole::as_str).join(", ")))
}

pub(crate) fn run(global: &Global, arguments: &EnrolArguments) -> Result<()> {
    let EnrolArguments { dir, name, role, until, far_off, out } = arguments;
    let until = durations::until(until, *far_off)?;
    let context = enrol(dir, *role, name, until, out, this_year())?;
    let check = if *role == AccessRole::Authorizer { "authorizer --check" } else { "status" };
    let text = format!(
        "{name} has the role {role} until {until}. A node accepts this certificate if the [api] section of its \
         node.toml sets client_authority = \"…/ca.pem\"\nGive the directory to the user, who can then run:\n  \
         muster {check} --context {}",
        context.display()
    );
    global.answer(fields! { name, role, until, context }, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_and_the_invalid_role_error_list_every_role() {
        let help = EnrolArguments::augment_args(clap::Command::new("enrol")).render_help().to_string();
        let refused = parse_role("boss").unwrap_err();
        for role in AccessRole::ALL {
            assert!(help.contains(role.as_str()) && refused.contains(role.as_str()), "{role}");
        }
    }
}
