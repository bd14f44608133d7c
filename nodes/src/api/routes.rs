//! The route table: each route's required permission, its limits, and its entry in the OpenAPI document.

use super::admin::{cluster, heartbeat_interval, members, retention, takeover, trust};
use super::auth::access::Requirement;
use super::auth::{access, audit, logins, managed_tokens};
use super::authorizer::{feed, keys, presence, usage};
use super::billing::{creation, details, devices, ledger, plans};
use super::detection::{flags, report, scenarios};
use super::devices::{device_history, factory, hardware_keys, import, naming, reads, removal, search, theft};
use super::enforcement::{bans, breaker, cases, commands, flag_groups, held_steps, policies};
use super::http::limits::{Bounds, bound};
use super::http::refusal::Refused;
use super::http::{clock_times, connections, freshness, own_writes, unread_body};
use super::licensing::{batches, codes, licenses, sales, subscriptions};
use super::log::{evidence, live, past_events};
use super::monitoring::{health, metrics, status};
use super::rollouts::{progress, updates};
use super::writes::{bulk_changes, write_request};
use super::{ApiState, openapi};
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
use nodes_api::RefusalCode;
use nodes_api::roles::Right;
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// The default body size limit, in bytes.
pub(super) const BODY_BYTES_MAX: usize = 64 * 1024;
/// The body size limit for importing a manifest or issuing codes, in bytes.
pub(super) const LARGE_BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Builds the router for all routes.
pub(super) fn router(state: ApiState) -> Router {
    let (routed, _) = table(&state).split_for_parts();
    routed
        .fallback(|| async {
            // Released clients match this message.
            Refused::new(RefusalCode::NotFound, "there is no such path", "see /v1/openapi.json")
                .because(nodes_api::UNKNOWN_ROUTE)
        })
        .method_not_allowed_fallback(|| async {
            let why = "this path does not support this HTTP method";
            Refused::new(RefusalCode::MethodNotAllowed, why, "see /v1/openapi.json")
        })
        .with_state(state)
        .layer(from_fn(unread_body::read_away_or_close))
        .layer(from_fn(connections::visit))
}

/// Builds the OpenAPI document for the same routes.
pub(super) fn document() -> utoipa::openapi::OpenApi {
    let open = OpenApiRouter::with_openapi(openapi::ApiMetadata::openapi()).merge(open_to_all());
    let all = groups().fold(open, |open, (_, _, routes)| open.merge(routes));
    let mut document = all.into_openapi();
    openapi::finish(&mut document);
    document
}

/// The routes of these handlers.
macro_rules! group {
    ($($module:ident::$handler:ident),+ $(,)?) => {
        OpenApiRouter::new()$(.routes(routes!($module::$handler)))+
    };
}

fn open_to_all() -> OpenApiRouter<ApiState> {
    group![health::live, health::api, health::ready]
}

/// All routes that require a permission.
fn groups() -> impl Iterator<Item = (Requirement, Bounds, OpenApiRouter<ApiState>)> {
    let plain =
        plain_groups().into_iter().map(|(right, bounds, routes)| (Requirement::Only(right), bounds, routes));
    plain.chain(
        sales_groups()
            .into_iter()
            .map(|(right, bounds, routes)| (Requirement::OrSales(right), bounds, routes)),
    )
}

/// The routes that `Right::Sales` also permits.
fn sales_groups() -> Vec<(Right, Bounds, OpenApiRouter<ApiState>)> {
    vec![
        (Right::Read, Bounds::Small, group![reads::licenses, licenses::show, codes::find, batches::show]),
        (
            Right::Read,
            Bounds::Small,
            group![details::show_license_details, details::list_license_details, plans::list_plans],
        ),
        (Right::Name, Bounds::Small, group![creation::set_customer]),
        (Right::Support, Bounds::Small, group![sales::list]),
        (Right::Look, Bounds::Small, group![batches::list, batches::resellers, openapi::document]),
        (Right::Name, Bounds::Small, group![naming::refer_to_codes, naming::refer_to_license]),
        (Right::Name, Bounds::BySize, group![naming::set_references]),
    ]
}

fn plain_groups() -> Vec<(Right, Bounds, OpenApiRouter<ApiState>)> {
    vec![
        (
            Right::Read,
            Bounds::Small,
            group![
                reads::devices,
                reads::flags,
                flags::show,
                report::month,
                scenarios::in_force,
                scenarios::check,
                reads::operations,
                held_steps::list,
                flag_groups::list,
                reads::sources,
                policies::list,
                policies::check,
                updates::list,
                updates::show,
                progress::devices,
                progress::groups,
                evidence::checkpoints
            ],
        ),
        // What support needs during a customer call.
        (
            Right::Support,
            Bounds::Small,
            group![search::search, reads::device, reads::story, cases::list, cases::show, bans::list],
        ),
        (Right::Look, Bounds::Small, group![status::status, metrics::metrics, reads::lots, reads::charts]),
        (Right::Read, Bounds::Small, group![bulk_changes::list, bulk_changes::show]),
        // Each also requires the permission of the original change.
        (
            Right::Identify,
            Bounds::Small,
            group![bulk_changes::confirm, bulk_changes::reject, bulk_changes::undo],
        ),
        (Right::Read, Bounds::Watching, group![live::events]),
        (Right::Authorize, Bounds::Watching, group![feed::follow]),
        (Right::Authorize, Bounds::Small, group![keys::show, presence::report]),
        (Right::Authorize, Bounds::UsageReports, group![usage::report]),
        (Right::Identify, Bounds::Small, group![logins::me, logins::name_account]),
        (
            Right::Read,
            Bounds::Small,
            group![
                audit::list,
                logins::list,
                logins::access,
                managed_tokens::list,
                trust::status,
                trust::outdated,
                retention::status
            ],
        ),
        // A command that reduces a device's service also requires `Right::Operate`.
        (
            Right::Assist,
            Bounds::Small,
            group![
                commands::order,
                cases::decide,
                bans::unban,
                theft::mark_stolen,
                devices::confirm_owner,
                hardware_keys::bind,
                hardware_keys::unbind
            ],
        ),
        (
            Right::License,
            Bounds::Small,
            group![
                licenses::transfer,
                licenses::renew,
                licenses::suspend,
                licenses::resume,
                licenses::reissue,
                licenses::cancel,
                subscriptions::change_plan,
                subscriptions::pause,
                subscriptions::top_up,
                subscriptions::convert_to_code,
                subscriptions::undo,
                sales::replace,
                sales::void
            ],
        ),
        (
            Right::Detect,
            Bounds::Small,
            group![
                flags::clear_flag,
                flags::confirm,
                flags::withdraw,
                flag_groups::decide,
                scenarios::adopt,
                scenarios::allow
            ],
        ),
        (
            Right::Operate,
            Bounds::Small,
            group![
                commands::order_many,
                hardware_keys::change_bindings,
                removal::retire,
                theft::mark_found,
                breaker::reset_breaker,
                breaker::trip_breaker,
                held_steps::release,
                held_steps::drop_steps,
                policies::adopt,
                cases::approve,
                cases::reject,
                bans::ban,
                updates::pause,
                updates::resume,
                updates::abort,
                progress::retry,
                progress::push,
                evidence::sign
            ],
        ),
        (
            Right::Provision,
            Bounds::Small,
            group![factory::create_lot, factory::certify_station, factory::revoke_station],
        ),
        (Right::Void, Bounds::Small, group![codes::void, codes::restore]),
        (Right::Name, Bounds::Small, group![naming::label]),
        (Right::Void, Bounds::BySize, group![codes::void_codes]),
        (Right::License, Bounds::BySize, group![licenses::change_licenses]),
        (Right::License, Bounds::BySize, group![creation::import_licenses, ledger::record_payments]),
        (
            Right::License,
            Bounds::Small,
            group![
                creation::create_license,
                ledger::record_payment,
                ledger::redeem_code,
                ledger::refund_payment,
                ledger::place_hold,
                ledger::lift_hold,
                ledger::set_cancellation,
                ledger::withdraw_cancellation,
                ledger::undo_ledger_change,
                devices::assign_device,
                devices::detach_device,
                devices::issue_license_code,
                plans::define_plan,
                plans::select_plan,
                plans::set_add_ons
            ],
        ),
        (Right::Provision, Bounds::Large, group![import::manifest]),
        (Right::Sell, Bounds::BySize, group![codes::issue]),
        // These requests can list thousands of devices.
        (Right::Operate, Bounds::BySize, group![updates::create, progress::change_group]),
        (Right::Read, Bounds::Proofs, group![evidence::prove]),
        (
            Right::Read,
            Bounds::Stories,
            group![device_history::whole_story, past_events::past_events, scenarios::back_test],
        ),
        (
            Right::Administer,
            Bounds::Small,
            group![
                cluster::transfer_leader,
                cluster::snapshot,
                cluster::keys,
                heartbeat_interval::set,
                trust::publish,
                retention::change,
                retention::segment_key,
                removal::erase,
                keys::rotate,
                logins::revoke,
                logins::restore,
                managed_tokens::create,
                managed_tokens::revoke,
                members::add,
                members::remove,
                takeover::restored,
                takeover::take_over
            ],
        ),
    ]
}

fn table(state: &ApiState) -> OpenApiRouter<ApiState> {
    let guarded = |(requirement, bounds, routes): (Requirement, Bounds, OpenApiRouter<ApiState>)| {
        let routes = routes.route_layer(from_fn_with_state(requirement.right(), write_request::read));
        let allowed = routes.route_layer(from_fn_with_state((state.clone(), requirement), access::allow));
        let allowed = match bounds {
            Bounds::Small => allowed.layer(DefaultBodyLimit::max(BODY_BYTES_MAX)),
            Bounds::Large | Bounds::BySize | Bounds::UsageReports => {
                allowed.layer(DefaultBodyLimit::max(LARGE_BODY_BYTES_MAX))
            }
            Bounds::Proofs | Bounds::Stories => allowed,
            Bounds::Watching => allowed.layer(from_fn_with_state(state.clone(), access::end_when_revoked)),
        };
        let bounded = allowed.layer(from_fn_with_state((state.clone(), bounds), bound));
        match bounds {
            Bounds::UsageReports => {
                bounded.route_layer(from_fn_with_state(state.clone(), usage::watch_refusals))
            }
            _ => bounded,
        }
    };
    groups()
        .map(guarded)
        .fold(OpenApiRouter::new(), OpenApiRouter::merge)
        .layer(from_fn(clock_times::add_to_answers))
        .layer(from_fn_with_state(state.clone(), freshness::mark_old_answers))
        .layer(from_fn_with_state(state.clone(), own_writes::wait_for_index))
        .layer(from_fn_with_state(state.clone(), access::identify))
        .merge(open_to_all())
}
