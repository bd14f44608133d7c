"""Whatever plays directly also plays through the local proxy: docs/terminals/players.md and docs/service/streams.md."""

import contextlib
import http.client
import re
import shlex
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import origin
from fleet import QUICK, muster, report_time, start, stop, until
from playback import Played, Rig, ffmpeg, run_player
from wire import shell

HLS = ["healthy", "transport-stream", "trailing-nul", "stored-gzip", "signed-cookie", "login", "plain-links", "many-edges", "redirects"]
FAILING = ["403", "404", "429", "503", "cut", "slow", "closed", "silent", "live-502"]
STATUS = "curl -s -o /dev/null -w '%{http_code} %{url}\\n'"


def links(pattern):
    """A player that fetches the links that ffmpeg ignores."""
    return lambda url: run_player(f"curl -fs {url} | grep -oP '{pattern}' | xargs -n 1 {STATUS}", "200 ")


def with_curl(options):
    return lambda url: ffmpeg("-", before=f"curl -fsSL {options} '{url}' |")


def with_previews(url):
    with ThreadPoolExecutor() as pool:
        channel = pool.submit(ffmpeg, url)
        time.sleep(2)
        shell(f"curl -fs --parallel --parallel-immediate '{url.replace('channel.ts', '[10-49].jpg')}'")
        return channel.result()


def low_latency(url):
    """Three tracks reload their playlists and fetch a part every 0.2 s. In a full run, a part that is two seconds late is lost."""
    parts, started, arrivals = urlsplit(url), time.monotonic(), []

    def track(_):
        connect = http.client.HTTPSConnection if parts.scheme == "https" else http.client.HTTPConnection
        with contextlib.closing(connect(parts.netloc)) as connection:
            for number in range(10 if QUICK else 300):
                time.sleep(max(0, started + number / 5 - time.monotonic()))
                for name in [f"v.m3u8?_HLS_part={number}", "1.ts"]:
                    connection.request("GET", parts.path + name)
                    assert (response := connection.getresponse()).read() and response.status == 200
                arrivals.append(time.monotonic() - started - number / 5)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(track, range(3)))
    return Played(sum(QUICK or delay < 2 for delay in arrivals), arrivals[0])


def case_playback():
    rig = Rig()
    for situation in HLS + FAILING:
        rig.compare(f"{situation}/v.m3u8")
    rig.compare("dash-base/v.mpd")
    rig.compare("dash-template/v.mpd")
    rig.compare("dash-location/v.mpd", links("(?<=<Location>)[^<]+"))
    rig.compare("preamble/v.m3u8", links("^http.*"))
    rig.compare("channel-list/all.m3u", links('http[^ ,"|]+'))
    rig.compare("signed-url/[0-4].ts", with_curl("--oauth2-bearer own"))
    rig.compare("long-window/v.m3u8", lambda url: run_player(f"curl -fs --compressed {url}", "http"))
    assert origin.sizes["paid.example", "long-window"] < 1.1 * origin.sizes["free.example", "long-window"]
    rig.compare("relayed/channel.ts", with_previews)
    streams = [start("stream", f"{STATUS} {rig.local}/relayed/endless.ts") for _ in range(6)]
    until("real streams are still limited", lambda: sum(it.poll() is None for it in streams) == 4)
    list(map(stop, streams))
    rig.compare("low-latency/", low_latency)

    def restart():
        time.sleep(1)
        stop(rig.authorizer)
        time.sleep(3)
        rig.start_authorizer()

    rig.compare("authorizer-restart/v.m3u8", lambda url: ffmpeg(url, "-readrate 2 -probesize 32"), restart)
    rig.start_proxy(options="--max-playlist-mib 64")
    rig.compare("large-list/all.m3u", lambda url: run_player(f"curl -fs {url} | grep -n ^http", r"\d"))
    peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{rig.proxy.pid}/status").read_text())[1]) // 1024
    print(f"the proxy's peak memory: {peak} MiB")
    assert peak < 64
    rig.assert_never_worse()


def case_playback_networks():
    rig = Rig()
    rig.start_proxy("https://dual")
    assert shell("getent ahosts dual.paid.example").startswith("2001:")
    rig.compare("dead-ipv6/v.m3u8")

    proxy = rig.start_http_proxy()
    settings = f'proxy = "{proxy}"\nno_proxy = "lan.paid.example"'
    curl = f"--proxy {proxy} --noproxy 127.0.0.1,lan.free.example"
    rig.replace_terminal(settings)
    rig.start_proxy("https://lan")
    rig.compare("no-proxy/[0-4].ts", with_curl(curl))
    rig.start_proxy("http://plain")
    upgrade = "--proxytunnel -H 'Connection: Upgrade' -H 'Upgrade: websocket'"
    rig.compare("relayed/socket", lambda url: run_player(f"{STATUS} {curl} {upgrade} {url}", "101 "))

    rig.replace_terminal(settings)
    rig.terminal.stop()
    rig.terminal.wire.open_ports = {3128}
    rig.start_proxy(prefix=rig.terminal.wire.enter)

    def play_before_the_agent(url):
        # Nothing can play before the agent has started, so the direct player waits for it too.
        wait = f"until [ -S {rig.terminal.name}/license.sock ]; do sleep 0.05; done;" * url.startswith(rig.direct)
        return ffmpeg("-", before=f"{wait} {shlex.join(rig.terminal.wire.enter)} curl -fsS --max-time 20 {curl} {url} |")

    rig.compare("late-agent/0.ts", play_before_the_agent, lambda: (time.sleep(2), rig.terminal.start()))
    rig.assert_never_worse()


def case_cdn_edge():
    seconds = 16 if QUICK else 1200
    rig = Rig(seconds)
    rig.start_edge()
    token_file = Path(rig.terminal.name, "url.token")

    def status(token, path="edge/0.ts"):
        return int(shell(f"{STATUS} --path-as-is -H 'Muster-Token: {token}' https://edge.paid.example/{path}").split()[0])

    def is_cached(token):
        return "\nage:" in shell(f"curl -fs -r 0- -D - -o /dev/null 'https://edge.paid.example/cached/0.ts?access_token={token}'").lower()

    def revoke_key():
        token = token_file.read_text()
        muster("authorizer rotate-keys --revoke-previous --reason again")
        until("the site refuses the token", lambda: shell(f"{STATUS} --oauth2-bearer {token} https://tv.paid.example/edge/0.ts").startswith("401"))

    until("the proxy has a token", lambda: shell(f"curl -fs {rig.local}/edge/v.m3u8"))
    first = token_file.read_text()
    statuses = [status(it) for it in [first, "", first[:-8] + "A" * 8, first.rpartition(".")[0] + "."]]
    assert statuses == [200, 401, 401, 401], statuses
    assert [status(first, it) for it in ["sports/0.ts", "/%73ports/0.ts", "edge/../sports/0.ts"]] == [403, 403, 400]
    with ThreadPoolExecutor() as pool:
        films = pool.map(lambda name: rig.compare(f"edge/{name}", lambda url: ffmpeg(url, "-re")), ["long.m3u8", "v.mpd"])
        time.sleep(seconds / 4)
        muster("authorizer rotate-keys --reason test")
        assert [it.frames for it in films] == [seconds // 2 * origin.FRAMES_PER_SEGMENT] * 2
    until("the edge has the next key", lambda: rig.edge_reloads() > 1)
    if not QUICK:
        assert token_file.read_text().split(".")[0] != first.split(".")[0] and status(first) == 401, "another key signs, and tokens expire"

    stolen = token_file.read_text()
    assert not is_cached(stolen)
    muster("authorizer rotate-keys --revoke-previous --reason test")
    report_time("the edge has the new key", until("it refuses the old one", lambda: status(stolen) == 401), 5)
    # Only the edge sees these requests, so the site does not prompt the renewal.
    rig.direct, rig.local = "https://edge.free.example", f"{rig.local}-2"
    rig.compare("after-revocation/v.m3u8")
    # This time, the proxy gets the new key before the edge does, which keeps its old keys.
    rig.direct, rig.local = "https://tv.free.example", rig.local.removesuffix("-2")
    rig.key_refresher.send_signal(signal.SIGSTOP)
    revoke_key()
    rig.compare("edge/v.m3u8")
    stop(rig.proxy)
    token_file.unlink()
    rig.start_proxy()
    threading.Timer(8, rig.key_refresher.send_signal, [signal.SIGCONT]).start()
    assert ffmpeg(f"{rig.local}/edge/v.m3u8").frames == ffmpeg(f"{rig.direct}/edge/v.m3u8").frames > 0, "a proxy without an earlier token waits"
    assert is_cached(token_file.read_text()), "the cache outlasts keys and tokens"
    assert shell(f"{STATUS} -r 1-9 --oauth2-bearer {token_file.read_text()} https://edge.paid.example/cached/0.ts").startswith("206")
    stop(rig.cache)
    assert status(token_file.read_text()) == 200, "the origin replaces a stopped cache"
    rig.assert_never_worse()
