"""One origin under two domains: `free.example` is unprotected, and `paid.example` is behind the authorizer."""

import os
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import origin
from fleet import (
    HOST,
    QUICK,
    ROOT,
    Cluster,
    Terminal,
    start,
    stop,
    until,
    until_listening,
)
from wire import shell

FREE, PAID, EDGE, CLOSED, SILENT = (f"198.51.100.{number}" for number in range(2, 7))
NGINX = f"""
daemon off; user root; pid nginx.pid; error_log stderr;
events {{}}
http {{
    include muster-http.conf;
    log_format tokens '$scheme $host $status $http_muster_token';
    access_log access.log tokens;
    ssl_certificate ../site.pem; ssl_certificate_key ../site.pem;
    proxy_buffering off;
    server {{
        listen {FREE}:80; listen {FREE}:443 ssl;
        location / {{ proxy_set_header Host $host; proxy_set_header Upgrade $http_upgrade; proxy_pass http://127.0.0.1:8081; }}
    }}
    server {{
        listen {PAID}:80; listen {PAID}:443 ssl;
        include muster-server.conf;
        location / {{ proxy_set_header Host $host; include muster-headers.conf; proxy_pass http://127.0.0.1:8081; }}
        location ^~ /relayed/ {{ include muster-relay.conf; }}
    }}
}}
"""


@dataclass
class Played:
    frames: int
    # Seconds until the first frame.
    start: float


def run_player(command, frame):
    """Counts the distinct lines of output that match `frame`."""
    started, first, frames = time.monotonic(), None, set()
    with open("player.log", "a") as log, subprocess.Popen(["bash", "-c", command], stdout=subprocess.PIPE, stderr=log, text=True) as player:
        for line in player.stdout:
            if re.match(frame, line):
                first = first or time.monotonic()
                frames.add(line)
    return Played(len(frames), (first or time.monotonic()) - started)


def ffmpeg(url, options="", before=""):
    return run_player(f"{before} ffmpeg -nostdin -v warning {options} -i '{url}' -c copy -flush_packets 1 -f framecrc -", "0,")


class Rig:
    def __init__(self, seconds=2 * origin.LIVE_SEGMENTS):
        self.cluster, self.worse, self.proxy = Cluster(), [], None
        stop(self.cluster.nats)
        shell(f"sed -i s/0.0.0.0:443/{HOST}:443/ cluster/nats/eu/*.conf")
        self.cluster.start_nats()
        self.set_up_names()
        source = "ffmpeg -nostdin -v error -f lavfi -i testsrc=s=32x32:r=5 -g 10 -sc_threshold 0 -bf 0"
        shell(f"""mkdir site media; cp '{ROOT}'/ops/deploy/proxies/nginx/muster-*.conf site; cd media
            {source} -t {seconds} -hls_time 2 -hls_playlist_type vod -hls_segment_filename %d.ts long.m3u8
            {source} -t {seconds} -seg_duration 2 v.mpd""")
        threading.Thread(target=origin.Server(("127.0.0.1", 8081), origin.Origin).serve_forever, daemon=True).start()
        Path("site/nginx.conf").write_text(NGINX)
        start("nginx", 'nginx -p "$PWD/site" -c nginx.conf')
        Path("edge/authorizer.toml").write_text('context = "context.json"\nstate_dir = "state"\nrelay.upstream = "127.0.0.1:8081"')
        self.start_authorizer()
        self.terminal = Terminal()
        self.terminal.activate()
        self.start_proxy()

    def set_up_names(self):
        hosts = ["127.0.0.1 localhost", f"{EDGE} edge.paid.example", f"{FREE} edge.free.example"]
        for domain, address in [("free.example", FREE), ("paid.example", PAID)]:
            hosts += [f"2001:db8:1::{number} dual.{domain}" for number in range(1, 9)]
            hosts += [f"{address} {name}.{domain}" for name in ["tv", "cdn", "e7.edges", "dual", "lan", "plain"]]
            hosts += [f"{CLOSED} closed.{domain}", f"{SILENT} silent.{domain}"]
        Path("hosts").write_text("\n".join([*hosts, ""]))
        shell(f"""mount --bind hosts /etc/hosts
            for address in {FREE} {PAID} {EDGE} {CLOSED} {SILENT} 2001:db8::1; do ip address add $address dev lo; done
            ip route add local 2001:db8:1::/64 dev lo
            nft 'table inet dead {{ chain input {{ type filter hook input priority 0; ip daddr {SILENT} drop; ip6 daddr 2001:db8:1::/64 drop; }}; }}'
            openssl req -x509 -key cluster/nats/eu/tls.key -CA cluster/nats-ca.pem -CAkey cluster/nats-ca.key -subj /CN=site \\
                -addext basicConstraints=CA:FALSE -addext subjectAltName=$(echo DNS:\\*.{{,edges.}}{{free,paid}}.example | tr ' ' ,) |
                cat - cluster/nats/eu/tls.key >site.pem""")
        os.environ.update(CURL_CA_BUNDLE="cluster/nats-ca.pem", SSL_CERT_FILE="cluster/nats-ca.pem", RESOLV_MULTI="on")

    def start_authorizer(self):
        self.authorizer = start("authorizer", "muster authorizer --config edge/authorizer.toml")
        until("the authorizer is ready", lambda: shell("curl -fs https://tv.paid.example/muster/jwks.json http://127.0.0.1:7600/health/ready --fail-early"))

    def start_edge(self):
        """The files of docs/service/streams.md."""
        config = (ROOT / "ops/deploy/cdn/haproxy.cfg").read_text()
        Path("haproxy.cfg").write_text(config.replace("/etc/haproxy", os.getcwd()).replace("edge.pem", "site.pem").replace(":443", f"{EDGE}:443"))
        self.cache = start("cache", f"haproxy -f '{ROOT}/ops/deploy/cdn/cache.cfg'")
        until_listening(8090)
        reload = "if [ -e haproxy.pid ]; then kill -USR2 $(cat haproxy.pid); else haproxy -W -D -f $PWD/haproxy.cfg -p $PWD/haproxy.pid; fi"
        self.key_refresher = start("edge", f"'{ROOT}/ops/deploy/cdn/refresh_keys.py' https://tv.paid.example --directory muster --reload '{reload}'")
        until("the edge has its keys", self.edge_reloads)

    def edge_reloads(self):
        return Path("edge.log").read_text().count("loaded new keys")

    def start_http_proxy(self):
        """It cannot reach the LAN."""
        Path("filter").write_text("^lan\n")
        Path("tinyproxy.conf").write_text('Port 3128\nTimeout 600\nFilter "filter"\n')
        start("tinyproxy", "tinyproxy -d -c tinyproxy.conf")
        until_listening(3128)
        return f"http://{HOST}:3128"

    def start_proxy(self, site="https://tv", options="", prefix=None):
        if self.proxy:
            stop(self.proxy)
        name, self.direct = self.terminal.name, f"{site}.free.example"
        origins = "--origin=https://{cdn,edge,closed,silent}.paid.example --wildcard-origin 'https://*.edges.paid.example'"
        command = f"muster-agent proxy --socket {name}/license.sock --url {site}.paid.example {origins} --url-file {name}/url {options}"
        self.proxy = start("proxy", command, prefix)
        until("the proxy listens", Path(name, "url").exists)
        self.local = Path(name, "url").read_text().strip()

    def replace_terminal(self, settings=""):
        """Each site needs a session of its own, and a device can have only two."""
        self.terminal.stop()
        self.terminal = Terminal()
        self.terminal.configure(top=settings)
        self.terminal.activate()

    def compare(self, path, play=ffmpeg, meanwhile=lambda: None):
        """Plays both ways at once. A quick run shares its machine, so only a full run compares the times."""
        with ThreadPoolExecutor() as pool:
            results = pool.map(play, [f"{self.direct}/{path}", f"{self.local}/{path}"])
            meanwhile()
            direct, proxied = results
        print(f"{path}: {direct.frames} after {direct.start:.1f} s directly, {proxied.frames} after {proxied.start:.1f} s through the proxy", flush=True)
        if not (proxied.frames >= direct.frames > 0 and (QUICK or proxied.start <= direct.start + 1)):
            self.worse.append(path)
        return proxied

    def assert_never_worse(self):
        assert not self.worse and not origin.leaks, (self.worse, origin.leaks[:3])
        assert not re.search(r"^http tv\S* \d+ ey", Path("site/access.log").read_text(), re.MULTILINE), "a token was sent in plain text"
        self.cluster.assert_nobody_is_flagged()
