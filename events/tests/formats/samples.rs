//! One sample of each kind of event.

use events::ids::*;
use events::ids::{Epoch, Generation, Sequence};
use events::time::Timestamp;
use events::vocabulary::heartbeat::{HeartbeatBody, SpooledBody, condition};
use events::vocabulary::license::Plan;
use events::vocabulary::naming::UnitLabel;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::policy::Decision;
use events::vocabulary::provisioning::{ComponentDigest, RewrappedDevice, RewrappedLot};
use events::vocabulary::rejection::{RejectionCount, RejectionReason, TamperReason};
use events::vocabulary::shared::{ComponentKind, DirectiveId, Factor, OperationKind, Suite, Wrapped};
use events::vocabulary::signal::RefusedCode;
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use events::vocabulary::*;

fn device() -> DeviceId {
    DeviceId::from_bytes(std::array::from_fn(|i| i as u8))
}

fn source() -> SourceId {
    "shop-7".parse().unwrap()
}

fn wrapped(byte: u8) -> Wrapped {
    Wrapped { key: 3, salt: [byte; 16], sealed: vec![byte ^ 0xff; 64] }
}

pub(crate) fn at(millis: u64) -> Timestamp {
    Timestamp::from_millis(1_790_000_000_000 + millis)
}

pub fn samples() -> Vec<Event> {
    let lot = LotId::from_bytes([1, 2, 3, 4]);
    let station = StationId::from_bytes([5, 6, 7, 8]);
    let record = RecordDigest::from_bytes([9; 16]);
    let code = CodeDigest::from_bytes([10; 16]);
    let license = LicenseId::from_bytes([29; 16]);
    let flag = FlagId::from_bytes([11; 8]);
    let rollout = RolloutId::from_bytes([33; 16]);
    let obeyed = DirectiveId { generation: Generation(1), index: 55, ordinal: 2 };
    vec![
        ClusterCreated {
            cluster: ClusterId::from_bytes([12; 16]),
            generation: Generation(1),
            heartbeat_millis: 60_000,
        }
        .into(),
        Tick {}.into(),
        events::vocabulary::LevelRaised { level: 11 }.into(),
        CheckpointSigned { generation: Generation(1), size: 4711, root: [34; 32], signature: vec![35; 107] }
            .into(),
        MemberAdded {
            node: 4,
            place: MemberPlace {
                name: "node-4".into(),
                region: "eu".parse().unwrap(),
                address: "n4.example:7400".into(),
                votes: true,
            },
            by: "kim".into(),
            reason: "for node 2, whose disk is gone".into(),
        }
        .into(),
        MemberRemoved { node: 2, by: "kim".into(), reason: "its disk is gone".into() }.into(),
        LotCreated {
            lot,
            sku: "box-4k".into(),
            required: vec![ComponentKind::SocSerial],
            optional: vec![ComponentKind::EmmcCid, ComponentKind::MacAddress],
            threshold: 1,
            tamper_key: wrapped(13),
        }
        .into(),
        StationCertified {
            station,
            lot,
            public_key: vec![4; 97],
            quota: 1000,
            until: at(1),
            certificate: vec![14; 120],
        }
        .into(),
        StationRevoked { station, reason: "stolen".into() }.into(),
        DeviceProvisioned {
            device: device(),
            lot,
            station,
            unit: 17,
            public_key: vec![4; 97],
            pre_shared_key: wrapped(15),
            nats_key: [16; 32],
            components: vec![ComponentDigest { kind: ComponentKind::SocSerial, digest: [17; 8] }],
            record,
            burned_at: at(2),
        }
        .into(),
        SecretsRewrapped {
            devices: vec![RewrappedDevice { device: device(), pre_shared_key: wrapped(36) }],
            lots: vec![RewrappedLot { lot, tamper_key: wrapped(37) }],
        }
        .into(),
        UnitsLabelled {
            labels: vec![UnitLabel { device: device(), label: "SN 0017-A".into() }],
            by: "kim".into(),
        }
        .into(),
        CodesIssued {
            batch: CodeBatchId::from_bytes([18; 8]),
            plan: Plan {
                name: "gold".into(),
                entitlements: vec!["4k".into(), "sports".into()],
                term_seconds: 31_536_000,
                lease_seconds: 259_200,
            },
            reseller: "north".into(),
            codes: vec![code, CodeDigest::from_bytes([19; 16])],
        }
        .into(),
        CodeVoided { code, reason: "refunded".into() }.into(),
        LicenseTransferred {
            license,
            from: device(),
            to: DeviceId::from_bytes([30; 16]),
            by: "kim".into(),
            reason: "broken board".into(),
        }
        .into(),
        LicenseRenewed { license, expires: at(6), by: "kim".into(), reason: "paid".into() }.into(),
        LicenseSuspended { license, by: "kim".into(), reason: "chargeback".into() }.into(),
        LicenseResumed { license, by: "kim".into(), reason: "settled".into() }.into(),
        LicenseReissued { license, code, by: "kim".into(), reason: "lost its state".into() }.into(),
        ReferenceSet { codes: vec![code], reference: "order 4711".into(), by: "kim".into() }.into(),
        events::vocabulary::LicenseCancelled {
            license,
            ends: at(5),
            by: "kim".into(),
            reason: "moves abroad".into(),
        }
        .into(),
        events::vocabulary::SaleVoided { codes: vec![code], by: "kim".into(), reason: "refunded".into() }
            .into(),
        events::vocabulary::CodeReplaced {
            code,
            new: CodeDigest::from_bytes([19; 16]),
            by: "kim".into(),
            reason: "lost".into(),
        }
        .into(),
        DeviceActivated {
            device: device(),
            code: Some(code),
            transcript: vec![20; 300],
            signature: vec![21; 96],
            mismatched: vec![ComponentKind::MacAddress],
            ticket_generation: Generation(1),
            ticket_applied: 41,
            boot: BootId::from_bytes([22; 16]),
            boot_count: 3,
            firmware: 10_200,
            suite: Suite::Aes256Gcm,
            epoch: Epoch(1),
            epoch_claimed: Epoch(0),
            server_nonce: [23; 32],
            resumption: wrapped(24),
            source: source(),
        }
        .into(),
        LicenseTokenRecalled { license, device: device(), by: "kim".into(), reason: "exchange".into() }
            .into(),
        SessionResumed {
            device: device(),
            from_epoch: Epoch(1),
            epoch: Epoch(2),
            client_nonce: [25; 16],
            server_nonce: [26; 32],
            ticket_generation: Generation(1),
            ticket_applied: 42,
            boot: BootId::from_bytes([27; 16]),
            boot_count: 4,
            firmware: 10_200,
            suite: Suite::ChaCha20Poly1305,
            resumption: wrapped(28),
            source: source(),
        }
        .into(),
        AbilitiesSeen {
            device: device(),
            boot: BootId::from_bytes([41; 16]),
            abilities: challenge::abilities::ANSWERS_CHALLENGES,
            signed_ticket: true,
        }
        .into(),
        ChallengeOrdered {
            device: device(),
            factors: vec![Factor::Otp, Factor::Signature],
            expires: at(9),
            by: "kim".into(),
            reason: "seen in two towns".into(),
        }
        .into(),
        HeartbeatObserved {
            device: device(),
            epoch: Epoch(2),
            sequence: Sequence(1),
            seen: 43,
            acked: Sequence(0),
            digest: 0xdead_beef,
            source: source(),
            body: HeartbeatBody {
                number: 1,
                uptime_seconds: 12,
                firmware: 10_200,
                condition: condition::CLOCK_ROLLBACK,
                obeyed,
            },
        }
        .into(),
        SpoolDrained {
            heartbeat: HeartbeatObserved {
                device: device(),
                epoch: Epoch(2),
                sequence: Sequence(1),
                seen: 43,
                acked: Sequence(0),
                digest: 0xdead_beef,
                source: source(),
                body: HeartbeatBody {
                    number: 1,
                    uptime_seconds: 12,
                    firmware: 10_200,
                    condition: condition::SPOOL_DROPPED,
                    obeyed,
                },
            },
            spooled: vec![SpooledBody {
                boot_count: 3,
                number: 77,
                uptime_seconds: 4_620,
                firmware: 10_100,
                made: at(7),
                condition: condition::CLOCK_ROLLBACK,
            }],
        }
        .into(),
        RejectionSummary {
            node: 2,
            from: at(3),
            until: at(4),
            entries: vec![RejectionCount {
                source: source(),
                reason: RejectionReason::CodeRefused,
                device: Some(device()),
                count: 6,
            }],
            overflow: 9,
        }
        .into(),
        TamperReported {
            lot,
            record,
            reason: TamperReason::RequiredHardware,
            mismatched: 2,
            source: source(),
        }
        .into(),
        CodesRefused {
            node: 2,
            entries: vec![RefusedCode { code, device: device(), source: source(), count: 3 }],
            overflow: 1,
        }
        .into(),
        ConnectionSeen { device: device(), source: source(), network: [38; 8] }.into(),
        FlagCleared { flag, by: "kim".into(), reason: "proof of purchase".into() }.into(),
        FlagConfirmed { flag, by: "kim".into(), reason: "copies on a market".into() }.into(),
        ConfirmationWithdrawn { flag, by: "kim".into(), reason: "another flag was meant".into() }.into(),
        ScenariosAdopted {
            text: "[scenario.a]\n".into(),
            by: "kim".into(),
            reason: "tried on last year".into(),
        }
        .into(),
        SubjectAllowed {
            subject: "source shop-7".into(),
            until: at(8),
            by: "kim".into(),
            reason: "our test bench".into(),
        }
        .into(),
        AllowanceEnded {
            subject: "source shop-7".into(),
            by: "kim".into(),
            reason: "the bench is gone".into(),
        }
        .into(),
        PoliciesAdopted {
            text: "[policy.clone]".into(),
            by: "kim".into(),
            reason: "tried on last year".into(),
        }
        .into(),
        CaseDecided {
            case: 7,
            decision: Decision::Reversed,
            by: "kim".into(),
            reason: "proof of purchase".into(),
        }
        .into(),
        StepApproved {
            case: 7,
            approver: "kim".into(),
            by: "operator kim".into(),
            reason: "seen in two towns".into(),
        }
        .into(),
        StepRejected { case: 7, by: "operator kim".into(), reason: "a spare board".into() }.into(),
        HeldStepAllowed {
            flag: FlagId::from_bytes([8; FlagId::BYTES]),
            policy: Some("clone".into()),
            by: "kim".into(),
            reason: "the copies are sold in one market".into(),
        }
        .into(),
        HeldStepDropped { flag, by: "kim".into(), reason: "a demonstration of two boards".into() }.into(),
        OperationOrdered {
            kind: OperationKind::Restrict,
            device: device(),
            cause: Cause::Operator { name: "kim".into(), reason: "stolen truck".into() },
            expires: at(5),
        }
        .into(),
        OperationSettled { device: device(), ordered: 55, settlement: Settlement::Obeyed }.into(),
        BreakerReset { by: "kim".into(), reason: "one bad batch".into() }.into(),
        BreakerTripped { by: "kim".into(), reason: "half of a region is flagged".into() }.into(),
        SourceBanned {
            source: source(),
            until: at(9),
            cause: Cause::Operator { name: "kim".into(), reason: "guesses codes".into() },
        }
        .into(),
        SourceUnbanned { source: source(), by: "kim".into(), reason: "a new owner".into() }.into(),
        UpdateCreated {
            offer: vec![31; 300],
            rules: RolloutRules {
                phases: vec![
                    RolloutPhase { permille: 10, seconds: 3_600 },
                    RolloutPhase { permille: 1_000, seconds: 0 },
                ],
                success_permille: 800,
                failure_permille: 50,
                sample_min: 20,
                per_minute_max: 1_000,
            },
            by: "kim".into(),
            reason: "security".into(),
        }
        .into(),
        UpdatePaused { rollout, by: "kim".into(), reason: "look".into() }.into(),
        UpdateResumed { rollout, by: "kim".into(), reason: "fine".into() }.into(),
        UpdateAborted { rollout, by: "kim".into(), reason: "not fine".into() }.into(),
        WriteAttributed { name: "kim".into(), role: "support".into(), is_person: true }.into(),
        LoginRevoked { name: "lee".into(), by: "kim".into(), reason: "a lost laptop".into() }.into(),
        LoginRestored { name: "lee".into(), by: "kim".into(), reason: "a new password".into() }.into(),
        WriteGuarded {
            guarded: 1,
            author: "kim".into(),
            is_person: true,
            right: "operate".into(),
            what: "ban eu.shop-7 without end".into(),
            hit_by_rules: 0,
            alone_max: Some(50),
            by: "kim (operator)".into(),
            reason: "a flood".into(),
        }
        .into(),
        LargeChangeConfirmed {
            large_change: 4_711,
            guarded: 1,
            confirmer: "ali".into(),
            is_person: true,
            by: "ali (operator)".into(),
            reason: "seen".into(),
        }
        .into(),
        LargeChangeRejected { large_change: 4_711, by: "ali".into(), reason: "too many".into() }.into(),
        LargeChangeUndone {
            large_change: 4_711,
            is_complete: true,
            by: "ali".into(),
            reason: "wrong".into(),
        }
        .into(),
        RequestKeyed { key: [31; 16], content: [32; 16] }.into(),
        WriteKeyed { caller: [36; 8], key: [37; 16], content: [38; 16], bytes: [39; 16] }.into(),
        WriteConditioned { subject: WriteSubject::License(license), unchanged_since: 4_711 }.into(),
        DeviceGroupChanged {
            group: "lab".into(),
            joined: vec![device()],
            left: vec![],
            by: "kim".into(),
            reason: "new boards".into(),
        }
        .into(),
        events::vocabulary::UsageReported {
            window_seconds: 30,
            entries: vec![events::vocabulary::authorizer::UsageEntry {
                device: device(),
                kind: events::vocabulary::authorizer::UsageKind::RateLimited,
                amount: 5_400,
                lease: 3,
                address: events::ids::AddressDigest::from_bytes([9; 8]),
                elsewhere: true,
            }],
            overflow: 2,
        }
        .into(),
        events::vocabulary::ServiceAddressesSeen {
            entries: vec![events::vocabulary::authorizer::AddressSeen {
                device: device(),
                lease: 3,
                address: events::ids::AddressDigest::from_bytes([9; 8]),
            }],
        }
        .into(),
        events::vocabulary::AuthorizerKeysRotated {
            revoke_previous: true,
            by: "kim".into(),
            reason: "a host was stolen".into(),
        }
        .into(),
        events::vocabulary::ActivationLost { device: events::ids::DeviceId::from_bytes([7; 16]) }.into(),
        events::vocabulary::WriteListed { list: "7f3a".into() }.into(),
        events::vocabulary::AccountNamed { account: "9c1e".into(), name: "kim".into() }.into(),
    ]
    .into_iter()
    .chain(subscriptions())
    .chain(crate::billing_samples::samples())
    .chain(crate::samples_of_other_modules(device()))
    .collect()
}

fn subscriptions() -> Vec<Event> {
    let (license, code) = (LicenseId::from_bytes([5; 16]), CodeDigest::from_bytes([6; 16]));
    let (by, reason, time) =
        (|| "kim".to_owned(), || "a call".to_owned(), Timestamp::from_millis(1_800_000_000_000));
    let (name, entitlements) = ("sports".to_owned(), vec!["hd".to_owned()]);
    let plan =
        Plan { name: "month".into(), entitlements: vec![], term_seconds: 2_592_000, lease_seconds: 3_600 };
    let codes = CodesIssued {
        batch: CodeBatchId::from_bytes([4; 8]),
        plan,
        reseller: "north".into(),
        codes: vec![code],
    };
    vec![
        PlanChanged { license, name, entitlements, starts: time, by: by(), reason: reason() }.into(),
        events::vocabulary::OwnPlanTopUpsIssued { codes: codes.clone() }.into(),
        TopUpCodesIssued { codes, same_plan: true }.into(),
        LicenseToppedUp { license, code, by: by(), reason: reason() }.into(),
        LicensePaused { license, until: time, by: by(), reason: reason() }.into(),
        LicenseConvertedToCode { license, code, by: by(), reason: reason() }.into(),
        LicenseChangeUndone { license, change: 77, by: by(), reason: reason() }.into(),
        CodeRestored { code, by: by(), reason: reason() }.into(),
        DeviceMarkedStolen { device: device(), by: by(), reason: reason() }.into(),
        StolenMarkLifted { device: device(), by: by(), reason: reason() }.into(),
        HardwareKeyProvisioned { device: device(), key: key() }.into(),
        HardwareKeyProven { device: device(), boot: BootId::from_bytes([3; 16]), key: key() }.into(),
        HardwareKeyRefused { device: device(), cause: hardware_key::KeyFailure::OtherKey }.into(),
        HardwareKeyBound { device: device(), key: Some(key()), by: by(), reason: reason() }.into(),
        HardwareKeyUnbound { device: device(), by: by(), reason: reason() }.into(),
        HardwareKeyReplaced { device: device(), key: key(), by: by(), reason: reason() }.into(),
        events::vocabulary::ClockJumpDoubted { since: Timestamp::from_millis(5), by_millis: 6 }.into(),
        HeartbeatIntervalSet { heartbeat_millis: 300_000, by: by(), reason: reason() }.into(),
        BindingChangeUndone { device: device(), change: 812, by: by(), reason: reason() }.into(),
    ]
}

fn key() -> events::identity::hardware_key::HardwareKey {
    events::identity::hardware_key::SoftwareKey::from_seed(b"golden").public()
}
