"""Standby, NATs, proxies, slow links and load balancers: docs/terminals/networks.md."""

import os
import re
import signal
import socket
import threading
import time
from pathlib import Path

from fleet import (
    HOST,
    QUICK,
    Cluster,
    Terminal,
    block,
    muster,
    report_time,
    start,
    stop,
    throughout,
    until,
    until_listening,
)
from wire import shell

TLS, WSS = f"tls://{HOST}:4222", f"wss://{HOST}"


def case_standby():
    # A full run also outlasts the access token.
    lease, standby = (60, 62) if QUICK else (180, 330)
    cluster = Cluster()
    cluster.set_lease(lease)
    cluster.start_site()
    terminal = Terminal()
    terminal.allow_standby()
    terminal.activate()
    assert terminal.state()["seconds_left"] <= lease
    terminal.start_local_proxy()
    with terminal.standby():
        time.sleep(standby)
    woke = time.monotonic()
    assert terminal.is_served(), "the player's first request succeeds"
    until("the lease is renewed", lambda: terminal.state()["play"])
    report_time("playing after standby", time.monotonic() - woke, 5)
    assert terminal.state()["until"] > time.time() * 1000

    if not QUICK:
        with terminal.standby():
            time.sleep(15)
        report_time("playing after a short standby", until("it plays", terminal.is_served), 5)

    # This time, the network takes a while to come back.
    with terminal.standby():
        terminal.wire.set_route(False)
        time.sleep(standby)
    throughout(8, "the screen says connecting", lambda: terminal.state()["why_not"] == "CONNECTING")
    assert not terminal.state()["connected"]
    terminal.wire.set_route(True)
    report_time("playing after the network is back", until("it plays", lambda: terminal.state()["play"] and terminal.is_served()), 5)

    # However long a renewal takes, the player's request waits for it.
    terminal.wire.open_ports = {8080}
    terminal.stop()
    time.sleep(lease + 1)
    shell(f"rm {terminal.name}/url*")
    terminal.start()
    threading.Timer(3, lambda: setattr(terminal.wire, "open_ports", None)).start()
    assert terminal.state()["why_not"] == "EXPIRED"
    terminal.start_local_proxy(retries=False)
    cluster.assert_nobody_is_flagged()


def slow_case_license_ends_in_standby():
    Cluster().set_lease(180)
    terminal = Terminal()
    terminal.allow_standby()
    terminal.activate()
    license = re.findall(r"lic_\w+", shell(f"muster device show {terminal.device}"))[0]
    with terminal.standby():
        muster(f"license cancellation {license} --now --reason test")
        time.sleep(190)
    report_time("showing the reason", until("it is shown", lambda: terminal.state()["reason"] == "cancelled"), 5)


def slow_case_license_dates_between_heartbeats():
    """A player that is refused at a date which the agent knows must not wait for the next heartbeat."""
    cluster = Cluster("--heartbeat 1h")
    cluster.start_site()
    terminal = Terminal()
    muster("plan set basic --entitlement tv --grace 0 --reason test")
    created = muster(f"license create --reference S-1 --customer C-1 --plan basic --device {terminal.device} --reason test")
    started = int(time.time())

    def change(verb, arguments, seconds):
        end = time.strftime("%FT%TZ", time.gmtime(started + seconds))
        muster(f"license {verb} {created['license']['license']} {arguments} --until {end} --reason test")

    def expect_at(seconds, what, condition):
        time.sleep(max(0, started + seconds - time.time()))
        report_time(what, until(what, condition, 15), 15)

    change("pay", "--reference first", 60)
    terminal.start()
    terminal.start_local_proxy()
    change("pay", "--reference second", 90)
    expect_at(61, "playing after a late payment", terminal.is_served)
    change("hold", "pause", 120)
    expect_at(91, "showing the pause", lambda: not terminal.is_served() and terminal.state()["reason"] == "paused")
    expect_at(121, "playing after the pause", terminal.is_served)
    # The pause has moved the end by a minute.
    expect_at(151, "showing the end", lambda: not terminal.is_served() and terminal.state()["action"] == "renew")
    time.sleep(3)
    change("pay", "--reference third", 600)
    assert terminal.is_served(), "the first attempt after a payment was refused"
    cluster.assert_nobody_is_flagged()


def slow_case_hold_lifted_while_idle():
    """The access token outlasts the hold, so the player needs nothing from the agent, but the screen must still follow."""
    cluster = Cluster()
    cluster.start_site()
    terminal = Terminal()
    muster("plan set basic --entitlement tv --reason test")
    created = muster(f"license create --reference S-1 --customer C-1 --plan basic --device {terminal.device} --reason test")
    license_id = created["license"]["license"]
    muster(f"license pay {license_id} --reference first --endless --reason test")
    terminal.start()
    terminal.start_local_proxy()
    until("it plays", terminal.is_served, 60)
    # The proxy stops renewing a minute after the last request, and until then retries with backoff.
    for idle_seconds, hold_seconds in [(65, 0), (0, 35)]:
        time.sleep(idle_seconds)
        muster(f"license hold {license_id} unpaid --reason test")
        until("the hold is shown", lambda: terminal.state()["reason"] == "suspended", 70)
        time.sleep(hold_seconds)
        muster(f"license lift {license_id} unpaid --reason test")
        until("it plays again", terminal.is_served, 15)
        report_time("updating the screen", until("the screen follows", lambda: terminal.state()["play"], 15), 15)


def case_forgetful_nat():
    Cluster()
    terminal = Terminal()
    terminal.activate()
    terminal.wire.forget_connections()
    report_time("a code on a dead connection", terminal.enter_code(), 30)


def case_new_terminal_address():
    Cluster().start_site()
    terminal = Terminal()
    terminal.activate()
    terminal.start_local_proxy()
    old = terminal.wire.address
    # A socket can then still bind to an address that is gone.
    shell("echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind", terminal.wire.enter)

    def connections_to_the_site():
        return shell(f"ss -Htn state established src {old} dport = 8080", terminal.wire.enter)

    terminal.wire.remove_address()
    throughout(3, "a connection waits for its address to return", connections_to_the_site)
    terminal.wire.add_address(old.removesuffix("2") + "3")
    until("the proxy drops the dead connection", lambda: not connections_to_the_site(), 10)
    report_time("playing from the new address", until("it plays", terminal.is_served), 2)


def case_silent_cluster():
    """Nobody could log in again, so a terminal must keep its connection."""
    cluster, terminal = Cluster("--heartbeat 3s" if QUICK else ""), Terminal()
    terminal.start()
    until("it asks for a code", lambda: terminal.state()["ask_code"])
    connections = len(terminal.wire.connections)
    cluster.nodes[0].send_signal(signal.SIGSTOP)
    throughout(25 if QUICK else 150, "it stays connected", lambda: len(terminal.wire.connections) == connections)
    cluster.nodes[0].send_signal(signal.SIGCONT)
    terminal.enter_code()


def case_frozen_node():
    cluster = Cluster(nodes=3)

    def of_node(node):
        return [it["cid"] for it in cluster.connections() if it.get("name", "").startswith(f"muster node {node} ")]

    until("all nodes are connected", lambda: all(len(of_node(node)) >= 2 for node in [1, 2, 3]))
    others = of_node(1) + of_node(2)
    cluster.nodes[2].send_signal(signal.SIGSTOP)
    report_time("closing a frozen node's connections", until("they are closed", lambda: not of_node(3)), 30)
    assert of_node(1) + of_node(2) == others
    cluster.nodes[2].send_signal(signal.SIGCONT)
    until("it is back", lambda: len(of_node(3)) >= 2)


def case_http_proxy():
    Cluster().start_site()
    Path("tinyproxy.conf").write_text("Port 3128\nTimeout 600\nBasicAuth shop open-sesame\nConnectPort 443\n")
    start("tinyproxy", "tinyproxy -d -c tinyproxy.conf")
    until_listening(3128)
    terminal = Terminal()
    terminal.wire.open_ports = {3128}
    terminal.configure(top='proxy_file = "proxy"')
    Path(terminal.name, "proxy").write_text(f"http://shop:close-sesame@{HOST}:3128\r\n")
    findings = terminal.doctor()
    assert "NATS_PROXY" in findings and "sesame" not in str(findings), findings
    terminal.start()
    Path(terminal.name, "proxy").write_text(f"http://shop:open-sesame@{HOST}:3128\r\n")
    terminal.enter_code()
    terminal.start_local_proxy()
    assert "sesame" not in shell("cat terminal*.log")
    terminal.stop()
    shell(f"sed -i /apps.player/d {terminal.name}/agent.toml")
    terminal.start()
    assert terminal.ask(ask="proxy")["refused"] == "NOT_ALLOWED"


def case_only_port_443():
    Cluster()
    terminal = Terminal()
    terminal.wire.open_ports = {443}
    terminal.activate()
    # The first address of a name accepts connections, but is no NATS server.
    shell("printf '127.0.0.1 localhost\\n::1 localhost\\n' >hosts; mount --bind hosts /etc/hosts")
    terminal.stop()
    terminal.wire.enter = []
    terminal.configure(urls=["wss://localhost:8443"])
    Path("haproxy.cfg").write_text(f"listen dead\n bind [::1]:8443\nlisten alive\n bind 127.0.0.1:8443\n server nats {HOST}:443\n")
    start("haproxy", "haproxy -n 100 -f haproxy.cfg")
    until_listening(8443)
    terminal.activate()


def case_slow_link():
    Cluster()
    terminals = [Terminal(), Terminal()]
    for terminal, url in zip(terminals, [TLS, WSS]):
        terminal.wire.round_trip = 4
        terminal.configure(urls=[url])
        terminal.start()
    for terminal in terminals:
        until("it has logged in", lambda it=terminal: it.state()["connected"])
        if not QUICK:
            terminal.enter_code()
            assert len(terminal.wire.connections) == 1 and "NATS_ANSWERED" in terminal.doctor()


def slow_case_idle_till():
    """The till's token expires while it is idle. A new one takes three round trips, and a large request cannot be repeated."""
    cluster, till = Cluster(), Terminal()
    Path("edge/short.toml").write_text('token_lifetime = "6s"')
    cluster.start_site("MUSTER_AUTHORIZER_CONFIG=edge/short.toml")
    till.activate()
    till.start_local_proxy()
    till.wire.round_trip = 0.6
    Path("sale").write_bytes(bytes(100_000))
    for _ in range(3):
        # The proxy renews its token for a minute after the last response.
        time.sleep(80)
        assert till.device in shell(f'curl -fsS --data-binary @sale "$(cat {till.name}/url)/sales"', till.wire.enter)
    statuses = re.findall(r'"POST /+sales [^"]*" (\d+)', Path("site/access.log").read_text())
    assert set(statuses) == {"200"}, statuses


def case_server_without_nodes():
    """With MUSTER_RELEASED, the released agent is tested too."""
    Cluster()
    shell("sed 's/:4222/:5222/; s/:443/:5443/' cluster/nats/eu/nats.conf >cluster/nats/eu/alone.conf")
    start("alone", "env -C cluster/nats/eu nats-server --config alone.conf")
    until_listening(5443)
    for folder in ["", *([os.environ["MUSTER_RELEASED"] + "/"] if "MUSTER_RELEASED" in os.environ else [])]:
        terminal = Terminal()
        terminal.agent = folder + terminal.agent
        terminal.configure(urls=[f"tls://{HOST}:5222", f"wss://{HOST}:5443", TLS])
        report_time(f"failing over, {'released' if folder else 'this'} agent", terminal.activate(), 20)


def case_captive_portal():
    Cluster()
    shell("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=portal.example -keyout portal.pem -out - >cert; cat cert >>portal.pem")
    Path("haproxy.cfg").write_text("frontend portal\n mode http\n bind :8443 ssl crt portal.pem\n bind :8080\n redirect location /login\n")
    start("haproxy", "haproxy -n 100 -f haproxy.cfg")
    until_listening(8443)
    terminal = Terminal()
    for port in [8443, 8080]:
        terminal.configure(urls=[f"wss://{HOST}:{port}"])
        assert "NATS_INTERCEPTED" in (findings := terminal.doctor()), findings
    terminal.configure()
    shell(f"cp cluster/ca.pem {terminal.name}/ca.pem")
    assert "NATS_TLS" in (findings := terminal.doctor()) and "NATS_INTERCEPTED" not in findings, findings


def case_connection_limit():
    cluster, terminal = Cluster(), Terminal()
    stop(cluster.nodes[0])
    stop(cluster.nats)
    cluster.start_nats('include "server.conf"\nmax_connections: 1')
    terminal.wire.round_trip = 0.05
    for url in [TLS, WSS]:
        with socket.create_connection((HOST, 4222)) as occupant:
            occupant.recv(1)
            terminal.configure(urls=[url])
            assert "NATS_LIMIT" in (findings := terminal.doctor()), findings
        until("the place is free", lambda: not cluster.connections())


def case_haproxy():
    cluster = Cluster()
    stop(cluster.nats)
    cluster.start_nats(block("terminals/networks.md", "proxy_protocol").replace("10.0.0.11", "127.0.0.1"))
    Path("haproxy.cfg").write_text(block("terminals/networks.md", "send-proxy-v2").replace("10.0.0.11", "127.0.0.1"))
    start("haproxy", "haproxy -n 100 -f haproxy.cfg")
    cluster.until_ready()
    terminals = [Terminal(), Terminal()]
    for terminal in terminals:
        terminal.configure(urls=[TLS])
        terminal.activate()
    connections = {it["ip"]: it["cid"] for it in cluster.connections() if it.get("name", "").startswith("muster-agent")}
    assert set(connections) == {it.wire.address for it in terminals}
    throughout(1 if QUICK else 200, "they stay connected", lambda: set(connections.values()) <= {it["cid"] for it in cluster.connections()})


def slow_case_short_idle_timeout():
    """Debian's HAProxy configuration closes a connection after 50 idle seconds."""
    Cluster()
    Path("haproxy.cfg").write_text(f"listen nats\n bind :5222\n timeout client 50s\n timeout server 50s\n server nats {HOST}:4222\n")
    start("haproxy", "haproxy -n 100 -f haproxy.cfg")
    terminal = Terminal()
    terminal.configure(urls=[f"tls://{HOST}:5222"])
    terminal.activate()
    time.sleep(300)
    connections = len(terminal.wire.connections)
    throughout(240, "it stays connected", lambda: len(terminal.wire.connections) == connections)


def case_inbound_firewall():
    cluster, terminal = Cluster(), Terminal()
    shell("nft 'add table inet box; add chain inet box input { type filter hook input priority 0; policy drop; ct state established accept; }'", terminal.wire.enter)
    terminal.environment = "MUSTER_LOG=info"
    terminal.activate()
    assert "NATS_ANSWERED" in terminal.doctor()
    stop(cluster.nats)
    until("it is disconnected", lambda: not terminal.state()["connected"])
    cluster.start_nats()
    terminal.enter_code()
    assert "ERROR" not in Path(f"{terminal.name}.log").read_text()


def case_tls_handshake_first():
    cluster, terminal = Cluster(), Terminal()
    stop(cluster.nats)
    shell("sed -i '0,/cert_file/s//handshake_first: true, &/' cluster/nats/eu/nats.conf")
    cluster.start_nats()
    assert "handshake_first" in terminal.doctor()["NATS_UNREACHABLE"]
    until("the node names the setting", lambda: "handshake_first" in shell("muster status 2>&1 || true"))


def slow_case_idle_wake_ups():
    Cluster()
    terminal = Terminal()
    terminal.activate()

    def wake_ups():
        return sum(map(int, re.findall(r"^voluntary_ctxt_switches:\s*(\d+)", shell(f"cat /proc/{terminal.processes[0].pid}/task/*/status"), re.MULTILINE)))

    # The first heartbeat is saved, and the thread that saves ends ten seconds later.
    until("the session is confirmed", lambda: '"epoch_proven":true' in terminal.run("status --json").replace(" ", ""))
    time.sleep(12)
    before = wake_ups()
    time.sleep(240)
    rate = (wake_ups() - before) / 240
    print(f"{rate:.2f} wake-ups a second")
    assert 0 < rate <= 0.2
