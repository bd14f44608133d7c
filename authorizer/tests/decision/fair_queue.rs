//! A simulated service behind the queue. Times are in milliseconds.

use authorizer::decision::{FairQueue, QueueLimits};
use events::ids::DeviceId;
use std::collections::BTreeSet;
use std::time::Duration;

const LIMITS: QueueLimits = QueueLimits { capacity: 16, waiting: 1_000, waiting_per_device: 32 };
const WAIT: u64 = 5_000;
const TICK: u64 = 10;

/// Devices that each send a request in every period, whether or not earlier ones were answered.
#[derive(Clone, Copy)]
struct Group {
    devices: u64,
    period: u64,
    service_time: u64,
    starts: u64,
}

#[derive(Debug, Default)]
struct Outcome {
    longest_wait: u64,
    refused: u64,
    busy: u64,
    served: BTreeSet<DeviceId>,
    accused: BTreeSet<DeviceId>,
}

#[derive(Clone, Copy)]
struct Request {
    device: DeviceId,
    group: usize,
    sent: u64,
}

fn device(group: usize, number: u64) -> DeviceId {
    let mut bytes = [group as u8; DeviceId::BYTES];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    DeviceId::from_bytes(bytes)
}

/// Counts the requests that are sent in `measured`.
fn run<const N: usize>(groups: [Group; N], measured: std::ops::Range<u64>) -> [Outcome; N] {
    let mut queue = FairQueue::new(LIMITS);
    let mut outcomes = groups.map(|_| Outcome::default());
    let (mut waiting, mut in_service) = (Vec::<Request>::new(), Vec::<(u64, Request)>::new());
    let is_same = |one: &Request, other: &Request| (one.device, one.sent) == (other.device, other.sent);
    for now in (0..measured.end).step_by(TICK as usize) {
        queue.advance(Duration::from_millis(now));
        for (_, done) in in_service.extract_if(.., |(ends, _)| *ends <= now) {
            queue.finish(done.device, Some(Duration::from_millis(groups[done.group].service_time)));
        }
        let mut refused =
            Vec::from_iter(waiting.drain(..waiting.partition_point(|it| it.sent + WAIT <= now)));
        refused.iter().for_each(|late| queue.withdraw(late.device, |it| is_same(it, late)));
        for (group, it) in groups.iter().enumerate().filter(|(_, it)| now >= it.starts) {
            for number in
                (now * it.devices).div_ceil(it.period)..((now + TICK) * it.devices).div_ceil(it.period)
            {
                let request = Request { device: device(group, number % it.devices), group, sent: now };
                waiting.push(request);
                if let Some(evicted) = queue.push(request.device, request) {
                    waiting.retain(|it| !is_same(it, &evicted));
                    refused.push(evicted);
                }
            }
        }
        while let Some(next) = queue.pop() {
            waiting.retain(|it| !is_same(it, &next));
            let (outcome, service_time) = (&mut outcomes[next.group], groups[next.group].service_time);
            in_service.push((now + service_time, next));
            if measured.contains(&next.sent) {
                outcome.longest_wait = outcome.longest_wait.max(now - next.sent);
                outcome.busy += service_time;
                outcome.served.insert(next.device);
            }
        }
        assert!(in_service.len() <= LIMITS.capacity as usize && waiting.len() <= LIMITS.waiting as usize);
        for request in refused.iter().filter(|it| measured.contains(&it.sent)) {
            let outcome = &mut outcomes[request.group];
            outcome.refused += 1;
            outcome.accused.extend(queue.is_far_above_share(request.device).then_some(request.device));
        }
    }
    outcomes
}

#[test]
fn one_hijacked_terminal_does_not_delay_a_sale_and_is_accused() {
    let till = Group { devices: 1, period: 1_000, service_time: 20, starts: 0 };
    let [till, hijacked] =
        run([till, Group { devices: 1, period: 60, service_time: 1_000, starts: 0 }], 0..60_000);
    assert_eq!((till.longest_wait, till.refused, hijacked.accused.len()), (0, 0, 1));
}

#[test]
fn a_botnet_that_asks_for_ten_times_the_capacity_gets_only_what_is_left() {
    for (zombies, sale_every) in [(200, 1_000), (2_000, 10_000)] {
        let tills = Group { devices: 100, period: sale_every, service_time: 20, starts: 0 };
        let botnet =
            Group { devices: zombies, period: zombies * 1_000 / 160, service_time: 1_000, starts: 30_000 };
        let round = zombies * 1_000 / 16;
        let measured = 30_000 + 2 * round..30_000 + 4 * round;
        let [tills, botnet] = run([tills, botnet], measured);
        assert!(
            tills.refused == 0 && tills.longest_wait <= 1_000,
            "{zombies}: {} {}",
            tills.refused,
            tills.longest_wait
        );
        assert!(tills.busy + botnet.busy >= 16 * (2 * round - WAIT) * 95 / 100, "{}", botnet.busy);
        assert!(botnet.served.len() as u64 >= zombies * 9 / 10, "{}", botnet.served.len());
    }
}

#[test]
fn tills_that_are_in_use_lose_no_sale_when_a_botnet_starts() {
    let tills = Group { devices: 100, period: 6_000, service_time: 20, starts: 0 };
    for zombies in [200, 2_000] {
        let botnet =
            Group { devices: zombies, period: zombies * 1_000 / 160, service_time: 1_000, starts: 30_000 };
        assert_eq!(run([tills, botnet], 30_000..90_000)[0].refused, 0, "{zombies}");
    }
}

#[test]
fn a_slow_service_accuses_no_till() {
    let usual = Group { devices: 90, period: 6_000, service_time: 4_000, starts: 0 };
    let outcomes = run([usual, Group { devices: 10, period: 1_000, ..usual }], 0..180_000);
    assert!(outcomes.iter().all(|it| it.refused > 0 && it.accused.is_empty()), "{outcomes:?}");
}

#[test]
fn a_full_queue_refuses_the_heaviest_device() {
    let mut queue = FairQueue::new(QueueLimits { capacity: 1, waiting: 3, waiting_per_device: 2 });
    let [light, heavy] = [0, 1].map(|number| device(0, number));
    queue.start(heavy);
    queue.finish(heavy, Some(Duration::from_secs(1)));
    let refused =
        [(heavy, 1), (heavy, 2), (heavy, 3), (light, 4), (light, 5)].map(|(from, it)| queue.push(from, it));
    assert_eq!(refused, [None, None, Some(3), None, Some(2)]);
    assert_eq!([queue.pop(), queue.pop()], [Some(4), None]);
}

#[test]
fn a_device_that_sends_one_request_at_a_time_is_never_accused() {
    let mut queue = FairQueue::<()>::new(LIMITS);
    for (number, millis) in [10, 10, 10, 10, 10, 10, 3_000].into_iter().enumerate() {
        queue.start(device(0, number as u64));
        queue.finish(device(0, number as u64), Some(Duration::from_millis(millis)));
    }
    queue.advance(Duration::from_secs(1));
    assert!(!queue.is_far_above_share(device(0, 6)));
    queue.start(device(0, 6));
    assert!(queue.is_far_above_share(device(0, 6)));
}
