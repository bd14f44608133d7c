//! The license commands that help lists.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn durations_and_codes_extend_a_license_and_a_repeated_payment_adds_nothing() {
    let business = Business::start(&tests::programs().agent).await;
    let created = business.json("license create --reference S-1 --customer C-1 --plan basic --reason new");
    let id = created["license"]["license"].as_str().unwrap();
    let change = |verb: &str, flags: &str| {
        business.json(&format!("license {verb} {id} {flags} --reason test"));
        business.json(&format!("license statement {id}"))
    };
    let days =
        |license: Value| (license["term"]["ends"].as_u64().unwrap() - now().as_millis()).div_ceil(DAY_MILLIS);
    let status =
        |verb: &str, flags: &str| business.run(&format!("license {verb} {id} {flags} --reason test")).code;
    assert_eq!(status("pay", "--reference a --for 60d"), 2);
    let period = format!("--reference a --from {} --for 60d", now());
    assert_eq!([(); 2].map(|()| days(change("pay", &period))), [60, 60]);
    assert_eq!(status("pay", "--reference b --from today --for 1month"), 2);
    let overlapping = business
        .run(&format!("license pay {id} --reference b --until 9h --plan sports --dry-run --reason test"));
    assert!(overlapping.code == 0 && overlapping.stderr.contains("warning"), "{}", overlapping.stderr);
    let ends = ["--for 30d", "--for 30d", "--until 3d", "--until 40d"];
    assert_eq!(ends.map(|end| status("set", &format!("--add-on kids {end}"))), [0, 2, 2, 0]);
    assert_eq!(change("set", "--remove-add-on kids")["entitlements"], json!(["tv"]));
    assert_eq!(days(change("hold", "pause --from 2d --for 5d")), 65);
    business.json("code issue --count 1 --top-up --plan sports --for 10d --reference card --out card.csv");
    let codes = business.json("code list --reference card").to_string();
    let code = codes.split('"').find(|text| text.starts_with("lic_")).unwrap();
    assert_eq!(status("pay", &format!("--code {code}")), 1, "the code is for another plan");
    assert_eq!(business.json("code list --reference card").to_string(), codes);
    assert_eq!(days(change("pay", &format!("--code {code} --yes"))), 75);
    assert_eq!(change("set", "--plan sports")["plan"], "sports");
    assert_eq!(change("set", "--add-on films")["add_ons"], json!(["films"]));
    assert_eq!(change("set", "--add-on news")["add_ons"], json!(["films", "news"]));
    assert_eq!(change("set", "--remove-add-on films")["add_ons"], json!(["news"]));
    let warning_for = |plan: &str| {
        let period = format!("--reference c --from 60d --for 30d --plan {plan}");
        business.json(&format!("license pay {id} {period} --dry-run --reason test"))["warning"].to_string()
    };
    let named = ["basic", "sports"].map(warning_for).map(|it| (it.contains("football"), it.contains("news")));
    assert_eq!(named, [(true, false), (false, false)], "a later downgrade names what it removes");
    assert_eq!(change("set", "--customer C-2")["customer"], "C-2");
    assert_eq!(change("cancellation", "--now")["term"]["status"], "cancelled");
}
