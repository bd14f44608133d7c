//! Trust bundles, and their test vectors: `vectors/trust_bundle.json`.

use data_encoding::HEXLOWER;
use events::identity::key::SigningKey;
use events::ids::{ClusterId, DeviceId, Epoch};
use events::keyring::{ClusterPublic, HpkePublicKey};
use events::service::ServiceNotice;
use events::time::Timestamp;
use events::vocabulary::shared::{Factors, Legitimacy, Suite};
use protocol::envelope::{
    HeartbeatStatus, Pins, RequestDigest, ResumptionSecret, VerdictBody, VerdictTrailer,
};
use protocol::trust_bundle::{
    BundleError, RegionEndpoints, SignedBundle, TrustBundle, encode_request, encode_response,
};
use serde_json::{Value, json};

const CLUSTER: ClusterId = ClusterId::from_bytes([0x31; 16]);
const DEVICE: DeviceId = DeviceId::from_bytes([0x41; 16]);

fn key(byte: u8) -> SigningKey {
    SigningKey::from_bytes(&[byte; 48]).unwrap()
}

fn bundle() -> TrustBundle {
    let urls = ["tls://a.example:4222", "wss://a.example"].map(String::from).to_vec();
    TrustBundle {
        version: 7,
        revoked_through: 1,
        keys: ClusterPublic {
            cluster: CLUSTER,
            cluster_key: HpkePublicKey { id: 2, key: key(0x32).public() },
            import_key: HpkePublicKey { id: 3, key: key(0x33).public() },
            license_key: key(0x34).public(),
            checkpoint_key: key(0x35).public(),
        },
        endpoints: vec![RegionEndpoints { region: "eu".into(), own_servers: 1, urls }],
        authorities: vec![vec![0x30; 300]],
    }
}

fn signed(signers: &[u8], change: fn(&mut TrustBundle)) -> Vec<u8> {
    let mut bundle = bundle();
    change(&mut bundle);
    bundle.sign(&signers.iter().copied().map(key).collect::<Vec<_>>()).unwrap().as_bytes().to_vec()
}

/// As a terminal that lists key 1, and has version 6.
fn accept(bytes: &[u8]) -> Result<TrustBundle, BundleError> {
    SignedBundle::parse(bytes)?
        .accept(&[key(1).public()], CLUSTER, Some(&TrustBundle { version: 6, ..bundle() }))
        .cloned()
}

fn cases() -> Vec<Value> {
    let mut forged = signed(&[1], |_| ());
    forged[18] = 1;
    let cases = [
        ("accepted", signed(&[1], |_| ()), Ok(bundle())),
        ("accepted", signed(&[2, 1], |_| ()), Ok(bundle())),
        ("truncated", forged[..forged.len() - 1].to_vec(), Err(BundleError::Truncated)),
        ("signature", forged, Err(BundleError::Signature)),
        ("signer", signed(&[2], |_| ()), Err(BundleError::UnknownSigner)),
        (
            "cluster",
            signed(&[1], |it| it.keys.cluster = ClusterId::from_bytes([1; 16])),
            Err(BundleError::OtherCluster(ClusterId::from_bytes([1; 16]))),
        ),
        ("version", signed(&[1], |it| it.version = 6), Err(BundleError::NotNewer { version: 6, current: 6 })),
        ("revocation", signed(&[1], |it| it.revoked_through = 0), Err(BundleError::LiftsRevocation(1))),
    ];
    cases
        .into_iter()
        .map(|(result, bytes, expected)| {
            assert_eq!(accept(&bytes), expected);
            json!({ "result": result, "bundle": HEXLOWER.encode(&bytes) })
        })
        .collect()
}

fn verdicts() -> Vec<String> {
    let keys = ResumptionSecret::from_bytes([0x51; 48]).session_keys(DEVICE, Epoch(1), Suite::Aes256Gcm);
    let body = VerdictBody {
        index: 9,
        stamp: Timestamp::ZERO,
        status: HeartbeatStatus::Committed,
        legitimacy: Legitimacy::Legitimate,
        asks: Factors::NONE,
        interval_millis: 60_000,
        lease: 0,
        directive: None,
        notice: None,
    };
    let request = RequestDigest::of(b"heartbeat");
    let service = ServiceNotice::decode([7, 2, 0, 0, 0, 0, 0, 0, 0, 0]);
    [(None, None), (None, service), (Some("text".to_owned()), service)]
        .into_iter()
        .zip(1..)
        .map(|((words, service), nonce)| {
            let trailer = VerdictTrailer { words, service, bundle_version: Some(7) };
            let sealed = keys.seal_verdict_with(&request, [nonce; 12], &body, &trailer);
            assert_eq!(keys.verdict_trailer(&request, &sealed), trailer);
            HEXLOWER.encode(&sealed)
        })
        .collect()
}

#[test]
fn the_trust_bundle_vectors_match_the_implementation() {
    let TrustBundle { version, revoked_through, keys, endpoints, authorities } = bundle();
    let vectors = json!({
        "terminal": {
            "cluster": HEXLOWER.encode(CLUSTER.as_bytes()), "device": HEXLOWER.encode(DEVICE.as_bytes()),
            "signer": key(1).public(), "key_set": 2, "version": 6, "revoked_through": 1,
        },
        "contents": {
            "cluster": HEXLOWER.encode(CLUSTER.as_bytes()), "version": version, "revoked_through": revoked_through,
            "cluster_key": keys.cluster_key, "import_key": keys.import_key,
            "license_key": keys.license_key, "checkpoint_key": keys.checkpoint_key,
            "endpoints": endpoints, "authorities": [HEXLOWER.encode(&authorities[0])],
        },
        "cases": cases(),
        "request": HEXLOWER.encode(&encode_request(DEVICE, Pins { key_set: 2, bundle_version: 6 })),
        "response": HEXLOWER.encode(&encode_response(&signed(&[1], |_| ()))),
        "verdicts": { "secret": HEXLOWER.encode(&[0x51; 48]), "epoch": 1, "request": "heartbeat", "messages": verdicts() },
    });
    crate::golden::assert_vectors("trust_bundle.json", &vectors);
}

#[test]
fn no_prefix_and_no_changed_byte_is_accepted() {
    let bytes = signed(&[1], |it| it.authorities[0].truncate(4));
    assert!(accept(&bytes).is_ok());
    for at in 0..bytes.len() {
        assert_eq!(accept(&bytes[..at]), Err(BundleError::Truncated));
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(accept(&changed).is_err(), "byte {at}");
    }
}
