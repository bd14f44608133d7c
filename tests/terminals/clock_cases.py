"""Wrong clocks on terminals, nodes and NATS servers."""

import json
import os
import signal
import subprocess
import time
from pathlib import Path

from fleet import (
    HOST,
    QUICK,
    ROOT,
    Cluster,
    Terminal,
    muster,
    report_time,
    stop,
    throughout,
    until,
)
from wire import shell

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
OPTIONS = "--heartbeat 2s" if QUICK else ""
DAY = 86_400


def clock(name, offset):
    """Sets a wall clock, also for running processes, and returns the environment that uses it."""
    Path("offset").write_text(f"{offset:+}\n")
    os.rename("offset", f"{name}.clock")
    return f"LD_PRELOAD={FAKETIME} FAKETIME_TIMESTAMP_FILE=$PWD/{name}.clock FAKETIME_CACHE_DURATION=1 DONT_FAKE_MONOTONIC=1"


def certify(cluster, starts, days):
    """Gives NATS another certificate. Existing connections stay."""
    reloads = Path("nats.log").read_text().count("Reloaded server")
    shell(f"""env {clock("openssl", starts * DAY - 600)} openssl req -x509 -key cluster/nats/eu/tls.key -CA cluster/nats-ca.pem \\
        -CAkey cluster/nats-ca.key -days {days} -subj /CN=nats -addext basicConstraints=CA:FALSE \\
        -addext subjectAltName=IP:{HOST},IP:127.0.0.1,DNS:localhost -out cluster/nats/eu/tls.pem""")
    cluster.nats.send_signal(signal.SIGHUP)
    until("NATS has reloaded", lambda: Path("nats.log").read_text().count("Reloaded server") > reloads)


def node_status():
    return json.loads(shell('curl -fsS --cacert cluster/ca.pem --oauth2-bearer "$(cat cluster/operator.token)" https://127.0.0.1:7500/v1/status'))


def has_issue(code):
    return code in [it["code"] for it in node_status()["troubles"]]


def days_ahead():
    return round((node_status()["stamp"] / 1000 - time.time()) / DAY)


def subscriber(days):
    terminal = Terminal()
    Path("subscribers.csv").write_text(f"customer,plan,ends,device\n{terminal.name},basic,{time.strftime('%F', time.gmtime(time.time() + days * DAY))},{terminal.device}\n")
    muster("plan set basic --entitlement tv --reason test")
    terminal.license = muster("license import subscribers.csv --reason test")[0]["license"]
    terminal.start()
    terminal.until_playing()
    return terminal


def wrong_time_service(name, offset):
    """Like `clock`, but the kernel calls it synchronized, so that a node trusts it at once."""
    shell(f"cc -shared -fPIC -o kernel_clock.so '{ROOT}/tests/tests/system/recovery/kernel_clock.c'; echo synchronized >kernel")
    return clock(name, offset).replace("LD_PRELOAD=", "KERNEL_CLOCK=kernel LD_PRELOAD=$PWD/kernel_clock.so:")


def restore(cluster, environment=""):
    stop(cluster.nodes[0])
    shell(f"rm -r cluster/nodes/1/data; env {environment} muster backup restore --config cluster/nodes/1/node.toml --from backups")
    cluster.nodes[0] = cluster.start_node(1, environment)
    until("it is restored", lambda: node_status().get("restore"))


def case_terminal_clocks():
    cluster, terminal = Cluster(OPTIONS), Terminal()
    certify(cluster, 0, 90)
    shell("touch -d 2024-06-01 cluster/cluster.public.json factory/lots/*/lot.firmware.json")
    unset = DAY - int(time.time())
    terminal.environment = clock("terminal", unset)
    report_time("activating in 1970", terminal.activate(), 45)
    for offset in [101 * DAY, 30_000 * DAY, -400 * DAY, unset]:
        terminal.stop()
        clock("terminal", offset)
        terminal.start()
        seconds = until("it plays online", lambda: (state := terminal.state())["play"] and state["connected"])
        report_time(f"playing with a clock that is {offset // DAY} days ahead", seconds, 45)
        assert terminal.state()["seconds_left"] <= 3 * DAY and "NATS_ANSWERED" in terminal.doctor()
        terminal.stop()
        terminal.wire.set_route(False)
        terminal.start()
        assert terminal.state()["play"], "it keeps its lease offline with that clock"
        terminal.wire.set_route(True)
    cluster.start_site(clock("authorizer", 5 * DAY))
    terminal.start_local_proxy()

    # The clock jumps while the terminal is off, and only the service is reachable.
    terminal.stop()
    terminal.configure(urls=[f"tls://{HOST}:9"])
    clock("terminal", 50 * DAY)
    terminal.start()
    terminal.start_local_proxy()
    assert not terminal.state()["connected"]
    cluster.assert_nobody_is_flagged()


def case_expired_certificate():
    cluster, terminal = Cluster(OPTIONS), Terminal()
    terminal.activate()
    terminal.stop()
    stop(cluster.nats)
    cluster.start_nats('include "server.conf"\ntrace: true')
    until("logins work", lambda: "NATS_ANSWERED" in terminal.doctor())
    certify(cluster, -100, 90)
    terminal.configure(top='source = "shop"', nats='user = "shop"\npassword = "open-sesame"')
    code = shell("muster code issue --count 1 --top-up --out card.csv >&2; tail -n 1 card.csv").split(",")[0]
    # With the last offsets, the certificate is valid by the terminal's own clock. Without a state, nothing contradicts that.
    for offset in [0, 101 * DAY, -50 * DAY, -51 * DAY, -52 * DAY]:
        if offset < -50 * DAY:
            shell(f"rm {terminal.name}/state/state.?")
        if offset < -51 * DAY:
            terminal.configure()
        os.truncate("nats.log", 0)
        terminal.environment = clock("terminal", offset)
        terminal.start()
        terminal.ask(ask="activate", code=code)

        def received(verb):
            return [it for it in Path("nats.log").read_text(errors="replace").splitlines() if terminal.wire.address in it and f"<<- [{verb} " in it]

        until("it has asked for the time", lambda: received("PUB"))
        if offset >= 0:
            terminal.until_playing(45)
        throughout(4 if QUICK else 70, "it stays offline", lambda: not terminal.state()["connected"])
        assert all(".hello " in it for it in received("PUB")) and all("shop" not in it and "nkey" in it for it in received("CONNECT"))
        terminal.stop()
    # After a restart, no node connects to this server, so nobody can tell the time.
    stop(cluster.nodes[0])
    terminal.configure(top='source = "shop"', nats='user = "shop"\npassword = "open-sesame"')
    os.truncate("nats.log", 0)
    terminal.start()
    until("it has tried again", lambda: len(received("CONNECT")) > 1)
    assert all("shop" not in it for it in received("CONNECT"))


def slow_case_expired_server_drops_the_callout():
    cluster, terminal = Cluster(OPTIONS), Terminal()
    certify(cluster, -100, 90)
    terminal.configure(top='source = "shop"', nats='user = "shop"\npassword = "open-sesame"')
    terminal.environment = clock("terminal", -50 * DAY)
    terminal.start()
    until("it refuses the certificate", lambda: "expired" in Path(f"{terminal.name}.log").read_text())
    stop(cluster.nats)
    os.truncate("nats.log", 0)
    cluster.start_nats("""trace: true
        tls { cert_file: tls.pem, key_file: tls.key }
        websocket { port: 443, no_tls: true }
        authorization { user: shop, password: other }""")

    def logins():
        return [it for it in Path("nats.log").read_text(errors="replace").splitlines() if "<<- [CONNECT " in it]

    until("it has tried twice", lambda: len(logins()) > 1, 400)
    throughout(70, "it sends no password", lambda: all("shop" not in it for it in logins()))


def case_two_nodes_start_a_year_ahead():
    cluster = Cluster(OPTIONS, nodes=3)
    terminal = subscriber(30)

    def restart(*offsets, clock=clock):
        for node in cluster.nodes:
            node.kill()
            node.wait()
        environments = [clock(f"node{number}", offset) for number, offset in enumerate(offsets, 1)]
        cluster.nodes = [cluster.start_node(number, it) for number, it in enumerate(environments, 1)]

    restart(365 * DAY, 365 * DAY, 0)
    until("the jump is reported", lambda: has_issue("CLOCKS_JUMPED"))
    terminal.reset()
    terminal.until_playing()
    throughout(3 if QUICK else 25, "log time stays", lambda: days_ahead() == 0 and terminal.state()["play"])
    clock("node1", 0), clock("node2", 0)
    until("the jump is over", lambda: not has_issue("CLOCKS_JUMPED"))
    assert days_ahead() == 0 and terminal.state()["play"]
    restart(*[29 * DAY] * 3, clock=wrong_time_service)
    until("a cluster that was off has returned", lambda: days_ahead() == 29)


def case_restore_after_jump(released=None):
    cluster = Cluster(OPTIONS)
    cluster.start_site()
    ended, rebooted, lasting = terminals = [subscriber(days) for days in [30, 30, 999]]
    if released:
        terminals.append(updated := subscriber(30))
        updated.stop()
        updated.agent = f"{released}/{updated.agent}"
        updated.start()
    shell("muster backup create --config cluster/nodes/1/node.toml --to backups")
    stop(cluster.nodes[0])
    cluster.nodes[0] = cluster.start_node(1, wrong_time_service("node", 300 * DAY))
    until("licenses have ended", lambda: ended.state()["reason"] == rebooted.state()["reason"] == "expired", 200)
    until("a lease is from the future", lambda: (lasting.state()["until"] or 0) > (time.time() + 299 * DAY) * 1000, 200)
    clock("node", 0)
    until("the harm is reported", lambda: has_issue("LICENSES_ENDED_EARLY"))
    assert subprocess.call(["muster", "status"], stdout=subprocess.DEVNULL) != 0
    rebooted.stop()
    renewed = muster(f"license pay {rebooted.license} --reference 1 --credit 30d --reason test")["license"]["term"]["ends"]
    muster("token create --name shop --role shop --until 90d --reason test")
    assert round((renewed - node_status()["stamp"]) / 1000 / DAY) == 30

    if released:
        until("the released agent has the wrong time", lambda: updated.state()["reason"] == "expired", 200)
        os.truncate(f"{updated.name}.log", 0)
    certify(cluster, 0, 400 if released else 90)
    restore(cluster)
    rebooted.start()
    if released:
        until("it has a token that it cannot use", lambda: "LicenseRenewed" in Path(f"{updated.name}.log").read_text(), 300)
        until("the cluster knows that", lambda: json.loads(updated.run("status --json"))["state"]["epoch_proven"])
        updated.stop()
        updated.agent = updated.agent.removeprefix(f"{released}/")
        updated.start()
    for terminal in terminals:
        until("it has a lease of today", lambda it=terminal: 0 < (it.state()["until"] or 0) < (time.time() + 4 * DAY) * 1000, 300)
        terminal.start_local_proxy()
    cluster.assert_nobody_is_flagged()


def backed_up_without_callout():
    cluster = Cluster(OPTIONS, callout=False)
    terminals = [Terminal(), Terminal()]
    for it in terminals:
        shell(f"muster source add {it.name} --dir cluster/nats/eu --device {it.device}")
        it.configure(top=f'source = "{it.name}"', nats=f'user = "{it.name}"\npassword_file = "../cluster/nats/eu/{it.name}.password"')
    certify(cluster, 0, 90)
    for terminal in terminals:
        terminal.activate()
    shell("muster backup create --config cluster/nodes/1/node.toml --to backups")
    return cluster, terminals


def lease_days(terminals):
    return [((it.state()["until"] or 0) / 1000 - time.time()) / DAY for it in terminals]


def case_jump_without_callout():
    cluster, terminals = backed_up_without_callout()
    rebooted = terminals[1]
    stop(cluster.nodes[0])
    cluster.nodes[0] = cluster.start_node(1, wrong_time_service("node", 300 * DAY))
    until("log time has jumped", lambda: days_ahead() == 300)
    rebooted.stop()
    rebooted.start()
    until("it has connected without a node", lambda: rebooted.state()["connected"])
    clock("node", 0)
    until("the leases are from the future", lambda: min(lease_days(terminals)) > 299, 300)
    for terminal in terminals:
        terminal.stop()
    restore(cluster)
    for terminal in terminals:
        terminal.start()
    until("they have leases of today", lambda: all(0 < days < 4 for days in lease_days(terminals)), 120)


def slow_case_reboot_while_a_node_is_ahead():
    """The node's time says that the certificate has expired, and without the callout the terminals cannot ask again."""
    cluster, terminals = backed_up_without_callout()
    certify(cluster, 0, 400)
    stop(cluster.nodes[0])
    cluster.nodes[0] = cluster.start_node(1, wrong_time_service("node", 300 * DAY))
    until("the leases are from the future", lambda: min(lease_days(terminals)) > 299, 300)
    certify(cluster, 0, 90)
    for terminal in terminals:
        terminal.stop()
        terminal.start()
    throughout(20, "they refuse the certificate", lambda: not any(it.state()["connected"] for it in terminals))
    restore(cluster)
    terminals[0].stop()
    terminals[0].start()
    until("they have leases of today", lambda: all(0 < days < 4 for days in lease_days(terminals)), 480)


def slow_case_update_after_jump():
    if released := os.environ.get("MUSTER_RELEASED"):
        case_restore_after_jump(released)
    else:
        with open(os.environ.get("MUSTER_SKIPS", "/dev/stderr"), "a") as skips:
            print("update_after_jump: MUSTER_RELEASED is not set", file=skips)


def case_restore_with_clock_behind():
    cluster = Cluster(OPTIONS)
    # An earlier gap in the log must not be taken for the recovery point.
    stop(cluster.nodes[0])
    time.sleep(4)
    restarted = time.time() * 1000
    cluster.nodes[0] = cluster.start_node(1)
    until("the log continues", lambda: node_status()["stamp"] > restarted + 3000)
    shell("muster backup create --config cluster/nodes/1/node.toml --to backups")
    backed_up = time.time() * 1000
    restore(cluster, clock("node", -600))
    assert restarted < node_status()["restore"]["recovery_point"] <= backed_up


def case_nats_clock():
    """libfaketime cannot reach a Go program, so the node's clock differs instead."""
    cluster, terminal = Cluster(OPTIONS), Terminal()
    stop(cluster.nodes[0])
    cluster.start_node(1, clock("node", 0))
    cluster.until_ready()
    for offset in [30, 0, 600, 0]:
        clock("node", offset)
        time.sleep(2)
        until("logins work", lambda it=offset: "NATS_ANSWERED" in terminal.doctor() and has_issue("NATS_CLOCK_OFF") == (it > 0))
