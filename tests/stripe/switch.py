"""The handler of release 0.4.0 writes first. The present one must change only the licenses that were wrong."""

import harness
import stage
from account import DAY
from mock_api import ALL_PERMISSIONS, RELEASED_PERMISSIONS, Api
from stage import BASIC, FOOTBALL, MOVIES, NOTHING, SPORTS

released = harness.load("tests/released/43c932e5/stripe_webhook.py")
released.PLANS["prod_football"] = "movies"


def with_released_handler(case):
    def story(s):
        s.handler, s.kinds, Api.permissions = released, harness.FOUR_EVENTS, RELEASED_PERMISSIONS
        case(s)

    story.__name__ = case.__name__
    return story


def switch(s, changes=False):
    """Repeats all events and runs over all subscriptions, with the released key and then with all permissions."""
    s.deliver()
    before = s.licenses()
    s.handler = harness.handler
    for Api.permissions in (RELEASED_PERMISSIONS, ALL_PERMISSIONS):
        harness.handler.denied.clear()
        s.repeat_events()
        s.run()
    after = s.licenses()
    assert (after != before) == changes, (before, after)
    for known in after:
        periods = [(it["reference"].partition("/to-")[0], it["starts"]) for it in known["payments"] if not it["refunded"]]
        assert len(periods) == len(set(periods)), known["payments"]
    assert "0 differed" in s.run() and s.licenses() == after


def renewals_and_plan_changes(s):
    subscriptions = [s.subscribe({"box": "rental", "base": "basic"}), s.subscribe(device=s.other, mode="flexible"), s.subscribe(device=s.third, is_old=True)]
    for day, price in [(40, "sports"), (70, "basic"), (75, "movies")]:
        s.go(day)
        for subscription, proration in zip(subscriptions, ["always_invoice", "always_invoice", "create_prorations"]):
            subscription.update({**subscription.items, "base": price}, proration)
    s.go(76)
    switch(s)
    s.expect(MOVIES, MOVIES, SPORTS)
    s.expect_on(100, MOVIES, MOVIES, MOVIES)


def refunds_and_disputes(s):
    refunded, disputed, upgraded = s.subscribe(), s.subscribe(device=s.other), s.subscribe(device=s.third)
    s.go(35)
    refunded.invoices[-1].refund()
    disputed.invoices[-1].dispute()
    upgraded.update("sports").refund()
    switch(s)
    s.expect(NOTHING, NOTHING, BASIC)
    s.expect_on(60, BASIC, BASIC, SPORTS)


def cancellations(s):
    credited, ending, again = s.subscribe("basic_year"), s.subscribe(device=s.other), s.subscribe(device=s.third)
    ending.cancel_at_period_end = again.cancel_at_period_end = True
    s.go(10)
    credited.cancel(prorate=True)
    s.go(35)
    s.subscribe("sports", s.third)
    s.go(36)
    switch(s)
    s.expect(NOTHING, NOTHING, SPORTS)
    # The credited year must not return with a new subscription.
    s.subscribe().cancel_at_period_end = True
    s.expect(BASIC)
    s.expect_on(66, NOTHING, NOTHING, SPORTS)
    assert len(s.licenses()) == 3


def work_of_support_and_imports(s):
    older = s.subscribe(device=s.other)
    s.subscribe(device=s.third)
    s.go(45, deliver=False)
    s.lose_events()
    s.import_license(60, reference=older.id, device=s.other)
    s.subscribe(trial=10)
    s.go(61)
    harness.support(s.device, "payments", reference="outage", credit_seconds=3 * DAY)
    harness.support(s.device, "add-ons", add_ons=["football"], until=s.millis(80))
    harness.support(s.other, "holds", name="pause", until=s.millis(64))
    harness.support(s.third, "plan", plan="sports")
    s.go(65)
    switch(s)
    s.expect(BASIC | FOOTBALL, BASIC, SPORTS)


def a_lost_base_package_returns(s):
    for subscription, pack in [(s.subscribe(), "movies"), (s.subscribe(device=s.other), "football")]:
        s.go(5 if pack == "movies" else 6)
        subscription.update({"base": "basic", "pack": pack})
    s.expect(MOVIES, MOVIES)
    switch(s, changes=True)
    s.expect(BASIC | MOVIES)
    # The settings now make football an add-on. The plan of the recorded period lasts until the renewal.
    assert harness.plays(s.other) >= BASIC | FOOTBALL
    s.expect_on(30, BASIC | MOVIES, BASIC | FOOTBALL)


def wrong_ends_are_corrected(s):
    credited, disputed, uncredited = s.subscribe("sports_year"), s.subscribe("basic_year", s.other), s.subscribe("basic_year", s.third)
    s.go(10)
    credited.update("basic")
    credited.payment = "declined"
    disputed.invoices[0].dispute(share=0.97)
    uncredited.cancel()
    s.expect_on(50, SPORTS, BASIC, NOTHING)
    switch(s, changes=True)
    s.expect(NOTHING, NOTHING, BASIC)


def a_second_box_gets_its_license(s):
    subscription = s.subscribe(("basic", 2))
    s.go(35)
    before = s.license()
    subscription.metadata["device"] = f"{s.device},{s.other}"
    switch(s, changes=True)
    s.expect(BASIC, BASIC)
    assert s.license() == before


def shared_pack_leaves_its_license_without_a_terminal(s):
    s.subscribe()
    s.subscribe(device=s.other, customer="named")
    s.subscribe("football", device="")
    named = s.subscribe("football", device="", customer="named")
    s.go(5)
    named.metadata["device"] = s.other
    switch(s, changes=True)
    s.expect(BASIC | FOOTBALL, BASIC | FOOTBALL)
    assert not any(it["cancellation"] for it in s.licenses())
    s.expect_on(45, BASIC | FOOTBALL, BASIC | FOOTBALL)


CASES = [
    renewals_and_plan_changes, refunds_and_disputes, cancellations, work_of_support_and_imports,
    a_lost_base_package_returns, wrong_ends_are_corrected, a_second_box_gets_its_license, shared_pack_leaves_its_license_without_a_terminal,
]
stage.play(map(with_released_handler, CASES))
