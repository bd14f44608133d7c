//! `muster dev --demo`: labels, orders and attacks, so that the console has something to show.

use super::attacks::{self, Attacks};
use super::stage::Stage;
use anyhow::Result;
use nodes_api::{DeviceLabel, Done, LabelUnits, PlainCode, ROWS_MAX, ReferenceRow, RowsDone, SetReferences};
use std::time::Duration;

/// All attacks start within a fifth of this time.
const ATTACK_TIME: Duration = Duration::from_secs(20);
const CODES_PER_ORDER: usize = 4;

/// The attackers' agents keep running until the result is dropped.
pub(super) async fn add(stage: &Stage, say: &dyn Fn(&str)) -> Result<Attacks> {
    say("labeling the devices and grouping their codes into orders");
    label_devices(stage).await?;
    create_orders(stage).await?;
    let attacks = attacks::prepare(stage, ATTACK_TIME, say).await?.await?;
    for check in attacks.checks.iter().filter(|check| !check.passed) {
        say(&format!("warning: this check failed: {}", check.what));
    }
    Ok(attacks)
}

async fn label_devices(stage: &Stage) -> Result<()> {
    let label = |(device, number)| DeviceLabel { device, label: Some(format!("SN {number:04}")) };
    let labels: Vec<_> = stage.devices().zip(1_u32..).map(label).collect();
    for labels in labels.chunks(ROWS_MAX) {
        let _: Done =
            stage.cluster.api.post("/v1/labels", &LabelUnits { labels: labels.to_vec(), by: None }).await?;
    }
    Ok(())
}

async fn create_orders(stage: &Stage) -> Result<()> {
    let row = |(number, code): (usize, &String)| ReferenceRow {
        code: Some(PlainCode(code.clone().into())),
        license: None,
        reference: Some(format!("order {}", 1001 + number / CODES_PER_ORDER)),
    };
    let rows: Vec<_> = stage.codes.iter().enumerate().map(row).collect();
    for rows in rows.chunks(ROWS_MAX) {
        let request = SetReferences { references: rows.to_vec(), by: None };
        let _: RowsDone = stage.cluster.api.post("/v1/references", &request).await?;
    }
    Ok(())
}
