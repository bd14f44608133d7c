"""Computes what should play from a customer's objects in Stripe. It sends no requests. Times are in milliseconds."""

import hashlib
from collections import Counter
from dataclasses import dataclass, field, replace
from typing import Any, Literal

Object = dict[str, Any]
HOUR = 3_600_000
DAY = 24 * HOUR
PENDING_MAX = 21 * DAY
# No grace follows a trial or an anchor, and Stripe charges about an hour after their end.
CHARGE_MARGIN = 6 * HOUR
# A dispute can differ from its charge by the exchange rate. A smaller one is about a part of the order.
DISPUTED_SHARE_MIN = 0.8


def pick(value: Object, *paths: str) -> Any:
    """The first of these dotted paths that has a value. Stripe moved several fields in API version 2025-03-31."""
    for path in paths:
        found: Any = value
        for name in path.split("."):
            found = found.get(name) if isinstance(found, dict) else None
        if found:
            return found
    return None


def number_of(invoice: Object) -> str:
    return str(invoice["number"] or invoice["id"])


def subscription_of(invoice: Object) -> str | None:
    return pick(invoice, "parent.subscription_details.subscription", "subscription") or None


def details_of(line: Object) -> Object:
    return dict(line["parent"][line["parent"]["type"]]) if line.get("parent") else line


def has_ended(subscription: Object) -> bool:
    return subscription["status"] in ("canceled", "incomplete_expired")


def period_end(subscription: Object) -> int:
    return int(max(it.get("current_period_end") or 0 for it in [subscription, *subscription["items"]["data"]])) * 1000


def devices_of(source: Object) -> list[str]:
    """The terminals that the metadata of a subscription or an invoice names, one for each box."""
    text = pick(source, "metadata.device", "parent.subscription_details.metadata.device", "subscription_details.metadata.device")
    return [name.strip().lower() for name in text.split(",")] if text else []


def is_returned(payment: Object, refunded: int, lost: list[Object]) -> bool:
    """Whether all money of an invoice payment has gone back, by refunds or lost disputes."""
    if any(dispute["currency"] != payment["currency"] for dispute in lost):
        return True
    return bool(refunded + sum(dispute["amount"] for dispute in lost) / DISPUTED_SHARE_MIN >= payment["amount_paid"])


@dataclass(frozen=True)
class Offer:
    """What a price sells. It is unknown if it has no plan and is no add-on."""

    plan: str | None = None
    entitlements: frozenset[str] = frozenset()
    is_add_on: bool = False


class Catalog:
    """Joins `STRIPE_PLANS` and muster's plans."""

    def __init__(self, mapping: dict[str, str], plans: list[Object]) -> None:
        self.mapping = mapping
        self.plans = {plan["name"].lower(): plan for plan in plans}

    def offer(self, source: Object) -> Offer | None:
        """The offer of an invoice line or a subscription item, or None if it is ignored."""
        price = pick(source, "pricing.price_details.price", "price.id")
        name = self.mapping.get(price, self.mapping.get(pick(source, "pricing.price_details.product", "price.product")))
        if name is None:
            return Offer()
        if plan := self.plans.get(name.lower()):
            return Offer(plan["name"], self.entitlements(name))
        if name.startswith("+"):
            return Offer(None, frozenset(it.strip() for it in name.split("+") if it.strip()), is_add_on=True)
        return Offer() if name else None

    def entitlements(self, plan: str) -> frozenset[str]:
        return frozenset(self.plans.get(plan.lower(), {}).get("entitlements", ()))

    def grace(self, plan: str | None) -> int:
        return int(self.plans.get((plan or "").lower(), {}).get("grace_seconds", 0)) * 1000


@dataclass(frozen=True)
class Grant:
    """The service that one invoice line, trial or anchor gives one box."""

    reference: str
    kind: Literal["paid", "pending", "trial", "anchor"]
    subscription: str
    offer: Offer
    starts: int
    # Before and after credits and refunds. Only something that was read from Stripe makes them differ.
    full_until: int
    until: int
    invoice: str | None = None
    paid_at: int = 0
    is_refunded: bool = False
    # For a pending grant: its end once it is paid.
    paid_until: int = 0
    # A trial that a later line has replaced.
    is_replaced: bool = False
    # The entitlements that the subscription still has for this box, so that another invoice is expected.
    renewing: frozenset[str] = frozenset()

    @property
    def is_cut(self) -> bool:
        return self.until < self.full_until

    @property
    def source(self) -> str:
        return self.invoice or self.reference

    @property
    def plays(self) -> bool:
        return self.starts < self.until


@dataclass
class Line:
    """A line of an invoice, or a pending invoice item."""

    source: Object
    invoice: Object | None
    subscription: str
    reference: str = ""
    # The tiers of one price are separate lines, whose boxes follow each other.
    boxes_before: int = 0

    def __post_init__(self) -> None:
        details = details_of(self.source) if self.invoice else self.source
        self.starts: int = self.source["period"]["start"] * 1000
        self.until: int = self.source["period"]["end"] * 1000
        self.price: str | None = pick(self.source, "pricing.price_details.price", "price.id")
        self.item: str | None = details.get("subscription_item")
        self.quantity: int = 1 if self.source.get("quantity") is None else self.source["quantity"]
        self.is_proration = bool(details.get("proration"))
        credited = pick(details, "proration_details.credited_items") or {}
        self.credited: list[str] = pick(credited, "invoice_line_items", "invoice_line_item_details.invoice_line_items") or []
        self.is_debit = self.source["amount"] >= 0 and not credited and self.starts < self.until
        self.is_credit = bool(credited) or self.is_proration and self.source["amount"] < 0
        self.number = number_of(self.invoice) if self.invoice else None
        self.status: str = self.invoice["status"] if self.invoice else "pending"
        # Equal for the tiers of one price.
        self.charge = (self.number, self.item, self.price, self.starts, self.source["id"] if self.is_proration or not self.item else "")


@dataclass
class Account:
    """What was read about one customer."""

    customer: str
    subscriptions: dict[str, Object]
    # Oldest first, with all their lines.
    invoices: list[Object]
    pending_items: list[Object] = field(default_factory=list)
    # The numbers of the invoices whose money has gone back.
    returned: set[str] = field(default_factory=set)
    # Those of them that were lost in a dispute.
    disputed: set[str] = field(default_factory=set)
    # By the number of an unpaid invoice: whether its payment is processing. An invoice is absent if that is unknown.
    processing: dict[str, bool] = field(default_factory=dict)

    def devices(self, subscription: str) -> list[str]:
        invoices = (it for it in reversed(self.invoices) if subscription_of(it) == subscription)
        return next(filter(None, map(devices_of, [self.subscriptions[subscription], *invoices])), [])


class Service:
    """Matches a customer's credits with the lines that they take back, and derives the grants."""

    def __init__(self, account: Account, catalog: Catalog) -> None:
        self.account = account
        self.catalog = catalog
        self.debits: dict[str, list[Line]] = {subscription: [] for subscription in account.subscriptions}
        # By charge: each credit, and the boxes that it takes back.
        self.credits: dict[object, list[tuple[Line, range]]] = {}
        self.uncredited = Counter[object]()
        credits = [line for invoice in account.invoices for line in self.read_invoice(invoice)]
        for credit in sorted(credits + self.final_credits(), key=lambda it: it.starts):
            if debit := self.credited_line(credit):
                left = self.uncredited[debit.charge]
                self.uncredited[debit.charge] = max(left - credit.quantity, 0)
                self.credits.setdefault(debit.charge, []).append((credit, range(self.uncredited[debit.charge], left)))

    def read_invoice(self, invoice: Object) -> list[Line]:
        """Stores its debits, and returns its credits."""
        if invoice["status"] == "draft":
            return []
        # A subscription's last credit can be on the invoice of another one.
        lines = [Line(it, invoice, details_of(it).get("subscription") or subscription_of(invoice) or "") for it in invoice["lines"]["data"]]
        for position, line in enumerate((it for it in lines if it.is_debit), 1):
            # Ledgers have these references, so they must never change.
            line.reference = f"{line.number}/{position}" if position > 1 else str(line.number)
            offer = self.catalog.offer(line.source)
            if offer and line.subscription in self.debits:
                items = self.account.subscriptions[line.subscription]["items"]["data"]
                if offer == Offer() or any(it["price"]["id"] == line.price and is_metered(it) for it in items):
                    line.quantity = 0 if self.uncredited[line.charge] else 1
                line.boxes_before = self.uncredited[line.charge]
                self.uncredited[line.charge] += line.quantity
                self.debits[line.subscription].append(line)
        return [it for it in lines if it.is_credit and it.status != "void"]

    def final_credits(self) -> list[Line]:
        """The credits for a cancellation that no invoice has collected. Other pending prorations wait for their invoice."""
        lines = [Line(it, None, pick(it, "parent.subscription_details.subscription", "subscription")) for it in self.account.pending_items]
        ends = {key: it["ended_at"] * 1000 for key, it in self.account.subscriptions.items() if it["status"] == "canceled"}
        return [it for it in lines if it.is_credit and it.subscription in ends and it.starts > ends[it.subscription] - HOUR]

    def credited_line(self, credit: Line) -> Line | None:
        """Stripe does not always name the line. The credit is then for the price or item that was charged for that time."""
        debits = self.debits.get(credit.subscription, [])
        debits = [it for it in debits if self.uncredited[it.charge] and credit.starts < it.until <= credit.until + DAY]
        if credit.credited:
            return next((it for it in debits if it.source["id"] in credit.credited), None)

        def may_be_meant(it: Line) -> bool:
            is_replacement = it.starts == credit.starts and it.number == credit.number
            is_same = it.price == credit.price or bool(it.item and it.item == credit.item)
            return is_same and it.starts <= credit.starts and it.status != "void" and not is_replacement

        return min(filter(may_be_meant, debits), key=lambda it: (it.price != credit.price, it.quantity != credit.quantity, -it.starts), default=None)

    def items(self, subscription: str, box: int) -> list[tuple[Object, Offer]]:
        """The items that a box has now. Boxes count from 0."""
        offers = [(it, self.catalog.offer(it)) for it in self.account.subscriptions[subscription]["items"]["data"]]
        return [(it, offer) for it, offer in offers if offer and box < item_boxes(it, offer)]

    def box_count(self, subscription: str) -> int:
        items = [item_boxes(it, offer) for it, offer in self.items(subscription, 0)]
        return max([it.boxes_before + it.quantity for it in self.debits[subscription]] + items, default=0)

    def sells_time(self, subscription: str, box: int) -> bool:
        """Whether the box has, or has had, more than add-ons."""
        offers = [it.offer for it in self.grants(subscription, box, set())] + [it for _, it in self.items(subscription, box)]
        return any(not it.is_add_on for it in offers)

    def continues(self, subscription: str, box: int) -> bool:
        """Whether further invoices will pay for the box's time."""
        status = self.account.subscriptions[subscription]["status"]
        is_live = status not in ("canceled", "incomplete", "incomplete_expired")
        return is_live and any(not offer.is_add_on for _, offer in self.items(subscription, box))

    def grants(self, subscription: str, box: int, refunded: set[str]) -> list[Grant]:
        """`refunded` has the numbers of the invoices that count as not paid. Their credits do not count either."""
        state = self.account.subscriptions[subscription]
        lines = [it for it in self.debits[subscription] if it.boxes_before <= box < it.boxes_before + it.quantity]
        found = [grant for line in lines for grant in self.line_grants(line, box, refunded)] + self.free_grants(state, box)
        renewing = frozenset(name for _, offer in self.items(subscription, box) for name in offer.entitlements if not has_ended(state))
        return [replace(it, renewing=renewing) for it in found]

    def line_grants(self, line: Line, box: int, refunded: set[str]) -> list[Grant]:
        invoice, offer = line.invoice or {}, self.catalog.offer(line.source) or Offer()
        credits = [it for it, boxes in self.credits.get(line.charge, []) if box in boxes and it.status in ("paid", "pending")]
        until = min([line.until] + [max(it.starts, line.starts) for it in credits if it.number not in refunded])
        paid_at = (pick(invoice, "status_transitions.paid_at") or invoice["created"]) * 1000
        paid = Grant(line.reference, "paid", line.subscription, offer, line.starts, line.until, until, line.number, paid_at)
        state = self.account.subscriptions[line.subscription]
        if line.status == "paid" and is_trial(line, state):
            later = [it for it in self.debits[line.subscription] if it.status == "paid" and it.starts > line.starts]
            is_replaced = any(it.item == line.item or not is_trial(it, state) for it in later)
            end = line.until + CHARGE_MARGIN
            return [replace(paid, kind="trial", full_until=end, until=until if paid.is_cut else end, is_replaced=is_replaced)]

        finalized = (pick(invoice, "status_transitions.finalized_at") or invoice["created"]) * 1000
        limit = min(line.until, max(line.starts, finalized) + PENDING_MAX)
        pending = replace(paid, reference=f"{line.reference}/pending", kind="pending", full_until=limit, until=line.starts)
        if line.status == "paid":
            return [replace(paid, until=line.starts, is_refunded=True) if line.number in refunded else paid, pending]
        is_processing = False if line.status == "void" else self.account.processing.get(str(line.number))
        if is_processing is None:
            return []
        return [replace(pending, until=min(limit, until), paid_until=until) if is_processing else pending]

    def free_grants(self, state: Object, box: int) -> list[Grant]:
        """The time of a trial, or before a billing anchor, for which Stripe has issued no invoice."""
        subscription, latest = state["id"], state.get("latest_invoice")
        if state["status"].startswith("incomplete") or latest and all(it["id"] != latest for it in self.account.invoices):
            return []
        kind: Literal["trial", "anchor"] = "trial" if state.get("trial_end") else "anchor"
        starts = (state["trial_start"] if kind == "trial" else state["start_date"]) * 1000
        until = (state["trial_end"] if kind == "trial" else state["billing_cycle_anchor"]) * 1000
        debits = self.debits[subscription]
        if starts >= until or kind == "anchor" and any(it.starts < until for it in debits):
            return []
        found = []
        end = until + CHARGE_MARGIN
        is_replaced = any(it.status == "paid" and it.starts >= until for it in debits)
        invoiced = {it.item or it.price for it in debits if is_trial(it, state) and it.until >= until}
        for item, offer in self.items(subscription, box):
            if not invoiced & {item["id"], item["price"]["id"]}:
                price = hashlib.sha256(item["price"]["id"].encode()).hexdigest()[:8]
                found.append(Grant(f"{kind}-{until // 1000}-{price}", kind, subscription, offer, starts, end, end, is_replaced=is_replaced))
        return found


def is_metered(item: Object) -> bool:
    return bool(pick(item, "price.recurring.usage_type") == "metered")


def item_boxes(item: Object, offer: Offer) -> int:
    return 1 if offer == Offer() or is_metered(item) or item.get("quantity") is None else int(item["quantity"])


def is_trial(line: Line, subscription: Object) -> bool:
    starts, until = ((subscription.get(name) or 0) * 1000 for name in ("trial_start", "trial_end"))
    return bool(line.source["amount"] == 0 and starts <= line.starts < until)
