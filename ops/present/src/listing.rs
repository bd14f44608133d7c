//! Prints a list page by page, so that only one page is in memory.

pub mod pages;
pub mod with_unknown;

use crate::output::{Column, Format, Table, counted, line, part};
use anyhow::{Context, Result};
use nodes_api::endpoint::{Address, NoBody};
use nodes_client::Api;
use nodes_client::unknown_kinds::MaybeKnown;
use pages::Page;
use serde::Serialize;
use serde::de::DeserializeOwned;
use with_unknown::PageWithUnknown;

/// A list that is being printed, as a one-line JSON array or as a table. If printing is interrupted, the JSON stays
/// incomplete, but its line is terminated so that the error message starts on a new line.
pub struct Listing<T: 'static> {
    format: Format,
    columns: &'static [Column<T>],
    /// It remembers its layout, so that all pages line up.
    table: Table,
    printed: usize,
    /// Whether a line of JSON is still unterminated.
    open: bool,
}

impl<T: Serialize + DeserializeOwned> Listing<T> {
    #[must_use]
    pub fn new(format: Format, columns: &'static [Column<T>]) -> Self {
        Listing { format, columns, table: Table::of(columns), printed: 0, open: false }
    }

    /// Prints a list of the operator API, up to `limit` items. `noun` is the word for its items.
    pub async fn print<P: Page<Item = T>>(
        mut self,
        api: &Api,
        list: impl Address<NoBody, P>,
        limit: usize,
        noun: &str,
    ) -> Result<()> {
        let more = pages::read::<PageWithUnknown<P>>(api, list.read_as(), limit, |items| {
            self.page(&items).map(|()| true)
        })
        .await?;
        self.end(noun, more)
    }

    /// Like `print`, with a client-side filter for conditions that the API does not support.
    pub async fn print_those<P: Page<Item = T>>(
        mut self,
        api: &Api,
        list: impl Address<NoBody, P>,
        limit: usize,
        noun: &str,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Result<()> {
        let mut more = false;
        pages::read::<PageWithUnknown<P>>(api, list.read_as(), usize::MAX, |items| {
            let may_be_wanted = |item: &MaybeKnown<T>| item.known.as_ref().is_none_or(&is_wanted);
            let mut wanted: Vec<_> = items.into_iter().filter(may_be_wanted).collect();
            let left = limit.saturating_sub(self.printed);
            more = wanted.len() > left;
            wanted.truncate(left);
            self.page(&wanted)?;
            Ok(!more)
        })
        .await?;
        self.end(noun, more)
    }

    /// Prints the items of a page.
    fn page(&mut self, items: &[MaybeKnown<T>]) -> Result<()> {
        let text = match self.format {
            Format::Json => self.array(items)?,
            Format::Human => self.table(items),
        };
        self.printed += items.len();
        self.open = self.format == Format::Json && self.printed > 0;
        part(&text)
    }

    /// `more` says that there may be more items than were asked for.
    fn end(mut self, noun: &str, more: bool) -> Result<()> {
        self.open = false;
        match self.format {
            Format::Json => line(if self.printed == 0 { "[]" } else { "]" }),
            Format::Human => {
                // An empty list still has its header.
                self.page(&[])?;
                let more = if more { "; there may be more, but --limit ends the list here" } else { "" };
                line(&format!("{}{more}", counted(self.printed, noun)))
            }
        }
    }

    fn array(&self, items: &[MaybeKnown<T>]) -> Result<String> {
        let mut text = String::new();
        for (n, item) in items.iter().enumerate() {
            text.push(if self.printed == 0 && n == 0 { '[' } else { ',' });
            text.push_str(&serde_json::to_string(item).context("encoding the answer")?);
        }
        Ok(text)
    }

    fn table(&mut self, items: &[MaybeKnown<T>]) -> String {
        for item in items.iter().filter_map(|item| item.known.as_ref()) {
            self.table.row(self.columns.iter().map(|(_, cell)| cell(item)));
        }
        self.table.take_page() + &items.iter().map(MaybeKnown::unknown_lines).collect::<String>()
    }
}

impl<T: 'static> Drop for Listing<T> {
    fn drop(&mut self) {
        if self.open {
            // The caller reports why the list was interrupted.
            let _ = line("");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &[Column<u32>] = &[("number", |n| n.to_string()), ("twice", |n| (2 * n).to_string())];

    fn texts(format: Format, pages: &[&[u32]]) -> Vec<String> {
        let mut listing = Listing::new(format, COLUMNS);
        let text = |listing: &mut Listing<u32>, page: &[u32]| {
            let page: &[_] = &serde_json::from_value::<Vec<MaybeKnown<u32>>>(page.into()).unwrap();
            let text = match format {
                Format::Json => listing.array(page).unwrap(),
                Format::Human => listing.table(page),
            };
            listing.printed += page.len();
            text
        };
        pages.iter().map(|page| text(&mut listing, page)).collect()
    }

    #[test]
    fn json_output_joins_pages_into_one_array() {
        assert_eq!(texts(Format::Json, &[&[1, 2], &[], &[3]]).concat() + "]", "[1,2,3]");
    }

    #[test]
    fn text_output_joins_pages_into_one_table_with_one_header() {
        let pages = texts(Format::Human, &[&[1], &[1_000_000_000]]);
        assert_eq!(pages[0], "number  twice\n1       2\n");
        assert_eq!(pages[1], "1000000000  2000000000\n");
    }
}
