"""A cluster, a protected site and terminals, in the current directory and network namespace."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from wire import Wire, shell

ROOT = Path(__file__).resolve().parents[2]
HOST = "198.51.100.1"
SITE = f"http://{HOST}:8080"
QUICK = bool(os.environ.get("QUICK"))


def until(what: str, condition: Callable[[], object], seconds: float = 90) -> float:
    """Returns how long it took."""
    started = time.monotonic()
    while True:
        with contextlib.suppress(OSError, subprocess.CalledProcessError):
            if condition():
                return time.monotonic() - started
        assert time.monotonic() - started < seconds, f"timed out waiting until {what}"
        time.sleep(0.2)


def throughout(seconds: float, what: str, condition: Callable[[], object]) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert condition(), what
        time.sleep(0.5)


def report_time(what: str, seconds: float, target: float) -> None:
    """A quick run shares its machine, so only a full run is held to the target."""
    print(f"{what}: {seconds:.1f} s (target {target} s)")
    assert QUICK or seconds <= target


def start(name: str, command: str, prefix: list[str] | None = None) -> subprocess.Popen[bytes]:
    with open(f"{name}.log", "ab") as log:
        return subprocess.Popen([*(prefix or []), "bash", "-c", f"exec {command}"], stdout=log, stderr=log)


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    process.wait()


def until_listening(port: int) -> None:
    until(f"port {port} is open", lambda: shell(f"ss -Htln sport = {port}"))


def muster(arguments: str) -> Any:
    return json.loads(shell(f"muster {arguments} --json"))


def block(guide: str, containing: str) -> str:
    blocks: list[str] = re.findall(r"```\w*\n(.*?)```", (ROOT / "docs" / guide).read_text(), re.DOTALL)
    return next(it for it in blocks if containing in it)


class Cluster:
    def __init__(self, options: str = "", nodes: int = 1, callout: bool = True) -> None:
        options += " --auth-callout" if callout else ""
        os.environ["MUSTER_CONTEXT"] = "cluster/context.json"
        shell(f"""
            ip link set lo up; ip address add {HOST} dev lo
            muster cluster init --dir cluster --region eu --nodes {nodes} --nats-host {HOST} --websocket {options}
            muster token certificate --dir cluster --name edge --role authorizer --until 365d --out edge
            sed -i '/^\\[api\\]$/a client_authority = "../../ca.pem"' cluster/nodes/*/node.toml
            muster keys create --dir factory
            muster lot create --factory factory --sku BOX-1 --require soc-serial
            muster station create --dir station
            muster station certify --factory factory --lot factory/lots/* --station station/station.pub --quota 99 --until 2099-12-31
            muster station equip --dir station --firmware factory/lots/*/lot.firmware.json --cluster cluster/cluster.public.json
        """)
        self.start_nats()
        self.nodes = [self.start_node(node + 1) for node in range(nodes)]
        self.until_ready()

    def start_nats(self, settings: str = 'include "server.conf"') -> None:
        Path("cluster/nats/eu/own.conf").write_text(f"{settings}\nhttp: 8222\n")
        self.nats = start("nats", "env -C cluster/nats/eu nats-server --config own.conf")
        until_listening(443)

    def start_node(self, node: int, environment: str = "") -> subprocess.Popen[bytes]:
        return start(f"node{node}", f"env {environment} muster node --config cluster/nodes/{node}/node.toml")

    def until_ready(self) -> None:
        until("the cluster is ready", lambda: muster("status"))

    def connections(self) -> Any:
        return json.loads(shell("curl -fsS http://127.0.0.1:8222/connz"))["connections"]

    def set_lease(self, seconds: int) -> None:
        """The shortest lease that the cluster accepts is 60 s, with a heartbeat every 30 s."""
        if seconds < 120:
            shell(f"muster cluster set-heartbeat {seconds // 2}s --reason test --yes")
        shell(f"muster plan set basic --entitlement '' --lease {seconds}s --reason test --yes")

    def start_site(self, environment: str = "") -> None:
        start("authorizer", f"env {environment} muster authorizer --context edge/context.json --state-dir edge/state")
        shell(f"mkdir site; cp '{ROOT}'/ops/deploy/proxies/nginx/muster-*.conf site")
        config = block("service/reverse-proxy.md", "pid nginx.pid").split("<<'END'")[1].split("\nEND")[0]
        Path("site/nginx.conf").write_text(config.replace("127.0.0.1:8080", "8080"))
        start("nginx", 'nginx -p "$PWD/site" -c nginx.conf -g "daemon off; user root;"')
        until("the authorizer is ready", lambda: shell("curl -fs http://127.0.0.1:7600/health/ready; echo"))

    def assert_nobody_is_flagged(self) -> None:
        flags = muster("flag list --all")
        assert flags == [], flags


class Terminal:
    count = 0

    def __init__(self, original: "Terminal | None" = None) -> None:
        """Provisions and imports a terminal, or copies one."""
        Terminal.count += 1
        self.name = name = f"terminal{Terminal.count}"
        self.wire = Wire(Terminal.count)
        self.agent = f"muster-agent --config {name}/agent.toml"
        self.processes: list[subprocess.Popen[bytes]] = []
        self.environment = ""
        if original:
            shell(f"cp -a {original.name} {name}; rm -f {name}/token*")
            self.device: str = original.device
        else:
            burned = shell(f"""
                mkdir -p {name}/state; chmod 700 {name}/state; echo {os.urandom(8).hex()} >{name}/serial; cp cluster/nats-ca.pem {name}/ca.pem
                muster station burn --dir station --otp {name}/otp.bin --component soc-serial={name}/serial
                muster station export --dir station --out {name}/manifest.bin
                muster manifest import {name}/manifest.bin --factory-key factory/factory.pub
            """)
            self.device = re.findall(r"dev_\w+", burned)[0]
        self.configure()

    def configure(self, top: str = "", nats: str = "", tables: str = "", urls: list[str] | None = None) -> None:
        generated = Path("cluster/nats/eu/terminals.toml").read_text()
        Path(self.name, "agent.toml").write_text(f"""
            {top}
            firmware = 1
            state_dir = "state"
            cluster_file = "../cluster/cluster.public.json"
            lot_firmware_file = "../{next(Path("factory").glob("lots/*/lot.firmware.json"))}"
            {re.sub("url = .*", f"url = {urls}", generated) if urls else generated}
            {nats}
            [otp]
            record = "otp.bin"
            [components]
            soc-serial = "serial"
            [license]
            socket = "license.sock"
            apps.player = [0]
            may_activate = [0]
            {tables}
        """)

    def start(self, command: str = "run") -> None:
        self.processes.append(start(self.name, f"env {self.environment} {self.agent} {command}", self.wire.enter))
        until("the agent has started", self.state)

    def stop(self) -> None:
        while self.processes:
            stop(self.processes.pop())

    def run(self, command: str) -> str:
        return shell(f"env {self.environment} {self.agent} {command}", self.wire.enter)

    def ask(self, **request: str) -> Any:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(f"{self.name}/license.sock")
            connection.sendall(json.dumps(request).encode() + b"\n")
            return json.loads(connection.makefile().readline())

    def state(self) -> Any:
        return self.ask(ask="state")

    def until_playing(self, seconds: float = 90) -> float:
        return until("it plays", lambda: self.state()["play"], seconds)

    def explain(self) -> Any:
        return muster(f"device show {self.device}")["explanation"]

    def reset(self) -> None:
        self.stop()
        shell(f"rm -r {self.name}/state/*")
        self.start()

    def doctor(self) -> dict[str, str]:
        return {it["code"]: json.dumps(it) for it in json.loads(self.run("doctor --json || true"))["findings"]}

    def enter_code(self) -> float:
        """Returns the time until the cluster has accepted the code, and the terminal may play."""
        code = shell("rm -f code.csv; muster code issue --count 1 --top-up --out code.csv >&2; tail -n 1 code.csv").split(",")[0]
        assert self.ask(ask="activate", code=code)["code_pending"]
        seconds = until("the code is accepted", lambda: (state := self.state())["play"] and not state["code_pending"], 120)
        assert self.state()["code_refused"] is None
        return seconds

    def activate(self) -> float:
        self.start()
        return self.enter_code()

    def start_local_proxy(self, retries: bool = True) -> None:
        """It cannot read the agent's configuration, like a player's user."""
        command = f"muster-agent proxy --socket {self.name}/license.sock --url {SITE} --listen 127.0.0.1:7610 --url-file {self.name}/url"
        self.processes.append(start(f"{self.name}-proxy", f"env {self.environment} {command}", self.wire.enter))
        until("it has started", Path(self.name, "url").exists)
        until("the terminal is served", self.is_served, 90 if retries else 0)

    def is_served(self) -> bool:
        return self.device in shell(f'url=$(cat {self.name}/url); curl -sS --max-time 40 "${{url%/}}/hello" | tee /dev/stderr', self.wire.enter)

    def allow_standby(self) -> None:
        shell(f"cc -shared -fPIC -o standby.so '{ROOT}/tests/terminals/standby.c'; truncate -s 8 {self.name}/standby")
        self.environment = f"LD_PRELOAD=$PWD/standby.so STANDBY_FILE={self.name}/standby"

    @contextlib.contextmanager
    def standby(self) -> Iterator[None]:
        for process in self.processes:
            process.send_signal(signal.SIGSTOP)
        self.wire.forget_connections()
        started = time.monotonic()
        yield
        with open(f"{self.name}/standby", "r+b", buffering=0) as file:
            total = int.from_bytes(file.read(), "little") + int(time.monotonic() - started)
            os.pwrite(file.fileno(), total.to_bytes(8, "little"), 0)
        for process in self.processes:
            process.send_signal(signal.SIGCONT)
