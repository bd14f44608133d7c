//! The impact of a write, as counts and as text.

use super::license_details::LicenseTerm;
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::bulk_change::{Harm, Hits};
use crate::view::legacy;
use events::ids::DeviceId;
use events::vocabulary::billing::LedgerChange;
use events::vocabulary::{Event, WriteGuarded};
use serde::{Deserialize, Serialize};

/// The impact of a write. A write without adverse effects has the count 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Impact {
    /// The number of affected terminals, codes and units. This is the number to confirm.
    pub count: u32,
    /// Terminals among them that have an active license.
    pub licensed: u32,
    /// Terminals of the fleet that are neither revoked nor retired.
    pub fleet: u32,
    pub effects: Vec<ImpactEffect>,
    /// The first affected devices.
    pub devices: Vec<DeviceId>,
    /// The write needs a second approver.
    pub needs_second_person: bool,
    /// Such as `297 of 304 terminals lose their service now`.
    pub says: String,
    /// Anything else to know before confirming, such as paid time that the write does not restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// In a dry run of one payment, refund, hold, cancellation or undo under `/v2`: the license afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Box<LicenseTerm>>,
    /// For a change of one license under `/v2`: a shop may keep charging, unless it is told of this pause or cancellation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shop_keeps_billing: Option<bool>,
}

/// One effect of a write, with its count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ImpactEffect {
    /// `loses_service`, `loses_service_later`, `throttled`, `challenged`, `rekeyed`, `readmitted`, `updated`,
    /// `hit_by_rules`, `code_voided`, `unit_refused`, `loses_entitlements`, `key_bound`, `key_unbound`, `retired` or
    /// `unattached_reduced`.
    /// `extended`, `resumed`, `upgraded`, `license_created` and `unattached_changed` remove no service, and are not in
    /// the `count` of the impact.
    /// Later versions may add more.
    pub effect: String,
    pub count: u32,
    /// A description of what an undo cannot restore; null if it restores everything.
    pub irreversible: Option<String>,
}

/// The texts that describe an effect.
struct Words {
    harm: Harm,
    effect: &'static str,
    /// The text after the number; `{}` is replaced with, for example, `of 304 terminals`.
    will: &'static str,
    did: &'static str,
    irreversible: Option<&'static str>,
}

const fn words(harm: Harm, effect: &'static str, will: &'static str, did: &'static str) -> Words {
    Words { harm, effect, will, did, irreversible: None }
}

/// The plural phrases at the start of an effect's text, each with its singular.
const SINGULARS: [(&str, &str); 13] = [
    ("licenses are", "license is"),
    ("licenses were", "license was"),
    ("licenses without a device are", "license without a device is"),
    ("licenses without a device were", "license without a device was"),
    ("licenses without a device lose", "license without a device loses"),
    ("licenses without a device lost", "license without a device lost"),
    ("revoked terminals are", "revoked terminal is"),
    ("revoked terminals were", "revoked terminal was"),
    ("devices and sources get", "device or source gets"),
    ("devices and sources were", "device or source was"),
    ("codes become", "code becomes"),
    ("codes became", "code became"),
    ("units of", "unit of"),
];

const WORDS: [Words; 20] = [
    Words {
        irreversible: Some("retiring cannot be undone: the devices' keys are deleted"),
        ..words(Harm::Retired, "retired", "{} get retired", "{} were retired")
    },
    words(Harm::LosesService, "loses_service", "{} lose their service now", "{} lost their service"),
    words(
        Harm::LosesServiceLater,
        "loses_service_later",
        "{} lose their service earlier than agreed",
        "{} had their license shortened",
    ),
    words(Harm::LosesEntitlements, "loses_entitlements", "{} lose entitlements", "{} lost entitlements"),
    words(Harm::Extended, "extended", "{} have their license extended", "{} had their license extended"),
    words(Harm::Resumed, "resumed", "{} get their license resumed", "{} had their license resumed"),
    words(
        Harm::Upgraded,
        "upgraded",
        "{} change plans and keep all their entitlements",
        "{} changed plans and kept all their entitlements",
    ),
    words(
        Harm::KeyBound,
        "key_bound",
        "{} will need their hardware key to open a session",
        "{} were bound to their hardware key",
    ),
    words(
        Harm::KeyUnbound,
        "key_unbound",
        "{} lose the protection of their hardware key",
        "{} were unbound from their hardware key",
    ),
    words(Harm::LicenseCreated, "license_created", "licenses are created", "licenses were created"),
    words(
        Harm::UnattachedChanged,
        "unattached_changed",
        "licenses without a device are changed",
        "licenses without a device were changed",
    ),
    words(
        Harm::UnattachedReduced,
        "unattached_reduced",
        "licenses without a device lose service or entitlements",
        "licenses without a device lost service or entitlements",
    ),
    words(Harm::Throttled, "throttled", "{} are throttled", "{} were throttled"),
    Words {
        irreversible: Some("a challenge cannot be undone"),
        ..words(Harm::Challenged, "challenged", "{} must prove their identity", "{} were challenged")
    },
    Words {
        irreversible: Some("a re-key command cannot be undone"),
        ..words(
            Harm::Rekeyed,
            "rekeyed",
            "{} must renew their keys",
            "{} received a command to renew their keys",
        )
    },
    Words {
        irreversible: Some("reinstating cannot be undone: it clears their flags"),
        ..words(
            Harm::Readmitted,
            "readmitted",
            "revoked terminals are allowed to operate again",
            "revoked terminals were reinstated",
        )
    },
    Words {
        irreversible: Some("an installed update cannot be undone; an undo aborts the rollout"),
        ..words(Harm::Updated, "updated", "{} get the update", "{} get the update")
    },
    Words {
        irreversible: Some(
            "adopting rules cannot be undone: to revert, adopt the previous rules and reverse the resulting cases",
        ),
        ..words(
            Harm::HitByRules,
            "hit_by_rules",
            "devices and sources get an automated action, unless the circuit breaker blocks it",
            "devices and sources were due for an automated action",
        )
    },
    Words {
        irreversible: Some("after an undo, customers whose code was refused meanwhile must type it again"),
        ..words(Harm::CodeVoided, "code_voided", "codes become void", "codes became void")
    },
    Words {
        irreversible: Some("revoking a station cannot be undone"),
        ..words(
            Harm::UnitRefused,
            "unit_refused",
            "units of the station's quota can no longer be imported",
            "units of the station's quota can no longer be imported",
        )
    },
];

impl Impact {
    /// The impact of a write without adverse effects.
    #[must_use]
    pub fn none() -> Self {
        Impact { says: Impact::default().sentence(false), ..Impact::default() }
    }

    /// Adds the impact of another part of the same list.
    pub fn add(&mut self, part: Impact) {
        for effect in part.effects {
            match self.effects.iter_mut().find(|known| known.effect == effect.effect) {
                Some(known) => known.count = known.count.saturating_add(effect.count),
                None => self.effects.push(effect),
            }
        }
        self.count = self.count.saturating_add(part.count);
        self.licensed = self.licensed.saturating_add(part.licensed);
        self.fleet = part.fleet;
        self.warning = self.warning.take().or(part.warning);
        self.needs_second_person |= part.needs_second_person;
        self.says = self.sentence(false);
    }

    /// What an undo cannot restore.
    pub fn irreversible(&self) -> impl Iterator<Item = &str> {
        self.effects.iter().filter_map(|effect| effect.irreversible.as_deref())
    }

    /// The count, including targets that only benefit from the write.
    #[must_use]
    pub fn total(&self) -> u32 {
        self.effects.iter().fold(0, |sum, effect| sum.saturating_add(effect.count))
    }

    #[must_use]
    pub fn takes_service(&self) -> bool {
        self.effects.iter().any(|effect| effect.effect == "loses_service")
    }

    fn sentence(&self, is_past: bool) -> String {
        let of_fleet = format!("of {} terminals", self.fleet);
        let clause = |ImpactEffect { effect, count, .. }: &ImpactEffect| {
            let known = WORDS.iter().find(|words| words.effect == effect);
            let words = known.map_or(effect.as_str(), |words| if is_past { words.did } else { words.will });
            match SINGULARS.into_iter().find(|(plural, _)| *count == 1 && words.starts_with(plural)) {
                Some((plural, singular)) => format!("1 {}", words.replace(plural, singular)),
                None => format!("{count} {}", words.replace("{}", &of_fleet)),
            }
        };
        match self.effects.is_empty() {
            true => "it does not reduce anyone's current service".to_owned(),
            false => self.effects.iter().map(clause).collect::<Vec<_>>().join(", and "),
        }
    }
}

impl WorkingState {
    pub(crate) fn impact(&self, hits: &Hits, is_past: bool) -> Impact {
        let effect = |words: &Words| {
            let irreversible = legacy::irreversible_part(self, words.harm).or(words.irreversible);
            let (effect, irreversible) = (words.effect.to_owned(), irreversible.map(ToOwned::to_owned));
            Some(ImpactEffect { effect, count: *hits.harms.get(&words.harm)?, irreversible })
        };
        let impact = Impact {
            count: hits.count(),
            licensed: hits.licensed,
            fleet: hits.fleet,
            effects: WORDS.iter().filter_map(effect).collect(),
            devices: hits
                .named
                .iter()
                .filter_map(|slot| self.stored_handle(*slot))
                .map(|handle| self.device_at(handle))
                .collect(),
            ..Impact::default()
        };
        Impact { says: impact.sentence(is_past), ..impact }
    }
}

impl Projector {
    /// The impact that the events of this write would have now. For a ban or a rollout, this scans all devices.
    #[must_use]
    pub fn impact_of(&self, write: &WriteGuarded, list: Option<&str>, events: &[Event]) -> Impact {
        let hits = self.state.hits_of(events, write.hit_by_rules);
        let needs_second_person = self.state.needs_second_person(write, list, hits.count());
        Impact { needs_second_person, ..self.state.impact(&hits, false) }
    }

    /// The number of licenses that would lose entitlements through the plan changes among these events.
    #[must_use]
    pub fn downgraded_by(&self, events: &[Event]) -> u32 {
        let changes = events.iter().filter(|event| match event {
            Event::LedgerChanged(event) => matches!(event.change, LedgerChange::RecordPeriod(_)),
            _ => matches!(event, Event::PlanChanged(_) | Event::PlanSelected(_)),
        });
        self.state.hits_of(&Vec::from_iter(changes.cloned()), 0).count()
    }

    /// The adverse impact of the license changes and key bindings among the events of an undo.
    #[must_use]
    pub fn harmed_by(&self, undo: &[Event]) -> Impact {
        let changes = undo.iter().filter(|event| is_harmful_undo(event));
        self.state.impact(&self.state.hits_of(&Vec::from_iter(changes.cloned()), 0), false)
    }
}

/// Whether this event of an undo can remove service or rights.
#[must_use]
pub const fn is_harmful_undo(event: &Event) -> bool {
    matches!(
        event,
        Event::BindingChangeUndone(_)
            | Event::LedgerChanged(_)
            | Event::PlanDefined(_)
            | Event::GracePeriodSet(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_of_one_takes_the_singular() {
        for (count, expected) in [(1, "1 license is created"), (2, "2 licenses are created")] {
            let effects =
                vec![ImpactEffect { effect: "license_created".to_owned(), count, irreversible: None }];
            assert_eq!(Impact { effects, ..Impact::default() }.sentence(false), expected);
        }
        for text in WORDS.iter().flat_map(|words| [words.will, words.did]) {
            assert!(
                text.starts_with("{}") || SINGULARS.iter().any(|(plural, _)| text.starts_with(plural)),
                "{text}"
            );
        }
    }
}
