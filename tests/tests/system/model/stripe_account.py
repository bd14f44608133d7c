"""Plays a Stripe account for stripe.rs: a mock of the API, and signed events for the example handler.

The arguments are the start time and six devices. For each day on standard input, it delivers the events that are due.
If STRIPE_FIXTURES names Stripe's published `fixtures3.json`, all objects are built on those, and may have only their fields.
"""

import contextlib
import hmac
import io
import json
import logging
import os
import random
import sys
import threading
import time
import urllib.parse
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

START, DEVICES = int(sys.argv[1]), sys.argv[2:]
FIXTURES = json.loads(Path(os.environ["STRIPE_FIXTURES"]).read_text())["resources"] if "STRIPE_FIXTURES" in os.environ else None
chance = random.Random(75)
invoices, subscriptions, events = {}, [], []
today = 0


def at(day):
    return START + round(day * 86_400)


def build(kind, **fields):
    base = FIXTURES[kind] if FIXTURES else fields
    assert fields.keys() <= base.keys(), (kind, fields.keys() - base.keys())
    return {**base, **fields, "object": kind}


def listed(data):
    return {"object": "list", "data": data, "has_more": False, "url": ""}


def before_2025(invoice):
    details = invoice["parent"]["subscription_details"]
    lines = [
        {"amount": it["amount"], "period": it["period"], "price": {"id": "price_1", "product": it["pricing"]["price_details"]["product"]}}
        for it in invoice["lines"]["data"]
    ]
    return {**invoice, "parent": None, "subscription": details["subscription"], "subscription_details": details, "lines": listed(lines)}


class Subscription:
    def __init__(self, customer, day, deliveries=lambda day: [day], shape=lambda invoice: invoice):
        self.id, self.customer, self.metadata = f"sub_{customer}_{day}", f"cus_{customer}", {"device": DEVICES[customer]}
        self.day, self.deliveries, self.shape = day, deliveries, shape
        self.period_end, self.ended, self.reason = day, 9_999, None
        self.plan = None
        subscriptions.append(self)

    def send(self, day, kind, subject):
        events.extend((due, build("event", type=kind, data={"object": subject})) for due in self.deliveries(day))

    def invoice(self, starts, until, plan, paid, replaces=None):
        def line(amount, plan):
            return build(
                "line_item", amount=amount, period={"start": at(starts), "end": at(until)},
                parent={"type": "subscription_item_details", "subscription_item_details": {"subscription": self.id}},
                pricing={"type": "price_details", "price_details": {"price": "price_1", "product": f"prod_{plan}"}},
            )

        self.period_end = until
        self.plan = self.plan or plan
        invoice = invoices[f"in_{self.id}_{starts}"] = build(
            "invoice", id=f"in_{self.id}_{starts}", number=f"TV-{starts}", customer=self.customer, amount_paid=900,
            period_start=at(starts - 30), period_end=at(starts),
            lines=listed(([line(-500, replaces)] if replaces else []) + [line(900, plan)]),
            parent={"type": "subscription_details", "subscription_details": {"subscription": self.id, "metadata": self.metadata}},
        )
        if paid != starts:
            self.send(starts, "invoice.payment_failed", self.shape(invoice))
        if paid is not None:
            self.send(paid, "invoice.paid", self.shape(invoice))
        return f"pi_{invoice['id']}"

    def refund(self, payment, day, amount=900):
        self.send(day, "charge.refunded", build("charge", payment_intent=payment, amount_refunded=amount, refunded=amount == 900))

    def end(self, day, reason="cancellation_requested"):
        self.ended, self.reason = day, reason
        self.send(day, "customer.subscription.deleted", self.on(day))

    def on(self, day):
        has_ended = self.ended <= day
        return build(
            "subscription", id=self.id, customer=self.customer, metadata=self.metadata, created=at(self.day),
            status="canceled" if has_ended else "active", ended_at=at(self.ended) if has_ended else None,
            cancel_at_period_end=self.id == "sub_seller", cancellation_details={"reason": self.reason},
            items=listed([build("subscription_item", current_period_end=at(self.period_end), price={"id": "price_1", "product": f"prod_{self.plan}"})]),
        )


def monthly(customer, **options):
    first = Subscription(customer, 0, **options)
    first.invoice(0, 30, "basic", paid=0)
    first.invoice(30, 60, "basic", paid=30)
    first.invoice(45, 60, "sports", paid=45, replaces="basic")
    first.invoice(60, 90, "sports", paid=60)
    first.invoice(90, 120, "sports", paid=95)
    first.invoice(120, 150, "sports", paid=130)
    first.refund(first.invoice(150, 180, "basic", paid=150), 155, amount=300)
    first.refund(first.invoice(180, 210, "basic", paid=180), 183)
    first.invoice(210, 240, "basic", paid=210)
    first.refund(first.invoice(220, 240, "sports", paid=220, replaces="basic"), 225)
    first.invoice(240, 270, "basic", paid=240)
    first.end(270)
    second = Subscription(customer, 280, **options)
    second.invoice(280, 310, "sports", paid=280)
    disputed = second.invoice(310, 340, "sports", paid=310)
    second.send(320, "charge.dispute.closed", build("dispute", status="lost", amount=900, payment_intent=disputed))
    second.invoice(340, 370, "sports", paid=340)
    second.end(350)


def imported(customer):
    yearly = Subscription(customer, 0)
    yearly.invoice(5, 360, "basic", paid=6)
    yearly.invoice(60, 360, "sports", paid=None, replaces="basic")
    yearly.end(80, "payment_failed")
    # The imported subscription names no device. Ending a second one must stop neither it nor its paid time.
    yearly.metadata.clear()
    for day in (2, 100):
        duplicate = Subscription(customer, day)
        duplicate.invoice(day, day + 2, "sports" if day == 2 else "basic", paid=day)
        duplicate.end(day + 1)


def after_prepaid_time(customer):
    seller = Subscription(customer, 0)
    seller.id, seller.customer, seller.ended, seller.period_end = "sub_seller", "seller", 19, 19
    Subscription(customer, 1).invoice(1, 400, "sports", paid=1)
    cheaper = Subscription(customer, 50)
    cheaper.invoice(50, 80, "basic", paid=50)
    cheaper.end(51)


class Api(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urllib.parse.urlparse(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        if url.path == "/v1/subscriptions":
            body = listed([it.on(today) for it in subscriptions if it.customer == query["customer"] and it.day <= today])
        elif url.path.startswith("/v1/subscriptions/"):
            body = next(it.on(today) for it in subscriptions if url.path.endswith(it.id))
        elif url.path == "/v1/invoices":
            body = listed([it for key, it in invoices.items() if key.startswith(f"in_{query['subscription']}_")])
        elif url.path == "/v1/invoice_payments":
            body = listed([build("invoice_payment", status="paid", invoice=query["payment[payment_intent]"].removeprefix("pi_"))])
        else:
            body = invoices[url.path.removeprefix("/v1/invoices/")]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


def serve(handler):
    handler.log_message = lambda *_: None
    server = HTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_port}"


def deliver(event, secret=None, age=0):
    body, signed = json.dumps(event), int(time.time()) - age
    signature = hmac.new((secret or webhook.WEBHOOK_SECRET).encode(), f"{signed}.{body}".encode(), "sha256").hexdigest()
    with contextlib.closing(HTTPConnection(address)) as connection:
        connection.request("POST", "/", body, {"Stripe-Signature": f"t={signed},v1={signature}"})
        return connection.getresponse().status


os.environ.update(STRIPE_API_URL=f"http://{serve(Api)}", STRIPE_PLANS="prod_basic=basic, prod_sports=sports")
warnings = io.StringIO()
logging.basicConfig(stream=warnings)
webhook = __import__("stripe_webhook")
address = serve(webhook.Handler)
monthly(0)
monthly(1, shape=before_2025)
monthly(2, deliveries=lambda day: [min(day + chance.randrange(60), 364) for _ in range(2)])
monthly(3, deliveries=lambda _: [364])
imported(4)
after_prepaid_time(5)
assert [deliver(events[0][1], secret="a guess"), deliver(events[0][1], age=600)] == [401, 401]
chance.shuffle(events)
for today in map(int, sys.stdin):
    if today == 5:
        # A restart.
        webhook.waiting.clear()
        webhook.find_waiting()
    webhook.assign_waiting()
    for due, event in events:
        expected = 422 if event["data"]["object"].get("id") == "in_sub_5_1_1" else 204
        assert due != today or deliver(event) == expected, (today, event, warnings.getvalue()[-500:])
    print(json.dumps({"warns_of_grace": "--grace" in warnings.getvalue()}), flush=True)
