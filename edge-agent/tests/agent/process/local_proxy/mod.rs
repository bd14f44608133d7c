//! `muster-agent proxy`, between a scripted player and a scripted service.

mod browsers;
mod forwarding;
mod rig;
mod screen;
mod sessions;
mod transport_streams;

use super::access_token::authorizer::response;

fn ok(body: &str) -> String {
    response(200, "", body)
}

fn refused(status: u16, reason: &str) -> String {
    response(status, &format!("Muster-Reason: {reason}\r\n"), "")
}
