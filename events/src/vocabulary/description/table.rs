//! The description of every event.

use super::GuardClass::{Auxiliary, Grants, Removes, Unguarded};
use super::Subject::{Case, Code, Device, Flag, License, OtpRecord, Recipient, Source};
use super::{Audit, Description, Guarded, describe};
use crate::case_number::CaseNumber;
use crate::vocabulary::{CodesIssued, Event, OwnPlanTopUpsIssued, TopUpCodesIssued};

impl Event {
    /// What this event concerns, who caused it, and how it is guarded and audited.
    #[must_use]
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn description(&self) -> Description<'_> {
        match self {
            // Cluster
            Event::ClusterCreated(_) => describe("create the cluster", [], Unguarded).audit(Audit::Kind),
            Event::Tick(_) => describe("advance the log time", [], Unguarded).audit(Audit::Kind),
            Event::CheckpointSigned(_) => describe("sign a checkpoint", [], Unguarded).audit(Audit::Kind),
            Event::LevelRaised(_) => describe("raise the feature level", [], Unguarded).audit(Audit::Kind),
            Event::ChangesRepeated(_) => unaudited("repeat changes after a restore"),
            Event::LostImportsAllowed(_) => unaudited("allow lost imports"),
            Event::MemberAdded(event) => describe("add a member", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(format!("node {}", event.node)),
            Event::MemberRemoved(event) => describe("remove a member", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(format!("node {}", event.node)),
            Event::HeartbeatIntervalSet(event) => describe("set the heartbeat interval", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(format!("{} ms", event.heartbeat_millis)),
            Event::RetentionChanged(event) => super::retention::change(event),
            Event::DeviceRetired(event) => super::retention::retirement(event),
            Event::CustomerErased(event) => super::retention::erasure(event),
            Event::SegmentBoundary(_) => describe("start a log segment", [], Unguarded).audit(Audit::Kind),
            Event::ClockJumpDoubted(_) => describe("distrust the clock", [], Unguarded).audit(Audit::Kind),
            Event::HorizonAdvanced(_) => describe("expire old history", [], Unguarded).audit(Audit::Kind),
            Event::KeyringChanged(_) => describe("change the keyring", [], Unguarded).audit(Audit::Kind),
            Event::TrustBundlePublished(event) => describe("publish a trust bundle", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(format!("version {}", event.bundle_version)),
            Event::AuthorizerKeysRotated(event) => {
                describe("rotate the authorizers' keys", [], Unguarded).by(&event.by, &event.reason)
            }
            Event::ApiTokenCreated(event) => super::tokens::creation(event, None),
            Event::ResellerTokenCreated(event) => {
                super::tokens::creation(&event.token, Some(&event.reseller))
            }
            Event::ApiTokenRevoked(event) => super::tokens::revocation(event),
            Event::QuotaChanged(event) => super::tokens::quota(event),
            Event::LoginRevoked(event) => {
                describe("revoke a login", [], Unguarded).by(&event.by, &event.reason).about(&event.name)
            }
            Event::LoginRestored(event) => {
                describe("restore a login", [], Unguarded).by(&event.by, &event.reason).about(&event.name)
            }

            // Factory
            Event::LotCreated(event) => describe("create a lot", [], Unguarded).about(event.lot),
            Event::StationCertified(event) => {
                describe("certify a station", [], Unguarded).about(event.station)
            }
            Event::StationRevoked(event) => {
                describe("revoke a station", [], Removes(Guarded::StationRevoked(event)))
                    .reason(&event.reason)
                    .about(event.station)
            }
            Event::DeviceProvisioned(event) => {
                describe("import a device", [Device(event.device)], Unguarded).about(event.lot)
            }
            Event::SecretsRewrapped(event) => describe(
                "encrypt secrets with a new key",
                event.devices.iter().map(|entry| Device(entry.device)),
                Unguarded,
            )
            .audit(Audit::Kind),
            Event::UnitsLabelled(event) => {
                describe("label devices", event.labels.iter().map(|unit| Device(unit.device)), Unguarded)
                    .author(&event.by)
                    .audit(Audit::Devices)
            }

            // Codes. An unused or void code belongs to no license or device.
            Event::CodesIssued(event) => describe("issue codes", [], Unguarded).about(batch_size(event)),
            Event::TopUpCodesIssued(TopUpCodesIssued { codes, .. })
            | Event::OwnPlanTopUpsIssued(OwnPlanTopUpsIssued { codes }) => {
                describe("issue top-up codes", [], Unguarded).about(batch_size(codes))
            }
            Event::CodeVoided(event) => {
                describe("void a code", [], Removes(Guarded::CodeVoided(event))).reason(&event.reason)
            }
            Event::CodeReplaced(event) => {
                describe("replace a code", [], Removes(Guarded::CodeReplaced(event)))
                    .by(&event.by, &event.reason)
            }
            Event::CodeRestored(event) => {
                describe("make a void code valid again", [], Unguarded).by(&event.by, &event.reason)
            }
            Event::SaleVoided(event) => describe(
                "void a code or end its license",
                event.codes.iter().map(Code),
                Removes(Guarded::SaleVoided(event)),
            )
            .by(&event.by, &event.reason),
            Event::ReferenceSet(event) => {
                describe("set the reference of codes", event.codes.iter().map(Code), Unguarded)
                    .author(&event.by)
                    .audit(Audit::Devices)
            }

            // Licenses
            Event::LicenseTransferred(event) => describe(
                "transfer a license",
                [License(event.license), Device(event.from), Device(event.to)],
                Removes(Guarded::LicenseTransferred(event)),
            )
            .by(&event.by, &event.reason)
            .about(event.license),
            Event::LicenseRenewed(event) => {
                describe("renew a license", [License(event.license)], Grants(Guarded::LicenseRenewed(event)))
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::LicenseSuspended(event) => describe(
                "suspend a license",
                [License(event.license)],
                Removes(Guarded::LicenseSuspended(event)),
            )
            .by(&event.by, &event.reason)
            .about(event.license),
            Event::LicenseResumed(event) => {
                describe("resume a license", [License(event.license)], Grants(Guarded::LicenseResumed(event)))
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::LicenseReissued(event) => {
                describe("reissue a license", [License(event.license)], Unguarded)
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::LicenseCancelled(event) => describe(
                "cancel a license",
                [License(event.license)],
                Removes(Guarded::LicenseCancelled(event)),
            )
            .by(&event.by, &event.reason)
            .about(event.license),
            Event::LicenseToppedUp(event) => {
                describe("top up a license", [License(event.license)], Unguarded)
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::LicensePaused(event) => {
                describe("pause a license", [License(event.license)], Removes(Guarded::LicensePaused(event)))
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::PlanChanged(event) => {
                describe("change a plan", [License(event.license)], Removes(Guarded::PlanChanged(event)))
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::LicenseConvertedToCode(event) => describe(
                "end a license now, and keep its remaining time as a code",
                [License(event.license)],
                Removes(Guarded::LicenseConvertedToCode(event)),
            )
            .by(&event.by, &event.reason)
            .about(event.license),
            Event::LicenseChangeUndone(event) => describe(
                "undo a change of a license",
                [License(event.license)],
                Removes(Guarded::LicenseChangeUndone(event)),
            )
            .by(&event.by, &event.reason)
            .about(event.license),
            Event::LicenseCreated(event) => describe(
                "create a license",
                [License(event.license)].into_iter().chain(event.device.map(Device)),
                Grants(Guarded::LicenseCreated(event)),
            )
            .by(&event.by, &event.reason)
            .about(event.license),
            Event::LedgerChanged(event) => event.description(),
            Event::LicenseAssigned(event) => describe(
                if event.device.is_some() { "assign a license" } else { "detach a license" },
                [License(event.license)].into_iter().chain(event.device.map(Recipient)),
                Removes(Guarded::LicenseAssigned(event)),
            )
            .by(&event.by, &event.reason)
            .about(event.license),
            Event::LicenseCodeIssued(event) => {
                describe("issue a code for a license", [License(event.license)], Unguarded)
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::CustomerSet(event) => {
                describe("set the customer of a license", [License(event.license)], Unguarded)
                    .author(&event.by)
                    .about(event.license)
            }
            Event::PlanDefined(event) => describe("define a plan", [], Removes(Guarded::PlanDefined(event)))
                .by(&event.by, &event.reason)
                .about(&event.name),
            Event::GracePeriodSet(event) => {
                describe("set a grace period", [], Removes(Guarded::GracePeriodSet(event)))
                    .by(&event.by, &event.reason)
                    .about(&event.name)
            }
            Event::PlanSelected(event) => {
                describe("change a plan", [License(event.license)], Removes(Guarded::PlanSelected(event)))
                    .by(&event.by, &event.reason)
                    .about(event.license)
            }
            Event::OwnerConfirmed(event) => {
                describe("confirm the owner of a device", [Device(event.device)], Unguarded)
                    .by(&event.by, &event.reason)
            }
            Event::LicenseTokenRecalled(event) => {
                describe("recall a license token", [Device(event.device)], Auxiliary)
                    .by(&event.by, &event.reason)
                    .audit(Audit::Devices)
            }

            // Terminals and authorizers
            Event::DeviceActivated(event) => {
                describe("activate a device", [Device(event.device)], Unguarded).audit(Audit::Kind)
            }
            Event::StorageFailed(event) => {
                describe("record a storage failure", [Device(event.device)], Unguarded).audit(Audit::Kind)
            }
            Event::ActivationLost(event) => {
                describe("record a lost activation", [Device(event.device)], Unguarded).audit(Audit::Kind)
            }
            Event::SessionResumed(event) => {
                describe("resume a session", [Device(event.device)], Unguarded).audit(Audit::Kind)
            }
            Event::AbilitiesSeen(event) => {
                describe("record an agent's capabilities", [Device(event.device)], Auxiliary)
                    .audit(Audit::Kind)
            }
            Event::BundleVersionSeen(event) => {
                describe("record a trust bundle version", [Device(event.device)], Auxiliary)
                    .audit(Audit::Kind)
            }
            Event::LotFileSeen(event) => {
                describe("record a kept lot file", [Device(event.device)], Auxiliary).audit(Audit::Kind)
            }
            Event::ConnectionSeen(event) => {
                describe("record a connection", [Device(event.device)], Auxiliary).audit(Audit::Kind)
            }
            Event::NetworksDescribed(_) => unaudited("describe networks"),
            Event::CustomerKeySet(_) => describe("set the customer key", [], Unguarded).audit(Audit::Kind),
            Event::HeartbeatObserved(event) => {
                describe("record a heartbeat", [Device(event.device)], Unguarded).audit(Audit::Kind)
            }
            Event::SpoolDrained(event) => {
                describe("record spooled heartbeats", [Device(event.heartbeat.device)], Unguarded)
                    .audit(Audit::Kind)
            }
            Event::RejectionSummary(event) => describe(
                "count rejected messages",
                event.entries.iter().filter_map(|entry| entry.device).map(Device),
                Unguarded,
            )
            .audit(Audit::Kind),
            Event::TamperReported(event) => {
                describe("record a tamper report", [OtpRecord(&event.record)], Unguarded).audit(Audit::Kind)
            }
            Event::CodesRefused(event) => describe(
                "count refused codes",
                event.entries.iter().map(|entry| Device(entry.device)),
                Unguarded,
            )
            .audit(Audit::Kind),
            Event::ConnectionsLeaked(event) => {
                let devices = event.entries.iter().map(|entry| Device(entry.device));
                describe("count leaked connections", devices, Unguarded).audit(Audit::Omitted)
            }
            Event::UsageReported(event) => describe(
                "record a usage report",
                event.entries.iter().map(|entry| Device(entry.device)),
                Unguarded,
            )
            .audit(Audit::Omitted),
            Event::ServiceAddressesSeen(event) => describe(
                "record service addresses",
                event.entries.iter().map(|entry| Device(entry.device)),
                Unguarded,
            )
            .audit(Audit::Omitted),

            // Hardware keys
            Event::HardwareKeyProvisioned(event) => {
                describe("import a hardware key", [Device(event.device)], Unguarded).audit(Audit::Kind)
            }
            Event::HardwareKeyProven(event) => {
                describe("record the proof of a hardware key", [Device(event.device)], Unguarded)
                    .audit(Audit::Kind)
            }
            Event::HardwareKeyRefused(event) => {
                describe("record a failed proof of a hardware key", [Device(event.device)], Unguarded)
                    .audit(Audit::Kind)
            }
            Event::HardwareKeyBound(event) => describe(
                "bind a device to its hardware key",
                [Device(event.device)],
                Removes(Guarded::HardwareKeyBound(event)),
            )
            .by(&event.by, &event.reason),
            Event::HardwareKeyReplaced(event) => describe(
                "replace a device's hardware key",
                [Device(event.device)],
                Removes(Guarded::HardwareKeyReplaced(event)),
            )
            .by(&event.by, &event.reason),
            Event::HardwareKeyUnbound(event) => describe(
                "unbind a device from its hardware key",
                [Device(event.device)],
                Removes(Guarded::HardwareKeyUnbound(event)),
            )
            .by(&event.by, &event.reason),
            Event::BindingChangeUndone(event) => describe(
                "undo the binding or unbinding of a device",
                [Device(event.device)],
                Removes(Guarded::BindingChangeUndone(event)),
            )
            .by(&event.by, &event.reason),

            // Detection
            Event::FlagCleared(event) => describe("clear a flag", [Flag(event.flag)], Unguarded)
                .by(&event.by, &event.reason)
                .about(event.flag),
            Event::FlagConfirmed(event) => describe("confirm a flag", [Flag(event.flag)], Unguarded)
                .by(&event.by, &event.reason)
                .about(event.flag),
            Event::ConfirmationWithdrawn(event) => {
                describe("withdraw the confirmation of a flag", [Flag(event.flag)], Unguarded)
                    .by(&event.by, &event.reason)
                    .about(event.flag)
            }
            Event::ScenariosAdopted(event) => {
                describe("adopt detection rules", [], Removes(Guarded::ScenariosAdopted(event)))
                    .by(&event.by, &event.reason)
            }
            Event::SubjectAllowed(event) => describe("exempt a subject from detection rules", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(&event.subject),
            Event::AllowanceEnded(event) => describe("end an exemption from detection rules", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(&event.subject),

            // Responses
            Event::PoliciesAdopted(event) => {
                describe("adopt policies", [], Removes(Guarded::PoliciesAdopted(event)))
                    .by(&event.by, &event.reason)
            }
            Event::CaseDecided(event) => describe("decide a case", [Case(event.case)], Unguarded)
                .by(&event.by, &event.reason)
                .about(format!("{} {}", CaseNumber::of(event.case), event.decision)),
            Event::StepApproved(event) => describe(
                "approve an automated step",
                [Case(event.case)],
                Removes(Guarded::StepApproved(event)),
            )
            .by(&event.by, &event.reason)
            .about(CaseNumber::of(event.case)),
            Event::StepRejected(event) => describe("reject an automated step", [Case(event.case)], Unguarded)
                .by(&event.by, &event.reason)
                .about(CaseNumber::of(event.case)),
            Event::HeldStepAllowed(event) => {
                describe("release a held step", [Flag(event.flag)], Removes(Guarded::HeldStepAllowed(event)))
                    .by(&event.by, &event.reason)
                    .about(event.flag)
            }
            Event::HeldStepDropped(event) => describe("drop a held step", [Flag(event.flag)], Unguarded)
                .by(&event.by, &event.reason)
                .about(event.flag),
            Event::BreakerReset(event) => {
                describe("reset the circuit breaker", [], Removes(Guarded::BreakerReset(event)))
                    .by(&event.by, &event.reason)
            }
            Event::BreakerTripped(event) => {
                describe("stop automation", [], Unguarded).by(&event.by, &event.reason)
            }
            Event::OperationOrdered(event) => {
                describe("send a command", [Device(event.device)], Removes(Guarded::OperationOrdered(event)))
                    .cause(&event.cause)
                    .about(event.kind)
            }
            Event::OperationSettled(event) => {
                describe("record the result of a command", [Device(event.device)], Unguarded)
                    .audit(Audit::Kind)
            }
            Event::ChallengeOrdered(event) => describe(
                "challenge a device",
                [Device(event.device)],
                Removes(Guarded::ChallengeOrdered(event)),
            )
            .by(&event.by, &event.reason),
            Event::SourceBanned(event) => {
                describe("ban a NATS user", [Source(&event.source)], Removes(Guarded::SourceBanned(event)))
                    .cause(&event.cause)
                    .about(&event.source)
            }
            Event::SourceUnbanned(event) => {
                describe("lift the ban of a NATS user", [Source(&event.source)], Unguarded)
                    .by(&event.by, &event.reason)
                    .about(&event.source)
            }
            Event::DeviceMarkedStolen(event) => describe(
                "mark a device as stolen",
                [Device(event.device)],
                Removes(Guarded::DeviceMarkedStolen(event)),
            )
            .by(&event.by, &event.reason),
            Event::StolenMarkLifted(event) => {
                describe("mark a device as found", [Device(event.device)], Unguarded)
                    .by(&event.by, &event.reason)
            }

            // Rollouts
            Event::UpdateCreated(event) => {
                describe("start a rollout", [], Removes(Guarded::UpdateCreated(event)))
                    .by(&event.by, &event.reason)
            }
            Event::UpdatePlanned(event)
            | Event::StagedUpdatePlanned(crate::vocabulary::StagedUpdatePlanned { planned: event, .. }) => {
                describe("start a rollout", [], Removes(Guarded::UpdatePlanned(event)))
                    .by(&event.by, &event.reason)
            }
            Event::UpdatePaused(event) => {
                describe("pause a rollout", [], Unguarded).by(&event.by, &event.reason).about(event.rollout)
            }
            Event::UpdateResumed(event) => {
                describe("resume a rollout", [], Unguarded).by(&event.by, &event.reason).about(event.rollout)
            }
            Event::UpdateAborted(event) => {
                describe("abort a rollout", [], Unguarded).by(&event.by, &event.reason).about(event.rollout)
            }
            Event::UpdateRetried(event) => {
                describe("retry a rollout", [], Unguarded).by(&event.by, &event.reason).about(event.rollout)
            }
            Event::LotsIncluded(event) => describe("include lots in a rollout", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(event.rollout),
            Event::TerminalReinstalled(event) => {
                describe("record the reinstallation of a terminal", [Device(event.device)], Unguarded)
                    .by(&event.by, &event.reason)
            }
            Event::UpdatePushed(event) => {
                describe("start the next phase of a rollout", [], Removes(Guarded::UpdatePushed(event)))
                    .by(&event.by, &event.reason)
                    .about(event.rollout)
            }
            Event::UpdateReported(event) => {
                describe("record the result of an update", [Device(event.device)], Unguarded)
                    .audit(Audit::Kind)
            }
            Event::DeviceGroupChanged(event) => describe(
                "change a device group",
                event.joined.iter().chain(&event.left).copied().map(Device),
                Unguarded,
            )
            .by(&event.by, &event.reason)
            .about(&event.group),

            // API writes
            Event::RequestKeyed(_) => unaudited("record an idempotency key"),
            Event::WriteKeyed(_) => unaudited("record an idempotency key"),
            Event::WriteConditioned(_) => unaudited("check a precondition"),
            Event::WriteScoped(_) => unaudited("record the reseller"),
            Event::WriteListed(_) => unaudited("record the ID of a list"),
            Event::AccountNamed(_) => unaudited("record the name of an account"),
            Event::WriteAttributed(_) => describe("record the caller", [], Auxiliary).audit(Audit::Kind),
            Event::WriteGuarded(event) => describe("request a bulk change", [], Auxiliary)
                .by(&event.by, &event.reason)
                .about(&event.what),
            Event::LargeChangeConfirmed(event) => describe("approve a bulk change", [], Auxiliary)
                .by(&event.by, &event.reason)
                .about(event.large_change),
            Event::LargeChangeRejected(event) => describe("reject a bulk change", [], Unguarded)
                .by(&event.by, &event.reason)
                .about(event.large_change),
            Event::LargeChangeUndone(event) => describe("undo a bulk change", [], Auxiliary)
                .by(&event.by, &event.reason)
                .about(event.large_change),
        }
    }
}

/// An event that only accompanies another one.
fn unaudited(what: &'static str) -> Description<'static> {
    describe(what, [], Auxiliary).audit(Audit::Omitted)
}

fn batch_size(event: &CodesIssued) -> String {
    format!("{} in {}", event.codes.len(), event.batch)
}
