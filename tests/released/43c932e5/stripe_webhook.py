#!/usr/bin/env python3
"""Reports Stripe's payments, refunds and cancellations to muster. See docs/customers/billing.md.

The handler stores nothing. Events may arrive late, twice, or in any order.
"""

import contextlib
import json
import logging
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

import stripe  # type: ignore[import-not-found, unused-ignore]

Object = dict[str, Any]
DAY_MILLIS = 86_400_000
BODY_BYTES_MAX = 1 << 20
AUTHOR = "the Stripe handler"
log = logging.getLogger("muster")
# The terminals that paid licenses wait for, by license. It is rebuilt after a restart.
waiting: dict[str, str] = {}


def secret(variable: str) -> str:
    return Path(os.environ[variable]).read_text(encoding="utf-8-sig").strip()


def read_plans(text: str) -> dict[str, str]:
    pairs = [entry.partition("=") for entry in text.replace("\n", ",").split(",") if entry.strip()]
    if not pairs or not all(sign for _, sign, _ in pairs):
        sys.exit("STRIPE_PLANS: expected prod_…=PLAN or price_…=PLAN, separated by commas")
    return {key.strip(): plan.strip() for key, _, plan in pairs}


NODES = [url.strip().rstrip("/") for url in os.environ["MUSTER_URLS"].split(",")]
TLS = ssl.create_default_context(cafile=os.environ["MUSTER_CA_FILE"])
TOKEN = secret("MUSTER_TOKEN_FILE")
WEBHOOK_SECRET = secret("STRIPE_WEBHOOK_SECRET_FILE")
PLANS = read_plans(os.environ["STRIPE_PLANS"])
STRIPE = stripe.StripeClient(
    secret("STRIPE_KEY_FILE"),
    base_addresses={"api": os.environ.get("STRIPE_API_URL", stripe.DEFAULT_API_BASE)},
    http_client=stripe.RequestsClient(timeout=10),
).v1


def call(path: str, **fields: Any) -> Any:
    """Posts the fields to muster, or reads if there are none. Every request of this handler is safe to repeat."""
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json", "Muster-Read": "current"}
    body = json.dumps({**fields, "by": AUTHOR}).encode() if fields else None
    for _ in NODES:
        request = urllib.request.Request(NODES[0] + path, body, headers)
        try:
            with urllib.request.urlopen(request, context=TLS, timeout=20) as response:
                result = json.load(response)
        except OSError as error:
            if isinstance(error, urllib.error.HTTPError) and error.code < 500 and error.code not in (408, 429):
                raise ValueError(error.read().decode()) from error
            log.warning("%s: %s", NODES[0], error)
            NODES.append(NODES.pop(0))
        else:
            if result.get("warning"):
                log.warning("%s: %s", path, result["warning"])
            return result
    raise ConnectionError("no node accepted the request")


def change(known: Object, route: str, reason: str, **fields: Any) -> None:
    known.update(call(f"/v2/licenses/{known['license']}/{route}", reason=reason, **fields)["license"])


def licenses(field: str, value: str) -> list[Object]:
    found = call("/v2/licenses?" + urllib.parse.urlencode({field: value, "limit": 1000}))["licenses"]
    return [it for it in found if it[field] == value and not it["successor"]]


def pick(value: Object, *paths: str) -> Any:
    """The first of these dotted paths that has a value. Stripe moved several fields in API version 2025-03-31."""
    for path in paths:
        found: Any = value
        for name in path.split("."):
            found = found and found.get(name)
        if found:
            return found
    return None


def items(page: Any) -> list[Object]:
    return [item.to_dict() for item in page.auto_paging_iter()]


def subscriptions_of(customer: str) -> dict[str, Object]:
    return {it["id"]: it for it in items(STRIPE.subscriptions.list({"customer": customer, "status": "all", "limit": 100}))}


def device_of(subscription: Object) -> str:
    paths = ("metadata.device", "parent.subscription_details.metadata.device", "subscription_details.metadata.device")
    return str(pick(subscription, *paths) or "").strip().lower()


def plan_of(price: str, product: str) -> str | None:
    return PLANS.get(price, PLANS.get(product))


def plans_of(subscription: Object) -> list[str | None]:
    return [plan_of(pick(it, "price.id"), pick(it, "price.product")) for it in subscription["items"]["data"]]


def was_undone(known: Object, reason: str) -> bool:
    """A repeated event must not override what support has decided since."""
    undone = {it.get("undoes") for it in known["changes"]}
    return any(it["reason"] == reason and it["index"] in undone for it in known["changes"])


def has_device(known: Object, device: str) -> bool:
    return device in [name.lower() for name in (known["device"], known["device_label"]) if name]


def periods(invoice: Object) -> list[Object]:
    """The service that an invoice pays for. The invoice's own period is the previous one."""
    lines = items(STRIPE.invoices.line_items.list(invoice["id"])) if invoice["lines"]["has_more"] else invoice["lines"]["data"]
    number = invoice["number"] or invoice["id"]
    found: list[Object] = []
    for line in lines:
        details = line["parent"][line["parent"]["type"]] if line.get("parent") else line
        is_credit = line["amount"] < 0 or pick(details, "proration_details.credited_items")
        starts, until = line["period"]["start"] * 1000, line["period"]["end"] * 1000
        if not is_credit and starts < until:
            price = pick(line, "pricing.price_details.price", "price.id")
            product = pick(line, "pricing.price_details.product", "price.product")
            reference = f"{number}/{len(found) + 1}" if found else number
            found.append({"reference": reference, "starts": starts, "until": until, "plan": plan_of(price, product)})
    return [period for period in found if period["plan"] != ""]


def invoice_numbers(subscription: str) -> set[str]:
    return {it["number"] or it["id"] for it in items(STRIPE.invoices.list({"subscription": subscription, "limit": 100}))}


def is_for_invoice(payment: Object, numbers: set[str]) -> bool:
    return any(f"{payment['reference']}/".startswith(f"{number}/") for number in numbers)


def paid_by(subscription: str, candidates: list[Object]) -> list[Object]:
    numbers = invoice_numbers(subscription) if candidates else set()
    return [known for known in candidates if any(is_for_invoice(it, numbers) for it in known["payments"])]


def continued_license(customer: str, subscription: str, device: str, is_paying: bool) -> Object | None:
    """A customer's subscriptions for the same terminal share one license. Its reference moves on when a subscription has ended."""
    subscriptions = subscriptions_of(customer)
    created = subscriptions.get(subscription, {}).get("created", 0)
    candidates = licenses("customer", customer)
    for other in subscriptions.keys() - {subscription} - {it["reference"] for it in candidates}:
        candidates += licenses("reference", other)

    paid = paid_by(subscription, candidates)
    found = next(iter(paid + [known for known in candidates if has_device(known, device)]), None)
    former = found and subscriptions.get(found["reference"])
    if found and is_paying and (not former or former["status"] == "canceled" and former["created"] < created):
        call(f"/v1/licenses/{found['license']}/reference", reference=subscription)
    return found


def end_of_service(known: Object, subscription: Object) -> int | None:
    """When a license ends after its last subscription, or None if it ends with its paid time. Time from other sources stays."""
    term, ended = known["term"], subscription["ended_at"] * 1000
    period_end = max((it.get("current_period_end", 0) * 1000 for it in subscription["items"]["data"]), default=0)
    is_unpaid = pick(subscription, "cancellation_details.reason") in ("payment_failed", "payment_disputed")
    payments = [it for it in known["payments"] if it["until"] and not it["refunded"]]
    if term["credit_seconds"] or ended >= period_end or is_unpaid or subscription["cancel_at_period_end"]:
        return None

    def was_imported(it: Object) -> bool:
        is_same_period = abs(it["until"] - period_end) <= DAY_MILLIS and it["recorded_at"] > subscription["created"] * 1000
        return bool(is_same_period and str(it["reference"]).startswith("import-"))

    numbers = invoice_numbers(subscription["id"])
    return int(max([ended] + [it["until"] for it in payments if not is_for_invoice(it, numbers) and not was_imported(it)]))


def restore_plan(known: Object, continuing: list[Object]) -> None:
    """If the latest period is that of an ended subscription, the plan of a continuing one applies instead."""
    paid = sorted((it for it in known["payments"] if it["starts"] and it["until"] and not it["refunded"]), key=lambda it: it["starts"])
    latest = next((it for it in reversed(paid) if it.get("plan")), None)
    if not latest or latest["plan"] != known["plan"]:
        return
    running = [it for it in paid if it["until"] > latest["starts"]]
    numbers = {number for it in continuing for number in invoice_numbers(it["id"])}
    plans = [it.get("plan") for it in running if is_for_invoice(it, numbers)]
    if not plans and any(it["reference"].startswith("import-") for it in running):
        plans = [plan for it in continuing for plan in plans_of(it) if plan]
    if plans and plans[-1] and plans[-1].lower() != known["plan"].lower():
        change(known, "plan", "another subscription ended", plan=plans[-1])


def update_cancellation(known: Object, customer: str, subscription: str, paid_from: int = 0) -> None:
    """Follows the present state in Stripe, so that the order of the events does not matter."""
    subscriptions = {key: it for key, it in subscriptions_of(customer).items() if not it["status"].startswith("incomplete")}
    named = [it for key, it in subscriptions.items() if key in (subscription, known["reference"])]

    def may_pay_for_license(it: Object) -> bool:
        device = device_of(it)
        is_for_terminal = has_device(known, device) if device else it["status"] != "canceled"
        is_ignored = all(plan == "" for plan in plans_of(it))
        return not is_ignored and not licenses("reference", it["id"]) and (is_for_terminal or bool(paid_by(it["id"], [known])))

    own = [it for it in subscriptions.values() if it in named or may_pay_for_license(it)]
    cancellation, term = known["cancellation"], known["term"]
    is_manual = cancellation and not cancellation["by"].endswith(AUTHOR)
    if any(it["status"] != "canceled" for it in own):
        # Support's cancellation stays, unless the customer has since paid for the time after it.
        last_day = 0 if term.get("cancels_at_period_end") else (term["cancels_at"] or 0) - DAY_MILLIS
        if cancellation and (not is_manual or paid_from > max(cancellation["stamp"], last_day)):
            change(known, "cancellation/withdraw", "the subscription continues")
        if any(it["status"] == "canceled" for it in own):
            restore_plan(known, [it for it in own if it["status"] != "canceled"])
    elif own and term["paid_until"]:
        last = max(own, key=lambda it: it["ended_at"])
        ends = end_of_service(known, last)
        manual = [it for it in known["changes"] if not it["by"].endswith(AUTHOR) and it["stamp"] > last["ended_at"] * 1000]
        if was_undone(known, f"{last['id']} ended") or any(it.get("operation") in ("cancelled", "cancellation_withdrawn") for it in manual):
            return
        if ends and (not is_manual or ends < term["cancels_at"]):
            change(known, "cancellation", f"{last['id']} ended", ends=ends)
        elif not is_manual:
            change(known, "cancellation", f"{last['id']} ended", at_period_end=True)


def is_still_subscribed(holder: Object) -> bool:
    """After a restore, a license may have run out only because its payments have not been delivered again."""
    if str(holder["reference"]).startswith("sub_"):
        with contextlib.suppress(stripe.InvalidRequestError):
            subscription = STRIPE.subscriptions.retrieve(holder["reference"]).to_dict()
            period_end = max((it.get("current_period_end", 0) * 1000 for it in subscription["items"]["data"]), default=0)
            is_last_period = subscription["cancel_at_period_end"] and period_end <= (holder["term"]["paid_until"] or 0) + DAY_MILLIS
            is_ending = is_last_period or holder["cancellation"] or any(it["refunded"] for it in holder["payments"][-1:])
            return subscription["status"] == "active" and not is_ending
    return False


def assign(known: Object, device: str) -> None:
    """Assigns a first terminal, and never one that was detached. A terminal stays with its license until the grace period ends."""
    if not known["device"] and not any("transferred" in json.dumps(it["what"]) for it in known["changes"]):
        waiting[known["license"]] = device
        # The dry run keeps refused attempts out of the log.
        call(f"/v2/licenses/{known['license']}/device", device=device, reason="paid in Stripe", dry_run=True)
        if any(map(is_still_subscribed, call("/v2/licenses?" + urllib.parse.urlencode({"device": device}))["licenses"])):
            raise ValueError(f"{device} has the license of another active subscription")
        change(known, "device", "paid in Stripe", device=device)
    waiting.pop(known["license"], None)


def find_waiting() -> None:
    after = ""
    while True:
        page = call("/v2/licenses?has_device=false&limit=1000" + after)
        for known in page["licenses"]:
            is_billed = str(known["reference"]).startswith("sub_") and any(it.get("plan") for it in known["payments"])
            if is_billed and known["customer"] and known["term"]["status"] == "active":
                with contextlib.suppress(stripe.InvalidRequestError):
                    if device := device_of(STRIPE.subscriptions.retrieve(known["reference"]).to_dict()):
                        waiting[known["license"]] = device
        if not page["next"]:
            return
        after = "&" + urllib.parse.urlencode({"after": page["next"]})


def assign_waiting() -> None:
    """A terminal's prepaid time can outlast Stripe's retries."""
    for license_id, device in list(waiting.items()):
        with contextlib.suppress(ValueError):
            known = call(f"/v2/licenses/{license_id}")
            if known["term"]["status"] in ("active", "paused"):
                assign(known, device)
            else:
                del waiting[license_id]


def record(invoice: Object, is_refunded: bool = False) -> None:
    subscription = pick(invoice, "parent.subscription_details.subscription", "subscription")
    if not subscription or not (paid := periods(invoice)):
        return
    customer = invoice["customer"]
    device = device_of(invoice)
    grace = {it["name"].lower(): it.get("grace_seconds") for it in call("/v2/plans")["plans"]}
    for period in paid:
        if (period["plan"] or "").lower() not in grace:
            period["plan"] = None
        elif not grace[period["plan"].lower()]:
            log.warning("the plan %s has no grace period, so service stops at each renewal; pass --grace to `muster plan set`", period["plan"])
    plans = [period["plan"] for period in paid if period["plan"]]
    unknown_plan = ValueError(f"{invoice['id']}: a price or product is not in STRIPE_PLANS, or its plan is not in the catalog")

    by_reference = next(iter(licenses("reference", subscription)), None)
    known = by_reference or continued_license(customer, subscription, device, is_paying=True)
    if not known:
        if not plans:
            raise unknown_plan
        known = call("/v2/licenses", reference=subscription, customer=customer, plan=plans[0], reason="a new subscription")["license"]
    number = invoice["number"] or invoice["id"]
    if is_refunded and not was_undone(known, f"{number} was refunded"):
        for reference in sorted({it["reference"] for it in paid + known["payments"] if is_for_invoice(it, {number})}):
            change(known, "refunds", f"{number} was refunded", reference=reference)
    for period in paid:
        if not any(it["reference"] == period["reference"] and it.get("plan") for it in known["payments"]):
            change(known, "payments", "paid in Stripe", **period)

    # The rest comes last, so that a mistake in it loses no payment.
    if known["cancellation"] or not by_reference or all(is_for_invoice(it, {number}) for it in known["payments"]):
        update_cancellation(known, customer, subscription, 0 if is_refunded else max(it["starts"] for it in paid))
    if not known["device"] and known["customer"]:
        # The metadata may have been corrected since the invoice.
        if device := device_of(subscriptions_of(customer).get(subscription, {})) or device:
            assign(known, device)
        else:
            log.warning("%s has no device; assign one, or send the customer a code", known["license"])
    if len(plans) < len(paid):
        raise unknown_plan


def refund(payment_intent: str | None, amount: int) -> None:
    """Removes the time of an invoice if all of its money has gone back."""
    if payment_intent:
        for payment in items(STRIPE.invoice_payments.list({"payment": {"type": "payment_intent", "payment_intent": payment_intent}})):
            invoice = STRIPE.invoices.retrieve(payment["invoice"]).to_dict()
            if payment["status"] == "paid" and amount >= invoice["amount_paid"]:
                record(invoice, is_refunded=True)


def handle(kind: str, subject: Object) -> None:
    if kind == "invoice.paid":
        record(subject)
    elif kind == "charge.refunded" and subject["refunded"]:
        refund(subject["payment_intent"], subject["amount_refunded"])
    elif kind == "charge.dispute.closed" and subject["status"] == "lost":
        refund(subject["payment_intent"], subject["amount"])
    elif kind == "customer.subscription.deleted":
        found = licenses("reference", subject["id"])
        known = found[0] if found else continued_license(subject["customer"], subject["id"], device_of(subject), is_paying=False)
        if known and (found or known["reference"] in subscriptions_of(subject["customer"])):
            update_cancellation(known, subject["customer"], subject["id"])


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
            event = stripe.Webhook.construct_event(self.rfile.read(length), self.headers.get("Stripe-Signature"), WEBHOOK_SECRET).to_dict()
            handle(event["type"], event["data"]["object"])
        except stripe.SignatureVerificationError:
            return 401
        except (ConnectionError, stripe.StripeError) as error:
            log.error("try again later: %s", error)
            return 503
        except (KeyError, TypeError, ValueError) as error:
            log.error("rejected: %r", error)
            return 422
        return 204


class Server(HTTPServer):
    """Handles one event at a time, so that two events of one customer cannot race."""

    request_queue_size = 1024
    next_retry = 0.0
    has_searched = False

    def service_actions(self) -> None:
        if time.monotonic() >= self.next_retry:
            try:
                assign_waiting()
                if not self.has_searched:
                    find_waiting()
                    self.has_searched = True
            except (ConnectionError, ValueError, stripe.StripeError) as error:
                log.error("assigning terminals: %s", error)
            self.next_retry = time.monotonic() + 30


if __name__ == "__main__":
    Server(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
