//! Describes what an attacker gains by staying just below a detection rule's threshold. The numbers and wording come
//! from the rule itself, so they always match the rules in force.

use ops_present::output::thousands;
use ops_present::times::DAY_MILLIS;
use projector::rule::Rule;
use projector::signal::SignalKind;

/// The maximum number of signals on the first day that raise no flag.
#[must_use]
pub fn first_day(rule: &Rule) -> u64 {
    match rule.capacity {
        0 => 0,
        capacity => u64::from(capacity) + DAY_MILLIS / rule.leak_every_millis,
    }
}

/// The maximum number of signals on each later day.
#[must_use]
#[allow(clippy::cast_precision_loss, reason = "a year has fewer milliseconds than 2^52")]
pub fn later_day(rule: &Rule) -> f64 {
    match rule.capacity {
        0 => 0.0,
        _ => DAY_MILLIS as f64 / rule.leak_every_millis as f64,
    }
}

/// Describes the attacker's daily gains in one sentence.
#[must_use]
pub fn in_words(rule: &Rule) -> String {
    if rule.capacity == 0 {
        return "nothing: the first signal raises the flag".to_owned();
    }
    let group = rule.group_by.as_str();
    let says = rule.says.replace("{count}", &thousands(first_day(rule)));
    let says = says.replace(&format!("{{{group}}}"), &format!("one {group}"));
    // The text after a comma explains a flag, and no flag is raised here.
    let says = match first_day(rule) {
        1 => format!("one `{}` signal", rule.on),
        _ => says.split(", ").next().unwrap_or_default().to_owned(),
    };
    format!("{says} on the first day, then {}: {}", rate(rule.leak_every_millis), brings(rule.on))
}

fn rate(leak_every_millis: u64) -> String {
    match leak_every_millis {
        0..=DAY_MILLIS => format!("{} a day", thousands(DAY_MILLIS / leak_every_millis.max(1))),
        longer => format!("1 in {} days", longer.div_ceil(DAY_MILLIS)),
    }
}

/// What the attacker gains from the activity behind this kind of signal.
const fn brings(signal: SignalKind) -> &'static str {
    match signal {
        SignalKind::Activated => "the licenses that their codes paid for",
        SignalKind::CodeRefused => "no license, since there are 2^100 codes",
        SignalKind::CodeReused => "no license, since a used code cannot activate another one",
        SignalKind::LicenseMoved => "the licenses, because operators transferred them",
        SignalKind::LicenseSuspended => "nothing, since operators suspended the licenses",
        SignalKind::Resumed | SignalKind::Rekeyed | SignalKind::HeardAgain | SignalKind::ChallengePassed => {
            "only what any terminal may do"
        }
        SignalKind::Fork => "use of the licenses, until the original terminal sends a message",
        SignalKind::Replayed => "nothing, since replayed messages are not counted again",
        SignalKind::NotAuthentic => "nothing, and each costs a node one decryption",
        SignalKind::Malformed => "nothing, since they are rejected without being processed",
        SignalKind::DowngradeRefused => "no session, since retired suites are never accepted",
        SignalKind::RateExceeded => "nothing, since they are refused before they reach the log",
        SignalKind::ConnectionLeaked => "nothing, since the nodes close these connections",
        SignalKind::Disobeyed => "heartbeats without a license token",
        SignalKind::Tampered => "terminals that only accept software updates",
        SignalKind::Moved => "use of one license in two places, but not at once",
        SignalKind::FirmwareLowered => "older firmware that is not below an update's minimum version",
        SignalKind::Silent => "offline use, until their license tokens expire",
        SignalKind::ChallengeFailed => "use of the licenses, on terminals that are marked as suspect",
        SignalKind::PartExchanged => "a replaced component in a terminal that keeps working",
        SignalKind::ServiceRateLimited => "nothing, since requests above the limit are refused",
        SignalKind::ServiceOverShare => "the service time that other devices leave unused",
        SignalKind::ServiceShared | SignalKind::ServiceOutdatedToken => "at most the sessions of one device",
        SignalKind::ServiceWithoutHeartbeats | SignalKind::ServiceCrowdedAddress => {
            "use of each license, until its license token expires"
        }
        SignalKind::LicenseChanged => "the service or the money that these changes bring",
        SignalKind::NetworkChanged => "use of the licenses in other places",
        SignalKind::Flag => "use of each license, until a policy acts on that device's own flag",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::rule::shipped;

    #[test]
    fn numbers_and_words_are_those_of_the_rule() {
        let set = shipped();
        let said = |name: &str| in_words(set.get(name).unwrap());
        assert_eq!(
            said("code-guessing-slow"),
            "one source tried 108 codes that do not exist on the first day, then 48 a day: no license, since there are 2^100 codes"
        );
        assert_eq!(
            said("lot-leaks"),
            "3 terminals of one lot were cloned on the first day, then 1 in 10 days: use of each license, until \
             a policy acts on that device's own flag"
        );
        assert_eq!(said("zombie"), "nothing: the first signal raises the flag");
    }

    #[test]
    fn no_placeholder_is_left_in_the_text_of_a_shipped_rule() {
        for rule in shipped().iter() {
            let said = in_words(rule);
            assert!(!said.contains(['{', '}']), "{}: {said}", rule.name);
        }
    }
}
