//! Configuration errors, with the file, line, field and expected value.

use fileio::toml_text::{TomlError, line_of};
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("{}: cannot be read: {why}", file.display())]
    Unreadable { file: PathBuf, why: String },
    #[error("{}:{line}: field `{field}`: {why}", file.display())]
    Field { file: PathBuf, line: usize, field: String, why: String },
}

impl ConfigError {
    pub(super) fn from_toml(file: &Path, TomlError { line, field, why, .. }: TomlError) -> Self {
        let field = field.unwrap_or_else(|| "(top level)".to_owned());
        ConfigError::Field { file: file.to_owned(), line, field, why }
    }

    /// `field` is the dotted path of a field, such as `raft.heartbeat_ms`.
    pub(super) fn at(file: &Path, text: &str, field: &str, why: impl Into<String>) -> Self {
        let line = line_of(text, field);
        ConfigError::Field { file: file.to_owned(), line, field: field.to_owned(), why: why.into() }
    }
}
