//! Test vectors of hardware keys: `vectors/hardware_key.json`. They wrap requests of `vectors/envelope.json`.

use data_encoding::HEXLOWER;
use events::identity::hardware_key::{SoftwareKey, digest_of};
use events::identity::key::PreSharedKey;
use events::license::ProofStatement;
use events::time::Timestamp;
use events::vocabulary::hardware_key::KeyFailure;
use events::vocabulary::rejection::RejectionReason;
use protocol::envelope::Refusal;
use protocol::envelope::refusal::append_proof;
use protocol::envelope::signed_request::{SignedRequest, encode_key_refusal, statement};
use serde_json::{Value, json};

const KEY_SEED: &[u8] = b"the hardware key of the test vectors";

fn vectors() -> Value {
    let envelope: Value = serde_json::from_str(include_str!("../../vectors/envelope.json")).unwrap();
    let bytes = |value: &Value| HEXLOWER.decode(value.as_str().unwrap().as_bytes()).unwrap();
    let pre_shared =
        PreSharedKey::from_bytes(bytes(&envelope["device"]["pre_shared_key"]).try_into().unwrap());
    let [activation, resume] = ["activation", "resume"].map(|kind| bytes(&envelope[kind]["message"]));
    let key = SoftwareKey::from_seed(KEY_SEED);

    let wrap = |request: &[u8]| {
        SignedRequest::encode(&pre_shared, request, key.public(), &key.sign(&digest_of(&statement(request))))
    };
    let signed = [&activation, &resume].map(
        |request| json!({ "request": HEXLOWER.encode(request), "message": HEXLOWER.encode(&wrap(request)) }),
    );
    let refusals = [(KeyFailure::Unsigned, resume.clone()), (KeyFailure::OtherKey, wrap(&resume))].map(|(cause, sent)| {
        let message = encode_key_refusal(&pre_shared, &sent, cause);
        json!({ "cause": cause as u8, "refused": HEXLOWER.encode(&sent), "message": HEXLOWER.encode(&message) })
    });
    let (app, nonce, at, token) = ("player".parse().unwrap(), [9; 32], 1_795_374_204_567, "a.license.token");
    let proven =
        ProofStatement { app: &app, nonce, at: Timestamp::from_millis(at), token }.for_hardware_key();
    let refusal = Refusal { reason: RejectionReason::NotAuthentic, retry_after_millis: 0 }.encode();
    json!({
        "pre_shared_key": envelope["device"]["pre_shared_key"],
        "private_key": HEXLOWER.encode(&digest_of(KEY_SEED)),
        "public_key": key.public(),
        "signed_requests": signed,
        "key_refusals": refusals,
        "session": {
            "app": app, "nonce": HEXLOWER.encode(&nonce), "at": at, "token": token,
            "hardware_proof": key.sign(&digest_of(&proven)).to_string(),
        },
        "proven_refusal": {
            "resume": HEXLOWER.encode(&resume),
            "message": HEXLOWER.encode(&append_proof(&refusal, &pre_shared, &resume)),
        },
    })
}

#[test]
fn the_hardware_key_vectors_match_the_implementation() {
    crate::golden::assert_vectors("hardware_key.json", &vectors());
}
