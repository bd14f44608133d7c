//! The cached digest of a part of a list. Copies of the state share it until one of them changes the part, so hashing a
//! frozen copy also fills the projector's cache.

use serde::Serialize;
use sha2::{Digest, Sha256};
use std::convert::Infallible;
use std::sync::OnceLock;
use triomphe::Arc;

/// The reason why a part of the state cannot be encoded for hashing.
pub(crate) type EncodeError = postcard::SerializerError<Infallible, Infallible>;

type Shared = Arc<OnceLock<[u8; 32]>>;

/// The shared cell is allocated on first use, so that repeated changes neither allocate nor follow a pointer.
#[derive(Debug, Default)]
pub(super) struct CachedDigest(OnceLock<Shared>);

impl Clone for CachedDigest {
    fn clone(&self) -> Self {
        CachedDigest(self.shared().clone().into())
    }
}

impl CachedDigest {
    fn shared(&self) -> &Shared {
        self.0.get_or_init(Shared::default)
    }

    /// Must be called whenever the part changes.
    #[inline]
    pub(super) fn invalidate(&mut self) {
        self.0.take();
    }

    /// Reads what [`CachedDigest::invalidate`] needs into the processor's cache.
    #[inline]
    pub(super) fn prefetch(&self) -> bool {
        self.0.get().is_some()
    }

    /// SHA-256 over the postcard bytes of `items`, unless it is cached.
    pub(super) fn get_or_hash<T: Serialize>(
        &self,
        items: impl FnOnce() -> T,
    ) -> Result<[u8; 32], EncodeError> {
        if let Some(digest) = self.shared().get() {
            return Ok(*digest);
        }
        let digest = Sha256::digest(postcard::to_vec(&items())?).into();
        Ok(*self.shared().get_or_init(|| digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashing_a_copy_fills_the_cache_of_the_original() {
        let original = CachedDigest::default();
        let digest = original.clone().get_or_hash(|| 1);
        assert_eq!(original.get_or_hash(|| -> i32 { panic!("hashed twice") }), digest);
    }
}
