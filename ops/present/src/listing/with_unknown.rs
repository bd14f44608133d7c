//! A page that keeps all its items, including those of kinds that this version does not know.

use super::pages::Page;
use nodes_api::Cursor;
use nodes_client::unknown_kinds::MaybeKnown;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// The page `P`, for a list that is printed.
pub struct PageWithUnknown<P: Page> {
    items: Vec<MaybeKnown<P::Item>>,
    next: Option<Cursor>,
    warning: Option<String>,
}

impl<'de, P: Page> Deserialize<'de> for PageWithUnknown<P> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut page = Map::deserialize(deserializer)?;
        let parts = [P::ITEMS, "next", "warning"].map(|field| page.remove(field).unwrap_or_default());
        let (items, next, warning) = serde_json::from_value(Value::from(parts)).map_err(D::Error::custom)?;
        Ok(PageWithUnknown { items, next, warning })
    }
}

impl<P: Page> Page for PageWithUnknown<P> {
    type Item = MaybeKnown<P::Item>;
    const ITEMS: &str = P::ITEMS;

    fn into_parts(self) -> (Vec<Self::Item>, Option<Cursor>) {
        (self.items, self.next)
    }

    fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }
}
