//! The table of routes: what each needs, and its place in the OpenAPI document.

use super::limits::{bound, bound_by_size, bound_large, bound_proofs, bound_stories};
use super::refusal::Refused;
use super::shapes::RefusalCode;
use super::{
    ApiState, access, bans, breaker, cases, clock_times, cluster, codes, connections, evidence, factory,
    findings, freshness, health, held_steps, import, licenses, live, members, metrics, naming, openapi,
    orders, own_writes, past_events, policies, reads, scenarios, search, status, steering, unread_body,
    updates, whole_story,
};
use crate::config::Right;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// A body, in bytes, where nothing else is said.
pub(super) const BODY_BYTES_MAX: usize = 64 * 1024;
/// A manifest's or an issue of codes' body, in bytes.
pub(super) const LARGE_BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Everything that is served.
pub(super) fn router(state: ApiState) -> Router {
    let (routed, _) = table(&state).split_for_parts();
    routed
        .fallback(|| async {
            Refused::new(RefusalCode::NotFound, "there is no such path", "look at /v1/openapi.json")
        })
        .method_not_allowed_fallback(|| async {
            let why = "this path is not for this method";
            Refused::new(RefusalCode::MethodNotAllowed, why, "look at /v1/openapi.json")
        })
        .with_state(state)
        .layer(from_fn(unread_body::read_away_or_close))
        .layer(from_fn(connections::visit))
}

/// The same routes as a document.
pub(super) fn document() -> utoipa::openapi::OpenApi {
    let open = OpenApiRouter::with_openapi(openapi::Head::openapi()).merge(open_to_all());
    let all = groups().into_iter().fold(open, |open, (routes, _, _)| open.merge(routes));
    let mut document = all.into_openapi();
    openapi::finish(&mut document);
    document
}

/// How long and how large a group's requests may be.
#[derive(Clone, Copy)]
enum Bounds {
    Small,
    Large,
    /// Small or large, by the size of the body.
    BySize,
    Proofs,
    Stories,
    /// A watcher has a place of its own kind, and no end.
    Watching,
}

/// All routes that need a right.
fn groups() -> [(OpenApiRouter<ApiState>, Right, Bounds); 14] {
    [
        (small_reads(), Right::Read, Bounds::Small),
        (supporting(), Right::Support, Bounds::Small),
        (looks(), Right::Look, Bounds::Small),
        (watching(), Right::Read, Bounds::Watching),
        (operating(), Right::Operate, Bounds::Small),
        (provisioning(), Right::Provision, Bounds::Small),
        (selling(), Right::Sell, Bounds::Small),
        (calling(), Right::Name, Bounds::Small),
        (large(), Right::Provision, Bounds::Large),
        (issuing(), Right::Sell, Bounds::BySize),
        (choosing(), Right::Operate, Bounds::BySize),
        (proving(), Right::Read, Bounds::Proofs),
        (telling(), Right::Read, Bounds::Stories),
        (administering(), Right::Administer, Bounds::Small),
    ]
}

fn table(state: &ApiState) -> OpenApiRouter<ApiState> {
    let guarded = |(routes, right, bounds): (OpenApiRouter<ApiState>, Right, Bounds)| {
        let allowed = routes.route_layer(from_fn_with_state((state.clone(), right), access::allow));
        let (small, large) =
            (DefaultBodyLimit::max(BODY_BYTES_MAX), DefaultBodyLimit::max(LARGE_BODY_BYTES_MAX));
        let state = state.clone();
        match bounds {
            Bounds::Small => allowed.layer(small).layer(from_fn_with_state(state, bound)),
            Bounds::Large => allowed.layer(large).layer(from_fn_with_state(state, bound_large)),
            Bounds::BySize => allowed.layer(large).layer(from_fn_with_state(state, bound_by_size)),
            Bounds::Proofs => allowed.layer(from_fn_with_state(state, bound_proofs)),
            Bounds::Stories => allowed.layer(from_fn_with_state(state, bound_stories)),
            Bounds::Watching => allowed.layer(from_fn_with_state(state, freshness::end_streams)),
        }
    };
    groups()
        .into_iter()
        .map(guarded)
        .fold(OpenApiRouter::new(), OpenApiRouter::merge)
        .layer(from_fn(clock_times::add_to_answers))
        .layer(from_fn_with_state(state.clone(), freshness::mark_old_answers))
        .layer(from_fn_with_state(state.clone(), own_writes::wait_for_index))
        .layer(from_fn_with_state(state.clone(), access::identify))
        .merge(open_to_all())
}

fn open_to_all() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(health::live))
        .routes(routes!(health::api))
        .routes(routes!(health::ready))
}

fn looks() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(status::status))
        .routes(routes!(openapi::document))
        .routes(routes!(metrics::metrics))
        .routes(routes!(reads::lots))
        .routes(routes!(reads::codes))
        .routes(routes!(reads::charts))
}

fn small_reads() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(reads::devices))
        .routes(routes!(reads::flags))
        .routes(routes!(findings::show))
        .routes(routes!(scenarios::in_force))
        .routes(routes!(scenarios::check))
        .routes(routes!(reads::operations))
        .routes(routes!(held_steps::list))
        .routes(routes!(reads::licenses))
        .routes(routes!(licenses::show))
        .routes(routes!(reads::sources))
        .routes(routes!(policies::list))
        .routes(routes!(policies::check))
        .routes(routes!(updates::list))
        .routes(routes!(updates::show))
        .routes(routes!(steering::devices))
        .routes(routes!(steering::groups))
        .routes(routes!(evidence::checkpoints))
        .routes(routes!(codes::find))
}

/// What support needs while a customer is on the telephone.
fn supporting() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(search::search))
        .routes(routes!(reads::device))
        .routes(routes!(reads::story))
        .routes(routes!(cases::list))
        .routes(routes!(cases::show))
        .routes(routes!(bans::list))
}

/// What reads the whole log.
fn proving() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(evidence::prove))
}

/// What folds the whole log.
fn telling() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(whole_story::whole_story))
        .routes(routes!(past_events::past_events))
        .routes(routes!(scenarios::back_test))
}

fn watching() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(live::events))
}

fn operating() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(orders::order))
        .routes(routes!(orders::order_many))
        .routes(routes!(breaker::clear_flag))
        .routes(routes!(findings::confirm))
        .routes(routes!(findings::withdraw))
        .routes(routes!(breaker::reset_breaker))
        .routes(routes!(breaker::trip_breaker))
        .routes(routes!(held_steps::release))
        .routes(routes!(held_steps::drop_steps))
        .routes(routes!(policies::adopt))
        .routes(routes!(cases::decide))
        .routes(routes!(cases::approve))
        .routes(routes!(cases::reject))
        .routes(routes!(bans::ban))
        .routes(routes!(bans::unban))
        .routes(routes!(scenarios::adopt))
        .routes(routes!(scenarios::allow))
        .routes(routes!(licenses::transfer))
        .routes(routes!(licenses::renew))
        .routes(routes!(licenses::suspend))
        .routes(routes!(licenses::resume))
        .routes(routes!(licenses::reissue))
        .routes(routes!(updates::pause))
        .routes(routes!(updates::resume))
        .routes(routes!(updates::abort))
        .routes(routes!(steering::retry))
        .routes(routes!(steering::push))
        .routes(routes!(evidence::sign))
}

fn provisioning() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(factory::create_lot))
        .routes(routes!(factory::certify_station))
        .routes(routes!(factory::revoke_station))
}

fn selling() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(codes::void))
}

/// Labels and references.
fn calling() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(naming::label))
        .routes(routes!(naming::refer_to_codes))
        .routes(routes!(naming::refer_to_license))
}

fn large() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(import::manifest))
}

/// Requests that are mostly small and sometimes large.
fn issuing() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(codes::issue))
}

/// As [`issuing`]: they may list thousands of devices.
fn choosing() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(updates::create)).routes(routes!(steering::change_group))
}

fn administering() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(cluster::transfer_leader))
        .routes(routes!(cluster::snapshot))
        .routes(routes!(cluster::keys))
        .routes(routes!(members::add))
        .routes(routes!(members::remove))
        .routes(routes!(members::restored))
}
