//! Parses the JSON files that muster writes, with clear errors if a user edited, truncated or mixed them up. Each file
//! contains an object or an array.

use serde::de::DeserializeOwned;
use serde_json::error::Category;

/// Why a text is not the expected JSON. Errors never repeat a value, which may be a secret in the wrong place.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    #[error("it is empty")]
    Empty,
    #[error("it is cut off: its text ends unexpectedly at line {line}")]
    Cut { line: usize },
    #[error("it contains no JSON: check that this is the right file")]
    NoJson,
    #[error("{0}")]
    Wrong(String),
}

/// Parses a text that [`crate::text::decode`] returned.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, JsonError> {
    match text.trim_start().chars().next() {
        None => return Err(JsonError::Empty),
        Some('{' | '[') => {}
        Some(_) => return Err(JsonError::NoJson),
    }
    serde_json::from_str(text).map_err(|error| match error.classify() {
        Category::Eof => JsonError::Cut { line: error.line() },
        _ => JsonError::Wrong(without_values(&error)),
    })
}

fn without_values(error: &serde_json::Error) -> String {
    let message = error.to_string();
    match message.split_once('"').zip(message.rsplit_once('"')) {
        Some(((before, _), (_, after))) => format!("{before}…{after}"),
        None => message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Key {
        id: u32,
    }

    #[test]
    fn empty_and_truncated_input_are_reported_as_such() {
        assert_eq!(read("{\"id\": 7}\n"), Ok(Key { id: 7 }));
        assert_eq!(read::<Key>(" \n"), Err(JsonError::Empty));
        assert_eq!(read::<Key>("<html>404</html>"), Err(JsonError::NoJson));
        assert_eq!(read::<Key>("{\n  \"id\": 7"), Err(JsonError::Cut { line: 2 }));
    }

    #[test]
    fn an_error_names_the_line_and_never_the_value() {
        let said = read::<Key>("{\n  \"id\": \"hunter2\"}").unwrap_err().to_string();
        assert!(said.contains("expected u32 at line 2") && !said.contains("hunter2"), "{said}");
    }
}
