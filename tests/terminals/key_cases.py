"""Slow, failed and replaced chips: docs/terminals/hardware-keys.md."""

import json
import signal
import socket
import socketserver
import struct
import subprocess
import threading
import time
from pathlib import Path

from fleet import (
    QUICK,
    ROOT,
    SITE,
    Cluster,
    Terminal,
    muster,
    start,
    stop,
    throughout,
    until,
)
from wire import shell

SHORT_TIMERS = "grace_ms = 2000\n[timing]\nbackoff_max_ms = 2000" if QUICK else ""
TPM_WARNINGS = [0x904, 0x909, 0x920, 0x923]
TPM_SIGN = 0x15D


def start_tpm(name):
    shell(f"mkdir -p {name}; rm -f {name}/socket")
    process = start(name, f"swtpm socket --tpm2 --tpmstate dir={name} --server type=unixio,path={name}/socket --flags not-need-init")
    until("the TPM has started", Path(name, "socket").exists)
    return process


def use_tpm(terminal, name, settings=SHORT_TIMERS):
    terminal.configure(tables=f'[hardware_key]\ntpm = "../{name}/socket"\n{settings}')


def bound_terminal(settings=SHORT_TIMERS):
    terminal = Terminal()
    use_tpm(terminal, "tpm", settings)
    terminal.activate()
    muster(f"device bind {terminal.device} --reason test --yes")
    return terminal


def token(terminal, options=""):
    return terminal.run(f"access-token --url {SITE} --file {terminal.name}/token {options}")


def until_refused(terminal):
    until("the key is refused", lambda: terminal.state()["why_not"] == "HARDWARE_KEY")


def fails(script):
    return subprocess.run(["bash", "-c", script], check=False).returncode != 0


def case_busy_tpm():
    Cluster().start_site()
    tpm, terminal = start_tpm("tpm"), bound_terminal(settings="")
    valid = token(terminal)
    session = Path(terminal.name, "token.session")
    if QUICK:
        session.write_text(json.dumps(json.loads(session.read_text()) | {"due_at": 0}))
    else:
        time.sleep(json.loads(token(terminal, "--json"))["renew_in"] + 1)
    tpm.send_signal(signal.SIGSTOP)
    throughout(10, "it keeps its token", lambda: token(terminal) == valid and terminal.state()["play"])
    assert terminal.state()["hardware_key_retrying"]
    tpm.send_signal(signal.SIGCONT)
    until("the token is renewed", lambda: token(terminal) != valid)

    # The TPM appears late at boot.
    terminal.stop()
    stop(tpm)
    terminal.start()
    throughout(4, "it plays", lambda: terminal.state()["play"])
    assert terminal.device not in shell("muster device list --hardware-key refused")
    start_tpm("tpm")
    throughout(3, "it plays", lambda: terminal.state()["play"])
    token(terminal, "--renew")


def read_tpm_message(connection):
    header = connection.recv(6, socket.MSG_WAITALL)
    return header and header + connection.recv(int.from_bytes(header[2:], "big") - len(header), socket.MSG_WAITALL)


def start_warning_relay(name, chip):
    """Answers each command with every warning before it forwards it. Returns the growing list of forwarded command codes.

    Each connection starts with the first warning again, so an agent that only retries the whole signature never succeeds.
    """
    forwarded = []

    def relay(agent, *_):
        with socket.socket(socket.AF_UNIX) as tpm:
            tpm.connect(f"{chip}/socket")
            while command := read_tpm_message(agent):
                for warning in TPM_WARNINGS:
                    agent.sendall(struct.pack("!HII", 0x8001, 10, warning))
                    if read_tpm_message(agent) != command:
                        print(f"the agent did not retry after {warning:#x}")
                        return
                forwarded.append(int.from_bytes(command[6:10], "big"))
                tpm.sendall(command)
                agent.sendall(read_tpm_message(tpm))

    Path(name).mkdir()
    threading.Thread(target=socketserver.UnixStreamServer(f"{name}/socket", relay).serve_forever, daemon=True).start()
    return forwarded


def case_tpm_warnings():
    Cluster().start_site()
    start_tpm("tpm")
    terminal = bound_terminal(settings="")
    terminal.stop()
    forwarded = start_warning_relay("relay", "tpm")
    use_tpm(terminal, "relay", settings="")
    assert "HARDWARE_KEY_WORKS" in terminal.doctor()
    terminal.start()

    def is_healthy():
        state = terminal.state()
        return state["play"] and not state["hardware_key_retrying"]

    def renews():
        signatures = forwarded.count(TPM_SIGN)
        return token(terminal, "--renew") and forwarded.count(TPM_SIGN) > signatures

    # The full run outlasts the grace period.
    for _ in range(2 if QUICK else 12):
        throughout(3, "the key is neither failed nor retrying", is_healthy)
        assert renews() and is_healthy()
    assert terminal.device not in shell("muster device list --hardware-key refused")
    assert "the hardware key" not in Path(f"{terminal.name}.log").read_text(), "no failure is logged"
    print(f"{forwarded.count(TPM_SIGN)} signatures despite {len(forwarded) * len(TPM_WARNINGS)} warnings")


def case_chip_recovers_offline():
    Cluster().start_site()
    tpm, terminal = start_tpm("tpm"), bound_terminal()
    stop(tpm)
    until("a player gets no token", lambda: not token(terminal, "--renew || true"))
    until_refused(terminal)
    terminal.wire.open_ports = {8080}
    if not QUICK:
        time.sleep(120)
    start_tpm("tpm")
    until("it plays", lambda: terminal.state()["play"])
    token(terminal, "--renew")


def case_replaced_chip():
    cluster = Cluster("--heartbeat 2s" if QUICK else "")
    cluster.start_site()
    for name in ["tpm", "spare", "pirate"]:
        start_tpm(name)
    owner = Terminal()
    use_tpm(owner, "tpm")
    owner.activate()
    node = "--config cluster/nodes/1/node.toml"
    shell(f"muster backup create {node} --to backups; muster device bind {owner.device} --reason test")
    owner.stop()
    copy = Terminal(owner)
    for terminal, chip in [(copy, "pirate"), (owner, "spare")]:
        use_tpm(terminal, chip)
        terminal.start()
        until_refused(terminal)

    def replace_key():
        muster(f"device bind {owner.device} --replace --key {owner.run('hardware-key public').strip()} --reason test")
        until("only the owner is served", lambda: token(owner, "--renew") and not token(copy, "--renew || true") and owner.state()["play"], 180)
        until("the copy has lost its session", lambda: not copy.state()["play"], 300)
        throughout(3 if QUICK else 200, "the owner plays", lambda: owner.state()["play"])
        assert token(owner, "--renew") and not owner.state()["ask_code"] and muster("flag list") == []

    def restore():
        stop(cluster.nodes[0])
        shell(f"rm -r cluster/nodes/1/data; muster backup restore {node} --from backups --until latest")
        cluster.nodes[0] = cluster.start_node(1)

    replace_key()
    restore()
    until("the restore has admitted the copy", lambda: copy.state()["play"])
    time.sleep(8 if QUICK else 300)
    replace_key()

    # After another restore, both terminals need a re-key, and the copy uses up the three that are allowed.
    owner.stop()
    copy.stop()
    restore()
    for is_running in [False, True, True]:
        if is_running:
            copy.stop()
        shell(f"rm -r {copy.name}/state/*; : >{owner.name}.log")
        copy.start()
        until("the copy has a session", lambda: copy.state()["play"])
    owner.start()
    until("the owner's re-key is refused", lambda: "re-key is delayed" in Path(f"{owner.name}.log").read_text())
    replace_key()


def case_many_failed_chips():
    Cluster("--heartbeat 2s" if QUICK else "")
    tpm, terminals = start_tpm("tpm"), [bound_terminal() for _ in range(10)]
    stop(tpm)

    def is_reported():
        return "HARDWARE_KEYS_REFUSED" in shell("muster status --json || true")

    for group in [terminals[1:], terminals[:1]]:
        assert not is_reported()
        for terminal in group:
            terminal.stop()
            terminal.start()
        until_refused(group[-1])
        time.sleep(5 if QUICK else 150)
    until("the health issue is raised", is_reported)

    # Once unbound, a dead key is neither listed nor bound again.
    terminals[0].stop()
    muster(f"device unbind {terminals[0].device} --reason test --yes")
    assert "dev_" not in shell("muster device list --hardware-key proven")
    Path("list").write_text(terminals[0].device)
    assert fails("muster device bind --list list --reason test --yes")
    bound = shell("muster device list --hardware-key bound")
    assert [it.device in bound for it in terminals[:2]] == [False, True]


def case_pkcs11_pin():
    Cluster()
    terminal, here = Terminal(), Path.cwd()
    shell(f"""
        mkdir -p token slow; echo "directories.tokendir = $PWD/token" >softhsm.conf
        echo "export MODULE=/usr/lib/softhsm/libsofthsm2.so TOKEN=box KEY_ID=01 PIN=1234 SOFTHSM2_CONF=$PWD/softhsm.conf" >token.conf
        echo "WRONG_PIN=$PWD/{terminal.name}/state/wrong-pin" >>token.conf
        . ./token.conf
        softhsm2-util --init-token --free --label box --pin 1234 --so-pin 5678
        pkcs11-tool --module $MODULE --token-label box --login --pin 1234 --keypairgen --key-type EC:prime256v1 --id 01
    """)
    terminal.configure(tables=f'[hardware_key]\nhelper = ["{ROOT}/edge-agent/examples/hardware-key/pkcs11.sh", "{here}/token.conf"]')
    assert "HARDWARE_KEY_WORKS" in terminal.doctor()
    assert not list(Path(terminal.name, "state").iterdir()), "a check leaves nothing behind"

    Path("slow/pkcs11-tool").write_text(f'#!/bin/sh\ncase $* in *--login*) echo >>{here}/logins; sleep 5;; esac\nexec /usr/bin/pkcs11-tool "$@"\n')
    shell("chmod +x slow/*; echo PIN=9999 PATH=$PWD/slow:/usr/bin:/bin >>token.conf")
    terminal.activate()
    time.sleep(8 if QUICK else 90)
    assert "HARDWARE_KEY_FAILED" in terminal.doctor() and Path("logins").read_text() == "\n"

    # Another wrong PIN, on a token that reports it as a general error.
    shell("""sed -i 's/sleep 5/:/; s/^exec .*/set -o pipefail; & 2>\\&1 | sed s,PIN_INCORRECT,GENERAL_ERROR,/; s,/sh,/bash,' slow/*; echo PIN=8888 >>token.conf""")
    assert all("HARDWARE_KEY_FAILED" in terminal.doctor() for _ in range(3)) and Path("logins").read_text() == "\n\n"


def case_firmware_breaks_the_tpm():
    Cluster()
    terminal, here = Terminal(), Path.cwd()
    start_tpm("tpm")
    start_tpm("reseeded")
    shell(f"""mkdir bin run; printf '#!/bin/sh\\ntouch {here}/"$1"\\n' >bin/mender-update; chmod +x bin/*; ln -s "$(command -v muster-agent)" bin""")
    script = ["/usr/bin/env", f"PATH={here}/bin:/usr/bin:/bin", f"{ROOT}/edge-agent/examples/update/mender.sh"]
    paths = [f"{here}/{terminal.name}/state", f"{here}/run", f"{here}/{terminal.name}/agent.toml"]
    # The second update is installed from the uncommitted first one.
    for chip in ["tpm", "reseeded"]:
        use_tpm(terminal, chip)
        subprocess.run([*script, "install", *paths], check=True, env={"MUSTER_UPDATE_URL": "image"})
        shell("rm install run/*")
    log = Path(f"{terminal.name}.log")
    for chip in ["missing", "reseeded", "tpm"]:
        log.unlink(missing_ok=True)
        use_tpm(terminal, chip, f"[hooks]\nfull = {[*script, 'commit', *paths]}")
        terminal.start()
        until("the hook has run", lambda: 'hook="full"' in log.read_text())
        assert Path("commit").exists() == (chip == "tpm")
        terminal.stop()
