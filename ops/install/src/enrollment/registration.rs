//! The requests to the cluster for a terminal that is being added. Each can be repeated.

use super::stations::Entry;
use super::{Enrollment, Request};
use anyhow::{Result, bail};
use events::identity::hardware_key::HardwareKey;
use events::ids::DeviceId;
use events::time::{DAY_MILLIS, Timestamp};
use nodes_api::billing::{CreateLicense, DefinePlan, RecordPayment};
use nodes_api::{
    BindDevice, DeviceDetail, DeviceLabel, DeviceQuery, LabelUnits, RefusalCode, SwitchUpdate, endpoints,
};
use nodes_client::exit::{REFUSED, coded, refusal_of, usage};
use nodes_client::stderr::say;
use ops_present::output::joined;
use ops_present::uploads::import_manifest;
use projector::view::{DeviceSummary, LicenseDetails};

const REASON: &str = "added with `muster device add`";
const PAYMENT_REFERENCE: &str = "device-add";

impl Enrollment {
    /// Checks that the catalog has these plans. The first plan of a cluster is created.
    pub async fn require_plans(&self, plans: &[&str]) -> Result<()> {
        let catalog = self.api.get(endpoints::LIST_PLANS).await?.plans;
        match (plans.iter().find(|name| catalog.iter().all(|plan| plan.name != **name)), plans) {
            (None, _) => Ok(()),
            (Some(name), [_]) if catalog.is_empty() => {
                let (name, by, reason) = ((*name).to_owned(), self.author(), REASON.to_owned());
                let plan = DefinePlan {
                    name,
                    entitlements: Vec::new(),
                    lease_seconds: None,
                    grace_seconds: None,
                    by,
                    reason,
                };
                self.api.post(endpoints::DEFINE_PLAN, &plan).await?;
                say(&format!("created the plan {}, without entitlements", plan.name));
                Ok(())
            }
            (Some(name), _) => Err(usage(format!(
                "the catalog ({}) has no plan {name}; `muster plan set` adds one",
                joined(catalog.iter().map(|plan| &plan.name), ", ")
            ))),
        }
    }

    fn author(&self) -> Option<String> {
        Some(self.options.by.clone())
    }

    pub(super) fn summary(&self, device: DeviceId) -> Result<DeviceSummary> {
        let detail: DeviceDetail = self.runtime.block_on(self.api.get(endpoints::DEVICE.at(device)))?;
        Ok(detail.summary)
    }

    /// Shops and support find a device by its label, so it must stay unambiguous.
    pub(super) fn require_free_label(&self, label: &str, own: Option<DeviceId>) -> Result<()> {
        let query = DeviceQuery { label: Some(label.to_owned()), ..DeviceQuery::default() };
        let devices = self.runtime.block_on(self.api.get(endpoints::DEVICES.with(&query)))?.devices;
        match devices.iter().find(|other| Some(other.device) != own) {
            None => Ok(()),
            Some(DeviceSummary { device, .. }) => Err(coded(
                REFUSED,
                format!(
                    "the label {label} belongs to {device}, which has other hardware; pass another --label. If this terminal \
                     replaces it, run `muster device label {device} --erase` first, and `muster license assign` afterward"
                ),
            )),
        }
    }

    /// Imports the device if the cluster lacks it, and returns its label. A default replaces no label.
    pub(super) fn register(
        &self,
        entry: &mut Entry<'_>,
        device: DeviceId,
        label: String,
        is_chosen: bool,
    ) -> Result<String> {
        let present = match self.summary(device) {
            Err(error) if refusal_of(&error) == Some(RefusalCode::NotFound) => {
                let (manifest, factory) = (entry.manifest()?, entry.station.firmware().factory);
                let report = self.runtime.block_on(import_manifest(&self.api, &manifest, &factory))?;
                if let Some(refused) = report.refused.iter().find(|unit| unit.device == device) {
                    bail!(coded(REFUSED, format!("the cluster refused to import {device}: {}", refused.why)));
                }
                None
            }
            summary => summary?.label,
        };
        if let Some(present) = present.filter(|present| !is_chosen || *present == label) {
            return Ok(present);
        }
        self.require_free_label(&label, Some(device))?;
        let labels = vec![DeviceLabel { device, label: Some(label.clone()) }];
        self.runtime
            .block_on(self.api.post(endpoints::LABEL_DEVICES, &LabelUnits { labels, by: self.author() }))?;
        Ok(label)
    }

    /// Gives the device a license with paid time, unless it has or had one. Returns a warning if that one differs.
    pub(super) async fn license(
        &self,
        summary: &DeviceSummary,
        request: &Request,
        plan: &str,
    ) -> Result<Option<String>> {
        let reference = summary.device.to_string();
        let license = match summary.license {
            Some(license) => self.api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await?,
            None => {
                let customer =
                    request.customer.clone().or(summary.label.clone()).unwrap_or_else(|| reference.clone());
                let (plan, device) = (plan.to_owned(), Some(reference.clone()));
                let (reference, by, reason) = (reference.clone(), self.author(), REASON.to_owned());
                let new = CreateLicense { reference, customer, plan, device, reseller: None, by, reason };
                self.api.post(endpoints::CREATE_LICENSE, &new).await?.license
            }
        };
        if license.reference == Some(reference) && license.payments.is_empty() {
            let (until, by, reason) = (self.options.paid_until, self.author(), REASON.to_owned());
            let reference = PAYMENT_REFERENCE.to_owned();
            let payment = RecordPayment {
                reference,
                until,
                endless: until.is_none(),
                by,
                reason,
                ..RecordPayment::default()
            };
            self.api.post(endpoints::RECORD_PAYMENT.at(license.license), &payment).await?;
            return Ok((license.plan != plan).then(|| unchanged(&license)));
        }
        let has_other_customer = request.customer.is_some() && request.customer != license.customer;
        let until = self.options.paid_until;
        // A duration gives a later end each time.
        let is_near =
            |one: Timestamp, other: Timestamp| one.as_millis().abs_diff(other.as_millis()) < DAY_MILLIS;
        let mut ends = license.payments.iter().filter_map(|it| it.until);
        let has_other_end = until.is_some_and(|until| !ends.any(|end| is_near(end, until)));
        let differs = license.plan != plan || has_other_customer || has_other_end;
        Ok(differs.then(|| unchanged(&license)))
    }

    /// Returns what happens to its updates.
    pub(super) fn mark_reinstalled(&self, device: DeviceId) -> Result<&'static str> {
        let request = SwitchUpdate { by: self.author(), reason: REASON.to_owned() };
        self.runtime.block_on(self.api.post(endpoints::MARK_REINSTALLED.at(device), &request))?;
        Ok("It gets the update of the active rollout again, but none of an earlier one")
    }

    /// The cluster accepts only a key that the running agent has proven.
    pub(super) fn bind(&self, device: DeviceId, key: HardwareKey) -> Result<()> {
        let binding =
            BindDevice { key: Some(key), replace: false, by: self.author(), reason: REASON.to_owned() };
        self.runtime.block_on(self.api.post(endpoints::BIND_DEVICE.at(device), &binding)).map(drop)
    }
}

fn unchanged(license: &LicenseDetails) -> String {
    format!(
        "its license {} keeps the plan {}, its customer and its paid time; change them with `muster license`",
        license.license, license.plan
    )
}
