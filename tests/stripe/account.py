"""A Stripe account that bills subscriptions, and emits their events. Times are in seconds.

A price is named after its product: `basic` is monthly, and `basic_year` is yearly.
If STRIPE_FIXTURES names Stripe's published `fixtures3.json`, all objects are built on those, and may have only their fields.
"""

import copy
import itertools
import json
import os
from dataclasses import dataclass, field
from pathlib import Path

HOUR, DAY = 3_600, 86_400
FIXTURES = json.loads(Path(os.environ["STRIPE_FIXTURES"]).read_text())["resources"] if "STRIPE_FIXTURES" in os.environ else None
serial = itertools.count(1)


def build(kind, **fields):
    base = FIXTURES[kind] if FIXTURES else fields
    assert fields.keys() <= base.keys(), (kind, fields.keys() - base.keys())
    return {**base, **fields, "object": kind}


def embedded(data):
    return {"object": "list", "data": data[:10], "has_more": len(data) > 10, "url": ""}


def product_of(price):
    return price.partition("_")[0]


def length_of(price):
    return (365 if price.endswith("_year") else 30) * DAY


def price_object(price):
    return {"id": f"price_{price}", "product": f"prod_{product_of(price)}", "recurring": {"usage_type": "metered" if "metered" in price else "licensed"}}


@dataclass(eq=False)
class Line:
    subscription: "Subscription"
    item: str
    price: str
    quantity: int
    starts: int
    until: int
    amount: int
    is_proration: bool = False
    is_trial: bool = False
    # When a credit for time that had already passed was made.
    created: int = 0
    # The debit that a credit takes back, and the credits that take back a debit.
    debit: "Line | None" = None
    credits: list = field(default_factory=list)
    invoice: "Invoice | None" = None
    id: str = field(default_factory=lambda: f"il_{next(serial)}")

    def render(self, is_old):
        # Classic mode does not always name the credited line. The mock never does, which is the harder case.
        is_named = self.debit and self.debit.invoice and self.subscription.mode == "flexible"
        credited = {"invoice": self.debit.invoice.id, "invoice_line_items": [self.debit.id]} if is_named else None
        details = {"subscription": self.subscription.id, "proration": self.is_proration, "proration_details": {"credited_items": credited}}
        common = {"id": self.id, "amount": self.amount, "quantity": self.quantity, "period": {"start": self.starts, "end": self.until}}
        if is_old:
            return {**common, **details, "object": "line_item", "subscription_item": self.item, "price": price_object(self.price)}
        is_item = self.is_proration and self.subscription.mode == "classic"
        kind = "invoice_item_details" if is_item else "subscription_item_details"
        return build("line_item", **common, pricing=self.pricing(), parent={"type": kind, kind: details if is_item else {**details, "subscription_item": self.item}})

    def pricing(self):
        return {"type": "price_details", "price_details": {"price": f"price_{self.price}", "product": f"prod_{product_of(self.price)}"}}

    def render_item(self):
        """A proration is an invoice item, before and after an invoice has collected it."""
        credited = None
        if self.debit and self.subscription.mode == "flexible":
            if self.debit.invoice and self.debit.invoice is not self.invoice:
                details = {"invoice": self.debit.invoice.id, "invoice_line_items": [self.debit.id]}
                credited = {"type": "invoice_line_items", "invoice_line_item_details": details}
            else:
                credited = {"type": "invoice_item", "invoice_item": f"ii_{self.debit.id}"}
        item = build(
            "invoiceitem", id=f"ii_{self.id}", amount=self.amount, quantity=self.quantity, proration=True, pricing=self.pricing(),
            customer=self.subscription.customer, invoice=self.invoice and self.invoice.id, date=self.created or self.starts,
            period={"start": self.starts, "end": self.until},
            parent={"type": "subscription_details", "subscription_details": {"subscription": self.subscription.id, "subscription_item": self.item}},
        )
        return {**item, "proration_details": {"credited_items": credited}}


class Invoice:
    def __init__(self, subscription, lines):
        self.subscription, self.stripe, self.lines = subscription, subscription.stripe, lines
        self.id, self.number, self.status = f"in_{next(serial)}", None, "draft"
        self.created, self.finalized, self.paid_at, self.due_date = self.stripe.now, None, None, None
        self.total = sum(line.amount for line in lines)
        self.amount_due, self.amount_paid, self.credit_notes = max(self.total, 0), 0, 0
        self.intent, self.intent_status = f"pi_{self.id}", "requires_payment_method"
        self.refunded, self.disputes, self.is_returned = 0, [], False
        self.metadata = dict(subscription.metadata)
        for line in lines:
            line.invoice = self
        subscription.invoices.append(self)
        self.stripe.invoices.append(self)

    def finalize(self, payment):
        """`payment` is `card`, `declined`, `debit`, `failing debit` or `invoice`. All but the first can come with the days until the outcome."""
        method, days = (payment, None) if isinstance(payment, str) else payment
        self.status, self.finalized = "open", self.stripe.now
        self.number = f"{self.subscription.customer[4:].upper()}-{sum(bool(it.number) for it in self.stripe.invoices_of(self.subscription.customer)) + 1:04}"
        if method == "card" or not self.amount_due:
            return self.pay()
        if method == "invoice":
            self.due_date = self.stripe.now + 30 * DAY
            self.stripe.emit("invoice.finalized", self.subscription, self.render())
        elif method == "declined":
            self.stripe.emit("invoice.payment_failed", self.subscription, self.render())
        else:
            self.intent_status = "processing"
            self.stripe.emit("payment_intent.processing", self.subscription, self.render_intent(False))
        if days:
            self.stripe.later(days * DAY, self.fail if method == "failing debit" else self.pay)

    def pay(self):
        self.status, self.intent_status, self.amount_paid, self.paid_at = "paid", "succeeded", self.amount_due, self.stripe.now
        self.stripe.emit("invoice.paid", self.subscription, self.render())

    def fail(self):
        self.intent_status = "requires_payment_method"
        self.stripe.emit("payment_intent.payment_failed", self.subscription, self.render_intent(False))
        # The subscription stays `active` when its first debit fails.
        if self is self.subscription.invoices[0]:
            self.status, self.intent_status = "void", "canceled"
            self.stripe.emit("invoice.voided", self.subscription, self.render())

    def refund(self, amount=None):
        self.refunded = self.refunded + amount if amount else self.amount_paid
        self.is_returned = self.refunded == self.amount_paid
        self.stripe.emit("charge.refunded", self.subscription, self.render_charge())

    def dispute(self, status="lost", share=1.0, currency="eur"):
        amount = round(self.amount_paid * share)
        self.disputes.append(build("dispute", id=f"du_{next(serial)}", status=status, amount=amount, currency=currency, charge=f"ch_{self.id}", payment_intent=self.intent))
        self.is_returned = status == "lost"
        self.stripe.emit("charge.dispute.closed", self.subscription, self.disputes[-1])

    def credit_note(self):
        self.credit_notes = self.total
        self.stripe.emit("credit_note.created", self.subscription, {"object": "credit_note", "invoice": self.id})

    def render_lines(self):
        return [line.render(self.subscription.is_old) for line in self.lines]

    def render(self):
        details = {"subscription": self.subscription.id, "metadata": self.metadata}
        invoice = build(
            "invoice", id=self.id, number=self.number, customer=self.subscription.customer, status=self.status, created=self.created,
            total=self.total, amount_paid=self.amount_paid, post_payment_credit_notes_amount=self.credit_notes,
            period_start=self.created - 30 * DAY, period_end=self.created, lines=embedded(self.render_lines()),
            collection_method="send_invoice" if self.due_date else "charge_automatically", due_date=self.due_date,
            status_transitions={"finalized_at": self.finalized, "paid_at": self.paid_at},
            parent={"type": "subscription_details", "subscription_details": details},
        )
        if self.subscription.is_old:
            del invoice["parent"]
            invoice.update(subscription=self.subscription.id, subscription_details={"metadata": self.metadata})
        return invoice

    def render_charge(self):
        return build(
            "charge", id=f"ch_{self.id}", payment_intent=self.intent, amount=self.amount_due, amount_refunded=self.refunded,
            refunded=self.refunded == self.amount_due, disputed=bool(self.disputes), currency="eur",
            status={"succeeded": "succeeded", "processing": "pending"}.get(self.intent_status, "failed"),
        )

    def render_intent(self, with_charge):
        return build("payment_intent", id=self.intent, status=self.intent_status, latest_charge=self.render_charge() if with_charge else f"ch_{self.id}")

    def render_payment(self, expand):
        intent = self.render_intent(expand.endswith("latest_charge")) if expand else self.intent
        return build(
            "invoice_payment", id=f"inpay_{self.id}", invoice=self.id, currency="eur", amount_paid=self.amount_paid or None,
            status={"paid": "paid", "void": "canceled"}.get(self.status, "open"), payment={"type": "payment_intent", "payment_intent": intent},
        )


class Subscription:
    """`items` maps the name of each item to its price, or to its price and quantity. `days` overrides the length of a period."""

    def __init__(self, stripe, customer, device, items, *, mode="classic", is_old=False, payment="card", trial=0, anchor=0, has_tiers=False, days=None):
        self.stripe, self.customer, self.id = stripe, f"cus_{customer}", f"sub_{next(serial)}"
        self.metadata = {"device": device} if device else {}
        self.mode, self.is_old, self.payment, self.has_tiers = mode, is_old, payment, has_tiers
        self.items, self.days = self.normalized(items), days
        self.invoices, self.pending, self.debits = [], [], {}
        self.created = self.period_start = stripe.now
        self.anchor = stripe.now + round((trial or anchor) * DAY)
        self.trial_end = self.anchor if trial else None
        self.ended_at, self.reason, self.cancel_at_period_end, self.paused_at = None, None, False, None
        stripe.subscriptions.append(self)
        if trial or anchor:
            self.set_period(self.anchor)
            if trial and mode == "classic":
                self.invoice([self.debit(name, is_trial=True) for name in self.items])
        else:
            self.start_period()
        self.emit("created")

    @staticmethod
    def normalized(items):
        items = {"base": items} if isinstance(items, str | tuple) else items
        return {name: (it, 1) if isinstance(it, str) else it for name, it in items.items()}

    def emit(self, what):
        self.stripe.emit(f"customer.subscription.{what}", self, self.render())

    def set_period(self, until):
        self.period_start, self.period_end = self.stripe.now, until
        self.stripe.later(until - self.stripe.now, lambda: self.period_end == self.stripe.now and not self.ended_at and self.renew())

    def line(self, name, sign, **options):
        price, quantity = self.items[name]
        amount = (self.period_end - self.stripe.now) // HOUR * quantity * {"sports": 3, "basic": 2}.get(product_of(price), 1) + 1
        return Line(self, f"si_{self.id}_{name}", price, quantity, self.stripe.now, self.period_end, amount * sign, **options)

    def debit(self, name, is_trial=False, is_proration=False):
        self.debits[name] = self.line(name, 0 if is_trial else 1, is_trial=is_trial, is_proration=is_proration)
        return self.debits[name]

    def credit(self, name):
        if debit := self.debits.pop(name, None):
            credit = self.line(name, -1, is_proration=True, debit=debit)
            if self.mode == "flexible":
                credit.price, credit.quantity = debit.price, credit.quantity if self.has_tiers else debit.quantity
            debit.credits.append(credit)
            self.pending.append(credit)

    def invoice(self, lines, delay=0):
        invoice = Invoice(self, self.pending[::-1] + lines)
        self.pending = []
        if delay:
            self.stripe.later(delay, lambda: invoice.finalize(self.payment))
        else:
            invoice.finalize(self.payment)
        return invoice

    def start_period(self, delay=0):
        self.set_period(self.stripe.now + (self.days * DAY if self.days else length_of(next(iter(self.items.values()))[0])))
        lines = [self.debit(name) for name in self.items]
        if self.has_tiers:
            tier = copy.copy(lines[0])
            tier.id, tier.quantity, lines[0].quantity = f"il_{next(serial)}", lines[0].quantity - 1, 1
            lines.append(tier)
        return self.invoice(lines, delay)

    def renew(self):
        if self.paused_at:
            return
        if self.cancel_at_period_end:
            return self.cancel()
        self.start_period(delay=HOUR)
        self.emit("updated")

    def update(self, items, proration="always_invoice"):
        """Replaces all items. Another interval starts a new period."""
        items = self.normalized(items)
        is_new_interval = length_of(next(iter(items.values()))[0]) != length_of(next(iter(self.items.values()))[0])
        changed = [name for name in {**self.items, **items} if is_new_interval or self.items.get(name) != items.get(name)]
        for name in changed if proration != "none" else []:
            self.credit(name)
        self.items, invoice = items, None
        if is_new_interval:
            self.anchor = self.stripe.now
            invoice = self.start_period()
        elif proration != "none":
            self.pending += [self.debit(name, is_proration=True) for name in changed if name in items]
            invoice = self.invoice([]) if proration == "always_invoice" and self.pending else None
        self.emit("updated")
        return invoice

    def prorations(self):
        return [line for invoice in self.invoices for line in invoice.lines if line.is_proration] + self.pending

    def delete_pending(self):
        for line in self.pending:
            self.stripe.emit("invoiceitem.deleted", self, line.render_item())
        self.pending = []

    def cancel(self, prorate=False, invoice_now=True, reason="cancellation_requested"):
        self.ended_at, self.reason = self.stripe.now, reason
        if prorate:
            for name in self.items:
                self.credit(name)
            if invoice_now and self.pending:
                self.invoice([])
        else:
            self.pending = []
        self.emit("deleted")

    def pause(self, whole_period=False):
        """The credit for the unused time waits for the next invoice."""
        self.paused_at = self.stripe.now
        for name in self.items:
            self.credit(name)
            if whole_period:
                credit = self.pending[-1]
                credit.created, credit.starts, credit.amount = self.stripe.now, credit.debit.starts, -credit.debit.amount
        self.emit("updated")

    def resume(self):
        self.paused_at, self.anchor = None, self.stripe.now
        self.start_period()
        self.emit("updated")

    def status(self):
        if self.ended_at:
            return "canceled"
        if self.paused_at:
            return "paused"
        if self.stripe.now < (self.trial_end or 0):
            return "trialing"
        return "past_due" if any(it.status == "open" and it.intent_status != "processing" for it in self.invoices[-1:]) else "active"

    def render_items(self):
        period = {} if self.is_old else {"current_period_start": self.period_start, "current_period_end": self.period_end}
        items = [{"id": f"si_{self.id}_{name}", "price": price_object(price), "quantity": quantity, **period} for name, (price, quantity) in self.items.items()]
        return items if self.is_old else [build("subscription_item", **it) for it in items]

    def render(self):
        subscription = build(
            "subscription", id=self.id, customer=self.customer, metadata=dict(self.metadata), created=self.created, start_date=self.created,
            status=self.status(), ended_at=self.ended_at, cancel_at_period_end=self.cancel_at_period_end, cancellation_details={"reason": self.reason},
            billing_cycle_anchor=self.anchor, billing_mode={"type": self.mode}, trial_start=self.trial_end and self.created, trial_end=self.trial_end,
            latest_invoice=self.invoices[-1].id if self.invoices else None, items=embedded(self.render_items()),
        )
        if self.paused_at:
            subscription["status_details"] = {"paused": {"transitioned_at": self.paused_at}}
        return {**subscription, "current_period_end": self.period_end} if self.is_old else subscription


class Stripe:
    def __init__(self, now):
        self.now = now
        self.subscriptions, self.invoices, self.timers = [], [], []
        # The events that nobody has taken yet, each with its subscription.
        self.events = []

    def subscribe(self, *arguments, **options):
        return Subscription(self, *arguments, **options)

    def invoices_of(self, customer):
        return [it for it in self.invoices if it.subscription.customer == customer]

    def emit(self, kind, subscription, subject):
        self.events.append((subscription, build("event", id=f"evt_{next(serial)}", type=kind, livemode=True, data={"object": subject})))

    def take_events(self):
        events, self.events = self.events, []
        return events

    def later(self, seconds, action):
        self.timers.append((self.now + round(seconds), next(serial), action))

    def advance(self, to):
        while self.timers and (timer := min(self.timers))[0] <= to:
            self.timers.remove(timer)
            self.now = timer[0]
            timer[2]()
        self.now = to
