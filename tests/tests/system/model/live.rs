//! The billing actions and the same model, as the workload of a real cluster.

use super::action::{Action, CUSTOMERS, Step, draw};
use super::client::{Client, Request, Role};
use super::customer::MINUTE;
use super::office::{Cluster, Model};
use super::outcome::{Outcome, was_taken};
use events::ids::DeviceId;
use events::keyring::Keyring;
use nodes_client::context::Context;
use serde_json::Value;
use std::sync::Arc;
use tests::wait::until_true;

struct LiveCluster(Client, Arc<Keyring>);

impl LiveCluster {
    fn of(context: &Context) -> Self {
        LiveCluster(
            Client::of(context),
            ops_replay::read_keyring(context.keyring.as_ref().unwrap()).unwrap().into(),
        )
    }
}

impl Cluster for LiveCluster {
    const TOLERANCE: u64 = 2 * MINUTE;
    const OVERLAP: u64 = Self::TOLERANCE;

    /// Retries during an election.
    fn send(&mut self, request: &Request) -> (u16, Value) {
        let mut request = request.clone();
        request.headers.push(("Muster-Read", "current".into()));
        let mut response = Default::default();
        let send = until_true("a response", async || {
            response = self.0.send(&request).await;
            !matches!(response.0, 503 | 504)
        });
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(send));
        response
    }

    fn log(&mut self, _: &[events::vocabulary::Event]) -> (u64, projector::Outcome) {
        unreachable!("a real cluster has the newest feature level")
    }

    fn keyring(&self) -> Arc<Keyring> {
        self.1.clone()
    }

    fn now(&mut self) -> u64 {
        let request =
            Request { token: Role::Reader.token(), path: "/v1/status".into(), ..Request::default() };
        self.send(&request).1["stamp"].as_u64().unwrap()
    }

    fn device(&mut self, _: usize) -> Option<DeviceId> {
        None
    }
}

pub struct Workload {
    model: Model<LiveCluster>,
    steps: Box<dyn Iterator<Item = (usize, Step)>>,
}

impl Workload {
    /// The nodes must have the model's [logins](super::logins).
    pub fn start(context: &Context, seed: u64) -> Self {
        let mut model = Model::new(LiveCluster::of(context), projector::SNAPSHOT_VERSION);
        model.define_plans(false).unwrap();
        let steps = (seed..)
            .flat_map(|seed| draw(seed, 10))
            .filter(|step| step.2.is_billing() && !matches!(step.2, Action::Import(7..)));
        Workload { model, steps: Box::new(steps.enumerate()) }
    }

    /// Takes steps until the cluster has accepted this many.
    pub fn work(&mut self, context: &Context, count: usize) {
        self.model.cluster = LiveCluster::of(context);
        let mut taken = 0;
        while taken < count {
            let (number, step) = self.steps.next().unwrap();
            taken += usize::from(self.step(number, step));
        }
        self.check();
    }

    pub fn note_backup(&mut self) {
        self.model.note_backup();
    }

    /// The restored cluster must have exactly the state of the backup. The shop then repeats its later changes.
    pub fn recover(&mut self, context: &Context) {
        self.model.cluster = LiveCluster::of(context);
        let lost = self.model.roll_back();
        self.check();
        for (number, step) in lost {
            self.step(number, step);
        }
    }

    fn step(&mut self, number: usize, step: Step) -> bool {
        let step = self.model.available(step);
        self.model.begin(number, step);
        let outcome = self.model.bill(step.2).map(|()| self.model.repeat_after_restore(step));
        self.expect(was_taken(outcome))
    }

    fn check(&mut self) {
        let outcome = (0..CUSTOMERS).try_for_each(|customer| self.model.check_paid_time(customer));
        self.expect(outcome);
    }

    fn expect<T>(&self, outcome: Outcome<T>) -> T {
        outcome.unwrap_or_else(|stop| panic!("{stop:?} after:\n{}", self.model.trace.join("\n")))
    }
}
