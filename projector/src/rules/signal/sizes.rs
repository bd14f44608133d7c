//! How many active devices the groups of a signal have. Rules compare their counts with that.

use super::Field;
use serde::{Deserialize, Serialize};

/// The fields whose groups have a size.
pub(crate) const SIZED: [Field; 5] =
    [Field::Address, Field::Source, Field::Region, Field::Lot, Field::Reseller];

/// One number for each of [`SIZED`]; zero if it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSizes([u32; SIZED.len()]);

impl GroupSizes {
    pub(crate) fn from_fn(size_of: impl FnMut(Field) -> u32) -> Self {
        GroupSizes(SIZED.map(size_of))
    }

    #[must_use]
    pub fn of(&self, field: Field) -> u32 {
        SIZED.iter().zip(self.0).find(|(sized, _)| **sized == field).map_or(0, |(_, size)| size)
    }
}
