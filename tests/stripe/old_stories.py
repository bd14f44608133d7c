"""A year of six customers, with only the four required events and a key that reads subscriptions and invoices."""

import random

import harness
from account import DAY, HOUR
from mock_api import RELEASED_PERMISSIONS, Api
from stage import terminals

# The plan of a monthly subscriber from each of these days on, with a grace period of seven days.
MONTHLY = [
    (0, "basic"),
    (45, "sports"),
    # One invoice was five days late, and this one is ten days late.
    (127, None),
    (130, "sports"),
    (150, "basic"),
    # A partial refund changed nothing, but this one is complete.
    (183, None),
    (210, "basic"),
    # An upgrade, and its refund.
    (220, "sports"),
    (225, "basic"),
    # The subscription ends, and another one starts.
    (270, None),
    (280, "sports"),
    # A lost dispute, and later a cancellation without credit in the middle of a period, which leaves the paid time.
    (320, None),
    (340, "sports"),
]
# An imported subscriber cancels a second subscription, pays a year a day late, and never pays for an upgrade.
IMPORTED = [(0, "basic"), (2, "sports"), (4, "basic"), (360, None)]
# The terminal has another license for ten days and its grace period, whose subscription is active until day 19.
# Later, a cheaper second subscription is canceled after a day. It takes away nothing that is paid for.
WAITING = [(0, "basic"), (17, None), (19, "sports")]


def on(s, day, action):
    s.stripe.later(s.start + day * DAY - s.stripe.now, action)


def monthly(s, customer, device, **options):
    first = s.subscribe("basic", device, customer, **options)
    on(s, 45, lambda: first.update("sports"))
    for day, payment in [(89, ("declined", 5)), (119, ("declined", 10)), (149, "card")]:
        on(s, day, lambda payment=payment: setattr(first, "payment", payment))
    for day in (149, 239):
        on(s, day, lambda: first.update("basic", proration="none"))
    on(s, 155, lambda: first.invoices[-1].refund(amount=300))
    on(s, 220, lambda: first.update("sports"))
    for day in (183, 225):
        on(s, day, lambda: first.invoices[-1].refund())
    first.stripe.later(269 * DAY, lambda: setattr(first, "cancel_at_period_end", True))

    def subscribe_again():
        second = s.subscribe("sports", device, customer, **options)
        on(s, 320, lambda: second.invoices[-1].dispute())
        on(s, 350, second.cancel)

    on(s, 280, subscribe_again)


def second_subscription(s, customer, device, day, price, days):
    def subscribe():
        on(s, day + 1, s.subscribe(price, device, customer, days=days).cancel)

    on(s, day, subscribe)


def imported(s, device):
    # The imported subscription names no device. Ending a second one must stop neither it nor its paid time.
    yearly = s.subscribe("basic_year", "", "4", anchor=5, payment=("declined", 1), days=355)
    s.import_license(5, customer="another number", reference=yearly.id, device=device)
    on(s, 59, lambda: setattr(yearly, "payment", "declined"))
    on(s, 60, lambda: yearly.update("sports_year"))
    on(s, 80, lambda: yearly.cancel(reason="payment_failed"))
    second_subscription(s, "4", device, 2, "sports", 2)
    second_subscription(s, "4", device, 100, "basic", 2)


def after_prepaid_time(s, device):
    seller = s.subscribe("basic", "", "seller", anchor=19)
    seller.cancel_at_period_end = True
    s.import_license(10, customer="seller", reference=seller.id, device=device)
    on(s, 1, lambda: s.subscribe("sports_year", device, "5", days=399))
    second_subscription(s, "5", device, 50, "basic", 30)


def ledger(customer):
    (known,) = harness.licenses_of(f"cus_{customer}")
    payments = sorted((it["reference"].partition("-")[2], it["starts"], it["until"], it.get("plan"), it["refunded"]) for it in known["payments"])
    assert len(payments) == 14, payments
    return payments, known["plan"], known["term"]["status"], known["term"]["paid_until"], bool(known["device"])


def test_a_year_gives_one_ledger_in_any_order(s):
    Api.permissions = RELEASED_PERMISSIONS
    # Each day is checked at noon.
    s.start = s.stripe.now = s.start - 12 * HOUR
    chance, devices, queue = random.Random(75), [next(terminals) for _ in range(6)], []
    harness.define_plans(grace=0)
    for customer in range(4):
        monthly(s, str(customer), devices[customer], is_old=customer == 1)
    imported(s, devices[4])
    after_prepaid_time(s, devices[5])
    for day in range(365):
        s.stripe.advance(harness.now())
        for subscription, event in s.stripe.take_events():
            # The seller's subscription is billed outside this story.
            if event["type"] in harness.FOUR_EVENTS and subscription.customer != "cus_seller":
                days = {"cus_2": [min(day + chance.randrange(60), 364) for _ in range(2)], "cus_3": [364]}.get(subscription.customer, [day])
                queue += [(due, subscription, event) for due in days]
        chance.shuffle(queue)
        if day == 5:
            # A restart.
            harness.handler.waiting.clear()
            harness.handler.find_waiting()
        harness.handler.assign_waiting()
        for _, subscription, event in (it for it in queue if it[0] == day):
            expected = 422 if (subscription.customer, day) == ("cus_5", 1) else 204
            assert harness.deliver(event) == expected, (day, event["type"], harness.last_log())
        if day == 0:
            assert "--grace" in harness.log.getvalue()
            harness.define_plans()
        for terminal, story in [(0, MONTHLY), (1, MONTHLY), (4, IMPORTED), (5, WAITING)]:
            plan = [plan for first, plan in story if first <= day][-1]
            assert harness.plays(devices[terminal]) == harness.PLANS.get(plan, set()), (terminal, day)
        s.go(day + 1, hours=12, deliver=False)
    for customer in range(1, 4):
        assert ledger(customer) == ledger(0), (customer, ledger(customer), ledger(0))
