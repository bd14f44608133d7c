"""Packs, credits, quantities, debits, trials and disputes."""

from unittest.mock import patch

import harness
from account import DAY
from mock_api import RELEASED_PERMISSIONS, Api
from stage import BASIC, CINEMA, FOOTBALL, MOVIES, NOTHING, SPORTS, terminals


def test_plan_changes_raise_no_flag(s):
    rules = [(harness.ROOT / "projector/rules" / name).read_text() for name in ("subscribers.toml", "resellers.toml", "staff.toml")]
    harness.muster("admin", "/v1/scenarios", by="a test", text="\n".join(rules))
    boxes = f"{s.device},{s.other},{s.third}"
    subscription = s.subscribe({"base": ("basic", 3), "pack": ("football", 3)}, boxes)
    for step, price in enumerate(["sports_year", "basic", "basic_year", "sports", "sports_year", "basic"], 1):
        s.go(step * 20)
        subscription.update({"base": (price, 3)})
    subscription.cancel(prorate=True)
    s.expect(NOTHING, NOTHING, NOTHING)
    assert harness.muster("admin", "/v1/flags")["flags"] == []

    # The same rules do see real refunds.
    subscription = s.subscribe()
    for month in range(3):
        s.go(121 + month * 30)
        subscription.invoices[-1].refund()
    s.deliver()
    assert "repeated-refunds" in str(harness.muster("admin", "/v1/flags")["flags"])


def test_renewals_of_packs_raise_no_flag(s):
    harness.muster("admin", "/v1/scenarios", by="a test", text=(harness.ROOT / "projector/rules/subscribers.toml").read_text())
    s.subscribe({"base": "basic", "pack": "football", "second pack": "movies"}, payment=("debit", 10))
    for day in range(0, 400, 15):
        s.expect_on(day, BASIC | FOOTBALL | MOVIES)
    assert "frequent-plan-changes" not in str(harness.muster("admin", "/v1/flags")["flags"])


def test_a_pending_pack_plays_for_at_most_21_days(s):
    subscription = s.subscribe("basic_year")
    s.go(1)
    subscription.payment = "debit"
    subscription.update({"base": "basic_year", "pack": "football_year"})
    s.subscribe({"base": "basic", "pack": "football"}, s.other, payment="debit")
    s.expect_on(21, BASIC | FOOTBALL, BASIC | FOOTBALL)
    s.expect_on(22, BASIC, NOTHING)
    s.subscribe("movies", s.other)
    s.expect(BASIC, MOVIES)


def test_a_pack_adds_to_the_base_package(s):
    subscription = s.subscribe({"base": "basic", "pack": "football", "box": "rental"})
    s.expect(BASIC | FOOTBALL)
    s.expect_on(30, BASIC | FOOTBALL)
    subscription.update({"base": "basic"})
    s.expect(BASIC)
    s.go(40)
    subscription.update({"base": "basic", "pack": "football"})
    s.expect(BASIC | FOOTBALL)
    # The add-on lasts as long as the grace period.
    subscription.payment = "declined"
    s.expect_on(66, BASIC | FOOTBALL)
    s.expect_on(67, NOTHING)


def test_items_that_both_map_to_plans_add_up(s):
    s.subscribe({"base": "basic", "pack": "movies"})
    s.subscribe({"pack": "cinema", "base": "basic"}, s.other)
    later = s.subscribe("basic", s.third)
    s.go(10)
    later.update({"base": "basic", "pack": "movies"})
    for day, hours in [(10, 1), (30, 0.5), (30, 2), (45, 0)]:
        s.go(day, hours)
        s.expect(BASIC | MOVIES, BASIC | CINEMA, BASIC | MOVIES)


def test_subscriptions_for_one_terminal_add_up(s):
    s.subscribe("movies_year")
    s.go(10)
    base = s.subscribe("basic")
    pack = s.subscribe("football", device="")
    for day, hours in [(10, 1), (40, 0.5), (41, 0)]:
        s.go(day, hours)
        s.expect(BASIC | MOVIES | FOOTBALL)
    pack.invoices[-1].refund()
    s.expect(BASIC | MOVIES)
    base.cancel(prorate=True)
    s.expect(MOVIES)
    assert len(s.licenses()) == 1


def test_an_add_on_alone_waits_for_its_plan(s):
    s.subscribe("football")
    s.deliver(422)
    s.subscribe("basic")
    s.expect(BASIC | FOOTBALL)


def test_a_credited_year_does_not_play(s):
    changed = s.subscribe("sports_year")
    cancelled = s.subscribe("sports_year", s.other, mode="flexible")
    uninvoiced = s.subscribe("sports_year", s.third)
    s.go(10)
    changed.update("basic")
    changed.cancel_at_period_end = True
    cancelled.cancel(prorate=True)
    uninvoiced.cancel(prorate=True, invoice_now=False)
    s.expect(BASIC, NOTHING, NOTHING)
    s.expect_on(39, BASIC)
    s.expect_on(40, NOTHING)
    s.repeat_events()
    s.expect(NOTHING, NOTHING, NOTHING)


def test_a_credit_counts_on_the_invoice_of_another_subscription(s):
    Api.permissions = RELEASED_PERMISSIONS
    old = s.subscribe("sports_year")
    s.go(10)
    old.cancel(prorate=True, invoice_now=False)
    s.expect(SPORTS)
    new = s.subscribe("basic", s.other)
    new.pending, old.pending = old.pending, []
    new.invoice([])
    s.expect(NOTHING, BASIC)


def test_a_credit_counts_only_while_its_invoice_is_paid(s):
    subscription = s.subscribe("movies")
    s.go(10)
    subscription.payment = "declined"
    invoice = subscription.update("sports")
    s.expect(MOVIES)
    invoice.pay()
    s.expect(SPORTS)
    invoice.refund()
    s.expect(MOVIES)


def test_cut_time_returns_when_its_credit_is_refunded(s):
    subscription = s.subscribe({"base": ("basic", 2)}, f"{s.device},{s.other}")
    s.go(10)
    invoice = subscription.update("sports_year")
    s.expect(SPORTS, NOTHING)
    invoice.refund()
    s.expect(BASIC, BASIC)


def test_a_cancellation_without_credit_keeps_the_paid_time(s):
    subscription = s.subscribe()
    s.go(10)
    subscription.cancel()
    s.expect_on(29, BASIC)
    s.expect_on(30, NOTHING)


def test_a_paused_subscription_stops_until_it_is_resumed(s):
    subscription = s.subscribe({"base": "basic_year", "pack": "football_year"})
    s.go(30)
    subscription.pause()
    s.expect_on(30, NOTHING)
    assert "0 differed" in s.run()
    s.go(60)
    subscription.resume()
    s.expect_on(60, BASIC | FOOTBALL)
    s.expect_on(420, BASIC | FOOTBALL)


def test_a_pause_may_credit_the_whole_period(s):
    subscription = s.subscribe("basic_year")
    s.go(30)
    subscription.pause(whole_period=True)
    s.expect_on(30, NOTHING)
    assert "0 differed" in s.run()
    s.go(60)
    subscription.resume()
    s.expect_on(60, BASIC)


def test_an_invoice_with_time_to_pay_plays_until_it_is_overdue(s):
    s.subscribe("basic_year", payment=("invoice", 40))
    s.subscribe("basic_year", s.other, payment=("invoice", 20))
    s.expect(BASIC, BASIC)
    s.expect_on(29, BASIC, BASIC)
    s.expect_on(30, NOTHING, BASIC)
    s.expect_on(40, BASIC, BASIC)


def test_a_proration_plays_until_its_invoice_is_overdue(s):
    paid, declined = s.subscribe(), s.subscribe(device=s.other, customer="declined", mode="flexible")
    by_hand = s.subscribe(device=s.third, customer="by hand")
    s.go(10)
    declined.payment, by_hand.payment = "declined", "invoice"
    for subscription in (paid, declined, by_hand):
        subscription.update({"base": "sports", "pack": "football"}, "create_prorations")
    upgraded = SPORTS | FOOTBALL
    s.expect(upgraded, upgraded, upgraded)
    assert "0 differed" in s.run()
    # The invoices are still drafts.
    s.go(30, hours=0.5)
    s.expect(upgraded, upgraded, upgraded)
    s.expect_on(36, upgraded, upgraded, upgraded)
    s.expect_on(37, upgraded, NOTHING, upgraded)
    assert "0 differed" in s.run()


def test_a_proration_ends_with_a_downgrade(s):
    subscriptions = [s.subscribe("basic_year"), s.subscribe("basic_year", s.other, "flexible", mode="flexible")]
    for day, price, service in [(10, "sports_year", SPORTS), (20, "basic_year", BASIC), (30, "sports_year", SPORTS), (40, "basic_year", BASIC)]:
        s.go(day)
        for subscription in subscriptions:
            subscription.update(price, "create_prorations")
        s.expect(service, service)
    # The invoice that collects them does not bring the upgrade back while it is open.
    subscriptions[0].payment = "invoice"
    subscriptions[0].invoice([])
    s.expect(BASIC, BASIC)
    assert "0 differed" in s.run()


def test_a_proration_ends_when_it_is_deleted(s):
    subscription = s.subscribe("basic_year", f"{s.device},{s.other}")
    pack = s.subscribe("basic_year", s.third, "pack")
    s.go(10)
    subscription.update(("sports_year", 2), "create_prorations")
    pack.update({"base": "basic_year", "pack": "football_year"}, "create_prorations")
    s.expect(SPORTS, SPORTS, BASIC | FOOTBALL)
    # An item or an invoice that is only missing from a list removes nothing.
    for Api.hidden in [{f"ii_{it.id}" for it in subscription.pending + pack.pending}, {it.id for it in s.stripe.invoices}]:
        assert "0 differed" in s.run()
    Api.hidden = frozenset()
    s.go(20)
    pack.delete_pending()
    s.expect(SPORTS, SPORTS, BASIC)
    subscription.update("basic_year", "none")
    subscription.delete_pending()
    s.lose_events()
    s.run()
    s.expect(BASIC, NOTHING, BASIC)
    assert "0 differed" in s.run()


def test_a_proration_plays_only_while_its_subscription_is_paid_for(s):
    refunded, unpaid = s.subscribe("basic_year"), s.subscribe("basic_year", s.other, "unpaid", payment="declined")
    debited = s.subscribe("basic_year", s.third, "debited", payment=("debit", 25))
    s.go(10)
    for subscription in (refunded, unpaid, debited):
        subscription.update("sports_year", "create_prorations")
    s.expect(SPORTS, NOTHING, SPORTS)
    refunded.invoices[0].refund()
    s.expect_on(21, NOTHING, NOTHING, NOTHING)
    s.expect_on(25, NOTHING, NOTHING, SPORTS)


def test_a_proration_ends_with_its_subscription(s):
    cancelled, paused = s.subscribe("basic_year"), s.subscribe("basic_year", s.other, "paused", mode="flexible")
    credited = s.subscribe("basic_year", s.third, "credited")
    s.go(10)
    for subscription in (cancelled, paused, credited):
        subscription.update("sports_year", "create_prorations")
    s.go(20)
    s.expect(SPORTS, SPORTS, SPORTS)
    cancelled.cancel()
    paused.pause()
    credited.cancel(prorate=True, invoice_now=False)
    s.expect(BASIC, NOTHING, NOTHING)


def test_each_box_has_a_license(s):
    subscription = s.subscribe({"base": ("basic", 2), "pack": ("football", 1)}, f"{s.device}, {s.other}")
    s.expect(BASIC | FOOTBALL, BASIC)
    assert [it["reference"] for it in s.licenses()] == [subscription.id, f"{subscription.id}/2"]
    s.go(5)
    subscription.update({"base": ("basic", 3)})
    s.expect(BASIC, BASIC, NOTHING)
    assert len(s.licenses()) == 3 and f"{subscription.id}/3 has no device" in harness.log.getvalue()
    # The customer keeps the second terminal.
    s.go(10)
    subscription.metadata["device"] = s.other
    subscription.update("basic")
    s.expect(NOTHING, BASIC)
    # Support replaces it, and nobody updates the metadata.
    harness.muster("support", f"/v2/licenses/{harness.license_on(s.other)['license']}/device", device=s.third)
    s.expect_on(45, NOTHING, NOTHING, BASIC)
    assert len(s.licenses()) == 3


def test_tiers_count_together_and_usage_does_not_count(s):
    tiered = s.subscribe(("basic", 2), f"{s.device},{s.other}", has_tiers=True)
    s.subscribe(("basic_metered", 40), s.third)
    s.expect(BASIC, BASIC, BASIC)
    assert len(s.licenses()) == 3
    s.go(3)
    tiered.cancel(prorate=True)
    s.expect(NOTHING, NOTHING, BASIC)


def test_a_debit_plays_while_it_is_processing(s):
    s.subscribe(payment=("debit", 10))
    s.subscribe(device=s.other, payment=("debit", 25))
    failing = s.subscribe({"base": "basic", "pack": "football"}, s.third, payment=("failing debit", 6))
    s.expect(BASIC, BASIC, BASIC | FOOTBALL)
    assert all(it["goodwill"] for known in s.licenses() for it in known["payments"])
    s.expect_on(6, BASIC, BASIC, NOTHING)
    assert failing.status() == "active"
    s.expect_on(20, BASIC, BASIC, NOTHING)
    s.expect_on(21, BASIC, NOTHING, NOTHING)
    s.expect_on(25, BASIC, BASIC, NOTHING)
    # A renewal takes longer than the grace period.
    s.expect_on(30, BASIC)
    s.expect_on(39, BASIC)


def test_goodwill_after_a_lapse_gives_what_was_ordered(s):
    subscription = s.subscribe("movies")
    s.go(10)
    subscription.update("sports")
    subscription.cancel()
    s.expect_on(40, NOTHING)
    s.subscribe("sports", payment=("debit", 10))
    s.deliver()
    assert harness.plays(s.device) >= SPORTS


def test_goodwill_from_the_grace_period_ends_with_a_downgrade(s):
    subscription = s.subscribe("sports")
    subscription.payment = ("debit", 3)
    s.expect_on(30, SPORTS)
    s.expect_on(35, SPORTS)
    subscription.update("basic")
    s.expect(BASIC)


def test_the_status_active_alone_grants_nothing(s):
    subscription = s.subscribe(payment="declined")
    with patch.object(subscription, "status", lambda: "active"):
        s.expect(NOTHING)
        s.run()
        # Nor does an anchor that seems to have no invoice only because the invoice is missing.
        subscription.anchor += 10 * DAY
        Api.hidden = {subscription.invoices[0].id}
        s.run()
    assert s.licenses() == []


def test_a_trial_plays_and_is_marked(s):
    s.subscribe("sports", trial=14)
    s.subscribe({"base": "sports", "pack": "football"}, s.other, trial=14, mode="flexible")
    s.subscribe("sports", s.third, trial=14, payment="declined")
    s.expect(SPORTS, SPORTS | FOOTBALL, SPORTS)
    # Stripe has not charged yet.
    s.go(14, hours=0.9)
    s.expect(SPORTS, SPORTS | FOOTBALL, SPORTS)
    s.expect_on(14, SPORTS, SPORTS | FOOTBALL, NOTHING)
    assert all(known["payments"][0].get("trial") and known["payments"][0]["goodwill"] for known in s.licenses())


def test_the_trial_rules_see_a_trial(s):
    harness.muster("admin", "/v1/scenarios", by="a test", text=(harness.ROOT / "projector/rules/subscribers.toml").read_text())
    for number in range(3):
        s.subscribe(customer=f"trial{number}", trial=2).cancel_at_period_end = True
        s.expect(BASIC)
        s.go(number * 3 + 3)
    assert any("trial-chain" in it and s.device in it for it in map(str, harness.muster("admin", "/v1/flags")["flags"]))


def test_an_anchor_plays_without_an_invoice(s):
    s.subscribe(anchor=9, mode="flexible")
    s.subscribe(device=s.other, anchor=9, payment="declined")
    s.expect(BASIC, BASIC)
    assert s.stripe.invoices == []
    s.go(9, hours=0.9)
    s.expect(BASIC, BASIC)
    s.expect_on(9, BASIC, NOTHING)


def test_a_lost_dispute_takes_the_time_back(s):
    cases = [({"share": 0.96}, NOTHING), ({"share": 1.03}, NOTHING), ({"share": 0.1, "currency": "gbp"}, NOTHING), ({"share": 0.3}, BASIC), ({"status": "won"}, BASIC)]
    for number, (dispute, service) in enumerate(cases * 2):
        Api.permissions = Api.permissions if number < len(cases) else RELEASED_PERMISSIONS
        s.device = next(terminals)
        subscription = s.subscribe("basic_year", customer=f"dispute{number}")
        s.expect(BASIC)
        subscription.invoices[0].dispute(**dispute)
        s.expect(service)


def test_a_cancellation_by_support_lasts_until_the_next_payment(s):
    s.subscribe()
    s.go(10)
    harness.support(s.device, "cancellation", at_period_end=False)
    s.repeat_events()
    s.run()
    s.expect_on(29, NOTHING)
    s.expect_on(30, BASIC)
