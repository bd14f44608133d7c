//! How a command prints its answer: as JSON with `--json`, otherwise as human-readable text.

use super::options::Global;
use anyhow::{Context as _, Result};
use nodes_client::unknown_kinds::MaybeKnown;
use ops_present::output::{Format, line};
use serde::Serialize;

/// The name of a field of a JSON object, and its value as JSON.
pub(crate) type Field = (&'static str, serde_json::Result<String>);

/// The fields of a JSON object, written like those of a struct. Unlike `json!` it keeps their order.
macro_rules! fields {
    ($($name:ident $(: $value:expr)?),* $(,)?) => {
        vec![$((stringify!($name), serde_json::to_string(&fields!(@value $name $($value)?)))),*]
    };
    (@value $name:ident $value:expr) => { $value };
    (@value $name:ident) => { $name };
}
pub(crate) use fields;

impl Global {
    /// Prints `value` as JSON, or as the text that `human` returns for it.
    pub(crate) fn print<T: Serialize>(&self, value: &T, human: impl FnOnce(&T) -> String) -> Result<()> {
        self.format().print(value, human)
    }

    /// As `print`, for a response from a node that may be newer than this binary.
    pub(crate) fn show<T: Serialize>(
        &self,
        answer: &MaybeKnown<T>,
        human: impl FnOnce(&T) -> String,
    ) -> Result<()> {
        self.print(answer, |answer| answer.text(human))
    }

    /// Prints an object of these [`fields!`], or `text`.
    pub(crate) fn answer(&self, fields: Vec<Field>, text: &str) -> Result<()> {
        match self.format() {
            Format::Json => line(&object(fields).context("encoding the answer")?),
            Format::Human => line(text.trim_end()),
        }
    }
}

/// Fields without a value are left out.
fn object(fields: Vec<Field>) -> serde_json::Result<String> {
    let mut members = Vec::new();
    for (name, value) in fields {
        let value = value?;
        if value != "null" {
            members.push(format!("\"{name}\":{value}"));
        }
    }
    Ok(format!("{{{}}}", members.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_keep_their_order_and_those_without_a_value_are_left_out() {
        let unit = 7;
        let object = object(fields! { unit, label: None::<u8>, at: "a \"b\"" }).unwrap();
        assert_eq!(object, r#"{"unit":7,"at":"a \"b\""}"#);
    }
}
