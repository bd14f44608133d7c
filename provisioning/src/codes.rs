//! Activation codes: issues them into a file of mode 0600, and reads lists of codes to void.
//!
//! Plaintext codes exist only in that file, on the sold product, and in the request to the cluster's API, which stores
//! keyed digests. The file also records each code's terms, so that a later import into a cluster uses the same terms.

use crate::files::{self, FileError};
use crate::table::{self, Row, TableError};
use events::ids::{CodeBatchId, IdError};
use events::license::code::{ActivationCode, CodeError};
use events::license::token::{TokenError, plan_fits};
use events::limits::{CODES_PER_ISSUE_MAX, LARGE_FILE_BYTES_MAX};
use events::vocabulary::license::Plan;
use rand_core::CryptoRng;
use serde::Serialize;
use sha2::{Digest, Sha384};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A plan's name, in bytes.
pub const PLAN_NAME_BYTES_MAX: usize = 32;
/// The maximum length of an entitlement or a reseller name in bytes, as limited by the log.
const NAME_BYTES_MAX: usize = 64;
/// The maximum number of entitlements in one plan, as limited by the log.
const ENTITLEMENTS_MAX: usize = 32;
/// Separates entitlements in one cell.
const ENTITLEMENT_SEPARATOR: &str = ",";

/// One batch of issued codes.
#[derive(Debug)]
pub struct IssuedCodes {
    pub batch: CodeBatchId,
    pub sold: SaleTerms,
    pub codes: Vec<ActivationCode>,
    /// None for activation codes.
    pub top_up: Option<TopUpKind>,
}

/// Which licenses a top-up code extends. Only files of top-up codes have the column `kind` for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum TopUpKind {
    #[serde(rename = "top_up")]
    AnyPlan,
    #[serde(rename = "same_plan_top_up")]
    SamePlan,
    #[serde(rename = "own_plan_top_up")]
    OwnPlan,
}

/// The plan that each code of a batch grants, and its reseller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaleTerms {
    pub plan: Plan,
    pub reseller: String,
}

/// A code that must not be redeemed any more.
#[derive(Debug, PartialEq, Eq)]
pub struct VoidOrder {
    /// The line in the list, counted as in an editor.
    pub line: usize,
    pub code: ActivationCode,
    pub reason: String,
}

/// An error from issuing or reading codes. It never contains any part of a code.
#[derive(Debug, thiserror::Error)]
pub enum CodesError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("you can issue 1 to {CODES_PER_ISSUE_MAX} codes at a time, not {0}: issue them in parts")]
    Count(usize),
    #[error("the file for these codes would be larger than {} MiB: issue them in parts", LARGE_FILE_BYTES_MAX >> 20)]
    FileSize,
    #[error("a plan name must be 1 to {PLAN_NAME_BYTES_MAX} characters of a-z, 0-9 and `-`, got `{0}`")]
    Plan(String),
    #[error(
        "{what} must be 1 to {NAME_BYTES_MAX} bytes without commas, quotes or control characters, and \
         must not start with any of `=+-@`; got `{got}`"
    )]
    Name { what: &'static str, got: String },
    #[error("a plan has at most {ENTITLEMENTS_MAX} entitlements, got {0}")]
    Entitlements(usize),
    #[error("a license token needs a lease of at least one second")]
    NoLease,
    #[error("{0}: shorten the plan's name or entitlements, or use fewer entitlements")]
    Token(#[from] TokenError),
    #[error("{path}, line {line}: {why}")]
    Row { path: PathBuf, line: usize, why: RowError },
    #[error("{path}: {why}{}", hint(.why))]
    Table { path: PathBuf, why: TableError },
    #[error("{path}: the codes cannot be written as CSV: {why}")]
    Unwritten { path: PathBuf, why: String },
    #[error("{path} contains no codes")]
    Empty { path: PathBuf },
}

/// What is wrong with one line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RowError {
    #[error(transparent)]
    Code(#[from] CodeError),
    #[error(transparent)]
    Batch(#[from] IdError),
    #[error("the code appears twice")]
    Twice,
    #[error(
        "batch, plan or reseller differ from the first line; a file must contain only codes that were issued together"
    )]
    OtherIssue,
    #[error("a reason is required")]
    NoReason,
    #[error("`{0}` must be a whole number of seconds")]
    Seconds(&'static str),
    #[error("`kind` must be top_up, own_plan_top_up, same_plan_top_up, or empty")]
    Kind,
}

/// The file of an older version lacks columns that the cluster needs.
fn hint(why: &TableError) -> &'static str {
    match why {
        TableError::NoHead { columns } if columns.len() == COLUMNS.len() => {
            ". Older versions wrote only the first three: add the others as they were sold"
        }
        _ => "",
    }
}

const COLUMNS: [&str; 7] =
    ["code", "batch", "plan", "entitlements", "term_seconds", "lease_seconds", "reseller"];

#[derive(Serialize)]
struct CodeRow {
    code: Zeroizing<String>,
    batch: String,
    plan: String,
    entitlements: String,
    term_seconds: u64,
    lease_seconds: u32,
    reseller: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<TopUpKind>,
    /// A code that replaces another has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    serial: Option<u32>,
}

impl SaleTerms {
    /// Refuses terms that the log would refuse or that do not fit into a license token, before a code is sold.
    fn check(&self) -> Result<(), CodesError> {
        let SaleTerms { plan, reseller } = self;
        let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if plan.name.is_empty() || plan.name.len() > PLAN_NAME_BYTES_MAX || !plan.name.chars().all(allowed) {
            return Err(CodesError::Plan(plan.name.chars().take(64).collect()));
        }
        named("a reseller", reseller)?;
        plan.entitlements.iter().try_for_each(|entitlement| named("an entitlement", entitlement))?;
        if plan.entitlements.len() > ENTITLEMENTS_MAX {
            return Err(CodesError::Entitlements(plan.entitlements.len()));
        }
        if plan.lease_seconds == 0 {
            return Err(CodesError::NoLease);
        }
        Ok(plan_fits(plan)?)
    }
}

/// Checks that a spreadsheet will display the name, and not interpret it as a formula.
fn named(what: &'static str, name: &str) -> Result<(), CodesError> {
    let unfit = |c: char| c.is_control() || c == ',' || c == '"';
    let fits = (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.contains(unfit)
        && name.trim() == name
        && !name.starts_with(['=', '+', '-', '@']);
    if fits { Ok(()) } else { Err(CodesError::Name { what, got: name.chars().take(80).collect() }) }
}

/// Reads the terms of a code from its row, whose columns are [`COLUMNS`].
fn sold_in(row: &Row) -> Result<SaleTerms, RowError> {
    let entitlements = row.cell(3).split(ENTITLEMENT_SEPARATOR).filter(|name| !name.is_empty());
    Ok(SaleTerms {
        plan: Plan {
            name: row.cell(2).to_owned(),
            entitlements: entitlements.map(str::to_owned).collect(),
            term_seconds: whole(row.cell(4)).parse().map_err(|_| RowError::Seconds(COLUMNS[4]))?,
            lease_seconds: whole(row.cell(5)).parse().map_err(|_| RowError::Seconds(COLUMNS[5]))?,
        },
        reseller: row.cell(6).to_owned(),
    })
}

/// Strips the fraction that pandas adds to integers if their column has an empty cell: `3600.0`.
fn whole(number: &str) -> &str {
    number.strip_suffix(".0").unwrap_or(number)
}

const NO_BATCH: CodeBatchId = CodeBatchId::from_bytes([0; CodeBatchId::BYTES]);

impl IssuedCodes {
    /// Makes `count` new codes. They are valid once the cluster has them.
    pub fn issue(sold: SaleTerms, count: usize, rng: &mut impl CryptoRng) -> Result<Self, CodesError> {
        if !(1..=CODES_PER_ISSUE_MAX).contains(&count) {
            return Err(CodesError::Count(count));
        }
        sold.check()?;
        Ok(IssuedCodes::fresh(sold, count, rng))
    }

    /// Makes another code for a license, with the same terms.
    pub fn reissue(sold: SaleTerms, rng: &mut impl CryptoRng) -> Self {
        IssuedCodes { batch: NO_BATCH, ..IssuedCodes::fresh(sold, 1, rng) }
    }

    /// Whether this came from [`IssuedCodes::reissue`]. If such a code were issued as a batch, it would create a second
    /// license.
    #[must_use]
    pub fn is_reissue(&self) -> bool {
        self.batch == NO_BATCH
    }

    fn fresh(sold: SaleTerms, count: usize, rng: &mut impl CryptoRng) -> Self {
        let mut batch = [0; CodeBatchId::BYTES];
        rng.fill_bytes(&mut batch);
        let codes = (0..count).map(|_| ActivationCode::generate(rng)).collect();
        IssuedCodes { batch: CodeBatchId::from_bytes(batch), sold, codes, top_up: None }
    }

    /// Writes one line per code, with what it grants, into a new file of mode 0600.
    pub fn write_csv(&self, path: &Path) -> Result<(), CodesError> {
        self.write_csv_for(path, false)
    }

    /// As [`IssuedCodes::write_csv`]; for a `spreadsheet` with a byte-order mark.
    pub fn write_csv_for(&self, path: &Path, spreadsheet: bool) -> Result<(), CodesError> {
        let unwritten =
            |error: csv::Error| CodesError::Unwritten { path: path.to_owned(), why: error.to_string() };
        let bytes = self.to_csv(spreadsheet).map_err(unwritten)?;
        if bytes.len() > LARGE_FILE_BYTES_MAX {
            return Err(CodesError::FileSize);
        }
        Ok(files::create_secret(path, &bytes)?)
    }

    /// The contents of the file that [`IssuedCodes::write_csv_for`] writes.
    pub fn to_csv(&self, spreadsheet: bool) -> csv::Result<Zeroizing<Vec<u8>>> {
        let mut writer =
            csv::Writer::from_writer(if spreadsheet { table::BYTE_ORDER_MARK.to_vec() } else { Vec::new() });
        let SaleTerms { plan, reseller } = &self.sold;
        for (serial, code) in (1..).zip(&self.codes) {
            let row = CodeRow {
                code: Zeroizing::new(code.to_string()),
                batch: self.batch.to_string(),
                plan: table::shown(&plan.name).into_owned(),
                entitlements: table::shown(&plan.entitlements.join(ENTITLEMENT_SEPARATOR)).into_owned(),
                term_seconds: plan.term_seconds,
                lease_seconds: plan.lease_seconds,
                reseller: table::shown(reseller).into_owned(),
                kind: self.top_up,
                serial: (!self.is_reissue()).then_some(serial),
            };
            writer.serialize(row)?;
        }
        writer.into_inner().map(Zeroizing::new).map_err(|error| error.into_error().into())
    }

    /// Reads the file of one batch. The cluster numbers codes in the order in which it gets them, so they are sorted by
    /// their serial numbers.
    pub fn read_csv(path: &Path) -> Result<Self, CodesError> {
        let mut issued: Option<IssuedCodes> = None;
        let mut seen = UniqueCodeReader::default();
        let text = files::read_secret_text(path)?;
        let [has_kind, has_serial] = ["kind", "serial"].map(|name| table::has_column(&text, name));
        let columns = [&COLUMNS[..], &["kind"][..has_kind.into()], &["serial"][..has_serial.into()]].concat();
        let mut serials = Vec::new();
        for_each_row(path, &columns, |row| {
            let serial = has_serial.then(|| whole(row.cell(columns.len() - 1)).parse().ok()).flatten();
            serials.push(serial.unwrap_or(u32::MAX));
            let top_up = match has_kind.then(|| row.cell(COLUMNS.len()).to_ascii_lowercase()).as_deref() {
                None | Some("") => None,
                Some("top_up") => Some(TopUpKind::AnyPlan),
                Some("own_plan_top_up") => Some(TopUpKind::OwnPlan),
                Some("same_plan_top_up") => Some(TopUpKind::SamePlan),
                Some(_) => return Err(RowError::Kind),
            };
            let (batch, sold) = (row.cell(1).parse()?, sold_in(row)?);
            let code = seen.read(row.cell(0))?;
            let known = issued.get_or_insert_with(|| IssuedCodes {
                batch,
                sold: sold.clone(),
                codes: vec![],
                top_up,
            });
            if known.batch != batch || known.sold != sold || known.top_up != top_up {
                return Err(RowError::OtherIssue);
            }
            known.codes.push(code);
            Ok(())
        })?;
        let issued = issued.ok_or_else(|| CodesError::Empty { path: path.to_owned() })?;
        let mut numbered = Vec::from_iter(serials.into_iter().zip(issued.codes));
        numbered.sort_by_key(|(serial, _)| *serial);
        Ok(IssuedCodes { codes: numbered.into_iter().map(|(_, code)| code).collect(), ..issued })
    }
}

/// Reads the codes in a file, and ignores other columns.
pub fn read_codes(path: &Path) -> Result<Vec<ActivationCode>, CodesError> {
    let (mut codes, mut seen) = (Vec::new(), UniqueCodeReader::default());
    for_each_row(path, &["code"], |row| {
        codes.push(seen.read(row.cell(0))?);
        Ok(())
    })?;
    if codes.is_empty() { Err(CodesError::Empty { path: path.to_owned() }) } else { Ok(codes) }
}

/// Reads a list of codes to void: `code,reason`.
pub fn read_void_list(path: &Path) -> Result<Vec<VoidOrder>, CodesError> {
    let mut orders = Vec::new();
    let mut seen = UniqueCodeReader::default();
    for_each_row(path, &["code", "reason"], |row| {
        let (code, reason) = (seen.read(row.cell(0))?, row.one_line(1));
        if reason.is_empty() {
            return Err(RowError::NoReason);
        }
        orders.push(VoidOrder { line: row.line, code, reason });
        Ok(())
    })?;
    if orders.is_empty() { Err(CodesError::Empty { path: path.to_owned() }) } else { Ok(orders) }
}

/// Reads the codes of one list, and rejects duplicates. It stores only digests, from which the 100 random bits cannot
/// be recovered.
#[derive(Default)]
pub struct UniqueCodeReader(BTreeSet<[u8; 48]>);

impl UniqueCodeReader {
    pub fn read(&mut self, text: &str) -> Result<ActivationCode, RowError> {
        let code: ActivationCode = text.parse()?;
        let fresh = self.0.insert(Sha384::digest(&code.to_bytes()[..]).into());
        if fresh { Ok(code) } else { Err(RowError::Twice) }
    }
}

/// Accepts a file only if every line is valid. An error includes the line's number, but never its text.
fn for_each_row(
    path: &Path,
    columns: &[&str],
    mut take: impl FnMut(&Row) -> Result<(), RowError>,
) -> Result<(), CodesError> {
    let text = files::read_secret_text(path)?;
    let invalid = |why| CodesError::Table { path: path.to_owned(), why };
    for row in table::rows(&text, columns).map_err(invalid)? {
        let row = row.map_err(invalid)?;
        take(&row).map_err(|why| CodesError::Row { path: path.to_owned(), line: row.line, why })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
