//! Authorizers follow the nodes' keyring, but never back to stolen keys.

use super::{PATIENCE, Protected};
use crate::released::programs::released;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use ops_demo::service::AuthorizerProcess;
use ops_demo::wait;
use ops_replay::read_keyring;
use platform::entropy::{EntropyRng, OsEntropy};
use tests::wait::until_true;

impl Protected {
    /// Applies a step to the key sets and the ticket keys, and waits until both authorizers have followed it.
    async fn rotate(&self, step: fn(&mut Keyring, KeyList)) {
        let (file, before) =
            (&self.staged.stage.cluster.files.keyring, self.read(0, "/muster/jwks.json").await);
        let mut keyring = read_keyring(file).unwrap();
        [KeyList::Cluster, KeyList::Ticket].into_iter().for_each(|list| step(&mut keyring, list));
        std::fs::write(file, keyring.to_json().as_bytes()).unwrap();
        for at in 0..2 {
            until_true("new keys", async || self.read(at, "/muster/jwks.json").await != before).await;
        }
    }

    async fn play_through_a_theft(&self) {
        let mut player = self.player(0).await;
        let stage = |keyring: &mut Keyring, list| {
            if list == KeyList::Cluster {
                keyring.declare_stolen();
            }
            keyring.stage(list, &mut EntropyRng(&OsEntropy)).unwrap();
        };
        let promote = |keyring: &mut Keyring, list| assert_eq!(keyring.promote(list), Ok(2));
        for step in [stage, promote] {
            self.rotate(step).await;
            self.expect(&player, "200").await;
            for at in 0..2 {
                player.site = self.site(at);
                // The agent limits how often it signs.
                let reply =
                    wait::answer("a proof", PATIENCE, async || Ok(player.renew().await.ok())).await.unwrap();
                assert!(reply.is_ok(), "{reply:?}");
                self.expect(&player, "200").await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retired_stolen_key_does_not_return_with_an_old_disk_and_keyring() {
    let mut site = Protected::start(1).await;
    let (mut player, file) = (site.player(1).await, site.staged.stage.cluster.files.keyring.clone());
    let (data, copy) = (file.with_file_name("nodes/1/data"), site.staged.dir.path().join("copy"));
    let stolen = std::fs::read(&file).unwrap();
    site.staged.stage.cluster.kill(1).unwrap();
    ops_present::dirs::copy_dir(&data, &copy, |_| false).unwrap();
    site.staged.stage.cluster.launch().await.unwrap();

    site.play_through_a_theft().await;
    assert_eq!(
        site.read(0, "/muster/license-keys.json").await["keys"][1],
        site.read(0, "/muster/license-key.jwk").await
    );
    site.rotate(|keyring, list| keyring.retire(list, 1).unwrap()).await;
    site.expect(&player, "401 invalid_token").await;

    site.staged.stage.cluster.kill(1).unwrap();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    std::fs::write(file, stolen).unwrap();
    site.staged.stage.cluster.launch().await.unwrap();
    site.authorizers[0].restart().await.unwrap();
    for at in 0..2 {
        let names_cause =
            async || site.read(at, "/health/ready").await["problem"].to_string().contains("stolen");
        until_true("the health check names the cause", names_cause).await;
    }
    site.expect(&player, "401 invalid_token").await;
    assert!(player.renew().await.unwrap().is_refused_as("invalid_license_token"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn an_authorizer_made_by_the_released_program_serves_the_old_key_set_during_a_rotation() {
    let muster = released().expect("MUSTER_RELEASED is set").muster;
    // Releases before 0.2.0 have no authorizer.
    if !std::process::Command::new(&muster).args(["authorizer", "--help"]).output().unwrap().status.success()
    {
        return;
    }
    let mut site = Protected::start(1).await;
    let (context, dir) =
        (site.staged.stage.cluster.authorizer_context(), site.staged.dir.path().join("released"));
    site.authorizers[1] = AuthorizerProcess::start(&muster, &context, &dir, "").await.unwrap();
    site.play_through_a_theft().await;
}
