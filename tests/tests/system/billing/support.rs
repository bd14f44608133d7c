//! What support and resellers do on the command line.

use super::Business;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_reseller_sells_within_its_quota_and_voids_a_range_of_stolen_cards() {
    let business = Business::start(&tests::programs().agent).await;
    business.json("token create --name north --role shop --reseller north --for 9d --out north --reason new");
    assert_eq!(business.json("token list")["tokens"][0]["reseller"], "north");
    business.json("code quota north --plan basic --add 300 --reason paid");
    let as_north = |line: &str| {
        let words = line.split(' ').chain(["--json", "--context", "north/context.json"]);
        crate::support::muster(business.staged.dir.path(), &Vec::from_iter(words))
    };
    let issued = as_north("code issue --count 10 --for 30d --plan basic --out cards.csv");
    assert_eq!(issued.code, 0, "{}", issued.stderr);
    assert_eq!(as_north("code issue --count 1 --for 30d --plan basic --out more.csv").code, 4);
    let batch = serde_json::from_str::<Value>(&issued.stdout).unwrap()["batch"].as_str().unwrap().to_owned();
    let void = |serials: &str| {
        as_north(&format!("code void --batch {batch} --serials {serials} --reason stolen --yes")).code
    };
    assert_eq!([void("9-11"), void("4-3"), void("3-5,8")], [2, 2, 0]);
    assert_eq!(business.json("find North")["reseller"]["quotas"][0]["left_days"], 120);

    let file = std::fs::read_to_string(business.staged.dir.path().join("cards.csv")).unwrap();
    for line in file.lines().skip(1) {
        let (code, serial) = (line.split(',').next().unwrap(), line.rsplit(',').next().unwrap());
        let found = business.json(&format!("find {code}"))["found"][0]["license"].take();
        assert_eq!(
            [&found["serial"].to_string(), &found["is_void"].to_string()],
            [serial, &"3458".contains(serial).to_string()]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invoice_finds_its_license_which_starts_later_and_is_billed() {
    let business = Business::start(&tests::programs().agent).await;
    let created =
        business.json("license create --reference sub_1 --customer cus_1 --plan basic --reason new");
    let license = created["license"]["license"].as_str().unwrap();
    business.json(&format!(
        "license pay {license} --reference TV-2040-17 --from 2040-01-01 --until 2040-01-31 --reason paid"
    ));
    assert_eq!(business.json("find tv-2040-17")["licenses"][0]["license"], license);
    assert!(business.run("license list").stdout.contains("starts later"));
    let device = business.json("find BOX-1")["found"][0]["device"]["device"].take();
    business.json(&format!("license assign {license} --to {} --reason new", device.as_str().unwrap()));
    assert!(business.run("device list").stdout.contains("starts later"));
    let api = &business.staged.stage.cluster.api;
    let released: Value = api.get(&format!("/v1/licenses/{license}")).await.unwrap();
    assert_eq!((&released["state"], released["starts_at"].is_u64()), (&json!("expired"), true));
    let canceled = business.json(&format!("license cancellation {license} --at-period-end --reason call"));
    assert!(canceled["warning"].as_str().unwrap().contains(&projector::view::shop_advice("cancel")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panels_export_needs_the_meaning_of_its_values() {
    let business = Business::start(&tests::programs().agent).await;
    let export = "username,bouquet,exp_date,enabled,mac\na,basic,2224231200,1,BOX-1\nb,basic,NULL,1,NULL\nc,basic,2224231200,0,NULL\n";
    let columns = "--column customer=username --column plan=bouquet --column ends=exp_date --column status=enabled --column device=mac";
    let statuses = format!("{columns} --status 1=active --status 0=disabled");
    let without_column = statuses.replace("--column status=enabled ", "");
    for (flags, missing) in
        [(columns, "--status"), (&statuses, "--no-end"), (&without_column, "--column status=")]
    {
        let refused = business.import(export, flags);
        assert!(refused.code == 2 && refused.stderr.contains(missing), "{}", refused.stderr);
    }
    let imported = business.import(export, &format!("{statuses} --no-end NULL"));
    assert_eq!(imported.code, 0, "{}{}", imported.stdout, imported.stderr);
    for (customer, expected) in [
        ("a", json!(["active", 2_224_231_200_000_u64, false])),
        ("b", json!(["active", null, true])),
        ("c", json!(["on_hold", 2_224_231_200_000_u64, false])),
    ] {
        let term = business.licenses_of(customer).await[0]["term"].take();
        assert_eq!(json!([term["status"], term["ends"], term["endless"]]), expected);
    }

    // A later export lifts only the import's own hold.
    let held = business.licenses_of("b").await[0]["license"].take();
    let hold = json!({ "changes": [{ "license": held, "action": "suspend" }], "reason": "abuse" });
    let _: Value = business.staged.stage.cluster.api.post("/v1/license-changes", &hold).await.unwrap();
    let later = export.replace("0,NULL", "1,NULL").replace("1,BOX-1", "0,BOX-1");
    for (export, [status_of_a, status_of_c], is_changed) in
        [(export, ["active", "on_hold"], false), (&later, ["on_hold", "active"], true)]
    {
        for flag in ["--dry-run", ""] {
            let done = business.import(export, &format!("{statuses} --no-end NULL --json {flag}"));
            let lines: Value = serde_json::from_str(&done.stdout).unwrap();
            assert_eq!((done.code, &lines[2]["duplicate"]), (0, &json!(!is_changed)), "{lines}");
        }
        for (customer, status) in [("a", status_of_a), ("b", "on_hold"), ("c", status_of_c)] {
            assert_eq!(business.licenses_of(customer).await[0]["term"]["status"], status, "{customer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_holds_of_an_import_take_no_service_away_and_belong_to_its_shop() {
    let business = Business::start(&tests::programs().agent).await;
    let export = |plan: &str, status: &str| {
        let lines = (1..=8).map(|number| format!("k{number},{plan},2040-01-01,{status}\n"));
        format!("customer,plan,ends,status\n{}", String::from_iter(lines))
    };
    let import = |shop: &str, export: &str, flag: &str| {
        std::fs::write(business.staged.dir.path().join("list.csv"), export).unwrap();
        let line = format!(
            "license import list.csv --column status=status --status 1=active --status 0=disabled --reason move --context {shop}/context.json {flag}"
        );
        crate::support::muster(business.staged.dir.path(), &Vec::from_iter(line.split_whitespace())).code
    };
    let state = async || {
        let license = business.licenses_of("k8").await[0].take();
        json!([license["plan"], license["term"]["status"], license["term"]["ends"].is_u64()])
    };
    for shop in ["one", "two"] {
        business.json(&format!("token create --name {shop} --role shop --for 9d --out {shop} --reason new"));
    }

    // Nothing counts toward the limit, so no hold can wait for an approval.
    assert_eq!(import("one", &export("sports", "0"), ""), 0);
    let change = business.json("bulk-change list")[0].take();
    assert_eq!(json!([change["impact"]["count"], change["impact"]["effects"][0]["count"]]), json!([0, 8]));
    business.json(&format!("bulk-change undo {} --yes --reason mistake", change["id"]));
    assert_eq!(import("one", &export("basic", "0"), ""), 0);
    assert_eq!(business.json("bulk-change list")[0]["impact"]["count"], 0);
    assert_eq!(state().await, json!(["basic", "on_hold", true]));

    // The shop's token was replaced under another name.
    assert_eq!(import("two", &export("basic", "1"), ""), 0);
    assert_eq!(state().await, json!(["basic", "active", true]));

    // An old export neither holds a license that has run out since, nor lets it play.
    let license = business.licenses_of("k8").await[0].take();
    let (id, payment) = (license["license"].as_str().unwrap(), &license["payments"][0]["reference"]);
    business
        .json(&format!("license refund {id} --reference {} --yes --reason left", payment.as_str().unwrap()));
    assert_eq!(import("one", &export("basic", "0").replace("2040", "2041"), ""), 0);
    let license = business.licenses_of("k8").await[0].take();
    assert!(["expired", "not_started"].contains(&license["term"]["status"].as_str().unwrap()), "{license}");
    assert_eq!(license["holds"].as_array().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_or_a_disabled_line_takes_nothing_from_a_newer_import() {
    let business = Business::start(&tests::programs().agent).await;
    let export = |ends: &str| {
        let lines = (1..=8).map(|number| format!("k{number},sports,{ends}\n"));
        format!("customer,plan,ends\n{}", String::from_iter(lines))
    };
    let status = async |customer| business.licenses_of(customer).await[0]["term"]["status"].take();
    business.json("token create --name shop --role shop --for 9d --out shop --reason new");
    assert_eq!(business.import(&export("2040-01-01"), "").code, 0);
    let older = business.json("bulk-change list")[0]["id"].take();
    std::fs::write(business.staged.dir.path().join("list.csv"), export("2041-01-01")).unwrap();
    let line = "license import list.csv --reason move --context shop/context.json";
    assert_eq!(crate::support::muster(business.staged.dir.path(), &Vec::from_iter(line.split(' '))).code, 0);
    let newer = business.json("bulk-change list")[0]["id"].take();

    assert_eq!(business.run(&format!("bulk-change undo {older} --yes --reason mistake")).code, 4);
    assert_eq!(status("k8").await, "active");
    for change in [newer, older] {
        business.json(&format!("bulk-change undo {change} --yes --reason mistake"));
    }
    assert_eq!(status("k8").await, "not_started");

    let flags = "--column status=status --status 1=active --status 0=disabled";
    let import = async |line: &str| {
        let export = format!("reference,customer,plan,ends,status,device\n{line},BOX-1\n");
        assert_eq!(business.import(&export, flags).code, 0);
        let license = business.licenses_of("kim").await[0].take();
        json!([license["plan"], license["term"]["ends"]])
    };
    assert_eq!(import("first,kim,basic,2040-01-01,1").await, import("second,kim,sports,2041-01-01,0").await);
}
