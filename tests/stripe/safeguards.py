"""What the handler must leave alone, its runs over all subscriptions, and its errors."""

import hashlib
import math
import os
import time
from unittest.mock import patch

import harness
from account import DAY
from mock_api import RELEASED_PERMISSIONS, Api
from stage import BASIC, FOOTBALL, MOVIES, NOTHING, SPORTS


def test_the_released_key_and_the_four_events_suffice(s):
    Api.permissions, s.kinds = RELEASED_PERMISSIONS, harness.FOUR_EVENTS
    subscription = s.subscribe({"base": "basic", "pack": "football"})
    s.subscribe(device=s.other, trial=14)
    s.subscribe(device=s.third, payment=("debit", 10))
    s.expect(BASIC | FOOTBALL, BASIC, NOTHING)
    s.expect_on(31, BASIC | FOOTBALL, BASIC, BASIC)
    subscription.invoices[-1].refund()
    s.expect(NOTHING)
    # Only the ledger remembers the refund.
    s.run()
    s.expect(NOTHING)
    s.expect_on(60, BASIC | FOOTBALL)
    subscription.cancel(prorate=True)
    s.expect(NOTHING)


def test_a_refund_may_arrive_before_its_payment(s):
    Api.permissions = RELEASED_PERMISSIONS
    s.subscribe().invoices[0].refund()
    s.stripe.events.reverse()
    s.expect(NOTHING)
    s.run()
    s.expect(NOTHING)


def test_a_run_repairs_lost_events(s):
    refunded, disputed = s.subscribe(), s.subscribe(device=s.other)
    s.go(5)
    refunded.invoices[0].refund()
    disputed.invoices[0].dispute()
    s.subscribe("sports", s.third)
    s.lose_events()
    before = s.licenses()
    output = s.run("--dry-run")
    assert s.licenses() == before and "2 licenses to cut" in output and "create a license" in output, output
    s.run()
    s.expect(NOTHING, NOTHING, SPORTS)
    before = s.licenses()
    assert "0 differed" in s.run() and s.licenses() == before


def test_a_run_stops_before_more_than_25_cuts(s):
    subscriptions = [s.subscribe(device="", customer=f"many{it}") for it in range(51)]
    s.subscribe()
    s.lose_events()
    s.run()

    def refunded():
        return sum(it["payments"][0]["refunded"] for it in harness.muster("admin", "/v2/licenses?descending=true&limit=52")["licenses"])

    for subscription in subscriptions[:26]:
        subscription.invoices[0].refund()
    s.run(status=3)
    s.run("--confirm", "25", status=3)
    assert refunded() == 0 and "--confirm 26" in harness.last_log()
    s.run("--confirm", "26")
    for subscription in subscriptions[26:]:
        subscription.invoices[0].refund()
    s.run()
    assert refunded() == 51


def test_a_run_that_is_not_complete_fails(s):
    s.subscribe()
    s.subscribe(device=s.other, customer="unreadable")
    s.lose_events()
    Api.fails = lambda path, query: path == ["subscriptions"]
    s.run(status=1)
    Api.fails = lambda path, query: query.get("customer") == "cus_unreadable"
    s.run(status=1)
    s.expect(BASIC, NOTHING)
    Api.fails = None
    s.run()
    s.subscribe("unknown", s.third)
    s.lose_events()
    s.run(status=1)
    s.expect(BASIC, BASIC, NOTHING)


def test_a_run_waits_for_the_rate_limit(s):
    s.subscribe()
    s.lose_events()
    with patch("time.sleep") as sleep, patch.object(Api, "limited", 3):
        s.run()
    assert sleep.call_count == 3
    s.expect(BASIC)


def test_a_test_mode_key_removes_nothing(s):
    s.subscribe({"base": "basic", "pack": "football"})
    s.deliver()
    before = s.licenses()
    harness.new_account().subscribe("tester", s.other, "basic")
    assert {harness.deliver(it) for it in s.delivered} == {503}
    with patch.object(harness.handler, "IS_TEST_KEY", True):
        s.run(status=1)
        s.expect(BASIC | FOOTBALL, NOTHING)
    # The live key of another account.
    s.run(status=1)
    assert s.licenses() == before


def test_a_lost_page_removes_nothing(s):
    subscription = s.subscribe({"base": "basic", "pack": "football", **{f"box{it}": "rental" for it in range(110)}})
    s.go(0.25)
    second = s.subscribe("movies")
    s.expect_on(31, BASIC | FOOTBALL | MOVIES)
    before = s.licenses()
    Api.fails = lambda path, query: "starting_after" in query
    assert harness.deliver(s.delivered[0]) == 503
    s.run(status=1)
    Api.fails = None
    latest = subscription.invoices[-1]
    for Api.hidden in [{latest.id}, {it.id for it in s.stripe.invoices}, {second.id}, {f"inpay_{latest.id}"}, {latest.lines[1].id}]:
        s.run()
        assert s.licenses() == before, Api.hidden


def test_a_debit_that_cannot_be_read_has_not_failed(s):
    s.subscribe(payment=("debit", 10))
    s.expect(BASIC)
    Api.permissions = RELEASED_PERMISSIONS
    s.run()
    s.expect(BASIC)


def test_goodwill_and_partial_refunds_remove_nothing(s):
    s.subscribe().invoices[0].credit_note()
    s.subscribe(device=s.other).invoices[0].refund(amount=700)
    # The customer's balance has paid most of this one.
    invoice = s.subscribe(device=s.third).invoices[0]
    invoice.amount_paid = invoice.amount_due = 100
    invoice.refund()
    s.deliver()
    s.run()
    s.expect_on(29, BASIC, BASIC, BASIC)


def test_what_support_has_added_stays(s):
    subscription = s.subscribe("basic_year")
    s.go(1)
    harness.support(s.device, "add-ons", add_ons=["football"], until=s.millis(20))
    harness.support(s.device, "add-ons", add_ons=["kids"])
    harness.support(s.device, "payments", reference="outage", credit_seconds=5 * DAY)
    subscription.update({"base": "basic_year", "pack": "football_year"})
    s.go(10)
    subscription.cancel(prorate=True)
    s.deliver()
    harness.support(s.device, "payments", reference="cash", starts=s.millis(1), until=s.millis(25))
    s.run()
    s.expect_on(19, BASIC | FOOTBALL | {"kids"})
    s.expect_on(20, BASIC | {"kids"})
    s.expect_on(29, BASIC | {"kids"})
    s.expect_on(30, NOTHING)


def test_a_longer_add_on_from_support_stays(s):
    subscription = s.subscribe({"base": "basic", "pack": "football"})
    s.go(1)
    harness.support(s.device, "add-ons", add_ons=["football"], until=s.millis(50))
    s.expect_on(31, BASIC | FOOTBALL)
    subscription.update("basic")
    s.expect_on(49, BASIC | FOOTBALL)
    s.expect_on(50, BASIC)


def test_a_shorter_add_on_from_support_stays(s):
    subscription = s.subscribe({"base": "basic", "pack": "football"})
    s.go(1)
    harness.support(s.device, "add-ons", add_ons=["football"], until=s.millis(20))
    s.go(2)
    subscription.update("basic")
    s.expect_on(19, BASIC | FOOTBALL)
    s.expect_on(20, BASIC)
    assert "0 differed" in s.run()


def test_an_interrupted_change_of_an_add_on_is_completed(s):
    subscription = s.subscribe()
    s.go(1)
    harness.support(s.device, "add-ons", add_ons=["football"], until=s.millis(20))
    subscription.update({"base": "basic", "pack": "football"})
    s.go(2)
    subscription.update("basic")
    send = harness.handler.send

    def fail_to_give(known, request):
        if request.route == "add-ons" and not request.is_cut:
            raise ConnectionError
        send(known, request)

    with patch.object(harness.handler, "send", fail_to_give):
        s.deliver(503)
    s.repeat_events()
    s.expect_on(19, BASIC | FOOTBALL)
    s.expect_on(20, BASIC)


def test_decisions_of_support_are_not_overridden(s):
    first, second, third = s.subscribe(), s.subscribe(device=s.other), s.subscribe(device=s.third)
    s.go(1)
    first.invoices[0].refund()
    third.cancel()
    s.go(2)
    harness.support(s.device, "undo", change=s.license()["payments"][0]["refund_index"])
    harness.support(s.other, "refunds", reference=second.invoices[0].number)
    harness.support(s.third, "cancellation/withdraw", by="support")
    s.repeat_events()
    s.run()
    s.expect(BASIC, NOTHING, BASIC)
    assert not harness.license_on(s.third)["cancellation"]
    harness.support(s.device, "customer", customer="another number", reason=None)
    s.expect_on(45, BASIC, BASIC)
    harness.support(s.device, "detach", issue_code=False)
    s.expect_on(61, NOTHING)


def test_a_merged_invoice_is_not_recorded_again(s):
    subscription = s.subscribe()
    s.kinds = ["invoice.paid"]
    s.deliver()
    for day in (100, 520):
        s.go(day, deliver=False)
        s.lose_events()
        s.run()
    before = s.license()
    assert subscription.invoices[0].number not in [it["reference"] for it in before["payments"]]
    s.repeat_events()
    s.run()
    subscription.invoices[0].dispute()
    s.kinds = None
    s.expect(BASIC)
    assert s.license() == before


def test_an_import_is_not_counted_twice(s):
    subscription = s.subscribe()
    s.go(45, deliver=False)
    s.lose_events()
    s.import_license(60, reference=subscription.id)
    before = s.license()
    assert "0 differed" in s.run() and s.license() == before
    s.expect_on(75, BASIC)


def import_subscription(s, device):
    """Imports it on day 10. An export rounds the end up to a whole day."""
    subscription = s.subscribe("basic", device, f"imported{len(s.stripe.subscriptions)}{s.customer[-8:]}")
    s.stripe.later(10 * DAY, lambda: s.import_license(30.5, reference=subscription.id, customer=subscription.customer, device=device))
    return subscription


def test_imported_time_ends_with_a_refund(s):
    refunded, lost, released = (import_subscription(s, it) for it in (s.device, s.other, s.third))
    s.go(10, deliver=False)
    s.lose_events()
    lost.invoices[0].dispute()
    s.lose_events()
    refunded.invoices[0].refund()
    s.expect(NOTHING, BASIC, BASIC)
    assert "1 licenses cut" in s.run()
    Api.permissions = RELEASED_PERMISSIONS
    released.invoices[0].refund()
    s.expect(NOTHING, NOTHING, NOTHING)
    assert "0 differed" in s.run()
    # The fraud rules count one refund, and support can undo it.
    (payment,) = s.license()["payments"]
    harness.support(s.device, "undo", change=payment["refund_index"])
    s.repeat_events()
    s.expect(BASIC, NOTHING, NOTHING)
    s.expect_on(31, BASIC, BASIC, BASIC)


def test_imported_time_ends_with_a_credit(s):
    cancelled, downgraded, upgraded = (import_subscription(s, it) for it in (s.device, s.other, s.third))
    s.go(10, deliver=False)
    s.lose_events()
    s.go(15)
    cancelled.cancel(prorate=True)
    downgraded.update("movies_year")
    upgrade = upgraded.update("sports")
    s.expect(NOTHING, MOVIES, SPORTS)
    assert not harness.license_on(s.third)["payments"][0]["refunded"]
    downgraded.invoices[-1].refund()
    upgrade.refund()
    s.expect(NOTHING, BASIC, BASIC)
    assert "0 differed" in s.run()


def test_imported_time_stays_after_the_refund_of_an_earlier_invoice(s):
    subscription = s.subscribe()
    s.go(45, deliver=False)
    s.lose_events()
    s.import_license(60, reference=subscription.id)
    subscription.invoices[0].refund()
    s.expect_on(59, BASIC)


def test_an_erased_customer_gets_only_what_is_paid(s):
    subscription = s.subscribe()
    s.go(1)
    harness.muster("admin", "/v1/erasures", name=f"cus_{s.customer}", confirm=True, reason=None)
    s.expect_on(40, BASIC)
    before = s.license()
    s.run()
    assert s.license() == before
    subscription.invoices[-1].refund()
    s.expect(NOTHING)
    known = s.license()
    assert len(known["payments"]) == 2 and subscription.invoices[0].number not in str(known) and s.licenses() == []


def test_an_erased_former_customer_still_pays_for_the_license(s):
    subscription = s.subscribe()
    s.go(1)
    harness.support(s.device, "customer", customer="the buyer", reason=None)
    harness.muster("admin", "/v1/erasures", name=f"cus_{s.customer}", confirm=True, reason=None)
    before = s.license()
    s.run()
    assert s.license() == before
    s.expect_on(40, BASIC)
    for invoice in subscription.invoices:
        invoice.refund()
    s.expect(NOTHING)
    s.run()
    known = s.license()
    assert known["customer"] == "the buyer" and [it["refunded"] for it in known["payments"]] == [True, True]
    assert subscription.invoices[0].number not in str(known) and known["reference"] != subscription.id


def test_an_erased_former_customer_takes_nothing_from_the_buyers_subscription(s):
    sellers = s.subscribe()
    s.deliver()
    harness.support(s.device, "customer", customer="cus_subscribing buyer", reason=None)
    buyers = s.subscribe(customer="subscribing buyer")
    s.go(1)
    harness.muster("admin", "/v1/erasures", name=f"cus_{s.customer}", confirm=True, reason=None)
    sellers.invoices[0].refund()
    sellers.cancel()
    s.deliver()
    s.run()
    known = s.license()
    assert [it["refunded"] for it in known["payments"]] == [True, False] and not known["cancellation"], known
    assert known["reference"] == buyers.id
    s.expect_on(29, BASIC)


def test_a_reseller_can_bill_a_simple_subscription(s):
    token = "muster_" + "north" * 8
    digest = f"sha256:{hashlib.sha256(token.encode()).hexdigest()}"
    harness.muster("admin", "/v1/tokens", name="north", role="shop", reseller="north", sha256=digest, expires=s.millis(100))
    with patch.object(harness.handler, "TOKEN", token):
        subscription = s.subscribe("basic_year", payment=("debit", 3))
        s.expect(BASIC)
        s.go(10)
        subscription.payment = "card"
        subscription.update("sports")
        s.expect(SPORTS)
        s.go(20)
        subscription.cancel(prorate=True)
        s.expect(NOTHING)
        s.go(25)
        subscription = s.subscribe()
        s.expect_on(56, BASIC)
        assert "0 differed" in s.run() and [it["reseller"] for it in s.licenses()] == ["north"]
        # A refused add-on loses no payment.
        subscription.update({"base": "sports", "pack": "football"})
        s.deliver(422)
        s.expect(SPORTS)


def test_errors_have_their_status(s):
    subscription = s.subscribe()
    event = s.stripe.events[0][1]
    assert [harness.deliver(event, secret="a guess"), harness.deliver(event, age=600)] == [401, 401]
    Api.fails = lambda path, query: True
    assert harness.deliver(event) == 503 and harness.deliver({**event, "type": "invoice.created"}) == 204
    Api.fails = None
    with patch("urllib.request.urlopen", side_effect=OSError):
        assert harness.deliver(event) == 503
    s.go(29)
    # An existing license gets the payment for an unknown product, and later its plan.
    subscription.update("unknown", proration="none")
    s.go(45, deliver=False)
    s.deliver(422)
    s.expect(BASIC)
    with patch.dict(harness.handler.PLANS, prod_unknown="sports"):
        s.run()
    s.expect(SPORTS)
    s.subscribe(device="no such terminal", customer="mistyped")
    s.deliver(422)
    assert harness.licenses_of("cus_mistyped")[0]["term"]["status"] == "active"


def test_an_invalid_shop_token_gives_503(s):
    s.subscribe()
    with patch.object(harness.handler, "TOKEN", "muster_" + "stale" * 8):
        s.deliver(503)
    assert "MUSTER_TOKEN_FILE" in harness.last_log()


def test_a_lost_dispute_has_its_own_reason(s):
    Api.permissions = RELEASED_PERMISSIONS
    invoice = s.subscribe({"base": "basic", "pack": "football"}).invoices[0]
    s.go(1)
    invoice.dispute()
    s.deliver()
    s.run()
    s.expect(NOTHING)
    reasons = [it["reason"] for it in s.license()["changes"]]
    assert f"{invoice.number} was lost in a dispute" in reasons and "was refunded" not in str(reasons), reasons
    harness.support(s.device, "undo", change=s.license()["payments"][0]["refund_index"])
    s.repeat_events()
    s.expect(BASIC | FOOTBALL)


def test_a_run_reads_every_page_and_only_the_customers_that_differ(s):
    """STRIPE_MANY sets the number of subscriptions, and prints how long the runs take."""
    count = int(os.environ.get("STRIPE_MANY", "105"))
    first = s.subscribe("basic_year")
    for number in range(count - 1):
        s.subscribe("basic_year", device="", customer=f"page{number}")
    s.lose_events()

    def expect_run(differing):
        started, before = time.monotonic(), Api.requests
        assert f"{count} customers, {differing} differed" in s.run()
        requests = Api.requests - before
        if "STRIPE_MANY" in os.environ:
            os.write(2, f"{differing} differed: {time.monotonic() - started:.1f} s, {requests} requests to Stripe\n".encode())
        # The pages of subscriptions, invoices and payments, and one of invoice items. A customer needs one of each.
        assert requests == 3 * math.ceil(count / 100) + 1 + 4 * differing, requests

    expect_run(count)
    expect_run(0)
    s.expect(BASIC)
    # Stripe keeps its events for only 30 days.
    first.invoices[0].refund()
    s.lose_events()
    s.go(40)
    expect_run(1)
    s.expect(NOTHING)


def test_a_run_changes_nothing_if_a_list_is_incomplete(s):
    for number in range(3):
        s.subscribe(device="", customer=f"unlisted{number}")
    s.subscribe()
    s.lose_events()
    Api.fails, before = lambda path, query: path == ["invoice_payments"], Api.requests
    s.run(status=1)
    assert s.licenses() == [] and Api.requests - before <= 4, Api.requests - before
