//! Runs the Python tests of the shop guide's Stripe handler against a node's API, in virtual time.
//!
//! A test prints a number of seconds that should pass, and reads the cluster's time in milliseconds.

use super::client::Role;
use super::office::{Cluster as _, Model};
use super::simulated::{Rig, Simulated};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

fn run(script: &str, variables: &[(&str, &str)]) {
    let root = tests::root();
    let library = root.join(".local/stripe");
    if !library.exists() {
        return testkit::skip("`./ops/test` has not installed Stripe's library");
    }
    let mut rig = Rig::new();
    let mut world =
        Model::new(Simulated::new(&mut rig, projector::SNAPSHOT_VERSION), projector::SNAPSHOT_VERSION);
    world.cluster.pass(30);
    let devices = (0..super::action::CUSTOMERS).map(|it| world.cluster.fleet.device(it).to_string());
    let context = &world.cluster.rig.api.context;
    let mut test = Command::new("python3")
        .arg("-B")
        .arg(root.join("tests/stripe").join(script))
        .env("PYTHONPATH", library)
        .envs(variables.iter().copied())
        .env("PYTHONHASHSEED", "1")
        .env("no_proxy", "*")
        .env("MUSTER_URLS", &context.apis[0])
        .env("MUSTER_CA_FILE", &context.ca)
        .env("DEVICES", Vec::from_iter(devices).join(","))
        .envs(
            [Role::Shop, Role::Support, Role::Admin]
                .map(|it| (format!("{it:?}_TOKEN").to_uppercase(), it.token())),
        )
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let output = BufReader::new(test.stdout.take().unwrap());
    std::thread::spawn(move || output.lines().try_for_each(|line| sender.send(line.unwrap())));
    while let (Some(seconds), _) =
        world.cluster.rig.api.run(&mut world.cluster.fleet, requests.recv()).unwrap()
    {
        world.cluster.fleet.sleep(seconds.parse().unwrap());
        world.cluster.pass(1);
        writeln!(test.stdin.as_ref().unwrap(), "{}", world.cluster.now()).unwrap();
    }
    let status = test.wait().unwrap();
    assert!(status.success(), "{script}: {status}");
}

#[test]
fn each_situation_gets_the_service_that_was_paid_for() {
    run("situations.py", &[]);
}

#[test]
fn the_handler_of_the_last_release_still_bills() {
    let cases = "a_year_gives,the_released_key,a_run_repairs,a_pack_adds,a_credited_year,a_trial_plays,a_lost_dispute";
    run("situations.py", &[("STRIPE_HANDLER", "tests/released/ed230a70"), ("STRIPE_CASE", cases)]);
}

#[test]
fn a_year_of_changes_gives_the_right_service_on_each_day_in_any_order_of_events() {
    run("year.py", &[]);
}
