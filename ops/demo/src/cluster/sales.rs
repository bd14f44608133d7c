//! Imports a provisioned lot into a cluster and issues its activation codes, as an operator would.

use crate::factory::BurnedLot;
use crate::wait;
use anyhow::{Context as _, Result, ensure};
use events::vocabulary::license::Plan;
use nodes_client::Api;
use nodes_client::exit::{UNREACHABLE, coded, in_words};
use ops_present::exit_code::code_of;
use ops_present::uploads::{import_manifest, register_codes};
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::codes::{IssuedCodes, SaleTerms};
use std::path::Path;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_mins(1);
/// The delay before a retry.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// Retries while no node can commit the request, such as during an election. A committed request is not applied twice.
pub(crate) async fn until_decided<T, F: Future<Output = Result<T>>>(ask: impl Fn() -> F) -> Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match ask().await {
            Err(error) if code_of(&error) != UNREACHABLE => return Err(error),
            Err(error) if Instant::now() > deadline => {
                return Err(coded(UNREACHABLE, in_words(&error) + &wait::load_note()));
            }
            Err(_) => tokio::time::sleep(ASK_AGAIN).await,
            Ok(answer) => return Ok(answer),
        }
    }
}

/// Imports the station's manifest. It returns an error if a unit is refused.
pub async fn import(api: &Api, burned: &BurnedLot) -> Result<()> {
    let mut imported = 0;
    for exported in &burned.manifests {
        let report = until_decided(|| import_manifest(api, exported, &burned.factory_key)).await?;
        ensure!(report.refused.is_empty(), "units were refused at import: {:?}", report.refused);
        imported += report.imported + report.duplicate;
    }
    ensure!(imported as usize == burned.terminals.len(), "{imported} of {} imported", burned.terminals.len());
    Ok(())
}

/// Issues `count` codes of one batch, stores them in `dir/codes.csv`, and returns them.
pub async fn issue_codes(api: &Api, dir: &Path, count: u32) -> Result<Vec<String>> {
    sell_codes(api, dir, count, "corner-shop").await
}

/// As [`issue_codes`], through this reseller.
pub async fn sell_codes(api: &Api, dir: &Path, count: u32, reseller: &str) -> Result<Vec<String>> {
    let count = usize::try_from(count).context("too many codes")?;
    let plan = Plan {
        name: "basic".to_owned(),
        entitlements: vec!["tv".to_owned()],
        term_seconds: 365 * 86_400,
        lease_seconds: 72 * 3_600,
    };
    let sold = SaleTerms { plan, reseller: reseller.to_owned() };
    let codes = IssuedCodes::issue(sold, count, &mut EntropyRng(&OsEntropy))?;
    codes.write_csv(&dir.join("codes.csv"))?;
    until_decided(|| register_codes(api, &codes, None)).await?;
    Ok(codes.codes.iter().map(ToString::to_string).collect())
}
