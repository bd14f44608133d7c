#!/usr/bin/env python3
"""Makes muster's licenses match what customers have paid for in Stripe. See docs/customers/billing.md.

An event only says where to look. The handler reads that customer's present state from Stripe, and stores nothing.
Keep stripe_service.py and stripe_ledger.py in the same directory.
"""

import argparse
import contextlib
import json
import logging
import os
import sqlite3
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import stripe  # type: ignore[import-not-found, unused-ignore]
import stripe_ledger as ledger
import stripe_service as billing
from stripe_ledger import Box, Comparison, Request
from stripe_service import DAY, Account, Catalog, Grant, Object, Offer, Service, pick

BODY_BYTES_MAX = 1 << 20
BOXES_MAX = 1000
CUTS_MAX = 25
RATE_LIMIT_PAUSES = (0.5, 1, 2, 4, 8)
INVOICE_EVENTS = ("invoice.finalized", "invoice.paid", "invoice.payment_failed", "invoice.voided")
SUBSCRIPTION_EVENTS = ("customer.subscription.created", "customer.subscription.updated", "customer.subscription.deleted")
ITEM_EVENTS = ("invoiceitem.deleted",)
PAYMENT_EVENTS = ("charge.refunded", "charge.dispute.closed", "payment_intent.processing", "payment_intent.payment_failed")
log = logging.getLogger("muster")
# The terminals that paid licenses wait for, by license. It is rebuilt after a restart.
waiting: dict[str, str] = {}
# When the key last lacked each optional permission.
denied: dict[str, int] = {}


def secret(variable: str) -> str:
    return Path(os.environ[variable]).read_text(encoding="utf-8-sig").strip()


def read_plans(text: str) -> dict[str, str]:
    pairs = [entry.partition("=") for entry in text.replace("\n", ",").split(",") if entry.strip()]
    if not pairs or not all(sign and plan.strip() != "+" for _, sign, plan in pairs):
        sys.exit("STRIPE_PLANS: expected prod_…=PLAN, price_…=PLAN or prod_…=+ADD_ON, separated by commas")
    return {key.strip(): plan.strip() for key, _, plan in pairs}


NODES = [url.strip().rstrip("/") for url in os.environ["MUSTER_URLS"].split(",")]
TLS = ssl.create_default_context(cafile=os.environ["MUSTER_CA_FILE"])
TOKEN = secret("MUSTER_TOKEN_FILE")
WEBHOOK_SECRET = secret("STRIPE_WEBHOOK_SECRET_FILE")
PLANS = read_plans(os.environ["STRIPE_PLANS"])
STRIPE_KEY = secret("STRIPE_KEY_FILE")
IS_TEST_KEY = STRIPE_KEY.startswith(("sk_test_", "rk_test_"))
STRIPE: Any = stripe.StripeClient(
    STRIPE_KEY,
    base_addresses={"api": os.environ.get("STRIPE_API_URL", stripe.DEFAULT_API_BASE)},
    http_client=stripe.RequestsClient(timeout=10),
)


class Refused(ValueError):
    """muster has refused a request, and a retry would not help."""


class IncompleteList(Exception):
    """A list of all customers' objects could not be read, so a run can compare none of them."""


def now() -> int:
    return int(time.time() * 1000)


def call(path: str, **fields: Any) -> Any:
    """Posts the fields to muster, or reads if there are none. Every request of this handler is safe to repeat."""
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json", "Muster-Read": "current"}
    body = json.dumps({**fields, "by": ledger.AUTHOR}).encode() if fields else None
    for _ in NODES:
        request = urllib.request.Request(NODES[0] + path, body, headers)
        try:
            with urllib.request.urlopen(request, context=TLS, timeout=20) as response:
                result = json.load(response)
        except OSError as error:
            if isinstance(error, urllib.error.HTTPError):
                text = error.read().decode()
                if error.code == 401:
                    raise ConnectionError(f"muster does not accept the token in MUSTER_TOKEN_FILE: {text}") from error
                if error.code < 500 and error.code not in (408, 429):
                    raise Refused(text) from error
            log.warning("%s: %s", NODES[0], error)
            NODES.append(NODES.pop(0))
        else:
            if result.get("warning"):
                log.warning("%s: %s", path, result["warning"])
            return result
    raise ConnectionError("no node accepted the request")


def licenses(**query: str) -> Iterator[Object]:
    while True:
        page = call("/v2/licenses?" + urllib.parse.urlencode({**query, "limit": 1000}))
        yield from (it for it in page["licenses"] if not it["successor"])
        if not page["next"]:
            return
        query["after"] = page["next"]


def send(known: Object, request: Request) -> None:
    try:
        known.update(call(f"/v2/licenses/{known['license']}/{request.route}", reason=request.reason, **request.fields)["license"])
    except Refused:
        if not request.fallback:
            raise
        send(known, request.fallback)


def read(path: str, **query: Any) -> Any:
    """Stripe's library does not retry a request that exceeds the rate limit."""
    for seconds in RATE_LIMIT_PAUSES:
        try:
            return STRIPE.raw_request("get", f"/v1/{path}", **query).data
        except stripe.RateLimitError:
            time.sleep(seconds)
    return STRIPE.raw_request("get", f"/v1/{path}", **query).data


def read_all(path: str, **query: Any) -> Iterator[Object]:
    while True:
        page = read(path, limit=100, **query)
        yield from page["data"]
        if not page["has_more"]:
            return
        if not page["data"]:
            raise ConnectionError(f"Stripe returned an incomplete list of {path}")
        query["starting_after"] = page["data"][-1]["id"]


class Reader:
    """Reads customers from Stripe, with separate requests for each."""

    def read_list(self, path: str, owner: str, key: str, **query: Any) -> list[Object]:
        """The objects whose field `owner` has this key."""
        return list(read_all(path, **query, **{owner: key}))

    def read_if_allowed(self, permission: str, path: str, owner: str, key: str, **query: Any) -> list[Object] | None:
        """For a list that needs more than access to subscriptions and invoices. A missing permission is tried again after an hour."""
        if now() - denied.get(permission, 0) > billing.HOUR:
            try:
                return self.read_list(path, owner, key, **query)
            except stripe.PermissionError:
                log.warning("the Stripe key cannot read %s; see docs/reference/stripe.md for what that leaves out", permission)
                denied[permission] = now()
        return None

    def read_payments(self, invoice: Object) -> list[Object]:
        for permission, expand in [("charges", "data.payment.payment_intent.latest_charge"), ("payment intents", "data.payment.payment_intent")]:
            if (found := self.read_if_allowed(permission, "invoice_payments", "invoice", invoice["id"], expand=[expand])) is not None:
                return found
        return self.read_list("invoice_payments", "invoice", invoice["id"])

    def read_returns(self, payment: Object, reported: Object) -> tuple[int, list[Object]]:
        """The refunded amount and the lost disputes.

        `reported` is the charge or dispute of a signed event. It counts only where the key cannot read the present state.
        """
        intent = pick(payment, "payment.payment_intent.id", "payment.payment_intent")
        reported = reported if intent and reported.get("payment_intent") == intent else {}
        charge = pick(payment, "payment.payment_intent.latest_charge")
        disputes = None
        if isinstance(charge, dict):
            disputes = self.read_if_allowed("disputes", "disputes", "charge", charge["id"]) if charge["disputed"] else []
        else:
            charge = reported
        lost = [it for it in ([reported] if disputes is None else disputes) if it.get("status") == "lost"]
        return charge.get("amount_refunded", 0), lost

    def read_payment_state(self, account: Account, invoice: Object, reported: Object) -> None:
        if invoice["status"] in ("open", "uncollectible"):
            payments = [it for it in self.read_payments(invoice) if it["status"] != "paid"]
            states = ["canceled" if it["status"] == "canceled" else pick(it, "payment.payment_intent.status") for it in payments]
            if states and all(states):
                account.processing[billing.number_of(invoice)] = "processing" in states or "succeeded" in states
        # If the customer's balance has paid most of an invoice, a refund of the rest is a partial one.
        elif invoice["status"] == "paid" and invoice["amount_paid"] > max(invoice["total"], 0) / 2:
            payments = [it for it in self.read_payments(invoice) if it["status"] == "paid"]
            returns = [(it, *self.read_returns(it, reported)) for it in payments]
            if sum(it["amount_paid"] for it in payments) >= invoice["amount_paid"] and all(billing.is_returned(*it) for it in returns):
                account.returned.add(billing.number_of(invoice))
                if any(lost for _, _, lost in returns):
                    account.disputed.add(billing.number_of(invoice))

    def read_account(self, customer: str, named: str | None, reported: Object) -> Account:
        subscriptions = {it["id"]: it for it in self.read_list("subscriptions", "customer", customer, status="all")}
        for subscription in subscriptions.values():
            if subscription["items"]["has_more"]:
                subscription["items"]["data"] = list(read_all("subscription_items", subscription=subscription["id"]))
        account = Account(customer, subscriptions, self.read_list("invoices", "customer", customer)[::-1])
        for invoice in (it for it in account.invoices if it["status"] != "draft"):
            if invoice["lines"]["has_more"]:
                invoice["lines"]["data"] = list(read_all(f"invoices/{invoice['id']}/lines"))
            is_recent = any(it["period"]["end"] * 1000 + billing.GRACE_MAX > now() for it in invoice["lines"]["data"])
            if billing.subscription_of(invoice) and (is_recent or billing.number_of(invoice) == named):
                self.read_payment_state(account, invoice, reported)
        account.invoice_items = self.read_if_allowed("invoice items", "invoiceitems", "customer", customer)
        return account


class BulkReader(Reader):
    """Reads each list once for all customers, with 100 objects in a request. A temporary file holds them until the run ends."""

    def __init__(self) -> None:
        self.loaded: set[str] = set()
        self.database = sqlite3.connect("")
        self.database.execute("CREATE TABLE objects (list TEXT, key TEXT, object TEXT)")
        self.database.execute("CREATE INDEX by_key ON objects (list, key)")

    def close(self) -> None:
        self.database.close()

    def load(self, path: str, owner: str, **query: Any) -> str:
        """Returns the name of the list in the database."""
        name = f"{path} {query}"
        if name not in self.loaded:
            try:
                with self.database:
                    self.database.executemany("INSERT INTO objects VALUES (?, ?, ?)", ((name, it[owner], json.dumps(it)) for it in read_all(path, **query)))
            except stripe.PermissionError:
                raise
            except (ConnectionError, sqlite3.Error, stripe.StripeError) as error:
                raise IncompleteList(f"cannot list all {path}: {error}") from error
            self.loaded.add(name)
        return name

    def read_list(self, path: str, owner: str, key: str, **query: Any) -> list[Object]:
        rows = self.database.execute("SELECT object FROM objects WHERE list = ? AND key = ? ORDER BY rowid", (self.load(path, owner, **query), key))
        return [json.loads(text) for (text,) in rows]

    def read_subscriptions(self) -> Iterator[Object]:
        rows = self.database.execute("SELECT object FROM objects WHERE list = ? ORDER BY rowid", (self.load("subscriptions", "customer", status="all"),))
        return (json.loads(text) for (text,) in rows)


def is_deleted(item: str) -> bool:
    try:
        return bool(read(f"invoiceitems/{item}").get("deleted"))
    except stripe.InvalidRequestError as error:
        if error.http_status != 404:
            raise
        return True


def read_deleted_items(account: Account, found: list[Object]) -> set[str]:
    """An item that is only missing from the list removes nothing."""
    if account.invoice_items is None:
        return set()
    given = {item for known in found for item in ledger.invoice_items_of(known, now())}
    return set(filter(is_deleted, given - {it["id"] for it in account.invoice_items}))


def read_licenses(service: Service) -> list[Object]:
    """Support may have changed a license's customer. An erased license is found only by the request that would create it."""
    customer = service.account.customer
    found = {it["license"]: it for it in licenses(customer=customer) if it["customer"] == customer}
    references = {it["reference"] for it in found.values()}
    for subscription in service.account.subscriptions:
        if service.box_count(subscription) > BOXES_MAX:
            raise ValueError(f"{subscription} has a quantity above {BOXES_MAX}")
        for reference in {ledger.box_reference(subscription, it) for it in range(service.box_count(subscription))} - references:
            found.update((it["license"], it) for it in licenses(reference=reference) if it["reference"] == reference)
    return list(found.values())


def is_still_subscribed(holder: Object) -> bool:
    """After a restore, a license may have run out only because its payments have not been recorded again."""
    if str(holder["reference"]).startswith("sub_"):
        with contextlib.suppress(stripe.InvalidRequestError):
            subscription = read(f"subscriptions/{ledger.subscription_in(holder['reference'])}")
            is_last_period = subscription["cancel_at_period_end"] and billing.period_end(subscription) <= (holder["term"]["paid_until"] or 0) + DAY
            is_ending = is_last_period or holder["cancellation"] or any(it["refunded"] for it in holder["payments"][-1:])
            return subscription["status"] == "active" and not is_ending
    return False


def assign(known: Object, device: str) -> None:
    """A terminal stays with its other license until the grace period ends."""
    if ledger.awaits_device(known):
        waiting[known["license"]] = device
        # The dry run keeps refused attempts out of the log.
        call(f"/v2/licenses/{known['license']}/device", device=device, reason="paid in Stripe", dry_run=True)
        if any(map(is_still_subscribed, licenses(device=device))):
            raise ValueError(f"{device} has the license of another active subscription")
        send(known, Request("device", "paid in Stripe", {"device": device}))
    waiting.pop(known["license"], None)


def advice_for_pack(device: str, customer: str) -> str | None:
    """Anyone can type any label in Stripe, so only support may give a terminal's license to a customer."""
    with contextlib.suppress(Refused):
        for holder in licenses(device=device) if device else []:
            if holder["customer"] != customer:
                command = f"muster license set {holder['license']} --customer {customer}"
                return f"{device} has a license of another or no customer; if this customer owns it, run `{command}` and then `reconcile`"
    return None


def advice_for_plan(device: str, known: Object) -> str | None:
    """The card's time becomes credit on the subscription's license, which the card's dealer cannot reach."""
    with contextlib.suppress(Refused):
        for holder in filter(ledger.is_prepaid, licenses(device=device)):
            return (
                f"{device} has a prepaid license; if this customer owns the terminal, move its time with "
                f"`muster license cancel {holder['license']} --now --keep-code FILE --reason TEXT` and "
                f"`muster license pay {known['license']} --code --reason TEXT`, which reads that code from standard input, "
                "and then run `reconcile`"
            )
    return None


def find_waiting() -> None:
    for known in licenses(has_device="false"):
        is_billed = str(known["reference"]).startswith("sub_") and not all(map(ledger.is_import, known["payments"]))
        if is_billed and ledger.awaits_device(known) and known["term"]["status"] == "active":
            with contextlib.suppress(stripe.InvalidRequestError):
                subscription = read(f"subscriptions/{ledger.subscription_in(known['reference'])}")
                for position, device in enumerate(billing.devices_of(subscription)):
                    if device and known["reference"] == ledger.box_reference(subscription["id"], position):
                        waiting[known["license"]] = device


def assign_waiting() -> None:
    """A terminal's prepaid time can outlast Stripe's retries."""
    for license_id, device in list(waiting.items()):
        with contextlib.suppress(ValueError):
            known = call(f"/v2/licenses/{license_id}")
            if known["term"]["status"] in ("active", "paused"):
                assign(known, device)
            else:
                del waiting[license_id]


@dataclass
class Reconciliation:
    """Makes the licenses of one customer match Stripe."""

    account: Account
    catalog: Catalog
    # The number of the invoice that an event is about.
    named: str | None = None
    is_dry_run: bool = False
    # It refuses to cut more licenses than this.
    cuts_max: float = float("inf")
    cuts: int = 0
    changes: list[str] = field(default_factory=list)
    # The paid add-ons that their licenses have received.
    given: list[tuple[Box, Grant]] = field(default_factory=list)
    # Each problem, with the subscriptions that it concerns.
    problems: list[tuple[set[str], str]] = field(default_factory=list)

    def run(self) -> "Reconciliation":
        service = Service(self.account, self.catalog)
        found = read_licenses(service)
        self.account.disputed |= ledger.returned_invoices(found, ledger.DISPUTED)
        refunded = self.account.returned | self.account.disputed | ledger.returned_invoices(found, ledger.REFUNDED)
        deleted = self.account.deleted_items = read_deleted_items(self.account, found)
        boxes = ledger.find_boxes(service, found, now())
        for box in (it for it in boxes if it.members or it.known and deleted & ledger.invoice_items_of(it.known, now())):
            try:
                self.update(service, box, refunded)
            except ValueError as error:
                self.refuse(box, str(error))
        for box in boxes:
            elsewhere = [grant for other, grant in self.given if other is not box and ledger.given_until(box.known, [grant]) > now()]
            if box.known and elsewhere:
                requests = Comparison(service, box, refunded, self.named, now()).moved_add_ons(elsewhere)
                count = len(self.problems)
                try:
                    self.send_all(box, box.known, requests)
                except ValueError as error:
                    self.refuse(box, str(error))
                for concerned, _ in self.problems[count:]:
                    concerned.update(it.subscription for it in elsewhere)
        return self

    def refuse(self, box: Box, problem: str) -> None:
        self.problems.append(({subscription for subscription, _ in box.members}, problem))

    def update(self, service: Service, box: Box, refunded: set[str]) -> None:
        comparison = Comparison(service, box, refunded, self.named, now())
        current = [it for it in comparison.grants if it.plays and comparison.is_current(it)]
        for grant in (it for it in current if it.offer == Offer()):
            problem = f"{grant.reference}: a price or product is not in STRIPE_PLANS, or its plan is not in the catalog"
            self.problems.append(({grant.subscription}, problem))
        if not box.known:
            if not comparison.known["plan"]:
                if any(it.offer.is_add_on for it in current):
                    subscription, position = box.members[0]
                    device = "".join(self.account.devices(subscription)[position : position + 1])
                    advice = advice_for_pack(device, self.account.customer) or "set its metadata `device` to a terminal that has a plan"
                    self.refuse(box, f"{box.reference} has an add-on, but no license; {advice}")
                return
            self.changes.append(f"{box.reference}: create a license with the plan {comparison.known['plan']}")
            if not self.is_dry_run:
                fields = {"reference": box.reference, "customer": self.account.customer, "plan": comparison.known["plan"]}
                box.known = call("/v2/licenses", reason="a new subscription", **fields)["license"]
                comparison = Comparison(service, box, refunded, self.named, now())
        known = comparison.known
        requests = comparison.requests()
        is_complete = self.send_all(box, known, requests)
        if requests and is_complete and not self.is_dry_run:
            # The timeline now shows which plan goodwill continues, and add-ons may have to give what that lacks.
            requests = Comparison(service, box, refunded, self.named, now()).requests()
            is_complete = self.send_all(box, known, [it for it in requests if it.route == "add-ons" and not it.is_cut])
        if is_complete:
            self.given += [(box, it) for it in current if it.offer.is_add_on]
        if box.known and ledger.is_stopped(known) and not any(service.sells_time(*it) for it in box.members):
            self.report_idle_packs(box, known, current)
        for subscription, position in (it for it in box.members if any(it[0] == grant.subscription for grant in current)):
            device = "".join(self.account.devices(subscription)[position : position + 1])
            if box.known and device and device != box.device and not ledger.has_device(known, device):
                log.warning("%s names %s, but stays on the license %s", subscription, device, known["license"])

        # The rest comes last, so that a mistake in it loses no payment.
        if box.known and (reference := comparison.new_reference()) and not self.is_dry_run:
            # A reseller's token cannot do this. The license is then found by its payments.
            with contextlib.suppress(Refused):
                call(f"/v1/licenses/{known['license']}/reference", reference=reference)
        if any(not it.offer.is_add_on for it in current) and (not box.known or ledger.awaits_device(known)):
            if not box.device:
                log.warning("%s has no device; assign one, or send the customer a code", known["reference"])
                return
            self.changes.append(f"{known['reference']}: assign {box.device}")
            if not self.is_dry_run:
                try:
                    assign(known, box.device)
                except Refused as error:
                    # The advice replaces muster's own, which does not keep the card's time.
                    if "device_licensed" in str(error) and (remedy := advice_for_plan(box.device, known)):
                        raise Refused(remedy) from error
                    raise

    def report_idle_packs(self, box: Box, known: Object, current: list[Grant]) -> None:
        """An add-on plays only with a plan. Everything is recorded, so the event needs no retry."""
        for subscription, position in box.members:
            if any(it.subscription == subscription and it.until > now() for it in current):
                device = "".join(self.account.devices(subscription)[position : position + 1]) or known["device"] or ""
                advice = advice_for_pack(device, self.account.customer) or "give the terminal a plan that plays, or cancel and refund the subscription"
                self.problems.append((set(), f"{subscription} pays for an add-on, but its license {known['license']} does not play; {advice}"))

    def send_all(self, box: Box, known: Object, requests: list[Request]) -> bool:
        """Returns whether muster has accepted them all."""
        count = len(self.problems)
        if any(it.is_cut for it in requests):
            if self.cuts >= self.cuts_max:
                raise ValueError(f"{known['reference']} was not changed, because the run has reached its limit of cuts")
            self.cuts += 1
        lacks_payment = False
        for request in requests:
            # The time that a refused payment should have replaced stays.
            if lacks_payment and request.route == "undo":
                continue
            self.changes.append(f"{known['reference']}: {'CUT ' * request.is_cut}{request.route} {json.dumps(request.fields)} ({request.reason})")
            if (plan := request.fields.get("plan")) and not request.fields.get("trial") and not self.catalog.grace(plan):
                log.warning("the plan %s has no grace period, so service stops at each renewal; pass --grace to `muster plan set`", plan)
            try:
                if not self.is_dry_run:
                    send(known, request)
            except Refused as error:
                lacks_payment |= request.route == "payments"
                self.refuse(box, f"{known['reference']}: {request.route}: {error}")
        return len(self.problems) == count


def read_catalog() -> Catalog:
    return Catalog(PLANS, call("/v2/plans")["plans"])


def reconcile(customer: str, subscriptions: set[str], invoice: Object | None = None, reported: Object | None = None) -> None:
    """Fails only for a problem with one of these subscriptions."""
    named = billing.number_of(invoice) if invoice else None
    account = Reader().read_account(customer, named, reported or {})
    if not subscriptions <= account.subscriptions.keys() or invoice and all(it["id"] != invoice["id"] for it in account.invoices):
        raise ConnectionError(f"Stripe does not list what the event names for {customer}; check the account and the mode of the key")
    problems = Reconciliation(account, read_catalog(), named).run().problems
    for _, problem in (it for it in problems if not it[0] & subscriptions):
        log.warning("%s", problem)
    if own := [problem for concerned, problem in problems if concerned & subscriptions]:
        raise ValueError("; ".join(own))


def reconcile_invoice(invoice: Object, reported: Object | None = None) -> None:
    subscriptions = {billing.subscription_of(invoice)} | {billing.details_of(it).get("subscription") for it in invoice["lines"]["data"]}
    if named := {it for it in subscriptions if it}:
        reconcile(invoice["customer"], named, invoice, reported)


def handle(event: Object) -> None:
    kind, subject = event["type"], event["data"]["object"]
    if kind not in INVOICE_EVENTS + SUBSCRIPTION_EVENTS + ITEM_EVENTS + PAYMENT_EVENTS:
        return
    if event.get("livemode") and IS_TEST_KEY:
        raise ConnectionError("the event is from live mode, but the key is for test mode")
    if kind in INVOICE_EVENTS:
        reconcile_invoice(subject)
    elif kind in SUBSCRIPTION_EVENTS:
        reconcile(subject["customer"], {subject["id"]})
    elif kind in ITEM_EVENTS:
        if subscription := billing.subscription_of(subject):
            reconcile(subject["customer"], {subscription})
    elif intent := subject["id" if kind.startswith("payment_intent") else "payment_intent"]:
        for payment in read_all("invoice_payments", payment={"type": "payment_intent", "payment_intent": intent}):
            reconcile_invoice(read(f"invoices/{payment['invoice']}"), subject)


def reconcile_all(lists: BulkReader, is_dry_run: bool, cuts_max: int) -> int:
    """Compares every customer from the lists first, and then reads those that differ again and changes them. Returns the exit status."""
    catalog = read_catalog()
    customers: dict[str, None] = {}
    listed = set()
    for subscription in lists.read_subscriptions():
        listed.add(subscription["id"])
        if not billing.has_ended(subscription) or billing.period_end(subscription) > now() - ledger.MERGED_AFTER:
            customers[subscription["customer"]] = None
    active = (str(it["reference"]) for it in licenses() if it["term"]["status"] == "active")
    running = {ledger.subscription_in(it) for it in active if it.startswith("sub_")}
    problems: list[str] = []
    if unlisted := running - listed:
        log.warning("Stripe does not list %d subscriptions that have an active license, such as %s", len(unlisted), min(unlisted))
        if unlisted == running:
            problems.append("Stripe lists none of the active licenses; check the account and the mode of the key")
            if IS_TEST_KEY:
                raise ValueError(problems[0])
            log.error("%s", problems[0])

    def visit(customer: str, reader: Reader, **options: Any) -> Reconciliation:
        try:
            return Reconciliation(reader.read_account(customer, None, {}), catalog, **options).run()
        except (ConnectionError, KeyError, TypeError, ValueError, stripe.StripeError) as error:
            return Reconciliation(Account(customer, {}, []), catalog, problems=[(set(), repr(error))])

    def report(customer: str, result: Reconciliation) -> None:
        for change in result.changes:
            print(change, flush=True)
        for _, problem in result.problems:
            log.error("%s: %s", customer, problem)
            problems.append(problem)

    differing, cuts = [], 0
    for customer in customers:
        result = visit(customer, lists, is_dry_run=True)
        cuts += result.cuts
        if result.changes:
            differing.append(customer)
        if is_dry_run or not result.changes:
            report(customer, result)
    if cuts > cuts_max:
        log.error("this run would cut %d licenses, so nothing was changed; review them with --dry-run, then pass --confirm %d", cuts, cuts)
        return 3
    if not is_dry_run:
        cuts = 0
        for customer in differing:
            result = visit(customer, Reader(), cuts_max=cuts_max - cuts)
            cuts += result.cuts
            report(customer, result)
    print(f"{len(customers)} customers, {len(differing)} differed, {cuts} licenses {'to ' * is_dry_run}cut, {len(problems)} problems")
    return 1 if problems else 0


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
            handle(stripe.Webhook.construct_event(self.rfile.read(length), self.headers.get("Stripe-Signature"), WEBHOOK_SECRET).to_dict())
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


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description="Makes muster's licenses match what customers have paid for in Stripe.")
    parser.add_argument("command", metavar="PORT|reconcile", help="receive events on this port, or compare all subscriptions once")
    parser.add_argument("--dry-run", action="store_true", help="print what `reconcile` would change")
    parser.add_argument("--confirm", type=int, metavar="COUNT", help=f"let `reconcile` cut this many licenses instead of {CUTS_MAX}")
    options = parser.parse_args(arguments)
    if options.command != "reconcile":
        if not options.command.isdecimal() or options.dry_run or options.confirm is not None:
            parser.error("expected a port alone, or `reconcile` and its options")
        Server(("127.0.0.1", int(options.command)), Handler).serve_forever()
    try:
        with contextlib.closing(BulkReader()) as lists:
            return reconcile_all(lists, options.dry_run, CUTS_MAX if options.confirm is None else options.confirm)
    except (ConnectionError, IncompleteList, ValueError, stripe.StripeError) as error:
        log.error("nothing was changed: %s", error)
        return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
