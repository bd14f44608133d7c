//! Compares each event's description with its fields.

use crate::samples::samples;
use events::vocabulary::description::Subject;

#[test]
fn a_description_has_the_author_reason_and_device_of_its_event() {
    for event in samples() {
        let name = event.name();
        let fields = serde_json::to_value(&event).unwrap()["data"].take();
        // A staged plan wraps an ordinary one.
        let fields = fields.get("planned").unwrap_or(&fields);
        let description = event.description();
        let operator = &fields["cause"]["Operator"];
        assert_eq!(description.author, fields["by"].as_str().or(operator["name"].as_str()), "{name}");
        // The reason of a tamper report is an error code.
        let reason = fields["reason"].as_str().filter(|_| name != "TamperReported");
        assert_eq!(description.reason, reason.or(operator["reason"].as_str()), "{name}");
        if let Some(device) = fields["device"].as_str() {
            let subject = if name == "LicenseAssigned" { Subject::Recipient } else { Subject::Device };
            assert!(description.subjects.contains(&subject(device.parse().unwrap())), "{name}");
        } else if let Some(license) = fields["license"].as_str() {
            assert!(description.subjects.contains(&Subject::License(license.parse().unwrap())), "{name}");
        }
    }
}

#[test]
fn the_reason_of_every_event_with_a_subject_can_be_erased() {
    for mut event in samples().into_iter().filter(|event| !event.description().subjects.is_empty()) {
        let reason = event.description().reason.map(str::to_owned);
        assert_eq!(event.reason_mut().cloned(), reason, "{}", event.name());
    }
}
