//! An action that a user can take: its name, its effect on the customer, and its form. A page shows the action expanded
//! if it is the next step and collapsed otherwise, and hides it from users without the permission.

use super::forms::Forms;
use maud::{Html, html};
use nodes_api::roles::Right;

pub(super) struct Act {
    /// Its anchor on the page, and the ID of its form.
    pub(super) id: &'static str,
    /// The form goes to `/act/<action>`.
    pub(super) action: &'static str,
    /// Also the text of its button.
    pub(super) name: &'static str,
    pub(super) right: Right,
    /// The action takes something away from a customer, or may benefit a pirate.
    pub(super) is_risky: bool,
    pub(super) effect: Html,
    pub(super) fields: Html,
}

impl Act {
    /// Renders the action expanded, as a next step. Only the first one gets a colored button, and only if it is not
    /// risky.
    pub(super) fn open(&self, forms: &Forms, is_first: bool) -> Html {
        html! {
            div.step id=(self.id) {
                @if forms.may(self.right) { (self.form(is_first && !self.is_risky)) }
                @else { p.quiet { "Your role is not allowed to use “" (self.name) "”. Escalate this to an operator." } }
            }
        }
    }

    pub(super) fn folded(&self, forms: &Forms) -> Html {
        html! {
            @if forms.may(self.right) {
                details.act id=(self.id) open[forms.fields(self.id).is_refused()] { summary { (self.name) } (self.form(!self.is_risky)) }
            }
        }
    }

    fn form(&self, is_coloured: bool) -> Html {
        html! {
            form method="post" action={ "/act/" (self.action) } aria-label=(self.name) {
                p.effect { (self.effect) }
                (self.fields)
                button.plain[!is_coloured].danger[self.is_risky] { (self.name) }
            }
        }
    }
}

/// The first `likely` harmless actions get buttons. The others go into a menu, with the risky ones apart.
pub(super) fn action_bar(forms: &Forms, mut acts: Vec<Act>, likely: usize) -> Html {
    acts.retain(|act| forms.may(act.right));
    let (risky, mut buttons): (Vec<_>, Vec<_>) = acts.into_iter().partition(|act| act.is_risky);
    let others = buttons.split_off(likely.min(buttons.len()));
    let is_refused = others.iter().chain(&risky).any(|act| forms.fields(act.id).is_refused());
    html! {
        div.actions {
            @for act in &buttons { (act.folded(forms)) }
            @if !others.is_empty() || !risky.is_empty() {
                details.menu open[is_refused] {
                    summary { @if buttons.is_empty() { "Actions" } @else { "More actions" } }
                    div {
                        div.acts { @for act in &others { (act.folded(forms)) } }
                        @if !risky.is_empty() { h3 { "Use with care" } div.acts.destructive { @for act in &risky { (act.folded(forms)) } } }
                    }
                }
            }
        }
    }
}
