//! When relayed streams end.

use crate::support::{Terminal, World, network};
use authorizer::Config;
use authorizer::decision::{Authorizer, KeySet, Refusal, Stream, StreamKind, StreamRequest};
use nodes_api::{DeviceAuthorization, DeviceLimit};
use projector::AuthorizerKeyNumbers;
use projector::view::ServiceReason;
use std::sync::Arc;

struct Viewer {
    world: World,
    terminal: Terminal,
    relay: Arc<Authorizer>,
    token: String,
}

impl Viewer {
    fn new(config: Config) -> Self {
        let world = World::new();
        let terminal = world.terminal(1);
        let relay = world.authorizer(config, &[&terminal]);
        let token = world.open(&relay, &terminal).unwrap();
        Viewer { world, terminal, relay, token }
    }

    /// Sessions are opened and renewed from home 0.
    fn stream(&self, home: u8) -> Arc<Stream> {
        self.relay
            .open_stream(StreamKind::Response.into(), Some(&self.token), &[], network(home), self.world.now())
            .unwrap()
            .1
    }

    fn wait(&self, seconds: i64) {
        self.world.wait(1_000 * seconds);
        self.relay.review_streams(self.world.now());
    }

    fn renew_at(&mut self, authorizer: &Authorizer) {
        self.token = self.world.renew(authorizer, &self.terminal, &self.token).unwrap();
    }

    fn query(&self) -> Vec<u8> {
        self.relay.renewal_queries(self.world.now()).remove(0)
    }

    fn reported_networks(&self) -> Option<u32> {
        let violations = self.relay.take_report("a", self.world.now()).violations;
        violations.iter().find(|it| it.limit == DeviceLimit::Networks).map(|it| it.amount)
    }
}

#[test]
fn a_stream_ends_when_a_new_request_would_be_refused() {
    let end_after = |change: fn(&Viewer)| {
        let viewer = Viewer::new(Config { max_state_age: 60, ..Config::default() });
        let Viewer { world, terminal, relay, token } = &viewer;
        world.change(relay, DeviceAuthorization { plan: Some(1), ..terminal.row() });
        let (_, stream) = relay
            .open_stream(
                StreamKind::Response.into(),
                Some(token),
                &["live".into(), "sports".into()],
                network(0),
                world.now(),
            )
            .unwrap();
        change(&viewer);
        viewer.wait(0);
        stream.end_reason()
    };
    assert_eq!(end_after(|it| it.wait(60)), None);
    assert_eq!(end_after(|it| it.wait(61)), Some(Refusal::StateTooOld));
    assert_eq!(
        end_after(|it| it.world.change(&it.relay, it.terminal.row())),
        Some(Refusal::EntitlementMissing)
    );
    let pause = |it: &Viewer| {
        it.world.change(
            &it.relay,
            DeviceAuthorization { refusal: Some(ServiceReason::Paused), ..it.terminal.row() },
        );
    };
    assert_eq!(end_after(pause), Some(Refusal::Device(ServiceReason::Paused)));
    let revoke_key = |it: &Viewer| {
        let numbers = AuthorizerKeyNumbers { current: 2, ..AuthorizerKeyNumbers::default() };
        it.relay.set_keys(KeySet::new(&it.world.keys(&numbers)).unwrap());
    };
    assert_eq!(end_after(revoke_key), Some(Refusal::InvalidToken));
}

#[test]
fn a_stream_lasts_while_its_own_session_is_renewed_from_any_network() {
    let mut viewer = Viewer::new(Config::default());
    let (stream, relay) = (viewer.stream(1), viewer.relay.clone());
    for _ in 0..5 {
        viewer.wait(200);
        viewer.renew_at(&relay);
    }
    viewer.wait(419);
    assert_eq!(stream.end_reason(), None);
    viewer.world.open(&relay, &viewer.terminal).unwrap();
    viewer.wait(1);
    assert_eq!(stream.end_reason(), Some(Refusal::TokenExpired));
}

#[test]
fn the_owners_renewal_does_not_extend_the_stream_of_a_clone_with_the_same_session() {
    for (min_lease_to_continue, expected) in
        [(0, Refusal::TokenExpired), (2, Refusal::LicenseTokenSuperseded)]
    {
        let mut viewer = Viewer::new(Config::default());
        let (streams, relay) = ([viewer.stream(0), viewer.stream(1)], viewer.relay.clone());
        viewer.terminal = viewer.world.with_lease(&viewer.terminal, 2);
        let row =
            DeviceAuthorization { min_lease_to_open: 2, min_lease_to_continue, ..viewer.terminal.row() };
        viewer.world.change(&relay, row);
        for seconds in [0, 5, 200, 200, 200] {
            viewer.wait(seconds);
            viewer.renew_at(&relay);
        }
        assert_eq!(streams.map(|stream| stream.end_reason()), [None, Some(expected)]);
    }
}

#[test]
fn a_peers_answer_extends_a_stream_once_and_cannot_be_forged() {
    let mut viewer = Viewer::new(Config::default());
    let (stream, peer) = (viewer.stream(0), viewer.world.authorizer(Config::default(), &[&viewer.terminal]));
    let other_service =
        viewer.world.authorizer(Config { audience: "other".to_owned(), ..Config::default() }, &[]);
    viewer.wait(200);
    viewer.terminal = viewer.world.with_lease(&viewer.terminal, 2);
    viewer.renew_at(&peer);
    let (query, now) = (viewer.query(), viewer.world.now());
    let answer = peer.answer_renewal_query(&query, now).unwrap();
    assert!(!String::from_utf8_lossy(&answer).contains(&viewer.token));

    assert_eq!(other_service.answer_renewal_query(&query, now), Err(Refusal::UnknownPeer));
    assert_eq!(viewer.relay.apply_renewals(&query, now), Err(Refusal::UnknownPeer));
    for at in 0..answer.len() {
        let mut forged = answer.clone();
        forged[at] ^= 1;
        assert_eq!(viewer.relay.apply_renewals(&forged, now), Err(Refusal::UnknownPeer));
        assert_eq!(viewer.relay.apply_renewals(&answer[..at], now), Err(Refusal::UnknownPeer));
    }

    viewer.relay.apply_renewals(&answer, now).unwrap();
    stream.record_traffic();
    viewer.wait(419);
    assert_eq!(stream.end_reason(), None);
    assert_eq!(viewer.relay.take_report("a", viewer.world.now()).sessions[0].lease, 2);
    viewer.relay.apply_renewals(&answer, viewer.world.now()).unwrap();
    viewer.wait(1);
    assert_eq!(stream.end_reason(), Some(Refusal::TokenExpired));
}

#[test]
fn changing_channels_replaces_the_sessions_oldest_stream_and_is_not_reported() {
    let mut viewer = Viewer::new(Config::default());
    let mut streams = Vec::from_iter((0..5).map(|_| viewer.stream(0)));
    viewer.token = viewer.world.open(&viewer.relay, &viewer.terminal).unwrap();
    streams.extend((0..30).map(|_| viewer.stream(0)));
    let open = |streams: &[Arc<Stream>]| {
        Vec::from_iter((0..streams.len()).filter(|at| streams[*at].end_reason().is_none()))
    };
    assert_eq!(open(&streams), [2, 3, 4, 34]);
    streams.remove(2);
    streams.push(viewer.stream(0));
    assert_eq!(open(&streams), [2, 3, 33, 34], "a finished stream frees its slot");
    assert_eq!(viewer.relay.take_report("a", viewer.world.now()).violations, []);
}

#[test]
fn changing_channels_does_not_close_the_apps_websocket() {
    let viewer = Viewer::new(Config::default());
    let (token, now) = (Some(viewer.token.as_str()), viewer.world.now());
    let (_, socket) =
        viewer.relay.open_stream(StreamKind::WebSocket.into(), token, &[], network(0), now).unwrap();
    let channels = [0; 9].map(|home| viewer.stream(home));
    assert_eq!(
        [&socket, &channels[5]].map(|stream| stream.end_reason()),
        [None, Some(Refusal::TooManyStreams)]
    );
}

#[test]
fn a_session_cannot_take_the_only_stream_of_another() {
    let mut config = Config::default();
    config.limits.streams.per_device = 1;
    let viewer = Viewer::new(config);
    let (stream, other) = (viewer.stream(0), viewer.world.open(&viewer.relay, &viewer.terminal).unwrap());
    let refusal = viewer
        .relay
        .open_stream(StreamKind::Response.into(), Some(&other), &[], network(1), viewer.world.now())
        .err();
    assert_eq!((refusal, stream.end_reason()), (Some(Refusal::TooManyStreams), None));
}

#[test]
fn homes_that_join_one_after_another_are_limited_and_reported() {
    let (viewer, mut streams) = (Viewer::new(Config::default()), Vec::new());
    for home in 0..60 {
        streams.push(viewer.stream(home));
        streams.iter().for_each(|stream| stream.record_traffic());
        viewer.wait(2);
    }
    assert_eq!(streams.iter().filter(|stream| stream.end_reason().is_none()).count(), 4);
    assert_eq!(viewer.reported_networks(), Some(12));
}

#[test]
fn only_streams_with_traffic_count_as_networks_in_use() {
    let mut config = Config::default();
    config.limits.streams.per_device = 8;
    let viewer = Viewer::new(config);
    let streams = Vec::from_iter((0..6).map(|home| viewer.stream(home)));
    viewer.wait(30);
    assert_eq!(viewer.reported_networks(), None);
    streams.iter().for_each(|stream| stream.record_traffic());
    viewer.wait(30);
    assert_eq!(viewer.reported_networks(), Some(6));
}

#[test]
fn a_response_replaces_a_stream_only_once_it_counts_and_never_its_successor() {
    let viewer = Viewer::new(Config::default());
    let open = || {
        viewer.relay.open_response(
            StreamKind::Response.into(),
            Some(&viewer.token),
            &[],
            network(0),
            viewer.world.now(),
        )
    };
    let ((allowed, abandoned), channels) = (open().unwrap(), [0; 4].map(|home| viewer.stream(home)));
    let previews = Vec::from_iter(std::iter::from_fn(|| open().ok()));
    assert_eq!(previews.len(), 127);
    viewer.relay.count_stream(allowed.device, &abandoned);
    assert_eq!([abandoned.end_reason(), channels[0].end_reason()], [Some(Refusal::TooManyStreams), None]);
    viewer.relay.count_stream(allowed.device, &previews[0].1);
    assert_eq!([channels[0].end_reason(), channels[1].end_reason()], [Some(Refusal::TooManyStreams), None]);
}

#[test]
fn a_high_stream_limit_can_be_used_at_once() {
    let mut config = Config::default();
    config.limits.streams.per_device = 150;
    let Viewer { relay, token, world, .. } = Viewer::new(config);
    let open =
        || relay.open_response(StreamKind::Response.into(), Some(&token), &[], network(0), world.now()).ok();
    assert_eq!(Vec::from_iter(std::iter::from_fn(open)).len(), 150);
}

#[test]
fn a_resumed_stream_replaces_no_other() {
    let viewer = Viewer::new(Config::default());
    let request = StreamRequest { is_resumed: true, ..StreamKind::Response.into() };
    let resume =
        || viewer.relay.open_stream(request, Some(&viewer.token), &[], network(0), viewer.world.now());
    let streams = [(); 4].map(|()| resume().unwrap().1);
    assert_eq!(resume().err(), Some(Refusal::TooManyStreams));
    assert!(streams.iter().all(|stream| stream.end_reason().is_none()));
}
