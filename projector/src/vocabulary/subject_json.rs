//! In JSON, a subject is `{"type": "caller", "id": "shop"}`. The stored state has the derived encoding.

use super::subject::FlagSubject;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use strum::VariantNames as _;

/// The subject of a flag or an exemption.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
struct TypedId {
    /// `device`, `source`, `record`, `lot`, `station`, `region`, `address`, `reseller`, `batch`, `code`, `license`,
    /// `customer`, `caller`, `plan`, `firmware`, `country` or `asn`. Later versions may add more.
    r#type: String,
    /// The subject's ID, or its name if it has no ID.
    id: String,
}

impl Serialize for FlagSubject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => TypedId { r#type: self.what().to_owned(), id: self.name() }.serialize(serializer),
            false => FlagSubject::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for FlagSubject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return FlagSubject::deserialize(deserializer);
        }
        let TypedId { r#type, id } = TypedId::deserialize(deserializer)?;
        match r#type.as_str() {
            // Parsing would trim these names.
            "reseller" => Ok(FlagSubject::Reseller(id)),
            "caller" => Ok(FlagSubject::Caller(id)),
            "plan" => Ok(FlagSubject::Plan(id)),
            known if FlagSubject::VARIANTS.contains(&known) => {
                format!("{known} {id}").parse().map_err(D::Error::custom)
            }
            unknown => Err(D::Error::unknown_variant(unknown, FlagSubject::VARIANTS)),
        }
    }
}

#[cfg(feature = "schema")]
mod schema {
    use super::{FlagSubject, TypedId};
    use std::borrow::Cow;
    use utoipa::openapi::{RefOr, schema::Schema};
    use utoipa::{PartialSchema, ToSchema};

    impl PartialSchema for FlagSubject {
        fn schema() -> RefOr<Schema> {
            TypedId::schema()
        }
    }

    impl ToSchema for FlagSubject {
        fn name() -> Cow<'static, str> {
            TypedId::name()
        }
    }
}
