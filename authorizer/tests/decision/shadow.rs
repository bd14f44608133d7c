//! Shadow mode, and changes of the settings.

use crate::support::{World, network};
use authorizer::Config;
use authorizer::config::AuthorizerMode;
use authorizer::decision::Refusal;
use nodes_api::DeviceAuthorization;
use projector::view::ServiceReason;

fn shadow() -> Config {
    Config { mode: AuthorizerMode::Shadow, ..Config::default() }
}

#[test]
fn nothing_that_happens_in_shadow_mode_is_reported_even_after_it_ends() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(shadow(), &[&terminal]);
    let [token, ..] = [(); 3].map(|()| world.open(&authorizer, &terminal).unwrap());
    let abuse =
        || (0..250).for_each(|home| drop(authorizer.check(Some(&token), None, network(home), world.now())));
    abuse();
    let report = authorizer.take_report("a", world.now());
    assert!(report.violations.is_empty() && report.sessions.is_empty(), "{report:?}");
    abuse();
    authorizer.set_config(Config::default(), world.now());
    assert_eq!(authorizer.take_report("a", world.now()).violations, []);
    abuse();
    assert_eq!(authorizer.take_report("a", world.now()).violations.len(), 2);
}

#[test]
fn shadow_mode_names_a_refused_device_but_gives_it_no_token() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(shadow(), &[&terminal]);
    let token = world.open(&authorizer, &terminal).unwrap();
    world
        .change(&authorizer, DeviceAuthorization { refusal: Some(ServiceReason::Revoked), ..terminal.row() });
    world.wait(600_000);
    assert_eq!(authorizer.identify(&token, world.now()).map(|known| known.device), Some(terminal.id));
    assert_eq!(world.open(&authorizer, &terminal), Err(Refusal::Device(ServiceReason::Revoked)));
    let other_service = world.authorizer(Config { audience: "other".to_owned(), ..shadow() }, &[&terminal]);
    assert_eq!(other_service.identify(&token, world.now()), None);
}

#[test]
fn sessions_keep_their_app_when_the_list_of_apps_changes() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let tokens = [(); 2].map(|()| world.open(&authorizer, &terminal).unwrap());
    let apps = ["guide", "player"].map(|app| app.parse().unwrap()).to_vec();
    authorizer.set_config(Config { apps, ..Config::default() }, world.now());
    assert!(world.open(&authorizer, &terminal).is_ok(), "the new app has its own sessions");
    assert!(tokens.iter().all(|token| world.check(&authorizer, token).is_ok()));
}
