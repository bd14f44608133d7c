//! Conditional writes: a write is declined if the data that its sender read has changed since.

use crate::terminal;
use crate::world::{DAY, World};
use events::ids::{LicenseId, LogIndex};
use events::vocabulary::{
    Event, LicenseRenewed, PoliciesAdopted, ScenariosAdopted, WriteConditioned, WriteKeyed, WriteSubject,
};
use projector::{Decline, Outcome};

const CHANGED: Outcome = Outcome::Declined(Decline::ChangedMeanwhile);

fn key(number: u8) -> Event {
    WriteKeyed { caller: [1; 8], key: [number; 16], content: [2; 16], bytes: [3; 16] }.into()
}

fn unchanged(subject: WriteSubject, unchanged_since: LogIndex) -> Event {
    WriteConditioned { subject, unchanged_since }.into()
}

fn licensed(world: &mut World, unit: u32) -> LicenseId {
    let terminal = terminal::alive(world, unit);
    world.fold.device(terminal.slot).unwrap().license().unwrap()
}

#[test]
fn of_two_renewals_based_on_one_read_the_second_is_declined_despite_retries_and_delays() {
    let mut world = World::new();
    let (license, other) = (licensed(&mut world, 1), licensed(&mut world, 2));
    let (read, end) = (world.applied(), world.fold.license(&license).unwrap().expires);
    let renewal = |number: u8, license: LicenseId, days: u64| {
        let expires = end.plus_millis(days * DAY);
        let renewed = LicenseRenewed { license, expires, by: "kim".into(), reason: "paid".into() };
        [key(number), unchanged(WriteSubject::License(license), read), renewed.into()]
    };
    assert_eq!(world.commit(&renewal(1, license, 30))[2], Outcome::Accepted);
    let first = world.applied();
    for _ in 0..2 {
        assert_eq!(world.commit(&renewal(2, license, 60))[1..], [CHANGED, CHANGED]);
        assert_eq!(world.commit(&renewal(1, license, 30))[2], Outcome::Repeated { first });
    }
    assert_eq!(world.fold.license(&license).unwrap().expires, end.plus_millis(30 * DAY));
    assert_eq!(world.commit(&renewal(3, other, 30))[2], Outcome::Accepted, "another license did not change");
}

#[test]
fn a_rule_update_replaces_only_the_version_that_its_sender_read() {
    let policies = |hours: u32| -> Event {
        let text = format!(
            "[policy.clone]\nwhen = {{ flag = \"clone\" }}\nladder = [{{ restrict = \"{hours}h\" }}]\n"
        );
        PoliciesAdopted { text, by: "kim".into(), reason: "tried".into() }.into()
    };
    let rules = |capacity: u32| -> Event {
        let text = format!(
            "[scenario.forks]\non = \"fork\"\ngroup_by = \"device\"\ncapacity = {capacity}\nleak_every = \"2h\"\n\
             raises = \"simulator\"\n"
        );
        ScenariosAdopted { text, by: "kim".into(), reason: "tried".into() }.into()
    };
    let mut world = World::new();
    for (subject, hers, his) in
        [(WriteSubject::Policies, policies(1), policies(2)), (WriteSubject::Rules, rules(5), rules(6))]
    {
        assert_eq!(world.commit(&[unchanged(subject, 0), hers])[1], Outcome::Accepted, "there were none");
        let adopted = world.applied();
        assert_eq!(world.commit(&[unchanged(subject, adopted - 1), his.clone()])[1], CHANGED);
        assert_eq!(world.commit(&[unchanged(subject, adopted), his])[1], Outcome::Accepted);
    }
}
