//! Tamper evidence across a rotation of the checkpoint key.

use crate::author::Author;
use crate::evidence::verify;
use crate::story::found;
use crate::{command, path};
use events::keyring::rotation::KeyList;
use events::vocabulary::{KeyringChanged, LevelRaised};
use platform::entropy::{EntropyRng, OsEntropy};

#[test]
fn history_verifies_across_a_rotation_but_a_checkpoint_after_its_keys_retirement_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let save = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    let mut author = Author::begin(dir.path());
    found(&mut author);
    author.tell(LevelRaised { level: 13 });
    let old = author.keyring.clone();
    save("old.checkpoint", &author.head().sign(old.checkpoint_key()));
    author.checkpoint();
    author.keyring.stage(KeyList::Cluster, &mut EntropyRng(&OsEntropy)).unwrap();
    author.keyring.promote(KeyList::Cluster).unwrap();
    author.keyring.retire(KeyList::Cluster, 1).unwrap();
    author.accept(KeyringChanged {
        key_sets: author.keyring.progress(KeyList::Cluster),
        ticket_keys: Default::default(),
    });
    author.checkpoint();
    author.stop();
    save("keyring.json", &author.keyring.to_json());
    for (name, keyring) in [("old.json", &old), ("new.json", &author.keyring)] {
        save(name, &serde_json::to_string(&keyring.public()).unwrap());
    }
    for (line, code) in [
        ("log verify --data data --keyring keyring.json --checkpoint old.checkpoint", 0),
        ("log prove --data data --keyring keyring.json --since old.checkpoint --out proof", 0),
        ("log check old.checkpoint --key new.json --key old.json", 0),
        ("log check proof --since old.checkpoint --key old.json --key new.json", 0),
        ("log check proof --since old.checkpoint --since-key old.json --key new.json", 0),
        ("log check proof --since old.checkpoint --key new.json", 5),
        ("log check proof --since old.checkpoint --key old.json", 5),
        ("log check old.checkpoint --since old.checkpoint --since-key old.json --key new.json", 5),
    ] {
        let ran = command(&Vec::from_iter(line.split(' '))).current_dir(dir.path()).output().unwrap();
        assert_eq!(ran.status.code(), Some(code), "{line}: {ran:?}");
    }

    author.restart_stopped();
    author.keyring = old;
    author.checkpoint();
    author.stop();
    let (code, report) = verify(&author, &["--since", path(&dir.path().join("old.checkpoint"))]);
    assert!(code == 5 && report["fault"].to_string().contains("was retired"), "{report}");
}
