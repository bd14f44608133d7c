//! Input that would cost money or data is refused, and changes nothing.

use crate::support::{CommandOutput, muster};
use tests::TemporaryStage;

fn run(staged: &TemporaryStage, line: &str) -> CommandOutput {
    let context = staged.stage.context_file.display().to_string();
    muster(staged.dir.path(), &Vec::from_iter(line.split(' ').chain(["--context", &context])))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_number_that_a_spreadsheet_has_rounded_replaces_no_label() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    let ids = Vec::from_iter(staged.stage.devices());
    assert_eq!(run(&staged, &format!("device label {} 1234567890123", ids[0])).code, 0);
    let list = format!("device,label\n{},1.23457E+12\n{},BOX-2\n", ids[0], ids[1]);
    std::fs::write(staged.dir.path().join("labels.csv"), list).unwrap();

    assert_eq!(run(&staged, "device label --list labels.csv").code, 4);
    for (label, device) in ["1234567890123", "BOX-2"].iter().zip(&ids) {
        assert!(
            run(&staged, &format!("find {label} --json")).stdout.contains(&device.to_string()),
            "{label}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn codes_for_centuries_need_confirmation() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    let issue = "code issue --count 1 --for 365y --out cards.csv";
    assert_eq!(run(&staged, issue).code, 2);
    assert!(!staged.dir.path().join("cards.csv").exists());
    assert_eq!(run(&staged, &format!("{issue} --allow-distant-date")).code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_does_not_take_the_end_of_a_contract_for_paid_time() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    assert_eq!(run(&staged, "plan set monthly --entitlement tv --reason test").code, 0);
    let export = "customer,plan,ends,next_payment\nK-1,monthly,2042-01-01,2040-06-25\n";
    std::fs::write(staged.dir.path().join("export.csv"), export).unwrap();

    let import = "license import export.csv --reason test";
    assert_eq!(run(&staged, import).code, 2);
    assert_eq!(run(&staged, "find K-1").code, 5);
    assert_eq!(run(&staged, &format!("{import} --column ends=next_payment")).code, 0);
}
