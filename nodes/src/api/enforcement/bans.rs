//! Endpoints for banning NATS users (sources), which NATS and the nodes then reject.

use crate::api::ApiState;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{Id, QueryParams, Write};
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::http::unknown_names::{self, of_empty_page};
use crate::api::writes::write::{author_and_reason, commit};
use axum::Json;
use events::ids::SourceId;
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::{SourceBanned, SourceUnbanned};
use nodes_api::{BanPage, BanQuery, BanSource, Done, UnbanSource};
use projector::view::{BanView, FlagSubject};
use projector::{Ban, Projector, names};

pub(in crate::api) async fn ban(
    state: ApiState,
    Id(source): Id<SourceId>,
    Write { body: ban, caller, key, .. }: Write<BanSource>,
) -> ApiResult<Done> {
    check(&state, &source)?;
    state.read(|projector| ineffective_ban(projector, &source)).map_or(Ok(()), Err)?;
    let (name, reason) = author_and_reason(&caller, Some(ban.by), ban.reason)?;
    let until = ban
        .for_seconds
        .map_or(Timestamp::ZERO, |seconds| freshness::now(&state).plus_millis(seconds.saturating_mul(1_000)));
    let warning = state.read(|projector| ban_warning(&state, projector, &source));
    let banned = SourceBanned { source, until, cause: Cause::Operator { name, reason } };
    let Json(done) = commit(&state, key, banned.into()).await?;
    Ok(Json(Done { warning, ..done }))
}

/// The ban of a device applies to its logins through NATS auth callout, so it cannot stop one that uses a NATS user.
fn ineffective_ban(projector: &Projector, source: &SourceId) -> Option<Refused> {
    let device = FlagSubject::Source(source.clone()).device()?;
    let used = projector.device(projector.slot_of(&device)?)?.source()?;
    (!used.is_gate() && used.at_gate().is_none()).then(|| {
        Refused::conflict(
            "ban_ineffective",
            format!("{device} connects as the NATS user {used} and not through auth callout, so a ban would not stop it"),
            format!("use `muster device restrict {device}`, or ban {used} with all of its terminals"),
        )
    })
}

/// Warns if a ban may have no effect. The ban is still stored, since a source may be banned before its first message.
fn ban_warning(state: &ApiState, projector: &Projector, source: &SourceId) -> Option<String> {
    let unknown = projector.unknown_source(source)?;
    let region =
        source.region().filter(|_| source.at_gate().is_none()).and_then(|region| region.parse().ok());
    Some(match region.and_then(|region| unknown_names::region(state, projector, &region)) {
        Some(no_region) => format!("{unknown}, and this ban can have no effect: {no_region}"),
        None => format!("{unknown}, so this ban affects no terminal seen so far"),
    })
}

pub(in crate::api) async fn unban(
    state: ApiState,
    Id(source): Id<SourceId>,
    Write { body: unban, caller, key, .. }: Write<UnbanSource>,
) -> ApiResult<Done> {
    check(&state, &source)?;
    let (by, reason) = author_and_reason(&caller, Some(unban.by), unban.reason)?;
    let warning = state.read(|projector| {
        let banned = projector.bans().map(|ban| ban.source.as_str());
        names::unknown("banned source", source.as_str(), banned)
            .filter(|_| projector.unknown_source(&source).is_some())
    });
    let count = state.read(|projector| projector.cut_off_by_ban(&source));
    let Json(done) = commit(&state, key, SourceUnbanned { source, by, reason }.into()).await?;
    let many = (count > 1).then(|| format!("this allows {count} terminals to connect again"));
    Ok(Json(Done { warning: if done.duplicate { warning } else { many }, ..done }))
}

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<BanQuery>,
) -> ApiResult<BanPage> {
    let BanQuery { source, .. } = &query;
    let ask = PageRequest::new(&state, format!("bans {source:?}"), query.after.as_ref(), query.limit)?;
    let is_wanted = |ban: &&Ban| {
        ban.index >= ask.from && source.as_ref().is_none_or(|wanted| ban.source.is_meant_by(wanted))
    };
    let mut bans: Vec<BanView> =
        state.read(|projector| projector.bans().filter(is_wanted).map(Into::into).collect());
    bans.sort_by(|a, b| (a.index, &a.source).cmp(&(b.index, &b.source)));
    // One log entry may contain several bans, so a page always ends at an entry boundary.
    let first = bans.first().map_or(0, |ban| ban.index);
    let end = bans.get(ask.limit).map(|beyond| beyond.index.max(first + 1));
    bans.retain(|ban| end.is_none_or(|end| ban.index < end));
    let next = end.map(|end| ask.next(end));
    let warning = of_empty_page(&state, (&bans, &query.after), |projector| {
        [source.as_ref().and_then(|source| projector.unknown_source(source))]
    });
    Ok(Json(BanPage { bans, next, warning }))
}

/// Validates the request up front, because the projector would reject it without giving a reason.
fn check(state: &ApiState, source: &SourceId) -> Result<(), Refused> {
    if source.is_gate() {
        return Err(Refused::malformed(format!(
            "`{source}` covers every terminal that connects through NATS auth callout; ban `gate.<device>` instead"
        )));
    }
    if source.at_gate().is_none() && !source.as_str().contains('.') {
        let known = |projector: &Projector| {
            projector.sources().map(|known| known.source).find(|known| known.is_meant_by(source))
        };
        let meant = names::did_you_mean(state.read(known).as_ref().map(SourceId::as_str));
        return Err(Refused::malformed(format!(
            "`{source}` has no region; expected <region>.<source>{meant}"
        )));
    }
    Ok(())
}
