"""Runs short stories one after another, each with its own Stripe account and terminals."""

import itertools
import sys
import traceback

import harness
from account import DAY, HOUR
from mock_api import ALL_PERMISSIONS, Api

BASIC, SPORTS, MOVIES, CINEMA = (harness.PLANS[it] for it in ("basic", "sports", "movies", "cinema"))
FOOTBALL, NOTHING = {"football"}, set()
terminals = itertools.cycle(harness.devices)


class Stage:
    def __init__(self, name):
        self.stripe = harness.new_account()
        self.start, self.customer = self.stripe.now, name[:40]
        self.device, self.other, self.third = next(terminals), next(terminals), next(terminals)
        # The kinds of event that are delivered, or None for all, and the handler that gets them.
        self.kinds, self.handler = None, harness.handler
        self.delivered = []

    def subscribe(self, items="basic", device=None, customer=None, **options):
        return self.stripe.subscribe(customer or self.customer, self.device if device is None else device, items, **options)

    def deliver(self, status=204):
        for _, event in self.stripe.take_events():
            if self.kinds is None or event["type"] in self.kinds:
                self.delivered.append(event)
                got = harness.deliver(event, self.handler)
                assert got == status, (event["type"], got, harness.last_log())

    def lose_events(self):
        self.stripe.take_events()

    def repeat_events(self):
        for event in self.delivered[::-1]:
            assert harness.deliver(event) == 204, (event["type"], harness.last_log())

    def millis(self, day):
        return (self.start + round(day * DAY)) * 1000

    def go(self, day, hours=0, deliver=True):
        """The events on the way arrive at the end."""
        if deliver:
            self.deliver()
        harness.sleep(self.start + day * DAY + hours * HOUR - harness.now())
        self.stripe.advance(harness.now())
        if deliver:
            self.deliver()

    def expect(self, *services):
        """The entitlements of the first terminals, after the events so far."""
        self.deliver()
        found = [harness.plays(it) for it in (self.device, self.other, self.third)[: len(services)]]
        assert found == list(services), (f"day {(harness.now() - self.start) / DAY:.2f}", found, services)

    def expect_on(self, day, *services):
        self.go(day, hours=12)
        self.expect(*services)

    def license(self):
        return harness.license_on(self.device)

    def licenses(self):
        return harness.licenses_of(f"cus_{self.customer}")

    def run(self, *options, status=0):
        got, output = harness.reconcile(*options)
        assert got == status, (got, output, harness.last_log())
        return output

    def import_license(self, until, **fields):
        row = {"customer": f"cus_{self.customer}", "plan": "basic", "device": self.device, "paid_until": self.millis(until), **fields}
        assert not harness.muster("shop", "/v2/license-imports", licenses=[row])["rows"][0]["refused"]


def end_licenses(ended):
    """Frees the terminals for the next story."""
    for known in harness.muster("admin", "/v2/licenses?limit=1000&descending=true")["licenses"]:
        if known["license"] not in ended:
            ended.add(known["license"])
            harness.muster("shop", f"/v2/licenses/{known['license']}/cancellation", at_period_end=False)
            if known["device"]:
                harness.muster("shop", f"/v2/licenses/{known['license']}/detach", issue_code=False)


def play(cases):
    harness.define_plans()
    ended, failed = set(), []
    for case in harness.selected(cases):
        Api.permissions, Api.fails, Api.hidden = ALL_PERMISSIONS, None, frozenset()
        harness.handler.denied.clear()
        harness.handler.waiting.clear()
        harness.log.truncate(harness.log.seek(0))
        try:
            case(Stage(case.__name__))
        except AssertionError:
            failed.append(case.__name__)
            traceback.print_exc(limit=-4)
        end_licenses(ended)
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)
