//! A confined device: its owner keeps playing on any kind of connection, and a copied token is refused.

use crate::support::{HOME, Terminal, World, network};
use authorizer::Config;
use authorizer::decision::{Authorizer, Refusal, StreamKind};
use data_encoding::BASE64URL_NOPAD;
use nodes_api::{DeviceAuthorization, DeviceLimit};
use std::net::IpAddr;
use std::sync::Arc;

/// A terminal with a session from [`HOME`]. It renews at the first authorizer, and sends requests to both in turn.
struct Owner {
    world: World,
    terminal: Terminal,
    authorizers: [Arc<Authorizer>; 2],
    token: String,
    requests: usize,
}

impl Owner {
    fn new() -> Self {
        let world = World::new();
        let terminal = world.terminal(1);
        let authorizers = [(); 2].map(|()| world.authorizer(Config::default(), &[&terminal]));
        let token = world.open(&authorizers[0], &terminal).unwrap();
        Owner { world, terminal, authorizers, token, requests: 0 }
    }

    fn confined() -> Self {
        let owner = Owner::new();
        owner.confine(true);
        owner
    }

    fn confine(&self, confined: bool) {
        for authorizer in &self.authorizers {
            self.world.change(authorizer, DeviceAuthorization { confined, ..self.terminal.row() });
        }
    }

    fn renewed_from(&self, address: IpAddr) -> String {
        let request = self.world.request(&self.authorizers[0], &self.terminal, Some(&self.token));
        self.world.post(&self.authorizers[0], &request, address).unwrap()
    }

    fn check(&mut self, from: IpAddr) -> Result<(), Refusal> {
        self.requests += 1;
        self.authorizers[self.requests % 2].check(Some(&self.token), None, from, self.world.now()).map(drop)
    }

    /// Fetches a segment with at most one renewal, and returns whether it needed that.
    #[track_caller]
    fn play(&mut self, from: IpAddr, proof_from: IpAddr) -> bool {
        self.world.wait(500);
        let Err(refusal) = self.check(from) else { return false };
        assert_eq!(refusal.status(), 401);
        self.token = self.renewed_from(proof_from);
        assert_eq!(self.check(from), Ok(()));
        true
    }

    fn homes_served(&mut self) -> usize {
        (1..=30).filter(|home| self.check(network(*home)).is_ok()).count()
    }

    fn violations(&self) -> Vec<DeviceLimit> {
        let reports = self.authorizers.iter().map(|it| it.take_report("a", self.world.now()));
        reports.flat_map(|report| report.violations).map(|violation| violation.limit).collect()
    }
}

fn v6(home: u16) -> IpAddr {
    [0x2001, 0xdb8, home, 0, 0, 0, 0, 1].into()
}

#[test]
fn a_copied_token_is_refused_elsewhere_and_does_not_count_against_the_owner() {
    let mut owner = Owner::new();
    assert_eq!(owner.homes_served(), 30);
    owner.confine(true);
    for _ in 0..3 {
        assert_eq!((0..20).map(|_| owner.homes_served()).sum::<usize>(), 0);
        assert_eq!(owner.check(v6(1)), Err(Refusal::WrongNetwork));
        assert!(!owner.play(HOME, HOME));
        assert_eq!(owner.violations(), []);
        owner.world.wait(200_000);
        owner.token = owner.renewed_from(HOME);
    }
    owner.confine(false);
    assert_eq!(owner.homes_served(), 30);
}

#[test]
fn an_owner_who_moves_renews_once_and_a_token_keeps_four_networks() {
    let mut owner = Owner::confined();
    for place in (1..=6).map(network) {
        assert_eq!([(); 3].map(|()| owner.play(place, place)), [true, false, false]);
    }
    assert_eq!(owner.homes_served(), 4);
}

#[test]
fn a_dual_stack_home_plays_even_if_its_proofs_use_only_one_family() {
    for proof_from in [HOME, v6(1)] {
        let mut owner = Owner::confined();
        let renewals = (0..30).filter(|at| owner.play([HOME, HOME, v6(1)][at % 3], proof_from)).count();
        assert_eq!((renewals, owner.homes_served(), owner.check(v6(2))), (1, 0, Err(Refusal::WrongNetwork)));
    }
}

#[test]
fn an_address_pool_keeps_playing_and_is_not_reported() {
    for (size, is_confined) in [(8, false), (8, true), (32, true)] {
        let mut owner = Owner::new();
        let exit = |at: u32| IpAddr::from([198, 19, 13 + (at * (at + 1) / 2 % size) as u8, 9]);
        owner.token = owner.renewed_from(exit(0));
        owner.confine(is_confined);
        let renewals = (0..100).filter(|at| owner.play(exit(*at), exit(at + 7))).count();
        assert_eq!((renewals > 0, owner.violations()), (size > 8, vec![]), "{size}");
    }
}

#[test]
fn one_player_on_unrelated_networks_is_not_reported_but_copies_that_imitate_it_are() {
    for (pause_millis, violations) in [(2_000, 0), (100, 2)] {
        let mut owner = Owner::confined();
        for at in 0..200 {
            owner.world.wait(pause_millis);
            owner.token = owner.renewed_from(network(at % 11));
            assert_eq!(owner.check(network(at % 13)), Ok(()));
        }
        assert_eq!(owner.violations(), vec![DeviceLimit::Networks; violations]);
    }
}

#[test]
fn renewing_early_admits_one_other_home_at_each_authorizer() {
    let mut owner = Owner::confined();
    owner.token = owner.renewed_from(HOME);
    assert_eq!([owner.homes_served(), owner.homes_served()], [2, 2]);
    assert!(!owner.play(HOME, HOME));
}

#[test]
fn copies_with_the_key_do_not_evict_the_owner_and_are_still_reported() {
    let mut owner = Owner::confined();
    let copies = Vec::from_iter((1..=10).map(network).map(|home| (home, owner.renewed_from(home))));
    for _ in 0..20 {
        for (home, token) in &copies {
            owner.authorizers[0].check(Some(token), None, *home, owner.world.now()).unwrap();
        }
        assert!(!owner.play(HOME, HOME));
    }
    assert_eq!(owner.violations(), [DeviceLimit::Networks]);
}

#[test]
fn the_networks_in_a_token_cannot_be_removed() {
    let mut owner = Owner::confined();
    let payload = owner.token.split('.').nth(1).unwrap();
    let claims = String::from_utf8(BASE64URL_NOPAD.decode(payload.as_bytes()).unwrap()).unwrap();
    let forged = BASE64URL_NOPAD.encode(claims.replace("nets", "other").as_bytes());
    owner.token = owner.token.replace(payload, &forged);
    assert_eq!(owner.check(network(1)), Err(Refusal::InvalidToken));
}

#[test]
fn a_confinement_ends_only_the_streams_to_other_homes() {
    let owner = Owner::new();
    let (relay, now) = (&owner.authorizers[0], owner.world.now());
    let open =
        |from| relay.open_stream(StreamKind::Response.into(), Some(&owner.token), &[], from, now).unwrap().1;
    let streams = [HOME, network(1)].map(open);
    owner.confine(true);
    relay.review_streams(owner.world.now());
    assert_eq!(streams.map(|stream| stream.end_reason()), [None, Some(Refusal::WrongNetwork)]);
}

#[test]
fn a_confinement_is_part_of_the_cached_state() {
    let mut owner = Owner::confined();
    let restarted = owner.world.authorizer(Config::default(), &[]);
    let load = |page| {
        restarted.apply(&page, owner.world.now());
        Ok::<_, ()>(())
    };
    owner.authorizers[0].export(load).unwrap();
    owner.authorizers[0] = restarted;
    assert_eq!([owner.homes_served(), usize::from(owner.play(HOME, HOME))], [0, 0]);
}
