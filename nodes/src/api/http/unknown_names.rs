//! Warns of a name in a request that the cluster does not know. Without it, the empty list of a misspelled filter would
//! look like good news.

use crate::api::ApiState;
use crate::api::devices::search::look_through;
use events::ids::{DeviceId, RegionName};
use nodes_api::Cursor;
use projector::Projector;
use projector::find::SearchWords;
use projector::names::{same, unknown};
use projector::view::FlagSubject;

/// Returns the warning from `find`, if the first page of a list is empty.
pub(in crate::api) fn of_empty_page<T, const N: usize>(
    state: &ApiState,
    (items, after): (&[T], &Option<Cursor>),
    find: impl FnOnce(&Projector) -> [Option<String>; N],
) -> Option<String> {
    if !items.is_empty() || after.is_some() {
        return None;
    }
    let unknown: Vec<_> = state.read(find).into_iter().flatten().collect();
    (!unknown.is_empty()).then(|| unknown.join("; "))
}

/// For a list whose finished items expire.
pub(in crate::api) fn expired(projector: &Projector) -> Option<String> {
    Some(projector.retention().horizon.as_ref()?.expired().to_string())
}

pub(in crate::api) fn device(projector: &Projector, device: Option<DeviceId>) -> Option<String> {
    projector.unknown_name(&FlagSubject::Device(device?))
}

/// The projector knows a region only after a terminal has been seen there.
pub(in crate::api) fn region(state: &ApiState, projector: &Projector, region: &RegionName) -> Option<String> {
    let has_node = state.deps.config.members.iter().any(|member| member.region == *region);
    projector.unknown_name(&FlagSubject::Region(region.clone())).filter(|_| !has_node)
}

/// Returns `None` if any code has this reference, redeemed or not.
pub(in crate::api) async fn reference(state: &ApiState, reference: &str) -> Option<String> {
    if state.read(|projector| projector.codes_with_reference(reference, 0).next().is_some()) {
        return None;
    }
    let sought = SearchWords::new(reference)?;
    let alike = |projector: &Projector, from, count| {
        let hits = projector.references_almost_like(&sought, from, count)?;
        let named = hits.iter().filter_map(|(errors, hit)| Some((*errors, projector.reference(&hit.what)?)));
        let ranked = named.map(|(errors, known)| (!same(known, reference), errors, known));
        Some(Vec::from_iter(ranked.min().map(|(differs, errors, known)| (differs, errors, known.to_owned()))))
    };
    let mut nearest = Vec::new();
    look_through(state, alike, |found| nearest.extend(found)).await;
    let nearest = nearest.into_iter().min();
    unknown("reference", reference, nearest.iter().map(|(_, _, known)| known.as_str()))
}
