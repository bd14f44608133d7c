//! The texts of the refusal page, which the operator can translate.

use fileio::text_file::read_text;
use fileio::toml_text;
use std::collections::BTreeMap;
use std::path::Path;

const BUILT_IN: &str = include_str!("../../examples/screen.toml");

type Table = BTreeMap<String, String>;

pub struct Texts(BTreeMap<String, Table>);

impl Texts {
    /// The built-in texts, with those of the file in their place.
    pub fn read(file: Option<&Path>) -> Result<Self, String> {
        let mut texts = Texts(toml_text::parse(BUILT_IN).map_err(|error| error.to_string())?);
        if let Some(file) = file {
            let own = read_text(file).map_err(|error| error.to_string());
            own.and_then(|own| texts.replace(&own)).map_err(|why| format!("`{}`: {why}", file.display()))?;
        }
        Ok(texts)
    }

    fn replace(&mut self, toml: &str) -> Result<(), String> {
        let tables: BTreeMap<String, Table> = toml_text::parse(toml).map_err(|error| error.to_string())?;
        for (table, texts) in tables {
            for (name, text) in texts {
                let known = self.0.get_mut(&table).and_then(|it| it.get_mut(&name));
                *known.ok_or_else(|| format!("the page has no text `{table}.{name}`"))? = text;
            }
        }
        Ok(())
    }

    pub(super) fn table(&self, name: &str) -> Option<&Table> {
        self.0.get(name)
    }

    pub(super) fn get(&self, table: &str, name: &str) -> Option<&str> {
        Some(self.table(table)?.get(name)?)
    }
}
