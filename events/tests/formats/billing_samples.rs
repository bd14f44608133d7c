//! One sample of each billing event.

use events::ids::{CodeDigest, DeviceId, Epoch, LicenseId};
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, End, HoldAuthority, LedgerChange, PlanSelection};
use events::vocabulary::*;

pub(crate) fn samples() -> Vec<Event> {
    let license = LicenseId::from_bytes([5; 16]);
    let code = CodeDigest::from_bytes([6; 16]);
    let device = DeviceId::from_bytes(std::array::from_fn(|at| at as u8));
    let (by, reason) = (|| "kim".to_owned(), || "a call".to_owned());
    let starts = Some(Timestamp::from_millis(1_800_000_000_000));
    let until = End::At(Timestamp::from_millis(1_802_592_000_000));
    let change = LedgerChange::PayPeriod { reference: "in_1".into(), starts, until };
    let actor = Actor { name: "kim".into(), authority: HoldAuthority::AllButFraud };
    let selection = PlanSelection::Plan { name: "sports".into(), entitlements: vec!["hd".into()], starts };
    vec![
        LicenseCreated {
            license,
            reference: "sub_1".into(),
            customer: "cus_1".into(),
            plan: "basic".into(),
            reseller: "north".into(),
            device: Some(device),
            paid_until: Some(until),
            by: by(),
            reason: reason(),
        }
        .into(),
        LedgerChanged { license, change, actor, by: by(), reason: reason() }.into(),
        LicenseAssigned { license, device: Some(device), swap: true, code: None, by: by(), reason: reason() }
            .into(),
        LicenseCodeIssued { license, code, by: by(), reason: reason() }.into(),
        CustomerSet { license, customer: "cus_2".into(), by: by() }.into(),
        PlanDefined {
            name: "basic".into(),
            entitlements: vec!["tv".into()],
            lease_seconds: 3_600,
            by: by(),
            reason: reason(),
        }
        .into(),
        PlanSelected { license, selection, by: by(), reason: reason() }.into(),
        GracePeriodSet { name: "basic".into(), grace_seconds: 604_800, by: by(), reason: reason() }.into(),
        events::vocabulary::StorageFailed { device }.into(),
        OwnerConfirmed { device, epoch: Some(Epoch(3)), by: by(), reason: reason() }.into(),
    ]
}
