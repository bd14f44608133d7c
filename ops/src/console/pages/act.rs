//! One thing that a person can do: its name, what the customer notices, and its form. A page shows it open if it is the
//! next step, else folded under its name, and not at all to a reader without the right.

use super::forms::Forms;
use maud::{Markup, html};
use nodes::config::Right;

pub(super) struct Act {
    /// Its place on the page, and the id of its form.
    pub(super) id: &'static str,
    /// The form goes to `/act/<action>`.
    pub(super) action: &'static str,
    /// Also the text of its button.
    pub(super) name: &'static str,
    pub(super) right: Right,
    /// It takes something from a customer, or may give something to a pirate.
    pub(super) is_risky: bool,
    pub(super) effect: Markup,
    pub(super) fields: Markup,
}

impl Act {
    /// The act as the next step. Only the first of them has a coloured button, and never a risky one.
    pub(super) fn open(&self, forms: &Forms, is_first: bool) -> Markup {
        html! {
            div.step id=(self.id) {
                @if forms.may(self.right) { (self.form(is_first && !self.is_risky)) }
                @else { p.quiet { "Your role is not allowed to use “" (self.name) "”. Escalate this to an operator." } }
            }
        }
    }

    pub(super) fn folded(&self, forms: &Forms) -> Markup {
        html! {
            @if forms.may(self.right) {
                details.act id=(self.id) open[forms.fields(self.id).is_refused()] { summary { (self.name) } (self.form(!self.is_risky)) }
            }
        }
    }

    fn form(&self, is_coloured: bool) -> Markup {
        html! {
            form method="post" action={ "/act/" (self.action) } aria-label=(self.name) {
                p.effect { (self.effect) }
                (self.fields)
                button.plain[!is_coloured].danger[self.is_risky] { (self.name) }
            }
        }
    }
}
