//! `muster update create`: starts the rollout of a signed offer. The console starts one in the same way.

use super::plan::PlanArguments;
use super::{Signature, phase_lines, standing, time_lines};
use crate::cli::Global;
use crate::cli::lists::{Consent, ROWS_UNASKED_MAX};
use anyhow::{Error, Result};
use clap::Args;
use control::api::Api;
use control::exit::{REFUSED, USAGE, coded, in_words};
use control::times::{self, Unit};
use events::identity::key::PublicKey;
use events::ids::RolloutId;
use events::update::{SignedOffer, UpdateScope};
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use nodes::api::shapes::{Base64, CreateUpdate, UpdateDone};
use projector::Decline;
use provisioning::armor::{self, Kind};
use provisioning::ceremony::load_update_public;
use std::path::{Path, PathBuf};

const SUCCESS_PERMILLE: u16 = 800;
const FAILURE_PERMILLE: u16 = 50;
const SAMPLE_MIN: u32 = 20;
const PER_MINUTE_MAX: u32 = 1_000;

/// Start a rollout of a signed offer
///
/// It is offered in phases. The next phase begins when the time of the last one is over and enough of its terminals
/// run the new version. Too many failures abort the rollout.
#[derive(Args)]
#[command(
    after_help = "EXAMPLE\n  muster update create box-8.offer --public-key update.pub --reason 'CVE fix' \\\n    --phase 10:24h --phase 100:24h --phase 500:24h --phase 1000:0h"
)]
pub(crate) struct CreateArguments {
    /// The file from `muster update sign`
    offer: PathBuf,
    /// The public update key that the terminals pin
    #[arg(long, value_name = "FILE")]
    public_key: PathBuf,
    /// PERMILLE:DURATION, for example 10:24h (or 1%:24h) for one terminal in a hundred for a day; several, in increasing
    /// order
    #[arg(long = "phase", value_name = "PHASE", value_parser = parse_phases,
        default_values = ["10:24h", "100:24h", "500:24h", "1000:0h"])]
    phases: Vec<Phases>,
    /// Further phases after the first one without their own flag, as in the printed default
    #[arg(hide = true, requires = "phases", value_parser = parse_phases)]
    more_phases: Vec<Phases>,
    /// How many terminals, in permille of those with the offer, must run the new version before the next phase
    #[arg(long, value_name = "PERMILLE", default_value_t = SUCCESS_PERMILLE)]
    success: u16,
    /// The rollout is aborted after more failures than this, in permille of all results
    #[arg(long, value_name = "PERMILLE", default_value_t = FAILURE_PERMILLE)]
    failure: u16,
    /// ... when there are at least this many results
    #[arg(long, value_name = "N", default_value_t = SAMPLE_MIN)]
    sample: u32,
    /// The most terminals that get the offer per minute
    #[arg(long, value_name = "N", default_value_t = PER_MINUTE_MAX)]
    per_minute: u32,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    plan: PlanArguments,
    /// Do not warn if the artifact ran as another version before
    #[arg(long)]
    same_artifact: bool,
    #[command(flatten)]
    signature: Signature,
}

/// A signed offer and the key of its signature.
pub(crate) struct SignedFiles {
    offer: Vec<u8>,
    key: PublicKey,
    pub(crate) rollout: RolloutId,
}

impl SignedFiles {
    /// Checks the text of `offer` under the key, so that an error comes before anything is sent. `name` is for the
    /// error.
    pub(crate) fn read(name: &Path, offer: &[u8], key: PublicKey) -> Result<Self> {
        let offer = armor::decode_bytes(Kind::UpdateOffer, name, offer)?;
        let verified = SignedOffer::parse(&offer).and_then(|signed| signed.verify(&[key]));
        let wrong = |error| coded(USAGE, format!("{}: {error}", name.display()));
        let rollout = verified.map_err(wrong)?.rollout;
        Ok(SignedFiles { offer, key, rollout })
    }

    /// A rollout of this offer, without a plan.
    pub(crate) fn with_rules(self, rules: RolloutRules, by: String, reason: String) -> CreateUpdate {
        CreateUpdate {
            offer: Base64(self.offer),
            update_key: Base64(self.key.as_bytes().to_vec()),
            rules,
            plan: None,
            same_artifact: false,
            by: Some(by),
            reason,
        }
    }
}

/// The rules of a rollout if nobody chooses others, with phases as `--phase` takes them.
pub(crate) fn usual_rules(phases: &str) -> Result<RolloutRules, String> {
    let Phases(phases) = parse_phases(phases)?;
    Ok(RolloutRules {
        phases,
        success_permille: SUCCESS_PERMILLE,
        failure_permille: FAILURE_PERMILLE,
        sample_min: SAMPLE_MIN,
        per_minute_max: PER_MINUTE_MAX,
    })
}

/// Starts the rollout. It is an error if it ended before.
pub(crate) async fn start(api: &Api, rollout: RolloutId, body: &CreateUpdate) -> Result<UpdateDone> {
    // It may list thousands of first devices.
    let done: Result<UpdateDone> = api.patient().post("/v1/updates", body).await;
    let done = done.map_err(|refused| match SignedOffer::parse(&body.offer.0) {
        Ok(offer) => name_sku(&offer.unverified().scope, refused),
        Err(_) => refused,
    })?;
    let ended =
        done.update.as_ref().filter(|update| update.end.is_some()).map(|update| standing(update.standing));
    if let Some(ended) = ended.filter(|_| done.duplicate) {
        let what_to_do = match ended {
            "aborted" => format!("go on with it: muster update retry {rollout} --reason …"),
            _ => "sign the artifact again".to_owned(),
        };
        return Err(coded(REFUSED, format!("{rollout} was started before and is {ended}; {what_to_do}")));
    }
    Ok(done)
}

/// Names the SKU of an offer that no lot has. The cluster says only that a lot is unknown.
fn name_sku(scope: &UpdateScope, refused: Error) -> Error {
    match scope {
        UpdateScope::Sku(sku) if in_words(&refused).contains(&Decline::UnknownLot.to_string()) => refused
            .context(format!("no lot has the SKU `{sku}`; `muster lot list` shows the SKUs of all lots")),
        _ => refused,
    }
}

pub(super) async fn run(global: &Global, arguments: CreateArguments) -> Result<()> {
    let text = provisioning::files::read_public(&arguments.offer)?;
    let key = load_update_public(&arguments.public_key)?;
    let files = SignedFiles::read(&arguments.offer, &text, key)?;
    let rollout = files.rollout;
    let rules = RolloutRules {
        phases: arguments
            .phases
            .into_iter()
            .chain(arguments.more_phases)
            .flat_map(|Phases(some)| some)
            .collect(),
        success_permille: arguments.success,
        failure_permille: arguments.failure,
        sample_min: arguments.sample,
        per_minute_max: arguments.per_minute,
    };
    let first_list = arguments.plan.first_list()?;
    if let Some(count) =
        first_list.as_ref().map(|list| list.ids().count()).filter(|count| *count > ROWS_UNASKED_MAX)
    {
        arguments.consent.ask(global, &format!("Offer it first to {count} devices at once?"))?;
    }
    let body = CreateUpdate {
        plan: arguments.plan.plan(first_list.as_ref()),
        same_artifact: arguments.same_artifact,
        ..files.with_rules(rules, arguments.signature.by, arguments.signature.reason)
    };
    let done = start(&global.api()?, rollout, &body).await;
    let done = done.map_err(|refused| match &first_list {
        Some(list) => list.explain(refused),
        None => refused,
    })?;
    global.format().print(&done, |done| match done.duplicate {
        true => format!("{rollout} was started before"),
        false => format!(
            "{rollout} started at log index {}\n{}\nLook: muster update status {rollout}{}",
            done.index,
            understood(&body).join("\n"),
            done.warning.as_ref().map_or_else(String::new, |warning| format!("\nwarning: {warning}"))
        ),
    })
}

/// The phases and times of a request, in words.
fn understood(body: &CreateUpdate) -> Vec<String> {
    let plan = body.plan.clone().unwrap_or_default();
    let first = format!("first      chosen devices for {}", times::in_words(plan.first_seconds.into()));
    let first = (plan.first_group.is_some() || !plan.first_devices.is_empty()).then_some(first);
    let times = time_lines(plan.not_before.unwrap_or_default(), &plan.windows, plan.utc_offset_minutes);
    first.into_iter().chain(phase_lines(&body.rules.phases, 0)).chain(times).collect()
}

/// The value of `--phase`: one phase, or several separated by blanks or commas.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Phases(Vec<RolloutPhase>);

fn parse_phases(text: &str) -> Result<Phases, String> {
    // A word with a colon begins a phase. Others are part of its span, as in `1%:1 hour 30 minutes`.
    let mut phases = Vec::<String>::new();
    for word in text.replace(" %", "%").split([' ', ',']).filter(|word| !word.is_empty()) {
        match phases.last_mut().filter(|_| !word.contains(':')) {
            Some(phase) => phase.extend([" ", word]),
            None => phases.push(word.to_owned()),
        }
    }
    let phases = phases.iter().map(|phase| parse_phase(phase)).collect::<Result<Vec<_>, _>>()?;
    if phases.is_empty() { parse_phase(text).map(|phase| Phases(vec![phase])) } else { Ok(Phases(phases)) }
}

fn parse_phase(text: &str) -> Result<RolloutPhase, String> {
    const EXPECTED: &str = "expected PERMILLE:DURATION, for example 10:24h, or 1%:24h";
    let (part, lasts) = text.split_once(':').ok_or(EXPECTED)?;
    let permille = part.strip_suffix('%').map_or_else(|| part.parse().ok(), permille_of_percent);
    let permille = permille.filter(|permille| (1..=1000).contains(permille)).ok_or(EXPECTED)?;
    let lasts = lasts.trim();
    // A number without a unit would be ambiguous: hours or seconds.
    let has_unit = lasts == "0" || !lasts.bytes().all(|byte| byte.is_ascii_digit());
    let lasts = times::span(lasts, Unit::Seconds).map_err(|error| format!("{EXPECTED}: {error}"))?;
    let seconds = u32::try_from(lasts).ok().filter(|_| has_unit).ok_or(EXPECTED)?;
    Ok(RolloutPhase { permille, seconds })
}

/// `2.5` percent is 25 permille.
fn permille_of_percent(percent: &str) -> Option<u16> {
    let (whole, tenth) = percent.split_once('.').unwrap_or((percent, "0"));
    let tenth = tenth.parse::<u16>().ok().filter(|tenth| *tenth < 10)?;
    whole.parse::<u16>().ok()?.checked_mul(10)?.checked_add(tenth)
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::exit::code_of;

    #[test]
    fn an_offer_for_a_sku_that_no_lot_has_is_refused_with_the_name_of_the_sku() {
        let refused = || coded(REFUSED, format!("the cluster refused: {}", Decline::UnknownLot));
        let named = name_sku(&UpdateScope::Sku("box-9".to_owned()), refused());
        assert!(in_words(&named).starts_with("no lot has the SKU `box-9`"), "{named:#}");
        assert_eq!(code_of(&named), REFUSED);
        let of_lots = name_sku(&UpdateScope::of_lots(Vec::new()), refused());
        assert!(in_words(&of_lots).starts_with("the cluster refused"), "{of_lots:#}");
    }

    #[test]
    fn a_phase_is_read_as_it_is_written_in_the_help() {
        assert_eq!(parse_phase("10:24h"), Ok(RolloutPhase { permille: 10, seconds: 86_400 }));
        assert_eq!(parse_phase("1000:0h"), Ok(RolloutPhase { permille: 1000, seconds: 0 }));
        for wrong in ["10", "0:1h", "1001:1h", "10:soon", "10:", "10:24", "0%:1h", "101%:1h", "1.25%:1h", ""]
        {
            assert!(parse_phases(wrong).is_err(), "{wrong}");
        }
        let Phases(percent) = parse_phases("1%:24h, 2.5%:24h 100%:0h").unwrap();
        assert_eq!(percent.iter().map(|phase| phase.permille).collect::<Vec<_>>(), [10, 25, 1000]);
        let Phases(printed) = parse_phases("2.5 %: 1 hour 30 minutes, 100%:0 seconds").unwrap();
        assert_eq!(printed.iter().map(|phase| phase.seconds).collect::<Vec<_>>(), [5_400, 0]);
        assert!(
            ["10:30M", "10:1,5h", "10: 24", "10:24h 100"].iter().all(|wrong| parse_phases(wrong).is_err())
        );
        let Phases(list) = parse_phases("10:24h 100:24h, 500:24h,1000:0h").unwrap();
        assert_eq!(list.iter().map(|phase| phase.permille).collect::<Vec<_>>(), [10, 100, 500, 1000]);
    }
}
