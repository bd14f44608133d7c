"""What a terminal is before it says anything, from docs/internals/protocol.md: numbers and primitives, the boot check, NATS.

Parts 1 to 3 of that page, for `reference_agent.py`.
"""
import base64
import binascii
import hashlib
import hmac
import json
import random
import secrets
import socket
import struct
import time
from urllib.parse import urlparse

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from pyhpke import AEADId, CipherSuite, KDFId, KEMId

HPKE = CipherSuite.new(KEMId.DHKEM_P384_HKDF_SHA384, KDFId.HKDF_SHA384, AEADId.AES256_GCM)
ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFC7634D81F4372DDF581A0DB248B0A77AECEC196ACCC52973
KINDS = ["soc-serial", "emmc-cid", "mac-address", "board-serial", "tpm-endorsement", "radio-serial", "panel-serial", "vendor-defined"]
REFUSAL = 10
REASONS = ["", "MALFORMED", "NOT_AUTHENTIC", "REPLAYED", "TICKET_REFUSED", "CODE_REFUSED", "RATE_EXCEEDED", "DOWNGRADE",
           "REPLY_SUBJECT", "OVERSIZED", "UNAVAILABLE", "EPOCH_STALE", "NOT_LICENSED"]
DEAD_EPOCH = ("EPOCH_STALE", "NOT_AUTHENTIC", "REPLAYED", "DOWNGRADE", "NOT_LICENSED")  # 5.4


# Part 1: conventions.

def u16(number): return struct.pack("<H", number)
def u32(number): return struct.pack("<I", number)
def u64(number): return struct.pack("<Q", number)
def sha384(message): return hashlib.sha384(message).digest()
def mac(key, message): return hmac.new(key, message, hashlib.sha384).digest()


def hkdf(salt, secret, info, length):
    prk, out, block, counter = mac(salt or bytes(48), secret), b"", b"", 1
    while len(out) < length:
        block = mac(prk, block + info + bytes([counter]))
        out, counter = out + block, counter + 1
    return out[:length]


def from_text(text, length):
    alphabet = "0123456789abcdefghjkmnpqrstvwxyz"
    bits = "".join(f"{alphabet.index(symbol):05b}" for symbol in text.split("_")[1])
    return int(bits[: length * 8], 2).to_bytes(length, "big")


def to_text(prefix, data):
    alphabet = "0123456789abcdefghjkmnpqrstvwxyz"
    bits = "".join(f"{byte:08b}" for byte in data)
    bits += "0" * (-len(bits) % 5)
    return prefix + "".join(alphabet[int(bits[at : at + 5], 2)] for at in range(0, len(bits), 5))


def sign(key, message):
    r, s = utils.decode_dss_signature(key.sign(message, ec.ECDSA(hashes.SHA384())))
    return r.to_bytes(48, "big") + min(s, ORDER - s).to_bytes(48, "big")


def check_signature(encoded_key, message, signature):
    r, s = int.from_bytes(signature[:48], "big"), int.from_bytes(signature[48:], "big")
    assert len(signature) == 96 and s <= ORDER // 2, "low-S only"
    key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP384R1(), encoded_key)
    key.verify(utils.encode_dss_signature(r, s), message, ec.ECDSA(hashes.SHA384()))


class Identity:
    """Part 2: the boot check. Whatever fails here leaves the terminal restricted; this agent ends then."""

    def __init__(self, config, place):
        firmware = json.loads((place / config["lot_firmware_file"]).read_text())
        record = (place / config["otp"]["record"]).read_bytes()[:240]
        lot_secret, factory = bytes.fromhex(firmware["lot_secret"]), bytes.fromhex(firmware["factory_key"])
        declaration = bytes.fromhex(firmware["declaration"])
        check_signature(factory, b"muster v1 lot declaration" + declaration[:-96], declaration[-96:])
        certificates = [bytes.fromhex(certificate) for certificate in firmware["certificates"]]
        station = next(c for c in certificates if sha384(c[5:102])[:4] == record[8:12] and c[1:5] == record[4:8])
        check_signature(factory, b"muster v1 station certificate" + station[:114], station[114:])
        check_signature(station[5:102], b"muster v1 otp record" + record[:144], record[144:])

        threshold, count = declaration[21], declaration[22]
        required = list(declaration[23 : 23 + count])
        optional = list(declaration[24 + count : 24 + count + declaration[23 + count]])
        found = {}
        for name, file in config["components"].items():
            value = (place / file).read_bytes().strip(b"\x00 \t\n\x0b\x0c\r")
            kind = KINDS.index(name) + 1
            found[kind] = bytes([kind]) + u16(len(value)) + value
        material = u16(32) + lot_secret + b"".join(found[kind] for kind in required)
        key = hkdf(record[16:32], material, b"muster v1 otp record", 32)
        plain = AESGCM(key).decrypt(bytes(12), record[32:144], record[:32])

        follow = lambda label, length: hkdf(b"muster v1 device seed", plain[:32], label, length)
        component_key = follow(b"muster v1 component key", 32)
        digests = {kind: mac(component_key, value)[:8] for kind, value in found.items()}
        burned = {kind: plain[32 + 8 * at : 40 + 8 * at] for at, kind in enumerate(required + optional)}
        matching = [kind for kind in optional if digests.get(kind) == burned[kind]]
        assert all(digests[kind] == burned[kind] for kind in required) and len(matching) >= threshold, "COMPONENT_MISMATCH"

        scalar = HPKE.kem.derive_key_pair(follow(b"muster v1 device key", 48))
        self.public_key = scalar.public_key.to_public_bytes()
        self.key = ec.derive_private_key(int.from_bytes(scalar.private_key.to_private_bytes(), "big"), ec.SECP384R1())
        self.pre_shared_key = follow(b"muster v1 pre-shared key", 48)
        self.nats_key = ed25519.Ed25519PrivateKey.from_private_bytes(follow(b"muster v1 nats nkey", 32))
        self.device = sha384(self.public_key)[:16]
        self.record = sha384(record)[:16]
        self.components = b"".join(bytes([kind]) + digests[kind] for kind in sorted(digests))


class Bus:
    """Part 3: just enough of the NATS protocol for requests on a plain connection."""

    def __init__(self, config, place, device, nats_key):
        url = urlparse(config["nats"]["url"])
        self.prefix = f"muster.v1.{config['region']}.up.{config.get('source', 'gate')}.{device}."
        self.inbox = f"_INBOX_{device}.{secrets.token_hex(8)}"
        self.socket, self.buffer, self.count = socket.create_connection((url.hostname, url.port), 10), b"", 0
        info = json.loads(self.line().removeprefix(b"INFO "))
        if "user" in config["nats"]:
            login = {"user": config["nats"]["user"], "pass": (place / config["nats"]["password_file"]).read_text().strip()}
        else:
            login = self.gate_login(device, nats_key, info["nonce"])
        self.socket.sendall(b"CONNECT " + json.dumps({"verbose": False, "protocol": 1, **login}).encode() + b"\r\n")
        self.socket.sendall(f"SUB {self.inbox}.* 1\r\nPING\r\n".encode())
        while (said := self.line()) != b"PONG":
            assert not said.startswith(b"-ERR"), said

    @staticmethod
    def gate_login(device, key, nonce):
        """3.1: who was given no user logs in by the key that follows from the seed."""
        public = b"\xa0" + key.public_key().public_bytes_raw()
        nkey = base64.b32encode(public + u16(binascii.crc_hqx(public, 0))).decode()
        signature = base64.urlsafe_b64encode(key.sign(nonce.encode())).decode().rstrip("=")
        return {"user": device, "nkey": nkey, "sig": signature}

    def take(self, done):
        while (length := done(self.buffer)) is None:
            more = self.socket.recv(65536)
            assert more, "NATS closed the connection"
            self.buffer += more
        taken, self.buffer = self.buffer[:length], self.buffer[length:]
        return taken

    def line(self):
        return self.take(lambda have: have.find(b"\r\n") + 2 if b"\r\n" in have else None)[:-2]

    def ask(self, kind, message, accept):
        """Sends the same bytes until `accept` takes an answer (5.7); every answer to any attempt counts.

        (answer, None), or (None, why nobody gave one): a refusal that nobody sealed, or None for silence.
        """
        self.count += 1
        reply, hints = f"{self.inbox}.{self.count}", 0
        for attempt in range(1, 9):
            head = f"PUB {self.prefix}{kind} {reply} {len(message)}\r\n".encode()
            self.socket.sendall(head + message + b"\r\n")
            until, refused = time.monotonic() + 5, None
            while (left := until - time.monotonic()) > 0 and (answer := self.answer(reply, left)) is not None:
                if (taken := accept(answer)) is not None:
                    return taken, None
                if len(answer) == 7 and answer[:2] == bytes([1, REFUSAL]):
                    refused, wait = REASONS[answer[2]], struct.unpack("<I", answer[3:])[0]
                    print(f"{kind}: {refused}, a hint; again in {wait} ms at the earliest")
                    time.sleep(min(wait / 1000, 300))
                    break
            hints += refused in DEAD_EPOCH
            if refused == "TICKET_REFUSED" or hints == (3 if kind == "heartbeat" else 1):
                return None, refused
            time.sleep(random.uniform(0, min(300, 2 ** (attempt - 1))))
        return None, None

    def answer(self, reply, within):
        self.socket.settimeout(within)
        try:
            while True:
                said = self.line()
                if said == b"PING":
                    self.socket.sendall(b"PONG\r\n")
                elif said.startswith(b"MSG "):
                    subject, length = said.split()[1].decode(), int(said.split()[-1])
                    payload = self.take(lambda have: length + 2 if len(have) >= length + 2 else None)[:-2]
                    if subject == reply:
                        return payload
        except TimeoutError:
            return None
