//! Commands that an operator sends to one device or to a list of devices.

use super::ask_story;
use crate::cli::shared::durations;
use crate::cli::shared::lists::{Consent, ROWS_UNASKED_MAX, fail_if_refused};
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::DeviceId;
use events::vocabulary::shared::{Factor, OperationKind};
use nodes_api::endpoint::Endpoint;
use nodes_api::{
    DeviceHistory, OrderAnswer, OrderMany, OrderOperation, OrderedDevice, OrderedMany, RefusalCode, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::{UNREACHABLE, refusal_of, usage};
use ops_present::device_list::DeviceList;
use ops_present::exit_code::code_of;
use ops_present::output::{counted, thousands};
use ops_present::times::Unit;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Devices per request. Heartbeats wait while the cluster applies a request.
const DEVICES_AT_ONCE: usize = 250;
/// How many rejected devices the text output lists.
const REFUSED_SHOWN: usize = 20;
/// Delays between retries, in seconds.
const PAUSES: [u64; 4] = [1, 2, 4, 8];

#[derive(Args)]
pub(crate) struct OrderArguments {
    /// Device ID (dev_…)
    #[arg(value_name = "DEVICE", required_unless_present = "list")]
    pub(super) device: Option<DeviceId>,
    /// Apply to all devices in a file: one ID per line, or a CSV table with a `device` column
    #[arg(long, value_name = "FILE", conflicts_with = "device")]
    pub(super) list: Option<PathBuf>,
    #[command(flatten)]
    pub(super) consent: Consent,
    #[command(flatten)]
    pub(super) signature: Signature,
}

#[derive(Args)]
pub(crate) struct TimedOrderArguments {
    #[command(flatten)]
    order: OrderArguments,
    /// Expire the command after this many seconds, or after a duration such as 2h or 3d [default: never]
    #[arg(long = "for", value_name = "DURATION", value_parser = durations::span(Unit::Seconds))]
    for_seconds: Option<u64>,
}

#[derive(Args)]
pub(crate) struct ChallengeArguments {
    #[command(flatten)]
    order: OrderArguments,
    /// Factors to prove: otp (the secret in one-time programmable memory), hardware (read the components again),
    /// signature (by the device key), code (the activation code, typed by the customer)
    #[arg(long, value_name = "FACTORS", value_delimiter = ',', default_value = "otp,signature")]
    prove: Vec<Factor>,
    /// Time limit for the response, in seconds or as a duration such as 15m
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = durations::span(Unit::Seconds))]
    within: u64,
}

pub(super) async fn timed(
    global: &Global,
    kind: OperationKind,
    arguments: TimedOrderArguments,
) -> Result<()> {
    let TimedOrderArguments { order, for_seconds } = arguments;
    if for_seconds == Some(0) {
        return Err(usage(
            "--for: expected at least one second; omit --for if the command should not expire",
        ));
    }
    give(global, kind, order, for_seconds, Vec::new()).await
}

pub(super) async fn challenge(global: &Global, arguments: ChallengeArguments) -> Result<()> {
    let ChallengeArguments { order, prove, within } = arguments;
    give(global, OperationKind::Challenge, order, Some(within), prove).await
}

/// Sends a command that does not expire.
pub(super) async fn lasting(global: &Global, kind: OperationKind, order: OrderArguments) -> Result<()> {
    give(global, kind, order, None, Vec::new()).await
}

async fn give(
    global: &Global,
    kind: OperationKind,
    arguments: OrderArguments,
    for_seconds: Option<u64>,
    factors: Vec<Factor>,
) -> Result<()> {
    let OrderArguments { device, list, consent, signature: Signature { reason, by } } = arguments;
    let order = OrderOperation { kind, by, reason, for_seconds, factors };
    match (device, list) {
        (Some(device), _) => to_one(global, device, &order).await,
        (None, Some(list)) => to_all(global, &list, consent, &order).await,
        (None, None) => Err(usage("specify a device or --list")),
    }
}

async fn post(api: &Api, device: DeviceId, order: &OrderOperation) -> Result<OrderAnswer> {
    api.post(endpoints::ORDER_DEVICE.at(device), order).await
}

/// Retries while the cluster is unavailable, for example during an election. Commands are idempotent, so a retry is
/// safe. Also returns whether it retried, in which case an earlier response may have been lost.
async fn with_retries<T>(ask: impl AsyncFn() -> Result<T>) -> Result<(T, bool)> {
    let mut again = false;
    for seconds in PAUSES {
        match ask().await {
            Err(error) if code_of(&error) == UNREACHABLE => {
                tokio::time::sleep(Duration::from_secs(seconds)).await
            }
            answer => return Ok((answer?, again)),
        }
        again = true;
    }
    Ok((ask().await?, again))
}

async fn to_one(global: &Global, device: DeviceId, order: &OrderOperation) -> Result<()> {
    let api = global.api()?;
    let ordered = match post(&api, device, order).await {
        Ok(ordered) => ordered,
        Err(error) if refusal_of(&error) == Some(RefusalCode::Declined) => {
            return Err(match standing(&api, device).await {
                Some(standing) => error.context(standing),
                None => error,
            });
        }
        Err(error) => return Err(error),
    };
    let standing = if ordered.duplicate { standing(&api, device).await } else { None };
    global.print(&ordered, |ordered| in_one_line(device, order.kind, ordered, standing) + &lasts(order))
}

/// The device's current state (`dev_… is restricted since …`), to explain a command that was rejected or changed
/// nothing.
async fn standing(api: &Api, device: DeviceId) -> Option<String> {
    let explanation = ask_story::<DeviceHistory>(api, device, false).await.ok()?.explanation?;
    Some(format!("{device} is {}", explanation.sentence))
}

/// An output line that echoes the duration from `--for` or `--within`.
fn lasts(order: &OrderOperation) -> String {
    order
        .for_seconds
        .map(|seconds| format!("\nthe command expires after {}", ops_present::times::in_words(seconds)))
        .unwrap_or_default()
}

fn in_one_line(
    device: DeviceId,
    kind: OperationKind,
    ordered: &OrderAnswer,
    standing: Option<String>,
) -> String {
    let index = ordered.index;
    match (ordered.duplicate, kind) {
        (true, _) => {
            let standing = standing.map_or_else(String::new, |standing| format!(": {standing}"));
            format!("{kind} was already issued, so nothing changed{standing}")
        }
        (false, OperationKind::Challenge) => {
            format!(
                "challenge issued at log index {index}; `muster device explain {device}` shows the response"
            )
        }
        (false, _) if ordered.directive.is_none() => format!("{kind} done at log index {index}"),
        (false, _) => {
            format!("{kind} issued at log index {index}; the device applies it with its next verdict")
        }
    }
}

/// The results for a list of devices.
#[derive(Default, Serialize)]
pub(super) struct OrderTotals {
    ordered: usize,
    /// Devices that were already in the requested state.
    unchanged: usize,
    refused: Vec<RefusedLine>,
}

#[derive(Serialize)]
struct RefusedLine {
    line: usize,
    device: DeviceId,
    why: String,
}

/// A line number in the list, and the device on that line.
pub(super) type ListedDevice = (usize, DeviceId);

async fn to_all(global: &Global, file: &Path, consent: Consent, order: &OrderOperation) -> Result<()> {
    let is_harmful = matches!(order.kind, OperationKind::Restrict | OperationKind::Revoke);
    let send = async |api: &Api, some: &[ListedDevice], totals: &mut OrderTotals| {
        let request = |devices| OrderMany { devices, order: order.clone() };
        post_part(api, endpoints::ORDER_MANY, request, some, totals).await
    };
    for_list(global, (file, consent, is_harmful), (order.kind.as_str(), &lasts(order)), send).await
}

/// Sends the devices from a file in batches, and prints the totals followed by `note`. `name` is the name of the
/// command.
pub(super) async fn for_list(
    global: &Global,
    (file, consent, is_harmful): (&Path, Consent, bool),
    (name, note): (&str, &str),
    send: impl AsyncFn(&Api, &[ListedDevice], &mut OrderTotals) -> Result<()>,
) -> Result<()> {
    let (list, api) = (DeviceList::read(file)?, global.api()?);
    let mut named = BTreeSet::new();
    let devices: Vec<ListedDevice> = list.lines().filter(|(_, device)| named.insert(*device)).collect();
    let question = (is_harmful || devices.len() > ROWS_UNASKED_MAX).then(|| {
        format!(
            "{} lists {}. Apply `{name}` to all of them?",
            file.display(),
            counted(devices.len(), "device")
        )
    });
    let mut totals = OrderTotals::default();
    let send = async |some: &[ListedDevice]| send(&api, some, &mut totals).await;
    consent
        .send_in_parts(global, question, (devices.len(), "device"), devices.chunks(DEVICES_AT_ONCE), send)
        .await?;
    global.print(&totals, |totals| in_lines(totals, name) + note)?;
    fail_if_refused(totals.refused.len(), devices.len(), "device")
}

/// Sends one request for a batch of devices.
pub(super) async fn post_part<T: Serialize>(
    api: &Api,
    endpoint: Endpoint<(), T, OrderedMany>,
    request: impl FnOnce(Vec<DeviceId>) -> T,
    some: &[ListedDevice],
    totals: &mut OrderTotals,
) -> Result<()> {
    let request = request(some.iter().map(|(_, device)| *device).collect());
    let ask = async || api.post(endpoint, &request).await;
    let (answer, again): (OrderedMany, bool) = with_retries(ask).await?;
    for (&(line, device), OrderedDevice { done, refused, .. }) in some.iter().zip(answer.devices) {
        totals.note((line, device), done.ok_or_else(|| refused.unwrap_or_default()), again);
    }
    Ok(())
}

impl OrderTotals {
    /// Records the response for one device, or why it was rejected. After a retry (`again`), a duplicate may be the
    /// result of this command's own first attempt.
    fn note(&mut self, (line, device): ListedDevice, answer: Result<OrderAnswer, String>, again: bool) {
        match answer {
            Ok(ordered) if ordered.duplicate && !again => self.unchanged += 1,
            Ok(_) => self.ordered += 1,
            Err(why) => self.refused.push(RefusedLine { line, device, why }),
        }
    }
}

fn in_lines(totals: &OrderTotals, kind: impl std::fmt::Display) -> String {
    let OrderTotals { ordered, unchanged, refused } = totals;
    let devices = |count: usize| counted(count, "device");
    let first = match (ordered, unchanged) {
        (ordered, 0) => format!("{kind} issued for {}", devices(*ordered)),
        (0, unchanged) => {
            format!("{kind} was already applied to {}, so nothing changed", devices(*unchanged))
        }
        (ordered, unchanged) => {
            format!("{kind} issued for {}; already applied to {}", devices(*ordered), thousands(*unchanged))
        }
    };
    let shown = refused.iter().take(REFUSED_SHOWN);
    let shown = shown.map(|RefusedLine { line, device, why }| format!("line {line}, {device}: {why}"));
    let more = match refused.len().saturating_sub(REFUSED_SHOWN) {
        0 => None,
        more => Some(format!("… and {} more; --json lists all", thousands(more))),
    };
    std::iter::once(first).chain(shown).chain(more).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bulk_command_is_summarized_and_a_long_list_of_refusals_is_truncated() {
        let device = DeviceId::from_bytes([7; 16]);
        let answer = |duplicate| Ok(OrderAnswer { index: 9, directive: None, duplicate });
        let mut totals = OrderTotals::default();
        totals.note((1, device), answer(true), false);
        assert_eq!(
            in_lines(&totals, OperationKind::Restrict),
            "restrict was already applied to 1 device, so nothing changed"
        );
        // The first response was lost.
        totals.note((2, device), answer(true), true);
        let first = "restrict issued for 1 device; already applied to 1";
        assert_eq!(in_lines(&totals, OperationKind::Restrict), first);
        for line in 3..=REFUSED_SHOWN + 4 {
            totals.note((line, device), Err("it is revoked".to_owned()), false);
        }
        let text = in_lines(&totals, OperationKind::Restrict);
        assert!(text.contains(&format!("\nline 3, {device}: it is revoked\n")), "{text}");
        assert!(text.ends_with("\n… and 2 more; --json lists all"), "{text}");
    }
}
