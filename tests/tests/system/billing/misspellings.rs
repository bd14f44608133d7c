//! Misspelled names of plans and add-ons.

use super::Business;
use crate::lists::in_a_terminal;

impl Business {
    /// Returns the exit status after the answer "no" in an interactive shell, and the screen.
    fn decline(&self, line: &str) -> (Option<i32>, String) {
        in_a_terminal(
            self.staged.dir.path(),
            &Vec::from_iter(line.split(' ').chain(["--context", "context.json"])),
            "n",
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misspelled_add_on_is_questioned() {
    let business = Business::start(&tests::programs().agent).await;
    assert_eq!(business.import("customer,plan,ends\nK-1,basic,2040-01-01\n", "").code, 0);
    let license = business.licenses_of("K-1").await[0]["license"].take();
    let line = format!("license set {} --add-on fotball --reason call", license.as_str().unwrap());
    let (status, screen) = business.decline(&line);
    assert!(status == Some(1) && screen.contains("`football`"), "{screen}");
}

#[tokio::test(flavor = "multi_thread")]
async fn codes_get_the_lease_of_the_catalog_and_a_misspelled_plan_is_refused() {
    let mut business = Business::start(&tests::programs().agent).await;
    let typo = "code issue --count 1 --plan sprots --out typo.csv";
    assert_eq!(business.decline(typo).0, Some(1));
    let refused = business.run(typo);
    assert!(refused.code == 4 && refused.stderr.contains("`sports`"), "{}", refused.stderr);
    assert!(!business.staged.dir.path().join("typo.csv").exists());

    assert_ne!(business.run("plan set sports --entitlement tv --grace 31d --reason new").code, 0);
    business.json("plan set sports --entitlement tv --lease 5h --reason new");
    business.staged.stage.cluster.kill(1).unwrap();
    assert_ne!(business.run("code issue --count 1 --plan sports --out offline.csv").code, 0);
    business.staged.stage.cluster.launch().await.unwrap();
    for is_repeated in [false, true] {
        let done = business.json("code issue --resume offline.csv");
        assert_eq!(done["duplicate"], is_repeated);
        let codes = business.json(&format!("code list --batch {}", done["batch"].as_str().unwrap()));
        assert_eq!(codes[0]["plan"]["lease_seconds"], 5 * 3_600);
    }
}
