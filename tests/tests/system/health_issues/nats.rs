//! Tests health issues between terminals and nodes, with TLS and the NATS auth callout.

use super::observer::Observer;
use edge_agent::machine::Settings;
use nodes::auth_callout::{CalloutPublicKeys, SpeaksFor};
use nodes_api::health_issues::{
    GATE_FAILS, NATS_CERTIFICATE_EXPIRED, NATS_DROPS_ANSWERS, NATS_FULL, NATS_LOGIN_FLOOD, NATS_REFUSES,
    NATS_UNREACHABLE, NATS_UNTRUSTED, TERMINALS_REFUSED, TERMINALS_SILENT,
};
use ops_demo::children::Child;
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::nats::{User, spawn_server};
use ops_demo::cluster::sales::{import, issue_codes};
use ops_demo::cluster::{LocalCluster, LocalPlan, region};
use ops_demo::factory::{BurnedLot, burn};
use ops_demo::fleet::{FleetConnection, FleetOptions, task::specs};
use ops_install::cluster::certificates::{Authority, CertificateWithKey};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::task::JoinHandle;

const TERMINALS: u32 = 10;
const ALL: &[u64] = &[1, 2, 3];

/// A cluster whose server has TLS and can be started with any configuration.
struct Site {
    cluster: DevCluster,
    server: Option<Child>,
    fleet: Option<JoinHandle<()>>,
    /// The server's correct configuration.
    config: String,
    url: String,
    authority: Authority,
    public: events::keyring::ClusterPublic,
    gate: CalloutPublicKeys,
    shop: User,
    burned: BurnedLot,
    codes: Vec<String>,
    dir: TempDir,
}

impl Site {
    async fn start() -> Self {
        let (dir, programs) = (tempfile::tempdir().unwrap(), tests::programs());
        let plan = LocalPlan::new(&programs.muster, &programs.nats_server, dir.path(), 3);
        let local = LocalCluster::start(plan).await.unwrap();
        let shop = local.source(&region(), "shop", &SpeaksFor::Token("shop".to_owned())).unwrap();
        let LocalCluster { nodes: mut cluster, nats, public, keyring, .. } = local;
        let burned = burn(dir.path(), &public, TERMINALS, &|_| {}).await.unwrap();
        import(&cluster.api, &burned).await.unwrap();
        let codes = issue_codes(&cluster.api, dir.path(), TERMINALS).await.unwrap();
        let (url, at) = (nats.url(), dir.path().display());
        drop(nats);
        let authority =
            Authority::generate_for_nats(public.cluster, ops_present::times::this_year()).unwrap();
        std::fs::write(dir.path().join("nats-ca.pem"), &authority.own().certificate).unwrap();
        for (node, file) in (1..).zip(cluster.files.node_configs.clone()) {
            cluster.kill(node).unwrap();
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(
                file,
                text.replacen("[nats]\n", &format!("[nats]\nca_file = \"{at}/nats-ca.pem\"\n"), 1),
            )
            .unwrap();
        }
        let config = std::fs::read_to_string(dir.path().join("nats/nats.conf")).unwrap()
            + &format!("tls {{ cert_file: \"{at}/tls.pem\", key_file: \"{at}/tls.key\", timeout: 5 }}\n");
        let (server, fleet, gate) = (None, None, CalloutPublicKeys::of(&keyring));
        let mut site =
            Site { cluster, server, fleet, config, url, authority, public, gate, shop, burned, codes, dir };
        site.mend_server();
        site.cluster.launch().await.unwrap();
        site.mend_fleet().await;
        let heard = async || {
            Ok(site
                .cluster
                .statuses()
                .await
                .iter()
                .any(|it| it.terminals.values().any(|it| it.heard == u64::from(TERMINALS)))
                .then_some(()))
        };
        ops_demo::wait::answer("all terminals are heard", Duration::from_secs(90), heard).await.unwrap();
        site
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn certify(&self, authority: &Authority) {
        let certified = authority.certify_host("nats".to_owned(), vec!["127.0.0.1".to_owned()]).unwrap();
        std::fs::write(self.file("tls.pem"), certified.certificate).unwrap();
        std::fs::write(self.file("tls.key"), certified.key.as_bytes()).unwrap();
    }

    /// Starts the server anew, with these parts of its configuration replaced.
    fn restart_server(&mut self, changes: &[(&str, &str)]) {
        let config = changes.iter().fold(self.config.clone(), |config, (right, wrong)| {
            assert!(config.contains(right), "{right}");
            config.replace(right, wrong)
        });
        self.server = None;
        self.server = Some(spawn_server(&tests::nats_server(), &self.file("nats"), &config).unwrap());
    }

    fn mend_server(&mut self) {
        self.certify(&self.authority);
        self.restart_server(&[]);
    }

    /// Boots the terminals with these settings. They try again for ever, as agents do.
    async fn restart_fleet(&mut self, url: &str, password: &str) {
        if let Some(fleet) = self.fleet.take() {
            fleet.abort();
            let _aborted = fleet.await;
        }
        let connection = FleetConnection {
            url: url.to_owned(),
            user: self.shop.name.clone(),
            password: password.to_owned().into(),
            authority: Some(self.file("nats-ca.pem")),
            region: region(),
            source: self.shop.name.parse().unwrap(),
            token: "shop".to_owned(),
            traces_file: None,
        };
        let (cluster, firmware) = (Arc::new(self.public.clone()), Arc::new(self.burned.lot_firmware.clone()));
        let (terminals, codes, flash) =
            (self.burned.terminals.clone(), self.codes.clone(), self.file("flash"));
        self.fleet = Some(tokio::spawn(async move {
            loop {
                let options = FleetOptions {
                    connection: connection.clone(),
                    cluster: cluster.clone(),
                    firmware: firmware.clone(),
                    settings: Settings {
                        reply_timeout: 1_000,
                        backoff_first: 200,
                        backoff_max: 1_000,
                        ..Settings::default()
                    },
                    ramp: Duration::ZERO,
                    activating_max: None,
                    state_dir: Some(flash.clone()),
                    drain: Duration::ZERO,
                    progress_every: Duration::from_mins(1),
                };
                let terminals = specs(&terminals, &codes).unwrap();
                let _refused = ops_demo::fleet::run(options, terminals, std::future::pending(), |_| ()).await;
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }));
    }

    async fn mend_fleet(&mut self) {
        self.restart_fleet(&self.url.clone(), &self.shop.password.clone()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_expired_or_foreign_nats_server_is_reported_everywhere() {
    let mut site = Site::start().await;
    let mut observer = Observer::of(&site.cluster).await;

    // The nodes' connections stay open, as they do when a certificate expires.
    let own = site.authority.own();
    let own = CertificateWithKey { certificate: own.certificate.clone(), key: own.key.clone() };
    site.certify(&Authority::load_for_nats(site.public.cluster, own, 2010).unwrap());
    site.server.as_ref().unwrap().signal(libc::SIGHUP);
    observer.sees(&NATS_CERTIFICATE_EXPIRED, ALL, 5).await;
    assert!(observer.scrape(1).await.unwrap().contains("muster_nats_state{state=\"connected\"} 1"));
    site.mend_server();
    observer.sees_all_clear().await;

    site.server = None;
    observer.sees(&NATS_UNREACHABLE, ALL, 5).await;
    let status = observer.sees(&TERMINALS_SILENT, ALL, 5).await;
    assert!(status.contains("muster: NATS_UNREACHABLE"), "the cause comes first: {status}");

    site.certify(&Authority::generate(site.public.cluster, ops_present::times::this_year()).unwrap());
    site.restart_server(&[]);
    let status = observer.sees(&NATS_UNTRUSTED, ALL, 5).await;
    assert!(!status.contains(NATS_UNREACHABLE.code), "{status}");
    site.mend_server();
    observer.sees_all_clear().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_terminal_and_server_settings_are_reported_everywhere() {
    let mut site = Site::start().await;
    let mut observer = Observer::of(&site.cluster).await;

    let nobody = format!("nats://{}", ops_demo::ports::free(1).unwrap()[0]);
    site.restart_fleet(&nobody, &site.shop.password.clone()).await;
    observer.sees(&TERMINALS_SILENT, ALL, 5).await;
    site.restart_fleet(&site.url.clone(), "of last year").await;
    observer.sees(&TERMINALS_REFUSED, ALL, 5).await;

    let other = events::keyring::Keyring::generate(
        &mut platform::entropy::EntropyRng(&platform::entropy::OsEntropy),
        site.public.cluster,
    );
    site.restart_server(&[(&site.gate.xkey.clone(), &CalloutPublicKeys::of(&other).xkey)]);
    site.mend_fleet().await;
    assert!(observer.sees(&GATE_FAILS, ALL, 5).await.contains("does not match this keyring"));
    site.restart_server(&[("user: \"nodes\", password: \"", "user: \"nodes\", password: \"new")]);
    observer.sees(&NATS_REFUSES, ALL, 5).await;
    site.mend_server();
    observer.sees_all_clear().await;

    // Allow the nodes to reply to the server, but not to terminals.
    site.restart_server(&[(
        r#""*.*", "*.*.*", "*.*.*.*""#,
        r#""$SYS._INBOX.>", "_INBOX_gate.>", "muster.v1.networks""#,
    )]);
    observer.sees(&NATS_DROPS_ANSWERS, ALL, 5).await;
    site.mend_server();
    observer.sees_all_clear().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_at_its_connection_limit_is_reported_everywhere() {
    let mut site = Site::start().await;
    let mut observer = Observer::of(&site.cluster).await;
    site.restart_server(&[("tls { cert_file", "max_connections: 30\ntls { cert_file")]);
    site.mend_fleet().await;
    observer.sees_all_clear().await;
    // The server closes each of them after a few seconds.
    let connect_again_and_again = |_| {
        let address = site.url.replace("nats://", "");
        tokio::spawn(async move {
            loop {
                if let Ok(mut stream) = tokio::net::TcpStream::connect(&address).await {
                    let _closed = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        })
    };
    let _clients: Vec<_> = (0..40).map(connect_again_and_again).collect();
    observer.sees(&NATS_FULL, ALL, 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_flood_is_named_and_tls_is_not_blamed() {
    let mut site = Site::start().await;
    let mut observer = Observer::of(&site.cluster).await;
    site.restart_server(&[("timeout: 5 }", "timeout: 5, connection_rate_limit: 20 }")]);
    site.mend_fleet().await;
    observer.sees_all_clear().await;
    let address = site.url.replace("nats://", "");
    let _flood = tokio::spawn(async move {
        let mut pace = tokio::time::interval(Duration::from_millis(4));
        loop {
            pace.tick().await;
            let _closed = tokio::net::TcpStream::connect(&address).await;
        }
    });
    let status = observer.sees(&NATS_LOGIN_FLOOD, ALL, 0).await;
    assert!(!status.contains("NATS_SERVER_FAILS") && !status.contains("ca_file"), "{status}");
}
