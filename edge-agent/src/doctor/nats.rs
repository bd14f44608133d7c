//! Checks that the terminal reaches NATS, that its user may publish and subscribe, and that a node answers. It sends
//! one hello, which adds nothing to the cluster's log.

use super::finding::FindingCode::{
    ClockDiffers, NatsAnswered, NatsForbidden, NatsIntercepted, NatsLimit, NatsNoNode,
    NatsPasswordUnreadable, NatsProxy, NatsRefused, NatsSilent, NatsTls, NatsUnreachable,
};
use super::finding::{FindingCode, Level, Report};
use crate::machine::BootCheck;
use crate::net::DialError;
use crate::platform::clock::Clock;
use crate::platform::entropy::Entropy;
use crate::platform::trusted_clock::TrustedClock;
use crate::shell::bus::BusError;
use crate::shell::callout_login::CalloutLogin;
use crate::shell::config::{Config, NatsConfig};
use crate::shell::nats::{ConnectError, Connection, Connector, PathHints};
use async_nats::StatusCode;
use events::ids::DeviceId;
use futures::StreamExt;
use protocol::envelope::Ticket;
use protocol::envelope::ticket::encode_hello;
use rand_core::Rng;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for the reply.
const TIMEOUT: Duration = Duration::from_secs(10);
const CLOCK_SLACK_MILLIS: u64 = 300_000;

type Outcome = (FindingCode, String);

/// Checks each server. The agent works while one of them answers, so the others only cause a warning.
pub async fn examine(
    config: &Config,
    endpoints: &[&NatsConfig],
    check: Option<&BootCheck>,
    clock: &TrustedClock,
    report: &mut Report,
) {
    let (device, login) =
        (check.and_then(BootCheck::device), check.map(CalloutLogin::of).unwrap_or_default());
    let mut outcomes = Vec::new();
    for nats in endpoints {
        // A file that cannot be read is not a network problem.
        let connector = match Connector::new(&config.with_nats(nats), clock, &login) {
            Ok(connector) => connector,
            Err(error @ BusError::Authorities { .. }) => return report.add(NatsTls, error),
            Err(error) => return report.add(NatsPasswordUnreadable, error),
        };
        for server in nats.url.as_slice() {
            let (code, about) = match connector.connect_with_any_clock(server, PathHints::default()).await {
                Ok(mut connection) => match device {
                    Some(device) => hello(config, device, &mut connection, report).await,
                    None => (
                        NatsAnswered,
                        "connected; this terminal has no device id, so no hello was sent".to_owned(),
                    ),
                },
                Err(error) => (code_of(&error), error.to_string()),
            };
            outcomes.push((code, format!("{}: {about}", server.as_url_str())));
        }
    }
    let answered = outcomes.iter().any(|(code, _)| *code == NatsAnswered);
    // Without a boot check there is no key to log in with. An earlier result explains why.
    let has_login = config.nats.user.is_some() || check.is_some();
    for (code, about) in outcomes.into_iter().filter(|(code, _)| has_login || *code != NatsRefused) {
        match code.level() {
            Level::Problem if answered => report.add_as(code, Level::Warning, about),
            level => report.add_as(code, level, about),
        }
    }
}

fn code_of(error: &ConnectError) -> FindingCode {
    match error {
        ConnectError::Dial(DialError::Proxy(_)) => NatsProxy,
        ConnectError::Intercepted(_) => NatsIntercepted,
        ConnectError::Tls(_) | ConnectError::CertificateDates(_) | ConnectError::NoTime => NatsTls,
        ConnectError::Limit(_) => NatsLimit,
        ConnectError::NoNode => NatsNoNode,
        ConnectError::Refused => NatsRefused,
        ConnectError::Dial(_)
        | ConnectError::Io(_)
        | ConnectError::Loopback(_)
        | ConnectError::Silent
        | ConnectError::Server(_) => NatsUnreachable,
    }
}

async fn hello(
    config: &Config,
    device: DeviceId,
    Connection { client, errors, .. }: &mut Connection,
    report: &mut Report,
) -> Outcome {
    let inbox = format!("_INBOX_{device}.{:016x}", Entropy.next_u64());
    let subject = format!("{}{device}.hello", config.subject_prefix());
    let failed = |error: String| (NatsUnreachable, error);
    let mut answers = match client.subscribe(format!("{inbox}.*")).await {
        Ok(answers) => answers,
        Err(error) => return failed(error.to_string()),
    };
    let sent = client.publish_with_reply(subject, format!("{inbox}.1"), encode_hello(device).into()).await;
    if let Err(error) = sent {
        return failed(error.to_string());
    }
    let answer = async {
        tokio::select! {
            answer = answers.next() => Ok(answer),
            Some(complaint) = errors.recv() => Err(complaint),
        }
    };
    match timeout(TIMEOUT, answer).await {
        Ok(Ok(Some(message))) if message.status == Some(StatusCode::NO_RESPONDERS) => {
            (NatsNoNode, format!("no node is subscribed for region `{}`", config.region))
        }
        Ok(Ok(Some(message))) => match Ticket::parse_answer(&message.payload) {
            Ok(ticket) => {
                compare_clocks(&ticket, report);
                (
                    NatsAnswered,
                    format!(
                        "received a ticket of generation {}, log index {}",
                        ticket.generation, ticket.applied
                    ),
                )
            }
            Err(_) => (NatsSilent, "the response is not a ticket".to_owned()),
        },
        Ok(Ok(None)) => failed("the connection was closed".to_owned()),
        Ok(Err(complaint)) => (NatsForbidden, complaint),
        Err(_elapsed) => (NatsSilent, format!("no ticket within {} s", TIMEOUT.as_secs())),
    }
}

/// The ticket is unsigned, so its time is only a hint (protocol.md rule 14).
fn compare_clocks(ticket: &Ticket, report: &mut Report) {
    let wall = Clock::start().now().wall;
    let apart = wall.millis_since(ticket.stamp).max(ticket.stamp.millis_since(wall));
    if apart > CLOCK_SLACK_MILLIS {
        report.add(ClockDiffers, format!("clock {wall}, ticket {}", ticket.stamp));
    }
}
