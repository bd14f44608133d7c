//! The feature level at which each behavior starts, for [`Projector::has_level`](crate::Projector::has_level).
//!
//! The value of a released feature never changes, because old log entries must replay to the same result.

// Level 11

/// The audit log and revocable logins.
pub const AUDIT_LOG: u16 = 11;
/// Bulk changes are counted, and may need a second approver.
pub const BULK_CHANGES: u16 = 11;
/// Devices and licenses have the time of their last change.
pub const CHANGE_TIMES: u16 = 11;
/// The state maps log indices to times.
pub const LOG_TIMES: u16 = 11;
/// Repeated batches are recognized across more restarts of a node.
pub const LONG_BATCH_MEMORY: u16 = 11;
/// Refused activation codes that exist are logged separately, and appear in the device history.
pub const REFUSED_CODES: u16 = 11;
/// A ban appears in the history of each device that it cuts off.
pub const BAN_HISTORY: u16 = 11;
/// The state knows which NATS users carry licensed terminals, and automation does not ban those.
pub const LICENSED_SOURCES: u16 = 11;
/// Active devices are counted, for rules that use a share of a group.
pub const ACTIVE_DEVICE_COUNTS: u16 = 11;
/// A flag keeps its signal and origin, and a case keeps how many devices its step affects.
pub const FLAG_CONTEXT: u16 = 11;
/// Cases have more timestamps, and a reopened case is reported.
pub const CASE_TIMES: u16 = 11;
/// A policy does not escalate a flag that was last seen long ago.
pub const STALE_FLAGS: u16 = 11;
/// Newly adopted rules and policies take over the progress of those that they replace.
pub const RULE_REPLACEMENT: u16 = 11;
/// The circuit breaker has daily and weekly limits.
pub const LONG_BREAKER_WINDOWS: u16 = 11;
/// The activation code decides between clones that a challenge cannot tell apart.
pub const CODE_CHALLENGES: u16 = 11;
/// An open challenge is repeated after a cluster outage.
pub const CHALLENGE_AFTER_OUTAGE: u16 = 11;
/// Exchanged hardware components are detected.
pub const PART_EXCHANGES: u16 = 11;
/// Silence detection allows for terminals that wait their turn to reconnect.
pub const LOGIN_SPREAD: u16 = 11;
/// Suspending a license recalls its token.
pub const SUSPENSION_RECALL: u16 = 11;
/// Rollouts do not wait for revoked and replaced devices.
pub const ROLLOUT_EXCLUSIONS: u16 = 11;
/// Update reports about downloads are told apart from results, and counted.
pub const UPDATE_REPORT_TOPICS: u16 = 11;

// Level 12

/// Authorizers, their keys and their usage reports.
pub const AUTHORIZERS: u16 = 12;
/// Lease counters tell the owner's license token from that of a copy.
pub const LEASE_FLOORS: u16 = 12;
/// The owner of a cloned identity gets it back with the activation code, and the copies lose their sessions.
pub const OWNER_RECOVERY: u16 = 12;
/// Devices can be bound to a key in a TPM or secure element.
pub const HARDWARE_KEYS: u16 = 12;
/// Nodes announce protocol extensions, and log those that an agent supports.
pub const AGENT_EXTENSIONS: u16 = 12;
/// The period that a restore lost is recorded, and terminals that activated in it can return.
pub const RESTORE_RECOVERY: u16 = 12;
/// Plan changes, pauses, top-up codes, undo of license changes, and their notices on the terminal.
pub const SUBSCRIPTIONS: u16 = 12;
/// The parts of one list count as one bulk change.
pub const BULK_LISTS: u16 = 12;
/// A console account keeps its name when its e-mail address changes.
pub const ACCOUNT_NAMES: u16 = 12;
/// The heartbeat interval can be changed.
pub const HEARTBEAT_INTERVAL: u16 = 12;

// Level 13

/// The addresses from which a device plays are learned, and a site that loses NATS is not mistaken for a simulator.
pub const SERVICE_ADDRESSES: u16 = 13;
/// A hardware key can be replaced in one step, and a bulk binding after an unbinding needs a new proof.
pub const KEY_REPAIR: u16 = 13;
/// Undoing the refund of a top-up reports its code as restored.
pub const RESTORED_TOP_UPS: u16 = 13;
/// Payments, holds, the plan catalog, and licenses without a device or a code.
pub const BILLING: u16 = 13;
/// A restricted device counts as changed when its challenge does.
pub const CHALLENGE_CHANGE_TIMES: u16 = 13;
/// Key sets and ticket keys rotate, a theft can be declared, and trust bundles are published.
pub const KEY_ROTATION: u16 = 13;
/// History expires, devices can be retired, and customers can be erased.
pub const RETENTION: u16 = 13;
/// API tokens can be created and revoked through the API.
pub const API_TOKENS: u16 = 13;
/// Two approvers of an automated step are the same if their names differ only in case.
pub const APPROVER_NAMES: u16 = 13;

// Level 14

/// Policies can confine a device's access tokens to the networks from which it has proved its key.
pub const CONFINEMENT: u16 = 14;
/// A license token is superseded only by a terminal that has proved more, a cloned terminal asks for the code before it is
/// restricted, and a confirmed owner stays confirmed.
pub const LASTING_OWNERS: u16 = 14;
/// Each rule has its own circuit breaker, and one decision settles all of a rule's flags, cases and held steps.
pub const RULE_BREAKERS: u16 = 14;
/// Terminals that leak NATS connections are reported.
pub const CONNECTION_LEAKS: u16 = 14;
/// Rules keep a bucket for every device, license, code and customer.
pub const FLEET_SIZED_BUCKETS: u16 = 14;
/// Bulk limits count licenses without a device, and the tokens that a user's admin token has issued.
pub const COMPLETE_BULK_LIMITS: u16 = 14;
/// A bulk change is not marked as undone if its undo was rejected.
pub const REJECTED_UNDO: u16 = 14;
/// Requests of API version 1 map directly to ledger entries. Plans have a grace period, periods name their plan, and add-ons
/// can end.
pub const SINGLE_LEDGER: u16 = 14;
/// A terminal can be reset twice in a row, and can report that its storage has failed.
pub const TERMINAL_FAULTS: u16 = 14;
/// Each change that a restore repeats has its own audit record.
pub const RESTORE_AUDIT: u16 = 14;
/// Rules see license changes, customers and network facts, and can have flags of their own.
pub const BUSINESS_RULES: u16 = 14;

// Level 15

/// Renewals, conversions, add-ons and later plans take nothing that is paid for, and a voided or canceled license does not
/// start later.
pub const EXACT_PAID_TIME: u16 = 15;
/// A device's home networks tell its terminal from a copy, and no terminal is restricted as a clone without evidence.
pub const HOME_NETWORKS: u16 = 15;
/// Codes that name only a plan get the entitlements of its earlier codes, if the catalog lacks it.
pub const PLANS_FROM_CODES: u16 = 15;
/// A change of provider or country counts as one to a fixed line, if no MMDB file knows the kind of network and the device
/// does not move like a mobile terminal.
pub const INFERRED_FIXED_LINES: u16 = 15;
/// The paid time of an import is signalled as `imported`, and not as a payment.
pub const IMPORT_SIGNALS: u16 = 15;
/// A rule can have a `title` and a `summary`.
pub const RULE_TITLES: u16 = 15;
/// A flag keeps the values of the signals that its rule counted.
pub const FLAG_OBSERVATIONS: u16 = 15;
/// Authorizers report devices that a queue refuses while they are far above their share of the service.
pub const FAIR_SHARES: u16 = 15;
/// A rollout counts a terminal only while it works on the new version, can require a running version, and holds back the
/// terminals of later stations.
pub const OBSERVED_UPDATES: u16 = 15;
/// A command to re-key is obeyed only if the cluster has granted the re-key.
pub const GRANTED_REKEYS: u16 = 15;
/// A unit number does not identify a device, because a station that was restored from a backup uses numbers again.
pub const REUSED_UNIT_NUMBERS: u16 = 15;
/// A token can belong to one reseller, and a reseller can have a quota.
pub const RESELLER_TOKENS: u16 = 15;
/// A period can be a trial, and the plan of a code follows a trial that the code extends.
pub const TRIALS: u16 = 15;
/// The audit log counts the licenses that a write creates.
pub const AUDITED_CREATIONS: u16 = 15;

// Level 16

/// The leader refuses the events that only `legacy` modules apply.
pub const RETIRED_EVENTS: u16 = 16;
/// Revoking an admin suspends the `admin` and `operator` tokens that it issued.
pub const TOKEN_SUSPENSIONS: u16 = 16;
/// The state records the last entry that rewrapped secrets, so that nodes know which backups need an old device key.
pub const REWRAP_INDEX: u16 = 16;
/// While the leader distrusts a long jump of its clock, leases and purchases allow for both times.
pub const DOUBTED_JUMPS: u16 = 16;
/// The state lists what was erased. An erasure covers former licenses, and the reasons for codes, cases, exemptions and
/// pending writes.
pub const LISTED_ERASURES: u16 = 16;
/// A restore repeats security changes in batches, and defers those whose subject it has lost.
pub const REPEATED_CHANGES: u16 = 16;
/// Paid time carries its plan, and one timeline says which plan applies. New plans have a grace period.
pub const TIMELINE: u16 = 16;
