//! Attacks with copied boards and records, and with the secret in a lot's firmware.

use super::network;
use crate::redteam::trial::Trial;
use anyhow::{Context as _, Result};
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::FlagKind;
use nodes::bus::subject::UpKind;
use ops_demo::fleet::task::Login;
use platform::entropy::{Entropy as _, OsEntropy};
use projector::Projector;
use projector::view::FlagSubject;
use protocol::envelope::TamperReport;

pub async fn altered_record(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(2).await?;
    let owner = trial.environment.victim(lot, None).await?;
    trial.begin()?;
    let mut boards = Vec::new();
    for (terminal, is_altered) in owner.lot.burned.terminals.iter().zip([false, true]) {
        let board = terminal.copy_record_to(&terminal.dir.with_extension("red-team"))?;
        if is_altered {
            let mut record = std::fs::read(board.otp()).context("reading a record")?;
            let middle = record.len() / 2;
            record[middle] ^= 1;
            std::fs::write(board.otp(), record).context("writing an OTP record")?;
        }
        boards.push(owner.lot.boot_copy(&board, board.dir.join("flash"), Login::Gate(Some(network(90))))?);
    }
    trial.wait_until_found().await?;
    let mut has_session = false;
    for mut board in boards {
        has_session |= board.end().await?.terminals.iter().any(|terminal| terminal.legitimacy.is_some());
    }
    trial.set_refused(!has_session);
    trial.keep(owner);
    trial.gains("a terminal that only accepts software updates");
    Ok(())
}

/// A report made with a lot's shared key must not harm the device that it names.
pub async fn leaked_lot_secret(trial: &mut Trial<'_>) -> Result<()> {
    let reported = trial.size();
    let lot = trial.environment.lot(reported).await?;
    let line = trial.environment.line().await?;
    for mut owner in lot.all_scripted()? {
        owner.start(&line).await?;
        trial.watch(owner.device);
    }
    let line = trial.environment.line().await?;
    let key = lot.burned.lot_firmware.lot_secret.tamper_key(lot.burned.lot);
    let rule = trial.rule("lot-records-altered")?;
    trial.begin()?;
    for (number, terminal) in lot.burned.terminals.iter().enumerate() {
        if number == rule.capacity as usize {
            let named: Vec<_> = lot.burned.terminals[..number].iter().map(|t| t.record).collect();
            let flagged = |fold: &Projector| {
                let flag = |record| fold.open_flag(FlagKind::Tamper, &FlagSubject::Record(record));
                named.iter().filter(|record| flag(**record).is_some()).count() as u64
            };
            let gains =
                format!("{number} flagged records for operators to review; their terminals keep working");
            trial.until_counted(&rule.name, rule.capacity, flagged).await?;
            trial.is_below(&rule, gains)?;
        }
        let mut random = [0; 16];
        OsEntropy.fill(&mut random);
        let report = TamperReport {
            lot: lot.burned.lot,
            record: terminal.record,
            reason: TamperReason::RequiredHardware,
            mismatched: 1,
            random,
        };
        line.send(lot.burned.lot, UpKind::Tamper, [report.seal(&key)]).await?;
    }
    // The reports are accepted. They have an effect only if a terminal is harmed, which the trial checks.
    trial.set_refused(true);
    trial.end_at(&rule, "flags on records; their terminals keep working").await
}
