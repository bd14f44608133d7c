"""Connects the handler to the mock of Stripe, and to the cluster that tests/system/model/stripe.rs runs in virtual time."""

import atexit
import contextlib
import hmac
import importlib
import io
import json
import logging
import os
import ssl
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from http.client import HTTPConnection, HTTPSConnection
from http.server import ThreadingHTTPServer
from pathlib import Path

from account import DAY, Stripe
from mock_api import Api

ROOT = Path(__file__).resolve().parents[2]
PLANS = {"basic": {"tv", "news"}, "sports": {"tv", "news", "sports"}, "movies": {"movies"}, "cinema": {"movies", "series", "kids"}}
# What each product gives. `football` is an add-on.
SOLD = {**PLANS, "football": {"football"}}
GRACE = 7 * DAY
FOUR_EVENTS = ("invoice.paid", "charge.refunded", "charge.dispute.closed", "customer.subscription.deleted")
devices = os.environ["DEVICES"].split(",")
log = io.StringIO()
clock = 0.0


def sleep(seconds):
    global clock
    print(max(round(seconds), 0), file=sys.__stdout__, flush=True)
    clock = int(input()) / 1000


def now():
    return int(clock)


def exchange(path, body, headers):
    try:
        node.request("POST" if body else "GET", path, body, headers)
        return node.getresponse()
    except (ConnectionError, ssl.SSLEOFError):
        # The node has closed an idle connection.
        node.close()
        node.request("POST" if body else "GET", path, body, headers)
        return node.getresponse()


def muster(role, path, status=200, /, **fields):
    body = json.dumps({name: it for name, it in {"reason": "a test", **fields}.items() if it is not None}) if fields else None
    headers = {"Authorization": f"Bearer {os.environ[role.upper() + '_TOKEN']}", "Content-Type": "application/json"}
    response = exchange(path, body, headers)
    result = json.load(response)
    assert response.status == status, (path, result)
    return result


def plays(device):
    """The entitlements with which a terminal may play."""
    detail = muster("admin", f"/v1/devices/{device}")
    return set(detail["license"]["plan"]["entitlements"]) if detail["summary"]["service"]["may_play"] else set()


def licenses_of(customer):
    return muster("admin", f"/v2/licenses?limit=1000&customer={customer}")["licenses"]


def license_on(device):
    return muster("admin", f"/v2/licenses?device={device}")["licenses"][0]


def support(device, route, **fields):
    return muster("support", f"/v2/licenses/{license_on(device)['license']}/{route}", **fields)


def define_plans(grace=GRACE):
    for name, entitlements in PLANS.items():
        muster("admin", "/v2/plans", name=name, entitlements=sorted(entitlements), grace_seconds=grace)


def serve(handler):
    handler.log_message = lambda *_: None
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    # A thread that still runs while the interpreter shuts down can abort it.
    atexit.register(server.shutdown)
    return f"127.0.0.1:{server.server_port}"


def load(folder):
    sys.path.insert(0, str(ROOT / folder))
    module = importlib.import_module("stripe_webhook")
    module.address = serve(module.Handler)
    return module


def use_fast_transport():
    """Saves a TLS handshake for each request to muster, and a socket for each one to the mock."""

    def urlopen(request, **_):
        response = exchange(request.selector, request.data, request.headers)
        if response.status >= 400:
            raise refusal(request, response.status, response.read().decode())
        return response

    def request(_client, _method, url, *_, **__):
        status, text = Api.respond(url)
        return text, status, {"stripe-should-retry": "false"}

    urllib.request.urlopen, handler.stripe.RequestsClient.request = urlopen, request


def new_account():
    Api.account = Stripe(now())
    return Api.account


def deliver(event, to=None, secret=None, age=0):
    body, signed = json.dumps(event), now() - age
    signature = hmac.new((secret or handler.WEBHOOK_SECRET).encode(), f"{signed}.{body}".encode(), "sha256").hexdigest()
    with contextlib.closing(HTTPConnection((to or handler).address)) as connection:
        connection.request("POST", "/", body, {"Stripe-Signature": f"t={signed},v1={signature}"})
        return connection.getresponse().status


def reconcile(*options):
    """Returns the exit status and the output of a run."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        return handler.main(["reconcile", *options]), output.getvalue()


def refusal(request, status, text):
    return urllib.error.HTTPError(request.full_url, status, text, {}, io.BytesIO(text.encode()))


def last_log():
    return log.getvalue()[-1500:]


def selected(cases):
    """STRIPE_CASE selects the cases whose names contain it, or one of its parts between commas."""
    return [it for it in cases if any(part in it.__name__ for part in os.environ.get("STRIPE_CASE", "").split(","))]


sleep(0)
time.time = lambda: clock
logging.basicConfig(stream=log)
url = urllib.parse.urlparse(os.environ["MUSTER_URLS"])
node = HTTPSConnection(url.hostname, url.port, context=ssl.create_default_context(cafile=os.environ["MUSTER_CA_FILE"]))
directory = tempfile.TemporaryDirectory()
atexit.register(directory.cleanup)
for variable, value in [("MUSTER_TOKEN_FILE", os.environ["SHOP_TOKEN"]), ("STRIPE_KEY_FILE", "rk_live_mock"), ("STRIPE_WEBHOOK_SECRET_FILE", "whsec_mock")]:
    os.environ[variable] = os.path.join(directory.name, variable)
    Path(os.environ[variable]).write_text(value)
os.environ["STRIPE_API_URL"] = f"http://{serve(Api)}"
os.environ["STRIPE_PLANS"] = ", ".join(f"prod_{name}={name}" for name in PLANS) + ",prod_football=+football,prod_rental="
handler = load(os.environ.get("STRIPE_HANDLER", "docs/examples"))
