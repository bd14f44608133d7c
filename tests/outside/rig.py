"""A cluster with one terminal and authorizers, for the checks in this directory."""

import contextlib
import http.client
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "ops/deploy"
PROGRAMS = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug").resolve()
LACKS_SOMETHING = 77


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def assert_refused(self, status: int, reason: str) -> None:
        assert (self.status, self.headers["Muster-Reason"]) == (status, reason), self
        assert json.loads(self.body)["error"] == reason, self
        assert len(self.headers.get_all("WWW-Authenticate", [])) == (status == 401), self
        assert ("Retry-After" in self.headers) == (status == 429), self


def request(port: int, path: str, headers: dict[str, str] | None = None, body: bytes | None = None) -> Response:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())


def until(what: str, condition: Callable[[], object], seconds: int = 90) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if condition():
                return
        time.sleep(0.1)
    sys.exit(f"timed out waiting until {what}")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE).stdout.strip()


@contextlib.contextmanager
def running(*command: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program in the background. Shows its output if a check fails meanwhile."""
    with tempfile.TemporaryFile("w+") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield process
        except BaseException:
            log.seek(0)
            print(f"--- {command[0]}\n{log.read()[-2000:]}", file=sys.stderr)
            raise
        finally:
            process.terminate()


def cluster_script() -> str:
    """The commands of the guides that give a cluster, a terminal with a player, and the authorizer's login."""
    def blocks(guide: str) -> list[str]:
        return re.findall(r"```sh\n(.*?)```", (ROOT / "docs" / guide).read_text(), re.DOTALL)

    login, player = (next(it for it in blocks("service/reverse-proxy.md") if word in it) for word in ["token create", "apps.player"])
    script = "".join([*blocks("operate/single-host.md"), login, player])
    # The port between NATS servers is 3,000 above that for clients.
    nats = next(port for port in iter(free_port, 0) if port < 60000)
    script = script.replace("127.0.0.1:4222", f"127.0.0.1:{nats}")
    script = script.replace("--nodes 1", f"--nodes 1 --peers-port {free_port()} --api-port {free_port()}")
    return f"trap 'kill $(jobs -p); wait' EXIT\n{script}until test -S terminal/license.sock; do sleep 0.1; done\ntouch ready\nwait"


@contextlib.contextmanager
def authorizer(settings: str = "") -> Iterator[tuple[int, subprocess.Popen[bytes]]]:
    port = free_port()
    Path("edge/authorizer.toml").write_text(
        f'context = "context.json"\nlisten = "127.0.0.1:{port}"\nstate_dir = "state-{port}"\n{settings}\n'
    )
    with running("muster", "authorizer", "--config", "edge/authorizer.toml") as process:
        until("the authorizer is ready", lambda: request(port, "/health/ready").status == 200)
        yield port, process


@contextlib.contextmanager
def cluster() -> Iterator[str]:
    """Runs the cluster in a temporary working directory. Yields the ID of its terminal."""
    nats = Path(run(ROOT / "ops/lib/nats-server")).parent
    os.environ["PATH"] = f"{PROGRAMS}:{nats}:{os.environ['PATH']}:/usr/sbin"
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        # Third-party programs save their configuration there.
        os.environ.update(XDG_CONFIG_HOME=folder, XDG_DATA_HOME=folder)
        with running("bash", "-eu", "-c", cluster_script()):
            until("the cluster has a terminal", Path("ready").exists)
            yield re.findall(r"dev_\w+", run("muster", "device", "list", "--context", "cluster/context.json"))[0]
