"""Computes the requests that make licenses match what should play. It sends none. Times are in milliseconds.

The ledger is the handler's only memory. It recognizes its payments by their references, and its other changes by their reasons.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime
from time import gmtime, strftime

from stripe_service import CHARGE_MARGIN, DAY, Grant, Object, Service, has_ended

AUTHOR = "the Stripe handler"
# After 400 days, the ledger merges a payment and no longer recognizes its reference.
MERGED_AFTER = 399 * DAY
NOT_PAID = "Stripe has credited this time, or the debit failed"
CONTINUES = "the subscription continues"
REFUNDED = " was refunded"
DISPUTED = " was lost in a dispute"
ADD_ON_REASON = re.compile(r"(.+?) gives (.+?) until (\S+Z)(?:, and others until (\S+Z))?")


@dataclass
class Request:
    route: str
    reason: str
    fields: Object = field(default_factory=dict)
    # It takes away service that has not been used yet.
    is_cut: bool = False
    # Sent instead if the cluster or the token does not support this one.
    fallback: "Request | None" = None


@dataclass(eq=False)
class Box:
    """One terminal's license, and the subscriptions that pay for it."""

    # None if it does not exist yet.
    known: Object | None
    # Each subscription, and the position of this box in its quantity.
    members: list[tuple[str, int]] = field(default_factory=list)
    device: str = ""
    # For a new license.
    reference: str = ""


def is_own(change: Object) -> bool:
    return str(change["by"]).endswith(AUTHOR)


def was_undone(known: Object, reason: str, since: int = 0) -> bool:
    """The handler must not override what support has decided."""
    undone = {it.get("undoes") for it in known["changes"] if it["stamp"] > since}
    return any(it["reason"] == reason and it["index"] in undone for it in known["changes"])


def has_device(known: Object, device: str) -> bool:
    return device in [name.lower() for name in (known["device"], known["device_label"]) if name]


def awaits_device(known: Object) -> bool:
    """The handler assigns a first terminal, and never one that was detached."""
    was_moved = any("transferred" in json.dumps(it["what"]) for it in known["changes"])
    return bool(known["customer"]) and not (known["device"] or known["successor"] or was_moved)


def box_reference(subscription: str, position: int) -> str:
    return f"{subscription}/{position + 1}" if position else subscription


def subscription_in(reference: str | None) -> str:
    return (reference or "").partition("/")[0]


def is_import(payment: Object) -> bool:
    return str(payment["reference"]).startswith("import-")


def paid_until(known: Object, numbers: set[str]) -> int:
    """The end of the license's payments for these invoices. It is 0 if there are none."""
    payments = (it for it in known["payments"] if any(f"{it['reference']}/".startswith(f"{number}/") for number in numbers))
    return max((it["until"] or 1 for it in payments), default=0)


def is_prepaid(known: Object) -> bool:
    """Whether a card activated the license, or a dealer sold it. A plan's invoices must not go there.

    The card's period would run at the same time as theirs, and the dealer's token could refund them.
    """
    if str(known["reference"]).startswith("sub_") or any(map(is_import, known["payments"])):
        return False
    return bool(known["batch"] or known["reseller"] != "direct")


def is_playing(known: Object | None) -> bool:
    return bool(known and known["device"] and known["term"]["status"] == "active")


def is_stopped(known: Object) -> bool:
    """The license does not play, and no paid period will start by itself."""
    return known["term"]["status"] != "active" and not known["term"].get("paid_again_at")


def last_add_on_change(known: Object, name: str) -> tuple[str, int, int]:
    """From the handler's last change of an add-on: the grant's source, the end that it set, and the end that others had set."""
    for change in reversed(known["changes"]):
        found = ADD_ON_REASON.fullmatch(change["reason"]) if is_own(change) else None
        if found and name in found[2].split(", "):
            return found[1], from_text(found[3]), from_text(found[4])
    return "", 0, 0


def given_until(known: Object | None, grants: list[Grant]) -> int:
    """The end of the add-ons that the license has from these grants. It is 0 if there are none."""
    sources, names = {it.source for it in grants}, {name for it in grants for name in it.offer.entitlements}
    changes = [last_add_on_change(known, name) for name in names] if known else []
    return max((until for source, until, others in changes if source in sources and until > others), default=0)


def box_for_add_ons(service: Service, boxes: list[Box], grants: list[Grant], device: str) -> Box | None:
    """Where a subscription that has only add-ons plays: on the terminal that it names, or where it has played so far."""
    # A license that has neither a terminal nor a subscription for its time will never play.
    boxes = [box for box in boxes if box.known and box.known["device"] or any(service.sells_time(*it) for it in box.members)]
    running = [box for box in boxes if any(service.continues(*it) for it in box.members)]
    former = sorted((box for box in boxes if given_until(box.known, grants)), key=lambda it: -given_until(it.known, grants))
    present = [box for box in former if box in running or is_playing(box.known)]
    if not device:
        only = running or [box for box in boxes if is_playing(box.known)]
        return next(iter(present + (only if len(only) == 1 else []) + former), None)
    named = [box for box in boxes if box.known and box.known["customer"] and has_device(box.known, device)]
    # Support may have moved the license to a replacement, while the subscriptions still name the old terminal.
    named += sorted((box for box in boxes if box.device == device), key=lambda it: it not in running)
    # A card's license keeps its terminal after it has ended, until the subscription's license is assigned.
    named.sort(key=lambda it: not (it in running or is_playing(it.known)))
    return next(iter([box for box in present if box in named] + named + former), None)


def find_boxes(service: Service, licenses: list[Object]) -> list[Box]:
    """Gives each box of each subscription a license. A customer's subscriptions for the same terminal share one. Some have no members."""
    account = service.account
    boxes = [Box(known) for known in licenses]
    missing: list[tuple[str, int, str]] = []
    packs: list[tuple[str, int, str]] = []

    def join(box: Box, subscription: str, position: int, device: str) -> None:
        box.members.append((subscription, position))
        if device and (not box.device or not has_ended(account.subscriptions[subscription])):
            box.device = device

    def without(subscription: str) -> list[Box]:
        return [box for box in boxes if all(subscription != member for member, _ in box.members)]

    def add_box(subscription: str, position: int) -> Box:
        taken = {it["reference"] for it in licenses} | {box.reference for box in boxes}
        references = (box_reference(subscription, it) for it in [position, *range(len(taken) + 1)])
        boxes.append(Box(None, reference=next(it for it in references if it not in taken)))
        return boxes[-1]

    for subscription in sorted(account.subscriptions, key=lambda it: account.subscriptions[it]["created"]):
        count = service.box_count(subscription)
        devices = dict(enumerate((account.devices(subscription) + [""] * count)[:count]))
        if not service.sells_time(subscription, 0):
            packs += [(subscription, position, device) for position, device in devices.items()]
            continue
        numbers = {str(line.number) for line in service.debits[subscription]}
        own = [(box, box.known) for box in boxes if box.known and subscription_in(box.known["reference"]) == subscription]
        if len(own) < count:
            own += [(box, box.known) for box in boxes if box.known and (box, box.known) not in own and paid_until(box.known, numbers)]
        # When the quantity falls, the terminals that the metadata names first keep playing.
        for position, device in list(devices.items()):
            if match := next((it for it in own if has_device(it[1], device)), None):
                own.remove(match)
                join(match[0], subscription, position, devices.pop(position))
        own.sort(key=lambda it: (-paid_until(it[1], numbers), len(it[1]["reference"] or ""), it[1]["reference"] or ""))
        for (box, _), position in zip(own, list(devices)):
            join(box, subscription, position, devices.pop(position))
        for position, device in devices.items():
            (missing if service.sells_time(subscription, position) else packs).append((subscription, position, device))

    for subscription, position, device in missing:
        others = without(subscription)
        found = [box for box in others if box.known and box.known["customer"] and has_device(box.known, device) and not is_prepaid(box.known)]
        found += [box for box in others if device and box.device == device and (not box.known or awaits_device(box.known))]
        join(found[0] if found else add_box(subscription, position), subscription, position, device)
    for subscription, position, device in packs:
        chosen = box_for_add_ons(service, without(subscription), service.grants(subscription, position, set()), device)
        (chosen or add_box(subscription, position)).members.append((subscription, position))
    return boxes


def returned_invoices(licenses: list[Object], suffix: str) -> set[str]:
    """The invoices that the handler has taken back for this reason. A key that cannot read charges sees that only once, in its event."""
    reasons = ((known, it["reason"]) for known in licenses for it in known["changes"] if is_own(it))
    return {it.removesuffix(suffix) for known, it in reasons if it.endswith(suffix) and not was_undone(known, it)}


def as_text(time: int) -> str:
    return strftime("%Y-%m-%dT%H:%M:%SZ", gmtime((time + 999) // 1000))


def from_text(text: str | None) -> int:
    return int(datetime.strptime(text, "%Y-%m-%dT%H:%M:%S%z").timestamp()) * 1000 if text else 0


class Comparison:
    """Compares one license with its grants. `named` is the number of the invoice that an event is about."""

    def __init__(self, service: Service, box: Box, refunded: set[str], named: str | None, now: int) -> None:
        self.service = service
        self.catalog = service.catalog
        self.box = box
        self.named = named
        self.now = now
        self.known: Object = box.known or {
            "plan": "", "customer": service.account.customer, "reference": box.reference, "created_at": now, "cancellation": None,
            "payments": [], "changes": [], "add_ons": [], "term": {"paid_until": None, "cancels_at": None},
        }
        self.grants = self.read_grants(set())
        refunded = {it for it in refunded if not any(was_undone(self.known, it + suffix) for suffix in (REFUNDED, DISPUTED))}
        invoices = {it.invoice for it in self.grants if it.invoice and self.is_refunded_in_ledger(it)}
        refunded |= {it for it in invoices if all(map(self.is_refunded_in_ledger, self.refundable(it)))}
        self.grants = [replace(it, until=it.starts) if self.is_refunded_in_ledger(it) else it for it in self.read_grants(refunded)]
        self.grace = max(map(self.catalog.grace, [self.known["plan"]] + [it.offer.plan for it in self.grants]))
        if not box.known:
            plans = [it for it in self.grants if it.offer.plan and (it.plays or it.kind == "paid")]
            plans = [it for it in plans if self.is_current(replace(it, until=it.full_until))]
            first = max(plans, key=lambda it: (it.starts <= now < it.until, len(it.offer.entitlements), it.offer.plan), default=None)
            self.known["plan"] = first.offer.plan if first else ""

    def read_grants(self, refunded: set[str]) -> list[Grant]:
        return [grant for member in self.box.members for grant in self.service.grants(*member, refunded)]

    def is_current(self, grant: Grant) -> bool:
        end = grant.full_until if grant.is_refunded else grant.until
        return end + (self.grace if grant.kind == "paid" else 0) > self.now

    def entries(self, grant: Grant) -> list[Object]:
        """The grant's payments in the ledger. The references of an erased customer are concealed."""

        def is_same(it: Object) -> bool:
            if f"{it['reference']}/to-".startswith(f"{grant.reference}/to-"):
                return True
            is_alike = it["starts"] == grant.starts and it.get("plan") == grant.offer.plan and not it.get("goodwill")
            return not self.known["customer"] and grant.kind == "paid" and is_alike and (it["until"] or 0) <= grant.full_until

        return [it for it in self.known["payments"] if is_same(it)]

    def is_refunded_in_ledger(self, grant: Grant) -> bool:
        entries = self.entries(grant)
        if not entries or not all(it["refunded"] for it in entries):
            return False
        return not any(it["index"] == entries[-1].get("refund_index") and it["reason"] == NOT_PAID for it in self.known["changes"])

    def refundable(self, invoice: str | None) -> list[Grant]:
        """The grants whose refunds stand for the invoice's. An add-on has no payment, but a refund can still name it."""
        grants = [it for it in self.grants if it.invoice == invoice and it.kind == "paid"]
        return [it for it in grants if not it.offer.is_add_on or self.entries(it)] or grants[:1]

    def should_record(self, grant: Grant) -> bool:
        """Leaves out what the ledger may have merged, and what was over or imported when the license began."""
        end = grant.full_until if grant.is_refunded else grant.until
        if grant.offer.is_add_on or end < self.now - MERGED_AFTER or not (grant.plays or grant.is_refunded):
            return False
        if grant.kind == "pending" or grant.kind != "paid" and not grant.invoice:
            if not self.is_current(grant) or grant.is_replaced:
                return False
        elif grant.invoice == self.named:
            return True
        imports = [it for it in self.known["payments"] if is_import(it) and it["recorded_at"] > grant.paid_at]
        is_imported = any(end - CHARGE_MARGIN <= (it["until"] or end) + DAY for it in imports)
        is_last = not any(it.kind == "paid" and it.plays and it.until > end for it in self.grants)
        return not is_imported and end + (self.grace if is_last else 0) > self.known["created_at"]

    def plan_at(self, periods: list[Object], time: int) -> str:
        """The plan that the ledger derives from these periods."""
        begun = [it for it in periods if it.get("plan") and it["starts"] <= time]
        latest = max(
            begun, default=self.known,
            key=lambda it: (min(it["until"] or time + 1, time + 1), it["starts"], len(self.catalog.entitlements(it["plan"])), it["plan"]),
        )
        return str(latest["plan"])

    def edges(self, periods: list[Object], starts: int, until: int) -> set[int]:
        """The times in a range at which the service can change."""
        times = [it[name] for it in periods for name in ("starts", "until")] + [time for it in self.grants for time in (it.starts, it.until)]
        return {time for time in [starts, *times] if time and starts <= time < until}

    def is_hidden(self, periods: list[Object], starts: int, until: int) -> bool:
        """Whether paid periods decide the service in this range anyway, as they do after an ordinary plan change."""
        for time in self.edges(periods, starts, until):
            plans = [it.offer.plan for it in self.grants if not it.offer.is_add_on and it.kind == "paid" and it.starts <= time < it.until]
            if self.plan_at(periods, time) not in plans:
                return False
        return True

    def payment(self, grant: Grant, until: int, plan: str | None) -> Request:
        reference = grant.reference if until == grant.full_until else f"{grant.reference}/to-{until // 1000}"
        while not grant.is_refunded and any(it["reference"] == reference and it["refunded"] for it in self.known["payments"]):
            reference += "+" if "/to-" in reference else f"/to-{until // 1000}"
        period = {"reference": reference, "starts": grant.starts, "until": until}
        if grant.kind == "paid":
            return Request("payments", "paid in Stripe", {**period, "plan": plan})
        reason = {"pending": "the payment is processing", "trial": "a trial in Stripe", "anchor": "free until the billing anchor"}[grant.kind]
        free = Request("payments", reason, {**period, "goodwill": True})
        return Request("payments", reason, {**period, "plan": plan, "trial": True}, fallback=free) if grant.kind == "trial" and plan else free

    def requests(self) -> list[Request]:
        """In an order that never interrupts service. Nothing is due for a new license if it has no plan."""
        if not self.known["plan"]:
            return []
        cancellation = list(self.cancellation())
        periods = self.periods()
        additions, removals = self.period_requests(periods, is_capped=not cancellation)
        extensions, ends = self.add_on_requests(periods)
        return extensions + additions + removals + list(self.refunds()) + ends + cancellation

    def period_requests(self, periods: list[Object], is_capped: bool) -> tuple[list[Request], list[Request]]:
        """The payments to add and to remove. `periods` becomes the ledger that they leave."""
        additions: list[Request] = []
        removals: list[Request] = []
        missing: list[tuple[Grant, Object]] = []
        for grant in self.grants:
            live = [it for it in self.entries(grant) if it in periods]
            if grant.is_refunded:
                periods[:] = [it for it in periods if it not in live]
            elif not live:
                if self.should_record(grant):
                    missing.append((grant, self.payment(grant, grant.full_until, grant.offer.plan).fields))
            elif all("/to-" in it["reference"] and it["until"] < grant.until for it in live) and self.is_current(grant):
                # The credit no longer counts.
                additions.append(self.payment(grant, grant.until, live[0].get("plan")))
            elif grant.kind == "paid" and grant.offer.plan and not live[0].get("plan") and not live[0].get("goodwill"):
                request = self.payment(grant, live[0]["until"] or 0, grant.offer.plan)
                if live[0]["starts"] == grant.starts and live[0]["reference"] == request.fields["reference"]:
                    additions.append(request)
        periods += [it.fields for it in additions] + [period for _, period in missing]

        # Past invoices are recorded as their events arrive, and the result should not depend on that order.
        past = [self.payment(it, it.until, it.offer.plan).fields for it in self.grants if it.kind == "paid" and it.plays and not self.is_current(it)]
        for grant, period in missing:
            until = grant.full_until if grant.kind == "paid" and self.is_hidden(periods + past, grant.until, grant.full_until) else grant.until
            additions.append(self.payment(grant, until, grant.offer.plan))
            period["until"] = until
        term = self.known["term"]
        cap = term["cancels_at"] if is_capped and not term.get("cancels_at_period_end") else None
        for grant in (it for it in self.grants if it.is_cut and not it.is_refunded):
            live = [it for it in self.entries(grant) if it in periods and it["until"] and not it["superseded"]]
            for entry in live:
                starts = max(grant.until, self.now - (0 if entry.get("goodwill") else self.grace))
                if self.is_hidden(periods, starts, min(entry["until"], cap or entry["until"])):
                    continue
                if grant.plays and all(it["until"] != grant.until for it in live):
                    additions.append(self.payment(grant, grant.until, entry.get("plan")))
                    periods.append(additions[-1].fields)
                periods.remove(entry)
                # A refund would count towards the fraud rules about refunds.
                refund = Request("refunds", NOT_PAID, {"reference": entry["reference"]}, is_cut=True)
                removals.append(Request("undo", NOT_PAID, {"change": entry["index"]}, is_cut=True, fallback=refund))
        return additions, removals

    def refunds(self) -> Iterator[Request]:
        for grant in (it for it in self.grants if it.is_refunded and it in self.refundable(it.invoice)):
            entries = self.entries(grant)
            reason = f"{grant.invoice}{DISPUTED if grant.invoice in self.service.account.disputed else REFUNDED}"
            for entry in (it for it in entries if not it["refunded"]):
                yield Request("refunds", reason, {"reference": entry["reference"]}, is_cut=self.is_current(grant))
            is_missing = all(it["kind"] == "refund" for it in entries) and self.should_record(grant)
            if not entries and (is_missing or self.is_current(grant)):
                yield Request("refunds", reason, {"reference": grant.reference})
            if is_missing:
                yield self.payment(grant, grant.full_until, grant.offer.plan)

    def add_on_end(self, grant: Grant, name: str, periods: list[Object]) -> int:
        """An add-on lasts through the grace period while another invoice for it is expected."""
        ends_service = not self.known["term"].get("credit_seconds") and all(it["until"] and it["until"] <= grant.until for it in periods)
        if grant.kind == "pending" and ends_service and grant.until > self.now:
            # The license stops with this debit anyway. A second change for each invoice would look like frequent plan changes.
            grant = replace(grant, kind="paid", until=grant.paid_until)
        later = (it for it in self.grants if it.subscription == grant.subscription and it.kind == "paid" and it.full_until > grant.until)
        is_expected = grant.kind == "paid" and name in grant.renewing and not any(it.is_cut and name in it.offer.entitlements for it in later)
        return grant.until + (self.catalog.grace(self.plan_at(periods, grant.until - 1)) if is_expected else 0)

    def moved_add_ons(self, elsewhere: list[Grant]) -> list[Request]:
        """Ends the add-ons whose grants now play on other licenses."""
        moved: set[str] = set()
        for grant in elsewhere:
            # If the subscription still has the item for this box, its line is only missing.
            offers = [it for member in self.box.members if member[0] == grant.subscription for _, it in self.service.items(*member)]
            offers += [it.offer for it in self.grants if it.source == grant.source]
            names = grant.offer.entitlements.difference(*(it.entitlements for it in offers))
            moved.update(it for it in names if last_add_on_change(self.known, it)[0] == grant.source)
        return self.add_on_requests(self.periods(), frozenset(moved))[1] if moved else []

    def periods(self) -> list[Object]:
        return [it for it in self.known["payments"] if it["kind"] == "period" and not it["refunded"]]

    def add_on_requests(self, periods: list[Object], moved: frozenset[str] = frozenset()) -> tuple[list[Request], list[Request]]:
        """Add-ons give whatever is paid for and missing from the plan that applies. Returns the extensions and the removals."""
        # By whether it is a cut, the grant's source, the new end and the end that others had set.
        changes: dict[tuple[bool, str, int, int], list[str]] = {}
        for name in sorted((moved or {name for it in self.grants for name in it.offer.entitlements}) - set(self.known["add_ons"])):
            grants = [it for it in self.grants if name in it.offer.entitlements]
            entitled, needed = (self.now, ""), (0, "")
            for grant in sorted((it for it in grants if it.plays), key=lambda it: it.starts):
                end = self.add_on_end(grant, name, periods)
                # An add-on has no start, so one that begins after a gap waits for a later run.
                if grant.starts <= entitled[0] + DAY and end > self.now:
                    entitled = max(entitled, (end, grant.source))
                    plans = (self.plan_at(periods, time) for time in self.edges(periods, max(grant.starts, self.now), end))
                    if not grant.is_replaced and (grant.offer.is_add_on or any(name not in self.catalog.entitlements(it) for it in plans)):
                        needed = max(needed, (end, grant.source))
            present = self.known.get("temporary_add_ons", {}).get(name, 0)
            source, given, others = last_add_on_change(self.known, name)
            # The handler ends an add-on before it gives a shorter one, and may have been interrupted in between.
            if present != given and (present or given > self.now):
                others = present
            others = max(others, self.known.get("shorter_add_ons", {}).get(name, 0))
            others = others if others > self.now else 0
            if max(needed[0], others) > present and (needed[0] or given <= self.now):
                changes.setdefault((False, needed[1] or source, max(needed[0], others), others), []).append(name)
            elif given == present > max(entitled[0], others) and (moved or any(it.source == source for it in grants)):
                changes.setdefault((True, entitled[1] or source, max(entitled[0], others), others), []).append(name)
        extensions: list[Request] = []
        removals: list[Request] = []
        for (is_cut, source, until, others), names in changes.items():
            # A reason has at most 200 characters.
            for part in [names] if len(", ".join(names)) <= 60 else [[name] for name in names]:
                if is_cut:
                    removals.append(self.add_on(source, part, self.now - DAY, others))
                if until > self.now:
                    (removals if is_cut else extensions).append(self.add_on(source, part, until, others))
        return extensions, removals

    def add_on(self, source: str, names: list[str], until: int, others: int) -> Request:
        reason = f"{source if self.known['customer'] else 'Stripe'} gives {', '.join(names)} until {as_text(until)}"
        reason += f", and others until {as_text(others)}" if others else ""
        return Request("add-ons", reason, {"add_ons": names, "until": from_text(as_text(until))}, is_cut=until < self.now)

    def cancellation(self) -> Iterator[Request]:
        """After its last subscription, a license ends with its paid time, and has no grace period."""
        known, term, subscriptions = self.known, self.known["term"], self.service.account.subscriptions
        cancellation = known["cancellation"]
        paid = [it for it in self.grants if it.plays and not it.offer.is_add_on]
        is_billed = subscription_in(known["reference"]) in subscriptions or any(map(self.entries, self.grants))
        if not known["customer"] or not (is_billed or any(map(self.should_record, paid))):
            return
        paid_from = max((it.starts for it in paid if it.kind == "paid"), default=0)
        if cancellation and not is_own(cancellation):
            # Support's cancellation stays, unless the customer has since paid for the time after it.
            last_day = 0 if term.get("cancels_at_period_end") else (term["cancels_at"] or 0) - DAY
            if paid_from <= max(cancellation["stamp"], last_day) or was_undone(known, CONTINUES, since=paid_from):
                return
        if any(self.service.continues(*member) for member in self.box.members):
            if cancellation:
                yield Request("cancellation/withdraw", CONTINUES)
            return
        if not (paid or term["paid_until"]) or term.get("cancels_at_period_end"):
            return
        if cancellation and max((it.until for it in paid), default=0) <= max(term["cancels_at"] or 0, self.now):
            return
        last = max((subscriptions[it] for it, _ in self.box.members), key=lambda it: it["ended_at"] or 0)
        if last["status"] == "incomplete":
            return
        reason = f"{last['id']} ended" if has_ended(last) else f"{last['id']} no longer pays for this license's plan"
        ended = (last["ended_at"] or 0) * 1000 or paid_from
        manual = [it.get("operation") for it in known["changes"] if not is_own(it) and it["stamp"] > ended]
        if not was_undone(known, reason, since=ended) and "cancelled" not in manual and "cancellation_withdrawn" not in manual:
            yield Request("cancellation", reason, {"at_period_end": True}, is_cut=bool(term.get("grace_until")) and term["ends"] <= self.now)

    def new_reference(self) -> str | None:
        """A license's reference moves on to a subscription that continues it."""
        subscriptions = self.service.account.subscriptions
        paying = {it.subscription for it in self.grants if it.plays and not it.offer.is_add_on and self.is_current(it)}
        members = [it for it in self.box.members if it[0] in paying]
        if not members or not self.known["customer"]:
            return None
        subscription, position = max(members, key=lambda it: subscriptions[it[0]]["created"])
        former = subscriptions.get(subscription_in(self.known["reference"]))
        is_free = not former or has_ended(former) and former["created"] < subscriptions[subscription]["created"]
        return box_reference(subscription, position) if is_free else None
