//! Tests renewing the files for the NATS connection while the agent runs.

use super::agent::Terminal;
use super::bus::{Bus, StrictServer};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

fn authority() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewed_ca_and_a_renewed_password_take_effect_without_a_restart() {
    let bus = Bus::start(81).await;
    let terminal = Terminal::new(&bus, 81);
    let (old, new, key) = (authority(), authority(), KeyPair::generate().unwrap());
    let certificate = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &new);
    terminal.write("tls.pem", &certificate.unwrap().pem());
    terminal.write("tls.key", &key.serialize_pem());
    let (certificate, key) = (terminal.path("tls.pem"), terminal.path("tls.key"));
    let config = format!(
        "tls {{ cert_file: {certificate:?}, key_file: {key:?} }}\nauthorization {{ user: shop, password: \"n3w-word\" }}"
    );
    let server = StrictServer::start(&config).await;
    terminal.write("password", "0ld-word\n");
    let files = "user = \"shop\"\npassword_file = \"password\"\nca_file = \"ca.pem\"";
    terminal.with_nats(&format!("url = \"{}\"\n{files}", server.url));

    let running = terminal.run_logging(&[]);
    terminal.logged("cannot connect until `ca_file` is fixed").await;
    terminal.write("ca.pem", "no certificate\n");
    terminal.logged("ca.pem`: it contains no PEM certificate").await;
    terminal.write("ca.pem", &old.pem());
    terminal.logged("invalid peer certificate").await;
    terminal.write("ca.pem", &new.pem());
    terminal.logged("authorization violation").await;
    terminal.write("password", "n3w-word\n");
    let log = terminal.logged("event=connected").await;
    assert!(!log.contains("-word"), "{log}");
    running.terminate().await;

    // The host name in the certificate is still verified.
    terminal.with_nats(&format!("url = \"{}\"", server.url.replace("127.0.0.1", "localhost")));
    let _running = terminal.run_logging(&[]);
    terminal.logged("not valid for name").await;
}
