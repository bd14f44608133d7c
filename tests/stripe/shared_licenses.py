"""Which license a separately billed pack plays on, and terminals that have a prepaid license."""

import hashlib
import os
import secrets
from unittest.mock import patch

import harness
from account import DAY
from stage import BASIC, FOOTBALL, NOTHING, SPORTS


def create_dealer(name):
    """Creates the token for the role `dealer`."""
    token = os.environ["DEALER_TOKEN"] = f"muster_{secrets.token_hex(20)}"
    digest = f"sha256:{hashlib.sha256(token.encode()).hexdigest()}"
    harness.muster("admin", "/v1/tokens", name=f"{name}-shop", role="shop", reseller=name, sha256=digest, expires=(harness.now() + 200 * DAY) * 1000)


def prepay(s, days, card="card"):
    """Gives the first terminal a dealer's license with a fixed period. These terminals cannot enter a code."""
    create_dealer("north")
    known = harness.muster("dealer", "/v2/licenses", reference=f"{card} {s.customer}", customer="a buyer", plan="basic", reseller="north")["license"]
    harness.muster("dealer", f"/v2/licenses/{known['license']}/payments", reference="card", until=s.millis(days))
    harness.muster("support", f"/v2/licenses/{known['license']}/device", device=s.device)


def redeem_card(s, days, reseller):
    """Gives the first terminal a license whose only payment is a code, and which has the Stripe customer."""
    plan = {"name": "basic", "entitlements": sorted(BASIC), "term_seconds": days * DAY, "lease_seconds": DAY}
    (code,) = harness.muster("admin", "/v1/codes", plan=plan, reseller=reseller, count=1, reason=None)["codes"]
    fields = {"reference": f"card {s.customer}", "customer": f"cus_{s.customer}", "plan": "basic", "reseller": reseller}
    known = harness.muster("admin", "/v2/licenses", **fields)["license"]
    harness.muster("support", f"/v2/licenses/{known['license']}/top-up", code=code)
    harness.muster("support", f"/v2/licenses/{known['license']}/device", device=s.device)


def follow_advice_for_pack(s):
    card = s.license()
    s.deliver(422)
    assert f"muster license set {card['license']} --customer cus_{s.customer}" in harness.last_log(), harness.last_log()
    assert s.license()["changes"] == card["changes"]
    harness.support(s.device, "customer", customer=f"cus_{s.customer}", reason=None)


def follow_advice_for_plan(s, subscription):
    card = s.license()
    s.deliver(422)
    s.run(status=1)
    (own,) = (it["license"] for it in s.licenses() if it["reference"] == subscription.id)
    error = harness.last_log().splitlines()[-1]
    assert f"muster license cancel {card['license']} --now --keep-code" in error and f"muster license pay {own} --code" in error, error
    assert "device_licensed" not in error and "--customer" not in error, error
    assert s.license()["changes"] == card["changes"]
    for name in card.get("temporary_add_ons", {}):
        harness.support(s.device, "add-ons", add_ons=[name], until=harness.now() * 1000 - 1000)
    code = harness.muster("support", f"/v1/licenses/{card['license']}/convert-to-code", by="support")["code"]
    harness.muster("support", f"/v2/licenses/{own}/top-up", code=code)
    s.run()
    assert s.license()["license"] == own
    assert "0 differed" in s.run() and not harness.handler.waiting


def expect_dealer_has_no_access(s, subscription):
    known = s.license()
    for route, fields in [("refunds", {"reference": subscription.invoices[0].number}), ("holds", {"name": "unpaid"})]:
        assert harness.muster("dealer", f"/v2/licenses/{known['license']}/{route}", 409, **fields)["reason"] == "unknown_license"
    assert s.license()["changes"] == known["changes"]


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
    follow_advice_for_pack(s)
    s.run()
    s.expect_on(45, BASIC | FOOTBALL)
    assert not s.license()["cancellation"]


def test_shared_pack_outlives_its_card(s):
    prepay(s, 90)
    pack = s.subscribe("football")
    follow_advice_for_pack(s)
    s.run()
    s.go(5)
    harness.support(s.device, "holds", name="unpaid")
    s.run(status=1)
    harness.support(s.device, "holds/lift", name="unpaid")
    s.run()
    harness.muster("dealer", f"/v2/licenses/{s.license()['license']}/refunds", reference="card")
    s.expect(NOTHING)
    s.run(status=1)
    assert pack.id in harness.last_log().splitlines()[-1]
    prepay(s, 90, "second card")
    s.run(status=1)
    assert f"muster license set {s.license()['license']} --customer cus_{s.customer}" in harness.last_log().splitlines()[-1]
    harness.support(s.device, "customer", customer=f"cus_{s.customer}", reason=None)
    s.run()
    s.expect_on(45, BASIC | FOOTBALL)


def test_shared_prepaid_time_follows_the_subscription(s):
    prepay(s, 30)
    subscription = s.subscribe("sports")
    follow_advice_for_plan(s, subscription)
    expect_dealer_has_no_access(s, subscription)
    s.expect(SPORTS)
    s.repeat_events()
    subscription.cancel()
    s.expect_on(29, SPORTS)
    s.expect_on(59, BASIC)
    s.expect_on(60, NOTHING)


def test_shared_card_of_the_customer_waits_during_the_subscription(s):
    redeem_card(s, 30, "direct")
    s.go(10)
    subscription = s.subscribe("sports")
    s.expect(SPORTS)
    assert len(s.licenses()) == 1 and "0 differed" in s.run()
    s.go(45)
    subscription.cancel()
    s.expect_on(69, SPORTS)
    s.expect_on(89, BASIC)
    s.expect_on(90, NOTHING)


def test_shared_card_of_a_dealer_waits_once_it_is_converted(s):
    create_dealer("north")
    redeem_card(s, 30, "north")
    s.go(10)
    subscription = s.subscribe("sports")
    follow_advice_for_plan(s, subscription)
    expect_dealer_has_no_access(s, subscription)
    subscription.cancel()
    s.expect_on(39, SPORTS)
    s.expect_on(59, BASIC)
    s.expect_on(60, NOTHING)


def test_shared_prepaid_license_with_a_pack_gets_no_plan(s):
    prepay(s, 90)
    s.subscribe("football")
    follow_advice_for_pack(s)
    s.run()
    s.go(10)
    subscription = s.subscribe("sports")
    follow_advice_for_plan(s, subscription)
    expect_dealer_has_no_access(s, subscription)
    s.expect(SPORTS | FOOTBALL)
    s.expect_on(45, SPORTS | FOOTBALL)
