//! The migration guide's command lines import the layouts of four billing systems.

use super::Business;
use serde_json::{Value, json};
use std::process::Command;

/// Each has a running subscription that is paid until 2040-06-25, and one that has ended.
const EXPORTS: [(&str, &str, &[u8]); 4] = [
    ("stripe.csv", "cus_1", b"id,Customer ID,Customer Name,Plan,Status,Current Period End (UTC),device (metadata)\n\
        sub_0,cus_1,M\xc3\xbcller,price_old,canceled,2041-01-01 10:00,BOX-1\nsub_1,cus_1,M\xc3\xbcller,price_1Basic,active,2040-06-25 10:00,BOX-1\n"),
    ("woocommerce.csv", "7", b"subscription_id,subscription_status,customer_id,next_payment_date,end_date,order_items\n\
        80,wc-cancelled,7,0,2041-01-01 10:00:00,product_id:12|name:TV\n81,wc-active,7,2040-06-25 10:00:00,2042-01-01 10:00:00,product_id:12|name:TV|quantity:1\n\
        82,wc-pending-cancel,ending,0,2039-01-01 10:00:00,product_id:12|name:TV\n83,wc-on-hold,owing,2040-01-01 10:00:00,0,product_id:12|name:TV\n"),
    ("whmcs.csv", "8", b"Services\nID,User ID,Product ID,Next Due Date,Status,Subscription ID\n90,8,3,0000-00-00,Terminated,\n91,8,3,25/06/2040,Active,I-9\n"),
    ("chargebee.csv", "cb_1", b"subscriptions.id,subscriptions.plan_id,subscriptions.status,subscriptions.current_term_end,customers.id,subscriptions.trial_end\n\
        a,basic-monthly,Cancelled,01-Jan-2041 10:00,cb_1,\nb,basic-monthly,Non Renewing,25-Jun-2040 10:00,cb_1,\n"),
];

#[tokio::test(flavor = "multi_thread")]
async fn real_layouts_import_once_with_the_documented_commands() {
    let business = Business::start(&tests::programs().agent).await;
    let dir = business.staged.dir.path();
    let guide =
        std::fs::read_to_string(tests::root().join("docs/service/migration.md")).unwrap().replace("\\\n", "");
    for (file, customer, bytes) in EXPORTS {
        std::fs::write(dir.join(file), bytes).unwrap();
        let line =
            guide.lines().find(|line| line.starts_with(&format!("muster license import {file}"))).unwrap();
        for is_repeated in [false, true] {
            let script = format!("{} --context context.json --json", line.replacen("muster", "\"$0\"", 1));
            let output = crate::support::ran(
                Command::new("sh")
                    .args(["-c", &script])
                    .arg(tests::muster())
                    .current_dir(dir)
                    .output()
                    .unwrap(),
            );
            assert_eq!(output.code, 0, "{file}: {}{}", output.stdout, output.stderr);
            assert_eq!(serde_json::from_str::<Value>(&output.stdout).unwrap()[0]["duplicate"], is_repeated);
            assert_eq!(output.stderr.contains("Customer Name"), file == "stripe.csv");
            assert!(!output.stderr.contains("--grace"), "new plans have a grace period");
        }
        let licenses = business.licenses_of(customer).await;
        assert_eq!(licenses.as_array().unwrap().len(), 1, "{file}");
        assert_eq!(licenses[0]["term"]["ends_time"].as_str().unwrap()[..10], *"2040-06-25", "{file}");
    }
    business.terminal_says(json!({ "play": true, "plan": "basic" })).await;
    assert_eq!(business.licenses_of("ending").await[0]["term"]["status"], "active");
    assert_eq!(business.licenses_of("owing").await[0]["term"]["status"], "not_started");
    assert_eq!(
        business.run("license import woocommerce.csv --column plan=order_items --reason move").code,
        2
    );

    let unassigned = business.licenses_of("8").await[0]["license"].take();
    let lists = ["license list", "license list --json"]
        .map(|line| business.run(line).stdout.contains(unassigned.as_str().unwrap()));
    assert_eq!(lists, [true, true]);
    let shared = |end| {
        format!(
            "customer,plan,ends,device,reference\nK-0,basic,{end},BOX-1,old\ncus_1,basic,2040-07-25,box-1,sub_1\n"
        )
    };
    assert_eq!(["2020-01-01", "2039-01-01"].map(|end| business.import(&shared(end), "").code), [0, 2]);
    let workbook = business.import("PK\x03\x04", "");
    assert!(workbook.code == 2 && workbook.stderr.contains("CSV"));
}
