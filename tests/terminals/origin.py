"""A video origin that behaves badly on request. It serves /SITUATION/FILE under any host name, from the directory `media`."""

import base64
import contextlib
import gzip
import http.server
import re
import time
from pathlib import Path

from fleet import QUICK

SEGMENTS, LIVE_SEGMENTS = 5, 8 if QUICK else 35
FRAMES_PER_SEGMENT = 10
live_since = {}
# The requests in which the token arrived, and the size of the last response for each host and situation.
leaks, sizes = [], {}


def playlist(prefix="", numbers=range(SEGMENTS), ends=True):
    segments = "".join(f"#EXTINF:2,\n{prefix}{number}.ts\n" for number in numbers)
    return f"#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{numbers[0]}\n{segments}{'#EXT-X-ENDLIST' * ends}\n"


def media(name):
    return Path("media", name).read_bytes()


class Origin(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server_label, self.domain = re.fullmatch(r"(.*)\.(\w+\.example)", self.headers["Host"]).groups()
        _, self.situation, self.name = self.path.split("?")[0].split("/")
        if re.search("muster.token", str(self.headers), re.IGNORECASE):
            leaks.append(self.path)
        with contextlib.suppress(ConnectionError):
            if self.name.endswith(".mpd"):
                self.manifest()
            elif self.name.endswith((".m3u8", ".m3u")):
                self.playlist()
            else:
                self.segment()

    def url(self, server, scheme="https"):
        return f"{scheme}://{server}.{self.domain}/{self.situation}/"

    def reply(self, body="", status=200, **headers):
        body = body.encode() if isinstance(body, str) else body
        sizes[self.domain, self.situation] = len(body)
        self.send_response(status)
        for name, value in {"Content_Length": len(body), **headers}.items():
            if value is not None:
                self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)

    def manifest(self):
        text, cdn = media(self.name).decode(), self.url("edge" if self.situation == "edge" else "cdn")
        if self.situation == "dash-template":
            return self.reply(re.sub(r'\b(media|initialization)="', rf"\g<0>{cdn}", text))
        self.reply(text.replace("<Period", f"<BaseURL>{cdn}</BaseURL><Location>{cdn}{self.name}</Location><Period"))

    def playlist(self):
        cdn = self.url("cdn")
        match self.situation:
            case "live-502":
                end = min(LIVE_SEGMENTS, 3 + int(time.monotonic() - live_since.setdefault(self.domain, time.monotonic())) // 2)
                self.reply(playlist(cdn, range(max(0, end - (3 if QUICK and end == LIVE_SEGMENTS else 6)), end), end == LIVE_SEGMENTS))
            case "transport-stream":
                self.reply(b"".join(media(f"{number}.ts") for number in range(SEGMENTS)))
            case "trailing-nul":
                self.reply(playlist(cdn) + "\0")
            case "preamble":
                self.reply("<b>Notice</b>: undefined index\n" + playlist(cdn, range(1)))
            case "stored-gzip":
                self.reply(gzip.compress(playlist(cdn).encode()), Content_Encoding="gzip")
            case "long-window":
                text = playlist(cdn, range(7200)).encode()
                self.reply(gzip.compress(text), Content_Encoding="gzip") if "gzip" in self.headers["Accept-Encoding"] else self.reply(text)
            case "signed-cookie":
                self.reply(playlist(cdn), Set_Cookie=f"signature=good; Domain=.{self.domain}; Path=/; Secure; Max-Age=600")
            case "login":
                self.reply(playlist(self.url("user:p%40ss@cdn")))
            case "plain-links":
                self.reply(playlist(self.url("tv", "http")))
            case "channel-list":
                self.reply(f'#EXTM3U x-tvg-url="{cdn}0.ts, {cdn}1.ts"\n#KODIPROP:inputstream.adaptive.license_key={cdn}2.ts||R{{SSM}}|\n')
            case "large-list":
                entry = f'#EXTINF:-1 tvg-name="{"Channel " * 20}" tvg-logo="{cdn}logo.png",Channel\n{cdn}1.ts\n'
                self.reply("#EXTM3U\n" + entry * (62_000_000 // len(entry)))
            case "many-edges" if self.server_label == "tv":
                self.reply(status=302, Location=self.url("e7.edges") + self.name)
            case "closed" | "silent" if self.name == "v.m3u8":
                self.reply("#EXTM3U\n" + "".join(f"#EXT-X-STREAM-INF:BANDWIDTH=1\n{it}1.m3u8\n" for it in [self.url(self.situation), cdn]))
            case "edge":
                self.reply(re.sub(r"\d+\.ts", self.url("edge") + r"\g<0>", media(self.name).decode()) if self.name == "long.m3u8" else playlist(self.url("edge")))
            case "slow":
                time.sleep(1.5)
                self.reply(playlist(cdn))
            case _:
                self.reply(playlist())

    def segment(self):
        match self.situation, self.name:
            case "live-502", "3.ts":
                self.reply(status=502)
            case status, "0.ts" if status.isdigit():
                self.reply(status=int(status), Retry_After=5)
            case "cut", "1.ts":
                self.reply(media(self.name)[:188], Content_Length=len(media(self.name)))
            case "signed-cookie", _ if self.headers["Cookie"] != "signature=good":
                self.reply(status=403)
            case "login", _ if self.headers["Authorization"] != "Basic " + base64.b64encode(b"user:p@ss").decode():
                self.reply(status=401, WWW_Authenticate='Basic realm="tv"')
            case "signed-url", _ if (self.server_label == "tv") != ("Authorization" in self.headers):
                self.reply(status=400)
            case "signed-url" | "redirects", _ if self.server_label == "tv":
                self.reply(status=307, Location=f"{self.url('cdn')}{self.name}?signature=a%2Fb")
            case "cached", _ if self.headers["Range"]:
                self.reply(media(self.name), status=206)
            case "relayed", "channel.ts":
                self.reply(Content_Length=None)
                for number in range(SEGMENTS):
                    self.wfile.write(media(f"{number}.ts"))
                    time.sleep(1)
            case "relayed", "endless.ts":
                self.reply(bytes(2 << 20), Content_Length=None)
                time.sleep(3600)
            case "relayed", "socket":
                self.reply(status=101 if self.headers["Upgrade"] else 426, Upgrade="websocket", Connection="Upgrade")
            case "relayed", _:
                self.reply(Content_Length=None if self.name < "4" else 2000)
                time.sleep(1.5)
                self.wfile.write(bytes(2000))
            case _ if not Path("media", self.name).exists():
                self.reply(status=404)
            case _:
                time.sleep(0.5 * (self.situation == "slow"))
                self.reply(media(self.name), Cache_Control="max-age=60")

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128
