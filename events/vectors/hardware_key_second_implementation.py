"""Recomputes vectors/hardware_key.json from docs/internals/protocol.md (4.8, 4.11, 6.3), without any of our code."""

import hashlib
import hmac
import json
import pathlib

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551


def mac(pre_shared: bytes, label: bytes, message: bytes) -> bytes:
    key = HKDF(hashes.SHA384(), 48, None, label).derive(pre_shared)
    return hmac.digest(key, message, "sha384")[:16]


def verify(key: ec.EllipticCurvePublicKey, message: bytes, signature: bytes) -> None:
    r, s = int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big")
    assert len(signature) == 64 and s <= ORDER // 2, "low-S only"
    key.verify(utils.encode_dss_signature(r, s), message, ec.ECDSA(hashes.SHA256()))


def main() -> None:
    vectors = json.loads((pathlib.Path(__file__).parent / "hardware_key.json").read_text())
    pre_shared, point = bytes.fromhex(vectors["pre_shared_key"]), bytes.fromhex(vectors["public_key"])
    key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), point)
    private = ec.derive_private_key(int(vectors["private_key"], 16), ec.SECP256R1())
    assert private.public_key().public_numbers() == key.public_numbers()

    for signed in vectors["signed_requests"]:
        request, message = bytes.fromhex(signed["request"]), bytes.fromhex(signed["message"])
        signature = message[-80:-16]
        verify(key, b"muster v1 hardware key request\0" + request, signature)
        covered = bytes([1, 16]) + request + point + signature
        assert message == covered + mac(pre_shared, b"muster v1 signed request mac", covered)

    for refusal in vectors["key_refusals"]:
        head = bytes([1, 17, refusal["cause"]])
        tag = mac(pre_shared, b"muster v1 key refusal mac", head + bytes.fromhex(refusal["refused"]))
        assert refusal["message"] == (head + tag).hex()

    session = vectors["session"]
    statement = (
        b"muster v1 hardware key proof\0muster v1 license proof\0"
        + bytes([len(session["app"])])
        + session["app"].encode()
        + bytes.fromhex(session["nonce"])
        + session["at"].to_bytes(8, "little")
        + hashlib.sha384(session["token"].encode()).digest()
    )
    verify(key, statement, bytes.fromhex(session["hardware_proof"]))

    proven, not_authentic = vectors["proven_refusal"], bytes([1, 10, 2, 0, 0, 0, 0])
    proof = mac(pre_shared, b"muster v1 refusal proof", not_authentic + bytes.fromhex(proven["resume"]))
    assert proven["message"] == (not_authentic + proof).hex()
    print("hardware_key.json: all values agree")


if __name__ == "__main__":
    main()
