//! The local limits.

use crate::support::{HOME, Terminal, World, network};
use authorizer::Config;
use authorizer::config::Mode;
use authorizer::decision::Refusal;
use nodes_api::{DeviceAuthorization, DeviceLimit};

#[test]
fn the_burst_and_rate_limits_of_a_device_apply_across_all_its_sessions() {
    let world = World::new();
    let (zombie, neighbor) = (world.terminal(1), world.terminal(2));
    let authorizer = world.authorizer(Config::default(), &[&zombie, &neighbor]);
    let [first, second, of_neighbor] =
        [&zombie, &zombie, &neighbor].map(|terminal| world.open(&authorizer, terminal).unwrap());
    assert_eq!(world.allowed(&authorizer, &first, 1_000), 200);
    assert_eq!(world.check(&authorizer, &second), Err(Refusal::RateLimited));
    assert_eq!(world.allowed(&authorizer, &of_neighbor, 200), 200);
    world.wait(1_000);
    assert_eq!(world.allowed(&authorizer, &second, 1_000), 50);
    world.wait(-60_000);
    assert!(world.check(&authorizer, &first).is_ok(), "a clock that is set back locks nobody out");
}

#[test]
fn a_new_session_replaces_an_idle_one_and_is_otherwise_refused() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let [before_reboot, playing] = [(); 2].map(|()| world.open(&authorizer, &terminal).unwrap());
    assert_eq!(world.open(&authorizer, &terminal), Err(Refusal::SessionStillInUse));
    let playing = world.renew(&authorizer, &terminal, &playing).unwrap();
    world.wait(31_000);
    assert!(world.check(&authorizer, &playing).is_ok());
    let after_reboot = world.open(&authorizer, &terminal).unwrap();
    assert_eq!(world.check(&authorizer, &before_reboot), Err(Refusal::SessionStillInUse));
    assert!(world.check(&authorizer, &after_reboot).is_ok() && world.check(&authorizer, &playing).is_ok());
}

#[test]
fn quick_restarts_neither_delay_nor_accuse_a_terminal() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    for _ in 0..20 {
        let token = world.open(&authorizer, &terminal).unwrap();
        world.wait(7_000);
        assert!(world.check(&authorizer, &token).is_ok());
        world.wait(3_000);
    }
    assert_eq!(authorizer.take_report("edge", world.now()).violations, []);
}

#[test]
fn a_terminal_that_is_back_within_a_second_waits_briefly_and_is_not_accused() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    for _ in 0..20 {
        let token = world.open(&authorizer, &terminal).unwrap_or_else(|refusal| {
            assert_eq!((refusal.reason(), refusal.retry_after()), ("too_many_sessions", Some(2)));
            world.wait(2_000);
            world.open(&authorizer, &terminal).unwrap()
        });
        world.wait(10_000);
        assert!(world.check(&authorizer, &token).is_ok());
        world.wait(500);
    }
    assert_eq!(authorizer.take_report("edge", world.now()).violations, []);
}

#[test]
fn a_third_player_beside_two_busy_ones_is_reported_from_its_second_attempt() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let busy = [(); 2].map(|()| world.open(&authorizer, &terminal).unwrap());
    let attempts = [(); 3].map(|()| {
        world.wait(2_000);
        assert!(busy.iter().all(|token| world.check(&authorizer, token).is_ok()));
        let retry_after = world.open(&authorizer, &terminal).unwrap_err().retry_after();
        (retry_after, authorizer.take_report("edge", world.now()).violations.len())
    });
    assert_eq!(attempts, [(Some(2), 0), (Some(10), 1), (Some(10), 1)]);
}

#[test]
fn a_third_player_in_one_network_loses_its_slot_when_the_first_is_back() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let [first, second, third] = [(); 3].map(|()| {
        world.wait(3_000);
        world.open(&authorizer, &terminal).unwrap()
    });
    for _ in 0..20 {
        world.wait(3_000);
        assert_eq!(
            [&first, &second, &third].map(|it| world.check(&authorizer, it).is_ok()),
            [true, true, false]
        );
    }
}

#[test]
fn a_restarted_owner_plays_at_once_beside_a_copy_but_a_neighbor_cannot_take_the_slot() {
    for has_restarted in [true, false] {
        let world = World::new();
        let terminal = world.terminal(1);
        let authorizer = world.authorizer(Config::default(), &[&terminal]);
        let open_at =
            |address| world.post(&authorizer, &world.request(&authorizer, &terminal, None), address);
        let of_copy = open_at(network(50)).unwrap();
        let old = open_at(HOME).unwrap();
        world.wait(5_000);
        open_at(HOME).unwrap();
        world.wait(5_000);
        let new = open_at(HOME).unwrap();
        for _ in 0..20 {
            assert!(world.check(&authorizer, if has_restarted { &new } else { &old }).is_ok());
            assert!(authorizer.check(Some(&of_copy), None, network(50), world.now()).is_ok());
            assert_eq!(world.check(&authorizer, &new).is_ok(), has_restarted);
            let reasons = [HOME, network(100)].map(|at| open_at(at).unwrap_err().reason());
            assert_eq!(reasons, ["too_many_sessions"; 2]);
            world.wait(4_000);
        }
    }
}

#[test]
fn sessions_opened_at_other_authorizers_count_toward_the_limit() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizers = [(); 3].map(|()| world.authorizer(Config::default(), &[&terminal]));
    let tokens = authorizers.each_ref().map(|authorizer| world.open(authorizer, &terminal).unwrap());
    let refusals = tokens.map(|token| world.check(&authorizers[0], &token).err());
    assert_eq!(refusals, [None, None, Some(Refusal::SessionStillInUse)]);
}

#[test]
fn the_owner_displaces_copies_with_a_superseded_token_at_once() {
    let world = World::new();
    let copy = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&copy]);
    let of_copies = [(); 2].map(|()| world.open(&authorizer, &copy).unwrap());
    let owner = world.with_lease(&copy, 2);

    world.change(&authorizer, DeviceAuthorization { min_lease_to_open: 2, ..owner.row() });
    assert!(world.check(&authorizer, &of_copies[0]).is_ok());
    assert_eq!(world.renew(&authorizer, &copy, &of_copies[0]), Err(Refusal::LicenseTokenSuperseded));
    let of_owner = world.open(&authorizer, &owner).unwrap();

    world.change(
        &authorizer,
        DeviceAuthorization { min_lease_to_open: 2, min_lease_to_continue: 2, ..owner.row() },
    );
    assert_eq!(
        of_copies.map(|token| world.check(&authorizer, &token).err()),
        [Some(Refusal::TokenSuperseded); 2]
    );
    let refusals: Vec<_> = (0..62).map(|_| world.open(&authorizer, &copy).unwrap_err()).collect();
    assert_eq!(refusals.last(), Some(&Refusal::TooManyAttempts));
    assert!(
        world.renew(&authorizer, &owner, &of_owner).is_ok(),
        "copies at its address do not lock the owner out"
    );
    assert_eq!(authorizer.take_report("a", world.now()).violations, []);
}

#[test]
fn failed_attempts_block_strangers_at_their_address_but_no_licensed_terminal() {
    let world = World::new();
    let [playing, booting, stolen, stranger] = [1, 2, 3, 4].map(|number| world.terminal(number));
    let authorizer = world.authorizer(Config::default(), &[&playing, &booting, &stolen]);
    let token = world.open(&authorizer, &playing).unwrap();
    let statuses: Vec<_> = (0..61)
        .map(|_| authorizer.begin_session(b"junk", HOME, world.now()).err().unwrap().status())
        .collect();
    assert_eq!(statuses, [vec![400; 60], vec![429]].concat());
    let with_wrong_key = |of: &Terminal| Terminal { key: stranger.key.clone(), ..of.clone() };
    let statuses = Vec::from_iter(
        (0..61).map(|_| world.open(&authorizer, &with_wrong_key(&stolen)).unwrap_err().status()),
    );
    assert_eq!(statuses, [vec![401; 60], vec![429]].concat());
    let guessed_license = world.with_lease(&Terminal { license: stranger.license, ..booting.clone() }, 1);
    for terminal in [&stranger, &with_wrong_key(&guessed_license)] {
        assert_eq!(world.open(&authorizer, terminal), Err(Refusal::TooManyAttempts));
    }
    assert!(world.open(&authorizer, &booting).is_ok());
    assert!(world.renew(&authorizer, &playing, &token).is_ok());
    assert!(world.post(&authorizer, &world.request(&authorizer, &stolen, None), network(1)).is_ok());
    world.wait(1_000);
    assert!(world.open(&authorizer, &stolen).is_ok());
}

#[test]
fn in_report_mode_nothing_is_refused_and_everything_is_reported() {
    let world = World::new();
    let (terminal, mut config) = (world.terminal(1), Config::default());
    let limits = &mut config.limits;
    (limits.requests.mode, limits.sessions.mode, limits.failed_attempts.mode) =
        (Mode::Report, Mode::Report, Mode::Report);
    let authorizer = world.authorizer(config, &[&terminal]);
    assert!(
        (0..70).all(|_| authorizer.begin_session(b"junk", HOME, world.now()).err().unwrap().status() == 400)
    );
    let tokens = [(); 3].map(|()| world.open(&authorizer, &terminal).unwrap());
    world.wait(2_000);
    assert_eq!(world.allowed(&authorizer, &tokens[0], 250) + world.allowed(&authorizer, &tokens[2], 2), 252);
    let violations = authorizer.take_report("a", world.now()).violations;
    let violations: Vec<_> = violations.iter().map(|violation| (violation.limit, violation.amount)).collect();
    assert_eq!(violations, [(DeviceLimit::Requests, 52), (DeviceLimit::Sessions, 2)]);
}

#[test]
fn copies_that_retry_while_the_owners_terminal_is_off_do_not_lock_it_out() {
    for (second_copy, off_seconds) in [(HOME, 10), (HOME, 600), (network(100), 600)] {
        let world = World::new();
        let terminal = world.terminal(1);
        let authorizer = world.authorizer(Config::default(), &[&terminal]);
        let open_at =
            |address| world.post(&authorizer, &world.request(&authorizer, &terminal, None), address);
        let mut copies = [network(50), second_copy, network(150)].map(|address| (address, None::<String>));
        open_at(HOME).unwrap();
        for _ in 0..3 {
            for _ in 0..off_seconds / 5 {
                world.wait(5_000);
                for (address, token) in &mut copies {
                    if authorizer.check(token.as_deref(), None, *address, world.now()).is_err() {
                        *token = open_at(*address).ok();
                    }
                }
                assert!(copies.iter().filter(|(_, token)| token.is_some()).count() <= 2);
            }
            let token = open_at(HOME).unwrap();
            assert!(world.check(&authorizer, &token).is_ok());
            if off_seconds < 30 {
                break;
            }
        }
    }
}

#[test]
fn copies_that_reach_a_restarted_authorizer_first_do_not_lock_out_the_owner() {
    let world = World::new();
    let terminal = world.terminal(1);
    let [before, after] = [(); 2].map(|()| world.authorizer(Config::default(), &[&terminal]));
    let token = world.open(&before, &terminal).unwrap();
    world.wait(5_000);
    let open_at = |address| world.post(&after, &world.request(&after, &terminal, None), address);
    assert_eq!([50, 100, 150].map(|at| open_at(network(at)).is_ok()), [true, true, false]);
    assert!(world.check(&after, &token).is_ok());
    assert!(open_at(HOME).is_ok());
}

#[test]
fn a_restarted_authorizer_learns_the_owners_network_from_the_token_of_a_copy() {
    let world = World::new();
    let terminal = world.terminal(1);
    let [before, after] = [(); 2].map(|()| world.authorizer(Config::default(), &[&terminal]));
    let open = |at, address| world.post(at, &world.request(at, &terminal, None), address);
    open(&before, HOME).unwrap();
    world.wait(60_000);
    for address in [50, 100].map(network) {
        assert!(after.check(Some(&open(&before, address).unwrap()), None, address, world.now()).is_ok());
    }
    assert_eq!([network(50), HOME].map(|address| open(&after, address).is_ok()), [false, true]);
}
