//! Voids codes that are given by their text.

use crate::cli::shared::lists::{self, Consent};
use crate::cli::shared::options::Global;
use anyhow::Result;
use nodes_api::{Done, PlainCode, ROWS_MAX, RefusalCode, RowDone, RowsDone, VoidCode, VoidCodes, endpoints};
use nodes_client::confirmation::Confirmation;
use nodes_client::exit::{INTERRUPTED, REFUSED, answered, catch_refusal, in_words, refusal_of};
use ops_present::exit_code::code_of;
use ops_present::output::counted;
use provisioning::codes::VoidOrder;
use serde::Serialize;
use zeroize::Zeroizing;

/// The result for one line of a list.
#[derive(Serialize)]
struct VoidResult {
    line: usize,
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    done: Option<Done>,
    /// Why the code was not voided.
    #[serde(skip_serializing_if = "Option::is_none")]
    refused: Option<String>,
}

impl VoidResult {
    fn of(line: usize, index: u64, RowDone { duplicate, refused, .. }: RowDone) -> Self {
        let done = refused.is_none().then_some(Done { index, duplicate, warning: None });
        VoidResult {
            line,
            done,
            refused: refused.map(|refusal| format!("DECLINED: {}; {}", refusal.message, refusal.what_to_do)),
        }
    }
}

/// If the cluster refuses a code, the others are still voided. Every line gets a result.
pub(super) async fn void(
    global: &Global,
    orders: &[VoidOrder],
    question: Option<String>,
    consent: Consent,
) -> Result<()> {
    let api = global.api()?;
    let mut results = Vec::with_capacity(orders.len());
    let send = async |some: &[VoidOrder]| {
        let request = |order: &VoidOrder| VoidCode {
            code: PlainCode(Zeroizing::new(order.code.to_string())),
            reason: order.reason.clone(),
        };
        let codes = some.iter().map(request).collect();
        match api.post(endpoints::VOID_CODES, &VoidCodes { codes }).await {
            Ok(RowsDone { index, rows }) => {
                results
                    .extend(some.iter().zip(rows).map(|(order, row)| VoidResult::of(order.line, index, row)));
                return Ok(());
            }
            // One request per code finds the malformed lines.
            Err(error) => match refusal_of(&error) {
                Some(RefusalCode::Malformed) => {}
                _ if Confirmation::current() == Confirmation::DryRun => return Err(error),
                _ => {
                    let refused = |order: &VoidOrder| VoidResult {
                        line: order.line,
                        done: None,
                        refused: Some(in_words(&error)),
                    };
                    results.extend(some.iter().map(refused));
                    return Err(error);
                }
            },
        }
        for order in some {
            let done: Result<Done> = api.post(endpoints::VOID_CODE, &request(order)).await;
            let refused = done.as_ref().err().map(in_words);
            results.push(VoidResult { line: order.line, done: done.as_ref().ok().cloned(), refused });
            let _ = catch_refusal(done)?;
        }
        Ok(())
    };
    let sent =
        consent.send_in_parts(global, question, (orders.len(), "code"), orders.chunks(ROWS_MAX), send).await;
    let code = sent.as_ref().err().map_or(REFUSED, code_of);
    if sent.is_err() && results.is_empty() && code != INTERRUPTED {
        return sent;
    }
    let why = if code == INTERRUPTED { "not tried: interrupted" } else { "not tried: no node could answer" };
    let left = orders.iter().skip(results.len());
    results.extend(left.map(|order| VoidResult {
        line: order.line,
        done: None,
        refused: Some(why.to_owned()),
    }));
    global.print(&results, |results| human_voided(results))?;
    let left = results.iter().filter(|line| line.refused.is_some()).count();
    let what_to_do = "correct the refused lines, and run the command again";
    match left {
        0 => Ok(()),
        _ => Err(answered(code, format!("{left} of {} codes are not void; {what_to_do}", results.len()))),
    }
}

fn human_voided(results: &[VoidResult]) -> String {
    let done: Vec<_> = results.iter().filter_map(|line| line.done.as_ref()).collect();
    let before = done.iter().filter(|done| done.duplicate).count();
    let refused = results.iter().filter_map(|line| Some((line.line, line.refused.as_deref()?)));
    let mut lines = vec![format!("voided {}; already void: {before}", counted(done.len() - before, "code"))];
    lines.extend(lists::by_reason(refused));
    lines.join("\n")
}
