//! Builds the `data` column from an event's fields.
//!
//! Programs such as pyarrow require each field name to have a single type within a file. If two kinds of events have a
//! field with the same name but different types, the kind with more rows keeps the name.

use anyhow::{Context as _, Result};
use events::vocabulary::billing::{End, LedgerChange};
use events::vocabulary::retention::RetentionChange;
use events::vocabulary::shared::ComponentKind;
use events::vocabulary::{Event, WriteConditioned, WriteSubject};
use serde_json::{Value, json};

/// The event's own fields, without its name.
pub(super) fn data_of(event: &Event) -> Result<Value> {
    let mut value = serde_json::to_value(event).context("encoding an event")?;
    let mut data = value.get_mut("data").map(Value::take).unwrap_or(Value::Null);
    let Some(fields) = data.as_object_mut() else { return Ok(data) };
    match event {
        // Rename the field, because `from` is a time in `RejectionSummary`.
        Event::LicenseTransferred(event) => {
            fields.remove("from");
            fields.insert("from_device".to_owned(), json!(event.from));
        }
        // Convert to names, because `mismatched` is a list of component names in `DeviceActivated`.
        Event::TamperReported(event) => {
            fields.insert("mismatched".to_owned(), json!(components(event.mismatched)));
            fields.insert("mismatched_bits".to_owned(), json!(event.mismatched));
        }
        // Avoid a type conflict: `subject` is a string in `SubjectAllowed`.
        Event::WriteConditioned(WriteConditioned { subject: WriteSubject::License(license), .. }) => {
            fields.insert("subject".to_owned(), json!(format!("license {license}")));
        }
        // `plan` is an object in `CodesIssued`. An end is zero for never, as in other events.
        Event::LicenseCreated(event) => {
            fields.remove("plan");
            fields.insert("plan_name".to_owned(), json!(event.plan));
            fields.insert("paid_until".to_owned(), json!(event.paid_until.map(End::to_expiry)));
        }
        Event::QuotaChanged(event) => {
            fields.remove("plan");
            fields.insert("plan_name".to_owned(), json!(event.plan));
        }
        // `change` is a log index in `LicenseChangeUndone`.
        Event::LedgerChanged(event) => {
            fields.remove("change");
            fields.insert("ledger_change".to_owned(), ledger_change(&event.change));
        }
        Event::RetentionChanged(event) => {
            fields.remove("change");
            let is_cancel = event.change == RetentionChange::Cancel;
            let change = if is_cancel { json!({ "cancel": true }) } else { json!(event.change) };
            fields.insert("retention_change".to_owned(), change);
        }
        // `devices` is a list of objects in `SecretsRewrapped`.
        Event::CustomerErased(event) => {
            fields.remove("devices");
            fields.insert("erased_devices".to_owned(), json!(event.devices));
        }
        _ => {}
    }
    Ok(data)
}

fn ledger_change(change: &LedgerChange) -> Value {
    let mut value = json!(change);
    match change {
        LedgerChange::PayPeriod { until, .. } => value["pay_period"]["until"] = json!(until.to_expiry()),
        LedgerChange::RecordPeriod(period) => {
            value["record_period"]["until"] = json!(period.until.to_expiry())
        }
        LedgerChange::PlaceHold { until, .. } => value["place_hold"]["until"] = json!(until.to_expiry()),
        LedgerChange::CancelAtPeriodEnd => value = json!({ "cancel_at_period_end": true }),
        LedgerChange::WithdrawCancellation => value = json!({ "withdraw_cancellation": true }),
        _ => {}
    }
    value
}

/// The kinds whose bits are set.
fn components(bits: u16) -> Vec<ComponentKind> {
    ComponentKind::ALL.iter().copied().filter(|kind| bits & (1 << (*kind as u16)) != 0).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that panics has failed")]
mod tests {
    use super::*;
    use crate::export::one_type::assert_one_type_for_each_name;
    use events::vocabulary::SourceBanned;
    use events::vocabulary::operation::Cause;
    use std::path::Path;

    /// One event of each kind, taken from the samples that pin the events' encoding.
    fn samples() -> Vec<Event> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../events/tests/golden");
        let of_kind = |kind: &u16| {
            let file = folder.join(format!("{kind:03}-{}.hex", Event::name_of(*kind).unwrap()));
            let text = std::fs::read_to_string(file).unwrap();
            Event::decode(*kind, &data_encoding::HEXLOWER.decode(text.trim().as_bytes()).unwrap()).unwrap()
        };
        Event::KINDS.iter().map(of_kind).collect()
    }

    #[test]
    fn a_field_name_has_one_type_across_all_event_kinds() {
        let mut events = samples();
        // Add a ban that a flag caused, because the samples contain only the other cause.
        let by_flag = events.iter().find_map(|event| match event {
            Event::SourceBanned(ban) => {
                let flag = events::ids::FlagId::from_bytes([1; 8]);
                Some(SourceBanned { cause: Cause::Flag(flag), ..ban.clone() })
            }
            _ => None,
        });
        events.push(by_flag.unwrap().into());
        let data = events.iter().map(|event| (event.name(), data_of(event).unwrap()));
        assert_one_type_for_each_name(data);
    }

    #[test]
    fn a_tamper_report_names_the_components_whose_bits_are_set() {
        let report = samples().into_iter().find(|event| event.name() == "TamperReported").unwrap();
        let data = data_of(&report).unwrap();
        assert_eq!((&data["mismatched"], &data["mismatched_bits"]), (&json!(["soc-serial"]), &json!(2)));
    }
}
