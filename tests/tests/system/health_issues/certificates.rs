//! Tests renewing every certificate from `cluster init` and `enrol` shortly before it expires, following the guide.

use super::observer::Observer;
use crate::support::{muster, muster_json};
use nodes_api::health_issues::{
    CERTIFICATE_ENDS, CERTIFICATE_ENDS_SOON, OPERATOR_CERTIFICATE_ENDS, OPERATOR_CERTIFICATE_ENDS_SOON,
};
use ops_demo::children::spawn;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

/// Signs the certificate `file` again, with its key, to end in so many days. An authority has no `hosts`.
fn shorten(dir: &Path, file: &str, hosts: &[&str], (authority, name): (&str, &str), days: u64) {
    let key = |file: &str| {
        KeyPair::from_pem(&std::fs::read_to_string(dir.join(file).with_extension("key")).unwrap())
    };
    let mut of_authority = CertificateParams::default();
    of_authority.distinguished_name.push(DnType::CommonName, name);
    of_authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let mut params = match hosts {
        [] => of_authority.clone(),
        _ => CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap(),
    };
    params.not_after = (SystemTime::now() + Duration::from_hours(24 * days + 12)).into();
    let signed = params.signed_by(&key(file).unwrap(), &Issuer::new(of_authority, key(authority).unwrap()));
    std::fs::write(dir.join(file).with_extension("pem"), signed.unwrap().pem()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_certificate_is_reported_a_month_and_a_week_before_expiry_until_it_is_renewed() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    ops_present::dirs::close_dir(dir).unwrap();
    let run = |words: &str| muster_json(dir, &words.split(' ').collect::<Vec<_>>());
    let [nats, peers, api] = crate::support::ports_of_a_small_cluster();
    let made = run(&format!(
        "cluster init --dir . --nodes 1 --auth-callout --nats-host 127.0.0.1:{nats} --peers-port {peers} --api-port {api}"
    ));
    let config = std::fs::read_to_string(dir.join("nodes/1/node.toml")).unwrap();
    let config = config.replacen("[api]\n", "[api]\nclient_authority = \"../../ca.pem\"\n", 1);
    std::fs::write(dir.join("nodes/1/node.toml"), config).unwrap();
    let cluster = made["cluster"].as_str().unwrap();
    let (members, servers) = (format!("muster {cluster}"), format!("nats of {cluster}"));
    shorten(dir, "nodes/1/node", &[&format!("node-1.{cluster}.muster"), "127.0.0.1"], ("ca", &members), 20);
    shorten(dir, "ca", &[], ("ca", &members), 6);
    let region = "home";
    shorten(dir, &format!("nats/{region}/tls"), &["127.0.0.1"], ("nats-ca", &servers), 3);
    shorten(dir, "nats-ca", &[], ("nats-ca", &servers), 29);

    let (mut server, mut node) = (Command::new(tests::nats_server()), Command::new(tests::muster()));
    server.args(["--config", "server.conf"]).current_dir(dir.join("nats/home"));
    node.args(["node", "--config", "nodes/1/node.toml"]).current_dir(dir);
    let server = spawn("nats-server", server, &dir.join("nats.log")).unwrap();
    let _node = spawn("node", node, &dir.join("node-1.log")).unwrap();
    let mut observer = Observer::with_context(&dir.join("context.json")).await;
    observer.sees(&CERTIFICATE_ENDS, &[1], 0).await;
    observer.sees(&CERTIFICATE_ENDS_SOON, &[1], 0).await;

    let as_operator = |name: &str, until: &str| {
        run(&format!("token certificate --dir . --name {name} --role viewer --until {until} --out {name}"));
        let ran = muster(dir, &["device", "list", "--context", &format!("{name}/context.json")]);
        assert_eq!(ran.code, 0, "{}", ran.stderr);
        ran.stderr
    };
    assert!(as_operator("kim", "20d").contains("your certificate"));
    assert!(as_operator("ada", "2d").contains("your certificate"));
    observer.sees(&OPERATOR_CERTIFICATE_ENDS, &[1], 0).await;
    let status = observer.sees(&OPERATOR_CERTIFICATE_ENDS_SOON, &[1], 0).await;
    for (health_issue, certificate, days) in [
        (&CERTIFICATE_ENDS, "/node.pem", 20),
        (&CERTIFICATE_ENDS, "/nats-ca.pem", 29),
        (&CERTIFICATE_ENDS_SOON, "/ca.pem", 6),
        (&CERTIFICATE_ENDS_SOON, &format!("nats-server 127.0.0.1:{nats}"), 3),
        (&OPERATOR_CERTIFICATE_ENDS_SOON, "viewer ada", 2),
    ] {
        let line = status.lines().find(|line| line.contains(&format!(" {}:", health_issue.code))).unwrap();
        let part = line.split(';').find(|part| part.contains(certificate));
        // `enrol` rounds up to the end of the day.
        let is_right =
            |part: &str| [days, days + 1].iter().any(|days| part.contains(&format!("in {days} days")));
        assert!(part.is_some_and(is_right), "{certificate}: {status}");
    }

    run("backup create --config nodes/1/node.toml --to backups");
    let restore_names_the_ca = || {
        let preview = run("backup restore --dry-run --config nodes/1/node.toml --from backups");
        preview["notes"].to_string().contains("/ca.pem")
    };
    assert!(restore_names_the_ca());

    run("cluster certify --dir . --authorities --out .");
    assert!(!restore_names_the_ca());
    run("cluster certify --dir . --node 1 --host 127.0.0.1 --out nodes/1");
    run("cluster certify --dir . --nats home --out nats/home");
    server.signal(libc::SIGHUP);
    assert!(["kim", "ada"].iter().all(|name| !as_operator(name, "90d").contains("your certificate")));
    observer.sees_all_clear().await;
}
