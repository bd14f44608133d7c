"""Generates a year of subscription changes, and checks each day that what Stripe has charged for and not credited plays.

Each seed's story happens to three customers. The events of the first arrive at once, those of the second late, twice and
in any order, and those of the third are lost, so that only runs over all subscriptions change its licenses.
STRIPE_SEEDS takes up to eight seeds, separated by commas.
"""

import os
import random

import harness
from account import DAY, HOUR, product_of
from harness import GRACE, SOLD
from mock_api import Api

SEEDS = [int(it) for it in os.environ.get("STRIPE_SEEDS", "2,3,5").split(",")]
PAYMENTS = ["card"] * 6 + [("declined", 3), ("declined", 12), "declined", ("debit", 10), ("debit", 25), ("failing debit", 6)]


def billed_until(line):
    """The end of what an invoice's line gives, or 0."""
    invoice = line.invoice
    credits = [it for it in line.credits if it.invoice is invoice or it.invoice and it.invoice.status == "paid" and not it.invoice.is_returned]
    until = min([line.until] + [it.starts for it in credits])
    if invoice.status == "paid":
        return 0 if invoice.is_returned or line.is_trial else until
    return min(until, invoice.finalized + 21 * DAY) if invoice.intent_status == "processing" else 0


def prorated_until(line):
    """The end of what a proration gives before an invoice has paid for it, or 0. The subscription's other time must be billed."""
    invoice, subscription = line.invoice, line.subscription
    if invoice and (invoice.status in ("paid", "void") or invoice.created == line.starts) or not invoice and subscription.ended_at:
        return 0
    billed = max((billed_until(it) for each in subscription.invoices for it in each.lines if it.amount >= 0), default=0)
    return min([line.until, billed, invoice and invoice.finalized or line.until] + [it.starts for it in line.credits])


class Customer:
    def __init__(self, stripe, seed, twin):
        self.stripe, self.name, self.chance = stripe, f"{seed}x{twin}", random.Random(seed)
        self.options = {"mode": ["classic", "flexible"][(seed + twin) % 2], "is_old": (seed // 2 + twin) % 2 == 1}
        self.devices = [harness.devices.pop(), harness.devices.pop()]
        self.subscriptions, self.main, self.second, self.history = [], None, None, []

    def subscribe(self, items, devices, **options):
        self.subscriptions.append(self.stripe.subscribe(self.name, ",".join(devices), items, payment=self.chance.choice(PAYMENTS), **self.options, **options))
        self.subscriptions[-1].free_items = dict(self.subscriptions[-1].items) if options else {}
        self.subscriptions[-1].free_until = self.subscriptions[-1].anchor
        return self.subscriptions[-1]

    def random_items(self, interval):
        quantity = self.chance.choice([1, 1, 2])
        items = {"base": (self.chance.choice(["basic", "sports"]) + interval, quantity)}
        for pack in ("football", "movies", "cinema", "rental"):
            if self.chance.random() < 0.25:
                items[pack] = (pack + interval, self.chance.randint(1, quantity))
        return dict(self.chance.sample(list(items.items()), len(items)))

    def act(self, day):
        chance, main = self.chance, self.main
        if not main or main.ended_at:
            if chance.random() < 0.1 or not main:
                start = chance.choice([{}, {}, {"trial": 14}, {"anchor": 9}])
                self.main = self.subscribe(self.random_items(chance.choice(["", "", "_year"])), self.devices, **start)
                self.history.append((day, "subscribes", self.main.items, start, self.main.payment))
            return
        if chance.random() > 0.09:
            return
        interval = "_year" if main.items["base"][0].endswith("_year") else ""
        paid = [it for each in self.subscriptions for it in each.invoices if it.amount_paid > 1 and not it.refunded and not it.disputes][-2:]
        action = chance.choice(["change"] * 4 + ["interval", "payment", "payment", "money", "money", "cancel", "second"])
        is_free = self.stripe.now < main.free_until
        if action == "change" and not is_free:
            detail = self.random_items(interval), chance.choice(["always_invoice"] * 3 + ["create_prorations"])
            main.update(*detail)
        elif action == "interval" and not is_free:
            detail = self.random_items("" if interval else "_year")
            main.update(detail)
        elif action == "payment":
            detail = main.payment = chance.choice(PAYMENTS)
        elif action == "money" and paid:
            invoice = chance.choice(paid)
            detail = invoice.number, chance.choice(["refund", "refund", "partial", "lost", "won", "note"])
            {
                "refund": invoice.refund, "partial": lambda: invoice.refund(invoice.amount_paid // 2), "note": invoice.credit_note,
                "lost": lambda: invoice.dispute(share=chance.uniform(0.93, 1.07)), "won": lambda: invoice.dispute("won"),
            }[detail[1]]()
        elif action == "cancel":
            detail = chance.choice(["at period end", "now", "with credit", "with credit"])
            if detail == "at period end":
                main.cancel_at_period_end = True
            else:
                main.cancel(prorate=detail == "with credit" and not is_free)
        elif action == "second" and self.second and not self.second.ended_at:
            detail = chance.random() < 0.5
            self.second.cancel(prorate=detail)
        elif action == "second":
            self.second = self.subscribe(chance.choice(["movies", "cinema", "sports", "movies_year"]), self.devices[:1])
            detail = self.second.items, self.second.payment
        else:
            return
        self.history.append((day, action, detail))

    def expected(self, box):
        """The oracle: what must play, and what may. It reads the account's own books, and none of the API's objects."""
        now = self.stripe.now
        paid, provisional, in_grace, earlier, subscribed = set(), set(), set(), set(), set()
        # The prorations whose invoice is late. They give no grace period, but last through that of paid time.
        late = set()
        for subscription in self.subscriptions:
            if not subscription.ended_at:
                subscribed |= {product_of(price) for price, quantity in subscription.items.values() if box < quantity}
            if now < subscription.free_until:
                provisional |= {product_of(price) for price, quantity in subscription.free_items.values() if box < quantity}
            for invoice in subscription.invoices:
                for line in (it for it in invoice.lines if it.amount >= 0 and box < it.quantity and it.starts <= now):
                    product, until = product_of(line.price), billed_until(line)
                    earlier.add(product)
                    if invoice.status == "paid":
                        if now < until + GRACE:
                            (paid if now < until else in_grace).add(product)
                    elif now < until:
                        provisional.add(product)
            for line in (it for it in subscription.prorations() if it.amount >= 0 and box < it.quantity):
                product, until = product_of(line.price), prorated_until(line)
                if line.starts < until:
                    earlier.add(product)
                    if now < until + GRACE:
                        (provisional if now < until else late).add(product)
            earlier |= {product_of(price) for price, quantity in subscription.free_items.values() if box < quantity}

        def entitlements(products):
            return {name for it in products for name in SOLD.get(it, ())}

        def has_plan(products):
            return bool(products & harness.PLANS.keys())

        must = paid | provisional
        extra = entitlements(late) & entitlements(subscribed)
        if has_plan(paid):
            return entitlements(must), entitlements(must) | entitlements(in_grace) & entitlements(subscribed) | extra
        if has_plan(provisional):
            # Unpaid time continues the license's last plan.
            return entitlements(must), entitlements(must | in_grace | earlier - {"football"}) | extra
        return set(), entitlements(must | in_grace) | extra if has_plan(in_grace) and has_plan(subscribed) else set()


def main():
    harness.define_plans()
    start = harness.now() - 12 * HOUR
    accounts = [harness.new_account() for _ in range(3)]
    for account in accounts:
        account.now = start
    # A run reports a problem if Stripe knows none of the active licenses.
    accounts[2].subscribe("steady", harness.devices.pop(), "basic_year")
    Api.account = accounts[2]
    assert harness.reconcile()[0] == 0, harness.last_log()
    stories = [[Customer(account, seed, twin) for twin, account in enumerate(accounts)] for seed in SEEDS]
    chance, delayed, compared = random.Random(SEEDS[0]), [], 0
    for day in range(365):
        for twin, account in enumerate(accounts):
            account.advance(start + day * DAY)
            for story in stories:
                story[twin].act(day)
            account.advance(harness.now())
        delayed += [(day + chance.choice([0, 0, 0, 1, 4]), *it) for it in accounts[1].take_events() for _ in range(chance.choice([1, 1, 2]))]
        chance.shuffle(delayed)
        for Api.account, events in [(accounts[0], accounts[0].take_events()), (accounts[1], [it[1:] for it in delayed if it[0] == day])]:
            for _, event in events:
                assert harness.deliver(event) == 204, (day, event["type"], harness.last_log())
        delayed = [it for it in delayed if it[0] > day]
        Api.account = accounts[2]
        if accounts[2].take_events():
            assert harness.reconcile()[0] == 0, (day, harness.last_log())

        for story in stories:
            settled = [it for it in story if all(subscription not in it.subscriptions for _, subscription, _ in delayed)]
            for box in range(2):
                services = [harness.plays(it.devices[box]) for it in settled]
                for customer, service in zip(settled, services):
                    must, may = customer.expected(box)
                    assert must <= service <= may, explain(customer, day, box, start, f"plays {service}, expected {must}, at most {may}")
                    assert service == services[0], explain(customer, day, box, start, f"plays {service}, but {services[0]} with prompt events")
                compared += len(settled) - 1
        harness.sleep(start + (day + 1) * DAY + 12 * HOUR - harness.now())
    assert compared > 365 * len(SEEDS) * 3

    # A run leaves a ledger that the next one does not change.
    for Api.account in accounts:
        Api.account.advance(harness.now())
        harness.reconcile()
        assert "0 differed" in (output := harness.reconcile("--dry-run")[1]), output


def explain(customer, day, box, start, problem):
    def day_of(time):
        return time and round((time / 1000 - start) / DAY, 2)

    rows = [f"customer {customer.name} {customer.options}, day {day}, box {box}: {problem}", *map(str, customer.history)]
    for known in (it for it in harness.licenses_of(f"cus_{customer.name}") if it["device"] in (None, customer.devices[box])):
        rows += [str((it["reference"], day_of(it["starts"]), day_of(it["until"]), it.get("plan"), it["refunded"])) for it in known["payments"]]
        rows.append(str((known["reference"], known["device"], known["plan"], known["term"], {name: day_of(it) for name, it in known.get("temporary_add_ons", {}).items()})))
    return "\n".join(rows)


harness.use_fast_transport()
main()
