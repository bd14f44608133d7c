//! How the feed changes decisions, and what happens without it.

use crate::support::{HOME, World};
use authorizer::Config;
use authorizer::decision::Refusal;
use nodes_api::{AuthorizationPage, DeviceAuthorization};
use projector::view::LostPeriod;
use projector::view::ServiceReason::{self, *};

#[test]
fn every_api_denial_reason_ends_a_running_session_with_the_same_reason_name() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let token = world.open(&authorizer, &terminal).unwrap();
    for reason in [Revoked, Banned, Restricted, HardwareChanged, Suspended, Cancelled, Expired, NoLicense] {
        let license = (reason != NoLicense).then_some(terminal.license);
        world.change(&authorizer, DeviceAuthorization { refusal: Some(reason), license, ..terminal.row() });
        let refusal = world.check(&authorizer, &token).unwrap_err();
        assert_eq!((refusal.status(), refusal.reason().into()), (403, serde_json::to_value(reason).unwrap()));
        assert_eq!(world.renew(&authorizer, &terminal, &token), Err(refusal));
        world.change(&authorizer, terminal.row());
        assert!(world.check(&authorizer, &token).is_ok());
    }
    let unknown: ServiceReason = serde_json::from_str("\"paused\"").unwrap();
    world.change(&authorizer, DeviceAuthorization { refusal: Some(unknown), ..terminal.row() });
    assert_eq!(world.check(&authorizer, &token).unwrap_err().status(), 403);
}

#[test]
fn current_entitlements_override_those_in_the_token() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let token = world.open(&authorizer, &terminal).unwrap();
    let has = |entitlement| authorizer.check(Some(&token), Some(entitlement), HOME, world.now()).is_ok();
    assert_eq!(["live", "sports", ""].map(has), [true, false, false]);
    world.change(&authorizer, DeviceAuthorization { plan: Some(1), ..terminal.row() });
    assert_eq!(["live", "sports", ""].map(has), [true, true, false]);
}

#[test]
fn a_terminal_activated_after_the_last_feed_page_is_served_until_the_feed_says_otherwise() {
    for activated_after in [0, 60_000] {
        let world = World::new();
        let [first, second] = [(); 2].map(|()| world.authorizer(Config::default(), &[]));
        world.wait(400);
        [&first, &second].iter().for_each(|at| at.apply(&world.page(Vec::new()), world.now()));
        world.wait(activated_after + 100);
        let terminal = world.terminal(1);
        let token = world.open(&first, &terminal).unwrap();
        assert_eq!(world.check(&second, &token).unwrap().plan.entitlements, ["live"]);
        world.change(&second, DeviceAuthorization { refusal: Some(Suspended), ..terminal.row() });
        assert_eq!(world.check(&second, &token), Err(Refusal::Device(Suspended)));
    }
}

#[test]
fn a_newer_license_token_overrules_a_suspension_but_no_revocation() {
    for (reason, is_served) in
        [(Suspended, true), (Expired, true), (Revoked, false), (Restricted, false), (Banned, false)]
    {
        let world = World::new();
        let terminal = world.terminal(1);
        let authorizer = world.authorizer(Config::default(), &[]);
        world.change(&authorizer, DeviceAuthorization { refusal: Some(reason), ..terminal.row() });
        world.wait(5_000);
        assert_eq!(world.open(&authorizer, &world.with_lease(&terminal, 2)).is_ok(), is_served, "{reason:?}");
    }
}

#[test]
fn a_new_listing_replaces_the_state_only_when_it_is_complete() {
    let world = World::new();
    let (kept, lost) = (world.terminal(1), world.terminal(2));
    let authorizer = world.authorizer(Config::default(), &[&kept, &lost]);
    let tokens = [&kept, &lost].map(|terminal| world.open(&authorizer, terminal).unwrap());
    let refusals = || tokens.each_ref().map(|token| world.check(&authorizer, token).err());
    world.wait(5_000);
    authorizer.apply(&AuthorizationPage { reset: true, as_of: None, ..world.page(Vec::new()) }, world.now());
    assert_eq!((refusals(), authorizer.state_age(world.now())), ([None, None], Some(5)));
    world.change(&authorizer, kept.row());
    assert_eq!(refusals(), [None, Some(Refusal::Device(NoLicense))]);
}

#[test]
fn an_activation_lost_in_a_restore_stays_valid_until_token_expiry_or_revocation() {
    let world = World::new();
    let cancelled_before = world.terminal(1);
    world.wait(60_000);
    let recovery_point = world.now();
    world.wait(60_000);
    let [lost, revoked] = [2, 3].map(|number| world.terminal(number));
    world.wait(60_000);
    let lost_periods = vec![LostPeriod { recovery_point, until: world.now() }];
    let authorizer = world.authorizer(Config::default(), &[]);
    let revocation = DeviceAuthorization { refusal: Some(Revoked), license: None, ..revoked.row() };
    let follow_feed = |millis| {
        world.wait(millis);
        let page = world.page(vec![revocation]);
        authorizer.apply(&AuthorizationPage { lost_periods: lost_periods.clone(), ..page }, world.now());
    };
    follow_feed(1_000);
    let token = world.open(&authorizer, &lost).unwrap();
    follow_feed(5_000);
    assert_eq!(world.check(&authorizer, &token).unwrap().plan.entitlements, ["live"]);
    assert_eq!(world.open(&authorizer, &cancelled_before), Err(Refusal::Device(NoLicense)));
    assert_eq!(world.open(&authorizer, &revoked), Err(Refusal::Device(Revoked)));
    follow_feed(72 * 3_600_000);
    assert_eq!(world.open(&authorizer, &lost), Err(Refusal::LicenseTokenExpired));
}

#[test]
fn the_authorizer_serves_without_the_cluster_up_to_the_configured_state_age() {
    let world = World::new();
    let terminal = world.terminal(1);
    assert_eq!(world.check(&world.empty_authorizer(Config::default()), "a.b.c"), Err(Refusal::NotReady));
    let authorizer = world.authorizer(Config { max_state_age: 3_600, ..Config::default() }, &[&terminal]);
    world.wait(3_600_000);
    let token = world.open(&authorizer, &terminal).unwrap();
    world.wait(1_000);
    assert_eq!(world.check(&authorizer, &token), Err(Refusal::StateTooOld));
    authorizer.apply(&world.page(Vec::new()), world.now());
    assert!(world.check(&authorizer, &token).is_ok());
}
