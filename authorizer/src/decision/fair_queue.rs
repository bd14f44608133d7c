//! Shares a service of limited capacity: the device that has recently used the least service time goes first.

use events::ids::DeviceId;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

const DECAY_EVERY: Duration = Duration::from_secs(1);
/// The bounds of the time in which recorded usage halves, in seconds.
const HALF_LIFE_MIN: f64 = 10.0;
const HALF_LIFE_MAX: f64 = 600.0;
/// An idle device is forgotten once its usage is below this part of one of its requests.
const NEGLIGIBLE: f64 = 0.01;
/// A device is far above its share if it uses this many times as much as a typical one.
const FAR_ABOVE: f64 = 4.0;

/// `T` stands for a waiting request. Times are durations since any fixed moment.
pub struct FairQueue<T> {
    pub limits: QueueLimits,
    flows: HashMap<DeviceId, Flow<T>>,
    /// The devices with waiting requests.
    backlog: BTreeSet<Rank>,
    in_service: u32,
    waiting: u32,
    arrivals: u64,
    decayed_at: Duration,
    typical: Typical,
}

/// Times are in seconds.
#[derive(Clone, Copy, Default)]
struct Typical {
    /// The mean of the devices' request times.
    request: f64,
    /// A moving average of the first requests of devices.
    first_request: f64,
    /// The median, without the heaviest device.
    usage: f64,
}

#[derive(Clone, Copy, Debug)]
pub struct QueueLimits {
    pub capacity: u32,
    pub waiting: u32,
    pub waiting_per_device: u32,
}

/// The microseconds that count against a device, and the number of its oldest waiting request.
type Rank = (u64, u64, DeviceId);

/// The requests of one device. Times are in seconds.
struct Flow<T> {
    usage: f64,
    /// A moving average of its service times.
    request_time: Option<f64>,
    in_service: u32,
    waiting: VecDeque<(u64, T)>,
    rank: Option<Rank>,
}

impl<T> Flow<T> {
    /// Requests in service count before their time is known, and so does one of several waiting requests.
    ///
    /// A device that has not been served is assumed to be like other newcomers, or each terminal of a new botnet would
    /// go before all that are in use. That stays below the usage of devices that keep the service busy.
    fn load(&self, typical: Typical) -> f64 {
        let expected = f64::from(self.in_service + u32::from(self.waiting.len() > 1));
        match self.request_time {
            Some(time) => self.usage + expected * time,
            None => (typical.first_request / 2.0).min(2.0 * typical.request) + expected * typical.request,
        }
    }

    fn update_rank(&mut self, device: DeviceId, typical: Typical, backlog: &mut BTreeSet<Rank>) {
        let micros = (self.load(typical) * 1e6) as u64;
        let rank = self.waiting.front().map(|(arrival, _)| (micros, *arrival, device));
        if let Some(old) = std::mem::replace(&mut self.rank, rank) {
            backlog.remove(&old);
        }
        backlog.extend(rank);
    }
}

impl<T> FairQueue<T> {
    #[must_use]
    pub fn new(limits: QueueLimits) -> Self {
        FairQueue {
            limits,
            flows: HashMap::new(),
            backlog: BTreeSet::new(),
            in_service: 0,
            waiting: 0,
            arrivals: 0,
            decayed_at: Duration::ZERO,
            typical: Typical::default(),
        }
    }

    /// One device gets at most half of the capacity, so that it cannot make the others wait for a slow request.
    #[must_use]
    pub fn has_room_for(&self, device: DeviceId) -> bool {
        let capacity = self.limits.capacity;
        self.in_service < capacity
            && self.flows.get(&device).is_none_or(|it| it.in_service < capacity.div_ceil(2))
    }

    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.waiting > 0
    }

    /// Whether no request is waiting or in service.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.in_service == 0 && !self.has_backlog()
    }

    /// Records that a request was sent to the service without waiting.
    pub fn start(&mut self, device: DeviceId) {
        self.change(device, |flow| flow.in_service += 1);
    }

    /// Adds a waiting request. If there are too many, returns the one that must be refused: this one, or the newest of
    /// the heaviest device.
    pub fn push(&mut self, device: DeviceId, request: T) -> Option<T> {
        if self
            .flows
            .get(&device)
            .is_some_and(|it| it.waiting.len() >= self.limits.waiting_per_device as usize)
        {
            return Some(request);
        }
        self.arrivals += 1;
        let arrival = self.arrivals;
        self.change(device, |flow| flow.waiting.push_back((arrival, request)));
        let (.., heaviest) = *self.backlog.last().filter(|_| self.waiting > self.limits.waiting)?;
        self.change(heaviest, |flow| flow.waiting.pop_back()).map(|(_, request)| request)
    }

    /// The next request to send to the service, if there is room for one.
    pub fn pop(&mut self) -> Option<T> {
        if self.in_service >= self.limits.capacity {
            return None;
        }
        let device = self.backlog.iter().map(|(.., device)| *device).find(|it| self.has_room_for(*it))?;
        self.start(device);
        self.change(device, |flow| flow.waiting.pop_front()).map(|(_, request)| request)
    }

    /// Removes the waiting requests of a device that have been given up.
    pub fn withdraw(&mut self, device: DeviceId, is_given_up: impl Fn(&T) -> bool) {
        self.change(device, |flow| flow.waiting.retain(|(_, request)| !is_given_up(request)));
    }

    /// Frees a request's slot. It has no service time if it was never sent.
    pub fn finish(&mut self, device: DeviceId, service_time: Option<Duration>) {
        let average = |mean: f64, seconds: f64| mean + (seconds - mean) / 4.0;
        let first_request = self.change(device, |flow| {
            flow.in_service = flow.in_service.saturating_sub(1);
            let seconds = service_time?.as_secs_f64();
            flow.usage += seconds;
            let time = flow.request_time.map_or(seconds, |mean| average(mean, seconds));
            flow.request_time.replace(time).is_none().then_some(seconds)
        });
        if let Some(seconds) = first_request {
            self.typical.first_request = average(self.typical.first_request, seconds);
        }
    }

    /// It compares a device with the others, because a slow service raises the usage of all. Ask about a request that is
    /// not in the queue: a device without another one is never above its share.
    #[must_use]
    pub fn is_far_above_share(&self, device: DeviceId) -> bool {
        let typical = self.typical.usage.max(self.typical.request);
        let is_above = |flow: &Flow<T>| {
            flow.usage > FAR_ABOVE * typical && (flow.in_service > 0 || !flow.waiting.is_empty())
        };
        typical > 0.0 && self.flows.get(&device).is_some_and(is_above)
    }

    /// Lets recorded usage decay. Call it before each change.
    pub fn advance(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(self.decayed_at);
        if elapsed < DECAY_EVERY {
            return;
        }
        self.decayed_at = now;
        let request_times = || self.flows.values().filter_map(|flow| flow.request_time);
        let round: f64 = request_times().sum();
        self.typical.request = round / request_times().count().max(1) as f64;
        // A device's last request must still count when all others have had their turn.
        let half_life = (2.0 * round / f64::from(self.limits.capacity)).clamp(HALF_LIFE_MIN, HALF_LIFE_MAX);
        let factor = 0.5_f64.powf(elapsed.as_secs_f64() / half_life);
        self.flows.retain(|device, flow| {
            flow.usage *= factor;
            flow.update_rank(*device, self.typical, &mut self.backlog);
            let is_recent = flow.usage > NEGLIGIBLE * flow.request_time.unwrap_or(0.0);
            is_recent || flow.in_service > 0 || !flow.waiting.is_empty()
        });
        let mut usages = Vec::from_iter(self.flows.values().map(|flow| flow.usage));
        self.typical.usage = match usages.len().checked_sub(2) {
            Some(last_of_others) => *usages.select_nth_unstable_by(last_of_others / 2, f64::total_cmp).1,
            None => 0.0,
        };
    }

    /// Keeps the totals and the backlog in step with a flow.
    fn change<R>(&mut self, device: DeviceId, change: impl FnOnce(&mut Flow<T>) -> R) -> R {
        let new =
            || Flow { usage: 0.0, request_time: None, in_service: 0, waiting: VecDeque::new(), rank: None };
        let flow = self.flows.entry(device).or_insert_with(new);
        self.in_service -= flow.in_service;
        self.waiting -= flow.waiting.len() as u32;
        let result = change(flow);
        self.in_service += flow.in_service;
        self.waiting += flow.waiting.len() as u32;
        flow.update_rank(device, self.typical, &mut self.backlog);
        result
    }
}
