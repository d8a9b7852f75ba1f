"""What operators and applications do on an ordinary day. No node stops, so the discard counts must be exact."""

import json
import random

from protocols.mqtt.steps import Clients
from shop import services
from shop.application import MAIL_RETRY_SECONDS, NEWS, PRICE_LIMIT
from shop.backlog import Backlog
from shop.clients import Pika
from shop.services import Consumer
from support.previews import wait_for_empty_buffer
from support.steps import wait_depth
from support.waiting import until


def await_depth(shop, queue, count):
    with shop.client() as client:
        wait_depth(client.channel, queue, count)


def preview(shop, method, path, body=None):
    """Repeats the dry run while a busy node has not supplied its counts."""

    def counted():
        previewed = shop.deployment.api.accepted(method, f"{path}?dry_run=true", body)["preview"]
        return previewed["confirm"] and previewed

    return until(counted, "a complete preview", pause=0.1)


def confirm(shop, previewed, method, path, body=None):
    """Returns the HTTP status of the first attempt for which all nodes have supplied their counts."""

    def decided():
        status, answer = shop.deployment.api.request(method, f"{path}?confirm={previewed['confirm']}", body)
        return "cannot be counted" not in str(answer) and status

    status = until(decided, "a complete check", pause=0.1)
    if status < 300:
        shop.previewed_losses.append(previewed["would_lose"])
    return status


def overfill_prices(shop):
    messages = shop.send("prices", "price.changed", PRICE_LIMIT + random.randint(1, 10))
    shop.ledger.remove(messages[:-PRICE_LIMIT], "length_limit")
    shop.drain("prices")


def expire_offers(shop):
    shop.ledger.remove(shop.send("offers", "offer.made", random.randint(1, 10)), "expired")
    await_depth(shop, "offers", 0)


def request_quotes(shop):
    with shop.client() as client:
        replies = client.channel.queue_declare("", exclusive=True).method.queue
        client.subscribe(replies)
        for _ in range(3):
            request = shop.ledger.new("quotes", "quote.wanted")
            client.publish("shop", request, replies)
            shop.ledger.confirm(request)
            reply = until(client.receive, "a reply")
            assert reply.id == f"reply-to-{request.id}"
            shop.ledger.deliver(replies, reply)
            shop.ledger.process(reply)
            client.accept()


def retry_mail(shop):
    [message] = shop.send("mail", "mail.bounced", 1, failures=1)
    shop.ledger.balance("mail")
    first, second = shop.ledger.delivery_times[message.id]
    # The broker's clock has a resolution of milliseconds.
    assert second - first >= MAIL_RETRY_SECONDS - 0.01, "a released message returned before its retry delay"


def declare_picking_list(shop):
    with shop.client() as client:
        client.channel.queue_declare("picking", durable=True, auto_delete=True)
        client.channel.queue_bind("picking", "shop", "pick.*")
    shop.send("picking", "pick.item", 40)


def await_deletion(shop, queue):
    until(lambda: all(node.api.request("GET", f"queues/%2F/{queue}")[0] == 404 for node in shop.deployment.nodes), "the deletion", pause=0.1)


def pick_items(shop):
    declare_picking_list(shop)
    shop.drain("picking")
    await_deletion(shop, "picking")


def shadow_the_news_topic(shop):
    """Another application uses the topic's name for an exchange while the durable subscriber is offline."""
    for command in ("declare news --type topic", "delete news"):
        with shop.paused(shop.consumers[NEWS]):
            shop.ledger.await_traffic([NEWS], 2)
            shop.deployment.shell(f"fairlead ctl exchanges {command}")
            shop.ledger.await_traffic([NEWS], 2)
        shop.ledger.balance(NEWS)


def repair_payments(shop):
    count = len(shop.send("payments", "payment.card", random.randint(1, 5), failures=1))
    await_depth(shop, "payments.failed", count)
    assert shop.deployment.api.post("queues/%2F/payments.failed/retry", keep_routing_key=True)["moved"] == count


def watch_the_exchange(shop):
    """Binds a queue as the console's Watch does. The alternate exchange must still get the unrouted messages."""
    with shop.client() as client:
        queue = client.channel.queue_declare("", exclusive=True).method.queue
        client.channel.queue_bind(queue, "shop", "#", {"x-fairlead-observe": True})
        client.subscribe(queue)
        until(lambda: (message := client.receive()) and (client.accept() or message.id.startswith("unrouted")), "an unrouted message")


def purge_while_a_worker_restarts(shop):
    """The console's Purge counts the ready messages. It must spare those that return or arrive afterwards."""
    held = shop.send("carts", "cart.saved", random.randint(1, 5))
    counted = shop.send("carts", "cart.abandoned", random.randint(1, 5))
    with shop.client() as worker:
        for _ in held:
            assert worker.channel.basic_get("carts")[0]
        page = shop.deployment.api.post("queues/%2F/carts/browse", paged=True)
    shop.send("carts", "cart.saved", 1)
    await_depth(shop, "carts", len(held) + len(counted) + 1)
    status, answer = shop.deployment.api.request("POST", "queues/%2F/carts/discard", {"until": page["until"]})
    # If the queue has another leader by now, the request is refused and removes nothing.
    assert status in (200, 409), answer
    if status == 200:
        shop.ledger.remove(counted, "purged")
    shop.drain("carts")


def cancel_reminders(shop):
    """Schedules reminders for tomorrow. Those of paid carts are cancelled, and the others are sent now."""
    paid, others = ([shop.ledger.new("carts", key) for _ in range(random.randint(1, 5))] for key in ("cart.paid", "cart.open"))
    with shop.client() as client:
        for message in paid + others:
            client.publish("shop", message, headers={"x-opt-delivery-delay": 86_400_000})
            shop.ledger.confirm(message)

    def finishes(action, **filters):
        # A request ends early if the queue gets another leader.
        status, answer = shop.deployment.api.request("POST", f"queues/%2F/carts/{action}", {"state": "delayed", **filters})
        return status == 200 and not answer["stopped"]

    until(lambda: finishes("discard", routing_key="cart.paid"), "the reminders are cancelled")
    shop.ledger.remove(paid, "purged")
    until(lambda: finishes("deliver", include_scheduled=True), "the reminders are sent")
    shop.drain("carts")


def limit_carts(shop):
    """Sets a length limit by a policy or an import. A confirmation is refused if more would be lost than it counted."""
    policy = {"pattern": "^carts$", "definition": {"max-length": 3}}
    request = random.choice(
        [("PUT", "policies/%2F/carts", policy), ("POST", "definitions", {"policies": [{"vhost": "/", "name": "carts", **policy}]})]
    )
    messages = shop.send("carts", "cart.saved", random.randint(4, 9))
    outdated = preview(shop, *request)
    messages += shop.send("carts", "cart.saved", 1)
    assert confirm(shop, outdated, *request) == 409
    current = preview(shop, *request)
    assert current["would_lose"] == len(messages) - 3
    assert confirm(shop, current, *request) < 300
    shop.ledger.remove(messages[:-3], "length_limit")
    await_depth(shop, "carts", 3)
    shop.deployment.shell("fairlead ctl policies delete carts")
    shop.drain("carts")


def consider_harmful_policies(shop):
    shop.send("archive", "archive.invoice", 2)
    for queue, definition, warning in (("archive", {"expires": 3600}, "would_delete"), ("payments", {"max-length": 10**6}, "loses_dead_lettering")):
        [effect] = preview(shop, "PUT", "policies/%2F/tidy", {"pattern": f"^{queue}$", "definition": definition, "priority": 9})["queues"]
        assert effect[warning], effect


def delete_a_campaign(shop):
    shop.deployment.shell("fairlead ctl queues declare campaign")
    messages = shop.send("campaign", "campaign", random.randint(1, 5), exchange="")
    previewed = preview(shop, "DELETE", "queues/%2F/campaign")
    assert previewed["would_lose"] == len(messages)
    assert confirm(shop, previewed, "DELETE", "queues/%2F/campaign") < 300
    shop.ledger.remove(messages, "queue_deleted")
    await_deletion(shop, "campaign")


def call_off_a_sale(shop):
    """Delayed announcements lose their route or their time to live, and are discarded only when they fall due."""
    api, policy = shop.deployment.api, {"pattern": "^sale$", "definition": {"message-ttl": 0}}
    with shop.client() as client:
        client.channel.exchange_declare("sales", "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
        client.channel.queue_declare("sale", durable=True)
        client.channel.queue_bind("sale", "sales", "sale")
    [holder] = until(lambda: [it["name"] for it in api.get("queues") if it.get("delayed_exchange") == "sales"], "the exchange's queue")
    for exchange, headers, request, reason in (
        # The broker refuses to deliver these early, because the queue would drop them.
        ("", {"x-opt-delivery-delay": 3000}, ("PUT", "policies/%2F/sale", policy), "expired"),
        ("sales", {"x-delay": 86_400_000}, ("DELETE", "queues/%2F/sale"), "unroutable"),
    ):
        messages = [shop.ledger.new("sale", "sale") for _ in range(random.randint(1, 5))]
        with shop.client() as client:
            for message in messages:
                client.publish(exchange, message, headers=headers)
        expected = shop.deployment.discards()[reason] + len(messages)
        # A message that falls due meanwhile can outdate the preview.
        until(lambda request=request: confirm(shop, preview(shop, *request), *request) < 300, "the confirmed change")
        if exchange:
            until(lambda: api.request("POST", f"queues/%2F/{holder}/deliver", {"include_scheduled": True})[0] == 200, "the announcements are due")
        until(lambda reason=reason, expected=expected: shop.deployment.discards()[reason] >= expected, "the discards", pause=0.1)
        shop.ledger.remove(messages, reason)
    api.delete("policies/%2F/sale")


def end_a_partnership(shop):
    """Deletes a bridge whose buffer has a backlog, because its target is missing."""
    api, path = shop.deployment.api, "bridges/%2F/partner"
    api.put(path, **{"from": {"exchange": "amq.direct", "keys": ["partner"]}, "to": {"queue": "partner"}})
    wait_for_empty_buffer(api, path, "amq.direct")
    messages = shop.send("partner", "partner", random.randint(1, 5), exchange="amq.direct")
    until(lambda: api.get(path)["backlog"] == len(messages), "the backlog", pause=0.1)
    assert confirm(shop, preview(shop, "DELETE", path), "DELETE", path) < 300
    shop.ledger.remove(messages, "queue_deleted")


def import_own_definitions(shop):
    shop.deployment.shell("fairlead ctl definitions export > own.json; fairlead ctl definitions import own.json")


def reload_configuration(shop):
    limit = random.randrange(10**6, 10**9)
    for node in shop.deployment.nodes:
        node.settings["policies"] = [{"name": "archive", "pattern": "^archive$", "definition": {"max-length": limit}}]
        edited = node.configuration.with_suffix(".new")
        edited.write_text(json.dumps(json.loads(node.configuration.read_text()) | node.settings))
        edited.replace(node.configuration)
    until(lambda: all(str(limit) in json.dumps(node.api.get("policies")) for node in shop.deployment.nodes), "the reload", pause=0.1)


def pause_and_throttle(shop):
    """A supplier's service is down, and then recovers slowly. The consumers of all three protocols stay connected."""
    queues = ("mail", "receipts", "supplies")
    for queue in queues:
        shop.deployment.shell(f"fairlead ctl queues pause {queue}")
    [message] = shop.send("mail", "mail.welcome", 1)
    shop.ledger.await_traffic(["mail", "supplies"], 3)
    assert not shop.ledger.delivery_times.get(message.id), "a paused queue has delivered a message"
    shop.deployment.api.put("operator-policies/%2F/gentle", pattern="|".join(queues), definition={"max-delivery-rate": 200, "max-unacked": 2})
    for queue in queues:
        shop.deployment.shell(f"fairlead ctl queues resume {queue}")
    shop.ledger.balance(*queues)
    shop.deployment.api.delete("operator-policies/%2F/gentle")


def share_report_workers(shop):
    """A large seller submits its reports twice. A small seller's report comes second, and a hanging worker loses its job."""
    jobs = [(seller, shop.ledger.new("reports", "report.requested")) for seller in ["large"] * 5 + ["small"]]
    with shop.client() as client:
        for seller, message in jobs + jobs[:5]:
            client.publish("shop", message, headers={"seller": seller, "x-deduplication-header": message.id})
            shop.ledger.confirm(message)
        shop.ledger.discards["duplicate"] += 5
        await_depth(shop, "reports", 6)
        limits = {"x-consumer-timeout": 200, "x-consumer-timeout-action": "requeue"}
        shop.deployment.shell(f"fairlead ctl queues update reports --arguments '{json.dumps(limits)}'")
        taken = [client.channel.basic_get("reports")[1].correlation_id for _ in range(2)]
        assert jobs[5][1].id in taken, "the small seller waits behind the large one"
        until(lambda: client.channel.queue_declare("reports", passive=True).method.message_count == 6, "the requeued reports", pause=0.05)
        shop.deployment.shell(f"fairlead ctl queues update reports --arguments '{json.dumps(dict.fromkeys(limits))}'")
    shop.drain("reports")


def send_an_invoice(shop):
    """The job is scheduled twice. Its worker publishes two retries as Celery does, and finishes the last one after its timeout."""
    attempts = [shop.ledger.new("invoices", "invoices") for _ in range(3)]
    with shop.client() as client:

        def submit(number, exchange):
            for _ in range(2):
                client.publish(exchange, attempts[number], headers={"job": attempts[0].id, "attempt": number, "x-delay": 50})
            shop.ledger.confirm(attempts[number])
            shop.ledger.discards["duplicate"] += 1

        submit(0, "shop.delayed")
        client.subscribe("invoices", {"x-consumer-timeout": 200})
        for number, attempt in enumerate(attempts, 1):
            # A change of leader may repeat an earlier attempt.
            while (message := until(client.receive, "the next attempt")) != attempt:
                assert message in attempts[:number]
                client.accept()
            if number < len(attempts):
                submit(number, "")
            else:
                wait_depth(client.channel, "invoices", 1)
            shop.ledger.process(attempt)
            client.accept()
        client.channel.cancel()
        wait_depth(client.channel, "invoices", 0)


def hand_over_the_audit(shop):
    """Each auditor stops in turn, and the other one continues at the stored offset."""
    for auditor in (shop.consumers["events"], *shop.standbys):
        with shop.paused(auditor):
            shop.ledger.await_traffic(["events"])
            shop.ledger.balance("events")


def replay_events(shop):
    """A new service reads the stream from its beginning. It must find every event that was confirmed so far."""
    missing = {id for id in list(shop.ledger.confirmed) if shop.ledger.queue_of[id] == "events"}
    with shop.client() as client:
        client.subscribe("events", {"x-stream-offset": "first"})
        while missing:
            message = until(client.receive, "the next event")
            assert message == shop.ledger.sent[message.id]
            missing.discard(message.id)
            client.accept()


def scale_order_workers(shop):
    worker = shop.launch(Consumer(shop.ledger, shop.deployment, Pika, "orders"))
    shop.ledger.await_traffic(["orders"], 3)
    services.stop(worker)


def let_an_export_fall_behind(shop):
    backlog = Backlog(shop.deployment)
    for _ in range(5):
        backlog.grow()
    backlog.ledger.check_all_confirmed()
    backlog.drain()


def move_a_till(shop):
    """A till reconnects to any node, and then loses power. Its retained status follows it."""
    topic = "tills/1"
    with Clients(shop.deployment.node.port) as connect:
        display = connect()
        assert display.subscribe(topic, qos=0, retain_handling=2) == [0]
        for _ in range(2):
            till = connect("till", to=shop.deployment.node.port, will={"topic": topic, "payload": "closed", "retain": True})
            assert till.publish(topic, "open", retain=True) == 0
        till.close()
        assert [display.receive().payload for _ in range(4)] == [b"open", b"closed"] * 2
        assert display.subscribe(topic, qos=0) == [0] and display.receive().payload == b"closed"


def file_returns_late(shop):
    """An unused queue cannot expire while its dead letters wait for a binding. The other queues' timers keep running."""
    api = shop.deployment.api
    kept = {"x-message-ttl": 0, "x-dead-letter-exchange": "returns.dead", "x-dead-letter-strategy": "at-least-once"}
    api.put("exchanges/%2F/returns.dead", type="fanout", durable=True)
    api.put("queues/%2F/returns", durable=True, arguments=kept)
    shop.send("returns.filed", "returns", 3, exchange="")
    until(lambda: api.get("queues/%2F/returns")["messages_dlx"] == 3, "the waiting dead letters", pause=0.1)
    api.put("policies/%2F/returns", pattern="^returns$", priority=100, definition={"expires": 1})
    retry_mail(shop)
    api.put("queues/%2F/returns.filed", durable=True)
    api.post("bindings/%2F/e/returns.dead/q/returns.filed")
    shop.drain("returns.filed")
    until(lambda: api.request("GET", "queues/%2F/returns")[0] == 404, "the expiry of the queue", pause=0.1)
    for path in ("policies/%2F/returns", "exchanges/%2F/returns.dead"):
        api.delete(path)


ALL = [
    overfill_prices,
    expire_offers,
    request_quotes,
    retry_mail,
    file_returns_late,
    pick_items,
    shadow_the_news_topic,
    repair_payments,
    watch_the_exchange,
    purge_while_a_worker_restarts,
    cancel_reminders,
    limit_carts,
    consider_harmful_policies,
    delete_a_campaign,
    call_off_a_sale,
    end_a_partnership,
    import_own_definitions,
    reload_configuration,
    pause_and_throttle,
    share_report_workers,
    send_an_invoice,
    hand_over_the_audit,
    replay_events,
    move_a_till,
    scale_order_workers,
    let_an_export_fall_behind,
]
