"""Checks vectors/trust_bundle.json against docs/internals/protocol.md (4.7, 4.12, 5.16, 6.6), without any of our code."""

import hashlib
import io
import json
import pathlib
import struct
from typing import Any

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF


class Reader(io.BytesIO):
    def take(self, count: int) -> bytes:
        taken = self.read(count)
        if len(taken) < count:
            raise EOFError
        return taken

    def number(self, size: int = 1) -> int:
        return int.from_bytes(self.take(size), "little")

    def text(self) -> str:
        return self.take(self.number()).decode()


def parse(bundle: bytes) -> tuple[dict[str, Any], list[str]]:
    """Returns the contents and the signers."""
    reader = Reader(bundle)
    assert reader.number() == 1
    contents = {
        "cluster": reader.take(16).hex(),
        "version": reader.number(2),
        "revoked_through": reader.number(2),
        "cluster_key": {"id": reader.number(4), "key": reader.take(97).hex()},
        "import_key": {"id": reader.number(4), "key": reader.take(97).hex()},
        "license_key": reader.take(97).hex(),
        "checkpoint_key": reader.take(97).hex(),
        "endpoints": [
            {"region": reader.text(), "own_servers": reader.number(), "urls": [reader.text() for _ in range(reader.number())]}
            for _ in range(reader.number())
        ],
        "authorities": [reader.take(reader.number(2)).hex() for _ in range(reader.number())],
    }
    message, signers = b"muster v1 trust bundle\0" + bundle[: reader.tell()], []
    for _ in range(reader.number()):
        point, r, s = reader.take(97), int.from_bytes(reader.take(48), "big"), int.from_bytes(reader.take(48), "big")
        key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP384R1(), point)
        key.verify(utils.encode_dss_signature(r, s), message, ec.ECDSA(hashes.SHA384()))
        signers.append(point.hex())
    assert not reader.read()
    return contents, signers


def decide(bundle: bytes, terminal: dict[str, Any]) -> str:
    try:
        contents, signers = parse(bundle)
    except EOFError:
        return "truncated"
    except InvalidSignature:
        return "signature"
    checks = {
        "signer": terminal["signer"] in signers,
        "cluster": contents["cluster"] == terminal["cluster"],
        "version": contents["version"] > terminal["version"],
        "revocation": contents["revoked_through"] >= terminal["revoked_through"],
    }
    return next((name for name, passes in checks.items() if not passes), "accepted")


def main() -> None:
    vectors = json.loads((pathlib.Path(__file__).parent / "trust_bundle.json").read_text())
    terminal, verdicts = vectors["terminal"], vectors["verdicts"]
    for case in vectors["cases"]:
        assert decide(bytes.fromhex(case["bundle"]), terminal) == case["result"]

    device, response = bytes.fromhex(terminal["device"]), bytes.fromhex(vectors["response"])
    request = struct.pack("<4B16sIIHHQ", 1, 1, 1 << 7, 0, device, 0, 1 << 20, terminal["key_set"], terminal["version"], 0)
    assert request.hex() == vectors["request"]
    assert response[:2] == bytes([1, 18]) and parse(response[2:])[0] == vectors["contents"]

    info = b"muster v1 session down" + device + struct.pack("<IB", verdicts["epoch"], 1)
    cipher = AESGCM(HKDF(hashes.SHA384(), 32, None, info).derive(bytes.fromhex(verdicts["secret"])))
    for message, trailer in zip(map(bytes.fromhex, verdicts["messages"]), [0, 10, 250], strict=True):
        body = cipher.decrypt(message[10:22], message[22:], message[:22] + hashlib.sha384(verdicts["request"].encode()).digest())
        assert body[41 + trailer :] == struct.pack("<H", vectors["contents"]["version"])
    print("trust_bundle.json: all values agree")


if __name__ == "__main__":
    main()
