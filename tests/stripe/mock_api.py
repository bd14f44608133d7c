"""Serves an account as Stripe's API does: newest first, in pages, filtered, and only with the key's permissions."""

import json
import urllib.parse
from http.server import BaseHTTPRequestHandler

RELEASED_PERMISSIONS = {"subscriptions", "invoices"}
ALL_PERMISSIONS = RELEASED_PERMISSIONS | {"payment_intents", "charges", "disputes", "invoiceitems"}


class Failure(Exception):
    pass


class Api(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    account = None
    permissions = ALL_PERMISSIONS
    # Whether a request for this path and query fails.
    fails = None
    # The IDs of the objects that lists leave out.
    hidden = frozenset()
    requests = 0
    # How many of the next requests exceed the rate limit.
    limited = 0

    def do_GET(self):
        status, text = Api.respond(self.path)
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.send_header("Stripe-Should-Retry", "false")
        self.end_headers()
        self.wfile.write(text)

    @staticmethod
    def respond(target):
        url = urllib.parse.urlparse(target)
        path, query = url.path.split("/")[2:], dict(urllib.parse.parse_qsl(url.query))
        Api.requests += 1
        try:
            if Api.limited:
                Api.limited -= 1
                raise Failure(429, "too many requests")
            if Api.fails and Api.fails(path, query):
                raise Failure(500, "api_error")
            status, body = 200, Api.answer(path, query)
        except Failure as failure:
            status, body = failure.args[0], {"error": {"type": "api_error" if failure.args[0] == 500 else "invalid_request_error", "message": failure.args[1]}}
        return status, json.dumps(body).encode()

    @staticmethod
    def require(permission):
        if permission not in Api.permissions:
            raise Failure(403, f"the key cannot read {permission}")

    @staticmethod
    def answer(path, query):
        account = Api.account
        Api.require({"invoice_payments": "invoices", "subscription_items": "subscriptions"}.get(path[0], path[0]))

        def one(objects, key):
            if found := next((it for it in objects if it.id == key), None):
                return found
            raise Failure(404, f"no such object: {key}")

        def where(objects, name, value_of):
            wanted = query.pop(name, None)
            return [it for it in objects if wanted in (None, value_of(it))]

        def page(objects, render, id_of=lambda it: it.id):
            objects = [it for it in objects if id_of(it) not in Api.hidden]
            limit, after = int(query.pop("limit", 10)), query.pop("starting_after", None)
            if query or not 1 <= limit <= 100:
                raise Failure(400, f"unknown parameters or a bad limit: {query}")
            first = [id_of(it) for it in objects].index(after) + 1 if after else 0
            data = [render(it) for it in objects[first : first + limit]]
            return {"object": "list", "url": "/v1/" + "/".join(path), "data": data, "has_more": first + limit < len(objects)}

        match path:
            case ["subscriptions"]:
                status = query.pop("status", None)
                found = where(account.subscriptions[::-1], "customer", lambda it: it.customer)
                found = [it for it in found if status in ("all", it.status()) or not status and not it.ended_at]
                return page(found, lambda it: it.render())
            case ["subscriptions", key]:
                return one(account.subscriptions, key).render()
            case ["subscription_items"]:
                return page(one(account.subscriptions, query.pop("subscription")).render_items(), dict, lambda it: it["id"])
            case ["invoices"]:
                found = where(account.invoices[::-1], "customer", lambda it: it.subscription.customer)
                found = where(where(found, "subscription", lambda it: it.subscription.id), "status", lambda it: it.status)
                return page(found, lambda it: it.render())
            case ["invoices", key]:
                return one(account.invoices, key).render()
            case ["invoices", key, "lines"]:
                return page(one(account.invoices, key).render_lines(), dict, lambda it: it["id"])
            case ["invoice_payments"]:
                expand = query.pop("expand[0]", "")
                for name, permission in [("payment_intent", "payment_intents"), ("latest_charge", "charges")]:
                    if name in expand:
                        Api.require(permission)
                query.pop("payment[type]", None)
                found = where(where(account.invoices[::-1], "invoice", lambda it: it.id), "payment[payment_intent]", lambda it: it.intent)
                return page([it for it in found if it.finalized and it.amount_due], lambda it: it.render_payment(expand), lambda it: f"inpay_{it.id}")
            case ["disputes"]:
                return page(where([it for invoice in account.invoices[::-1] for it in invoice.disputes], "charge", lambda it: it["charge"]), dict, lambda it: it["id"])
            case ["invoiceitems"]:
                found = where(account.subscriptions, "customer", lambda it: it.customer)
                found = sorted((it for each in found for it in each.prorations()), key=lambda it: -it.starts)
                return page(where(found, "pending", lambda it: json.dumps(not it.invoice)), lambda it: it.render_item(), lambda it: f"ii_{it.id}")
            case ["invoiceitems", key]:
                return one((it for each in account.subscriptions for it in each.prorations()), key.removeprefix("ii_")).render_item()
        raise Failure(404, f"no such route: {path}")
