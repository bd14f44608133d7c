//! What an erasure of a customer leaves behind.

use crate::output::{counted, shell_word};
use projector::view::CustomerRecords;

#[must_use]
pub fn erasure_warnings(records: &CustomerRecords) -> Vec<String> {
    let service = (records.paid_licenses > 0).then(|| {
        let paid = counted(records.paid_licenses, "license");
        format!("service continues for {paid}, but nobody can look it up by name or reference any more")
    });
    let references = records.shared_references.iter().map(|reference| {
        format!("other codes keep the reference {}; erase it too if it is personal", shell_word(reference))
    });
    service.into_iter().chain(references).collect()
}
