//! `FILE.reference`: keeps the reference of a sale next to its code file, so that `code issue --resume` can register both
//! again after a restore. [`super::unsent`] explains why the code file has no column for it.

use anyhow::Result;
use events::ids::CodeBatchId;
use nodes_api::{CodeFound, Done, FindCode, PlainCode, RefusalCode, endpoints};
use nodes_client::Api;
use nodes_client::exit::{refusal_of, usage};
use nodes_client::files::{read_text, write_secret};
use ops_present::uploads::register_codes;
use provisioning::codes::IssuedCodes;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Serialize, Deserialize)]
pub(super) struct ReferenceFile {
    pub(super) batch: CodeBatchId,
    pub(super) reference: String,
}

impl ReferenceFile {
    pub(super) fn path(codes: &Path) -> PathBuf {
        codes.with_added_extension("reference")
    }

    /// Ignores a file that is left over from another batch.
    pub(super) fn read(codes: &Path, batch: CodeBatchId) -> Result<Option<Self>> {
        let path = Self::path(codes);
        if !path.exists() {
            return Ok(None);
        }
        let saved: Self = events::json::read(&read_text(&path)?)
            .map_err(|error| usage(format!("reading {}: {error}", path.display())))?;
        Ok((saved.batch == batch).then_some(saved))
    }

    pub(super) fn write(&self, codes: &Path) -> Result<()> {
        write_secret(&Self::path(codes), &serde_json::to_vec_pretty(self)?)
    }

    /// Registers the codes again. Sends the reference only if the cluster has lost them, since it may otherwise have been
    /// changed or erased.
    pub(super) async fn register(&self, api: &Api, codes: &IssuedCodes) -> Result<Done> {
        let reference = Some(self.reference.clone());
        // A large batch takes several log entries, and a restore loses the last one first.
        let code = PlainCode(Zeroizing::new(codes.codes.last().map(ToString::to_string).unwrap_or_default()));
        let found: Result<CodeFound> = api.look_up(endpoints::FIND_CODE, &FindCode { code }).await;
        match found.map_err(|error| (refusal_of(&error), error)) {
            Ok(_) => register_codes(api, codes, None).await,
            Err((Some(RefusalCode::NotFound), _)) => register_codes(api, codes, reference).await,
            // A seller may not look up codes, so only registering them shows whether they were lost.
            Err((Some(RefusalCode::Forbidden), _)) => match register_codes(api, codes, None).await? {
                done if done.duplicate => Ok(done),
                _ => Ok(Done { duplicate: false, ..register_codes(api, codes, reference).await? }),
            },
            Err((_, error)) => Err(error),
        }
    }
}
