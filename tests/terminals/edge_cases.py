"""The HAProxy edge of docs/service/streams.md, between viewers and a mock origin that also publishes the key."""

import base64
import contextlib
import http.client
import http.server
import json
import os
import re
import ssl
import threading
import time
from pathlib import Path

from fleet import ROOT, start, until, until_listening
from wire import shell

P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
STORED = [
    "Cache-Control: max-age=600",
    "Cache-Control: s-maxage=600",
    'Cache-Control: Public, Max-Age="600"',
    "Cache-Control: public\nCache-Control: max-age=31536000, immutable",
    "Cache-Control: max-age=1, s-maxage=600",
    "Cache-Control: max-age=600\nAge: 0",
    "Cache-Control: max-age=600\nAge: 100",
    "Cache-Control: max-age=600\nVary: Accept-Encoding",
]
NEVER_STORED = [
    'ETag: "1"',
    "Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT",
    'Cache-Control: public\nETag: "1"',
    'Strict-Transport-Security: max-age=600\nETag: "1"',
    *(f"Cache-Control: {it}, public" for it in ["max-age=0", "max-age=00", 'max-age="0"', "max-age", "max-age=soon", "max-age=-1", "max-age=600, s-maxage=0"]),
    *(f"Cache-Control: {it}, public, max-age=600" for it in ["private", "No-Store", "no-cache", 'private="X-User"', 'no-cache="X-User"']),
    "Cache-Control: private\nCache-Control: public, max-age=600",
    *(f"Cache-Control: public, max-age=600\n{it}" for it in ["Set-Cookie: user=1", "Vary: Cookie", "Vary: *", "Age: 600", "Age: 700"]),
]
STALE_AFTER_TWO_SECONDS = [
    "Cache-Control: max-age=2",
    "Cache-Control: max-age=2\n99-Next: HAProxy reads past the end of a directive",
    "Cache-Control: max-age=600, s-maxage=2",
    "Cache-Control: max-age=2\nCache-Control: max-age=600",
    "Cache-Control: max-age=600\nAge: 598",
    "Cache-Control: max-age=4\nAge: 2",
]


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def signature(r: int, s: int) -> str:
    return encode(r.to_bytes(32) + s.to_bytes(32))


class Origin(http.server.BaseHTTPRequestHandler):
    """No two segments are the same. The request's `Reply-With` has the response's headers."""

    def do_GET(self) -> None:
        body = Path("jwks.json").read_bytes() if self.path == "/muster/jwks.json" else os.urandom(16)
        headers = json.loads(self.headers.get("Reply-With", '""'))
        self.wfile.write("\r\n".join(["HTTP/1.1 200 OK", "Connection: close", f"Content-Length: {len(body)}", *headers.splitlines(), "", ""]).encode() + body)

    do_PUT = do_GET


class Edge:
    def __init__(self) -> None:
        shell("""ip link set lo up
            openssl ecparam -name prime256v1 -genkey -noout -out key.pem
            openssl pkey -in key.pem -pubout -outform DER -out public.der
            openssl req -x509 -key key.pem -subj /CN=localhost | cat - key.pem >edge.pem""")
        point = Path("public.der").read_bytes()[-64:]
        Path("jwks.json").write_text(json.dumps({"keys": [{"kid": "key", "x": encode(point[:32]), "y": encode(point[32:])}]}))
        threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", 8081), Origin).serve_forever, daemon=True).start()
        files = ROOT / "ops/deploy/cdn"
        # With one thread, every viewer shares OpenSSL's error queue with every token.
        Path("haproxy.cfg").write_text("global\n nbthread 1\n" + (files / "haproxy.cfg").read_text().replace("/etc/haproxy", os.getcwd()))
        start("cache", f"haproxy -f '{files}/cache.cfg'")
        until_listening(8090)
        start("edge", f"'{files}/refresh_keys.py' http://127.0.0.1:8081 --directory muster --reload 'haproxy -D -f haproxy.cfg'")
        until("the edge has its keys", lambda: "loaded new keys" in Path("edge.log").read_text(), 30)
        self.tls = ssl.create_default_context(cafile="edge.pem")
        self.token = self.sign([])

    def sign(self, entitlements: list[str]) -> str:
        parts = [{"alg": "ES256", "kid": "key"}, {"aud": "muster", "exp": int(time.time()) + 3600, "entitlements": entitlements}]
        text = ".".join(encode(json.dumps(it, separators=(",", ":")).encode()) for it in parts)
        numbers = re.findall(r"INTEGER *:(\w+)", shell(f"printf %s {text} | openssl dgst -sha256 -sign key.pem | openssl asn1parse -inform DER"))
        return f"{text}.{signature(*(int(it, 16) for it in numbers))}"

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection("localhost", context=self.tls, timeout=30)

    def fetch(self, path: str, reply_with: str = "", method: str = "GET", **headers: str) -> tuple[http.client.HTTPResponse, bytes]:
        headers = {"Muster_Token": self.token, "Reply_With": json.dumps(reply_with), **headers}
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
            response = connection.getresponse()
            return response, response.read()


def case_edge_invalid_tokens() -> None:
    edge = Edge()
    header, claims, valid = edge.token.split(".")
    numbers = [0, 1, P256_ORDER - 1, P256_ORDER, 2**256 - 1]
    signatures = [signature(r, s) for r in numbers for s in numbers]
    signatures += [encode(byte * length) for byte in [b"\0", b"\1", b"\xff"] for length in [0, 1, 2, 62, 63, 65, 66, 128, 9000]]
    signatures += [encode(os.urandom(64)) for _ in range(20)]
    signatures += ["!" * 86, f"{valid}AAA", f"{valid}.{signature(0, 0)}", f"{signature(0, 0)}.{valid}", f".{valid}"]
    headers = [f'{{"alg":"{it}","kid":"key"}}' for it in ["none", "HS256", "RS256", "ES512"]] + ['{"kid":"other"}', '{"n":1e999999999,"kid":"key"}', "[" * 5000]
    tokens = [f"{header}.{claims}.{it}" for it in signatures] + ["", "..", "junk"]
    tokens += [f"{encode(it.encode())}.{claims}.{end}" for it in headers for end in [valid, signature(0, 0), ""]]
    viewer, harmful = edge.connect(), []

    def viewer_is_served() -> bool:
        try:
            viewer.request("GET", "/0.ts", headers={"Muster-Token": edge.token})
            return len(viewer.getresponse().read()) == 16
        except (OSError, http.client.HTTPException):
            viewer.close()
            return False

    for token in tokens:
        assert viewer_is_served()
        # Closing a connection can clear the error queue, so this one stays open.
        with contextlib.closing(edge.connect()) as other:
            other.request("GET", "/0.ts", headers={"Muster-Token": token})
            assert other.getresponse().status == 401, token
            if not all(viewer_is_served() for _ in range(3)):
                harmful.append(token[-86:])
    assert not harmful, f"{len(harmful)} of {len(tokens)} tokens broke another connection: {harmful[:3]}"
    r, s = (int.from_bytes(base64.urlsafe_b64decode(valid + "==")[it : it + 32]) for it in [0, 32])
    assert edge.fetch("/0.ts", Muster_Token=f"{header}.{claims}.{signature(r, P256_ORDER - s)}")[0].status == 200, "both forms of a signature are valid"


def case_edge_cache() -> None:
    edge, wrong = Edge(), []
    paths = {it: f"/{number}.ts" for number, it in enumerate(STORED + NEVER_STORED + STALE_AFTER_TWO_SECONDS)}

    def segment(headers: str) -> bytes:
        response, body = edge.fetch(paths[headers], headers)
        assert response.status == 200
        if response.headers.get_all("Cache-Control", []) != re.findall("Cache-Control: (.*)", headers):
            wrong.append(f"changed: {headers!r}")
        if (age := re.search(r"\nAge: (\d+)", headers)) and int(response.headers.get("Age", -1)) < int(age[1]):
            wrong.append(f"lost its age: {headers!r}")
        return body

    wrong += [f"not stored: {it!r}" for it in STORED if segment(it) != segment(it)]
    wrong += [f"stored: {it!r}" for it in NEVER_STORED if segment(it) == segment(it)]
    before = {it: segment(it) for it in STALE_AFTER_TWO_SECONDS}
    time.sleep(2.1)
    wrong += [f"served stale: {it!r}" for it, body in before.items() if segment(it) == body]

    public = "Cache-Control: public, max-age=600"
    if edge.fetch("/a.ts", public, Cache_Control="no-store")[1] == edge.fetch("/a.ts")[1]:
        wrong.append("stored despite the request's no-store")
    old = edge.fetch("/b.ts", public)[1]
    edge.fetch("/b.ts", method="PUT")
    if edge.fetch("/b.ts")[1] == old:
        wrong.append("served after a PUT")
    if edge.fetch("/c.ts", f"{public}\nVary: Accept-Encoding\nContent-Encoding: gzip", Accept_Encoding="gzip")[1] == edge.fetch("/c.ts")[1]:
        wrong.append("served in an encoding that the viewer did not accept")
    if edge.fetch("/d.ts", public, Authorization="Basic dTpw")[1] != edge.fetch("/d.ts")[1]:
        wrong.append("not stored, although the origin never sees Authorization")
    sports = edge.fetch("/sports/0.ts", public, Muster_Token=edge.sign(["sports"]))
    assert sports[0].status == 200
    if edge.fetch("/0.ts", Host="localhost/sports")[1] == sports[1]:
        wrong.append("served without the entitlement")
    assert [edge.fetch("/e.ts", Host=it)[0].status for it in ["cdn-1.example:443", "[::1]:443"]] == [200, 200]
    assert not wrong, "\n".join(wrong)
