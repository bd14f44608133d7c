//! Labels of units and references of codes, by slot and by the code's index. They have no index for searches, and an
//! unnamed item costs one pointer.

use super::pages::Pages;
use serde::{Deserialize, Serialize};

/// Invariant: no text is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Names {
    texts: Pages<Option<Box<str>>>,
}

impl Names {
    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }

    pub(crate) fn get(&self, at: u32) -> Option<&str> {
        self.texts.get(at)?.as_deref()
    }

    /// Sets the name of the item at `at`, or erases it with an empty text. False if that changes nothing.
    pub(crate) fn set(&mut self, at: u32, text: &str) -> bool {
        if self.get(at).unwrap_or_default() == text {
            return false;
        }
        while self.texts.len() <= at as usize {
            self.texts.push(None);
        }
        if let Some(place) = self.texts.get_mut(at) {
            *place = (!text.is_empty()).then(|| text.into());
        }
        true
    }

    pub(crate) fn digest(&mut self) -> Result<[u8; 32], postcard::Error> {
        self.texts.digest()
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.texts.iter().flatten().all(|text| !text.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_set_changed_and_erased_without_a_trace() {
        let mut names = Names::default();
        assert!(names.set(70, "SN 0070") && !names.set(70, "SN 0070"));
        assert_eq!((names.get(70), names.get(69), names.get(71)), (Some("SN 0070"), None, None));
        assert!(!names.set(500, ""), "who has no name loses none");
        assert!(names.set(70, "") && names.get(70).is_none());
        let bytes = postcard::to_stdvec(&names).unwrap();
        assert!(!bytes.windows(4).any(|part| part == b"0070"));
        assert!(names.is_sound());
    }
}
