//! A fixture with one node, one nats-server that uses the auth callout, and terminal connections.

use async_nats::{Auth, Client, ConnectOptions, Event};
use events::identity::nkey::NatsKey;
use events::ids::LotId;
pub use ops_demo::cluster::REGION;
use std::future::ready;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests_lab::auth_callout::CalloutStage;
pub use tests_lab::auth_callout::{Terminal, signed};
use tokio::sync::mpsc;
use tokio::time::timeout;

pub const PATIENCE: Duration = Duration::from_secs(20);

pub struct World {
    stage: CalloutStage,
    dir: TempDir,
}

impl Deref for World {
    type Target = CalloutStage;

    fn deref(&self) -> &CalloutStage {
        &self.stage
    }
}

impl DerefMut for World {
    fn deref_mut(&mut self) -> &mut CalloutStage {
        &mut self.stage
    }
}

/// A connection, and the errors that the server reports on it.
pub struct Connection {
    pub client: Client,
    pub said: mpsc::UnboundedReceiver<Event>,
}

impl World {
    pub async fn new(terminals: u32) -> World {
        World::with_nodes(1, terminals).await
    }

    pub async fn with_nodes(nodes: u64, terminals: u32) -> World {
        let dir = tempfile::tempdir().unwrap();
        let (muster, nats_server) = (tests::muster(), tests::nats_server());

        World {
            stage: CalloutStage::set_up(&muster, &nats_server, dir.path(), nodes, terminals).await.unwrap(),
            dir,
        }
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn lot(&self) -> LotId {
        self.burned.lot
    }

    pub fn terminal(&self, number: usize) -> Terminal {
        self.stage.terminal(number).unwrap()
    }

    /// Logs in as a terminal does. Like a terminal, it retries, because the node may not have been listening yet.
    pub async fn enter(&self, terminal: &Terminal) -> Connection {
        let Terminal { device, key } = terminal;
        self.enter_by(|| by_key(&device.to_string(), key)).await
    }

    pub async fn enter_by(&self, options: impl Fn() -> ConnectOptions) -> Connection {
        let give_up = Instant::now() + PATIENCE;
        loop {
            match self.knock(options()).await {
                Ok(connection) => return connection,
                Err(error) => assert!(Instant::now() < give_up, "not let in: {error}"),
            }
        }
    }

    /// Makes one login attempt.
    pub async fn knock(&self, options: ConnectOptions) -> Result<Connection, String> {
        let (say, said) = mpsc::unbounded_channel();
        let tell = move |event| {
            let _nobody_listens = say.send(event);
            ready(())
        };
        let options = options.event_callback(tell).connection_timeout(Duration::from_secs(5));
        let client = options.connect(self.nats.url()).await.map_err(|error| error.to_string())?;
        Ok(Connection { client, said })
    }
}

/// Builds the login described in docs/internals/protocol.md: the user, its public key, and a signature of the connection's nonce.
pub fn by_key(user: &str, key: &NatsKey) -> ConnectOptions {
    let (user, key) = (user.to_owned(), key.clone());
    by_auth(move |nonce| signed(&user, &key, nonce))
}

pub fn by_auth(auth: impl Fn(&[u8]) -> Auth + Send + Sync + 'static) -> ConnectOptions {
    ConnectOptions::with_auth_callback(move |nonce| ready(Ok(auth(&nonce))))
}

impl Connection {
    /// Whether the server has ever closed this connection. The client may have reconnected since.
    pub async fn was_cut(&mut self) -> bool {
        self.client.flush().await.unwrap();
        std::iter::from_fn(|| self.said.try_recv().ok()).any(|event| matches!(event, Event::Disconnected))
    }

    /// Waits for an error from the server, and returns its text.
    pub async fn complaint(&mut self) -> String {
        self.until(|event| match event {
            Event::ServerError(error) => Some(error.to_string().to_lowercase()),
            _ => None,
        })
        .await
    }

    pub async fn until<T>(&mut self, wanted: impl Fn(&Event) -> Option<T>) -> T {
        let waiting = async {
            loop {
                let event = self.said.recv().await.expect("the connection lives");
                if let Some(found) = wanted(&event) {
                    return found;
                }
            }
        };
        timeout(PATIENCE, waiting).await.expect("the server says so within seconds")
    }
}
