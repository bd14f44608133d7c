//! A flag shows the values of the signals that its rule counted.

use crate::fixed_lines::travel;
use crate::imports::{by_kim, import, license, with_shipped_rules};
use crate::ledger::{LICENSE, credit, subscriber};
use crate::usage::{self, abuse, customer};
use crate::world::{DAY, World};
use events::vocabulary::authorizer::UsageKind;
use events::vocabulary::network::NetworkKind;
use events::vocabulary::retention::ReferenceKey;
use events::vocabulary::{CustomerErased, LedgerChanged};
use projector::view::FlagView;
use projector::{policy, rule};
use serde_json::{Value, json};

/// One field of each observation of the first flag, as the API shows it.
fn observed(world: &World, field: &str) -> Value {
    let flag = json!(FlagView::from(world.fold.flags().next().unwrap()));
    flag["found"]["observations"].as_array().into_iter().flatten().map(|it| it[field].clone()).collect()
}

fn give(world: &mut World, number: u8, days: u64) {
    by_kim(world, &[LedgerChanged { license: license(number), ..credit("gift", days) }.into()]);
}

#[test]
fn a_flood_shows_its_rates() {
    let mut world = usage::with_shipped_rules();
    let terminal = customer(&mut world, 1);
    for refused_in_30_seconds in [200, 300, 400] {
        abuse(&mut world, &terminal, UsageKind::RateLimited, refused_in_30_seconds, 1);
    }
    assert_eq!(observed(&world, "amount"), json!([400, 600, 800]));

    abuse(&mut world, &terminal, UsageKind::RateLimited, 400, 60);
    world.obey_wants();
    let flag = FlagView::from(world.fold.flags().next().unwrap());
    assert_eq!(world.fold.cases_of(&flag.subject)[0].observations, flag.observations());
}

#[test]
fn gifts_show_who_gave_how_many_days_from_level_15() {
    let gifts = |level| {
        let mut world = with_shipped_rules(level);
        import(&mut world, 0..6, 10);
        (0..6).for_each(|number| give(&mut world, number, 50 + u64::from(number)));
        world
    };
    let world = gifts(15);
    assert_eq!(observed(&world, "days"), json!([50, 51, 52, 53, 54, 55]));
    assert_eq!(observed(&world, "caller"), json!(vec!["kim"; 6]));
    assert_eq!(observed(&world, "license"), json!(Vec::from_iter((0..6).map(license))));
    assert_eq!(observed(&gifts(14), "days"), json!([]));
}

#[test]
fn a_flag_shows_the_latest_signals_and_none_that_has_leaked() {
    let mut world = with_shipped_rules(15);
    import(&mut world, 0..30, 10);
    give(&mut world, 0, 99);
    world.wait(11 * DAY);
    (1..6).for_each(|number| give(&mut world, number, 50));
    assert_eq!(observed(&world, "license"), json!(Vec::from_iter((1..6).map(license))));
    (6..30).for_each(|number| give(&mut world, number, 50));
    assert_eq!(observed(&world, "license"), json!(Vec::from_iter((14..30).map(license))));
}

#[test]
fn country_changes_show_the_countries_until_the_customer_is_erased() {
    let (mut world, terminal) = subscriber();
    world.adopt(&rule::shipped().text(), policy::SHIPPED);
    travel(&mut world, &terminal, Some(NetworkKind::Fixed), &[(1, 1, 0), (2, 100, 0)].repeat(4));
    assert_eq!(observed(&world, "country"), json!(["QY", "QX", "QY", "QX", "QY", "QX", "QY"]));
    let has_trace = |world: &World| world.fold.to_snapshot().windows(3).any(|part| part == b"\x02QX");
    assert!(has_trace(&world));
    world.accept(CustomerErased {
        licenses: vec![LICENSE],
        devices: Vec::new(),
        key: ReferenceKey([1; 32]),
        by: "kim".into(),
    });
    assert!(!has_trace(&world));
}
