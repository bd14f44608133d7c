//! `muster code`: activation codes.

pub(super) mod batches;
mod catalog;
mod quota;
mod reference_file;
mod sale;
mod unsent;
mod void_list;

use crate::cli::shared::answer::fields;
use crate::cli::shared::code_input::{code_or_id, read_code};
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::{durations, naming};
use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use events::ids::{CodeBatchId, LicenseId};
use events::vocabulary::license::Plan;
use nodes_api::{CodeFate, CodeFound, Done, FindCode, VoidSale, endpoints};
use nodes_client::exit::{refusal_details, usage};
use nodes_client::stderr::say;
use ops_present::interrupt::Interrupt;
use ops_present::output::counted;
use ops_present::times::{self, Unit};
use ops_present::uploads::register_codes;
use ops_present::views::sales::{self, Serials, license_status};
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::codes::{IssuedCodes, SaleTerms, TopUpKind, VoidOrder, read_void_list};
use reference_file::ReferenceFile;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::timeout;
use unsent::UnsentNote;
use void_list::void;

#[derive(Subcommand)]
pub(crate) enum CodeCommand {
    Issue(IssueArguments),
    /// Look up the status of a code
    ///
    /// Type the code at the prompt or pass it on standard input. It is not accepted as an argument, which keeps it out
    /// of the shell history.
    Find,
    /// List code batches with their counts, or the codes of one order or batch
    List {
        /// Only the batches of this reseller
        #[arg(long, value_name = "NAME", conflicts_with_all = ["reference", "batch"])]
        reseller: Option<String>,
        /// List resellers instead of batches
        #[arg(long, conflicts_with_all = ["reference", "batch", "reseller"])]
        resellers: bool,
        /// Exact order reference
        #[arg(long = "order", value_name = "TEXT")]
        reference: Option<String>,
        /// Batch ID (cba_…)
        #[arg(long, value_name = "BATCH", conflicts_with = "reference")]
        batch: Option<CodeBatchId>,
    },
    /// Make a voided code valid again
    ///
    /// Type the code at the prompt or pass it on standard input. If another code replaced it, that code is voided.
    Restore {
        /// Select the code by its ID (lic_…) instead of its text
        #[arg(long, value_name = "ID")]
        id: Option<LicenseId>,
        #[command(flatten)]
        signature: Signature,
    },
    Replace(sale::ReplaceArguments),
    Quota(quota::QuotaArguments),
    /// Void a code, or the codes of a list, order or batch, so that they cannot be redeemed
    Void {
        /// An unused code
        #[arg(conflicts_with_all = ["list", "order", "id", "batch"], requires = "reason")]
        code: Option<String>,
        /// CSV file (mode 0600) with the columns code,reason
        #[arg(long, value_name = "FILE", required_unless_present_any = ["code", "order", "id", "batch"])]
        list: Option<PathBuf>,
        /// Exact order reference. The order's licenses end too, unless they have other payments
        #[arg(long, value_name = "TEXT", conflicts_with = "list", requires = "reason")]
        order: Option<String>,
        /// ID of an unused code (lic_…), as shown by `muster code list`; can be repeated
        #[arg(long, value_name = "ID", conflicts_with_all = ["list", "order"], requires = "reason")]
        id: Vec<LicenseId>,
        /// All unused codes of this batch (cba_…)
        #[arg(long, value_name = "BATCH", conflicts_with_all = ["list", "order", "id"], requires = "reason")]
        batch: Option<CodeBatchId>,
        /// With --batch: only the codes with these serial numbers, such as 21-40 or 7,9-12
        #[arg(long, value_name = "RANGES", requires = "batch")]
        serials: Option<Serials>,
        /// With --order: only this reseller's order
        #[arg(long, value_name = "NAME", requires = "order")]
        reseller: Option<String>,
        /// Reason for voiding the codes, recorded in the log
        #[arg(long, value_name = "TEXT", conflicts_with = "list")]
        reason: Option<String>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Attach customer or order references to codes, so that `muster find` can look them up
    Reference {
        /// CSV file (mode 0600) with the columns code,reference. An empty reference erases the existing one
        #[arg(long, value_name = "FILE")]
        list: PathBuf,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Issue activation codes and write them to a CSV file
///
/// Each code has 100 random bits and a check character. The cluster stores only keyed digests, so the CSV file (mode
/// 0600) is the only copy of the codes.
#[derive(Args)]
pub(crate) struct IssueArguments {
    /// Number of codes, at most 100,000
    #[arg(long, value_name = "N", required_unless_present = "resume")]
    count: Option<usize>,
    /// Output file for the codes; must not exist
    #[arg(long, value_name = "FILE", required_unless_present = "resume")]
    out: Option<PathBuf>,
    /// Register the codes in this file with their original terms and reference, after an interruption or a restore
    #[arg(long, value_name = "FILE", conflicts_with_all = ["count", "out"])]
    resume: Option<PathBuf>,
    /// The plan that each code grants [default: basic]
    #[arg(long, value_name = "NAME")]
    plan: Option<String>,
    /// An entitlement of the plan; can be repeated [default: those in the catalog, or else of the plan's latest codes]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    entitlement: Option<Vec<String>>,
    /// License term from activation, such as 30d; a plain number means days, and 0 no end [default: 365d]
    #[arg(long = "for", value_name = "DURATION", value_parser = durations::span(Unit::Days))]
    term_days: Option<u64>,
    /// Lifetime of a license token; a plain number means hours [default: that in the catalog, or 72h]
    #[arg(long = "lease", value_name = "DURATION", value_parser = durations::span(Unit::Hours))]
    lease_hours: Option<u64>,
    /// Accept a term of 25 years or more
    #[arg(long = "allow-distant-date")]
    far_off: bool,
    /// Issue top-up codes, which add time with their plan to the license of the terminal on which they are entered
    #[arg(long, conflicts_with = "resume")]
    top_up: bool,
    /// Allow the top-up codes to extend only licenses with the same plan
    #[arg(long, requires = "top_up")]
    same_plan: bool,
    /// Reseller that sells the codes [default: that of your token, or direct]
    #[arg(long, value_name = "NAME")]
    reseller: Option<String>,
    /// Order reference; can be changed or erased later. It is also saved in FILE.reference, for --resume
    #[arg(long = "order", value_name = "TEXT")]
    reference: Option<String>,
    /// Start the file with a byte-order mark, so that spreadsheets display characters such as ü correctly
    #[arg(long, conflicts_with = "resume")]
    spreadsheet: bool,
}

impl IssueArguments {
    /// The sale terms from the flags, with defaults from `usual`.
    fn sold(&self, usual: &SaleTerms) -> SaleTerms {
        let SaleTerms { plan, reseller } = usual;
        SaleTerms {
            plan: Plan {
                name: self.plan.clone().unwrap_or_else(|| plan.name.clone()),
                entitlements: self.entitlement.clone().unwrap_or_else(|| plan.entitlements.clone()),
                term_seconds: self.term_days.unwrap_or(plan.term_seconds),
                lease_seconds: self
                    .lease_hours
                    .map_or(plan.lease_seconds, |seconds| u32::try_from(seconds).unwrap_or(u32::MAX)),
            },
            reseller: self.reseller.clone().unwrap_or_else(|| reseller.clone()),
        }
    }
}

/// Describes the license term and the token lifetime of a plan.
fn term_text(plan: &Plan) -> String {
    let lease = times::in_words(plan.lease_seconds.into());
    match plan.term_seconds {
        0 => format!("licenses do not expire; license tokens last {lease}"),
        term => {
            format!("licenses last {} from activation; license tokens last {lease}", times::in_words(term))
        }
    }
}

/// The default terms.
fn usual(reseller: Option<String>) -> SaleTerms {
    let plan = Plan {
        name: "basic".to_owned(),
        entitlements: vec![],
        term_seconds: 365 * 86_400,
        lease_seconds: 72 * 3_600,
    };
    SaleTerms { plan, reseller: reseller.unwrap_or_else(|| sales::DEFAULT_RESELLER.to_owned()) }
}

pub(crate) async fn run(global: &Global, command: CodeCommand) -> Result<()> {
    match command {
        CodeCommand::Issue(arguments) => issue(global, arguments).await,
        CodeCommand::List { resellers: true, .. } => batches::resellers(global).await,
        CodeCommand::Find => find(global).await,
        CodeCommand::List { reference: Some(reference), .. } => sale::list(global, reference).await,
        CodeCommand::List { batch: Some(batch), .. } => sale::list_batch(global, batch).await,
        CodeCommand::List { reseller, .. } => batches::list(global, reseller).await,
        CodeCommand::Restore { id, signature } => {
            let done = global.api()?.post(endpoints::RESTORE_CODE, &code_or_id(id, signature)?).await?;
            global.print(&done, |done| match done.duplicate {
                true => "the code is valid; this was already the case, so nothing changed".to_owned(),
                false => format!("the code is valid again; done at log index {}", done.index),
            })
        }
        CodeCommand::Quota(arguments) => quota::run(global, arguments).await,
        CodeCommand::Replace(arguments) => sale::replace(global, arguments).await,
        CodeCommand::Void { list: Some(list), consent, .. } => {
            let orders = read_void_list(&list)?;
            let count = counted(orders.len(), "code");
            let question = format!("{} lists {count}. Void all of them?", list.display());
            void(global, &orders, Some(question), consent).await
        }
        CodeCommand::Void { code: Some(code), reason: Some(reason), consent, .. } => {
            let code = code.parse().map_err(|error| usage(format!("invalid activation code: {error}")))?;
            void(global, &[VoidOrder { line: 1, code, reason }], None, consent).await
        }
        CodeCommand::Void { order: Some(reference), reseller, reason: Some(reason), consent, .. } => {
            sale::void(global, VoidSale { reference, use_ledger: true, reseller, by: None, reason }, consent)
                .await
        }
        CodeCommand::Void { id, batch, serials, reason: Some(reason), consent, .. } => {
            super::license::change_list::void_codes(global, (id, batch, serials), consent, reason).await
        }
        CodeCommand::Void { .. } => {
            Err(usage("specify --list, or --reason with a code, --order, --id or --batch"))
        }
        CodeCommand::Reference { list, consent } => naming::refer_to_codes(global, &list, consent).await,
    }
}

async fn issue(global: &Global, arguments: IssueArguments) -> Result<()> {
    for seconds in [arguments.term_days, arguments.lease_hours].into_iter().flatten() {
        let end = ops_present::times::now().plus_millis(seconds.saturating_mul(1_000));
        durations::refuse_distant(end, arguments.far_off)?;
    }
    if arguments.top_up && arguments.term_days == Some(0) {
        return Err(usage(
            "the term must be greater than 0 for top-up codes: it is the time that each code adds",
        ));
    }
    let (api, interrupt) = (global.api()?, Interrupt::watch_write()?);
    if let Some(out) = arguments.out.as_ref().filter(|out| out.exists())
        && let Some(unsent) = UnsentNote::read(out)?
    {
        bail!("{} already exists: {}", out.display(), unsent.what_to_do);
    }
    let mut lacks_lease = false;
    let (mut codes, file) = match (&arguments.resume, arguments.count, &arguments.out) {
        (Some(file), _, _) => (as_sold(file, &arguments)?, file.clone()),
        (None, Some(count), Some(out)) => {
            // All must end within the time that an interrupted command has left.
            let patience = Duration::from_secs(2);
            let (identity, plans, heartbeat_millis) = tokio::join!(
                timeout(patience, api.get(endpoints::ME)),
                timeout(patience, catalog::read(&api)),
                sales::heartbeat_millis(&api)
            );
            let reseller = identity.ok().and_then(|identity| identity.ok()?.reseller);
            let sold = arguments.sold(&usual(reseller));
            let issued = IssuedCodes::issue(sold, count, &mut EntropyRng(&OsEntropy));
            let kind = if arguments.same_plan { TopUpKind::SamePlan } else { TopUpKind::OwnPlan };
            let mut codes =
                IssuedCodes { top_up: arguments.top_up.then_some(kind), ..issued.map_err(usage)? };
            // Codes can be issued offline. They then get their lease before they are registered.
            match plans {
                Ok(Ok(plans)) => {
                    if let Some(seconds) =
                        catalog::check(&plans, &codes)?.filter(|_| arguments.lease_hours.is_none())
                    {
                        codes.sold.plan.lease_seconds = seconds;
                    }
                }
                _ => lacks_lease = arguments.lease_hours.is_none(),
            }
            sales::check_lease(codes.sold.plan.lease_seconds, heartbeat_millis)?;
            // Write the codes to disk before registering them, so that a valid code is never lost.
            codes.write_csv_for(out, arguments.spreadsheet)?;
            (codes, out.clone())
        }
        _ => return Err(usage("specify --count and --out, or --resume")),
    };
    let earlier = UnsentNote::read(&file)?.filter(|unsent| unsent.batch == codes.batch);
    lacks_lease |= earlier.as_ref().is_some_and(|unsent| unsent.lacks_lease);
    let is_resumed_unsent = arguments.resume.is_some() && earlier.is_some();
    let was_confirmed = arguments.resume.is_some() && earlier.is_none();
    let reference = arguments.reference.clone().or(earlier.and_then(|unsent| unsent.reference));
    let needs_reference = was_confirmed && reference.is_none();
    let saved = if needs_reference { ReferenceFile::read(&file, codes.batch)? } else { None };
    let what_to_do = how_to_resume(global, &file, reference.as_deref());
    let mut unsent = UnsentNote { what_to_do, batch: codes.batch, reference, lacks_lease };
    if arguments.resume.is_none() {
        unsent.write(&file).context(unsent.what_to_do.clone())?;
    }
    if std::mem::take(&mut unsent.lacks_lease) {
        let completed = interrupt.or_result_of(catalog::complete(&api, &mut codes, &file)).await;
        completed.and_then(|()| unsent.write(&file)).context(unsent.what_to_do.clone())?;
    }
    if is_resumed_unsent {
        sales::check_lease(codes.sold.plan.lease_seconds, sales::heartbeat_millis(&api).await)
            .with_context(|| format!("do not sell the codes in {}", file.display()))?;
    }
    let done = match &saved {
        Some(saved) => interrupt.or_result_of(saved.register(&api, &codes)).await,
        None => interrupt.or_result_of(register_codes(&api, &codes, unsent.reference.clone())).await,
    };
    let refusal = done.as_ref().err().and_then(refusal_details);
    if arguments.resume.is_none() && refusal.is_some_and(|it| it.reason == "unknown_plan") {
        UnsentNote::remove(&file);
        std::fs::remove_file(&file)?;
        return done.map(drop);
    }
    let done = done.context(unsent.what_to_do)?;
    if let Some(reference) = unsent.reference {
        if let Err(error) = (ReferenceFile { batch: codes.batch, reference }).write(&file) {
            say(&format!(
                "muster: warning: the reference is registered, but was not saved for --resume: {error:#}"
            ));
        }
    } else if needs_reference && saved.is_none() && !done.duplicate {
        say(&format!(
            "muster: warning: found no {} for these codes; if they were sold with a reference, run the command again \
             with --order",
            ReferenceFile::path(&file).display()
        ));
    }
    UnsentNote::remove(&file);
    let (batch, count, Done { index, duplicate, .. }) = (codes.batch, codes.codes.len(), done);
    let adds = codes.top_up.map(|_| {
        format!("\neach adds {} to the license of its terminal", sales::term_text(&codes.sold.plan))
    });
    let valid =
        format!("valid as of log index {index}\n{}{}", term_text(&codes.sold.plan), adds.unwrap_or_default());
    let text = format!("{} (batch {batch}) in {}; {valid}", counted(count, "code"), file.display());
    global.answer(fields! { batch, count, file, index, duplicate }, &text)
}

fn how_to_resume(global: &Global, file: &Path, reference: Option<&str>) -> String {
    let (file, reference) = (file.to_string_lossy(), reference.map(|text| format!("--order={text}")));
    let words: Vec<&str> =
        ["code", "issue", "--resume", &file].into_iter().chain(reference.as_deref()).collect();
    format!(
        "the codes in {file} may not be valid yet; send them to the cluster with `{}`",
        global.command(&words)
    )
}

/// Reads the codes of an interrupted `code issue`. The file records their terms, so a flag with a different value is an
/// error.
fn as_sold(file: &Path, arguments: &IssueArguments) -> Result<IssuedCodes> {
    let codes = IssuedCodes::read_csv(file)?;
    if codes.is_reissue() {
        return Err(usage(format!(
            "{} is from `muster license reissue` or `muster code replace`, and would create a second license; repeat that command \
             with the same --out",
            file.display()
        )));
    }
    if arguments.sold(&codes.sold) == codes.sold {
        return Ok(codes);
    }
    let SaleTerms { plan, reseller } = &codes.sold;
    Err(usage(format!(
        "the codes in {} were sold as plan {}, entitlements [{}], for {} seconds, with a lease of {} seconds, by {reseller}; \
             omit the options that conflict with these terms",
        file.display(),
        plan.name,
        plan.entitlements.join(","),
        plan.term_seconds,
        plan.lease_seconds,
    )))
}

async fn find(global: &Global) -> Result<()> {
    let code = read_code()?;
    let found = global.api()?.look_up(endpoints::FIND_CODE, &FindCode { code }).await?;
    global.print(&found, |found| {
        let CodeFound { fate, batch, plan, reseller, reference, license } = found;
        let called = reference.as_ref().map(|reference| format!(" as {reference}")).unwrap_or_default();
        let sold = format!("plan {}, sold by {reseller}{called} in {batch}; {}", plan.name, term_text(plan));
        match (fate, license) {
            (CodeFate::Unused, _) => format!("not redeemed yet; {sold}"),
            (CodeFate::Void, _) => format!("void: it can no longer be redeemed; {sold}"),
            (CodeFate::Used, Some(license)) => {
                let of = if license.unassigned {
                    "without a device".to_owned()
                } else {
                    format!("of {}", license.device)
                };
                format!("redeemed: {} {of}, {}; {sold}", license.license, license_status(license))
            }
            (CodeFate::Used, None) => format!("redeemed; {sold}"),
        }
    })
}
