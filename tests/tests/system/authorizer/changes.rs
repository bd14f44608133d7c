//! Tests that operators' changes apply to running sessions.

use super::{PATIENCE, Protected};
use ops_demo::service::Identity;
use ops_demo::wait;
use serde_json::Value;
use std::process::{Command, Stdio};

#[tokio::test(flavor = "multi_thread")]
async fn each_change_and_its_undo_reach_a_running_session_with_the_reason_of_the_api() {
    let site = Protected::start(1).await;
    let (player, neighbor, device) = (site.player(0).await, site.player(1).await, site.device(0));
    let shown =
        || serde_json::from_str::<Value>(&site.run(&format!("device explain {device} --json"))).unwrap();
    let license = shown()["summary"]["license"].as_str().unwrap().to_owned();
    for (change, reason, undo) in [
        (format!("device restrict {device}"), "restricted", format!("device reinstate {device}")),
        (format!("source ban home.gate.{device}"), "banned", format!("source unban home.gate.{device}")),
        (format!("license hold {license} unpaid"), "suspended", format!("license lift {license} unpaid")),
        (format!("device revoke {device} --yes"), "revoked", format!("device reinstate {device}")),
        (
            format!("license cancellation {license} --now"),
            "cancelled",
            format!("license cancellation {license} --withdraw"),
        ),
    ] {
        site.run(&format!("{change} --reason test"));
        site.expect(&player, &format!("403 {reason}")).await;
        assert_eq!(shown()["summary"]["service"]["reason"], reason);
        assert!(neighbor.get_without_renewal("/check").await.unwrap().is_ok());
        site.run(&format!("{undo} --reason test"));
        site.expect(&player, "200").await;
    }
    let other = site.device(1);
    let of_other: Value = serde_json::from_str(&site.run(&format!("device explain {other} --json"))).unwrap();
    site.run(&format!(
        "license cancellation {} --now --reason test",
        of_other["summary"]["license"].as_str().unwrap()
    ));
    site.expect(&neighbor, "403 cancelled").await;
    site.run(&format!("license assign {license} --to {other} --reason test"));
    site.expect(&player, "403 no_license").await;
    site.expect(&neighbor, "200").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_rotate_without_a_refusal_and_a_stolen_login_is_revoked() {
    let site = Protected::start(1).await;
    let mut player = site.player(0).await;
    let before = site.read(0, "/muster/jwks.json").await;
    site.run("authorizer rotate-keys --reason test");
    for authorizer in 0..2 {
        let is_rotated = async || {
            assert!(player.get_without_renewal("/check").await?.is_ok());
            Ok((site.read(authorizer, "/muster/jwks.json").await["keys"][0] == before["keys"][1])
                .then_some(()))
        };
        wait::answer("the next key signs", PATIENCE, is_rotated).await.unwrap();
    }
    site.expect(&player, "200").await;

    site.run("authorizer rotate-keys --revoke-previous --reason test");
    site.expect(&player, "401 invalid_token").await;
    assert!(player.get("/check").await.unwrap().is_ok());

    let as_admin = site.try_run("authorizer --check");
    assert!(as_admin.code == 4 && as_admin.stderr.contains("role authorizer"), "{}", as_admin.stderr);
    let file = site.staged.dir.path().join("context.json");
    let below_file = site.try_run(&format!("authorizer --check --state-dir {}/state", file.display()));
    assert!(below_file.code == 2 && below_file.stderr.contains("not a directory"), "{}", below_file.stderr);
    site.run("access revoke dev-authorizer --reason stolen");
    let health = site.expect_health(0, false).await;
    assert!(health["ready"] == true && health["problem"].as_str().unwrap().contains("revoked"), "{health}");
    site.expect(&player, "200").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_are_flagged_and_stop_when_the_owner_types_the_code_and_the_token_file_follows() {
    let site = Protected::start(1).await;
    let (stage, device) = (&site.staged.stage, site.device(0));
    let file = site.staged.dir.path().join("token");
    let mut watch = Command::new(tests::programs().agent);
    watch.args(["access-token", "--watch", "--url", &site.authorizers[0].url(), "--file"]).arg(&file);
    watch.arg("--socket").arg(site.socket(0).await).stdin(Stdio::null());
    let _watch =
        ops_demo::children::spawn("the token's renewal", watch, &file.with_extension("log")).unwrap();
    let token = async || Ok(std::fs::read_to_string(&file).ok());
    let first = wait::answer("the owner has a token", PATIENCE, token).await.unwrap();

    let copy = Identity::Agent(site.socket(0).await)
        .copy(&stage.burned.terminals[0], &stage.burned.lot_firmware)
        .await
        .unwrap();
    let mut copies = [1, 2, 3].map(|at| site.site(0).player(copy.clone(), [198, 18, 100 + at, 1].into()));
    let explained = wait::answer("the identity is challenged", PATIENCE, async || {
        for copy in &mut copies {
            copy.get("/check").await?;
        }
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        Ok(Some(site.run(&format!("device explain {device}")))
            .filter(|text| text.contains("enter the activation code")))
    });
    let explained = explained.await.unwrap();
    assert!(
        explained.contains("above its session limit") && explained.contains("service-shared-identity"),
        "{explained}"
    );

    stage.agents[0].0.activate(&stage.codes[0]).await.unwrap();
    site.expect(&copies[0], "401 token_expired").await;
    let mut owner = copies[0].clone();
    let renewed = async || anyhow::Ok(token().await?.filter(|token| *token != first));
    let is_served = wait::answer("the owner's token file is renewed", PATIENCE, async || {
        owner.access_token = renewed().await?;
        Ok(owner.get_without_renewal("/check").await?.is_ok().then_some(()))
    });
    is_served.await.unwrap();
    assert_eq!(copies[0].get("/check").await.unwrap().to_string(), "403 license_token_superseded");

    let data = stage.cluster.data_directory(1).unwrap();
    let replayed = site.run(&format!("device explain {device} --data {}", data.display()));
    assert!(replayed.contains("service-shared-identity"), "{replayed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn thirty_homes_with_one_token_stop_and_its_owner_plays_on() {
    let site = Protected::start(1).await;
    let mut owner = site.player(0).await;
    let mut guest = owner.clone();
    let all_stopped = wait::answer("all other homes are refused", PATIENCE, async || {
        let mut refused = 0;
        for home in 0..30 {
            guest.address = [198, 19, 8 * home, 1].into();
            refused += usize::from(guest.get_without_renewal("/check").await?.is_refused_as("wrong_network"));
        }
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        Ok((refused == 30).then_some(()))
    });
    all_stopped.await.unwrap();
    site.expect(&guest, "401 wrong_network").await;
    site.expect(&owner, "200").await;
    owner.address = [203, 0, 113, 1].into();
    assert!(owner.get("/check").await.unwrap().is_ok(), "the owner has moved");
    assert_eq!(site.run("case list --json").trim(), "[]");
}
