//! The event that a receiver gets: a change of the state as a CloudEvent (1.0, JSON).

pub use crate::feed::EventKind;
use events::ids::{ClusterId, Generation, LogIndex};
use events::time::Timestamp;
use projector::Change;
use serde::Serialize;
use serde_json::{Value, json};

/// Sent to every webhook, whatever its filter: some events were dropped before they were delivered.
pub const GAP: &str = "webhook.gap";
/// What `muster webhook test` sends.
pub const TEST: &str = "webhook.test";

/// The event as it is sent.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CloudEvent {
    specversion: &'static str,
    /// `generation.index.ordinal` of the change. It is the same on every retry and from every node.
    pub id: String,
    source: String,
    #[serde(rename = "type")]
    pub kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    /// Log time.
    time: String,
    #[serde(skip)]
    pub(super) at: Timestamp,
    datacontenttype: &'static str,
    data: Value,
}

impl CloudEvent {
    #[must_use]
    pub fn of(
        cluster: ClusterId,
        (generation, index, ordinal): (Generation, LogIndex, usize),
        stamp: Timestamp,
        change: &Change,
    ) -> Self {
        // Serializing ids, names and numbers cannot fail.
        let mut data = serde_json::to_value(change).unwrap_or_default();
        data["index"] = json!(index);
        let id = format!("{generation}.{index}.{ordinal}");
        CloudEvent {
            subject: subject(change),
            ..event(cluster, id, EventKind::of(change).as_str(), stamp, data)
        }
    }

    /// Changes above `after` and below `from` were dropped.
    #[must_use]
    pub fn gap(
        cluster: ClusterId,
        generation: Generation,
        (after, from): (LogIndex, LogIndex),
        now: Timestamp,
    ) -> Self {
        let what_to_do = format!(
            "fetch them with GET /v1/events/past?after={after}, or reload the state; later events are complete"
        );
        let data = json!({ "after": after, "from": from, "what_to_do": what_to_do });
        event(cluster, format!("{generation}.{after}.gap"), GAP, now, data)
    }

    /// The cluster was restored from a backup; changes above `after` follow.
    #[must_use]
    pub fn restored(cluster: ClusterId, generation: Generation, after: LogIndex, at: Timestamp) -> Self {
        let what_to_do = "the cluster was restored from a backup, so changes that you received after that backup are undone; \
            reload the state; later events are complete";
        let data = json!({ "after": after, "from": after + 1, "restored_at": at, "what_to_do": what_to_do });
        event(cluster, format!("{generation}.{}.restored", at.as_millis()), GAP, at, data)
    }

    /// A test event, which reports no change.
    #[must_use]
    pub fn test(cluster: ClusterId, now: Timestamp) -> Self {
        event(cluster, format!("test.{}", now.as_millis()), TEST, now, json!({}))
    }

    /// The bytes that are signed and sent.
    #[must_use]
    pub fn body(&self) -> Vec<u8> {
        // Serializing strings and numbers cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

fn event(cluster: ClusterId, id: String, kind: &'static str, time: Timestamp, data: Value) -> CloudEvent {
    CloudEvent {
        specversion: "1.0",
        id,
        source: format!("urn:muster:{cluster}"),
        kind,
        subject: None,
        time: time.to_string(),
        at: time,
        datacontenttype: "application/json",
        data,
    }
}

/// The subject of the change.
fn subject(change: &Change) -> Option<String> {
    Some(match change {
        Change::Legitimacy { device, .. }
        | Change::OperationOrdered { device, .. }
        | Change::OperationSettled { device, .. }
        | Change::Notified { device, .. } => device.to_string(),
        Change::FlagRaised { subject, .. }
        | Change::FlagCleared { subject, .. }
        | Change::CaseOpened { subject, .. }
        | Change::CaseDecided { subject, .. }
        | Change::CaseEnded { subject, .. }
        | Change::ApprovalAsked { subject, .. }
        | Change::OperationSimulated { subject, .. }
        | Change::OperationHeld { subject, .. }
        | Change::FlagNotified { subject, .. } => subject.name(),
        Change::License { license, .. } | Change::LicenseActivated { license, .. } => license.to_string(),
        Change::Code { code, .. } => code.to_string(),
        Change::LicenseMoved(done) => done.license.to_string(),
        Change::Update { rollout, .. } | Change::UpdateStalled { rollout, .. } => rollout.to_string(),
        Change::SourceBanned { source, .. } | Change::SourceUnbanned { source, .. } => source.to_string(),
        Change::PartStopped { part, .. } | Change::PartResumed { part, .. } => part.to_string(),
        Change::AutomationStopped { rule: Some(rule), .. }
        | Change::AutomationResumed { rule: Some(rule) } => format!("rule {rule}"),
        Change::AutomationStopped { .. }
        | Change::AutomationResumed { .. }
        | Change::PoliciesAdopted { .. } => {
            return None;
        }
    })
}
