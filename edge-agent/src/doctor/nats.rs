//! Checks that the terminal reaches NATS, that its user may publish and subscribe, and that a node answers. It sends
//! one hello, which adds nothing to the cluster's log.

use super::finding::FindingCode::{
    ClockDiffers, NatsAnswered, NatsForbidden, NatsNoNode, NatsPasswordUnreadable, NatsRefused, NatsSilent,
    NatsTls, NatsUnreachable,
};
use super::finding::{FindingCode, Level, Report};
use crate::machine::BootCheck;
use crate::platform::certificate_clock::CertificateClock;
use crate::platform::clock::Clock;
use crate::platform::entropy::Entropy;
use crate::shell::bus::BusError;
use crate::shell::callout_login::CalloutLogin;
use crate::shell::config::Config;
use crate::shell::connector::{Connector, LastLogin, no_node_decided};
use async_nats::{Client, ConnectError, ConnectErrorKind, Event, ServerAddr, StatusCode};
use events::envelope::Ticket;
use events::envelope::ticket::encode_hello;
use events::ids::DeviceId;
use futures::StreamExt;
use rand_core::Rng;
use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The timeout for connecting to one address, and separately for the reply.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for trying all addresses of a host name.
const NAME_TIMEOUT: Duration = Duration::from_secs(30);
const CLOCK_SLACK_MILLIS: u64 = 300_000;

type Outcome = (FindingCode, String);

/// Checks each server. The agent works while one of them answers, so the others only cause a warning.
pub async fn examine(
    config: &Config,
    check: Option<&BootCheck>,
    clock: &CertificateClock,
    report: &mut Report,
) {
    let (device, login) =
        (check.and_then(BootCheck::device), check.map(CalloutLogin::of).unwrap_or_default());
    // A file that cannot be read is not a network problem.
    let connector = match Connector::new(&config.nats, clock, &login) {
        Ok(connector) => connector,
        Err(error @ BusError::Authorities { .. }) => return report.add(NatsTls, error),
        Err(error) => return report.add(NatsPasswordUnreadable, error),
    };
    let mut outcomes = Vec::new();
    for server in config.nats.url.as_slice() {
        let (code, about) = match connect(&connector, server).await {
            Ok((client, errors)) => match device {
                Some(device) => hello(config, device, &client, errors, report).await,
                None => (
                    NatsAnswered,
                    "connected; this terminal has no device id, so no hello was sent".to_owned(),
                ),
            },
            Err(outcome) => outcome,
        };
        outcomes.push((code, format!("{}: {about}", server.as_url_str())));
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

/// Returns a connection, and the errors that the server reports on it.
async fn connect(
    connector: &Arc<Connector>,
    server: &ServerAddr,
) -> Result<(Client, mpsc::Receiver<String>), Outcome> {
    let (sender, errors) = mpsc::channel(4);
    let note = move |event| {
        if let Event::ServerError(error) = event {
            let _full = sender.try_send(error.to_string());
        }
        std::future::ready(())
    };
    let sent = LastLogin::default();
    let options = connector.options(&sent).connection_timeout(TIMEOUT).max_reconnects(1);
    match timeout(NAME_TIMEOUT, options.event_callback(note).connect(server)).await {
        Ok(Ok(client)) => Ok((client, errors)),
        Ok(Err(error)) => {
            let code = match error.kind() {
                ConnectErrorKind::AuthorizationViolation if no_node_decided(sent.take()) => {
                    return Err((
                        NatsNoNode,
                        "the server cannot reach a node to authenticate this terminal".to_owned(),
                    ));
                }
                ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => NatsRefused,
                ConnectErrorKind::Tls => NatsTls,
                _ if is_about_tls(&error) => NatsTls,
                _ => NatsUnreachable,
            };
            Err((code, error.to_string()))
        }
        Err(_elapsed) => Err((NatsUnreachable, format!("no connection within {} s", NAME_TIMEOUT.as_secs()))),
    }
}

/// Whether the server was reached but its certificate was rejected. The client reports that as a connection error.
fn is_about_tls(error: &ConnectError) -> bool {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    let mut inner = causes.filter_map(|cause| cause.downcast_ref::<std::io::Error>()?.get_ref());
    inner.any(|cause| cause.is::<rustls::Error>())
}

async fn hello(
    config: &Config,
    device: DeviceId,
    client: &Client,
    mut errors: mpsc::Receiver<String>,
    report: &mut Report,
) -> Outcome {
    let inbox = format!("_INBOX_{device}.{:016x}", Entropy.next_u64());
    let subject = format!("muster.v1.{}.up.{}.{device}.hello", config.region, config.source_name());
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
