//! Gives each declared endpoint its handler, behind the checks that its declaration asks for.

use super::admin::{cluster, heartbeat_interval, members, retention, takeover, trust};
use super::auth::{access, audit, isolation, logins, managed_tokens};
use super::authorizer::{feed, keys, presence, usage};
use super::billing::{creation, details, devices, ledger, plans, quotas};
use super::detection::{flags, report, rules};
use super::devices::{device_history, factory, hardware_keys, import, naming, reads, removal, search, theft};
use super::enforcement::{bans, breaker, cases, commands, flag_groups, held_steps, policies};
use super::http::binding::{Binding, bind, with_body};
use super::http::limits::bound;
use super::http::refusal::Refused;
use super::http::{clock_times, connections, freshness, level_gate, own_writes, unread_body};
use super::licensing::{batches, codes, license_list, licenses, sales};
use super::log::{evidence, live, past_events};
use super::monitoring::{health, metrics, status};
use super::rollouts::{progress, updates};
use super::writes::{bulk_changes, write_request};
use super::{ApiState, openapi};
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
use nodes_api::endpoint::{Limits, Permission};
use nodes_api::{Refusal, RefusalCode, endpoints};

pub(super) fn router(state: ApiState) -> Router {
    let mut open = Router::new();
    let mut authenticated = Router::new();
    for binding in bindings() {
        match binding.route.permission {
            Permission::Open => open = open.route(binding.route.path, binding.handler),
            _ => authenticated = authenticated.merge(guarded(&state, binding)),
        }
    }
    authenticated
        .layer(from_fn(clock_times::add_to_answers))
        .layer(from_fn_with_state(state.clone(), freshness::mark_old_answers))
        .layer(from_fn_with_state(state.clone(), own_writes::wait_for_index))
        .layer(from_fn_with_state(state.clone(), access::identify))
        .merge(open)
        .fallback(|| async {
            let Refused(refusal) =
                Refused::new(RefusalCode::NotFound, "there is no such path", "see /v1/openapi.json");
            Refused(Refusal { unknown_route: true, ..refusal })
        })
        .method_not_allowed_fallback(|| async {
            let why = "this path does not support this HTTP method";
            Refused::new(RefusalCode::MethodNotAllowed, why, "see /v1/openapi.json")
        })
        .with_state(state)
        .layer(from_fn(unread_body::read_away_or_close))
        .layer(from_fn(connections::visit))
}

fn guarded(state: &ApiState, Binding { route, handler }: Binding) -> Router<ApiState> {
    let mut router = Router::new()
        .route(route.path, handler)
        .route_layer(from_fn_with_state(route, write_request::read))
        .route_layer(from_fn_with_state((state.clone(), route), access::allow))
        .layer(DefaultBodyLimit::max(route.limits.body_bytes()));
    if !isolation::is_for_recovery(route) {
        router = router.route_layer(from_fn_with_state(state.clone(), level_gate::hold));
    }
    if route.limits == Limits::Streams {
        router = router.layer(from_fn_with_state(state.clone(), access::end_when_revoked));
    }
    router = router.layer(from_fn_with_state((state.clone(), route.limits), bound));
    if route.limits == Limits::UsageReports {
        router = router.route_layer(from_fn_with_state(state.clone(), usage::watch_refusals));
    }
    router
}

fn bindings() -> [Binding; endpoints::ALL.len()] {
    [
        bind(endpoints::LIST_ACCESS, logins::access),
        with_body(endpoints::NAME_ACCOUNT, logins::name_account),
        bind(endpoints::LIST_AUDIT, audit::list),
        bind(endpoints::LIST_LOGINS, logins::list),
        with_body(endpoints::RESTORE_LOGIN, logins::restore),
        with_body(endpoints::REVOKE_LOGIN, logins::revoke),
        bind(endpoints::ME, logins::me),
        bind(endpoints::LIST_TOKENS, managed_tokens::list),
        with_body(endpoints::CREATE_TOKEN, managed_tokens::create),
        with_body(endpoints::REVOKE_TOKEN, managed_tokens::revoke),
        bind(endpoints::FOLLOW_AUTHORIZATIONS, feed::follow),
        bind(endpoints::AUTHORIZER_KEYS, keys::show),
        with_body(endpoints::ROTATE_AUTHORIZER_KEYS, keys::rotate),
        with_body(endpoints::REPORT_AUTHORIZER_STATUS, presence::report),
        with_body(endpoints::REPORT_USAGE, usage::report),
        with_body(endpoints::IMPORT_LICENSES, creation::import_licenses),
        bind(endpoints::LIST_LICENSE_DETAILS, details::list_license_details),
        with_body(endpoints::CREATE_LICENSE, creation::create_license),
        bind(endpoints::SHOW_LICENSE_DETAILS, details::show_license_details),
        with_body(endpoints::SET_ADD_ONS, plans::set_add_ons),
        with_body(endpoints::SET_CANCELLATION, ledger::set_cancellation),
        with_body(endpoints::WITHDRAW_CANCELLATION, ledger::withdraw_cancellation),
        with_body(endpoints::ISSUE_LICENSE_CODE, devices::issue_license_code),
        with_body(endpoints::SET_CUSTOMER, creation::set_customer),
        with_body(endpoints::DETACH_DEVICE, devices::detach_device),
        with_body(endpoints::ASSIGN_DEVICE, devices::assign_device),
        with_body(endpoints::PLACE_HOLD, ledger::place_hold),
        with_body(endpoints::LIFT_HOLD, ledger::lift_hold),
        with_body(endpoints::RECORD_PAYMENT, ledger::record_payment),
        with_body(endpoints::SELECT_PLAN, plans::select_plan),
        with_body(endpoints::REFUND_PAYMENT, ledger::refund_payment),
        with_body(endpoints::REDEEM_CODE, ledger::redeem_code),
        with_body(endpoints::UNDO_LEDGER_CHANGE, ledger::undo_ledger_change),
        with_body(endpoints::RECORD_PAYMENTS, ledger::record_payments),
        with_body(endpoints::CHANGE_QUOTA, quotas::change_quota),
        bind(endpoints::LIST_PLANS, plans::list_plans),
        with_body(endpoints::DEFINE_PLAN, plans::define_plan),
        bind(endpoints::CASES, cases::list),
        with_body(endpoints::DECIDE_CASES, cases::decide),
        bind(endpoints::SHOW_CASE, cases::show),
        with_body(endpoints::APPROVE_STEP, cases::approve),
        with_body(endpoints::REJECT_STEP, cases::reject),
        bind(endpoints::METRICS, metrics::metrics),
        bind(endpoints::CHARTS, reads::charts),
        with_body(endpoints::SET_HEARTBEAT_INTERVAL, heartbeat_interval::set),
        bind(endpoints::KEYS, cluster::keys),
        with_body(endpoints::TRANSFER_LEADER, cluster::transfer_leader),
        with_body(endpoints::ADD_MEMBER, members::add),
        with_body(endpoints::REMOVE_MEMBER, members::remove),
        bind(endpoints::OPENAPI, openapi::document),
        with_body(endpoints::DECLARE_RESTORE, takeover::restored),
        bind(endpoints::RETENTION_STATUS, retention::status),
        with_body(endpoints::CHANGE_RETENTION, retention::change),
        bind(endpoints::SEGMENT_KEY_USE, retention::segment_key),
        bind(endpoints::SNAPSHOT, cluster::snapshot),
        bind(endpoints::STATUS, status::status),
        with_body(endpoints::TAKE_OVER, takeover::take_over),
        bind(endpoints::TRUST_STATUS, trust::status),
        with_body(endpoints::PUBLISH_TRUST_BUNDLE, trust::publish),
        bind(endpoints::OUTDATED_TERMINALS, trust::outdated),
        with_body(endpoints::CHANGE_BINDINGS, hardware_keys::change_bindings),
        bind(endpoints::DEVICES, reads::devices),
        bind(endpoints::DEVICE, reads::device),
        with_body(endpoints::BIND_DEVICE, hardware_keys::bind),
        with_body(endpoints::CONFIRM_OWNER, devices::confirm_owner),
        with_body(endpoints::MARK_FOUND, theft::mark_found),
        with_body(endpoints::MARK_STOLEN, theft::mark_stolen),
        bind(endpoints::DEVICE_HISTORY, reads::story),
        bind(endpoints::WHOLE_DEVICE_HISTORY, device_history::whole_story),
        with_body(endpoints::UNBIND_DEVICE, hardware_keys::unbind),
        with_body(endpoints::ERASE_CUSTOMER, removal::erase),
        bind(endpoints::DEVICE_GROUPS, progress::groups),
        with_body(endpoints::CHANGE_DEVICE_GROUP, progress::change_group),
        with_body(endpoints::LABEL_DEVICES, naming::label),
        with_body(endpoints::RETIRE_DEVICES, removal::retire),
        bind(endpoints::SEARCH, search::search),
        bind(endpoints::EVENTS, live::events),
        bind(endpoints::PAST_EVENTS, past_events::past_events),
        bind(endpoints::CHECKPOINTS, evidence::checkpoints),
        with_body(endpoints::SIGN_CHECKPOINT, evidence::sign),
        bind(endpoints::PROVE, evidence::prove),
        bind(endpoints::CODES, batches::list),
        with_body(endpoints::ISSUE_CODES, codes::issue),
        with_body(endpoints::FIND_CODE, codes::find),
        with_body(endpoints::RESTORE_CODE, codes::restore),
        with_body(endpoints::VOID_CODE, codes::void),
        with_body(endpoints::VOID_CODES, codes::void_codes),
        bind(endpoints::LOTS, reads::lots),
        with_body(endpoints::CREATE_LOT, factory::create_lot),
        with_body(endpoints::IMPORT_MANIFEST, import::manifest),
        with_body(endpoints::CERTIFY_STATION, factory::certify_station),
        with_body(endpoints::REVOKE_STATION, factory::revoke_station),
        bind(endpoints::LIST_FLAG_GROUPS, flag_groups::list),
        with_body(endpoints::DECIDE_FLAG_GROUP, flag_groups::decide),
        bind(endpoints::FLAGS, reads::flags),
        bind(endpoints::SHOW_FLAG, flags::show),
        with_body(endpoints::CLEAR_FLAG, flags::clear_flag),
        with_body(endpoints::CONFIRM_FLAG, flags::confirm),
        with_body(endpoints::WITHDRAW_CONFIRMATION, flags::withdraw),
        bind(endpoints::MONTH_REPORT, report::month),
        bind(endpoints::HEALTH_API, health::api),
        bind(endpoints::HEALTH_LIVE, health::live),
        bind(endpoints::HEALTH_READY, health::ready),
        bind(endpoints::LIST_LARGE_CHANGES, bulk_changes::list),
        bind(endpoints::SHOW_LARGE_CHANGE, bulk_changes::show),
        with_body(endpoints::CONFIRM_LARGE_CHANGE, bulk_changes::confirm),
        with_body(endpoints::REJECT_LARGE_CHANGE, bulk_changes::reject),
        with_body(endpoints::UNDO_LARGE_CHANGE, bulk_changes::undo),
        bind(endpoints::SHOW_CODE_BATCH, batches::show),
        with_body(endpoints::REFER_TO_CODES, naming::refer_to_codes),
        with_body(endpoints::REPLACE_CODE, sales::replace),
        with_body(endpoints::CHANGE_LICENSES, license_list::change_licenses),
        bind(endpoints::LICENSES, reads::licenses),
        bind(endpoints::SHOW_LICENSE, licenses::show),
        with_body(endpoints::CONVERT_LICENSE_TO_CODE, licenses::convert_to_code),
        with_body(endpoints::REFER_TO_LICENSE, naming::refer_to_license),
        with_body(endpoints::REISSUE_LICENSE, licenses::reissue),
        with_body(endpoints::SET_REFERENCES, naming::set_references),
        bind(endpoints::LIST_RESELLERS, batches::resellers),
        bind(endpoints::SALES, sales::list),
        with_body(endpoints::VOID_SALE, sales::void),
        with_body(endpoints::RESET_BREAKER, breaker::reset_breaker),
        with_body(endpoints::TRIP_BREAKER, breaker::trip_breaker),
        with_body(endpoints::ORDER_DEVICE, commands::order),
        bind(endpoints::OPERATIONS, reads::operations),
        with_body(endpoints::ORDER_MANY, commands::order_many),
        bind(endpoints::HELD_STEPS, held_steps::list),
        with_body(endpoints::DROP_HELD, held_steps::drop_steps),
        with_body(endpoints::RELEASE_HELD, held_steps::release),
        bind(endpoints::POLICIES, policies::list),
        with_body(endpoints::ADOPT_POLICIES, policies::adopt),
        with_body(endpoints::CHECK_POLICIES, policies::check),
        with_body(endpoints::ALLOW_SUBJECT, rules::allow),
        bind(endpoints::RULES, rules::in_force),
        with_body(endpoints::ADOPT_RULES, rules::adopt),
        with_body(endpoints::BACK_TEST, rules::back_test),
        with_body(endpoints::CHECK_RULES, rules::check),
        bind(endpoints::BANS, bans::list),
        bind(endpoints::SOURCES, reads::sources),
        with_body(endpoints::BAN, bans::ban),
        with_body(endpoints::UNBAN, bans::unban),
        bind(endpoints::UPDATES, updates::list),
        with_body(endpoints::CREATE_UPDATE, updates::create),
        bind(endpoints::SHOW_UPDATE, updates::show),
        with_body(endpoints::ABORT_UPDATE, updates::abort),
        bind(endpoints::UPDATE_DEVICES, progress::devices),
        with_body(endpoints::PAUSE_UPDATE, updates::pause),
        with_body(endpoints::PUSH_UPDATE, progress::push),
        with_body(endpoints::RESUME_UPDATE, updates::resume),
        with_body(endpoints::INCLUDE_LOTS, progress::include),
        with_body(endpoints::MARK_REINSTALLED, progress::mark_reinstalled),
        with_body(endpoints::RETRY_UPDATE, progress::retry),
    ]
}
