//! The license commands that help lists.

use super::*;
use ops_present::times::{DAY_MILLIS, now};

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
    business.json("code issue --count 1 --top-up --plan sports --for 10d --order card --out card.csv");
    let codes = business.json("code list --order card").to_string();
    let code = codes.split('"').find(|text| text.starts_with("lic_")).unwrap();
    let paid = change("pay", &format!("--code {code}"));
    assert!(
        paid["timeline"].as_array().unwrap().iter().any(|it| it["why"] == "credit" && it["plan"] == "sports")
    );
    assert_eq!(days(paid), 75);
    assert_eq!(change("set", "--plan sports")["plan"], "sports");
    assert_eq!(change("set", "--add-on films")["add_ons"], json!(["films"]));
    assert_eq!(change("set", "--add-on news")["add_ons"], json!(["films", "news"]));
    assert_eq!(change("set", "--remove-add-on films")["add_ons"], json!(["news"]));
    assert_eq!(change("set", "--customer C-2")["customer"], "C-2");
    assert_eq!(change("cancellation", "--now")["term"]["status"], "cancelled");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_that_ends_centuries_away_needs_a_flag() {
    let business = Business::start(&tests::programs().agent).await;
    let created = business.json("license create --reference S-1 --customer C-1 --plan basic --reason new");
    let id = created["license"]["license"].as_str().unwrap();
    let payments = || business.json(&format!("license statement {id}"))["payments"].as_array().unwrap().len();
    let times =
        ["--until 2927-01-31", "--from today --for 99999d", "--credit 9140d", "--from 2927-01-01 --endless"];
    for (number, time) in times.into_iter().enumerate() {
        let pay = format!("license pay {id} --reference invoice-{number} {time} --reason test --yes");
        assert_eq!((business.run(&pay).code, payments()), (2, number), "{time}");
        let allowed = business.run(&format!("{pay} --allow-distant-date"));
        assert_eq!((allowed.code, payments()), (0, number + 1), "{}", allowed.stderr);
        assert!(!allowed.stderr.contains("years from now"), "{}", allowed.stderr);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_for_a_later_period_names_the_entitlements_that_it_removes() {
    let business = Business::start(&tests::programs().agent).await;
    let day = |days: u64| now().plus_millis(days * DAY_MILLIS);
    let (earlier, start) = (day(10), day(40));
    let payment = format!("pay --reference next --from {start} --for 30d --plan basic");
    let cases = [
        ("sports", "set --add-on news".to_owned(), true),
        ("basic", "set --add-on news".to_owned(), false),
        ("sports", "set --add-on football".to_owned(), false),
        ("sports", "set --add-on football --for 50d".to_owned(), true),
        ("basic", format!("set --plan sports --on {earlier}"), true),
        ("basic", format!("set --plan sports --on {start}"), false),
        ("basic", format!("pay --reference last --from {earlier} --for 30d --plan sports"), true),
        ("sports", payment.clone(), false),
    ];
    for (number, (plan, preparation, loses)) in cases.into_iter().enumerate() {
        let created = business.json(&format!(
            "license create --reference S-{number} --customer C-1 --plan {plan} --reason new"
        ));
        let id = created["license"]["license"].as_str().unwrap();
        let run = |command: &str| business.json(&format!("license {command} --reason test {id}"));
        run("pay --reference first --until 10d");
        run(&preparation);
        let warning = run(&format!("{payment} --dry-run"))["warning"].to_string();
        assert_eq!(warning.contains("football"), loses, "{plan}, {preparation}: {warning}");
        if number == 0 {
            run(&format!("set --plan basic --on {start}"));
            let overridden = run(&payment.replace("basic", "sports"));
            assert!(overridden["warning"].to_string().contains("football"), "{overridden}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_downgrade_within_a_paid_period_warns_whichever_is_entered_first() {
    let business = Business::start(&tests::programs().agent).await;
    let day = |days: u64| now().plus_millis(days * DAY_MILLIS);
    let payment = format!("pay --reference first --until {} --plan sports", day(30));
    for (number, (starts, loses)) in [(day(10), true), (day(31), false)].into_iter().enumerate() {
        let downgrade = format!("set --plan basic --on {starts}");
        for (order, [first, second]) in [[&payment, &downgrade], [&downgrade, &payment]].iter().enumerate() {
            let created = business.json(&format!(
                "license create --reference S-{number}-{order} --customer C-1 --plan sports --reason new"
            ));
            let id = created["license"]["license"].as_str().unwrap();
            let run = |command: &str| business.json(&format!("license {command} --reason test {id}"));
            run("pay --reference trial --until 2d");
            run(first);
            for command in [format!("{second} --dry-run"), second.to_string()] {
                let warning = run(&command)["warning"].to_string();
                assert_eq!(warning.contains("football"), loses, "{first}, then {command}: {warning}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_downgrade_warns_of_time_that_a_pause_has_saved_of_a_payment_without_a_plan() {
    let business = Business::start(&tests::programs().agent).await;
    let day = |days: u64| now().plus_millis(days * DAY_MILLIS);
    let created = business.json("license create --reference S-1 --customer C-1 --plan sports --reason new");
    let id = created["license"]["license"].as_str().unwrap();
    let run = |command: &str| business.json(&format!("license {command} --reason test"));
    run(&format!("pay {id} --reference first --until {}", day(30)));
    let warns = || {
        run(&format!("set {id} --plan basic --on {} --dry-run", day(31)))["warning"]
            .to_string()
            .contains("football")
    };
    assert!(!warns());
    run(&format!("hold {id} pause --from {} --for 14d", day(10)));
    assert!(warns());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_change_that_shortens_the_grace_period_names_the_end_that_it_replaces() {
    let business = Business::start(&tests::programs().agent).await;
    let today = now();
    let day = |days: u64| today.plus_millis(days * DAY_MILLIS);
    business.json("plan set tolerant --entitlement tv --grace 7d --reason new");
    let created = business.json("license create --reference S-1 --customer C-1 --plan tolerant --reason new");
    let id = created["license"]["license"].as_str().unwrap();
    let run = |command: &str| business.json(&format!("license {command} --reason test {id}"));
    run(&format!("pay --reference first --until {}", day(30)));
    let change = format!("set --plan basic --on {}", day(33));
    let [preview, changed] = [run(&format!("{change} --dry-run")), run(&change)];
    assert_eq!(changed["license"]["term"]["grace_until"], day(33).as_millis());
    for answer in [preview, changed] {
        assert!(answer["warning"].to_string().contains(&day(37).to_string()), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_can_change_before_the_paid_time_starts_and_warns_of_what_it_replaces() {
    let business = Business::start(&tests::programs().agent).await;
    let today = now();
    let day = |days: u64| today.plus_millis(days * DAY_MILLIS);
    business.json("plan set tolerant --entitlement tv --grace 7d --reason new");
    let created = business.json("license create --reference S-1 --customer C-1 --plan tolerant --reason new");
    let id = created["license"]["license"].as_str().unwrap();
    let run = |command: &str| business.json(&format!("license {command} --reason test {id}"));
    run(&format!("pay --reference first --from {} --for 30d", day(10)));
    let scheduled = run(&format!("set --plan basic --on {}", day(20)));
    assert!(scheduled["warning"].to_string().contains(&day(47).to_string()), "{scheduled}");
    let changed = run("set --plan sports");
    assert_eq!(changed["license"]["plan"], "sports");
    assert!(changed["warning"].to_string().contains(&day(20).to_string()), "{changed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_code_can_be_voided_by_its_text() {
    let business = Business::start(&tests::programs().agent).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("codes.csv");
    business.json(&format!("code issue --count 2 --out {}", file.display()));
    let issued = provisioning::codes::IssuedCodes::read_csv(&file).unwrap();
    for is_repeated in [false, true] {
        let voided = business.json(&format!("code void {} --reason lost", issued.codes[0]));
        assert_eq!(voided[0]["duplicate"], is_repeated, "{voided}");
    }
}
