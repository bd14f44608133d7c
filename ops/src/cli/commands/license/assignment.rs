//! The `muster license` commands that create a license, and set its device.

use super::new_code::code_in;
use super::statement::report;
use crate::cli::shared::options::{Global, Signature};
use anyhow::{Context as _, Result};
use clap::Subcommand;
use events::ids::{DeviceId, LicenseId};
use events::vocabulary::license::Plan;
use nodes_api::billing::{AssignDevice, CreateLicense, DetachDevice, LicenseChanged};
use nodes_api::{PlainCode, ReissueLicense, endpoints};
use nodes_client::Api;
use provisioning::codes::SaleTerms;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(crate) enum AssignmentCommand {
    /// Create a license without a code
    ///
    /// The license has no paid time until you record a payment with `muster license pay`.
    Create {
        /// Your ID of the subscription. The same reference always gives the same license
        #[arg(long, value_name = "TEXT")]
        reference: String,
        /// Your ID of the customer. It stays in the log, so do not use a name or an email address
        #[arg(long, value_name = "TEXT")]
        customer: String,
        /// A plan in the catalog
        #[arg(long, value_name = "NAME")]
        plan: String,
        /// Assign the license to this device
        #[arg(long, value_name = "DEVICE")]
        device: Option<DeviceId>,
        /// Write a code for the license to this file (CSV, mode 0600). If the file exists, its code is sent again
        #[arg(long, value_name = "FILE")]
        code_out: Option<PathBuf>,
        /// Who sold the license [default: direct]
        #[arg(long, value_name = "NAME")]
        reseller: Option<String>,
        #[command(flatten)]
        signature: Signature,
    },
    /// Assign a license to a device, which then plays without a code
    Assign {
        /// License ID (lic_…)
        license: LicenseId,
        /// The device
        #[arg(long, value_name = "DEVICE")]
        to: DeviceId,
        /// Move that device's license to this license's present device
        #[arg(long)]
        swap: bool,
        #[command(flatten)]
        signature: Signature,
    },
    /// Detach a license from its device, and keep its ID and paid time
    Detach {
        /// License ID (lic_…)
        license: LicenseId,
        /// Write a code that attaches the license to another terminal to this file (CSV, mode 0600). If the file exists,
        /// its code is sent again
        #[arg(long, value_name = "FILE")]
        code_out: Option<PathBuf>,
        #[command(flatten)]
        signature: Signature,
    },
}

pub(super) async fn run(global: &Global, api: &Api, command: AssignmentCommand) -> Result<()> {
    let changed = match command {
        AssignmentCommand::Create { reference, customer, plan, device, code_out, reseller, signature } => {
            let Signature { reason, by } = signature.clone();
            let device = device.map(|device| device.to_string());
            let request = CreateLicense { reference, customer, plan, device, reseller, by: Some(by), reason };
            with_code(
                api,
                api.post(endpoints::CREATE_LICENSE, &request).await?,
                code_out.as_deref(),
                signature,
            )
            .await?
        }
        AssignmentCommand::Assign { license, to, swap, signature: Signature { reason, by } } => {
            let request = AssignDevice { device: to.to_string(), swap, by: Some(by), reason };
            api.post(endpoints::ASSIGN_DEVICE.at(license), &request).await?
        }
        AssignmentCommand::Detach { license, code_out, signature } => {
            let Signature { reason, by } = signature.clone();
            let request = DetachDevice { issue_code: false, by: Some(by), reason };
            let detached = api.post(endpoints::DETACH_DEVICE.at(license), &request).await?;
            with_code(api, detached, code_out.as_deref(), signature).await?
        }
    };
    report(global, &changed)
}

async fn with_code(
    api: &Api,
    changed: LicenseChanged,
    file: Option<&Path>,
    Signature { reason, by }: Signature,
) -> Result<LicenseChanged> {
    let Some(file) = file else { return Ok(changed) };
    let license = changed.license;
    let issue = async {
        let plan = Plan {
            name: license.plan,
            entitlements: license.entitlements,
            term_seconds: 0,
            lease_seconds: license.lease_seconds,
        };
        let code =
            PlainCode(code_in(file, SaleTerms { plan, reseller: license.reseller })?.to_string().into());
        let request = ReissueLicense { code: Some(code), by: Some(by), reason };
        api.post(endpoints::ISSUE_LICENSE_CODE.at(license.license), &request).await
    };
    let issued: LicenseChanged = issue
        .await
        .with_context(|| format!("{} may have no new code yet; run the command again", license.license))?;
    Ok(LicenseChanged {
        duplicate: changed.duplicate && issued.duplicate,
        warning: changed.warning,
        ..issued
    })
}
