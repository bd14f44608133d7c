//! Reads rules from one text or several, and checks what concerns the whole set. Each error has its line.

use super::limits::{RELEASED_RULES_MAX, RULES_MAX, TEXT_BYTES_MAX};
use super::{Rule, RuleSet, loops};
use crate::rules::file::{Item, Read, Reader, RuleError};
use crate::rules::signal::SignalKind;
use std::collections::BTreeMap;

/// The position of a rule: the number of its text, and the offset in it.
type TextOffset = (usize, usize);

impl RuleSet {
    /// Whether any rule counts a signal of authorizers.
    #[must_use]
    pub fn counts_usage(&self) -> bool {
        self.iter().flat_map(Rule::signals).any(SignalKind::is_usage)
    }

    /// Parses a text that was already adopted. Its plausibility was checked at adoption, possibly by different rules.
    pub fn read_adopted(text: &str) -> Read<RuleSet> {
        RuleSet::read_checked(&[("", text)], true, |_| None).map_err(|(_, error)| error)
    }

    /// `doubt` returns the problem with a rule that parses but is implausible.
    pub(crate) fn read_checked(
        files: &[(&str, &str)],
        is_adopted: bool,
        doubt: impl Fn(&Rule) -> Option<Doubt>,
    ) -> Result<RuleSet, (usize, RuleError)> {
        let mut all = Vec::new();
        for (file, (_, text)) in files.iter().enumerate() {
            let read = Reader::rules(text, "rule", |reader, name, value| {
                let (offset, rule) = reader.adopted(is_adopted).rule(name, value)?;
                let Some((field, what)) = doubt(&rule) else { return Ok((offset, rule)) };
                let item = value.get_ref().as_table().and_then(|fields| fields.get(field));
                reader.refuse(&item.map_or_else(|| name.span(), Item::span), what)
            });
            let read = read.map_err(|error| (file, error))?;
            all.extend(read.into_iter().map(|(offset, rule)| ((file, offset), rule)));
        }
        let refuse = |(file, offset): TextOffset, what: String| {
            let text = files.get(file).map_or("", |(_, text)| *text);
            (file, RuleError::at(text, Some(offset..offset), what))
        };
        let excess = all.iter().filter(|(_, one)| !one.has_own_flags).nth(RELEASED_RULES_MAX);
        if let Some((place, first)) = excess.or(all.get(RULES_MAX)) {
            let what = format!(
                "a set has at most {RELEASED_RULES_MAX} rules with `raises` and {RULES_MAX} in all, and [rule.{}] \
                 exceeds that limit; there are {}. Merge rules that differ in only one value by using a list in `where`",
                first.name,
                all.len()
            );
            return Err(refuse(*place, what));
        }
        let (mut places, mut set, mut bytes) = (BTreeMap::new(), RuleSet::default(), 0);
        for (place, rule) in all {
            if let Some((file, _)) = places.get(&rule.name) {
                let other = files.get(*file).map_or("", |(name, _)| *name);
                let what = format!("[rule.{}] is also in {other}; rename one of them", rule.name);
                return Err(refuse(place, what));
            }
            // An empty line separates two rules.
            bytes += rule.text().len() + usize::from(!set.is_empty());
            if bytes > TEXT_BYTES_MAX {
                let what = format!(
                    "with [rule.{}] the set has {bytes} bytes, and at most {TEXT_BYTES_MAX} are allowed; shorten `description` and \
                     `false_positives`, or lists in `where`",
                    rule.name
                );
                return Err(refuse(place, what));
            }
            places.insert(rule.name.clone(), place);
            set.rules.insert(rule.name.clone(), rule);
        }
        if let Some(chain) = loops::find(&set) {
            let first = chain.first().map_or("", |rule| rule.name.as_str());
            return Err(refuse(places.get(first).copied().unwrap_or_default(), sets_itself_off(&chain)));
        }
        Ok(set)
    }
}

/// Builds the error for a cycle: `[rule.a] raises itself: …`
fn sets_itself_off(chain: &[&Rule]) -> String {
    let Some(first) = chain.first() else { return String::new() };
    let mut what =
        format!("[rule.{}] raises itself: its `{}` flags are counted by", first.name, first.raises);
    for rule in chain.iter().skip(1) {
        what.push_str(&format!(" [rule.{}], whose `{}` flags are counted by", rule.name, rule.raises));
    }
    what + &format!(
        " [rule.{}]. Name other kinds in `where`, such as where = {{ kind = [\"clone\"] }}",
        first.name
    )
}

/// The field that must be changed, and why.
pub(crate) type Doubt = (&'static str, String);
