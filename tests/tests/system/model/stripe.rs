//! A year of signed Stripe events passes through the shop guide's handler, in virtual time. `stripe_account.py` has the events.

use super::client::{Role, SELL};
use super::customer::DAY;
use super::office::{Cluster as _, Model, items};
use super::simulated::{Rig, Simulated};
use super::world::World;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

/// The plan of a monthly subscriber from each of these days on, with a grace period of seven days.
const MONTHLY: [(u64, Option<&str>); 14] = [
    (0, Some("basic")),
    (45, Some("sports")),
    // One invoice was five days late, and this one is ten days late.
    (127, None),
    (130, Some("sports")),
    (150, Some("basic")),
    // A partial refund changed nothing, but this one is complete.
    (183, None),
    (210, Some("basic")),
    // An upgrade, and its refund.
    (220, Some("sports")),
    (225, Some("basic")),
    // The subscription ends, and another one starts.
    (270, None),
    (280, Some("sports")),
    // A lost dispute, and later a cancellation in the middle of a period.
    (320, None),
    (340, Some("sports")),
    (350, None),
];
/// An imported subscriber cancels a second subscription, pays a year a day late, and never pays for an upgrade.
const IMPORTED: [(u64, Option<&str>); 4] =
    [(0, Some("basic")), (2, Some("sports")), (3, Some("basic")), (360, None)];

/// The terminal has another license for ten days and its grace period, whose subscription is active until day 19.
/// Later, a cheaper second subscription is canceled after a day.
const WAITING: [(u64, Option<&str>); 5] =
    [(0, Some("basic")), (17, None), (19, Some("sports")), (50, Some("basic")), (51, Some("sports"))];

fn ledger(world: &mut World<'_>, customer: usize) -> Value {
    let licenses = world.get(&format!("/v2/licenses?customer=cus_{customer}"))["licenses"].take();
    assert_eq!(items(&licenses).count(), 1, "{licenses}");
    let license = &licenses[0];
    let payment =
        |it: &Value| ["reference", "starts", "until", "plan", "refunded"].map(|name| it[name].to_string());
    let mut payments = Vec::from_iter(items(&license["payments"]).map(payment));
    payments.sort();
    assert_eq!(payments.len(), 14);
    json!([
        payments,
        license["plan"],
        license["term"]["status"],
        license["term"]["paid_until"],
        license["device"].is_string()
    ])
}

#[test]
fn a_year_of_stripe_events_gives_the_right_service_on_each_day_and_one_ledger_in_any_order() {
    let root = tests::root();
    let library = root.join(".local/stripe");
    if !library.exists() {
        return eprintln!("SKIPPED: `./ops/test` has not installed Stripe's library");
    }
    let mut rig = Rig::new();
    let mut world =
        Model::new(Simulated::new(&mut rig, projector::SNAPSHOT_VERSION), projector::SNAPSHOT_VERSION);
    world.cluster.pass(30);
    assert!(world.define_plans(false).is_ok());
    let devices = [0, 1, 2, 3, 4, 5].map(|terminal| world.cluster.fleet.device(terminal).to_string());
    // Each day is checked at noon.
    let start = world.cluster.now() - DAY / 2;
    let row = json!({ "customer": "another number", "reference": "sub_4_0", "plan": "basic", "device": devices[4], "paid_until": start + 5 * DAY });
    let other = json!({ "customer": "seller", "reference": "sub_seller", "plan": "basic", "device": devices[5], "paid_until": start + 10 * DAY });
    assert!(world.write(SELL, "/v2/license-imports", json!({ "licenses": [row, other] })).is_ok());

    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, Role::Shop.token()).unwrap();
    let context = &world.cluster.rig.api.context;
    let mut account = Command::new("python3")
        .arg("-B")
        .arg(root.join("tests/tests/system/model/stripe_account.py"))
        .arg((start / 1_000).to_string())
        .args(&devices)
        .env("PYTHONPATH", std::env::join_paths([library, root.join("docs/examples")]).unwrap())
        .env("no_proxy", "*")
        .env("MUSTER_URLS", &context.apis[0])
        .env("MUSTER_CA_FILE", &context.ca)
        .envs(
            ["MUSTER_TOKEN_FILE", "STRIPE_KEY_FILE", "STRIPE_WEBHOOK_SECRET_FILE"]
                .map(|name| (name, secret.path())),
        )
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (sender, mut replies) = tokio::sync::mpsc::unbounded_channel();
    let output = BufReader::new(account.stdout.take().unwrap());
    std::thread::spawn(move || output.lines().try_for_each(|line| sender.send(line.unwrap())));
    for day in 0..365 {
        writeln!(account.stdin.as_ref().unwrap(), "{day}").unwrap();
        let (reply, _) = world.cluster.rig.api.run(&mut world.cluster.fleet, replies.recv()).unwrap();
        let reply: Value = serde_json::from_str(&reply.expect("the handler accepts all events")).unwrap();
        if day == 0 {
            assert_eq!(reply["warns_of_grace"], true);
            assert!(world.set_grace(7).is_ok() && world.define_plans(true).is_ok());
        }
        for (terminal, story) in [(0, &MONTHLY[..]), (1, &MONTHLY), (4, &IMPORTED), (5, &WAITING)] {
            let detail: nodes_api::DeviceDetail =
                serde_json::from_value(world.get(&format!("/v1/devices/{}", devices[terminal]))).unwrap();
            let plan = detail.summary.service.unwrap().may_play.then(|| detail.license.unwrap().plan.name);
            assert_eq!(
                plan.as_deref(),
                story.iter().rfind(|(from, _)| *from <= day).unwrap().1,
                "terminal {terminal}, day {day}"
            );
        }
        world.cluster.fleet.sleep(86_400);
        world.cluster.pass(1);
    }
    assert!(account.wait().unwrap().success());
    for customer in 1..4 {
        assert_eq!(ledger(&mut world, customer), ledger(&mut world, 0), "customer {customer}");
    }
}
