//! One page of a list of pending decisions, with the form that decides several of them at once.

use super::case_rows::{COLUMNS, List, Row, total};
use super::cases::{CONFIRM, Filter, SHOWN, link, pager};
use super::forms::{Forms, hidden, no_default_button};
use super::labels::Labels;
use super::parts::table;
use super::rule_titles::RuleTitles;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use maud::{Html, html};
use nodes_api::endpoints;
use nodes_api::roles::Right;

/// What all lists of a page share.
pub(super) struct Lists<'a> {
    pub(super) forms: &'a Forms<'a>,
    pub(super) filter: &'a Filter,
    pub(super) titles: &'a RuleTitles,
    pub(super) labels: &'a Labels,
    pub(super) is_partial: bool,
    pub(super) now: Timestamp,
}

impl Lists<'_> {
    /// `rows` is the whole list. A user without the permission gets no checkboxes and no buttons.
    pub(super) fn form(&self, list: List, rows: &[&Row<'_>]) -> Html {
        let Lists { forms, filter, .. } = self;
        let shown = filter.page_of(rows);
        let may = forms.may(right_for(list));
        let fields = forms.fields(list.id());
        let is_selected = filter.all == list.id();
        let has_all_rules = filter.rule.is_empty();
        let heads = may.then_some(".tick").into_iter().chain(COLUMNS).chain(has_all_rules.then_some("Rule"));
        let row = |row: &&Row<'_>| {
            let (name, value) =
                row.case.map_or_else(|| ("flag", row.flag.to_string()), |case| ("case", case.to_string()));
            html! {
                tr {
                    @if may {
                        td.tick {
                            input type="checkbox" name=(name) value=(value) aria-label={ "Select " (row.subject) }
                                checked[is_selected || fields.has(name, &value)];
                        }
                    }
                    (row.cells(self.labels, self.now))
                    @if has_all_rules { td { a href=(link(row.rule)) { (self.titles.title(row.rule)) } } }
                }
            }
        };
        // Held steps are released only as shown, so that an operator has seen each of them.
        let offers_every =
            list != List::Held && rows.len() > SHOWN && shown.len() == SHOWN && forms.may(Right::Many);
        let has_copies = rows.iter().any(|row| row.rule == FlagKind::Clone.as_str());
        html! {
            form.decide.cases id=(list.id()) method="post" action=(if list == List::Held { "/act/held" } else { "/act/decide" }) {
                div.listhead {
                    h2 { (list.heading()) " " span.count { (total(rows.len(), self.is_partial)) } }
                    @if may && rows.len() > 1 {
                        a href={ (filter.selecting(if is_selected { "" } else { list.id() })) "#" (list.id()) } {
                            @if is_selected { "Select none" } @else if offers_every || rows.len() <= SHOWN { "Select all" } @else { "Select this page" }
                        }
                    }
                }
                (table(&Vec::from_iter(heads), shown.iter().map(row)))
                (pager(filter, list.id(), rows.len()))
                @if may {
                    p.ways { (explanation(list, has_copies)) }
                    div.bar {
                        (hidden("rule", &filter.rule)) (hidden("list", &filter.list))
                        @if offers_every { (self.every(list, rows, is_selected || fields.has("every", list.id()))) }
                        (fields.reason())
                        (buttons(list, has_copies))
                    }
                }
            }
        }
    }

    /// A checkbox that selects the whole list up to its newest item, so that later items are not decided unseen.
    fn every(&self, list: List, rows: &[&Row<'_>], is_checked: bool) -> Html {
        html! {
            (hidden("newest", rows.iter().map(|row| row.index).max().unwrap_or_default()))
            (hidden("count", rows.len()))
            label.check {
                input type="checkbox" name="every" value=(list.id()) checked[is_checked];
                "All " (total(rows.len(), false)) ", including other pages"
            }
        }
    }
}

pub(super) fn right_for(list: List) -> Right {
    match list {
        List::Approvals => endpoints::APPROVE_STEP.right(),
        List::Held => endpoints::RELEASE_HELD.right(),
        List::Restrictions => endpoints::DECIDE_CASES.right(),
        List::Flags => endpoints::CONFIRM_FLAG.right(),
    }
}

/// What the buttons do.
pub(super) fn explanation(list: List, has_copies: bool) -> Html {
    html! {
        @match list {
            List::Approvals => {
                "“Approve” lets automation perform the step."
                @if has_copies { " For a copied device, that may stop the customer's own terminal." }
            }
            List::Held => "“Release” lets automation perform the step now. “Drop” closes the flag as a false positive.",
            List::Restrictions => { @if has_copies { "“Restore service” also restores it to the copies. " } (CONFIRM) }
            List::Flags => "Closing a flag stops automation for it. A false positive also lowers the precision of its rule.",
        }
    }
}

pub(super) fn buttons(list: List, has_copies: bool) -> Html {
    html! {
        (no_default_button())
        @match list {
            List::Approvals => {
                button name="decision" value="approve" { "Approve" }
                button.plain name="decision" value="reject" { "Reject" }
            }
            List::Held => {
                button name="do" value="release" { "Release" }
                button.plain name="do" value="drop" { "Drop" }
            }
            List::Restrictions => {
                button.plain[has_copies].danger[has_copies] name="decision" value="reversed" { "Restore service" }
                button.plain name="decision" value="upheld" { "Confirm" }
            }
            List::Flags => {
                button name="decision" value="settle" { "Confirm and close" }
                button.plain name="decision" value="clear" { "Close as false positive" }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::case_rows::rows_of;
    use super::*;
    use events::ids::{DeviceId, FlagId};
    use events::vocabulary::shared::OperationKind;
    use ops_present::views::cases::PendingDecisions;
    use projector::HeldStep;
    use projector::view::FlagSubject;

    #[test]
    fn the_form_for_held_steps_names_only_the_steps_that_it_shows() {
        let step = |number: u8| {
            let json = serde_json::json!({
                "about": FlagSubject::Device(DeviceId::from_bytes([number; 16])), "step": OperationKind::Restrict,
                "policy": "clone", "flag": FlagId::from_bytes([number; 8]), "rule_name": "clone",
                "found_at": 1_000, "licensed": number == 1,
            });
            serde_json::from_value::<HeldStep>(json).expect("a held step")
        };
        let pending = PendingDecisions { held: (1..=70).map(step).collect(), ..PendingDecisions::default() };
        let rows = rows_of(&pending);
        let form = |rights, all: &str, refused: &str| {
            let lists = Lists {
                forms: &Forms::example(rights, refused),
                filter: &Filter { all: all.to_owned(), ..Filter::default() },
                titles: &RuleTitles::default(),
                labels: &Labels::example(DeviceId::from_bytes([1; 16]), "SN <b>1"),
                is_partial: false,
                now: Timestamp::from_millis(601_000),
            };
            lists.form(List::Held, &Vec::from_iter(&rows)).into_string()
        };
        let count = |form: &str, words: &str| form.matches(words).count();
        let operator = &[Right::Operate, Right::Many][..];
        let all = form(operator, "held", "");
        assert_eq!((count(&all, "name=\"flag\""), count(&all, " checked")), (SHOWN, SHOWN), "{all}");
        assert_eq!((count(&all, "has a license"), count(&all, "name=\"every\"")), (1, 0), "{all}");
        assert!(all.contains(">SN &lt;b&gt;1</a>") && !all.contains("<b>"), "{all}");
        assert_eq!(count(&form(operator, "", ""), " checked"), 0, "nothing is selected by default");
        let again = form(operator, "", &format!("form=held&flag={}&reason=%22sold%22", pending.held[1].flag));
        assert!(count(&again, " checked") == 1 && again.contains("value=\"&quot;sold&quot;\""), "{again}");
        assert!(!form(&[], "", "").contains("<input"), "a reader decides nothing");
    }
}
