"""Which license a separately billed pack plays on, and terminals that have a prepaid license."""

from unittest.mock import patch

import harness
from account import DAY
from stage import BASIC, FOOTBALL, NOTHING, SPORTS


def prepay(s, days):
    """Gives the first terminal a license with credit, and another customer than the one in Stripe."""
    known = harness.muster("shop", "/v2/licenses", reference=f"card {s.customer}", customer="a dealer", plan="basic")["license"]
    harness.muster("shop", f"/v2/licenses/{known['license']}/payments", reference="card", credit_seconds=days * DAY)
    harness.muster("support", f"/v2/licenses/{known['license']}/device", device=s.device)


def follow_advice(s):
    card = s.license()
    s.deliver(422)
    assert f"muster license set {card['license']} --customer cus_{s.customer}" in harness.last_log(), harness.last_log()
    assert s.license()["changes"] == card["changes"]
    harness.support(s.device, "customer", customer=f"cus_{s.customer}", reason=None)


def replace_terminal(s):
    harness.muster("support", f"/v2/licenses/{s.license()['license']}/device", device=s.other)


def test_shared_pack_follows_a_replaced_terminal(s):
    base = s.subscribe()
    pack = s.subscribe("football")
    s.go(10)
    replace_terminal(s)
    s.expect_on(45, NOTHING, BASIC | FOOTBALL)
    base.metadata["device"] = s.other
    s.expect_on(75, NOTHING, BASIC | FOOTBALL)
    pack.invoices[-1].refund()
    s.expect(NOTHING, BASIC)


def test_shared_pack_joins_the_subscription_that_names_its_terminal(s):
    s.subscribe()
    s.go(10)
    replace_terminal(s)
    s.subscribe("football")
    s.expect(NOTHING, BASIC | FOOTBALL)


def test_shared_pack_stays_when_a_box_is_added(s):
    base = s.subscribe()
    s.subscribe("football", device="")
    s.go(10)
    base.metadata["device"] = f"{s.other},{s.device}"
    base.update(("basic", 2))
    s.expect_on(45, BASIC | FOOTBALL, BASIC)


def test_shared_pack_moves_with_its_metadata(s):
    s.subscribe(("basic", 2), f"{s.device},{s.other}")
    pack = s.subscribe("football", s.other)
    s.go(1)
    harness.support(s.device, "add-ons", add_ons=["football"], until=s.millis(5))
    for day, device, services in [(2, s.device, (BASIC | FOOTBALL, BASIC)), (3, s.other, (BASIC | FOOTBALL,) * 2)]:
        s.go(day)
        pack.metadata["device"] = device
        pack.emit("updated")
        s.expect(*services)
        assert "0 differed" in s.run()
    # What support gave has ended.
    del pack.metadata["device"]
    s.expect_on(5, BASIC, BASIC | FOOTBALL)
    s.expect_on(45, BASIC, BASIC | FOOTBALL)


def test_shared_item_moves_only_once_the_other_box_has_it(s):
    subscription = s.subscribe({"base": ("basic", 2), "pack": "football"}, f"{s.device},{s.other}")
    s.go(1)
    subscription.metadata["device"] = f"{s.other},{s.device}"
    send = harness.handler.send

    def refuse_to_give(known, request):
        if not request.is_cut:
            raise harness.handler.Refused
        send(known, request)

    with patch.object(harness.handler, "send", refuse_to_give):
        s.run(status=1)
    s.expect(BASIC | FOOTBALL, BASIC)
    assert "1 licenses to cut" in s.run("--dry-run")
    s.run()
    s.expect(BASIC, BASIC | FOOTBALL)


def test_shared_prepaid_terminal_gets_a_pack(s):
    prepay(s, 90)
    s.subscribe("football")
    follow_advice(s)
    s.run()
    s.expect_on(45, BASIC | FOOTBALL)
    assert not s.license()["cancellation"]


def test_shared_prepaid_terminal_gets_a_plan_and_keeps_its_credit(s):
    prepay(s, 40)
    s.go(10)
    subscription = s.subscribe("sports")
    follow_advice(s)
    s.go(12)
    send = harness.handler.send

    def fail_to_undo(known, request):
        if request.route == "undo":
            raise ConnectionError
        send(known, request)

    with patch.object(harness.handler, "send", fail_to_undo):
        s.run(status=1)
    s.run()
    s.expect(SPORTS)
    assert "0 differed" in s.run() and not harness.handler.waiting
    replace_terminal(s)
    s.repeat_events()
    s.expect_on(45, NOTHING, SPORTS)
    payments = [it["reference"] for known in s.licenses() for it in known["payments"]]
    assert sorted(payments) == sorted(["card", *(it.number for it in subscription.invoices)]), payments
    assert [it["term"]["status"] for it in s.licenses()].count("active") == 1
    # Two paid months from day 10, and then the card's other 30 days, which continue the last plan.
    subscription.cancel()
    s.expect_on(99, NOTHING, SPORTS)
    s.expect_on(100, NOTHING, NOTHING)
