#!/usr/bin/env python3
"""Forwards subscription billing events to muster. See docs/shop.md.

The handler stores nothing. Events may arrive late, twice, or in any order.
"""

import hmac
import json
import os
import ssl
import sys
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

DAY = 86_400
GRACE = 7 * DAY  # How long a customer may take to pay an invoice.
LEEWAY = 2 * DAY  # How late the next invoice may arrive.
BODY_BYTES_MAX = 65_536
EVENTS = {"invoice.issued", "invoice.paid", "invoice.voided", "invoice.refunded", "subscription.ended"}

NODES = os.environ["MUSTER_URLS"].split(",")
TLS = ssl.create_default_context(cafile=os.environ["MUSTER_CA_FILE"])
TOKEN = Path(os.environ["MUSTER_TOKEN_FILE"]).read_text().strip()
SECRET = Path(os.environ["WEBHOOK_SECRET_FILE"]).read_bytes().strip()


def post(path: str, body: dict[str, Any]) -> Any:
    """Tries each node in turn. Every request of this handler is safe to repeat."""
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    for node in NODES:
        request = urllib.request.Request(node + path, json.dumps(body).encode(), headers)
        try:
            with urllib.request.urlopen(request, context=TLS, timeout=20) as response:
                result = json.load(response)
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code not in (408, 429):
                raise ValueError(error.read().decode()) from error
        except OSError as error:
            print(f"{node}: {error}", file=sys.stderr)
        else:
            if "warning" in result:
                print(f"{path}: {result['warning']}", file=sys.stderr)
            return result["license"]
    raise ConnectionError("no node accepted the request")


def handle(event: dict[str, Any]) -> None:
    kind = event["type"]
    if kind not in EVENTS:
        return
    sale = {"reference": event["subscription"], "customer": event["customer"], "plan": event["plan"]}
    known = post("/v2/licenses", sale | {"device": event.get("device"), "reason": kind})

    def change(route: str, **fields: Any) -> None:
        post(f"/v2/licenses/{known['license']}/{route}", fields | {"reason": kind})

    if kind == "subscription.ended":
        change("cancellation", ends=event["ended_at"] * 1000)
        return
    invoice = event["invoice"]
    if kind in ("invoice.issued", "invoice.paid"):
        starts = event["period_start"] * 1000
        until = (event["period_end"] + LEEWAY) * 1000
        # Only the newest invoice decides the plan.
        invoices = [it for it in known["payments"] if it["starts"] and not it["reference"].startswith("import-")]
        if all(payment["starts"] < starts for payment in invoices):
            change("plan", plan=event["plan"], starts=starts)
        change("payments", reference=invoice, starts=starts, until=until)
    else:
        change("refunds", reference=invoice)
    if kind == "invoice.issued":
        change("holds", name="unpaid", reference=invoice, starts=(event["period_start"] + GRACE) * 1000)
    else:
        change("holds/lift", name="unpaid", reference=invoice)


class Handler(BaseHTTPRequestHandler):
    timeout = 10

    def do_POST(self) -> None:
        self.send_response(self.process())
        self.end_headers()

    def process(self) -> int:
        try:
            length = int(self.headers.get("Content-Length", 0))
            if not 0 <= length <= BODY_BYTES_MAX:
                return 413
            body = self.rfile.read(length)
            expected = hmac.new(SECRET, body, "sha256").hexdigest()
            if not hmac.compare_digest(expected.encode(), self.headers.get("Signature", "").encode()):
                return 401
            handle(json.loads(body))
        except ConnectionError:
            return 503
        except (KeyError, TypeError, ValueError) as error:
            self.log_error("rejected: %r", error)
            return 422
        return 204


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
