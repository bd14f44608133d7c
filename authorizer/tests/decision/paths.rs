//! Limits by path, and the channel limit.

use crate::settings::load;
use crate::support::{HOME, Terminal, World};
use authorizer::config::{ChannelPattern, NormalizedPath};
use authorizer::decision::{Authorizer, Refusal, Target};
use nodes_api::{DeviceAuthorization, DeviceLimit};
use std::collections::BTreeSet;
use std::sync::Arc;

const SEARCH: &str = "[limits.paths.'/api/search/']\nper_minute = 30\nburst = 5\n";
const CHANNELS: &str = "[limits.channels]\npaths = ['/live/{channel}/']\nplans = { gold = 8 }\n";

struct Client {
    world: World,
    terminal: Terminal,
    authorizer: Arc<Authorizer>,
    token: String,
}

impl Client {
    fn new(settings: &str) -> Self {
        let world = World::new();
        let terminal = world.terminal(1);
        let config =
            load(&format!("token_lifetime = '1h'\nlimits.requests.burst = 9999\n{settings}")).unwrap();
        let authorizer = world.authorizer(config, &[&terminal]);
        let token = world.open(&authorizer, &terminal).unwrap();
        Client { world, terminal, authorizer, token }
    }

    fn check(&self, target: Target<'_>) -> Result<(), Refusal> {
        self.authorizer.check_target(target, Some(&self.token), None, HOME, self.world.now()).map(drop)
    }

    fn get(&self, uri: &str) -> Result<(), Refusal> {
        self.check(Target { uris: [Some(uri.as_bytes()), None], ..Target::default() })
    }

    fn served(&self, uri: &str, requests: usize) -> usize {
        (0..requests).filter(|_| self.get(uri).is_ok()).count()
    }

    fn plays(&self, channel: u32) -> bool {
        ["video/1.ts", "audio/1.aac", "subtitles/1.vtt"]
            .iter()
            .all(|it| self.get(&format!("/live/{channel}/{it}")).is_ok())
    }

    fn violations(&self) -> Vec<(DeviceLimit, u32)> {
        let report = self.authorizer.take_report("a", self.world.now());
        report.violations.iter().map(|it| (it.limit, it.amount)).collect()
    }
}

#[test]
fn a_prefix_has_its_own_rate_and_its_violations_are_reported() {
    let client = Client::new(SEARCH);
    assert_eq!([client.served("/api/search/a?q=1", 20), client.served("/api/sales", 20)], [5, 20]);
    assert_eq!(client.get("/api/search").unwrap_err().retry_after(), Some(2));
    client.world.wait(4_000);
    assert_eq!(client.served("/api/search/b", 4), 2);
    assert_eq!(client.violations(), [(DeviceLimit::Requests, 18)]);
}

#[test]
fn no_spelling_of_a_path_evades_its_limit() {
    let client = Client::new(SEARCH);
    client.served("/api/search/", 5);
    for uri in [
        "/api/search?q",
        "/api/search#a",
        "/API/Search/",
        "//api///search/",
        "/api/./search/",
        "/api/sales/../search/",
        "/api%2Fse%61rch/",
        "/api;v=1/search;a",
        "/api\\search",
        "/api/x/..;/search/",
    ] {
        assert_eq!(client.get(uri).map_err(Refusal::reason), Err("path_limited"), "{uri}");
    }
    for uri in ["/api/searches", "/api/search/../sales", "/api?/search/", "", "*"] {
        assert_eq!(client.get(uri), Ok(()), "{uri}");
    }
    let [harmless, limited] = [&b"/"[..], b"/api/search/"].map(Some);
    assert!(
        [[harmless, limited], [limited, harmless]]
            .iter()
            .all(|uris| client.check(Target { uris: *uris, ..Target::default() }).is_err())
    );
    assert_eq!(
        client.check(Target { uris: [limited, None], is_recheck: true, is_later_part: false }),
        Ok(())
    );
}

#[test]
fn nested_prefixes_all_apply_and_a_refused_request_uses_up_none() {
    let client = Client::new(&format!("{SEARCH}[limits.paths.'/api/']\nper_minute = 12\n"));
    assert_eq!([client.served("/api/search/", 50), client.served("/api/sales", 50)], [5, 7]);
}

#[test]
fn a_reload_does_not_give_one_prefix_the_bucket_of_another() {
    let client = Client::new(SEARCH);
    client.served("/api/search/", 5);
    let other = load("[limits.paths.'/api/sales']\nper_minute = 30\nburst = 5").unwrap();
    client.authorizer.set_config(other, client.world.now());
    assert_eq!(client.served("/api/sales", 9), 5);
}

#[test]
fn report_mode_serves_everything_and_released_settings_limit_nothing() {
    let reporting = format!("{SEARCH}mode = 'report'\n{CHANNELS}mode = 'report'\n");
    for (settings, expected) in [(&*reporting, vec![(DeviceLimit::Requests, 15 + 3 * 50)]), ("", vec![])] {
        let client = Client::new(settings);
        assert_eq!(client.served("/api/search/", 20), 20);
        assert!((0..150).all(|channel| client.plays(channel)));
        assert_eq!(client.violations(), expected);
        let target = Target { uris: [Some(b"/api/search"), None], ..Target::default() };
        let allowed =
            client.authorizer.check_target(target, Some(&client.token), None, HOME, client.world.now());
        assert_eq!(allowed.unwrap().overruled.is_some(), !expected.is_empty());
    }
}

#[test]
fn a_restreamer_keeps_only_the_channels_of_its_plan() {
    for (plan, count, segment_seconds) in [(0, 4, 2), (0, 4, 6), (0, 4, 10), (1, 8, 6)] {
        let client = Client::new(CHANNELS);
        client
            .world
            .change(&client.authorizer, DeviceAuthorization { plan: Some(plan), ..client.terminal.row() });
        for second in (0..600).step_by(segment_seconds) {
            let served = Vec::from_iter((0..100).filter(|channel| client.plays(*channel)));
            assert!(second < 40 || served == Vec::from_iter(0..count), "{second} s: {served:?}");
            client.world.wait(1_000 * segment_seconds as i64);
        }
        assert!(client.violations()[0].1 > 300 * 10, "far above the threshold of `service-flood`");
    }
}

#[test]
fn cycling_through_channels_gets_no_more_time_than_following_them() {
    for at_once in [1, 4, 25] {
        let client = Client::new(CHANNELS);
        let mut slots = BTreeSet::new();
        for second in 0..1_000 {
            let tried = (0..at_once).map(|number| (second * at_once + number) % 100);
            slots
                .extend(tried.filter(|channel| client.plays(*channel)).map(|channel| (second / 10, channel)));
            client.world.wait(1_000);
        }
        // A paid slot can overlap two of the slots that are counted here.
        let paid = 100 + 4 + 4 * 100;
        assert!(slots.len() <= if at_once == 25 { 2 * paid } else { paid }, "{at_once}: {}", slots.len());
    }
}

#[test]
fn zapping_beside_a_recording_and_a_second_picture_never_fails() {
    let client = Client::new(CHANNELS);
    for second in 0..3_000 {
        // In every ten minutes, the viewer spends one minute on 60 channels.
        let watched = if second % 600 < 60 { 10 + second % 600 } else { 2 };
        assert!([0, 1, watched].iter().all(|channel| client.plays(*channel)), "{second} s");
        client.world.wait(1_000);
    }
    assert_eq!(client.violations(), []);
}

#[test]
fn a_viewer_who_has_used_up_the_burst_still_gets_a_channel_within_seconds() {
    let client = Client::new(CHANNELS);
    assert!(client.plays(0));
    assert_eq!((1..500).filter(|channel| client.plays(*channel)).count(), 99);
    client.world.wait(1_000 * i64::from(Refusal::TooManyChannels.retry_after().unwrap()));
    assert!(client.plays(500) && client.plays(0));
}

#[test]
fn a_pattern_finds_the_channel() {
    for (pattern, uri, expected) in [
        ("/live/{channel}/", "/LIVE//one/720p/1.ts?a=/b/", Some("one")),
        ("/live/{channel}/", "/live/segment1.ts", None),
        ("/live/{channel}/", "/film/live/one/", None),
        ("/live/{channel}", "/live/one.ts", Some("one.ts")),
        ("/hls/{channel}-", "/hls/news-one-123.ts", Some("news-one")),
        ("/hls/{channel}.m3u8", "/hls/news-one.m3u8", Some("news-one")),
        ("/*/tv/*/ch{channel}/", "/a/tv/hd/ch7/1.ts", Some("7")),
        ("/*/tv/{channel}/", "/a/b/tv/one/1.ts", None),
    ] {
        let (pattern, path) =
            (ChannelPattern::try_from(pattern.to_owned()).unwrap(), NormalizedPath::of(uri.as_bytes()));
        assert_eq!(pattern.channel_of(&path), expected.map(str::as_bytes), "{uri}");
    }
}

#[test]
fn a_plan_that_no_device_has_is_named() {
    let client = Client::new(&CHANNELS.replace("gold = 8", "gold = 8, Gold = 9"));
    assert_eq!(client.authorizer.unknown_plans(), ["Gold"]);
}
