//! The law that no output contains erased text. The books say which text was given for an erased license, and this
//! searches everything that the simulated cluster shows for it.

use super::action::Action::*;
use super::action::Version::{V1, V2};
use super::client::{Request, Role};
use super::known::{assert_laws_kept, steps};
use super::laws::Law;
use super::office::{Cluster, Model};
use super::outcome::{Outcome, Stop};
use super::simulated::{Rig, Simulated};
use super::world::World;
use events::batch::{access, split_stamp};
use projector::{Projector, SNAPSHOT_VERSION as NEWEST_LEVEL};
use std::collections::BTreeSet;

/// The reasons that staff and shops gave for changes of one license.
#[derive(Clone, Default)]
pub struct Reasons {
    /// With the ID of the license.
    given: Vec<(String, String)>,
    erased: BTreeSet<String>,
    erased_licenses: BTreeSet<String>,
}

impl Reasons {
    pub fn erase(&mut self, license: &str) {
        self.erased.extend(self.given.extract_if(.., |(id, _)| id == license).map(|(_, reason)| reason));
        self.erased_licenses.insert(license.to_owned());
    }
}

impl<C: Cluster> Model<C> {
    /// The reason for a write. One for a license is unique to that license, and goes into the books.
    pub fn reason_for(&mut self, path: &str) -> String {
        let Some(license) = path.split('/').find(|part| part.starts_with("lic_")) else {
            return self.name("step");
        };
        let reason = self.name(&format!("{license}-step"));
        self.books.reasons.given.push((license.to_owned(), reason.clone()));
        reason
    }
}

impl World<'_> {
    pub fn check_erased_text(&mut self) -> Outcome {
        let erased = Vec::from_iter(self.books.erased.iter().chain(&self.books.reasons.erased).cloned());
        if erased.is_empty() {
            return Ok(());
        }
        let mut outputs = self.responses();
        outputs.extend(self.cluster.fleet.projector().read(|state| self.log_outputs(state, &erased)));
        outputs.iter().try_for_each(|(source, output)| {
            let found = erased.iter().find(|text| output.contains(*text));
            Law::NoErasedText.check(found.is_none(), || format!("{source} shows {found:?}: {output:.2000}"))
        })
    }

    fn responses(&mut self) -> Vec<(String, String)> {
        let mut paths =
            ["/v1/operations", "/v1/cases", "/v1/flags", "/v2/licenses"].map(str::to_owned).to_vec();
        // An earlier feature level must keep its audit records and bulk changes, which the upgrade then erases.
        if self.books.level == NEWEST_LEVEL {
            paths.extend(["/v1/audit?limit=1000", "/v1/large-changes"].map(str::to_owned));
        }
        for license in &self.books.reasons.erased_licenses {
            paths.extend([1, 2].map(|version| format!("/v{version}/licenses/{license}")));
        }
        for terminal in self.cluster.terminals.keys() {
            paths.extend(["", "/story"].map(|route| self.device_path(*terminal, route)));
        }
        let get = |path: String| {
            let request = Request { token: Role::Admin.token(), path: path.clone(), ..Request::default() };
            (path, self.cluster.send(&request).1.to_string())
        };
        paths.into_iter().map(get).collect()
    }

    /// The events of every entry that stores erased text, as exports get them. The simulation has no files to export.
    fn log_outputs(&self, state: &Projector, erased: &[String]) -> Vec<(String, String)> {
        let mut outputs = Vec::new();
        for (index, payload) in (1..).zip(self.cluster.fleet.entries()) {
            let batch = access(split_stamp(payload).unwrap().1).unwrap();
            let has_text =
                |bytes: &[u8]| erased.iter().any(|text| String::from_utf8_lossy(bytes).contains(text));
            if batch.events.iter().any(|event| has_text(&event.bytes)) {
                let mut events = Vec::from_iter(batch.decode_events().flatten());
                state.conceal_events(index, &mut events);
                outputs.push((format!("entry {index}"), serde_json::to_string(&events).unwrap()));
            }
        }
        outputs
    }
}

#[test]
fn no_output_contains_erased_text() {
    let sequences: &[&[_]] = &[
        &[Subscribe(30), Pay { gap: 0, days: 30 }, Hold("unpaid"), Lift("unpaid"), Erase],
        &[Buy(30), Rename, Suspend, Resume, ReplaceTerminal(V1), Erase, Watch, Rename, Suspend, Erase],
        &[Import(30), Detach, Hold("fraud"), Erase, Attach { by_code: false }],
        &[Subscribe(30), ReplaceTerminal(V2), BackUp, Erase, Restore],
        &[StartAtLevel(15), Subscribe(30), Detach, Hold("unpaid"), Hold("fraud"), Erase, Watch, RaiseLevel],
    ];
    assert_laws_kept(sequences);
}

#[test]
fn the_law_fails_if_a_cluster_ignores_an_erasure() {
    let mut rig = Rig::new();
    let mut world = Model::new(Simulated::new(&mut rig, NEWEST_LEVEL), NEWEST_LEVEL);
    assert!(world.run(steps(&[Subscribe(30), Hold("unpaid")]).iter()).is_ok());
    let license = world.books.customers[0].license.clone().unwrap();
    world.books.reasons.erase(&license.id);
    std::assert_matches!(world.check_erased_text(), Err(Stop::Broken(Law::NoErasedText, _)));
    let erased = Vec::from_iter(world.books.reasons.erased.iter().cloned());
    let events = world.cluster.fleet.projector().read(|state| world.log_outputs(state, &erased));
    assert!(events.iter().any(|(_, output)| output.contains(&erased[0])));
}
