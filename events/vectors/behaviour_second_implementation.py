"""Plays `behaviour.json` with the small agent of `reference_agent.py`, which was written from docs/internals/protocol.md alone.

Each case stands in for the network, the clock, the flash and the randomness of one terminal. What the agent sends must be the very
bytes of the case, and what it wrote before that must be what the case has on flash.

Run:  pip install -r requirements.txt; python3 behaviour_second_implementation.py
"""
import contextlib
import io
import json
import types
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

import reference_agent as reference
from reference_terminal import check_signature

SIGNATURE_AND_AFTER, AFTER_SIGNATURE = 96 + 52 + 32, 52 + 32


class Over(Exception):
    """The case has no more steps."""


class Case:
    def __init__(self, case, terminal):
        self.steps, self.terminal, self.kept = list(case["steps"]), terminal, None
        self.played = 0

    def next_sent(self, wanted=lambda step: True):
        step = next((step for step in self.steps if "sends" in step and wanted(step)), None)
        if step is None:
            raise Over
        return step

    # What the agent has for its clock, its randomness, its key and NATS.

    def monotonic(self):
        return self.next_sent()["at_ms"] / 1000

    def sleep(self, seconds):
        assert seconds >= 0

    def token_bytes(self, length):
        random = self.next_sent(lambda step: any(len(value) == 2 * length for value in step.get("random", [])))["random"]
        return bytes.fromhex(next(value for value in random if len(value) == 2 * length))

    def sign(self, key, message):
        """ECDSA may draw a random number: the case's own signature is taken, if it is one of this very message."""
        sealed = bytes.fromhex(self.next_sent(lambda step: step["sends"] == "activation")["message"])
        signature = sealed[-SIGNATURE_AND_AFTER:-AFTER_SIGNATURE]
        point = key.public_key().public_numbers()
        encoded = b"\x04" + point.x.to_bytes(48, "big") + point.y.to_bytes(48, "big")
        check_signature(encoded, message, signature)
        return signature

    def ask(self, kind, message, accept):
        while self.steps:
            step = self.steps.pop(0)
            assert step.get("sends") == kind, (step, kind)
            assert step["message"] == message.hex(), f"another {kind} than in step {self.played}"
            # A ticket is nothing that stands on the state, so what is written may be written before it or after.
            assert kind == "hello" or step["flash"] == self.kept, (kind, step["flash"], self.kept)
            self.played += 1
            while self.steps and "hears" in self.steps[0]:
                taken = accept(bytes.fromhex(self.steps.pop(0)["message"]))
                if taken is not None:
                    return taken, None
        raise Over


class Sealer:
    """HPKE with the case's ephemeral key."""

    def __init__(self, suite, case):
        self.suite, self.kem, self.case = suite, suite.kem, case

    def create_sender_context(self, receiver, **options):
        ephemeral = self.kem.derive_key_pair(self.case.token_bytes(48))
        return self.suite.create_sender_context(receiver, eks=ephemeral, **options)


def session_from(flash):
    return flash and {"epoch": flash["epoch"], "generation": flash["generation"], "secret": flash["resumption_secret"]}


def shown(state):
    """The agent's state in the words of the vectors."""
    session = lambda kept: kept and {
        "epoch": kept["epoch"], "suite": 1, "generation": kept["generation"], "resumption_secret": kept["secret"]}
    return {
        "boot_count": state["boot_count"], "highest_epoch": state["highest"], "current": session(state["current"]),
        "next": session(state["next"]), "next_spoken": state["spoken"], "activation_pending": state["activation"] is not None,
        "obeyed": list(state["obeyed"]), "restricted": state["restricted"],
    }


def play(case, vectors, suite):
    terminal, flash = vectors["terminal"], case["flash"]
    script = Case(case, terminal)
    reference.time = types.SimpleNamespace(monotonic=script.monotonic, sleep=script.sleep)
    reference.secrets = types.SimpleNamespace(token_bytes=script.token_bytes)
    reference.sign, reference.HPKE = script.sign, Sealer(suite, script)
    reference.CONDITION = terminal["condition"]

    agent = reference.Agent.__new__(reference.Agent)
    agent.identity = types.SimpleNamespace(
        device=reference.from_text(terminal["device"], 16),
        key=ec.derive_private_key(int(terminal["private_key"], 16), ec.SECP384R1()),
        pre_shared_key=bytes.fromhex(terminal["pre_shared_key"]),
        record=bytes.fromhex(terminal["record"]),
        components=b"".join(bytes([found["kind"]]) + bytes.fromhex(found["digest"]) for found in terminal["components"]),
    )
    agent.cluster, agent.firmware, agent.name = vectors["cluster"], terminal["firmware"], terminal["device"]
    agent.offered, agent.boot = case.get("offered", terminal["offered"]), bytes.fromhex(case["boot"])
    agent.state = {
        "boot_count": flash["boot_count"] + 1, "highest": flash["highest_epoch"], "current": session_from(flash["current"]),
        "next": session_from(flash["next"]), "spoken": flash["next_spoken"], "activation": None, "obeyed": flash["obeyed"],
        "restricted": flash["restricted"], "code_asked": False, "rekeyed": 0,
    }
    agent.keep = lambda: setattr(script, "kept", json.loads(json.dumps(shown(agent.state))))
    agent.bus = script
    agent.begin()
    agent.keep()
    with contextlib.redirect_stdout(io.StringIO()), contextlib.suppress(Over):
        agent.run(None, 1_000)
    assert not script.steps, f"{len(script.steps)} steps were not played"
    return script.played


def main():
    vectors = json.loads((Path(__file__).parent / "behaviour.json").read_text())
    suite, messages = reference.HPKE, 0
    for case in vectors["cases"]:
        try:
            messages += play(case, vectors, suite)
        except AssertionError as wrong:
            raise SystemExit(f"{case['says']}\n{wrong}") from wrong
    print(f"{len(vectors['cases'])} cases, {messages} messages: the reference agent does the same")


if __name__ == "__main__":
    main()
