//! Every maximum in one place, with the relations between them checked at compile time.

/// The maximum size of a message from a terminal, in bytes. The largest is an activation: 507 bytes with eight
/// components.
pub const MESSAGE_BYTES_MAX: usize = 2048;
/// Events in one batch, routine heartbeats not counted.
pub const BATCH_EVENTS_MAX: usize = 4096;
/// Routine heartbeats in one batch.
pub const BATCH_HEARTBEATS_MAX: usize = 16_384;
/// One encoded batch, in bytes; a forwarded batch must fit into one message between peers.
pub const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// One encoded event, in bytes.
pub const EVENT_BYTES_MAX: usize = 256 * 1024;
/// One frame of the log, in bytes.
pub const FRAME_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A segment is closed once it is this large, in bytes.
pub const SEGMENT_BYTES_TARGET: u64 = 64 * 1024 * 1024;

/// A user-supplied file, in bytes: a configuration, a rule, a key, an offer.
pub const FILE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A file that grows with the fleet, in bytes: a list, a manifest, a proof.
pub const LARGE_FILE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The name of a NATS user, in bytes.
pub const SOURCE_NAME_BYTES_MAX: usize = 32;
/// The name of an app on a terminal, as its agent's configuration lists it.
pub const APP_NAME_BYTES_MAX: usize = 32;
/// A region's name.
pub const REGION_NAME_BYTES_MAX: usize = 32;
/// `<region>.<source>`, or `<region>.gate.<device>`.
pub const SOURCE_ID_BYTES_MAX: usize = REGION_NAME_BYTES_MAX + 1 + 35;

/// Components of a fingerprint (protocol.md rule 23).
pub const COMPONENTS_MAX: usize = 8;
/// The raw value of one component, in bytes.
pub const COMPONENT_VALUE_BYTES_MAX: usize = 64;
/// A lot's SKU, in bytes.
pub const SKU_BYTES_MAX: usize = 64;
/// Entries of one manifest, about 7 MB; larger exports come in parts.
pub const MANIFEST_ENTRIES_MAX: usize = 16_384;

/// A license token, in bytes; it is sent in encrypted replies.
pub const LICENSE_TOKEN_BYTES_MAX: usize = 1536;
/// A signed update offer, in bytes; it is sent in unencrypted replies.
pub const UPDATE_OFFER_BYTES_MAX: usize = 1536;
/// Lots that one offer names.
pub const UPDATE_LOTS_MAX: usize = 16;
/// The name of an artifact's kind, which is passed to the terminal's hook.
pub const UPDATE_KIND_BYTES_MAX: usize = 32;
/// Download URLs of one artifact.
pub const UPDATE_URLS_MAX: usize = 4;
/// One download URL, in bytes.
pub const UPDATE_URL_BYTES_MAX: usize = 255;
/// The maximum number of devices in a rollout's first phase, and in one device group.
pub const UPDATE_CHOSEN_MAX: usize = 10_000;
/// Groups of devices.
pub const GROUPS_MAX: usize = 256;
/// The name of a group, in bytes.
pub const GROUP_NAME_BYTES_MAX: usize = 32;
/// Windows of a rollout.
pub const UPDATE_WINDOWS_MAX: usize = 8;
/// The tail of an install hook's output, in bytes.
pub const UPDATE_WORDS_BYTES_MAX: usize = 160;
/// Phases of a rollout.
pub const UPDATE_PHASES_MAX: usize = 8;
/// Codes that one `CodesIssued` event carries.
pub const CODES_PER_EVENT_MAX: usize = 4096;
/// Codes of one `muster code issue`.
pub const CODES_PER_ISSUE_MAX: usize = 100_000;
/// 25 years: one credit, and what a reseller without a quota sells. A month in milliseconds, sent by mistake, exceeds it.
pub const TERM_SECONDS_MAX: u64 = 25 * 366 * 86_400;
/// The label or reference of a unit, a code or a license, in characters.
pub const NAMING_CHARS_MAX: usize = 64;
/// The longest grace period of a plan.
pub const GRACE_SECONDS_MAX: u32 = 30 * 86_400;
/// Labels that one `UnitsLabelled` event carries.
pub const LABELS_PER_EVENT_MAX: usize = 512;

/// A ticket is valid this long, in log time (protocol.md rule 1).
pub const TICKET_MILLIS_MAX: u64 = 60_000;
/// Pending successors of an epoch (protocol.md rule 5).
pub const PENDING_SUCCESSORS_MAX: usize = 4;
/// Content digests kept per device (protocol.md rule 2).
pub const CONTENT_DIGESTS_MAX: usize = 8;
/// Width of the sequence window (RFC 6479 style).
pub const WINDOW_WIDTH: u32 = 64;
/// The cooldown after a re-key, in milliseconds of log time, during which the cluster grants no other re-key without a
/// reason. An agent waits an hour by its own clock; the difference allows for a delayed first request.
pub const REKEY_REST_MILLIS: u64 = 45 * 60_000;
/// How often a device may present the code of its own license during that cooldown. It is at most the number of
/// superseded epochs that are kept, so an epoch that another holder of the code superseded can still be resumed.
pub const REACTIVATIONS_MAX: usize = 2;
/// How far a re-key's claimed epoch may be ahead of the latest one known to the cluster (protocol.md rule 6).
pub const EPOCH_CLAIM_JUMP_MAX: u32 = 1024;

/// Spooled bodies in one heartbeat, chosen so that it still fits into one packet on most networks.
pub const SPOOLED_BODIES_MAX: usize = 32;
/// Heartbeat bodies that a terminal may keep during outages, and that a node accepts from it at once.
pub const SPOOL_BODIES_MAX: usize = 512;

/// Entries of one `RejectionSummary`; what does not fit is counted in its overflow.
pub const REJECTION_ENTRIES_MAX: usize = 64;
/// Entries of one `ConnectionsLeaked`; further devices wait for the next one.
pub const LEAK_ENTRIES_MAX: usize = 256;
/// Entries of one `CodesRefused`; what does not fit is counted in its overflow.
pub const REFUSED_CODES_MAX: usize = 32;
/// Entries of one `UsageReported` or `ServiceAddressesSeen`.
pub const USAGE_ENTRIES_MAX: usize = 512;
/// The longest window of a usage report, in seconds.
pub const USAGE_WINDOW_SECONDS_MAX: u32 = 300;
/// The longest lifetime of an access token, in seconds.
pub const ACCESS_TOKEN_SECONDS_MAX: u64 = 3_600;
/// The text of all detection rules in force, in bytes.
pub const RULES_BYTES_MAX: usize = 48 * 1024;
/// Simultaneous exceptions from detection rules.
pub const ALLOWANCES_MAX: usize = 1_024;
/// The length of a node's rejection summary window, in milliseconds.
pub const REJECTION_WINDOW_MILLIS: u64 = 2_000;

/// A lease is renewed after an eighth of its time, so that several attempts may fail before it ends.
pub const RENEWALS_PER_LEASE: u64 = 8;
/// The sustained interval at which a device may resume its session, and so renew its lease, in milliseconds.
pub const RESUME_INTERVAL_MILLIS_MIN: u64 = 30_000;

/// Nodes compare their state digests at multiples of this index; in large fleets at larger intervals, which are
/// multiples too.
pub const DIGEST_INDEX_INTERVAL: u64 = 64;

const _: () = {
    assert!(EVENT_BYTES_MAX < BATCH_BYTES_MAX);
    assert!(BATCH_BYTES_MAX < FRAME_BYTES_MAX);
    assert!(REGION_NAME_BYTES_MAX + 1 + SOURCE_NAME_BYTES_MAX <= SOURCE_ID_BYTES_MAX);
    assert!((FRAME_BYTES_MAX as u64) < SEGMENT_BYTES_TARGET);
    assert!(BATCH_HEARTBEATS_MAX * 24 < BATCH_BYTES_MAX);
    assert!(CODES_PER_EVENT_MAX * 16 < EVENT_BYTES_MAX);
    assert!(LABELS_PER_EVENT_MAX * (16 + 8 + 4 * NAMING_CHARS_MAX) < EVENT_BYTES_MAX);
    assert!(MESSAGE_BYTES_MAX < EVENT_BYTES_MAX);
    assert!(RULES_BYTES_MAX < EVENT_BYTES_MAX);
    assert!(LICENSE_TOKEN_BYTES_MAX < MESSAGE_BYTES_MAX);
    // Lengths that the formats encode in one or two bytes.
    assert!(SKU_BYTES_MAX <= u8::MAX as usize && COMPONENT_VALUE_BYTES_MAX <= u16::MAX as usize);
    // The largest offer: fixed fields, a SKU, kind, URLs, signature.
    assert!(
        91 + SKU_BYTES_MAX + UPDATE_KIND_BYTES_MAX + 2 + UPDATE_URLS_MAX * (1 + UPDATE_URL_BYTES_MAX) + 96
            <= UPDATE_OFFER_BYTES_MAX
    );
    // The ids of the first phase's devices must fit together with an offer and a plan.
    assert!(16 * UPDATE_CHOSEN_MAX + UPDATE_OFFER_BYTES_MAX + 4_096 < EVENT_BYTES_MAX);
    assert!(4 * UPDATE_LOTS_MAX <= SKU_BYTES_MAX && UPDATE_URL_BYTES_MAX <= u8::MAX as usize);
    assert!(UPDATE_OFFER_BYTES_MAX < MESSAGE_BYTES_MAX);
    assert!(APP_NAME_BYTES_MAX <= u8::MAX as usize);
    assert!(CONTENT_DIGESTS_MAX as u32 <= WINDOW_WIDTH);
    // The number of spooled bodies must fit in one byte, and the header, bodies and tag must fit in one message.
    assert!(SPOOLED_BODIES_MAX <= u8::MAX as usize && SPOOLED_BODIES_MAX <= SPOOL_BODIES_MAX);
    assert!(40 + 27 + 2 + 25 * SPOOLED_BODIES_MAX + 16 < MESSAGE_BYTES_MAX);
};
/// A working cluster writes an entry every second, so a gap of this length means that it was down.
pub const LOG_PAUSE_MILLIS: u64 = 3_000;
