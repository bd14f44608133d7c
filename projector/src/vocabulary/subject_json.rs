//! Released clients reject a response with an unknown kind of subject. In JSON, the newer kinds therefore use the only
//! released kind that holds free text: `{"reseller": "(caller) shop"}`. Responses also have the subject as a
//! `TypedId`, in `about`.

use super::subject::FlagSubject;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl Serialize for FlagSubject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_released() || !serializer.is_human_readable() {
            return FlagSubject::serialize(self, serializer);
        }
        FlagSubject::serialize(
            &FlagSubject::Reseller(format!("({}) {}", self.what(), self.name())),
            serializer,
        )
    }
}

impl<'de> Deserialize<'de> for FlagSubject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_json = deserializer.is_human_readable();
        Ok(match FlagSubject::deserialize(deserializer)? {
            FlagSubject::Reseller(text) if is_json => newer(&text).unwrap_or(FlagSubject::Reseller(text)),
            subject => subject,
        })
    }
}

fn newer(text: &str) -> Option<FlagSubject> {
    let (kind, name) = text.strip_prefix('(')?.split_once(") ")?;
    format!("{kind} {name}").parse().ok().filter(|subject: &FlagSubject| !subject.is_released())
}

#[cfg(feature = "schema")]
mod schema {
    use events::ids::{
        AddressDigest, CodeBatchId, CodeDigest, DeviceId, LotId, RecordDigest, RegionName, SourceId,
        StationId,
    };
    use utoipa::openapi::{RefOr, schema::Schema};
    use utoipa::{PartialSchema, ToSchema};

    /// What a flag is about. `reseller` also carries other kinds of subjects, as `(KIND) NAME`, so read
    /// `about` instead.
    #[derive(ToSchema)]
    #[schema(rename_all = "snake_case")]
    #[expect(dead_code, reason = "only its schema is used")]
    enum Released {
        Device(DeviceId),
        Source(SourceId),
        Record(RecordDigest),
        Lot(LotId),
        Station(StationId),
        Region(RegionName),
        Address(AddressDigest),
        Reseller(String),
        Batch(CodeBatchId),
        Code(CodeDigest),
    }

    impl PartialSchema for super::FlagSubject {
        fn schema() -> RefOr<Schema> {
            Released::schema()
        }
    }

    impl ToSchema for super::FlagSubject {
        fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
            Released::schemas(schemas);
        }
    }
}
