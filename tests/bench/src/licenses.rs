//! The duration of `muster license import`, the memory of licenses with a year of monthly payments, and a restart after them.

use super::Plan;
use super::machine::Machine;
use super::processes::resident_bytes_of_nodes;
use anyhow::{Result, ensure};
use events::ids::LicenseId;
use nodes_api::ROWS_MAX;
use nodes_api::billing::{LicenseResult, LicenseResults, PaymentRow, RecordPayments};
use nodes_client::Api;
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::{LocalCluster, LocalPlan};
use ops_demo::wait;
use ops_present::output::thousands;
use ops_present::times::{DAY_MILLIS, now};
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tests_lab::generated::ActiveFleet;

/// The import makes the first one.
const PAYMENTS: u64 = 12;
const MONTH_MILLIS: u64 = 30 * DAY_MILLIS;

#[derive(Serialize)]
pub struct LicensesReport {
    #[serde(flatten)]
    machine: Machine,
    nodes: u64,
    imports: Vec<ImportFigures>,
}

#[derive(Serialize)]
struct ImportFigures {
    rows: u32,
    seconds: f64,
    /// How much the largest node's resident memory grew through the import and the payments.
    added_bytes: Option<u64>,
    /// From the start of a node that was killed after the last payment, until it responds.
    restart_seconds: f64,
}

/// Each size gets a new cluster that has a device for every row.
pub async fn run(plan: &Plan, sizes: &[u32], nodes: u64, say: &dyn Fn(&str)) -> Result<LicensesReport> {
    let mut imports = Vec::new();
    for &rows in sizes {
        let dir = super::own_folder()?;
        say(&format!("starting a cluster with {} devices", thousands(rows)));
        let fleet = ActiveFleet::unlicensed(rows);
        let local = LocalPlan {
            gate: false,
            fleet: Some(&fleet),
            ..LocalPlan::new(&plan.muster, &plan.nats_server, dir.path(), nodes)
        };
        let mut cluster = LocalCluster::start(local).await?;
        let api = &cluster.nodes.api;
        let basic = json!({ "name": "basic", "entitlements": ["tv"], "reason": "benchmark" });
        let define = async || Ok(api.post::<_, Value>("/v2/plans", &basic).await.ok());
        wait::answer("the plan is defined", Duration::from_mins(2), define).await?;

        let file = dir.path().join("subscribers.csv");
        std::fs::write(&file, subscribers(&fleet, rows))?;
        let before = resident_bytes_of_nodes();
        let started = Instant::now();
        let licenses = import(&plan.muster, &cluster.nodes.files.context, &file)?;
        let seconds = started.elapsed().as_secs_f64();
        ensure!(licenses.len() == rows as usize, "only {} licenses were imported", licenses.len());
        say(&format!("imported in {seconds:.1} s"));
        let added = || resident_bytes_of_nodes().saturating_sub(before);
        let is_last = sizes.last() == Some(&rows);
        for month in (1..PAYMENTS).filter(|_| is_last) {
            say(&format!("{} MB added; recording payment {}", added() / 1_000_000, month + 1));
            pay(api, &licenses, month).await?;
        }
        let added_bytes = is_last.then(added);
        let restart_seconds = restart(&mut cluster.nodes).await?.as_secs_f64();
        imports.push(ImportFigures { rows, seconds, added_bytes, restart_seconds });
    }
    Ok(LicensesReport { machine: Machine::this(), nodes, imports })
}

async fn restart(cluster: &mut DevCluster) -> Result<Duration> {
    cluster.kill(1)?;
    let started = Instant::now();
    cluster.start(1)?;
    let responds = async || Ok(cluster.statuses().await.into_iter().find(|status| status.node == 1));
    wait::answer("the node responds", Duration::from_mins(15), responds).await?;
    Ok(started.elapsed())
}

fn subscribers(fleet: &ActiveFleet, rows: u32) -> String {
    let ends = now().plus_millis(MONTH_MILLIS).to_string();
    let mut text = String::from("customer,plan,ends,device\n");
    for row in 0..rows as usize {
        let _ = writeln!(text, "C{row:07},basic,{ends:.10},{}", fleet.device(row));
    }
    text
}

fn import(muster: &Path, context: &Path, file: &Path) -> Result<Vec<LicenseId>> {
    let mut command = Command::new(muster);
    command.args(["license", "import", "--json", "--reason", "benchmark"]).arg(file);
    let output = command.env("MUSTER_CONTEXT", context).output()?;
    ensure!(
        output.status.success(),
        "the import failed: {}{:.500}",
        String::from_utf8_lossy(&output.stderr),
        String::from_utf8_lossy(&output.stdout)
    );
    let results: Vec<LicenseResult> = serde_json::from_slice(&output.stdout)?;
    Ok(results.into_iter().filter_map(|result| result.license).collect())
}

async fn pay(api: &Api, licenses: &[LicenseId], month: u64) -> Result<()> {
    let starts = now().plus_millis(month * MONTH_MILLIS);
    for (part, licenses) in licenses.chunks(ROWS_MAX).enumerate() {
        let payments = licenses.iter().enumerate().map(|(row, &license)| PaymentRow {
            trial: false,
            license,
            reference: format!("{month:02}-{:07}", part * ROWS_MAX + row),
            starts: Some(starts),
            until: Some(starts.plus_millis(MONTH_MILLIS)),
            endless: false,
            credit_seconds: None,
            plan: None,
            goodwill: false,
        });
        let request = RecordPayments { payments: payments.collect(), by: None, reason: "benchmark".into() };
        let done: LicenseResults = api.post("/v2/payments", &request).await?;
        ensure!(done.rows.iter().all(|row| row.refused.is_none()), "a payment was rejected");
    }
    Ok(())
}

impl LicensesReport {
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = format!("{}\n\nnodes: {}\n", self.machine, self.nodes);
        for ImportFigures { rows, seconds, added_bytes, restart_seconds } in &self.imports {
            let ratio = seconds / self.imports[0].seconds;
            let _ = writeln!(
                text,
                "{} rows: {seconds:.1} s, {ratio:.1} times the first import; restart in {restart_seconds:.1} s",
                thousands(*rows)
            );
            if let Some(bytes) = added_bytes {
                let _ =
                    writeln!(text, "with {PAYMENTS} payments each: {} MB more per node", bytes / 1_000_000);
            }
        }
        text + "goal: a restart in 15 s after a million payments"
    }
}
