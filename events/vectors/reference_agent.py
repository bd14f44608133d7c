"""A small agent, written from docs/internals/protocol.md: a terminal that activates, beats, resumes after each start and answers challenges.

It is made to be read beside that page and to try a port against; it keeps the rules that are demanded of every agent, and leaves
out what an agent may leave out: spool, software update, license socket, TLS. Parts 1 to 3 of the page are in `reference_terminal.py`.

Run:  pip install -r requirements.txt
      python3 reference_agent.py agent.toml --code XXXXX-XXXXX-XXXXX-XXXXX-X --beats 5

`agent.toml` is that of `muster-agent` (docs/reference/agent-settings.md); the state lies in `reference.state` beside it.
"""
import argparse
import itertools
import json
import os
import random
import secrets
import struct
import time
import tomllib
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from pyhpke import KEMKey

from reference_terminal import (
    DEAD_EPOCH, HPKE, REASONS, Bus, Identity, from_text, hkdf, mac, sha384, sign, to_text, u16, u32, u64)

HELLO, ACTIVATION, ACTIVATION_ANSWER, RESUME, RESUME_ANSWER, HEARTBEAT, VERDICT = 1, 3, 4, 5, 6, 7, 8
AES_256_GCM = 1
OFFERED = 1 << AES_256_GCM | 1 << 4  # 3.2: one suite, and this agent answers challenges
LEGITIMACY = ["", "provisioned", "legitimate", "suspect", "restricted", "revoked", "retired"]
CONDITION = 0  # 4.6: all is well, and this agent reads no plans of updates
RESTRICT, REKEY, REVOKE, SUSPEND_LICENSE, REINSTATE = 3, 4, 5, 6, 10
HARDWARE, CODE = 1 << 1, 1 << 3  # factors, as a verdict asks for them


class Agent:
    def __init__(self, file):
        self.config, self.place = tomllib.loads(file.read_text()), file.parent
        self.identity, self.offered = Identity(self.config, self.place), OFFERED
        self.cluster = json.loads((self.place / self.config["cluster_file"]).read_text())
        self.firmware, self.file = self.config["firmware"], self.place / "reference.state"
        self.name = to_text("dev_", self.identity.device)
        self.state = {"boot_count": 0, "highest": 0, "current": None, "next": None, "spoken": False, "activation": None,
                      "obeyed": [0, 0, 0], "restricted": False, "code_asked": False, "rekeyed": 0}
        if self.file.exists():
            self.state |= json.loads(self.file.read_text())
        # Every start is a boot, counted before the first message (rule 8).
        self.boot = secrets.token_bytes(16)
        self.state["boot_count"] += 1
        self.keep()
        self.begin()
        self.bus = Bus(self.config, self.place, self.name, self.identity.nats_key)

    def begin(self):
        """What this start of the agent knows, and no flash."""
        self.started, self.number, self.demanded = time.monotonic(), 0, None
        self.rekey_due = None       # 5.3: when it may re-key on its own accord
        self.proofs, self.proof_due = 0, 0

    def keep(self):
        """5.1: whole or not at all, and on flash before anything that stands on it is sent."""
        new = self.file.with_suffix(".new")
        with open(new, "w", opener=lambda path, flags: os.open(path, flags, 0o600)) as out:
            out.write(json.dumps(self.state))
            out.flush()
            os.fsync(out.fileno())
        os.replace(new, self.file)
        folder = os.open(self.file.parent, os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)

    def header(self, kind, suite=0, epoch=0, sequence=0, acked=0, seen=0):
        return bytes([1, kind, suite, 0]) + self.identity.device + u32(epoch) + u32(sequence) + u32(acked) + u64(seen)

    def ticket(self):
        while True:
            answer, _ = self.bus.ask("hello", self.header(HELLO), lambda got: got if len(got) == 54 and got[1] == 2 else None)
            if answer:
                return answer[2:]

    # 4.2, 5.3: activation with a code, or a re-key without one.

    def activate(self, code=None):
        """The session that was granted; none if it was refused, given up, or granted to a seal of an earlier boot."""
        ticket = self.ticket()
        if code or not self.state["activation"]:
            self.state["activation"] = self.seal_activation(code, ticket)
            # Message and exporter are on flash; the code is on none (rule 18).
            self.keep()
        pending, tickets = self.state["activation"], 1
        exporter, gate = bytes.fromhex(pending["exporter"]), b"muster v1 activation gate"
        gate = hkdf(self.identity.device, self.identity.pre_shared_key, gate, 48)
        key = hkdf(b"", exporter, b"muster v1 activation answer", 32)
        while True:
            # A later ticket stands beside the same seal, which names the first one.
            message = bytes.fromhex(pending["sealed"]) + ticket
            message += mac(gate, message)[:32]
            answer, _ = self.bus.ask("activation", message, lambda got: self.open(key, ACTIVATION_ANSWER, message, got))
            if answer:
                break
            if tickets == 3 and not pending["has_code"] and self.newest():
                # A re-key never outlives its use: the session on flash goes on.
                self.state["activation"], self.rekey_due = None, time.monotonic() + 3600 + random.uniform(0, 600)
                self.keep()
                return None
            time.sleep(random.uniform(0, min(300, 2**tickets)))
            ticket, tickets = self.ticket(), tickets + 1
        self.state["activation"] = None
        # A re-key that was demanded counts as obeyed now, whatever the answer (5.6).
        self.state["obeyed"] = max(self.state["obeyed"], pending["directive"])
        if answer[1][0] == 2:
            self.keep()
            print(f"activation refused: {REASONS[answer[1][1]]}")
            return None
        if self.state["spoken"]:
            self.state["current"] = self.state["next"]
        session = self.enter(answer, pending["offered"], lambda nonce: (nonce, exporter, b"muster v1 resumption"))
        return session if pending["boot"] == self.boot.hex() else None

    def seal_activation(self, code, ticket):
        components = self.identity.components
        symbols = code.upper().replace("-", "")[:20].encode() if code else bytes(20)
        body = bytes([1 if code else 0]) + symbols + self.identity.record
        body += secrets.token_bytes(16) + sha384(b"muster v1 signed ticket" + ticket)[:16] + self.boot
        body += u32(self.state["boot_count"]) + u32(self.firmware) + u32(self.state["highest"])
        body += bytes([len(components) // 9]) + components
        head = self.header(ACTIVATION, self.offered) + u32(self.cluster["cluster_key"]["id"])
        point = bytes.fromhex(self.cluster["cluster_key"]["key"])
        receiver = KEMKey.from_pyca_cryptography_key(ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP384R1(), point))
        info = b"muster v1 activation" + from_text(self.cluster["cluster"], 16)
        enc, context = HPKE.create_sender_context(
            receiver, info=info, psk=self.identity.pre_shared_key, psk_id=self.identity.device)
        transcript = head + enc + context.seal(body, head)
        signature = sign(self.identity.key, b"muster v1 activation signature\0" + transcript)
        exporter = context.export(b"muster v1 exporter", 48)
        return {"sealed": (transcript + signature).hex(), "exporter": exporter.hex(), "boot": self.boot.hex(),
                "offered": self.offered, "has_code": bool(code), "directive": self.demanded or [0, 0, 0]}

    # 4.5, 5.4: resume.

    def newest(self):
        return self.state["next"] or self.state["current"]

    def source(self, ticket, refused):
        """The epoch to resume from. Never `current` once anything was sealed under `next` (rule 4), but after a restore."""
        spoken, restored = self.state["spoken"], struct.unpack("<I", ticket[:4])[0] > self.newest()["generation"]
        older = (restored or not spoken) and (refused % 2 == 0) != spoken
        return older and self.state["current"] or self.newest()

    def resume(self):
        refused, since = 0, 0
        for tries in itertools.count(1):
            ticket = self.ticket()
            source = self.source(ticket, refused)
            if source is self.state["next"] and not self.state["spoken"]:
                self.state["spoken"] = True
                self.keep()
            secret, nonce = bytes.fromhex(source["secret"]), secrets.token_bytes(16)
            bound = self.identity.device + u32(source["epoch"])
            head = self.header(RESUME, self.offered, source["epoch"]) + nonce + ticket
            body = self.boot + u32(self.state["boot_count"]) + u32(self.firmware)
            message = head + AESGCM(hkdf(nonce, secret, b"muster v1 resume" + bound, 32)).encrypt(bytes(12), body, head)
            key = hkdf(nonce, secret, b"muster v1 resume answer" + bound, 32)
            answer, hint = self.bus.ask("resume", message, lambda got: self.open(key, RESUME_ANSWER, message, got))
            if answer and answer[1][0] == 1:
                # The sealed answer proves that the cluster knows this epoch.
                self.state["current"] = source
                return self.enter(answer, self.offered, lambda server: (nonce + server, secret, b"muster v1 ratchet"))
            if (REASONS[answer[1][1]] if answer else hint) in DEAD_EPOCH:
                since = since if refused else time.monotonic()
                refused += 1
                # What nobody sealed counts only if it went on for a while (rule 9).
                if refused >= 6 and (answer or time.monotonic() - since > 900) and self.may_rekey():
                    if session := self.activate():
                        return session
                    refused = 0
            time.sleep(random.uniform(0, min(300, 2**tries)))

    def may_rekey(self):
        """On its own accord at most hourly, and with jitter (rule 6)."""
        now, rest = time.monotonic(), self.state["rekeyed"] + 3600 - time.time()
        if self.rekey_due is None:
            self.rekey_due = now + (rest if 0 < rest <= 3600 else 0) + random.uniform(0, 600)
        if now < self.rekey_due:
            return False
        self.state["rekeyed"], self.rekey_due = int(time.time()), None
        return True

    @staticmethod
    def open(key, kind, request, answer):
        """(log index, body) of a sealed answer to this very request; none of anything else."""
        if len(answer) < 38 or answer[:2] != bytes([1, kind]):
            return None
        try:
            body = AESGCM(key).decrypt(answer[10:22], answer[22:], answer[:22] + sha384(request))
        except InvalidTag:
            return None
        return struct.unpack("<Q", answer[2:10])[0], body

    def enter(self, answer, offered, derive):
        """4.3, 4.4: a grant becomes `next`, on flash, before anything is sealed under it (rule 5)."""
        index, grant = answer
        epoch, nonce, suite, generation = struct.unpack("<I32sBI", grant[1:42])
        assert offered & 0x0F & 1 << suite, "a suite that was not offered"
        salt, secret, label = derive(nonce)
        binding = bytes([1, offered, suite]) + self.identity.device + u32(epoch)
        secret = hkdf(salt, secret, label + binding, 48)
        self.state["next"] = {"epoch": epoch, "generation": generation, "secret": secret.hex()}
        self.state["spoken"], self.state["highest"] = False, max(self.state["highest"], epoch)
        self.learn(grant[54])
        self.keep()
        print(f"epoch {epoch} granted, {LEGITIMACY[grant[54]]}")
        return {"epoch": epoch, "secret": secret, "seen": index, "interval": struct.unpack("<I", grant[50:54])[0]}

    def learn(self, legitimacy):
        """Sealed legitimacy is the authority (5.6): on flash before anything else is sent."""
        restricted = legitimacy in (4, 5)
        if restricted != self.state["restricted"]:
            self.state["restricted"] = restricted
            self.keep()

    # 4.6, 4.7, 5.5: heartbeats.

    def beat(self, session, beats):
        bound = self.identity.device + u32(session["epoch"]) + bytes([AES_256_GCM])
        up = AESGCM(hkdf(b"", session["secret"], b"muster v1 session up" + bound, 32))
        down = hkdf(b"", session["secret"], b"muster v1 session down" + bound, 32)
        self.state["spoken"] = True
        self.keep()
        time.sleep(random.uniform(0, session["interval"] / 1000))
        for sequence in range(1, beats + 1):
            left = time.monotonic()
            self.number += 1
            head = self.header(HEARTBEAT, AES_256_GCM, session["epoch"], sequence, sequence - 1, session["seen"])
            generation, index, ordinal = self.state["obeyed"]
            body = u32(self.number) + u32(int(left - self.started)) + u32(self.firmware) + bytes([CONDITION])
            body += u32(generation) + u64(index) + u16(ordinal)
            message = head + up.encrypt(bytes(8) + u32(sequence), body, head)
            answer, _ = self.bus.ask("heartbeat", message, lambda got: self.open(down, VERDICT, message, got))
            if answer is None:
                return "stale"
            index, verdict = answer
            session["seen"] = max(session["seen"], index)
            status, stands, _, interval, _ = struct.unpack("<BBQII", verdict[:18])
            legitimacy, asks = stands & 0x0F, stands >> 4
            print(f"heartbeat {sequence}: {['', 'committed', 'retried', 'epoch-stale'][status]} at {index}, {LEGITIMACY[legitimacy]}")
            self.learn(legitimacy)
            demanded = self.obey(verdict)
            if status == 3:
                return "stale"
            if self.state["next"] and self.state["next"]["epoch"] == session["epoch"]:
                # A verdict under it: the epoch before is of no use any more (rule 5).
                self.state["current"], self.state["next"], self.state["spoken"] = self.state["next"], None, False
                self.keep()
            if demanded or self.must_prove(asks):
                return "re-key"
            time.sleep(max(0, min(max(interval, 50), 604_800_000) / 1000 - (time.monotonic() - left)))
        return "done"

    def obey(self, verdict):
        """5.6: only what is newer than all that was obeyed; what is not known is ignored (4.7)."""
        generation, index, ordinal, operation, expires = struct.unpack("<IQHBQ", verdict[18:41])
        name, stamp = [generation, index, ordinal], struct.unpack("<Q", verdict[2:10])[0]
        if operation == 0 or name <= self.state["obeyed"] or 0 < expires < stamp:
            return False
        if operation == REKEY:
            self.demanded = name
            # One that was given up rests for its hour, though the verdicts go on to demand it.
            return self.rekey_due is None or time.monotonic() >= self.rekey_due
        if operation in (RESTRICT, REVOKE, SUSPEND_LICENSE, REINSTATE):
            self.state["restricted"] = {RESTRICT: True, REVOKE: True, REINSTATE: False}.get(operation, self.state["restricted"])
            self.state["obeyed"] = name
            self.keep()
        print(f"directive {name}: operation {operation}")
        return False

    def must_prove(self, asks):
        """5.13: whether to re-key now, since that proves everything but the code. Verdicts repeat what is still asked for."""
        if bool(asks & CODE) != self.state["code_asked"]:
            self.state["code_asked"] = bool(asks & CODE)
            self.keep()
            if asks & CODE:
                print("the cluster asks for the activation code: start again with --code")
        if not asks & ~CODE:
            self.proofs = self.proof_due = 0
            return False
        if time.monotonic() < self.proof_due:
            return False
        if asks & HARDWARE:
            try:
                # As at a boot: what differs now ends this agent.
                self.identity = Identity(self.config, self.place)
            except OSError as unread:
                print(f"what cannot be read proves nothing: {unread}")
                return False
        self.proof_due = time.monotonic() + min(60 * 2**self.proofs, 3600)
        self.proofs += 1
        print("proving what the cluster asks for")
        return True

    def may_redeem(self):
        return not self.state["restricted"] or self.state["code_asked"]

    def run(self, code, beats):
        if code and not self.may_redeem():
            raise SystemExit("restricted: software update only, no code is redeemed (5.8)")
        session = self.start(code)
        while (ended := self.beat(session, beats)) != "done":
            session = (self.activate() if ended == "re-key" else None) or self.resume()

    def start(self, code):
        """5.2: an activation, else the session on flash, else a re-key, which heals a lost state."""
        pending = self.state["activation"]
        if pending and pending["has_code"] and not self.may_redeem():
            pending = self.state["activation"] = None
            self.keep()
        if code or pending or not self.newest():
            if session := self.activate(code):
                return session
            if not self.newest():
                raise SystemExit("no session: start with --code")
        return self.resume()


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("config", type=Path)
    arguments.add_argument("--code", help="activate with this code; without one a licensed terminal re-keys")
    arguments.add_argument("--beats", type=int, default=1_000_000, help="end after so many heartbeats")
    given = arguments.parse_args()
    agent = Agent(given.config.resolve())
    print(agent.name)
    agent.run(given.code, given.beats)


if __name__ == "__main__":
    main()
