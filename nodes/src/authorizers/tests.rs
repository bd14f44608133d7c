use super::registry::AUTHORIZERS_MAX;
use super::*;
use nodes_api::authorizer_status::*;
use platform::fake_clock::FakeClock;
use serde_json::{Value, json};
use std::sync::Arc;

fn registry() -> (Arc<FakeClock>, AuthorizerRegistry) {
    let clock = Arc::<FakeClock>::default();
    (clock.clone(), AuthorizerRegistry::new(clock))
}

fn status(instance: &str, installation: &str, host: &str, uptime_ms: u64) -> AuthorizerStatus {
    AuthorizerStatus {
        key_set: Some(1),
        ticket_key: Some(1),
        stream_keys: None,
        instance: instance.to_owned(),
        installation: installation.to_owned(),
        host: host.to_owned(),
        listen: ([127, 0, 0, 1], 7600).into(),
        version: "0.3.0".to_owned(),
        mode: "enforce".to_owned(),
        uptime_ms,
        requests: AuthorizerRequests::default(),
        stopping: false,
    }
}

fn instances(registry: &AuthorizerRegistry) -> Vec<String> {
    registry.list().into_iter().map(|view| view.instance).collect()
}

#[test]
fn a_new_process_replaces_only_its_own_predecessor() {
    for (credential, installation, host, uptime_ms, expected) in [
        ("edge", "disk", "new-container", 0, &["b"][..]),
        ("edge", "new-disk", "host", 0, &["b"]),
        ("other", "disk", "host", 0, &["b"]),
        ("edge", "other-disk", "other-host", 0, &["a", "b"]),
        ("other", "other-disk", "host", 0, &["a", "b"]),
        // A clone of the machine, which runs at the same time.
        ("edge", "disk", "host", 5_000, &["a", "b"]),
    ] {
        let (clock, registry) = registry();
        registry.record_status("edge", status("a", "disk", "host", 0));
        clock.advance(1_000);
        registry.record_status(credential, status("b", installation, host, uptime_ms));
        assert_eq!(instances(&registry), expected, "{credential} {installation} {host}");
    }
}

#[test]
fn a_silent_authorizer_keeps_its_age_at_a_restarted_node_and_is_removed_after_a_day() {
    let ((clock, first), (second_clock, second)) = (registry(), registry());
    first.record_status("edge", status("a", "disk", "host", 0));
    assert!(!first.list()[0].silent);
    clock.advance(16_000);
    second.merge(&first.export().unwrap()).unwrap();
    assert_eq!((second.list()[0].silent, second.list()[0].last_contact_seconds), (true, 16));
    second_clock.advance(86_400_000);
    second.merge(&first.export().unwrap()).unwrap();
    assert_eq!(second.export(), None);
}

#[test]
fn late_reports_do_not_bring_back_a_stopped_authorizer() {
    let (_, registry) = registry();
    registry.record_status("edge", status("a", "disk", "host", 0));
    let earlier = registry.export().unwrap();
    registry.record_status("edge", AuthorizerStatus { stopping: true, ..status("a", "disk", "host", 0) });
    registry.merge(&earlier).unwrap();
    assert_eq!(registry.list(), []);
}

#[test]
fn tables_are_exchanged_in_the_format_of_the_last_release() {
    let row = |instance: &str, report| json!({ "credential": "edge", "instance": instance, "age_millis": 0, "uptime_millis": 5, "report": report });
    let with_status = row("a", json!({ "Status": status("a", "disk", "host", 5) }));
    let without = row("b", json!({ "Usage": { "sequence": 1, "window_millis": 30_000 } }));
    let (_, registry) = registry();
    registry.merge(json!([without, with_status]).to_string().as_bytes()).unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&registry.export().unwrap()).unwrap(), json!([with_status]));
}

#[test]
fn a_credential_with_too_many_instances_displaces_only_its_own() {
    let (clock, registry) = registry();
    registry.record_status("edge", status("a", "disk", "host", 0));
    clock.advance(1_000);
    for name in (0..2 * AUTHORIZERS_MAX).map(|number| number.to_string()) {
        registry.record_status("noisy", status(&name, &name, &name, 0));
    }
    assert_eq!((registry.list().len(), instances(&registry)[0].as_str()), (AUTHORIZERS_MAX, "a"));
}

#[test]
fn each_request_is_counted_once_in_the_minute_of_its_report() {
    let (clock, registry) = registry();
    let report = |instance: &str, uptime_ms: u64, allowed: u64| {
        let requests = AuthorizerRequests { allowed, ..AuthorizerRequests::default() };
        registry.record_status(
            "edge",
            AuthorizerStatus { requests, ..status(instance, "disk", "host", uptime_ms) },
        );
    };
    let allowed = || Vec::from_iter(registry.recent_requests().iter().map(|minute| minute.allowed));
    report("a", 2_000, 5);
    report("a", 4_000, 7);
    let earlier = registry.export().unwrap();
    clock.advance(60_000);
    report("a", 64_000, 10);
    registry.merge(&earlier).unwrap();
    assert_eq!(allowed(), [7, 3]);
    clock.advance(3_600_000);
    report("a", 3_664_000, 900);
    assert_eq!(allowed(), [0; 0], "the time of those requests is unknown");
    clock.advance(2_000);
    report("b", 1_000, 4);
    assert_eq!(allowed(), [4], "a new process counts from zero");
}
