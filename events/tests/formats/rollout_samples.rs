//! One sample of each event that steers a rollout.

use crate::samples::at;
use events::ids::{BootId, DeviceId, LotId, RolloutId};
use events::vocabulary::rollout::{FirstPhase, RolloutPlan, UpdateWindow};
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use events::vocabulary::*;

pub(crate) fn samples(device: DeviceId) -> Vec<Event> {
    let rollout = RolloutId::from_bytes([33; 16]);
    vec![
        UpdatePlanned {
            offer: vec![31; 300],
            rules: RolloutRules {
                phases: vec![RolloutPhase { permille: 1_000, seconds: 0 }],
                success_permille: 800,
                failure_permille: 50,
                sample_min: 20,
                per_minute_max: 1_000,
            },
            plan: RolloutPlan {
                first: Some(FirstPhase { devices: vec![device], group: Some("lab".into()), seconds: 3_600 }),
                not_before: at(7),
                windows: vec![UpdateWindow { from_minute: 120, until_minute: 300, days: 0b001_1111 }],
                utc_offset_minutes: Some(60),
            },
            by: "kim".into(),
            reason: "security".into(),
        }
        .into(),
        UpdateReported { device, rollout, attempt: 1, result: 6, words: "no space".into() }.into(),
        StagedUpdatePlanned {
            planned: UpdatePlanned {
                offer: vec![32; 300],
                rules: RolloutRules {
                    phases: vec![RolloutPhase { permille: 1_000, seconds: 0 }],
                    success_permille: 800,
                    failure_permille: 50,
                    sample_min: 20,
                    per_minute_max: 1_000,
                },
                plan: RolloutPlan::default(),
                by: "kim".into(),
                reason: "security".into(),
            },
            requires: 2,
        }
        .into(),
        LotsIncluded {
            rollout,
            lots: vec![LotId::from_bytes([3; 4])],
            by: "kim".into(),
            reason: "it has the file".into(),
        }
        .into(),
        UpdateRetried { rollout, attempt: 2, by: "kim".into(), reason: "space was made".into() }.into(),
        UpdatePushed { rollout, phase: 2, by: "kim".into(), reason: "it is fine".into() }.into(),
        LotFileSeen { device, boot: BootId::from_bytes([7; 16]), is_kept: true }.into(),
        TerminalReinstalled { device, by: "kim".into(), reason: "new disk".into() }.into(),
    ]
}
