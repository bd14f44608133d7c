//! `muster cluster replace-ca`: replaces a certificate authority in steps.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{Args, ValueEnum};
use nodes_client::Api;
use nodes_client::exit::{CHECK_FAILED, answered, usage};
use ops_install::cluster::{AuthorityKind, AuthorityReplacement, instructions};
use ops_present::output::joined;
use ops_present::times::this_year;
use ops_present::views::health_issues::Survey;
use std::path::PathBuf;

/// Replace a certificate authority and all of its certificates, without an outage
///
/// Run the steps `trust`, `issue` and `drop` in this order. After each one, install the files that it lists, and run
/// `check`. You can repeat a step. See docs/operate/certificates.md.
#[derive(Args)]
pub(crate) struct ReplaceCaArguments {
    /// Certificate authority to replace
    ca: AuthorityKind,
    /// Step to run
    step: Step,
    /// Directory from `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Also update this directory from `muster token certificate`, keeping its name, role and expiration date; can be
    /// repeated
    #[arg(long, value_name = "DIR")]
    client: Vec<PathBuf>,
    /// Confirm that the terminals trust the new NATS CA; required for `nats issue`
    #[arg(long)]
    terminals_ready: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
enum Step {
    /// Create the new CA, and trust both
    Trust,
    /// Replace every key, with a certificate from the new CA
    Issue,
    /// Stop trusting the old CA
    Drop,
    /// Ask the nodes whether the files are installed; exits with status 5 if not
    Check,
}

pub(super) async fn run(global: &Global, arguments: ReplaceCaArguments) -> Result<()> {
    let ReplaceCaArguments { ca, step, dir, client, terminals_ready } = arguments;
    if ca == AuthorityKind::Nats && !client.is_empty() {
        return Err(usage("--client: enrolled clients do not use the NATS CA"));
    }
    let replacement = AuthorityReplacement::open(&dir, ca, &client, this_year())?;
    let is_finished = step != Step::Trust && !replacement.is_in_progress();
    let install = match step {
        Step::Trust => replacement.trust()?,
        Step::Issue if ca == AuthorityKind::Nats && !terminals_ready => {
            return Err(usage(
                "terminals without the new CA cannot connect after this step. Publish a trust bundle with both \
                 CAs, wait until `muster keys status` shows that they have it, and pass --terminals-ready",
            ));
        }
        Step::Issue => replacement.issue()?,
        Step::Drop => replacement.drop_old()?,
        Step::Check => return check(global, &replacement).await,
    };
    let next = match (ca, step) {
        _ if is_finished => {
            "The last replacement was already complete. To start another one, run the step `trust`"
        }
        (AuthorityKind::Members, Step::Trust) => "Then run the steps `check` and `issue`",
        (AuthorityKind::Members, Step::Issue) => {
            "Then run the steps `check` and `drop`. An enrolled client without a bundle loses access at \
             `drop`: pass its directory with --client, or enrol it again"
        }
        (AuthorityKind::Members, _) => {
            "Then run the step `check`. A node accepts old certificates until it has the new ca.pem"
        }
        (AuthorityKind::Nats, Step::Trust) => {
            "Give nats-ca.pem to the terminals with `muster keys bundle sign --ca`. Then run the steps `check` and `issue`"
        }
        (AuthorityKind::Nats, Step::Issue) => "Then run the steps `check` and `drop`",
        (AuthorityKind::Nats, _) => {
            "Then run the step `check`. Terminals trust the old CA until you publish a bundle with the new nats-ca.pem"
        }
    };
    global.answer(fields! { ca, step, install }, &(instructions(&dir, &install) + next))
}

async fn check(global: &Global, replacement: &AuthorityReplacement) -> Result<()> {
    let pending = replacement.pending(&Survey::of(&Api::of(replacement.context())?).await.answers);
    let in_progress = replacement.is_in_progress();
    if pending.is_empty() {
        let old = if in_progress { ". The old CA is still trusted" } else { "" };
        return global.answer(
            fields! { pending, in_progress },
            &format!("Every node reports the current certificates{old}"),
        );
    }
    global.answer(fields! { pending, in_progress }, &joined(&pending, "\n"))?;
    Err(answered(
        CHECK_FAILED,
        "the files are not installed everywhere; nodes report a change within 10 seconds",
    ))
}
