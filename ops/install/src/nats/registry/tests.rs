//! Tests the registry and the files that it generates.

use super::*;
use events::ids::ClusterId;
use nodes_client::exit::USAGE;
use ops_present::exit_code::code_of;
use platform::entropy::{EntropyRng, OsEntropy};

fn registry(dir: &Path) -> Registry {
    Registry::create(dir, "home".parse().unwrap(), "0.0.0.0:4222", None, &OsEntropy).unwrap()
}

fn inbox(byte: u8) -> Inbox {
    Inbox::Device(DeviceId::from_bytes([byte; 16]))
}

#[test]
fn an_added_nats_user_stays_in_the_server_configuration_until_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut sources = registry(dir.path());
    let name = "shop-1".parse().unwrap();
    let file = sources.add(&name, inbox(1), &OsEntropy).unwrap();
    let config = || std::fs::read_to_string(dir.path().join("nats.conf")).unwrap();
    let password = std::fs::read_to_string(&file).unwrap();
    assert!(config().contains("muster.v1.home.up.shop-1.>") && config().contains(&password));

    let mut sources = Registry::load(dir.path()).unwrap();
    assert!(sources.remove(&name).unwrap() && !sources.remove(&name).unwrap());
    assert!(!config().contains("shop-1") && !file.exists());
    assert!(config().contains("muster.v1.*.up.>"), "the nodes stay");
}

#[test]
fn an_interrupted_removal_is_completed_by_the_next_removal() {
    let dir = tempfile::tempdir().unwrap();
    let mut sources = registry(dir.path());
    let (one, other) = ("shop-1".parse().unwrap(), "shop-2".parse().unwrap());
    let file = sources.add(&one, inbox(1), &OsEntropy).unwrap();
    std::fs::remove_file(file).unwrap();
    assert!(sources.remove(&one).unwrap(), "its password was gone before");

    let file = sources.add(&other, inbox(2), &OsEntropy).unwrap();
    let kept = std::fs::read(&file).unwrap();
    sources.remove(&other).unwrap();
    std::fs::write(&file, kept).unwrap();
    assert!(!Registry::load(dir.path()).unwrap().remove(&other).unwrap());
    assert!(!file.exists(), "the password is gone, too");
    assert!(!sources.remove(&NODES.parse().unwrap()).unwrap());
    assert!(dir.path().join("nodes.password").exists(), "the nodes' own stays");
}

#[test]
fn an_invalid_listen_address_is_refused_and_nothing_is_created() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().join("nats");
    let create = |listen| Registry::create(&dir, "home".parse().unwrap(), listen, None, &OsEntropy);
    for wrong in ["4222", "0.0.0.0:", "0.0.0.0:70000", "a\"\nauthorization {}:4222", ":4222", "h ost:4222"] {
        let error = create(wrong).err().expect(wrong);
        assert_eq!(code_of(&error), USAGE, "{error}");
        assert!(!dir.exists());
    }
    create("[::]:4222").unwrap();
}

#[test]
fn adding_a_nats_user_again_keeps_its_password_and_a_different_device_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut sources = registry(dir.path());
    let name = "shop-1".parse().unwrap();
    let file = sources.add(&name, inbox(1), &OsEntropy).unwrap();
    let password = std::fs::read(&file).unwrap();
    sources.add(&name, inbox(1), &OsEntropy).unwrap();
    assert_eq!(std::fs::read(&file).unwrap(), password);
    assert!(sources.add(&name, inbox(2), &OsEntropy).unwrap_err().to_string().contains("remove it first"));
    assert!(sources.add(&NODES.parse().unwrap(), inbox(2), &OsEntropy).is_err());
}

#[test]
fn the_server_certificate_stays_configured_when_users_are_added_or_removed() {
    let dir = tempfile::tempdir().unwrap();
    let tls = ServerTls::new("/etc/nats/tls.pem".into(), "/etc/nats/tls.key".into());
    let region = "home".parse().unwrap();
    Registry::create(dir.path(), region, "0.0.0.0:4222", Some(tls), &OsEntropy).unwrap();
    let encrypted = || {
        let config = std::fs::read_to_string(dir.path().join("nats.conf")).unwrap();
        config.contains("cert_file: \"/etc/nats/tls.pem\"")
            && config.contains("key_file: \"/etc/nats/tls.key\"")
    };
    assert!(encrypted());
    let name = "shop-1".parse().unwrap();
    Registry::load(dir.path()).unwrap().add(&name, inbox(1), &OsEntropy).unwrap();
    assert!(encrypted());
    Registry::load(dir.path()).unwrap().remove(&name).unwrap();
    assert!(encrypted());
}

/// nats-server rejects a reload that changes its login rate limit.
#[test]
fn the_login_limit_changes_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let (mut sources, tls) = (registry(dir.path()), ServerTls::new("a.pem".into(), "a.key".into()));
    let has = |limit: u32| {
        let config = std::fs::read_to_string(dir.path().join("nats.conf")).unwrap();
        config.contains(&format!("connection_rate_limit: {limit}\n"))
    };
    assert_eq!(code_of(&sources.limit(500).unwrap_err()), USAGE);
    sources.certify(tls.clone()).unwrap();
    assert!(has(250));
    sources.tls = Some(json::read(r#"{ "certificate": "released.pem", "key": "released.key" }"#).unwrap());
    sources.certify(tls.clone()).unwrap();
    assert!(has(1_000));
    sources.limit(500).unwrap();
    Registry::load(dir.path()).unwrap().certify(tls).unwrap();
    assert!(has(500));
}

#[test]
fn with_auth_callout_a_new_nats_user_does_not_change_the_server_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let mut sources = registry(dir.path());
    let (shop, gateway, monitor) =
        ("shop-1".parse().unwrap(), "gateway".parse().unwrap(), "monitor".parse().unwrap());
    sources.add(&shop, inbox(1), &OsEntropy).unwrap();
    let keyring = Keyring::generate(&mut EntropyRng(&OsEntropy), ClusterId::from_bytes([1; 16]));
    sources.open_gate(&keyring).unwrap();
    let config = || std::fs::read_to_string(dir.path().join("nats.conf")).unwrap();
    let before = config();
    assert!(before.contains("auth_callout") && before.contains("muster.v1.home.up.shop-1.>"));

    let mut sources = Registry::load(dir.path()).unwrap();
    let file = sources.add(&gateway, Inbox::Token("crowd".into()), &OsEntropy).unwrap();
    assert_eq!(config(), before);
    let password = std::fs::read_to_string(file).unwrap();
    let passwords = SourcePasswords::new(keyring.gate_secret(CalloutSecret::Passwords));
    let (source, _) = passwords.check("gateway", &password).expect("every node takes it");
    assert_eq!(source.as_str(), "home.gateway");
    assert!(sources.add(&GATE.parse().unwrap(), inbox(2), &OsEntropy).is_err());
    sources.add_static(&monitor, inbox(3), &OsEntropy).unwrap();
    assert!(config().contains("monitor") && !config().contains("gateway"));
}

#[test]
fn passwords_are_readable_only_by_their_owner() {
    use std::os::unix::fs::PermissionsExt as _;
    let dir = tempfile::tempdir().unwrap();
    let mut sources = registry(dir.path());
    sources.add(&"shop-1".parse().unwrap(), inbox(1), &OsEntropy).unwrap();
    for file in ["sources.json", "nats.conf", "shop-1.password", "nodes.password"] {
        let mode = std::fs::metadata(dir.path().join(file)).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{file}");
    }
}
