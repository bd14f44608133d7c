//! `muster dev --demo`: labels, orders, plans, customers and a rollout, so that no page of the console is empty.

use super::{OPERATOR, REASON};
use anyhow::Result;
use events::ids::{DeviceId, LotId, RolloutId};
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use nodes_api::billing::{DefinePlan, RecordPayment, SelectPlan, SetCustomer};
use nodes_api::{
    Base64, CreateUpdate, DeviceLabel, LabelUnits, PlainCode, PlanUpdate, ROWS_MAX, ReferenceRow,
    SetReferences, endpoints,
};
use nodes_client::Api;
use ops_present::times::{DAY_MILLIS, now};
use platform::entropy::{EntropyRng, OsEntropy};
use protocol::update::{Offer, UpdateKey, UpdateScope};

const CODES_PER_ORDER: usize = 4;
/// The plan of the development cluster's activation codes.
pub(super) const BASIC_PLAN: (&str, &[&str]) = ("basic", &["tv"]);
const PLANS: [(&str, &[&str]); 3] =
    [BASIC_PLAN, ("family", &["tv", "kids"]), ("premium", &["tv", "kids", "sports"])];
/// The owners of the first licenses, which include those of the real agents.
const CUSTOMERS: [&str; 6] = ["ada", "ben", "chen", "dana", "emil", "fatima"];

/// Labels `devices`, groups `codes` into orders, and schedules a rollout for `lot`.
pub async fn add(api: &Api, devices: &[DeviceId], codes: &[String], lot: LotId) -> Result<()> {
    label_devices(api, devices).await?;
    create_orders(api, codes).await?;
    define_plans(api, &PLANS).await?;
    add_customers(api).await?;
    schedule_rollout(api, lot).await
}

async fn label_devices(api: &Api, devices: &[DeviceId]) -> Result<()> {
    let label = |(device, number)| DeviceLabel { device, label: Some(format!("SN {number:04}")) };
    let labels: Vec<_> = devices.iter().copied().zip(1_u32..).map(label).collect();
    for labels in labels.chunks(ROWS_MAX) {
        api.post(endpoints::LABEL_DEVICES, &LabelUnits { labels: labels.to_vec(), by: None }).await?;
    }
    Ok(())
}

async fn create_orders(api: &Api, codes: &[String]) -> Result<()> {
    let row = |(number, code): (usize, &String)| ReferenceRow {
        code: Some(PlainCode(code.clone().into())),
        license: None,
        reference: Some(format!("order {}", 1001 + number / CODES_PER_ORDER)),
    };
    let rows: Vec<_> = codes.iter().enumerate().map(row).collect();
    for rows in rows.chunks(ROWS_MAX) {
        let request = SetReferences { references: rows.to_vec(), by: None };
        api.post(endpoints::SET_REFERENCES, &request).await?;
    }
    Ok(())
}

pub(super) async fn define_plans(api: &Api, plans: &[(&str, &[&str])]) -> Result<()> {
    for &(name, entitlements) in plans {
        let entitlements = entitlements.iter().map(ToString::to_string).collect();
        let plan = DefinePlan {
            name: name.to_owned(),
            entitlements,
            lease_seconds: None,
            grace_seconds: None,
            by: author(),
            reason: REASON.to_owned(),
        };
        api.post(endpoints::DEFINE_PLAN, &plan).await?;
    }
    Ok(())
}

/// Each customer has paid one invoice in addition to the activation code, and changes the plan when it ends.
async fn add_customers(api: &Api) -> Result<()> {
    let page = api.get(endpoints::LIST_LICENSE_DETAILS).await?;
    let month_end = Some(now().plus_millis(30 * DAY_MILLIS));
    for (number, (license, name)) in page.licenses.iter().zip(CUSTOMERS).enumerate() {
        let customer = SetCustomer { customer: Some(format!("{name}@example.com")), by: author() };
        api.post(endpoints::SET_CUSTOMER.at(license.license), &customer).await?;
        let payment = RecordPayment {
            reference: format!("invoice {}", 5001 + number),
            starts: None,
            until: month_end,
            endless: false,
            credit_seconds: None,
            plan: None,
            goodwill: false,
            trial: false,
            by: author(),
            reason: REASON.to_owned(),
        };
        api.post(endpoints::RECORD_PAYMENT.at(license.license), &payment).await?;
        let plan = PLANS[number % PLANS.len()].0.to_owned();
        let plan = SelectPlan { plan, starts: month_end, by: author(), reason: REASON.to_owned() };
        api.post(endpoints::SELECT_PLAN.at(license.license), &plan).await?;
    }
    Ok(())
}

/// The rollout starts in a week. No terminal pins its key, so none would download the artifact, which does not exist.
async fn schedule_rollout(api: &Api, lot: LotId) -> Result<()> {
    let key = UpdateKey::generate(&mut EntropyRng(&OsEntropy));
    let offer = Offer {
        rollout: RolloutId::from_bytes(*b"muster demo 0002"),
        scope: UpdateScope::of_lots(vec![lot]),
        firmware: 2,
        floor: 1,
        not_after: now().plus_millis(90 * DAY_MILLIS),
        size: 48 << 20,
        digest: [0; 48],
        kind: "rauc".to_owned(),
        urls: vec!["https://updates.invalid/firmware-2.raucb".to_owned()],
    };
    let phases = [50, 250, 1_000].map(|permille| RolloutPhase { permille, seconds: 86_400 }).to_vec();
    let request = CreateUpdate {
        offer: Base64(offer.sign(&key)?.encode()),
        update_key: Base64(key.public().as_bytes().to_vec()),
        rules: RolloutRules {
            phases,
            success_permille: 800,
            failure_permille: 50,
            sample_min: 20,
            per_minute_max: 1_000,
        },
        plan: Some(PlanUpdate {
            not_before: Some(now().plus_millis(7 * DAY_MILLIS)),
            ..PlanUpdate::default()
        }),
        same_artifact: false,
        by: author(),
        reason: REASON.to_owned(),
    };
    api.post(endpoints::CREATE_UPDATE, &request).await?;
    Ok(())
}

fn author() -> Option<String> {
    Some(OPERATOR.to_owned())
}
