//! Test vectors for terminal behavior: `events/vectors/behaviour.json`. Each case starts from a state on flash. Its
//! steps are the messages that the terminal receives, and those that it sends, each with the state on flash at that
//! moment.
//!
//! The vectors are for testing agents written in other languages. `MUSTER_WRITE_VECTORS=1 cargo nextest run -p
//! muster-agent behaviour_vectors` writes the file if it is missing. It never changes an existing file, because
//! different behavior requires a new protocol version.

#![cfg(test)]

mod script;

use super::saved::{SavedSession, SavedState};
use events::ids::{DeviceId, Epoch, Generation};
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{DirectiveId, Factor, Factors, Legitimacy, OperationKind, Suite};
use protocol::envelope::{Directive, HeartbeatStatus, SuiteSet};
use script::{Script, World};
use serde_json::{Value, json};
use std::path::Path;

const OFFERED: [Suite; 1] = [Suite::Aes256Gcm];

/// The session of an epoch that was already on flash when the test case began.
fn session(epoch: Epoch) -> SavedSession {
    let resumption = vec![epoch.0 as u8; 48].into();
    SavedSession { epoch, suite: Suite::Aes256Gcm, generation: Generation(1), resumption }
}

/// A terminal that was activated and switched off.
fn state(device: DeviceId, current: Epoch, next: Option<Epoch>) -> SavedState {
    SavedState {
        boot_count: 7,
        epoch_highest: next.unwrap_or(current),
        current: Some(session(current)),
        next: next.map(session),
        legitimacy: Legitimacy::Legitimate,
        ..SavedState::fresh(device)
    }
}

fn directive(index: u64, kind: OperationKind) -> Directive {
    Directive {
        id: DirectiveId { generation: Generation(1), index, ordinal: 0 },
        kind,
        expires: Timestamp::ZERO,
    }
}

fn cases(world: &World) -> Vec<Value> {
    let device = world.device();
    let begin = |says: &str, parts: &str, saved: SavedState| Script::begin(world, says, parts, saved);
    let committed = HeartbeatStatus::Committed;
    vec![
        {
            let mut script = begin(
                "A granted epoch is on flash before its first heartbeat, and takes the older one's place with its first verdict.",
                "5.1, 5.4, rule 5",
                state(device, Epoch(4), None),
            );
            script.resume_from(Epoch(4)).hears_grant(Epoch(5));
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Legitimate, None);
            script.beats(Epoch(5));
            script.end()
        },
        {
            let mut script = begin(
                "While nothing was said under the newest epoch its parent is resumed from; if that is refused, the newest.",
                "5.4, rule 4",
                state(device, Epoch(4), Some(Epoch(5))),
            );
            script.resume_from(Epoch(4)).hears_sealed_refusal(RejectionReason::EpochStale);
            script.resume_from(Epoch(5)).hears_grant(Epoch(6));
            script.beats(Epoch(6));
            script.end()
        },
        {
            let mut script = begin(
                "Once something was said under the newest epoch, its parent is never resumed from.",
                "5.4, rule 4",
                SavedState { next_spoken: true, ..state(device, Epoch(4), Some(Epoch(5))) },
            );
            script.resume_from(Epoch(5)).hears_sealed_refusal(RejectionReason::EpochStale);
            script.resume_from(Epoch(5)).hears_grant(Epoch(6));
            script.beats(Epoch(6));
            script.end()
        },
        {
            let mut script = begin(
                "Only a verdict on these very bytes counts; without one they are sent again as they are.",
                "4.7, 5.5, 5.7, rules 2 and 11",
                state(device, Epoch(4), None),
            );
            script.resume_from(Epoch(4)).hears_grant(Epoch(5));
            script.beats(Epoch(5)).hears_verdict_on_another_heartbeat();
            script.sends_again().hears_unsealed_refusal(RejectionReason::Unavailable);
            script.sends_again().hears_verdict(committed, Legitimacy::Legitimate, None);
            script.beats(Epoch(5));
            script.end()
        },
        {
            let mut script = begin(
                "A directive is obeyed if it is newer than all before, on flash first and reported then; others change nothing.",
                "5.6, rule 12",
                state(device, Epoch(4), None),
            );
            script.resume_from(Epoch(4)).hears_grant(Epoch(5));
            let restrict = directive(2_000, OperationKind::Restrict);
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Restricted, Some(restrict));
            let older = directive(1_999, OperationKind::Notify);
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Restricted, Some(older));
            let expired = Directive {
                expires: Timestamp::from_millis(1),
                ..directive(2_001, OperationKind::Reinstate)
            };
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Restricted, Some(expired));
            script.beats(Epoch(5)).hears_later_directive(directive(2_002, OperationKind::Notify), 200);
            let reinstate = directive(2_003, OperationKind::Reinstate);
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Legitimate, Some(reinstate));
            script.beats(Epoch(5));
            script.end()
        },
        {
            let mut script = begin(
                "Sealed legitimacy is the authority: it restricts and reinstates without a directive.",
                "5.6, 5.8",
                state(device, Epoch(4), None),
            );
            script.resume_from(Epoch(4)).hears_grant(Epoch(5));
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Revoked, None);
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Suspect, None);
            script.beats(Epoch(5));
            script.end()
        },
        {
            let mut script = begin(
                "A re-key that is demanded is sealed without a code, is on flash before it leaves, and counts as obeyed with its answer.",
                "5.3, 5.6, rules 6 and 18",
                state(device, Epoch(4), None),
            );
            script.resume_from(Epoch(4)).hears_grant(Epoch(5));
            let rekey = directive(2_000, OperationKind::Rekey);
            script.beats(Epoch(5)).hears_verdict(committed, Legitimacy::Legitimate, Some(rekey));
            script.rekeys().hears_grant(Epoch(6));
            script.beats(Epoch(6));
            script.end()
        },
        {
            let mut script = begin(
                "`epoch-stale` leads to a resume from the epoch that was spoken under.",
                "5.5",
                state(device, Epoch(4), None),
            );
            script.resume_from(Epoch(4)).hears_grant(Epoch(5));
            script.beats(Epoch(5)).hears_verdict(HeartbeatStatus::EpochStale, Legitimacy::Legitimate, None);
            script.resume_from(Epoch(5)).hears_grant(Epoch(6));
            script.beats(Epoch(6));
            script.end()
        },
        {
            let mut script = Script::begin_offering(
                offered().with_abilities(ANSWERS_CHALLENGES),
                world,
                "A terminal that is asked for a signature re-keys at once, and its seal names the ticket that it was given for it.",
                "3.2, 4.2, 5.13",
                state(device, Epoch(4), None),
            );
            script.resume_from(Epoch(4)).hears_grant(Epoch(5));
            script.beats(Epoch(5)).hears_question(Factors::from_iter([Factor::Otp, Factor::Signature]));
            script.rekeys().hears_grant(Epoch(6));
            script.beats(Epoch(6)).hears_verdict(committed, Legitimacy::Legitimate, None);
            script.beats(Epoch(6));
            script.end()
        },
    ]
}

fn computed() -> Value {
    let world = World::new();
    json!({ "terminal": world.terminal(), "cluster": world.cluster(), "cases": cases(&world) })
}

#[test]
fn the_agent_matches_the_behavior_vectors() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../events/vectors/behaviour.json");
    if !path.exists() && std::env::var_os("MUSTER_WRITE_VECTORS").is_some() {
        std::fs::write(&path, serde_json::to_string_pretty(&computed()).unwrap() + "\n").unwrap();
    }
    let kept: Value = serde_json::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
    let computed = computed();
    for (kept, computed) in
        kept["cases"].as_array().unwrap().iter().zip(computed["cases"].as_array().unwrap())
    {
        assert_eq!(kept, computed);
    }
    assert_eq!(kept, computed);
}

/// The cipher suites that the terminals in these cases offer. An agent does not have to support both.
fn offered() -> SuiteSet {
    SuiteSet::of(&OFFERED)
}
