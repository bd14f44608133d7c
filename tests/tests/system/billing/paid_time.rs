//! A command that exits with status 0 has done what staff asked for.

use super::Business;
use provisioning::codes::IssuedCodes;
use serde_json::json;

impl Business {
    fn new_license(&self, reference: &str) -> String {
        let created = self
            .json(&format!("license create --reference {reference} --customer k --plan basic --reason new"));
        created["license"]["license"].as_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_file_of_a_converted_code_states_the_time_after_a_gap_too() {
    let business = Business::start(&tests::programs().agent).await;
    let license = business.new_license("gap");
    business.json(&format!("license pay {license} --reference a --credit 5d --reason paid"));
    business.json(&format!(
        "license pay {license} --reference b --from 2040-01-01 --for 100d --yes --reason paid"
    ));
    business.json(&format!("license cancel {license} --now --keep-code rest.csv --reason moved"));
    let issued = IssuedCodes::read_csv(&business.staged.dir.path().join("rest.csv")).unwrap();
    assert_eq!(issued.sold.plan.term_seconds.div_ceil(86_400), 105);
}

#[tokio::test(flavor = "multi_thread")]
async fn staff_cannot_enter_a_refunded_payment_again() {
    let business = Business::start(&tests::programs().agent).await;
    let license = business.new_license("refunded");
    let pay = format!("license pay {license} --reference a --credit 5d --reason paid");
    business.json(&pay);
    business.json(&format!("license refund {license} --reference a --yes --reason mistake"));
    assert_eq!(business.run(&pay).code, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grace_of_a_plan_changes_without_its_entitlements() {
    let business = Business::start(&tests::programs().agent).await;
    business.json("plan set Sports --grace 7d --reason longer");
    let plan = business.json("plan list")["plans"][1].take();
    assert_eq!(
        json!([plan["grace_seconds"], plan["entitlements"].as_array().unwrap().len()]),
        json!([604_800, 2])
    );
    assert_eq!(business.run("plan set gold --grace 7d --reason new").code, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_that_leaves_a_license_unchanged_fails() {
    let business = Business::start(&tests::programs().agent).await;
    let lines = String::from_iter((0..6).map(|number| format!("k{number},basic,2040-01-01,Active\n")));
    assert_eq!(
        business
            .import(&format!("customer,plan,ends,status\n{lines}k6,basic,2040-01-01,Disabled\n"), "")
            .code,
        0
    );
    assert_eq!(business.licenses_of("k6").await[0]["term"]["status"], "on_hold");
    let mut list = "license,action,ends,plan\n".to_owned();
    for number in 0..6 {
        let license = business.licenses_of(&format!("k{number}")).await[0]["license"].take();
        list += &format!("{},change-plan,,sports\n", license.as_str().unwrap());
    }
    std::fs::write(business.staged.dir.path().join("plans.csv"), list).unwrap();
    business.json("license change --list plans.csv --yes --reason upgrade");
    let change = business.json("bulk-change list")[0]["id"].take();
    business.json("plan set gold --entitlement tv,football,films --reason new");
    let changed = business.licenses_of("k0").await[0]["license"].take();
    business.json(&format!("license set {} --plan gold --reason upgrade", changed.as_str().unwrap()));

    assert_eq!(business.run(&format!("bulk-change undo {change} --yes --reason mistake")).code, 4);
    for (customer, plan) in [("k0", "gold"), ("k1", "basic")] {
        assert_eq!(business.licenses_of(customer).await[0]["plan"], plan);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invoice_replaces_a_downgrade_that_a_pause_has_postponed() {
    let business = Business::start(&tests::programs().agent).await;
    business.json("plan set films --entitlement films --reason new");
    let day = |days: u64| ops_present::times::now().plus_millis(days * 86_400_000).to_string();
    let renewal = day(20);
    for (plan, pauses_first) in [("basic", true), ("films", true), ("basic", false), ("films", false)] {
        let license = business.new_license(&format!("{plan}-{pauses_first}"));
        let change = |line: String| business.json(&format!("license {line} {license} --yes --reason call"));
        change(format!("pay --reference a --until {renewal} --plan sports"));
        change(format!("set --plan basic --on {renewal}"));
        let pause = format!("hold --from {} --for 10d", day(2));
        let pause = || business.json(&format!("license {pause} {license} pause --yes --reason holiday"));
        let pay = || change(format!("pay --reference b --from {renewal} --for 30d --plan {plan}"));
        let details = if pauses_first { [pause(), pay()] } else { [pay(), pause()] }[1]["license"].take();

        let segments = details["timeline"].as_array().unwrap().iter();
        let served = segments.filter(|it| it["why"] == "period" || it["why"] == "credit");
        let plans = Vec::from_iter(served.map(|it| it["plan"].as_str().unwrap()));
        assert_eq!(plans, ["sports", "sports", plan, "sports"], "{details}");
        assert_eq!(details["next_plan"], json!(null));
    }
}
