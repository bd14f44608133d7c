//! How detection differed at earlier feature levels. These results must never change.

use crate::apply::working_state::WorkingState;
use crate::features;
use crate::rules::rule::{Rule, RuleSet};
use crate::state::State;
use crate::vocabulary::subject::FlagSubject;

// Events that were declined

/// Before feature level 12, `UsageReported` was declined.
pub(super) fn refuses_usage_reports(state: &State) -> bool {
    !state.has_level(features::AUTHORIZERS)
}

/// Before feature level 13, `ServiceAddressesSeen` was declined.
pub(super) fn refuses_service_addresses(state: &State) -> bool {
    !state.has_level(features::SERVICE_ADDRESSES)
}

/// Before feature level 14, `ConnectionsLeaked` was declined.
pub(super) fn refuses_connection_leaks(state: &State) -> bool {
    !state.has_level(features::CONNECTION_LEAKS)
}

/// Before feature level 14, `NetworksDescribed` was declined.
pub(super) fn refuses_network_facts(state: &State) -> bool {
    !state.has_level(features::BUSINESS_RULES)
}

/// Before feature level 14, `CustomerKeySet` was declined.
pub(super) fn refuses_customer_key(state: &State) -> bool {
    !state.has_level(features::BUSINESS_RULES)
}

/// Before feature level 14, an exception could not name the kinds of subject that this level added.
pub(super) fn refuses_subject(state: &State, subject: &FlagSubject) -> bool {
    !state.has_level(features::BUSINESS_RULES) && !subject.is_released()
}

/// Before feature level 15, a set was declined if members of the level in force could not parse it, because all members
/// must agree. A back-test may run any set on any part of the history.
pub(super) fn refuses_rules(state: &WorkingState, set: &RuleSet) -> bool {
    state.trial.is_none()
        && (!state.has_level(11) && set.needs_level_11()
            || !state.has_level(12) && set.needs_level_12()
            || !state.has_level(features::BUSINESS_RULES) && set.is_newer_than(13)
            || !state.has_level(features::IMPORT_SIGNALS) && set.is_newer_than(14))
}

// Signals

/// Before feature level 11, active devices were not counted.
pub(super) fn counts_no_active_devices(state: &State) -> bool {
    !state.has_level(features::ACTIVE_DEVICE_COUNTS)
}

/// Before feature level 11, a terminal that waited its turn to reconnect could count as silent.
pub(super) fn ignores_login_delays(state: &State) -> bool {
    !state.has_level(features::LOGIN_SPREAD)
}

/// Before feature level 11, exchanged hardware components were not detected.
pub(super) fn ignores_exchanged_parts(state: &State) -> bool {
    !state.has_level(features::PART_EXCHANGES)
}

/// Before feature level 11, rejection summaries also counted the refused codes that exist.
pub(super) fn counts_refused_codes_in_summaries(state: &State) -> bool {
    !state.has_level(features::REFUSED_CODES)
}

/// Before feature level 15, the paid time of an import was signalled as a payment.
pub(super) fn signals_imports_as_payments(state: &State) -> bool {
    !state.has_level(features::IMPORT_SIGNALS)
}

/// Before feature level 15, only an MMDB file could identify a fixed line.
pub(super) fn infers_no_fixed_lines(state: &State) -> bool {
    !state.has_level(features::INFERRED_FIXED_LINES)
}

/// Before feature level 15, devices had service addresses, but no homes.
pub(super) fn learns_no_homes(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

// Rules

/// Before feature level 11, any change to a rule emptied its buckets.
pub(super) fn resets_changed_rules(state: &State) -> bool {
    !state.has_level(features::RULE_REPLACEMENT)
}

/// Before feature level 11, only an identical rule took over the progress of an old one.
pub(super) fn unchanged_rule<'a>(old: &Rule, adopted: &'a RuleSet) -> Option<&'a Rule> {
    adopted.get(&old.name).filter(|new| *new == old)
}

/// Before feature level 14, every rule had a fixed maximum of buckets. Rules under test would run at the current level,
/// whatever level the history has.
pub(super) fn caps_all_keys(state: &WorkingState) -> bool {
    !state.has_level(features::FLEET_SIZED_BUCKETS)
        && !state.trial.as_ref().is_some_and(|trial| trial.rules_are_given || trial.beside.is_some())
}

// Flags

/// Before feature level 11, a flag did not store its origin.
pub(super) fn stores_no_origin(state: &State) -> bool {
    !state.has_level(features::FLAG_CONTEXT)
}

/// Before feature level 11, a flag did not store the name of its signal, except in a back-test.
pub(super) fn signal_name(state: &WorkingState) -> Option<String> {
    (!state.has_level(features::FLAG_CONTEXT) && state.trial.is_none()).then(String::new)
}

/// Before feature level 12, clearing a flag did not lift a restriction that awaited a challenge answer.
pub(super) fn keeps_restriction_of_cleared_flag(state: &State) -> bool {
    !state.has_level(features::OWNER_RECOVERY)
}

/// Before feature level 12, clearing a flag did not itself end a case without a step.
pub(super) fn keeps_case_of_cleared_flag(state: &State) -> bool {
    !state.has_level(features::OWNER_RECOVERY)
}

/// Before feature level 14, closing a flag started a cool-down, even if it was confirmed and only notified.
pub(super) fn always_starts_cool_down(state: &State) -> bool {
    !state.has_level(features::RULE_BREAKERS)
}

/// Before feature level 15, a flag did not store the values of its signals.
pub(super) fn stores_no_observations(state: &State) -> bool {
    !state.has_level(features::FLAG_OBSERVATIONS)
}
