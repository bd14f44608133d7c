"""A protected site with TLS, and a local proxy for it."""

import contextlib
import http.client
import os
import shutil
import ssl
from collections.abc import Iterator
from pathlib import Path

import rig
from rig import free_port, run, running, until

NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
    include snippets/muster-http.conf;
    access_log access.log muster;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    server {
        listen 127.0.0.1:SITE ssl;
        ssl_certificate site.pem;
        ssl_certificate_key site.key;
        include snippets/muster-server.conf;
        location / { include snippets/muster-headers.conf; proxy_pass http://127.0.0.1:ORIGIN; }
        location ^~ /relayed/ { include snippets/muster-relay.conf; }
    }
}
"""


class Site:
    """Its port stays the same, so that the terminal keeps its session."""

    def __init__(self, device: str, origin: int) -> None:
        self.device, self.origin, self.port = device, origin, free_port()
        self.url = f"https://127.0.0.1:{self.port}"
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=site",
            "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-keyout", "site.key", "-out", "site.pem")

    @contextlib.contextmanager
    def serving(self, authorizers: list[int], relays: list[int]) -> Iterator[str]:
        """Runs nginx and the local proxy, and yields the proxy's URL."""
        snippet = Path(shutil.copytree(rig.DEPLOY / "proxies/nginx", "snippets", dirs_exist_ok=True), "muster-http.conf")
        lines = []
        for line in snippet.read_text().splitlines(keepends=True):
            default, ports = (":7601", relays) if ":7601" in line else (":7600", authorizers)
            lines += [line.replace(default, f":{port}") for port in ports] if default in line else [line]
        snippet.write_text("".join(lines))
        Path("nginx.conf").write_text(NGINX.replace("SITE", str(self.port)).replace("ORIGIN", str(self.origin)))
        Path("access.log").write_text("")
        with (
            running("nginx", "-p", os.getcwd(), "-c", "nginx.conf"),
            running("muster-agent", "--config", "terminal/agent.toml", "proxy", "--url", self.url, "--ca-file", "site.pem",
                    "--listen", "127.0.0.1:0", "--url-file", "terminal/url"),
        ):
            until("nginx and the local proxy listen", lambda: self.get("/muster/jwks.json") and Path("terminal/url").exists())
            yield Path("terminal/url").read_text().strip()

    def get(self, path: str, token: str = "") -> tuple[int, str | None]:
        context = ssl.create_default_context(cafile="site.pem")
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.port, context=context)) as connection:
            connection.request("GET", path, headers={"Muster-Token": token})
            response = connection.getresponse()
            return response.status, response.headers["Muster-Reason"]

    def is_flagged(self) -> bool:
        return self.device in run("muster", "flag", "list", "--context", "cluster/context.json")
