//! Rejects policies that can have no effect: the rules or lots that they name do not exist, or no step applies to
//! the subjects of their flags.
//!
//! Only files submitted by operators are checked. An adopted policy stays in force when a rule is removed.

use crate::rules::file::{Item, Read, Reader};
use crate::rules::released::Released as _;
use crate::rules::rule::shipped::shipped;
use crate::rules::rule::{Rule, RuleSet};
use crate::rules::signal::Field;
use crate::text::{excerpt, near};
use events::ids::LotId;
use events::vocabulary::shared::FlagKind;
use std::collections::{BTreeMap, BTreeSet};
use toml::de::DeTable;

/// The kinds of flags that the protocol proves without rules.
pub const PROVEN: [FlagKind; 3] = [FlagKind::Clone, FlagKind::Rollback, FlagKind::Tamper];

/// The maximum number of lots that an error lists.
const LOTS_LISTED: usize = 8;

/// What policies can select.
#[derive(Clone, Debug, Default)]
pub struct PolicyTargets {
    /// The rules in force.
    pub rules: BTreeMap<String, FindingType>,
    /// The lots that the cluster knows; none if that is not known here.
    pub lots: Option<BTreeSet<LotId>>,
}

/// The kind and subject of a rule's flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FindingType {
    pub kind: FlagKind,
    /// The field that identifies their subject; `None` if that is not known here.
    pub about: Option<Field>,
}

impl PolicyTargets {
    #[must_use]
    pub fn rules_of(set: &RuleSet) -> BTreeMap<String, FindingType> {
        let finds = |one: &Rule| FindingType { kind: one.raises, about: Some(one.group_by) };
        set.iter().map(|rule| (rule.name.clone(), finds(rule))).collect()
    }

    /// Checks a text of otherwise valid policies. An error gives the line, the closest name, and the available names.
    pub fn check(&self, text: &str) -> Read<()> {
        Reader::rules(text, "policy", |reader, _, policy| self.check_one(reader, policy)).map(drop)
    }

    fn check_one(&self, reader: &Reader<'_>, policy: &Item<'_>) -> Read<()> {
        let Some(policy) = policy.get_ref().as_table() else { return Ok(()) };
        let when = policy.get("when").and_then(|when| when.get_ref().as_table());
        let Some(when) = when else { return Ok(()) };
        let mut raised = BTreeSet::new();
        for item in values(when, "scenario") {
            let name = item.get_ref().as_str().unwrap_or_default();
            // The shipped policies name these rules, and an upgraded cluster can adopt those policies without
            // having the rules.
            let is_later = |one: &&Rule| one.released_since().is_none_or(|level| level > 11);
            let of_newer = || shipped().get(name).filter(is_later).map(|one| one.raises);
            match self.rules.get(name).map(|finds| finds.kind).or_else(of_newer) {
                Some(kind) => drop(raised.insert(kind)),
                None => return reader.refuse(&item.span(), self.no_rule(name)),
            }
        }
        if let Some(lots) = &self.lots {
            for item in values(when, "lot") {
                let name = item.get_ref().as_str().unwrap_or_default();
                if !name.parse().is_ok_and(|lot| lots.contains(&lot)) {
                    return reader.refuse(&item.span(), no_lot(name, lots));
                }
            }
        }
        let kinds = values(when, "flag");
        let is_raised = |item: &Item<'_>| {
            let name = item.get_ref().as_str().unwrap_or_default();
            name == "all" || name.parse().is_ok_and(|kind: FlagKind| raised.contains(&kind))
        };
        match kinds.first() {
            Some(first) if !raised.is_empty() && !kinds.iter().any(is_raised) => {
                let raised: Vec<_> = raised.iter().map(|kind| kind.as_str()).collect();
                let what = format!(
                    "this policy selects nothing: the rules that it names raise only {}; set `flag` to match, or omit it",
                    raised.join(", ")
                );
                reader.refuse(&first.span(), what)
            }
            Some(_) | None => self.check_ladder(reader, policy, when),
        }
    }

    /// Rejects a policy in which no step applies to the subjects of its flags.
    fn check_ladder(&self, reader: &Reader<'_>, policy: &DeTable<'_>, when: &DeTable<'_>) -> Read<()> {
        let texts = |key| values(when, key).iter().filter_map(|item| item.get_ref().as_str());
        let (names, kinds): (Vec<_>, Vec<_>) = (texts("scenario").collect(), texts("flag").collect());
        let is_meant = |(name, finds): &(&String, &FindingType)| match names.is_empty() {
            true => kinds.contains(&finds.kind.as_str()),
            false => names.contains(&name.as_str()),
        };
        let found = self.rules.iter().filter(is_meant).map(|(_, finds)| finds.about);
        let is_proven = |kind: &&FlagKind| names.is_empty() && kinds.contains(&kind.as_str());
        let proven =
            PROVEN.iter().filter(is_proven).flat_map(|kind| proven_about(*kind)).map(|about| Some(*about));
        let Some(about) =
            found.chain(proven).collect::<Option<BTreeSet<_>>>().filter(|about| !about.is_empty())
        else {
            return Ok(());
        };
        let applies = |step: &Item<'_>| {
            let has = |name: &str| step.get_ref().as_table().is_some_and(|step| step.contains_key(name));
            let of_device = about.iter().any(|about| matches!(about, Field::Device | Field::Subject));
            has("notify") || if has("ban_source") { about.contains(&Field::Source) } else { of_device }
        };
        match policy.get("ladder") {
            Some(ladder) if !values(policy, "ladder").iter().any(applies) => {
                let about: Vec<_> = about.iter().map(|about| about.as_str()).collect();
                let what = format!(
                    "this policy does nothing: each of its flags is about one {}, to which no step here applies. Send a notification with \
                     notify = true, or change the rule's `group_by` to a subject that the step applies to",
                    about.join(" or one ")
                );
                reader.refuse(&ladder.span(), what)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn no_rule(&self, name: &str) -> String {
        let known: Vec<_> = self.rules.keys().map(String::as_str).collect();
        let there = match known.is_empty() {
            true => "none is adopted yet (`muster rule adopt`)".to_owned(),
            false => format!("there are {}", known.join(", ")),
        };
        format!("no rule `{}` is in force{}; {there}", excerpt(name), meant(name, known))
    }
}

/// The possible subjects of a flag that the protocol proves.
const fn proven_about(kind: FlagKind) -> &'static [Field] {
    match kind {
        FlagKind::Clone | FlagKind::Rollback => &[Field::Device],
        // The subject is never the device that the record names.
        FlagKind::Tamper => &[Field::Record, Field::Lot, Field::Source],
        _ => &[],
    }
}

fn no_lot(name: &str, lots: &BTreeSet<LotId>) -> String {
    let known: Vec<_> = lots.iter().map(ToString::to_string).collect();
    let there = match known.len() {
        0 => "no lots are registered yet".to_owned(),
        1..=LOTS_LISTED => format!("there are {}", known.join(", ")),
        some => format!("`muster lot list` shows all {some}"),
    };
    let meant = meant(name, known.iter().map(String::as_str));
    format!("the cluster knows no lot `{}`{meant}; {there}", excerpt(name))
}

/// Suggests the name that was probably meant. It precedes the list of all names, which may be long.
fn meant<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    near::near(name, known).map_or_else(String::new, |nearest| format!(" (did you mean `{nearest}`?)"))
}

/// One value or a list of them.
fn values<'b, 'i>(when: &'b DeTable<'i>, key: &str) -> &'b [Item<'i>] {
    match when.get(key) {
        None => &[],
        Some(item) => item.get_ref().as_array().map_or(std::slice::from_ref(item), |array| array),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy;

    fn checked(when: &str) -> Result<(), (usize, String)> {
        let text = format!("[policy.own]\nladder = [{{ notify = true }}]\nwhen = {{ {when} }}\n");
        assert!(policy::read(&text).is_ok(), "{when}");
        let there = PolicyTargets {
            rules: [
                (
                    "card-farm".to_owned(),
                    FindingType { kind: FlagKind::Simulator, about: Some(Field::Address) },
                ),
                ("old-farm".to_owned(), FindingType { kind: FlagKind::Flood, about: None }),
            ]
            .into(),
            lots: Some([LotId::from_bytes([1, 2, 3, 4])].into()),
        };
        there.check(&text).map_err(|error| (error.line, error.what))
    }

    #[test]
    fn a_policy_for_an_unknown_rule_or_lot_is_rejected_with_a_suggestion() {
        let lot = LotId::from_bytes([1, 2, 3, 4]);
        for right in [
            "flag = \"clone\"".to_owned(),
            "scenario = \"card-farm\"".to_owned(),
            "scenario = \"card-farm\", flag = [\"clone\", \"simulator\"]".to_owned(),
            "scenario = \"card-farm\", flag = \"all\"".to_owned(),
            format!("flag = \"clone\", lot = \"{lot}\""),
        ] {
            assert_eq!(checked(&right), Ok(()), "{right}");
        }
        let (line, what) = checked("scenario = [\"card-farm\", \"card-fram\"]").unwrap_err();
        assert_eq!(line, 3);
        assert_eq!(
            what,
            "no rule `card-fram` is in force (did you mean `card-farm`?); there are card-farm, old-farm"
        );
        let other = LotId::from_bytes([1, 2, 3, 5]);
        let (line, what) = checked(&format!("flag = \"clone\", lot = \"{other}\"")).unwrap_err();
        assert!(line == 3 && what.contains(&format!("did you mean `{lot}`?")), "{what}");
        let (line, what) = checked("scenario = \"card-farm\", flag = \"clone\"").unwrap_err();
        assert!(line == 3 && what.contains("raise only simulator"), "{what}");
        let nothing = PolicyTargets::default()
            .check("[policy.own]\nwhen = { scenario = \"card-farm\" }\nladder = [{ notify = true }]");
        assert!(nothing.unwrap_err().what.contains("none is adopted yet"));
    }

    #[test]
    fn a_policy_whose_steps_cannot_apply_to_the_subjects_of_its_flags_is_rejected() {
        let set = "[scenario.SCENARIO]\non = \"resumed\"\ngroup_by = \"GROUP\"\ncapacity = 99\nleak_every = \"1h\"\n\
                   raises = \"simulator\"\n";
        let set = ["address", "device", "source"]
            .map(|group| set.replace("SCENARIO", &format!("by-{group}")).replace("GROUP", group));
        let there = |set: &[String]| {
            let rules = PolicyTargets::rules_of(&RuleSet::read_adopted(&set.concat()).unwrap());
            PolicyTargets { rules, lots: None }
        };
        let policy =
            |when: &str, step: &str| format!("[policy.own]\nwhen = {{ {when} }}\nladder = [{{ {step} }}]\n");
        let (restrict, ban, notify) = ("restrict = \"1d\"", "ban_source = \"1d\"", "notify = true");
        for (when, step, is_good) in [
            ("scenario = \"by-address\"", restrict, false),
            ("scenario = \"by-address\"", ban, false),
            ("scenario = \"by-address\"", notify, true),
            ("scenario = \"by-device\"", restrict, true),
            ("scenario = \"by-device\"", ban, false),
            ("scenario = \"by-source\"", ban, true),
            ("scenario = [\"by-address\", \"by-device\"]", restrict, true),
            ("flag = \"simulator\"", restrict, true),
            ("flag = \"clone\"", restrict, true),
            ("flag = \"zombie\"", restrict, true),
            ("flag = \"clone\"", ban, false),
            ("flag = \"tamper\"", restrict, false),
            ("flag = \"tamper\"", ban, true),
            ("flag = [\"tamper\", \"clone\"]", restrict, true),
            ("flag = \"all\"", notify, true),
        ] {
            let checked = there(&set).check(&policy(when, step));
            assert_eq!(checked.is_ok(), is_good, "{when}, {step}: {checked:?}");
        }
        let error = there(&set[..1]).check(&policy("flag = \"simulator\"", restrict)).unwrap_err();
        assert!(error.line == 3 && error.what.contains("is about one address"), "{error}");
        assert!(there(&set[..1]).check(&policy("flag = [\"simulator\", \"clone\"]", restrict)).is_ok());
    }

    #[test]
    fn all_policies_that_select_nothing_are_reported_together() {
        let policy = |name: &str| {
            format!("[policy.{name}]\nwhen = {{ scenario = \"{name}\" }}\nladder = [{{ notify = true }}]\n")
        };
        let wrong = PolicyTargets::default().check(&[policy("a"), policy("b")].concat()).unwrap_err();
        assert_eq!(wrong.lines().map(|(line, _)| line).collect::<Vec<_>>(), [2, 5]);
    }
}
