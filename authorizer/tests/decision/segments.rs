//! Homes that watch one channel with one token are counted, and a terminal with many addresses is not.

use crate::support::{HOME, Terminal, World, network};
use authorizer::Config;
use authorizer::decision::{Authorizer, Refusal, Target};
use nodes_api::{DeviceAuthorization, DeviceLimit};
use std::net::IpAddr;
use std::sync::Arc;

/// The segments of one report, each six seconds long.
const PER_REPORT: u32 = 5;

/// A terminal that renews from [`HOME`].
struct Scene {
    world: World,
    terminal: Terminal,
    authorizer: Arc<Authorizer>,
    token: String,
    segment: u32,
}

impl Scene {
    fn new(is_confined: bool) -> Self {
        let world = World::new();
        let terminal = world.terminal(1);
        let authorizer = world.authorizer(Config::default(), &[&terminal]);
        let token = world.open(&authorizer, &terminal).unwrap();
        world.change(&authorizer, DeviceAuthorization { confined: is_confined, ..terminal.row() });
        Scene { world, terminal, authorizer, token, segment: 0 }
    }

    fn fetch(&self, token: &str, uri: &str, is_later_part: bool, from: IpAddr) -> Result<(), Refusal> {
        self.world.wait(100);
        let target = Target { uris: [Some(uri.as_bytes()), None], is_recheck: false, is_later_part };
        self.authorizer.check_target(target, Some(token), None, from, self.world.now()).map(drop)
    }

    /// Runs `play` for each segment of one report, and returns whether that report names the device.
    fn is_reported(&mut self, mut play: impl FnMut(&Scene, u32)) -> bool {
        for _ in 0..PER_REPORT {
            self.segment += 1;
            self.world.wait(2_000);
            play(self, self.segment);
        }
        let report = self.authorizer.take_report("a", self.world.now());
        report.violations.iter().any(|it| it.limit == DeviceLimit::Networks)
    }
}

/// An address in the pool of [`HOME`]. Every eighth is in its /24.
fn neighbor(number: u32) -> IpAddr {
    [198, 18, (number % 8) as u8, 100 + number as u8].into()
}

#[test]
fn homes_on_one_channel_are_reported_in_one_pool_and_in_three_networks() {
    for homes in [Vec::from_iter((0..40).map(neighbor)), vec![network(1), network(2), HOME]] {
        let mut scene = Scene::new(false);
        let watch = |scene: &Scene, segment| {
            for (number, home) in homes.iter().enumerate() {
                // Neither the query nor the spelling makes it another segment.
                let uri = format!("/{}/{segment}.ts?home={number}", ["news", "NEWS", "./news"][number % 3]);
                assert_eq!(scene.fetch(&scene.token, &uri, false, *home), Ok(()));
            }
        };
        assert_eq!([(); 4].map(|()| scene.is_reported(watch)), [true; 4]);
    }
}

#[test]
fn one_terminal_is_neither_reported_nor_refused_on_rotating_addresses() {
    type Requests = fn(u32) -> Vec<(String, bool)>;
    let habits: [(&str, Requests); 6] = [
        ("playlists", |_| vec![("/news/index.m3u8".into(), false); 4]),
        ("playlists with numbers", |segment| vec![(format!("/news/{segment}.m3u8"), false); 4]),
        ("tracks", |segment| ["a", "v", "x"].map(|it| (format!("/{it}/{segment}.m4s"), false)).into()),
        ("parts", |segment| (0..6).map(|part| (format!("/news/{segment}.m4s"), part > 0)).collect()),
        ("one file", |segment| (0..4).map(|part| ("/film.mp4".into(), segment > 1 || part > 0)).collect()),
        ("pictures", |segment| vec![(format!("/logos/{segment}.png"), false); 4]),
    ];
    for ((habit, requests), is_confined) in habits.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (mut scene, mut sent) = (Scene::new(is_confined), 0);
        let mut watch = |scene: &Scene, segment| {
            for (uri, is_later_part) in requests(segment) {
                sent += 1;
                assert_eq!(
                    scene.fetch(&scene.token, &uri, is_later_part, neighbor(sent % 6)),
                    Ok(()),
                    "{habit}"
                );
            }
        };
        assert_eq!([(); 4].map(|()| scene.is_reported(&mut watch)), [false; 4], "{habit}");
    }
}

#[test]
fn retries_and_a_stream_that_reconnects_are_not_reported() {
    let (mut scene, mut sent) = (Scene::new(false), 0);
    let mut watch = |scene: &Scene, segment| {
        let attempts = vec![format!("/news/{segment}.ts"); if segment % PER_REPORT == 0 { 3 } else { 2 }];
        for uri in attempts.into_iter().chain((segment > PER_REPORT).then(|| "/live/7.ts".into())) {
            sent += 1;
            assert_eq!(scene.fetch(&scene.token, &uri, false, neighbor(sent % 6)), Ok(()));
        }
    };
    let reports = [(); 8].map(|()| scene.is_reported(&mut watch));
    // The stream's first reconnections coincide with a retried segment. The rule needs four reports.
    assert!(reports.iter().filter(|it| **it).count() <= 1, "{reports:?}");
}

#[test]
fn a_confined_token_serves_the_renewing_address_and_one_more() {
    let mut scene = Scene::new(true);
    let watch = |scene: &Scene, segment| {
        let fetch = |from| scene.fetch(&scene.token, &format!("/news/{segment}.ts"), false, from);
        let results = Vec::from_iter((0..40).map(|home| fetch(neighbor(home))));
        assert_eq!(results, [vec![Ok(())], vec![Err(Refusal::WrongNetwork); 39]].concat());
        assert_eq!([fetch(HOME), fetch(neighbor(0))], [Ok(()); 2]);
    };
    // Sharing that has been stopped leads to no further step against the owner.
    assert_eq!([(); 4].map(|()| scene.is_reported(watch)), [false; 4]);
}

#[test]
fn an_owner_who_plays_from_another_address_wins_the_seat_from_a_thief_with_one_renewal() {
    let scene = Scene::new(true);
    let (owner, thief, stolen) = (neighbor(1), neighbor(2), &scene.token);
    assert_eq!(scene.fetch(stolen, "/news/1.ts", false, thief), Ok(()));
    assert_eq!(scene.fetch(stolen, "/news/1.ts", false, owner), Err(Refusal::WrongNetwork));
    scene.world.wait(1_000);
    let renewed = scene.world.renew(&scene.authorizer, &scene.terminal, stolen).unwrap();
    assert_eq!(scene.fetch(&renewed, "/news/1.ts", false, owner), Ok(()));
    assert_eq!(scene.fetch(stolen, "/news/2.ts", false, thief), Ok(()));
    assert_eq!(scene.fetch(&renewed, "/news/2.ts", false, owner), Ok(()));
    assert_eq!(scene.fetch(stolen, "/news/2.ts", false, neighbor(3)), Err(Refusal::WrongNetwork));
}
