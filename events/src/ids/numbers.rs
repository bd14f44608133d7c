//! IDs that count up. Each has its own type, and is stored, sent and printed exactly like a `u32`.

use rkyv::{Archive, Deserialize, Serialize};

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Archive, Serialize, Deserialize, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize, serde::Deserialize)]
        #[serde(transparent)]
        #[repr(transparent)]
        pub struct $name(pub u32);

        impl $name {
            pub const MAX: Self = $name(u32::MAX);

            #[inline]
            #[must_use]
            pub const fn saturating_add(self, count: u32) -> Self {
                $name(self.0.saturating_add(count))
            }

            #[inline]
            #[must_use]
            pub const fn saturating_sub(self, count: u32) -> Self {
                $name(self.0.saturating_sub(count))
            }
        }

        impl std::ops::Add<u32> for $name {
            type Output = Self;
            #[inline]
            fn add(self, count: u32) -> Self {
                $name(self.0 + count)
            }
        }

        impl std::ops::AddAssign<u32> for $name {
            #[inline]
            fn add_assign(&mut self, count: u32) {
                self.0 += count;
            }
        }

        impl std::ops::Sub<u32> for $name {
            type Output = Self;
            #[inline]
            fn sub(self, count: u32) -> Self {
                $name(self.0 - count)
            }
        }

        impl From<u32> for $name {
            #[inline]
            fn from(number: u32) -> Self {
                $name(number)
            }
        }

        impl From<$name> for u32 {
            #[inline]
            fn from(id: $name) -> Self {
                id.0
            }
        }

        impl From<$name> for u64 {
            #[inline]
            fn from(id: $name) -> Self {
                id.0.into()
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&self.0, f)
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(&self.0, f)
            }
        }

        impl std::str::FromStr for $name {
            type Err = std::num::ParseIntError;
            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map($name)
            }
        }

        #[cfg(feature = "schema")]
        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
                u32::schema()
            }
        }

        /// Released OpenAPI documents refer to the schema `u32`.
        #[cfg(feature = "schema")]
        impl utoipa::ToSchema for $name {
            fn name() -> std::borrow::Cow<'static, str> {
                u32::name()
            }
        }
    };
}

number_id!(
    /// The step of the device's key ratchet; the first session of a device has epoch 1.
    Epoch
);
number_id!(
    /// The number of a heartbeat within its epoch, from 1.
    Sequence
);
number_id!(
    /// Dense index of a device, assigned by the projector at import and never reused.
    Slot
);
number_id!(
    /// Raised when a cluster is restored from a backup (protocol.md rule 7).
    Generation
);

impl Epoch {
    /// The epoch of a device that has had no session.
    pub const NONE: Self = Epoch(0);

    /// The part of the epoch that a routine heartbeat's row stores.
    #[inline]
    #[must_use]
    pub const fn low_bits(self) -> u16 {
        self.0 as u16
    }

    /// The epoch of a routine heartbeat's row, if this is the epoch of its device.
    #[must_use]
    pub fn with_low_bits(self, low: u16) -> Self {
        Epoch(self.0 & !u32::from(u16::MAX) | u32::from(low))
    }
}

impl Sequence {
    /// Stands for no heartbeat, and is less than the number of any.
    pub const NONE: Self = Sequence(0);
}

impl Generation {
    /// The generation of a cluster that has never been restored.
    pub const FIRST: Self = Generation(1);
}

impl Slot {
    /// The position in a list that has one item for each device.
    #[inline]
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// The slots of a range, in ascending order.
    pub fn range(slots: std::ops::Range<Slot>) -> impl DoubleEndedIterator<Item = Slot> + Clone {
        (slots.start.0..slots.end.0).map(Slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rkyv::rancor::Error;

    proptest! {
        #[test]
        fn a_number_id_has_the_bytes_and_the_text_of_its_number(number: u32) {
            let id = Epoch(number);
            prop_assert_eq!(&*rkyv::to_bytes::<Error>(&id).unwrap(), &*rkyv::to_bytes::<Error>(&number).unwrap());
            prop_assert_eq!(postcard::to_vec(&id).unwrap(), postcard::to_vec(&number).unwrap());
            prop_assert_eq!(serde_json::to_string(&id).unwrap(), number.to_string());
            prop_assert_eq!(format!("{id:>12} {id:?}"), format!("{number:>12} {number:?}"));
            prop_assert_eq!(number.to_string().parse(), Ok(id));
        }
    }
}
