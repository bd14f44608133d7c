//! The upgrade to feature level 16 takes no day and no entitlement from a license.

use super::LEVEL_BEFORE_TIMELINE;
use super::run::{Run, served};
use super::writes::Script;
use crate::model::customer::DAY;
use crate::model::simulated::Rig;
use events::time::Timestamp;
use events::vocabulary::LevelRaised;

pub fn takes_nothing(rig: &mut Rig, script: &Script) -> Result<(), String> {
    let mut run = Run::start(rig, LEVEL_BEFORE_TIMELINE, script);
    // That level breaks the laws.
    script.steps.iter().for_each(|step| _ = run.take(*step));
    let mut before = run.shops.cluster.fleet.back_up();
    run.shops.cluster.fleet.commit(&[LevelRaised { level: projector::features::TIMELINE }.into()]);
    let mut after = run.shops.cluster.fleet.back_up();
    let license = run.license.parse().unwrap();
    for day in run.books.today()..run.books.today() + 100 {
        let [had, has] = [&mut before, &mut after].map(|cluster| {
            let state = cluster.advance_to(Timestamp::from_millis(run.time(day) + DAY / 2));
            served(&serde_json::to_value(state.license_details(&license)).unwrap())
        });
        if had.as_ref().is_some_and(|had| has.as_ref().is_none_or(|has| !has.is_superset(had))) {
            return Err(format!("the upgrade changes day {day} from {had:?} to {has:?}"));
        }
    }
    Ok(())
}
