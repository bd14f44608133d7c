//! Later imports, and undoing a large list.

use super::Business;
use serde_json::{Value, json};

const STATUS: &str = "--status 1=active --status 0=disabled";

impl Business {
    fn import_lines(&self, lines: &str, flags: &str) -> i32 {
        self.import(
            &format!("reference,customer,plan,ends,status\n{lines}\n"),
            format!("{STATUS} {flags}").trim(),
        )
        .code
    }

    /// The plan and the status of each of the customer's licenses.
    async fn terms_of(&self, customer: &str) -> Value {
        let licenses = self.licenses_of(customer).await;
        licenses.as_array().unwrap().iter().map(|it| json!([it["plan"], it["term"]["status"]])).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_license_follows_the_newer_export_unless_staff_or_a_shop_have_changed_it() {
    let business = Business::start(&tests::programs().agent).await;
    let older = "abc-1,a,basic,2040-01-01,1\nabc-2,b,basic,2040-01-01,1\nabc-3,c,basic,2040-01-01,1";
    assert_eq!(business.import_lines(older, ""), 0);
    let billed = business.licenses_of("c").await[0]["license"].take();
    business.json(&format!(
        "license pay {} --reference in-1 --credit 5d --reason paid",
        billed.as_str().unwrap()
    ));

    let newer = "ABC-1,a,sports,2040-02-01,1\nabc-2,b,basic,2040-01-01,0\nabc-3,c,sports,2040-01-01,0";
    let expected = [["sports", "active"], ["basic", "on_hold"], ["basic", "active"]].map(|it| json!([it]));
    let terms =
        async || [business.terms_of("a").await, business.terms_of("b").await, business.terms_of("c").await];
    for _ in 0..2 {
        assert_eq!(business.import_lines(newer, ""), 0);
        assert_eq!(terms().await, expected);
    }

    business.json("license create --reference Abc-1 --customer a --plan sports --reason webhook");
    assert_eq!(terms().await, expected);

    // Each line alone shows that it would undo the newer import.
    for lines in [older].into_iter().chain(older.lines().take(2)) {
        assert_eq!(business.import_lines(lines, ""), 4, "{lines}");
        assert_eq!(terms().await, expected);
    }
    assert_eq!(business.import_lines(older, "--allow-older"), 0);
    assert_eq!(terms().await, [(); 3].map(|()| json!([["basic", "active"]])));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_that_needs_several_requests_finishes_and_is_listed_as_partial_until_then() {
    let business = Business::start(&tests::programs().agent).await;
    let lines = String::from_iter((0..10_250).map(|number| format!("k{number},basic,2040-01-01\n")));
    assert_eq!(business.import(&format!("customer,plan,ends\n{lines}"), "").code, 0);
    let id = business.json("bulk-change list")[0]["id"].take();
    let change = || business.json(&format!("bulk-change show {id}"));

    let (api, path) = (&business.staged.stage.cluster.api, format!("/v1/large-changes/{id}/undo"));
    let interrupted = api.post::<_, Value>(&path, &json!({ "reason": "mistake" })).await.unwrap_err();
    assert_eq!(nodes_client::exit::refusal_details(&interrupted).unwrap().reason, "undo_unfinished");
    assert_eq!(json!([change()["standing"], change()["is_partly_undone"]]), json!(["done", true]));

    let undone = business.json(&format!("bulk-change undo {id} --yes --reason mistake"));
    assert_eq!(undone["large_change"]["standing"], "undone");
    for customer in ["k0", "k5000", "k10249"] {
        assert_eq!(business.licenses_of(customer).await[0]["payments"], json!([]));
    }
}
