//! What expiry and erasure will remove.

use crate::apply::outcome::Outcome;
use crate::apply::projector::Projector;
use crate::history::frozen::FrozenState;
use crate::state::erasures::Owner;
use crate::state::license::{code_of, license_id};
use crate::state::retention::Retention;
use crate::state::tenure::tenure_id;
use events::ids::{DeviceId, LicenseId, LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::retention::ReferenceKey;
use events::vocabulary::{Event, LicenseCreated};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The history up to a time. Items that are still in force stay, so the counts are upper bounds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ExpiryPreview {
    pub until: Timestamp,
    /// An estimate of the number of log entries.
    pub entries: u64,
    pub flags: usize,
    pub cases: usize,
    pub commands: usize,
    pub audit_records: usize,
}

/// The records of one customer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct CustomerRecords {
    /// Licenses, and codes that have created none.
    pub licenses: BTreeSet<LicenseId>,
    /// Licenses that have gone to another customer, who keeps their name and their own references.
    #[serde(default)]
    pub former_licenses: BTreeSet<LicenseId>,
    /// How an erasure names the customer's time with each of those.
    #[serde(skip)]
    pub tenures: BTreeSet<LicenseId>,
    /// The devices that the name identifies directly.
    pub devices: BTreeSet<DeviceId>,
    /// The devices that have or had one of the licenses.
    pub licensed_devices: BTreeSet<DeviceId>,
    /// The number of the licenses that have paid time left.
    pub paid_licenses: usize,
    /// References of the licenses that other codes or licenses have too, and keep.
    pub shared_references: BTreeSet<String>,
}

impl FrozenState {
    #[must_use]
    pub fn expiry_preview(&self, until: Timestamp) -> ExpiryPreview {
        let (state, additions) = (&self.state, &self.state.additions);
        let expired: LogIndex = additions.retention.horizon.as_ref().map_or(0, |horizon| horizon.index);
        let audited =
            additions.audit.logins.values().flat_map(|login| login.latest_first(|it| it.stamp > until));
        ExpiryPreview {
            until,
            entries: additions.log_times.last_until(until).saturating_sub(expired),
            flags: state
                .flags
                .iter()
                .filter(|it| it.cleared.is_some() && it.last_changed().1 <= until)
                .count(),
            cases: state.cases.iter().filter(|it| !it.is_open() && it.ended_at <= until).count(),
            commands: state
                .operations
                .iter()
                .filter(|it| it.settled.is_some_and(|end| end.stamp <= until))
                .count(),
            audit_records: audited.count(),
        }
    }
}

impl Projector {
    #[must_use]
    pub fn retention(&self) -> &Retention {
        &self.state.additions.retention
    }

    #[must_use]
    pub fn can_retire(&self, device: &DeviceId, detach_license: bool) -> bool {
        !matches!(self.state.retirable(device, detach_license), Err(Outcome::Declined(_)))
    }

    /// Finds records by a whole customer, reference or label, or by the ID of a license or a device. Returns `None` if
    /// they belong to more than one customer.
    #[must_use]
    pub fn customer_records(&self, name: &str) -> Option<CustomerRecords> {
        let (state, index) = (&self.state, &self.state.index);
        let by_id = name.parse().ok().and_then(|device| state.handle_of(&device));
        let by_label =
            index.labels.find(&state.labels, name, Slot(0)).filter_map(|slot| state.stored_handle(slot));
        let handles = Vec::from_iter(by_label.chain(by_id));
        let of_devices = handles.iter().filter_map(|handle| state.record(*handle).license);
        let of_customer = index.customers.find(&state.additions.billing.customers, name, 0);
        let mut licenses =
            BTreeSet::from_iter(of_customer.chain(of_devices).filter_map(|at| state.id_of_license(at)));
        let by_id = name.parse().ok().and_then(|license| state.code_at(&code_of(&license)));
        let codes = index.references.find(&state.references, name, 0).chain(by_id);
        licenses.extend(codes.filter_map(|at| state.code_digest_at(at)).map(|code| license_id(&code)));
        let numbers = licenses.iter().filter_map(|id| state.license_by_id(id));
        let customer = |at| state.additions.billing.customers.get(at).map(str::to_ascii_lowercase);
        let codes = BTreeSet::from_iter(licenses.iter().filter_map(|id| state.code_at(&code_of(id))));
        let mut references = BTreeSet::from_iter(codes.iter().filter_map(|at| state.references.get(*at)));
        references
            .retain(|it| index.references.find(&state.references, it, 0).any(|at| !codes.contains(&at)));
        let mut customers = BTreeSet::from_iter(numbers.clone().map(customer));
        let mut digests = BTreeSet::from_iter(numbers.clone().filter_map(|at| state.customer_of(at)));
        let named = self.customer_key().map(|key| key.digest(name));
        let tenures = &state.additions.tenures;
        if tenures.values().any(|it| Some(it.customer) == named) && digests.insert(named?) {
            customers.insert(Some(name.to_ascii_lowercase()));
        }
        let tenures = tenures.iter().filter(|(_, it)| digests.contains(&it.customer));
        let former = tenures.clone().map(|(_, it)| it.license);
        let records = CustomerRecords {
            former_licenses: &former
                .clone()
                .filter_map(|at| state.id_of_license(at))
                .collect::<BTreeSet<_>>()
                - &licenses,
            tenures: tenures.map(|(id, _)| *id).collect(),
            paid_licenses: numbers
                .clone()
                .filter(|at| state.licenses.get(*at).is_some_and(|it| !it.has_ended()))
                .count(),
            shared_references: references.into_iter().map(str::to_owned).collect(),
            licensed_devices: numbers.chain(former).flat_map(|at| state.devices_of_license(at)).collect(),
            devices: handles.iter().map(|handle| state.device_at(*handle)).collect(),
            licenses: licenses.clone(),
        };
        (customers.len() <= 1).then_some(records)
    }

    /// The license of a tenure, if the tenure's customer still has it in an earlier state of this log.
    #[must_use]
    pub fn license_during(&self, tenure: &LicenseId, earlier: &Projector) -> Option<LicenseId> {
        let tenure = self.state.additions.tenures.get(tenure)?;
        let license = self.state.id_of_license(tenure.license)?;
        let customer =
            earlier.state.additions.billing.customers.get(earlier.state.license_by_id(&license)?)?;
        (self.customer_key()?.digest(customer) == tenure.customer).then_some(license)
    }

    /// What an erasure has made of this reference.
    #[must_use]
    pub fn erased_reference(&self, reference: &str) -> Option<String> {
        let mut reference = reference.to_owned();
        self.retention().reference_key?.conceal(&mut reference);
        Some(reference)
    }

    /// Keeps a shop's late or repeated request from logging erased text again.
    pub fn conceal_erased(&self, event: &mut Event) {
        let state = &self.state;
        let erased = |id: &LicenseId| {
            state.license_by_id(id).filter(|at| state.account(*at).is_some_and(|it| it.is_erased))
        };
        let has_no_customer = |at| state.additions.billing.customers.get(at).is_none();
        match event {
            Event::LedgerChanged(event) if let Some(at) = state.license_by_id(&event.license) => {
                state.conceal_reference(at, &mut event.change);
                let is_present_customers = erased(&event.license).is_some() && !has_no_customer(at);
                let is_about_erased =
                    event.change.reference_mut().is_some_and(|it| ReferenceKey::is_digest(it));
                if is_about_erased && !is_present_customers {
                    event.reason.clear();
                }
            }
            Event::LicenseCreated(event) if erased(&event.license).is_some_and(has_no_customer) => {
                (event.customer, event.reference, event.reason) = Default::default();
            }
            Event::LicenseCreated(event) if let Some(buyer) = self.buyer_after_erasure(event) => {
                (event.customer, event.reference, event.reason) =
                    (buyer.to_owned(), String::new(), String::new());
            }
            _ => {}
        }
    }

    /// The license's present customer, if the event repeats its sale to a former one who has been erased.
    fn buyer_after_erasure(&self, event: &LicenseCreated) -> Option<&str> {
        let state = &self.state;
        let tenure = tenure_id(event.license, self.customer_key()?.digest(&event.customer));
        let is_repeated = (event.device, event.paid_until) == (None, None)
            && state.erasures().covers(Owner::License(tenure), 0);
        state.additions.billing.customers.get(state.license_by_id(&event.license)?).filter(|_| is_repeated)
    }
}
