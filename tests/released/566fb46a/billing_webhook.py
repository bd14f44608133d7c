#!/usr/bin/env python3
"""Forwards subscription billing events to muster. See docs/shop.md.

The handler stores nothing. Events may arrive late, twice, or in any order.
"""

import hmac
import json
import os
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

DAY = 86_400
GRACE = 7 * DAY  # How long a customer may take to pay an invoice.
LEEWAY = 2 * DAY  # How late the next invoice may arrive.
BODY_BYTES_MAX = 65_536
EVENTS = {"invoice.issued", "invoice.paid", "invoice.voided", "invoice.refunded"}

NODES = os.environ["MUSTER_URLS"].split(",")
TLS = ssl.create_default_context(cafile=os.environ["MUSTER_CA_FILE"])
TOKEN = Path(os.environ["MUSTER_TOKEN_FILE"]).read_text().strip()
SECRET = Path(os.environ["WEBHOOK_SECRET_FILE"]).read_bytes().strip()


def call(path: str, **fields: Any) -> Any:
    """Posts the fields, or reads if there are none. Every request of this handler is safe to repeat."""
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json", "Muster-Read": "current"}
    body = json.dumps(fields).encode() if fields else None
    for node in NODES:
        request = urllib.request.Request(node + path, body, headers)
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
                print(f"{result['license']['license']}: {result['warning']}", file=sys.stderr)
            return result
    raise ConnectionError("no node accepted the request")


def has_device(known: dict[str, Any], device: str | None) -> bool:
    return any(name and name.lower() == (device or "").lower() for name in (known["device"], known["device_label"]))


def find_license(event: dict[str, Any]) -> Any:
    """A customer's new subscription for the same terminal continues its license, with its credit and holds."""
    query = urllib.parse.urlencode({"customer": event["customer"], "limit": 1000})
    licenses = [it for it in call(f"/v2/licenses?{query}")["licenses"] if it["customer"] == event["customer"]]
    by_reference = [it for it in licenses if it["reference"] == event["subscription"]]
    by_device = [it for it in licenses if has_device(it, event.get("device"))]
    return next(iter(by_reference + by_device), None)


def update_plan(known: dict[str, Any], reason: str) -> None:
    """Derives the present and the next plan from all invoices, so that their order does not matter."""
    now = time.time() * 1000
    invoices = [
        (it["starts"], it["reference"].partition("|")[2])
        for it in known["payments"]
        if "|" in (it["reference"] or "") and not it["refunded"] and (it["until"] or 0) - LEEWAY * 1000 > now
    ]
    invoices.sort(key=lambda invoice: invoice[0])
    present = next((plan for starts, plan in reversed(invoices) if starts <= now), known["plan"])
    upcoming = next(((starts, plan) for starts, plan in invoices if starts > now and plan != present), None)
    scheduled = known["next_plan"] and (known["next_plan"]["starts"], known["next_plan"]["name"])
    if (present, upcoming) != (known["plan"], scheduled):
        path = f"/v2/licenses/{known['license']}/plan"
        call(path, plan=present, reason=reason)
        if upcoming:
            call(path, starts=upcoming[0], plan=upcoming[1], reason=reason)


def handle(event: dict[str, Any]) -> None:
    kind = event["type"]
    if kind not in EVENTS:
        return
    sale = {"reference": event["subscription"], "customer": event["customer"], "plan": event["plan"], "reason": kind}
    license_id = (find_license(event) or call("/v2/licenses", **sale)["license"])["license"]

    def change(route: str, **fields: Any) -> Any:
        return call(f"/v2/licenses/{license_id}/{route}", reason=kind, **fields)["license"]

    invoice, starts, ends = event["invoice"], event["period_start"], event["period_end"]
    payment = f"{invoice}|{event['plan']}"
    is_due = kind in ("invoice.issued", "invoice.paid")
    if is_due:
        period = {"reference": payment, "starts": starts * 1000, "until": (ends + LEEWAY) * 1000}
        is_new = not call(f"/v2/licenses/{license_id}/payments", reason=kind, **period)["duplicate"]
    else:
        change("refunds", reference=payment)
    if kind == "invoice.issued":
        known = change("holds", name="unpaid", reference=invoice, starts=(starts + GRACE) * 1000)
    else:
        known = change("holds/lift", name="unpaid", reference=invoice)
    if any((it["reference"] or "").startswith("erased-") for it in [known, *known["payments"]]):
        # After an erasure, the references are digests and name no plans. Only a new invoice changes the plan.
        if is_due and is_new and ends > time.time() and event["plan"] != known["plan"]:
            change("plan", plan=event["plan"], starts=starts * 1000 if starts > time.time() else None)
        return
    update_plan(known, kind)

    # A customer who has cancelled, and then pays for a new period, has come back.
    if kind == "invoice.paid" and (cancellation := known["cancellation"]):
        later = [it["reference"] for it in known["payments"] if it["index"] > cancellation["index"] and not it["refunded"]]
        if payment in later and (starts + DAY) * 1000 > cancellation["stamp"]:
            change("cancellation/withdraw")

    if is_due and ends > time.time():
        invoices = [it for it in known["payments"] if "|" in (it["reference"] or "") and it["starts"]]
        newest = max(invoices, key=lambda it: (it["starts"], it["index"]))
        if known["reference"] != event["subscription"] and newest["reference"] == payment:
            call(f"/v1/licenses/{license_id}/reference", reference=event["subscription"])
        # This comes last, so that a wrong device loses no payment. It assigns a first device, or else warns.
        if event.get("device") and not has_device(known, event["device"]):
            call("/v2/licenses", device=event["device"], **sale)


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
