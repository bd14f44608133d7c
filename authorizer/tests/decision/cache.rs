//! The state after a restart while the cluster is down.

use crate::support::{CLUSTER, Terminal, World};
use authorizer::Config;
use authorizer::cluster::Cache;
use authorizer::decision::{Authorizer, Refusal};
use events::ids::ClusterId;
use nodes_api::{AuthorizationPage, DeviceAuthorization};
use projector::AuthorizerKeyNumbers;
use projector::view::ServiceReason::Revoked;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

/// Caches two terminals, and then the revocation of the second. Returns them with the last cursor.
fn fill(world: &World, dir: &Path) -> ([Terminal; 2], String) {
    let terminals = [world.terminal(1), world.terminal(2)];
    world.wait(2_000);
    let authorizer = world.empty_authorizer(Config::default());
    let cache = Cache::open(dir, CLUSTER, authorizer.clone()).unwrap();
    cache.store_keys(world.keys(&AuthorizerKeyNumbers::default()));
    let listing =
        AuthorizationPage { reset: true, ..world.page(terminals.iter().map(Terminal::row).collect()) };
    authorizer.apply(&listing, world.now());
    cache.store_page(listing, world.now());
    while !dir.join("devices.log").exists() {
        std::thread::yield_now();
    }
    world.wait(1_000);
    let revoked = world.page(vec![DeviceAuthorization { refusal: Some(Revoked), ..terminals[1].row() }]);
    authorizer.apply(&revoked, world.now());
    cache.store_page(revoked.clone(), world.now());
    (terminals, revoked.cursor)
}

fn restart(world: &World, dir: &Path, cluster: ClusterId) -> (Arc<Authorizer>, Option<String>) {
    let authorizer = world.empty_authorizer(Config::default());
    let cursor = Cache::open(dir, cluster, authorizer.clone()).unwrap().cursor();
    (authorizer, cursor)
}

#[test]
fn a_restarted_authorizer_decides_as_before_and_knows_the_age_of_its_state() {
    let (world, dir) = (World::new(), tempfile::tempdir().unwrap());
    let ([playing, revoked], last) = fill(&world, dir.path());
    world.wait(90_000);
    let (authorizer, cursor) = restart(&world, dir.path(), CLUSTER);
    assert_eq!((cursor, authorizer.state_age(world.now())), (Some(last), Some(90)));
    assert_eq!(
        world.check(&authorizer, &world.open(&authorizer, &playing).unwrap()).unwrap().plan.name,
        "basic"
    );
    assert_eq!(world.open(&authorizer, &revoked), Err(Refusal::Device(Revoked)));
    assert_eq!(dir.path().join("keys.json").metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn a_damaged_cache_loads_an_earlier_state_with_its_cursor_or_nothing() {
    let (world, dir) = (World::new(), tempfile::tempdir().unwrap());
    let (_, last) = fill(&world, dir.path());
    let (file, whole) =
        (dir.path().join("devices.log"), std::fs::read(dir.path().join("devices.log")).unwrap());
    std::fs::write(&file, &whole[..whole.len() - 5]).unwrap();
    let (authorizer, cursor) = restart(&world, dir.path(), CLUSTER);
    assert!(cursor.is_some_and(|cursor| cursor != last) && authorizer.state_age(world.now()) == Some(1));

    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    std::fs::write(&file, flipped).unwrap();
    let (authorizer, cursor) = restart(&world, dir.path(), CLUSTER);
    assert_eq!((cursor, authorizer.ready(world.now()).err()), (None, Some(Refusal::NotReady)));

    std::fs::write(&file, whole).unwrap();
    let (authorizer, cursor) = restart(&world, dir.path(), ClusterId::from_bytes([8; 16]));
    assert_eq!((cursor, authorizer.keys().err()), (None, Some(Refusal::NotReady)));
}

#[test]
fn two_authorizers_cannot_share_a_folder() {
    let (world, dir) = (World::new(), tempfile::tempdir().unwrap());
    let open = || Cache::open(dir.path(), CLUSTER, world.empty_authorizer(Config::default()));
    let _first = open().unwrap();
    assert!(open().err().unwrap().to_string().contains("another authorizer uses"));
}
