//! Tests that exports and proofs find the same devices in an event as the audit log.

use crate::author::Author;
use crate::muster;
use crate::story::{self, code, found};
use events::ids::LicenseId;
use events::vocabulary::{LevelRaised, LicenseToppedUp, SaleVoided};

#[test]
fn the_refund_of_a_top_up_is_exported_and_proven_for_its_device_only() {
    let dir = tempfile::tempdir().unwrap();
    let mut author = Author::begin(dir.path());
    found(&mut author);
    author.accept(LevelRaised { level: projector::SNAPSHOT_VERSION });
    let [owner, other] = [1, 2].map(|unit| story::running(&mut author, unit).id.to_string());
    let license = LicenseId::from_bytes(*code(1).as_bytes());
    author.accept(LicenseToppedUp { license, code: code(3), by: "shop".into(), reason: "paid".into() });
    author.accept(SaleVoided { codes: vec![code(3)], by: "shop".into(), reason: "refund".into() });
    let refund = author.index().to_string();
    author.checkpoint();
    author.stop();

    let [data, folder, keyring, file] = &author.flags();
    let rows_and_proof_status = |device: &str| {
        let run =
            |words: &[&str]| muster(&[words, &["--device", device, data, folder, keyring, file]].concat());
        let export = run(&["replay", "export", "--kind", "SaleVoided"]);
        assert_eq!(export.code, 0, "{}", export.stderr);
        (export.stdout.lines().count(), run(&["log", "prove", &refund]).code)
    };
    assert_eq!(rows_and_proof_status(&owner), (1, 0));
    assert_eq!(rows_and_proof_status(&other), (0, 5));
}
