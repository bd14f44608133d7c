//! Bytes that serialize like a list of bytes, but are written and read in one piece.

use serde::{Deserialize, Deserializer, Serializer};
use std::ops::Deref;

pub(crate) fn serialize<S: Serializer>(
    bytes: &impl Deref<Target = [u8]>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: From<&'de [u8]>>(
    deserializer: D,
) -> Result<T, D::Error> {
    <&[u8]>::deserialize(deserializer).map(T::from)
}
