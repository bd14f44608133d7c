//! What the API cannot provoke: revocations from before feature level 16, and a request that races a revocation.

use crate::world::World;
use events::vocabulary::{ApiTokenCreated, ApiTokenRevoked, LevelRaised, LoginRestored, LoginRevoked};
use projector::Outcome;

/// `issuers` are the creator, and the login that sends the request.
fn token(world: &World, id: &str, role: &str, issuers: [&str; 2]) -> ApiTokenCreated {
    ApiTokenCreated {
        token_id: id.into(),
        sha256: [0; 32],
        name: id.trim_end_matches(char::is_numeric).into(),
        roles: vec![role.into()],
        is_person: false,
        expires: world.now().plus_millis(86_400_000),
        creator: issuers[0].into(),
        creator_is_person: false,
        issued_by: issuers[1].into(),
        by: issuers[1].into(),
        reason: "test".into(),
    }
}

fn revoke_token(world: &mut World, id: &str) {
    world.accept(ApiTokenRevoked {
        token_id: id.into(),
        name: id.into(),
        by: "root".into(),
        reason: "test".into(),
    });
}

fn revoke_login(world: &mut World, name: &str) {
    world.accept(LoginRevoked { name: name.into(), by: "root".into(), reason: "test".into() });
}

fn suspended(world: &World) -> Vec<&str> {
    let tokens = world.fold.api_tokens().iter().filter(|(_, token)| token.suspended_with.is_some());
    tokens.map(|(id, _)| id.as_str()).collect()
}

#[test]
fn raising_the_level_suspends_the_tokens_of_admins_who_are_still_revoked() {
    let mut world = World::with_codes(15, 1);
    for (id, role, issuers) in [
        ("kim1", "admin", ["root", "root"]),
        ("deploy1", "admin", ["root", "root"]),
        ("of-kim", "operator", ["root", "kim"]),
        ("of-deploy", "operator", ["root", "deploy"]),
        ("of-ada", "operator", ["Ada", "Ada"]),
        ("shop-of-ada", "shop", ["Ada", "Ada"]),
        ("of-lee", "operator", ["lee", "lee"]),
        ("of-sam", "operator", ["sam", "sam"]),
        ("deploy2", "admin", ["root", "root"]),
    ] {
        world.accept(token(&world, id, role, issuers));
    }
    ["kim1", "deploy1"].iter().for_each(|id| revoke_token(&mut world, id));
    ["ada", "lee"].iter().for_each(|name| revoke_login(&mut world, name));
    world.accept(LoginRestored { name: "lee".into(), by: "root".into(), reason: "test".into() });
    world.wait(1_000);
    world.accept(token(&world, "kim2", "admin", ["root", "root"]));
    assert!(suspended(&world).is_empty());

    world.accept(LevelRaised { level: 16 });
    assert_eq!(suspended(&world), ["of-ada", "of-kim"]);
    revoke_login(&mut world, "sam");
    assert_eq!(suspended(&world), ["of-ada", "of-kim", "of-sam"]);
}

#[test]
fn a_token_that_is_committed_after_the_revocation_of_its_issuer_is_not_created() {
    let mut world = World::with_codes(projector::SNAPSHOT_VERSION, 1);
    world.accept(token(&world, "kim", "admin", ["root", "root"]));
    revoke_token(&mut world, "kim");
    revoke_login(&mut world, "ada");
    for issuers in [["root", "kim"], ["ada", "ada"], ["ada", "deputy"]] {
        assert_eq!(world.tell(token(&world, "late", "operator", issuers)), Outcome::Duplicate);
    }
    // A login in `node.toml` may have the name of a revoked token.
    world.accept(token(&world, "late", "operator", ["kim", "kim"]));
}
