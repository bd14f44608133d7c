//! Declares every endpoint once, for the router, the OpenAPI document, the client and the console.
//!
//! ```text
//! NAME: method "path" ["parameter": Type] ?Query (Request) -> Response, permission, for resellers, limits;
//! ```
//!
//! The name in lowercase is the operation ID, unless `as` gives the released one. `+ without_key` and `+ deprecated` call
//! those methods of [`Route`]. `header(…)` and `=> responses(…)` have the syntax of `utoipa::path`.

use crate::billing::*;
use crate::endpoint::Permission::{Only, Open, OrSales};
use crate::endpoint::{Endpoint, ForResellers, Limits, NoBody, Route, endpoints};
use crate::roles::Right::*;
use crate::*;
use events::case_number::CaseNumber;
use events::ids::{CodeBatchId, DeviceId, FlagId, LicenseId, NodeId, RolloutId, SourceId, StationId};
use projector::rule::BackTestReport;
use projector::view::{
    BulkChangeView, Charts, FlagGroups, LicenseDetails, LicenseView, MonthReport, RolloutView,
};
use serde_json::Value;

endpoints! {
    "access" {
        /// Lists who has access, and with which roles. It includes the tokens and certificates in this node's
        /// configuration, managed tokens, and every other name that has made a change.
        LIST_ACCESS: get "/v1/access" -> AccessList, Only(Read), Closed, Small;
        /// Records a login at the identity provider, and returns the name that the account first logged in with.
        /// Requires the role `console`.
        NAME_ACCOUNT: post "/v1/accounts" (AccountLogin) -> AccountName, Only(Identify), Closed, Small + without_key;
        /// Lists the audit log, newest first. From feature level 11, it contains at least the last 50000 changes made
        /// by each user or API client, unless they have expired.
        LIST_AUDIT: get "/v1/audit" ?AuditQuery -> AuditPage, Only(Read), Closed, Small;
        /// Lists every name that has made a change or was revoked.
        LIST_LOGINS: get "/v1/logins" -> LoginList, Only(Read), Closed, Small;
        /// Restores a revoked login. Its token or certificate works again, but its earlier sessions remain invalid.
        RESTORE_LOGIN: post "/v1/logins/restore" (SwitchLogin) -> Done, Only(Administer), Closed, Small;
        /// Revokes every user, token and certificate with this name, ends its sessions and streams, and suspends the `admin` and `operator` tokens that it issued.
        REVOKE_LOGIN: post "/v1/logins/revoke" (SwitchLogin) -> Done, Only(Administer), Closed, Small;
        /// Returns the caller's name and permissions.
        ME: get "/v1/me" -> Identity, Only(Identify), Scoped, Small;
        /// Lists the tokens that were created through the API.
        LIST_TOKENS: get "/v1/tokens" -> TokenList, Only(Read), Closed, Small;
        /// Registers a token by its digest. If it exists with the same name and role, it gets the new expiry, and a suspension ends.
        CREATE_TOKEN: post "/v1/tokens" (CreateToken) -> TokenView, Only(Administer), Closed, Small;
        /// Revokes a token for good, ends its console sessions and streams, and suspends the `operator` tokens that it issued.
        REVOKE_TOKEN: post "/v1/tokens/{id}/revoke" ["id": String] (RevokeToken) -> Done, Only(Administer), Closed, Small;
    }

    "authorizer" {
        /// Lists the devices whose authorization changed since `cursor`. Waits up to one second for a change.
        FOLLOW_AUTHORIZATIONS: get "/v1/authorizer/devices" ?FeedQuery -> AuthorizationPage, Only(Authorize), Closed, Streams;
        /// Returns the keys that authorizers use to sign and verify access tokens.
        AUTHORIZER_KEYS: get "/v1/authorizer/keys" -> AuthorizerKeys, Only(Authorize), Closed, Small;
        /// Rotates the authorizers' signing key. The next key is already in the JWKS, so no request fails.
        ROTATE_AUTHORIZER_KEYS: post "/v1/authorizer/keys/rotate" (RotateAuthorizerKeys) -> Done, Only(Administer), Closed, Small;
        /// Reports an authorizer's mode and request counts. Send it every two seconds. `GET /v1/status` lists the reports, which
        /// are not written to the log.
        REPORT_AUTHORIZER_STATUS: post "/v1/authorizer/status" (AuthorizerStatus) -> NoBody, Only(Authorize), Closed, Small + without_key
            => responses((status = 204, description = "The status was recorded."));
        /// Reports how devices used the service. Detection rules (rules) receive the logged observations as `service_…` signals.
        REPORT_USAGE: post "/v1/authorizer/usage" (UsageReport) -> UsageReceipt, Only(Authorize), Closed, UsageReports;
    }

    "billing" {
        /// Imports licenses with their paid time. Each row succeeds or fails independently, and a repeated row changes nothing.
        /// Also requires the permission `sell`.
        IMPORT_LICENSES: post "/v2/license-imports" (ImportLicenses) -> LicenseResults, Only(License), Closed, BySize;
        /// Creates the license of a subscription, or returns the one that has its reference. It has no paid time yet. Also
        /// requires the permission `sell`.
        CREATE_LICENSE: post "/v2/licenses" (CreateLicense) -> LicenseChanged, Only(License), Scoped, Small;
        /// Lists licenses, including those without a device.
        LIST_LICENSE_DETAILS: get "/v2/licenses" ?LicenseDetailsQuery -> LicenseDetailsPage, OrSales(Read), Scoped, Small;
        /// Returns a license with its payments and holds.
        SHOW_LICENSE_DETAILS: get "/v2/licenses/{id}" ["id": LicenseId] -> LicenseDetails, OrSales(Read), Scoped, Small;
        /// Sets the entitlements that a license has in addition to its plan. A scheduled plan change stays.
        SET_ADD_ONS: post "/v2/licenses/{id}/add-ons" ["id": LicenseId] (SetAddOns) -> LicenseChanged, Only(License), Closed, Small;
        /// Cancels a license, or moves its cancellation in either direction. The payments stay as they are.
        SET_CANCELLATION: post "/v2/licenses/{id}/cancellation" ["id": LicenseId] (SetCancellation) -> LicenseChanged, Only(License), Scoped, Small;
        /// Withdraws the cancellation, even after it has taken effect.
        WITHDRAW_CANCELLATION: post "/v2/licenses/{id}/cancellation/withdraw" ["id": LicenseId] (SwitchLicense) -> LicenseChanged, Only(License), Scoped, Small;
        /// Issues a code for a license, and voids its former one. If the license has no device, entering the code attaches it.
        ISSUE_LICENSE_CODE: post "/v2/licenses/{id}/code" ["id": LicenseId] (ReissueLicense) -> LicenseChanged, Only(License), Scoped, Small;
        /// Sets or erases the customer reference of a license.
        SET_CUSTOMER: post "/v2/licenses/{id}/customer" ["id": LicenseId] (SetCustomer) -> LicenseChanged, OrSales(Name), Scoped, Small;
        /// Detaches a license from its device. It keeps its ID and its payments, and its former code cannot attach it again.
        DETACH_DEVICE: post "/v2/licenses/{id}/detach" ["id": LicenseId] (DetachDevice) -> LicenseChanged, Only(License), Scoped, Small;
        /// Assigns a license to a device, which then plays without a code. A former device loses the license.
        ASSIGN_DEVICE: post "/v2/licenses/{id}/device" ["id": LicenseId] (AssignDevice) -> LicenseChanged, Only(License), Scoped, Small;
        /// Places a hold, which the caller owns. It replaces the dates of a hold with the same name, owner and reference.
        PLACE_HOLD: post "/v2/licenses/{id}/holds" ["id": LicenseId] (PlaceHold) -> LicenseChanged, Only(License), Scoped, Small;
        /// Lifts the active and scheduled holds of one name, as far as the caller may. A shop lifts only its own.
        LIFT_HOLD: post "/v2/licenses/{id}/holds/lift" ["id": LicenseId] (LiftHold) -> LicenseChanged, Only(License), Scoped, Small;
        /// Records a paid period, or credit. A payment never shortens a license, and lifts no hold.
        RECORD_PAYMENT: post "/v2/licenses/{id}/payments" ["id": LicenseId] (RecordPayment) -> LicenseChanged, Only(License), Scoped, Small;
        /// Changes a license's plan, now or on a date, and keeps its add-ons. Its present plan withdraws a scheduled change.
        SELECT_PLAN: post "/v2/licenses/{id}/plan" ["id": LicenseId] (SelectPlan) -> LicenseChanged, Only(License), Closed, Small;
        /// Removes the time of one payment. The refund may arrive before the payment.
        REFUND_PAYMENT: post "/v2/licenses/{id}/refunds" ["id": LicenseId] (RefundPayment) -> LicenseChanged, Only(License), Scoped, Small;
        /// Redeems an unused code as credit. The payment's reference is the ID of the code.
        REDEEM_CODE: post "/v2/licenses/{id}/top-up" ["id": LicenseId] (UseCode) -> LicenseChanged, Only(License), Scoped, Small;
        /// Undoes one payment, refund, hold, cancellation or plan change.
        UNDO_LEDGER_CHANGE: post "/v2/licenses/{id}/undo" ["id": LicenseId] (UndoLicenseChange) -> LicenseChanged, Only(License), Closed, Small;
        /// Records the payments of a billing run. Each row succeeds or fails independently.
        RECORD_PAYMENTS: post "/v2/payments" (RecordPayments) -> LicenseResults, Only(License), Closed, BySize;
        /// Adds a plan to the catalog, or edits it for all licenses and codes that have it. A dry run shows whom an edit
        /// affects. Also requires the permission `sell`.
        DEFINE_PLAN: post "/v2/plans" (DefinePlan) -> Done, Only(License), Closed, Small;
        /// Adds license days of one plan to a reseller's quota, or removes that quota. Send an `Idempotency-Key`, so that a retry
        /// adds nothing. Also requires the permission `sell`.
        CHANGE_QUOTA: post "/v2/quotas" (ChangeQuota) -> QuotaDone, Only(License), Closed, Small;
        /// Returns the plan catalog.
        LIST_PLANS: get "/v2/plans" -> PlanCatalog, OrSales(Read), Scoped, Small;
    }

    "cases" {
        /// Lists cases, newest first.
        CASES as "list_case": get "/v1/cases" ?CaseQuery -> CasePage, Only(Support), Closed, Small;
        /// Decides cases. `reversed` restores the devices' service, and `upheld` confirms that the reaction was correct.
        DECIDE_CASES as "decide": post "/v1/cases/decide" (DecideCases) -> DecidedCases, Only(Assist), Closed, Small;
        /// Returns a case by the number that the terminal displays.
        SHOW_CASE: get "/v1/cases/{number}" ["number": CaseNumber] -> CaseDetail, Only(Support), Closed, Small;
        /// Approves the step that automation proposes in this case. A step that needs two approvals needs two different callers.
        APPROVE_STEP as "approve": post "/v1/cases/{number}/approve" ["number": CaseNumber] (StepDecision) -> Done, Only(Operate), Closed, Small;
        /// Rejects the step that automation proposes in this case.
        REJECT_STEP as "reject": post "/v1/cases/{number}/reject" ["number": CaseNumber] (StepDecision) -> Done, Only(Operate), Closed, Small;
    }

    "cluster" {
        /// Returns metrics in the OpenMetrics text format. No label identifies a device, a license or a source.
        METRICS: get "/metrics" -> String, Only(Look), Closed, Small
            => responses((status = 200, body = String, content_type = "application/openmetrics-text"));
        /// Returns hourly and daily counts of heartbeats, silent devices, flags and sessions. Every node returns the same data.
        CHARTS: get "/v1/charts" -> Charts, Only(Look), Closed, Small;
        /// Sets the heartbeat interval. Each terminal receives it with its next verdict.
        SET_HEARTBEAT_INTERVAL: post "/v1/heartbeat-interval" (SetHeartbeatInterval) -> Done, Only(Administer), Closed, Small;
        /// Lists the keys that encrypt secrets in the current state or in this node's backups. You can retire a key once it is no longer listed.
        KEYS: get "/v1/keys" -> Vec<KeyUse>, Only(Administer), Closed, Small;
        /// Transfers leadership to another voter. Any node accepts this request. It ignores `Idempotency-Key`, because nothing is
        /// written to the log. With `to`, a retry has no further effect; without it, the new leader transfers leadership again.
        TRANSFER_LEADER: post "/v1/leader/transfer" (TransferLeader) -> LeaderTransfer, Only(Administer), Closed, Small + without_key;
        /// Adds a cluster member. It receives the log as soon as it is reachable, and becomes a voter once it has
        /// caught up. The id of a removed member cannot be reused.
        ADD_MEMBER: post "/v1/members" (AddMember) -> Done, Only(Administer), Closed, Small;
        /// Removes a cluster member as soon as the others have a quorum without it. The other members then reject its connections.
        REMOVE_MEMBER: post "/v1/members/{id}/remove" ["id": NodeId] (RemoveMember) -> Done, Only(Administer), Closed, Small;
        /// Returns this OpenAPI document.
        OPENAPI as "document": get "/v1/openapi.json" -> Value, OrSales(Look), Scoped, Small
            => responses((status = 200, description = "OpenAPI 3.1", body = Value));
        /// Records that the nodes' data was restored from a backup. The cluster starts a new generation, so that
        /// terminals with newer sessions can resume or re-key without being flagged as clones (protocol.md rule 7).
        DECLARE_RESTORE as "restored": post "/v1/restored" (DeclareRestore) -> Done, Only(Administer), Closed, Small;
        /// Returns the maximum age of history, its holds, and the horizon up to which history has expired.
        RETENTION_STATUS: get "/v1/retention" ?RetentionQuery -> RetentionStatus, Only(Read), Closed, Small;
        /// Sets the maximum age of history, cancels a scheduled one, or places or releases a hold. A change that deletes more
        /// history takes effect after a delay.
        CHANGE_RETENTION: post "/v1/retention" (ChangeRetention) -> Done, Only(Administer), Closed, Small;
        /// Searches this node's data directory and archive for a file that needs a segment key.
        SEGMENT_KEY_USE: get "/v1/segment-keys/{id}" ["id": u32] -> SegmentKeyUse, Only(Administer), Closed, Small;
        /// Creates a snapshot on this node. It ignores `Idempotency-Key`, because nothing is written to the log and
        /// an extra snapshot is harmless.
        SNAPSHOT: post "/v1/snapshot" -> SnapshotAnswer, Only(Administer), Closed, Small + without_key;
        /// Returns this node's view of itself and its cluster.
        STATUS: get "/v1/status" -> Status, Only(Look), Closed, Small;
        /// Makes this cluster the current one. It starts a generation above all that it knows of, and fences them. If the
        /// cluster is already serving and no other is running, nothing changes. It ignores `Idempotency-Key`.
        TAKE_OVER: post "/v1/takeover" (TakeOver) -> Done, Only(Administer), Closed, Small + without_key;
        /// Returns the published trust bundle, and counts the terminals on each key set and bundle version.
        TRUST_STATUS: get "/v1/trust" -> TrustStatus, Only(Read), Closed, Small;
        /// Publishes a signed trust bundle. Terminals learn of it with their next verdict.
        PUBLISH_TRUST_BUNDLE: post "/v1/trust/bundle" (PublishBundle) -> Done, Only(Administer), Closed, Small;
        /// Lists the terminals that lack the active key set or the published bundle, up to 1,000 at a time.
        OUTDATED_TERMINALS: get "/v1/trust/devices" ?OutdatedQuery -> OutdatedTerminals, Only(Read), Closed, Small;
    }

    "devices" {
        /// Binds or unbinds up to 1000 devices. Each device succeeds or fails independently.
        CHANGE_BINDINGS: post "/v1/bindings" (ChangeBindings) -> OrderedMany, Only(Operate), Closed, Small;
        /// Lists devices, with optional filters and pagination.
        DEVICES: get "/v1/devices" ?DeviceQuery -> DevicePage, Only(Read), Closed, Small;
        /// Returns a device with its session, license, flags and latest commands.
        DEVICE: get "/v1/devices/{id}" ["id": DeviceId] -> DeviceDetail, Only(Support), Closed, Small;
        /// Binds a device to the hardware key that signed its latest session request. The device then cannot open a
        /// session without that key.
        BIND_DEVICE: post "/v1/devices/{id}/bind" ["id": DeviceId] (BindDevice) -> Done, Only(Assist), Closed, Small;
        /// Confirms which terminal is the customer's, as entering the activation code would. Copies lose their sessions.
        CONFIRM_OWNER: post "/v1/devices/{id}/confirm-owner" ["id": DeviceId] (ConfirmOwner) -> Done, Only(Assist), Closed, Small;
        /// Removes the stolen mark from a device. The device is reinstated, unless it was already revoked before it
        /// was marked. A transferred license is not moved back.
        MARK_FOUND: post "/v1/devices/{id}/found" ["id": DeviceId] (SwitchLicense) -> Done, Only(Operate), Closed, Small;
        /// Marks a device as stolen. It is revoked, and cannot redeem codes. With `to`, its license is transferred to that device.
        MARK_STOLEN: post "/v1/devices/{id}/stolen" ["id": DeviceId] (MarkStolen) -> StolenDone, Only(Assist), Closed, Small;
        /// Returns the first and the most recent entries of a device's history.
        DEVICE_HISTORY as "story": get "/v1/devices/{id}/story" ["id": DeviceId] -> DeviceHistory, Only(Support), Closed, Small;
        /// Returns a device's complete history, read from this node's log. This takes twice as long as a replay of the log.
        WHOLE_DEVICE_HISTORY as "whole_story": get "/v1/devices/{id}/story/whole" ["id": DeviceId] -> DeviceHistory, Only(Read), Closed, Replays;
        /// Unbinds a device from its hardware key, for example after a repair. The device, and any clone of it, can
        /// then open sessions without the key.
        UNBIND_DEVICE: post "/v1/devices/{id}/unbind" ["id": DeviceId] (SwitchLicense) -> Done, Only(Assist), Closed, Small;
        /// Erases a customer's labels, references, reasons and network digests from the state. Service continues. The log keeps
        /// them until they expire.
        ERASE_CUSTOMER: post "/v1/erasures" (EraseCustomer) -> CustomerErasure, Only(Administer), Closed, Small;
        /// Lists device groups.
        DEVICE_GROUPS: get "/v1/groups" ?GroupQuery -> DeviceGroups, Only(Read), Closed, Small
            => responses((status = 200, description = "A page of groups", body = DeviceGroups));
        /// Adds devices to a group, or removes them. A group exists only while it has devices.
        CHANGE_DEVICE_GROUP: post "/v1/groups/{name}" ["name": String] (ChangeGroup) -> Done, Only(Operate), Closed, BySize
            => responses((status = 200, description = "Done", body = Done));
        /// Sets or erases the labels printed on the units' enclosures.
        LABEL_DEVICES as "label": post "/v1/labels" ?NamingQuery (LabelUnits) -> Done, Only(Name), Closed, Small
            => responses((status = 200, body = Done), (status = 207, body = PartialNaming));
        /// Retires up to 1000 devices permanently: closes their flags and commands, and deletes their keys. Each device succeeds or
        /// fails independently.
        RETIRE_DEVICES: post "/v1/retirements" (RetireDevices) -> OrderedMany, Only(Operate), Closed, Small;
        /// Searches devices, licenses and sources for an identifier that a customer provides. Exact matches come first.
        SEARCH: get "/v1/search" ?SearchQuery -> SearchAnswer, Only(Support), Closed, Small;
    }

    "events" {
        /// Streams changes to legitimacy, flags, operations, licenses and leadership. The stream starts now, or after
        /// the log index in `Last-Event-ID`.
        EVENTS: get "/v1/events" ?LiveQuery -> LiveEvent, Only(Read), Closed, Streams,
            header("Last-Event-ID" = Option<u64>, Header)
            => responses((status = 200, body = LiveEvent, content_type = "text/event-stream"));
        /// Lists the changes after a log index, oldest first. Use it to catch up when `/v1/events` no longer has the changes that you
        /// need. Changes older than the last few thousand are read from the log, which takes as long as a replay.
        PAST_EVENTS: get "/v1/events/past" ?PastEventQuery -> PastEventPage, Only(Read), Closed, Replays;
    }

    "evidence" {
        /// Lists the latest signed checkpoints, and whether this node's log has the same Merkle root.
        CHECKPOINTS: get "/v1/checkpoints" -> CheckpointList, Only(Read), Closed, Small;
        /// Signs and commits a checkpoint of the log as this node has applied it.
        SIGN_CHECKPOINT: post "/v1/checkpoints" (SignCheckpoint) -> CheckpointAnswer, Only(Operate), Closed, Small + without_key;
        /// Returns a Merkle proof against the latest checkpoint. It proves the inclusion of an entry, the inclusion
        /// of one item of an entry's batch (without revealing the rest), or that the log was only appended to.
        PROVE: get "/v1/proofs" ?AskProof -> ProofAnswer, Only(Read), Closed, Proofs;
    }

    "factory" {
        /// Issues activation codes. The caller either supplies the codes or asks the node to generate them. Each code
        /// is issued only once.
        ISSUE_CODES as "issue_code": post "/v1/codes" (IssueCodes) -> CodesDone, Only(Sell), Scoped, BySize;
        /// Lists code batches, with the number of issued, used and voided codes.
        CODES: get "/v1/codes" ?BatchQuery -> CodePage, OrSales(Look), Scoped, Small;
        /// Looks up whether a code was redeemed, and which license it created. This read-only request is a POST so
        /// that the code does not appear in URL logs.
        FIND_CODE as "find": post "/v1/codes/find" (FindCode) -> CodeFound, OrSales(Read), Scoped, Small + without_key;
        /// Makes a void code valid again. If another code replaced it, that code must be unused, and is voided.
        RESTORE_CODE: post "/v1/codes/restore" (UseCode) -> Done, Only(Void), Scoped, Small;
        /// Voids a code, so that it can no longer be redeemed.
        VOID_CODE: post "/v1/codes/void" (VoidCode) -> Done, Only(Void), Scoped, Small;
        /// Voids multiple codes. Each row succeeds or fails independently.
        VOID_CODES: post "/v1/codes/void-many" (VoidCodes) -> RowsDone, Only(Void), Scoped, BySize;
        /// Lists lots and their stations.
        LOTS: get "/v1/lots" ?PageQuery -> LotPage, Only(Look), Closed, Small;
        /// Registers a lot that the factory signed.
        CREATE_LOT: post "/v1/lots" (CreateLot) -> Done, Only(Provision), Closed, Small;
        /// Imports a manifest of the units that a station provisioned. It ignores `Idempotency-Key`: known units are
        /// left unchanged, so an import is safe to retry.
        IMPORT_MANIFEST as "manifest": post "/v1/manifests" (ImportManifest) -> ImportReport, Only(Provision), Closed, Large + without_key;
        /// Registers a station that the factory certified.
        CERTIFY_STATION: post "/v1/stations" (CertifyStation) -> StationAnswer, Only(Provision), Closed, Small;
        /// Revokes a station. Anything that it signs from now on is rejected.
        REVOKE_STATION: post "/v1/stations/{id}/revoke" ["id": StationId] (Reason) -> Done, Only(Provision), Closed, Small;
    }

    "flags" {
        /// Lists flag groups. A group has everything of one rule that awaits a decision.
        LIST_FLAG_GROUPS: get "/v1/flag-groups" ?FlagGroupQuery -> FlagGroups, Only(Read), Closed, Small;
        /// Decides a flag group. `reversed` restores service, drops the held steps and closes the flags as false positives.
        /// `upheld` confirms the flags and cases, and releases the held steps, which requires the permission `operate`.
        DECIDE_FLAG_GROUP: post "/v1/flag-groups/decide" (DecideFlagGroup) -> DecidedFlagGroup, Only(Detect), Closed, Small;
        /// Lists flags with their evidence, newest first.
        FLAGS: get "/v1/flags" ?FlagQuery -> FlagPage, Only(Read), Closed, Small;
        /// Returns a flag with its devices, its case and the next steps.
        SHOW_FLAG: get "/v1/flags/{id}" ["id": FlagId] -> FlagDetail, Only(Read), Closed, Small;
        /// Closes a flag after review.
        CLEAR_FLAG: post "/v1/flags/{id}/clear" ["id": FlagId] (ClearFlag) -> Done, Only(Detect), Closed, Small;
        /// Confirms a flag as a true positive. It counts in favor of the rule that raised it, even if it was
        /// closed as a false positive before. Confirming does not open or close the flag. The request is rejected if
        /// an operator reversed the flag's case.
        CONFIRM_FLAG as "confirm": post "/v1/flags/{id}/confirm" ["id": FlagId] (ClearFlag) -> Done, Only(Detect), Closed, Small;
        /// Withdraws the confirmation of a flag. The flag then counts as if nobody had confirmed it.
        WITHDRAW_CONFIRMATION: post "/v1/flags/{id}/confirm/withdraw" ["id": FlagId] (ClearFlag) -> Done, Only(Detect), Closed, Small;
        /// Returns a month's detection report, compared with the previous month. It covers confirmed flags, false
        /// positives, affected legitimate devices and time to decision, by rule, reseller, lot and region.
        MONTH_REPORT: get "/v1/report" ?ReportQuery -> MonthReport, Only(Read), Closed, Small;
    }

    "health" {
        /// Checks that the node can serve the API. It must be the leader with a quorum, or be close behind a
        /// responsive leader. This check passes even while NATS is down.
        HEALTH_API as "api": get "/health/api" -> Readiness, Open, Scoped, Small
            => responses((status = 200, body = Readiness), (status = 503, body = Readiness));
        /// Checks that the process responds and Raft is running. A node without a quorum passes too, because a restart would not help.
        HEALTH_LIVE as "live": get "/health/live" -> Liveness, Open, Scoped, Small
            => responses((status = 200, body = Liveness), (status = 503, body = Liveness));
        /// Checks that the node can serve terminals. In addition to passing `/health/api`, it must be connected to
        /// NATS and receive its share of messages.
        HEALTH_READY as "ready": get "/health/ready" -> Readiness, Open, Scoped, Small
            => responses((status = 200, body = Readiness), (status = 503, body = Readiness));
    }

    "large-changes" {
        /// Lists recent bulk changes, newest first. A bulk change is a write that affects more than a few terminals.
        /// Older ones remain in the log.
        LIST_LARGE_CHANGES: get "/v1/large-changes" ?BulkChangeQuery -> BulkChangePage, Only(Read), Closed, Small;
        /// Returns a bulk change, with what it affects and who requested, confirmed or undid it.
        SHOW_LARGE_CHANGE: get "/v1/large-changes/{id}" ["id": u64] -> BulkChangeView, Only(Read), Closed, Small;
        /// Confirms and applies a bulk change that is waiting for a second approver. The `Muster-Confirmed` header is always required.
        CONFIRM_LARGE_CHANGE: post "/v1/large-changes/{id}/confirm" ["id": u64] (BulkChangeDecision) -> BulkChangeDone, Only(Identify), Closed, Small;
        /// Rejects a pending bulk change without applying it. Its author can also reject it.
        REJECT_LARGE_CHANGE: post "/v1/large-changes/{id}/reject" ["id": u64] (BulkChangeDecision) -> BulkChangeDone, Only(Identify), Closed, Small;
        /// Undoes a bulk change, except for items that have changed again since. If the undo is interrupted, retry it to finish. An
        /// undo that removes service, such as undoing renewals, is itself a bulk change; any other undo needs no second approver.
        UNDO_LARGE_CHANGE: post "/v1/large-changes/{id}/undo" ["id": u64] (BulkChangeDecision) -> BulkChangeDone, Only(Identify), Closed, Small;
    }

    "licenses" {
        /// Returns a code batch and the status of each of its codes.
        SHOW_CODE_BATCH: get "/v1/code-batches/{id}" ["id": CodeBatchId] ?PageQuery -> BatchPage, OrSales(Read), Scoped, Small;
        /// Sets or erases the reference of codes, such as an order number. The codes are sent in plain text over TLS.
        REFER_TO_CODES: post "/v1/codes/reference" ?NamingQuery (ReferToCodes) -> Done, OrSales(Name), Closed, Small
            => responses((status = 200, body = Done), (status = 207, body = PartialNaming));
        /// Replaces a code whose card was lost before it was redeemed. The new code has the same plan and reference,
        /// and the lost code is voided.
        REPLACE_CODE: post "/v1/codes/replace" (ReplaceCode) -> CodeReplacement, Only(License), Scoped, Small;
        /// Changes multiple licenses, or voids unused codes by id. Each row succeeds or fails independently.
        CHANGE_LICENSES: post "/v1/license-changes" (ChangeLicenses) -> RowsDone, Only(License), Scoped, BySize;
        /// Lists licenses, with optional filters and pagination.
        LICENSES: get "/v1/licenses" ?LicenseQuery -> LicensePage, OrSales(Read), Closed, Small;
        /// Returns a license with its state and change history.
        SHOW_LICENSE: get "/v1/licenses/{id}" ["id": LicenseId] -> LicenseView, OrSales(Read), Closed, Small;
        /// Ends a license now, and converts its remaining paid time to a new code with the same plan and reference.
        CONVERT_LICENSE_TO_CODE: post "/v1/licenses/{id}/convert-to-code" ["id": LicenseId] (ReissueLicense) -> LicenseDone, Only(License), Closed, Small;
        /// Sets or erases the reference of a license, such as an order number.
        REFER_TO_LICENSE: post "/v1/licenses/{id}/reference" ["id": LicenseId] (ReferToLicense) -> Done, OrSales(Name), Closed, Small;
        /// Issues a new code for the same license and device, for example after a card was lost. The previous code is
        /// voided. Codes are sent in plain text over TLS; the log stores only their keyed digests.
        REISSUE_LICENSE: post "/v1/licenses/{id}/reissue" ["id": LicenseId] (ReissueLicense) -> LicenseDone, Only(License), Closed, Small;
        /// Sets or erases an individual reference for each of several codes or licenses.
        SET_REFERENCES: post "/v1/references" (SetReferences) -> RowsDone, OrSales(Name), Closed, BySize;
        /// Lists resellers, with the number of issued, used and voided codes. A reissued code counts once.
        LIST_RESELLERS: get "/v1/resellers" ?PageQuery -> ResellerPage, OrSales(Look), Scoped, Small;
        /// Lists the codes that have a given reference, with the status of each.
        SALES as "list_sale": get "/v1/sales" ?SaleQuery -> SalePage, OrSales(Support), Scoped, Small;
        /// Voids everything sold under a reference, for example after a refund. Unused codes are voided, licenses are
        /// cancelled immediately, and top-ups are removed from the licenses that they extended.
        VOID_SALE: post "/v1/sales/void" (VoidSale) -> SaleDone, Only(License), Scoped, Small;
    }

    "operations" {
        /// Resets the circuit breaker, so that automation resumes. Review the devices that automation restricted
        /// first.
        RESET_BREAKER: post "/v1/breaker/reset" (SetBreaker) -> Done, Only(Operate), Closed, Small;
        /// Stops automation until an operator resets the circuit breaker. Flags are still raised, and operators can
        /// still issue commands.
        TRIP_BREAKER: post "/v1/breaker/trip" (SetBreaker) -> Done, Only(Operate), Closed, Small;
        /// Issues a command to a device. The terminal receives it with its next verdict.
        ORDER_DEVICE as "order": post "/v1/devices/{id}/operations" ["id": DeviceId] (OrderOperation) -> OrderAnswer, Only(Assist), Closed, Small;
        /// Issues one command to up to 1000 devices. A device whose state does not allow the command is rejected
        /// without affecting the others.
        ORDER_MANY: post "/v1/operations" (OrderMany) -> OrderedMany, Only(Operate), Closed, Small;
        /// Lists commands and their outcomes, newest first.
        OPERATIONS: get "/v1/operations" ?OperationQuery -> OperationPage, Only(Read), Closed, Small;
        /// Lists the steps that the circuit breaker is holding, oldest flag first.
        HELD_STEPS as "list_operation": get "/v1/operations/held" ?HeldQuery -> HeldPage, Only(Read), Closed, Small;
        /// Closes these flags, so that automation does not take their held steps. They count as false positives
        /// unless they were confirmed. A flag without a held step is rejected and left unchanged.
        DROP_HELD: post "/v1/operations/held/drop" (DropHeld) -> HeldStepsAnswer, Only(Operate), Closed, Small;
        /// Releases the held steps for these flags. They do not count toward the circuit breaker's limit, and other steps remain held.
        RELEASE_HELD: post "/v1/operations/held/release" (ReleaseHeld) -> HeldStepsAnswer, Only(Operate), Closed, Small;
    }

    "policies" {
        /// Adopts a set of policies, replacing the current set.
        ADOPT_POLICIES as "adopt": post "/v1/policies" (AdoptPolicies) -> Done, Only(Operate), Closed, Small,
            header("Muster-Unchanged-Since" = Option<u64>, Header, description = "Reject the request if policies were adopted after this log index");
        /// Returns the active policies and how close the circuit breaker is to its limit.
        POLICIES as "list_policy": get "/v1/policies" -> Policies, Only(Read), Closed, Small;
        /// Validates policies and previews their immediate effect. Nothing is changed.
        CHECK_POLICIES as "check": post "/v1/policies/check" (PolicyText) -> PolicyReport, Only(Read), Closed, Small + without_key;
    }

    "scenarios" {
        /// Creates or ends an allowance. Rules do not flag its subject until it expires.
        ALLOW_SUBJECT as "allow": post "/v1/allowances" (AllowSubject) -> Done, Only(Detect), Closed, Small;
        /// Adopts a set of rules, replacing the current set.
        ADOPT_RULES as "adopt_scenarios": post "/v1/scenarios" (AdoptRules) -> Done, Only(Detect), Closed, Small,
            header("Muster-Unchanged-Since" = Option<u64>, Header, description = "Reject the request if scenarios were adopted after this log index");
        /// Lists the active detection rules (rules), with their numbers of flags and false positives.
        RULES as "in_force": get "/v1/scenarios" -> RulesInForce, Only(Read), Closed, Small;
        /// Back-tests rules and policies against this node's log. It compares what they would have detected and done with what
        /// actually happened. This takes as long as a replay of the whole log, or of the time range that starts at `since`.
        BACK_TEST: post "/v1/scenarios/back-test" (TryRules) -> BackTestReport, Only(Read), Closed, Replays + without_key;
        /// Previews the effect of adopting these rules now. It shows which policies respond to them, and what
        /// would follow immediately from the flags that they raised on trial. Nothing is changed.
        CHECK_RULES as "check_scenarios": post "/v1/scenarios/check" (RuleText) -> RuleReport, Only(Read), Closed, Small + without_key;
    }

    "sources" {
        /// Lists banned sources.
        BANS as "list_ban": get "/v1/bans" ?BanQuery -> BanPage, Only(Support), Closed, Small;
        /// Lists sources, the identities that NATS assigns to connections.
        SOURCES: get "/v1/sources" ?PageQuery -> SourcePage, Only(Read), Closed, Small;
        /// Bans a source (a NATS connection identity). Its messages and NATS logins are rejected, and its connections are closed within
        /// a second. A terminal that connects through NATS auth callout has the source `gate.<device>`.
        BAN: post "/v1/sources/{id}/ban" ["id": SourceId] (BanSource) -> Done, Only(Operate), Closed, Small;
        /// Lifts the ban on a source.
        UNBAN: post "/v1/sources/{id}/unban" ["id": SourceId] (UnbanSource) -> Done, Only(Assist), Closed, Small;
    }

    "updates" {
        /// Lists rollouts, newest first.
        UPDATES as "list_update": get "/v1/updates" -> UpdateList, Only(Read), Closed, Small;
        /// Starts a rollout. A newer version replaces a running rollout for the same lots.
        CREATE_UPDATE: post "/v1/updates" (CreateUpdate) -> UpdateDone, Only(Operate), Closed, BySize;
        /// Returns a rollout with its phase and the results from terminals.
        SHOW_UPDATE: get "/v1/updates/{id}" ["id": RolloutId] -> RolloutView, Only(Read), Closed, Small;
        /// Aborts a rollout.
        ABORT_UPDATE: post "/v1/updates/{id}/abort" ["id": RolloutId] (SwitchUpdate) -> UpdateDone, Only(Operate), Closed, Small;
        /// Lists the status of a rollout on each device. For a failure, it includes the reason and the last output of the install hook.
        UPDATE_DEVICES: get "/v1/updates/{id}/devices" ["id": RolloutId] ?AskUpdateDevices -> UpdateDevices, Only(Read), Closed, Small
            => responses((status = 200, description = "A page of devices", body = UpdateDevices));
        /// Offers the update to the devices of these lots that are held back, because their station was registered after the
        /// rollout began.
        INCLUDE_LOTS: post "/v1/updates/{id}/include" ["id": RolloutId] (IncludeLots) -> UpdateDone, Only(Operate), Closed, Small
            => responses((status = 200, description = "The current state of the rollout", body = UpdateDone));
        /// Records that a terminal's system was installed anew. It gets its last update again, and its older version does not
        /// count as a failure.
        MARK_REINSTALLED: post "/v1/devices/{id}/reinstalled" ["id": DeviceId] (SwitchUpdate) -> Done, Only(Operate), Closed, Small;
        /// Pauses a rollout. No further device receives the offer until it is resumed.
        PAUSE_UPDATE: post "/v1/updates/{id}/pause" ["id": RolloutId] (SwitchUpdate) -> UpdateDone, Only(Operate), Closed, Small;
        /// Starts the next phase now, regardless of the current phase's result. For a scheduled rollout, that is its first phase.
        PUSH_UPDATE: post "/v1/updates/{id}/push" ["id": RolloutId] (SwitchUpdate) -> UpdateDone, Only(Operate), Closed, Small
            => responses((status = 200, description = "The current state of the rollout", body = UpdateDone));
        /// Resumes a paused rollout. The current phase starts again.
        RESUME_UPDATE: post "/v1/updates/{id}/resume" ["id": RolloutId] (SwitchUpdate) -> UpdateDone, Only(Operate), Closed, Small;
        /// Offers the update again to devices that failed, without a new signature. An aborted rollout continues.
        /// Older agents attempt a rollout only once, and need a new one.
        RETRY_UPDATE: post "/v1/updates/{id}/retry" ["id": RolloutId] (SwitchUpdate) -> UpdateDone, Only(Operate), Closed, Small
            => responses((status = 200, description = "The current state of the rollout", body = UpdateDone));
    }
}
