//! Uploads manifests and activation codes that were created offline.

use anyhow::Result;
use events::identity::key::PublicKey;
use events::identity::manifest::Manifest;
use nodes_api::endpoint::Address;
use nodes_api::{Base64, Done, ImportManifest, ImportReport, IssueCodes, PlainCode, TopUp, endpoints};
use nodes_client::Api;
use provisioning::codes::{IssuedCodes, SaleTerms, TopUpKind};
use zeroize::Zeroizing;

/// Sends a manifest to the cluster, which decrypts and verifies it.
pub async fn import_manifest(api: &Api, manifest: &Manifest, factory: &PublicKey) -> Result<ImportReport> {
    let request = ImportManifest {
        manifest: Base64(manifest.encode()),
        factory_key: Base64(factory.as_bytes().to_vec()),
    };
    api.patient().post(endpoints::IMPORT_MANIFEST, &request).await
}

/// Sends codes to the cluster, which stores keyed digests of them.
pub async fn register_codes(api: &Api, codes: &IssuedCodes, reference: Option<String>) -> Result<Done> {
    let plain = codes.codes.iter().map(|code| PlainCode(Zeroizing::new(code.to_string())));
    let SaleTerms { plan, reseller } = codes.sold.clone();
    let issue = IssueCodes {
        batch: Some(codes.batch),
        plan,
        reseller,
        codes: plain.collect(),
        count: None,
        reference,
        top_up: codes.top_up.map(top_up_of),
    };
    api.patient().post(endpoints::ISSUE_CODES.read_as(), &issue).await
}

#[must_use]
pub fn top_up_of(kind: TopUpKind) -> TopUp {
    match kind {
        TopUpKind::AnyPlan => TopUp::AnyPlan,
        TopUpKind::OwnPlan => TopUp::OwnPlan,
        TopUpKind::SamePlan => TopUp::SamePlan,
    }
}
