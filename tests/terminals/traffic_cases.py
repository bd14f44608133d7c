"""The traffic budget of docs/terminals/networks.md, in IP bytes of both directions."""

import re
import time
from pathlib import Path

from fleet import QUICK, Cluster, Terminal, muster, report_time, throughout, until
from wire import shell

# A unit test of the agent's schedule checks this bound.
REFUSALS_PER_DAY = 200


def report(what, bytes_per_day, target):
    print(f"{what}: {bytes_per_day / 1e6:.3f} MB a day (target {target})")
    assert bytes_per_day / 1e6 <= target


def heartbeats(terminal):
    return Path(f"{terminal.name}.log").read_text().count('"acknowledged"')


def bytes_after_heartbeat(terminal, number):
    until("the heartbeat is answered", lambda: heartbeats(terminal) >= number, 4000)
    time.sleep(0.3)
    return terminal.wire.bytes


def case_default_traffic():
    Cluster("--heartbeat 2s" if QUICK else "")
    assert int(re.findall(r'ping_interval: "(\d+)s"', Path("cluster/nats/eu/nats.conf").read_text())[0]) > 60
    terminal = Terminal()
    terminal.wire.round_trip = 0.05
    terminal.start("run --json")
    terminal.enter_code()
    login, first = terminal.wire.bytes, bytes_after_heartbeat(terminal, 3)
    per_heartbeat = (bytes_after_heartbeat(terminal, 13) - first) / 10
    report(f"{per_heartbeat:.0f} bytes per heartbeat, {login} for login and activation", 1440 * per_heartbeat + login, 1.0)


def case_metered_traffic():
    """The first heartbeat is at a random time in the first hour, so the case uses the first suitable of several terminals."""
    cluster = Cluster("--heartbeat 1h")
    terminals = [Terminal() for _ in range(16)]
    for terminal in terminals:
        terminal.wire.round_trip = 0.05
        terminal.configure(nats="metered = true")
        terminal.start("run --json")
        terminal.enter_code()
    time.sleep(20)
    idle = {it: (it.wire.bytes, heartbeats(it)) for it in terminals if not it.wire.is_connected()}
    throughout(3 if QUICK else 1200, "idle terminals send nothing", lambda: all(it.wire.bytes == idle[it][0] for it in idle))
    terminal = next(iter(idle))
    if not QUICK:
        until("one sends a heartbeat", lambda: any(heartbeats(it) > idle[it][1] for it in idle), 3600)
        terminal = next(it for it in idle if heartbeats(it) > idle[it][1])
        time.sleep(30)
        assert not terminal.wire.is_connected()
        per_hour = terminal.wire.bytes - idle[terminal][0]
        report(f"{per_hour} bytes per login and heartbeat", 24 * per_hour, 0.15)
    report_time("a code on an idle link", terminal.enter_code(), 5)
    cluster.assert_nobody_is_flagged()


def slow_case_metered_without_license():
    Cluster("--heartbeat 1h")
    terminal = Terminal()
    terminal.configure(nats="metered = true")
    terminal.start()
    time.sleep(360)
    used = terminal.wire.bytes
    throughout(300, "it sends nothing", lambda: terminal.wire.bytes == used)
    report_time("the first code", terminal.enter_code(), 5)


def case_refused_traffic():
    Cluster()
    terminals = {"banned": Terminal(), "wrong CA": Terminal()}
    banned, untrusting = terminals.values()
    muster(f"source ban {banned.device} --reason test --yes")
    shell(f"cp cluster/ca.pem {untrusting.name}/ca.pem")
    for terminal in terminals.values():
        terminal.wire.round_trip = 0.05
        terminal.start()
    for name, terminal in terminals.items():
        until("it has tried often", lambda it=terminal: len(it.wire.connections) >= (4 if QUICK else 44), 1500)
        time.sleep(1)
        per_attempt = terminal.wire.bytes / len(terminal.wire.connections)
        report(f"{name}, {per_attempt:.0f} bytes per attempt", REFUSALS_PER_DAY * per_attempt, 1.0)
        *_, before, last = terminal.wire.connections.values()
        assert QUICK or last - before > 60
    muster(f"source unban {banned.device} --reason test")
    shell(f"cp cluster/nats-ca.pem {untrusting.name}/ca.pem")
    for terminal in terminals.values():
        report_time("a code during the backoff", terminal.enter_code(), 5)
