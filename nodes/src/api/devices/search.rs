//! Searches by id, code, label, reference, source, IP address or case number.
//!
//! ```text
//!   term ─▶ exact match: id, code, source, case             direct lookup
//!        ├─▶ scan all labels and references, in chunks      blocks the projector for one chunk at a time
//!        └─▶ no match: search again, allowing typos         listed separately, only the closest
//!                 └─▶ still no match: explain what the term looks like, and why it matches nothing
//! ```

use super::search_hints::{typing_error, why_nothing};
use crate::api::ApiState;
use crate::api::detection::subjects::address_digest;
use crate::api::http::extract::QueryParams;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::batches::all_resellers;
use crate::api::licensing::codes;
use axum::Json;
use events::case_number::{CaseNumber, CaseNumberError};
use events::ids::{AddressDigest, CodeDigest, LicenseId, Slot};
use events::license::code::ActivationCode;
use events::vocabulary::network::NetworkFacts;
use nodes_api::{
    FoundBy, FoundDevice, FoundLicense, FoundNetwork, PlainCode, SearchAnswer, SearchQuery, SearchResult,
    TypedSubject,
};
use projector::Projector;
use projector::find::{Hit, SearchWords};
use projector::view::{CodeState, CodeUse, FlagSubject};

/// The number of items examined per read of the projector.
const LOOKED_AT_ONCE: u32 = 4_000;
/// The maximum number of results per response, for exact and for partial matches each.
const FOUND_MAX: usize = 50;
const WORDS_CHARS_MAX: usize = 200;
/// The maximum number of approximate matches.
const SIMILAR_MAX: usize = 10;
/// What a customer may read out between “case” and its number.
const BEFORE_A_NUMBER: [&str; 4] = ["number", "no", "nr", "id"];

pub(in crate::api) async fn search(
    state: ApiState,
    QueryParams(query): QueryParams<SearchQuery>,
) -> ApiResult<SearchAnswer> {
    let words = query.words.trim();
    let length = words.chars().count();
    if !(1..=WORDS_CHARS_MAX).contains(&length) {
        let why = format!("`words` has {length} characters, expected 1 to {WORDS_CHARS_MAX}");
        return Err(Refused::malformed(why));
    }
    let words = as_meant(words);
    let mut finds = SearchResults::default();
    let mut licenses: Vec<_> = state.read(|projector| {
        projector
            .licenses_of_customer(words)
            .take(FOUND_MAX)
            .filter_map(|at| projector.license_details_numbered(at))
            .collect()
    });
    let network = match words.parse() {
        Ok(TypedSubject::Address(ip)) => Some(
            at_network(
                &state,
                address_digest(&state, ip),
                state.deps.network_databases.facts(ip),
                &mut finds,
            )
            .await,
        ),
        Ok(TypedSubject::Subject(FlagSubject::Address(address))) => {
            Some(at_network(&state, address, NetworkFacts::default(), &mut finds).await)
        }
        Ok(TypedSubject::Subject(FlagSubject::Customer(customer))) => {
            let key = state.deps.keyring.current().customer_key();
            let mut numbers = Vec::new();
            look_through(
                &state,
                |it, from, count| it.licenses_with_digest(&key, customer, from, count),
                |found| numbers.extend(found),
            )
            .await;
            state.read(|it| {
                licenses
                    .extend(numbers.iter().take(FOUND_MAX).filter_map(|at| it.license_details_numbered(*at)))
            });
            None
        }
        _ => None,
    };
    if let Ok(code) = codes::digest(&state, &PlainCode(words.to_owned().into()), None) {
        finds.extend(state.read(|projector| of_code(projector, &code, FoundBy::Code)));
    }
    finds.extend(state.read(|projector| named_whole(projector, words)));
    let mut reseller = None;
    if let Some(sought) = SearchWords::new(words) {
        let devices = |projector: &Projector, from, count| {
            let hits = projector.devices_like(&sought, Slot(from), count)?;
            Some(hits.iter().filter_map(|hit| of_device(projector, hit)).collect())
        };
        look_through(&state, devices, |found| finds.extend(found)).await;
        for like in [Projector::licenses_like, Projector::references_like] {
            let licenses = |projector: &Projector, from, count| {
                Some(
                    like(projector, &sought, from, count)?
                        .iter()
                        .filter_map(|hit| of_license(projector, hit))
                        .collect(),
                )
            };
            look_through(&state, licenses, |found| finds.extend(found)).await;
        }
        if finds.whole.is_empty() && licenses.is_empty() {
            reseller = all_resellers(&state)
                .await
                .into_iter()
                .find(|it| projector::names::same(&it.reseller, words));
        }
        if finds.is_empty() && licenses.is_empty() && reseller.is_none() {
            let mut similar = similar(&state, words, &sought).await;
            similar.retain(|found| unattached(found).is_none());
            state.read(|projector| add_licenses(projector, &mut similar));
            let why = if similar.is_empty() { why_nothing(words) } else { typing_error(&state, words) };
            let why =
                network.as_ref().map(|_| "no device last connected from this network".to_owned()).or(why);
            return Ok(Json(SearchAnswer { similar, why, network, ..SearchAnswer::default() }));
        }
    }
    let mut answer = finds.into_answer();
    state.read(|projector| add_licenses(projector, &mut answer.found));
    for id in
        answer.found.extract_if(.., |found| unattached(found).is_some()).filter_map(|it| unattached(&it))
    {
        if licenses.iter().all(|listed| listed.license != id) {
            licenses.extend(state.read(|projector| projector.license_details(&id)));
        }
    }
    Ok(Json(SearchAnswer { licenses, network, reseller, ..answer }))
}

/// Adds the devices at an address. The log supplies the facts that `facts` lacks.
async fn at_network(
    state: &ApiState,
    address: AddressDigest,
    facts: NetworkFacts,
    finds: &mut SearchResults,
) -> FoundNetwork {
    let mut slots = Vec::new();
    look_through(
        state,
        |it, from, count| it.devices_at(address, Slot(from), count),
        |found| slots.extend(found),
    )
    .await;
    let NetworkFacts { country, asn, kind } = state.read(|projector| {
        let listed = slots.iter().take(FOUND_MAX + 1);
        finds.extend(listed.clone().map(|slot| SearchResult {
            device: found_device(projector, *slot),
            ..plain_find(FoundBy::Source)
        }));
        listed.fold(facts, |facts, slot| facts.or(projector.network_facts(*slot)))
    });
    FoundNetwork {
        address,
        devices: slots.len(),
        country: country.map(|it| it.as_str().to_owned()),
        asn,
        kind: kind.map(|it| it.to_string()),
    }
}

/// Released clients expect every license in `found` to have a device.
fn unattached(found: &SearchResult) -> Option<LicenseId> {
    found.license.as_ref()?.license.filter(|_| found.device.is_none())
}

/// Adds the licenses of devices that matched by another field. This runs only for the listed results, since many more
/// may match.
fn add_licenses(projector: &Projector, found: &mut [SearchResult]) {
    for SearchResult { device, license, by, .. } in found {
        let Some(device) = device.as_ref().filter(|_| license.is_none()) else { continue };
        let own = projector.slot_of(&device.device).and_then(|slot| projector.device(slot)?.license());
        let code = own.map(|license| CodeDigest::from_bytes(*license.as_bytes()));
        *license = code.and_then(|code| of_code(projector, &code, *by)?.license);
    }
}

/// Strips decoration from a search term: the marker of an id that the console truncated, and the word that a customer
/// reads out before a case number.
fn as_meant(words: &str) -> &str {
    let words = words.trim_end_matches('…').trim_end();
    let Some(rest) = without_word(words, "case") else { return words };
    let rest = BEFORE_A_NUMBER.iter().find_map(|word| without_word(rest, word)).unwrap_or(rest);
    // A label can have the same prefix.
    match rest.parse::<CaseNumber>() {
        Ok(_) | Err(CaseNumberError::CheckDigit(_)) => {
            rest.trim_start_matches(|symbol: char| !symbol.is_ascii_digit())
        }
        Err(CaseNumberError::Form(_)) => words,
    }
}

/// Strips the prefix `word` from `text`, ignoring case.
fn without_word<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    let text = text.trim_start_matches(|symbol: char| !symbol.is_alphanumeric());
    let (first, rest) = text.split_at_checked(word.len())?;
    (first.eq_ignore_ascii_case(word) && !rest.starts_with(char::is_alphabetic)).then_some(rest)
}

/// Finds matches within one or two typos, keeping only the closest. A code may have one typo, which its check symbol
/// detects.
async fn similar(state: &ApiState, words: &str, sought: &SearchWords) -> Vec<SearchResult> {
    let meant = ActivationCode::corrections_of(words);
    let digests: Vec<_> = meant.iter().map(|code| state.deps.keyring.current().code_digest(code)).collect();
    let mut similar: Vec<(u8, SearchResult)> = state.read(|projector| {
        let found = digests.iter().filter_map(|code| of_code(projector, code, FoundBy::Code));
        found.map(|found| (1, SearchResult { whole: false, ..found })).collect()
    });
    let mut keep = |found: Vec<(u8, SearchResult)>| {
        similar.extend(found);
        let least = similar.iter().map(|(errors, _)| *errors).min();
        similar.retain(|(errors, _)| Some(*errors) == least);
        similar.truncate(SIMILAR_MAX);
    };
    let devices = |projector: &Projector, from, count| {
        let hits = projector.devices_almost_like(sought, Slot(from), count)?;
        Some(hits.iter().filter_map(|(errors, hit)| Some((*errors, of_device(projector, hit)?))).collect())
    };
    look_through(state, devices, &mut keep).await;
    let references = |projector: &Projector, from, count| {
        let hits = projector.references_almost_like(sought, from, count)?;
        Some(hits.iter().filter_map(|(errors, hit)| Some((*errors, of_license(projector, hit)?))).collect())
    };
    look_through(state, references, &mut keep).await;
    similar.into_iter().map(|(_, found)| found).collect()
}

#[derive(Default)]
struct SearchResults {
    whole: Vec<SearchResult>,
    parts: Vec<SearchResult>,
    more: bool,
}

impl SearchResults {
    fn extend(&mut self, found: impl IntoIterator<Item = SearchResult>) {
        for found in found {
            let list = if found.whole { &mut self.whole } else { &mut self.parts };
            if list.len() == FOUND_MAX {
                self.more = true;
            } else if !list.contains(&found) {
                list.push(found);
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.whole.is_empty() && self.parts.is_empty()
    }

    fn into_answer(self) -> SearchAnswer {
        let mut found = self.whole;
        found.extend(self.parts);
        SearchAnswer { found, more: self.more, ..SearchAnswer::default() }
    }
}

/// Scans all items in chunks, yielding in between.
pub(in crate::api) async fn look_through<T>(
    state: &ApiState,
    look: impl Fn(&Projector, u32, u32) -> Option<Vec<T>>,
    mut take: impl FnMut(Vec<T>),
) {
    let mut from = 0;
    while let Some(found) = state.read(|projector| look(projector, from, LOOKED_AT_ONCE)) {
        take(found);
        from = from.saturating_add(LOOKED_AT_ONCE);
        tokio::task::yield_now().await;
    }
}

fn plain_find(by: FoundBy) -> SearchResult {
    SearchResult { by, whole: true, device: None, license: None, source: None, case: None }
}

/// Finds the subject of a case, by the number that a terminal displays.
fn of_case(projector: &Projector, words: &str) -> Option<SearchResult> {
    let case = projector.case(words.parse().ok()?)?;
    let device = case.device.and_then(|device| found_device(projector, projector.slot_of(&device)?));
    let source = match case.subject {
        FlagSubject::Source(source) => Some(source),
        _ => None,
    };
    Some(SearchResult { device, source, case: Some(case.case), ..plain_find(FoundBy::Case) })
}

/// Finds cases, licenses and sources by their exact ids.
fn named_whole(projector: &Projector, words: &str) -> Vec<SearchResult> {
    let license = words.parse::<LicenseId>().ok();
    let license = license.map(|license| CodeDigest::from_bytes(*license.as_bytes()));
    let license = license.and_then(|code| of_code(projector, &code, FoundBy::LicenseId));
    let mut found: Vec<SearchResult> = of_case(projector, words).into_iter().chain(license).collect();
    if let Ok(asked) = words.to_lowercase().parse() {
        let meant =
            projector.sources().map(|source| source.source).filter(|source| source.is_meant_by(&asked));
        let source = |source| SearchResult { source: Some(source), ..plain_find(FoundBy::Source) };
        found.extend(meant.take(FOUND_MAX).map(source));
    }
    found
}

fn of_device(projector: &Projector, hit: &Hit<Slot>) -> Option<SearchResult> {
    let device = found_device(projector, hit.what)?;
    let by = if hit.by_id { FoundBy::DeviceId } else { FoundBy::Label };
    Some(SearchResult { whole: hit.whole, device: Some(device), ..plain_find(by) })
}

fn of_license(projector: &Projector, hit: &Hit<LicenseId>) -> Option<SearchResult> {
    let code = CodeDigest::from_bytes(*hit.what.as_bytes());
    let by = if hit.by_id { FoundBy::LicenseId } else { FoundBy::Reference };
    Some(SearchResult { whole: hit.whole, ..of_code(projector, &code, by)? })
}

pub(in crate::api) fn found_device(projector: &Projector, slot: Slot) -> Option<FoundDevice> {
    let view = projector.device(slot)?;
    let label = view.label().map(ToOwned::to_owned);
    Some(FoundDevice {
        device: view.id(),
        legitimacy: view.legitimacy(),
        label,
        service: Some(view.service()),
    })
}

/// The license of this code; none if the log does not know the code.
fn of_code(projector: &Projector, code: &CodeDigest, by: FoundBy) -> Option<SearchResult> {
    let own = LicenseId::from_bytes(*code.as_bytes());
    let state = projector.code(code);
    // A code that was replaced by another still finds its license.
    let license = match state {
        CodeState::Unknown => return None,
        CodeState::Used { license, .. } => projector.license(&license),
        CodeState::Unused | CodeState::Void => projector.license(&own),
    };
    let license = license.filter(|license| !license.unassigned);
    let slot = license.as_ref().and_then(|license| projector.slot_of(&license.device));
    let issue = projector.code_batch_of(code);
    let reference = license.as_ref().and_then(|license| license.reference.clone());
    let is_top_up = matches!(projector.code_use(code), Some(CodeUse::Extended(_)));
    let origin = license.as_ref().filter(|_| !is_top_up);
    let sold = FoundLicense {
        license: license
            .as_ref()
            .map(|license| license.license)
            .or_else(|| projector.unattached_license_of(code)),
        code: license.is_none().then_some(own),
        state: license.as_ref().map(|license| license.state),
        is_void: state == CodeState::Void,
        batch: origin.map(|license| license.batch).or(issue.as_ref().map(|issue| issue.batch)),
        reseller: origin.map(|it| it.reseller.clone()).or(issue.as_ref().map(|issue| issue.reseller.clone())),
        reference: reference.or_else(|| projector.reference(&own).map(ToOwned::to_owned)),
        kind: issue.as_ref().map(|issue| issue.kind).unwrap_or_default(),
        plan: issue.map(|issue| issue.plan),
        is_top_up,
        serial: projector.serial_of(code),
        is_restorable: projector.is_restorable(code),
        refused_by: projector.typed_at(code).and_then(|slot| found_device(projector, slot)),
    };
    let device = slot.and_then(|slot| found_device(projector, slot));
    Some(SearchResult { device, license: Some(sold), ..plain_find(by) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_number_is_recognized_after_leading_words() {
        for (read_out, meant) in [
            ("case 100-072", "100-072"),
            ("Case: 100 072", "100 072"),
            ("CASE   100-072", "100-072"),
            ("case no. 100-072", "100-072"),
            ("Case number #100072", "100072"),
            ("case100-072", "100-072"),
            ("case study 4", "case study 4"),
            ("cases 4", "cases 4"),
            ("Case 12", "Case 12"),
            ("100-072", "100-072"),
            ("order 4711", "order 4711"),
            ("größe", "größe"),
        ] {
            assert_eq!(as_meant(read_out), meant);
        }
    }

    #[test]
    fn an_id_is_recognized_in_its_shortened_display_form() {
        assert_eq!(as_meant("dev_h79e8naf…"), "dev_h79e8naf");
    }
}
