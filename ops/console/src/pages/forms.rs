//! Context for rendering a page's forms: the user's permissions, and the input of a rejected form.

use crate::Console;
use crate::form::Form;
use maud::{Html, html};
use nodes_api::roles::Right;

pub(super) struct Forms<'a> {
    may: Box<dyn Fn(Right) -> bool + Send + Sync + 'a>,
    refused: Option<Form>,
}

/// The fields of one form.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a> {
    id: &'a str,
    typed: Option<&'a Form>,
}

impl<'a> Forms<'a> {
    pub(super) fn of(console: &'a Console) -> Self {
        let refused = console.said.lock().as_ref().and_then(|said| said.refused.clone());
        Forms { may: Box::new(|right| console.may(right)), refused }
    }

    /// Offers no action.
    pub(super) fn read_only() -> Self {
        Forms { may: Box::new(|_| false), refused: None }
    }

    /// The context for a user with these permissions, after the form `refused` was rejected.
    #[cfg(test)]
    pub(super) fn example(rights: &'a [Right], refused: &str) -> Self {
        Forms {
            may: Box::new(|right| rights.contains(&right)),
            refused: Some(Form::read(refused.as_bytes())),
        }
    }

    pub(super) fn may(&self, right: Right) -> bool {
        (self.may)(right)
    }

    /// `id` distinguishes the form from the others on its page.
    pub(super) fn fields<'b>(&'b self, id: &'b str) -> Fields<'b> {
        Fields { id, typed: self.refused.as_ref().filter(|form| form.get("form") == id) }
    }
}

impl<'a> Fields<'a> {
    pub(super) fn is_refused(self) -> bool {
        self.typed.is_some()
    }

    /// The user's input for a field, or else `usual`.
    pub(super) fn value(self, name: &str, usual: &'a str) -> &'a str {
        self.typed.map_or(usual, |form| form.get(name))
    }

    /// A text field that keeps the input of a rejected form. `example` is its placeholder.
    pub(super) fn text(self, label: &str, name: &str, example: &str, is_required: bool) -> Html {
        html! {
            label { (label) input name=(name) value=(self.value(name, "")) placeholder=(example) required[is_required] autocomplete="off"; }
        }
    }

    /// Whether this checkbox was checked.
    pub(super) fn has(self, name: &'static str, value: &str) -> bool {
        self.typed.is_some_and(|form| form.all(name).any(|ticked| ticked == value))
    }

    /// Identifies the form. The page's script does not refresh an element that has `data-typed`.
    pub(super) fn id(self) -> Html {
        html! { input type="hidden" name="form" value=(self.id) data-typed[self.is_refused()]; }
    }

    /// The field for a reason, which is stored in the log, with the form's id.
    pub(super) fn reason(self) -> Html {
        self.reason_called("Reason")
    }

    pub(super) fn reason_called(self, label: &str) -> Html {
        html! {
            (self.id())
            label { (label)
                input name="reason" value=(self.value("reason", "")) required maxlength="200" autocomplete="off" placeholder="stored in the log";
            }
        }
    }
}

pub(super) fn hidden(name: &str, value: impl std::fmt::Display) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

/// Precedes buttons with different effects. Enter in a field presses a form's first button, unless that is disabled.
pub(super) fn no_default_button() -> Html {
    html! { input type="submit" disabled hidden; }
}

/// A button that reveals a form, which posts to `path`. It is open if the form was rejected.
pub(super) fn collapsed(name: &str, path: &str, fields: Fields, contents: &Html) -> Html {
    html! {
        div.actions {
            details.act id=(fields.id) open[fields.is_refused()] {
                summary { (name) }
                form.panel.create method="post" action=(path) aria-label=(name) { (contents) button { (name) } }
            }
        }
    }
}
