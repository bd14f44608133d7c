//! `muster authorizer` with real nodes and agents.

mod api;
mod cdn;
mod changes;
mod keyring;
mod outages;
mod relay;

use crate::support::{CommandOutput, muster};
use ops_demo::service::{AuthorizerProcess, Identity, Player, Site};
use ops_demo::wait;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tests::TemporaryStage;

const PATIENCE: Duration = Duration::from_mins(1);

fn socket_in(dir: &Path, agent: usize) -> PathBuf {
    dir.join(format!("agent-{agent}.sock"))
}

/// A cluster whose three agents answer players, and two authorizers.
struct Protected {
    staged: TemporaryStage,
    authorizers: [AuthorizerProcess; 2],
}

impl Protected {
    async fn start(nodes: u64) -> Self {
        let mut staged = tests::staged_on(nodes, &tests::programs(), 4).await;
        for (at, (home, agent)) in staged.stage.agents.iter_mut().enumerate() {
            agent.stop().await.unwrap();
            home.enable_license_socket(&socket_in(staged.dir.path(), at)).unwrap();
            *agent = home.run().unwrap();
        }
        let context = staged.stage.cluster.authorizer_context();
        let start = async |name| {
            let (dir, settings) = (staged.dir.path().join(name), "report_interval = \"1s\"");
            AuthorizerProcess::start(&tests::muster(), &context, &dir, settings).await.unwrap()
        };
        let authorizers = [start("first").await, start("second").await];
        Protected { staged, authorizers }
    }

    /// The player of an agent, with a session from the first authorizer.
    async fn player(&self, agent: usize) -> Player {
        let identity = Identity::Agent(self.socket(agent).await);
        let mut player = self.site(0).player(identity, [198, 18, agent as u8, 1].into());
        let reply = player.renew().await.unwrap();
        assert!(reply.is_ok(), "{reply:?}");
        player
    }

    /// Waits until the agent answers there.
    async fn socket(&self, agent: usize) -> PathBuf {
        let socket = socket_in(self.staged.dir.path(), agent);
        let answers =
            async || Ok(Identity::Agent(socket.clone()).session_request([0; 32]).await.ok().map(drop));
        wait::answer("the agent has a license token", PATIENCE, answers).await.unwrap();
        socket
    }

    fn site(&self, authorizer: usize) -> Site {
        Site::new(&self.authorizers[authorizer].url()).unwrap()
    }

    fn device(&self, agent: usize) -> String {
        self.staged.stage.agents[agent].0.device.to_string()
    }

    fn try_run(&self, line: &str) -> CommandOutput {
        let words: Vec<_> = ["--context", "context.json"].into_iter().chain(line.split(' ')).collect();
        muster(self.staged.dir.path(), &words)
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        let ran = self.try_run(line);
        assert_eq!(ran.code, 0, "{line}\n{}{}", ran.stdout, ran.stderr);
        ran.stdout
    }

    async fn read(&self, authorizer: usize, path: &str) -> Value {
        let anybody = self.site(authorizer).player(Identity::Agent("".into()), [198, 18, 99, 1].into());
        serde_json::from_str(&anybody.get_without_renewal(path).await.unwrap().body).unwrap()
    }

    /// Waits until both authorizers answer the player's current token like this, such as `403 revoked`.
    async fn expect(&self, player: &Player, expected: &str) {
        for authorizer in 0..2 {
            let mut player = player.clone();
            player.site = self.site(authorizer);
            let mut last = String::new();
            let answered = wait::answer(expected, PATIENCE, async || {
                last = player.get_without_renewal("/check").await?.to_string();
                Ok((last == expected).then_some(()))
            });
            assert!(answered.await.is_ok(), "authorizer {authorizer} answers {last}, not {expected}");
        }
    }

    async fn expect_health(&self, authorizer: usize, is_connected: bool) -> Value {
        let health = async || {
            Ok(Some(self.read(authorizer, "/health/ready").await)
                .filter(|it| it["connected"] == is_connected))
        };
        wait::answer("the health check shows the connection", PATIENCE, health).await.unwrap()
    }
}
