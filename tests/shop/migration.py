"""Moves the running shop to another deployment, with the commands of the manual's migration page."""

import random
import time

from shop import daily_operations, services
from shop.clients import DetailedProton, Pika, PlainMqtt
from shop.services import Consumer
from support.migration_page import page_steps

SIGNS = "sign/+"


def add_difficulties(shop):
    """Adds the settings and clients with which a migration is most likely to lose or change a message."""
    shop.deployment.api.put("policies/%2F/unused", pattern=".*", priority=-1, definition={"expires": 3_600_000}, **{"apply-to": "queues"})
    with shop.client() as client:
        client.channel.queue_declare("contracts", durable=True, arguments={"x-queue-type": "quorum"})
        client.channel.queue_bind("contracts", "shop", "contract.*")
        client.channel.queue_declare("hourly", durable=True)
        for _ in range(5):
            client.publish("", message := shop.ledger.new("hourly", "hourly"), headers={"x-deduplication-header": "sales"})
            shop.ledger.confirm(message)
    shop.ledger.mqtt_queues.add(SIGNS)
    shop.add_consumer(Consumer, DetailedProton, "contracts")
    shop.add_consumer(Consumer, PlainMqtt, SIGNS)
    shop.add_publisher(DetailedProton, "shop", [("contracts", ["contract.signed"], 0)])
    shop.add_publisher(PlainMqtt, "amq.topic", [(SIGNS, ["sign.open", "sign.closed"], 0)])


def end_difficulties(shop):
    services.stop(shop.publishers.pop(), shop.publishers.pop())
    shop.ledger.balance("contracts", SIGNS)
    services.stop(shop.consumers.pop("contracts"), shop.consumers.pop(SIGNS))
    shop.deployment.api.delete("policies/%2F/unused")
    for queue in ("hello", "hourly"):
        shop.drain(queue)


def abandon(shop, old, steps):
    """The consumers move back first, so that every queue has messages to return."""
    new, shop.deployment = shop.deployment, old
    old.api.add_user("admin", "administrator,impersonator")
    for consumer in shop.consumers.values():
        with shop.paused(consumer):
            consumer.deployment = old
    shop.ledger.await_traffic(["orders", "mail", "payments", "contracts", SIGNS], 5)
    for publisher in shop.publishers:
        with shop.paused(publisher):
            publisher.deployment = old
    print(new.shell(steps["abandon"]))
    new.destroy()


def migrate(shop, new, seconds, returns=False):
    """Spreads the moves of the services over about this many seconds. If the shop `returns`, it ends on its old deployment."""
    add_difficulties(shop)
    old = shop.deployment
    for deployment in (old, new):
        deployment.api.add_user("admin", "administrator")
    daily_operations.declare_picking_list(shop)
    with shop.client() as client:
        client.channel.queue_declare("hello")
    shop.send("hello", "hello", 5, exchange="")
    steps = page_steps(old.node, new.node)

    def work():
        end = time.monotonic() + seconds / (len(shop.consumers) + len(shop.publishers))
        shop.check_service()
        while time.monotonic() < end:
            shop.check_service()

    new.shell(steps["import"])
    new.shell("""fairlead ctl queues update hourly --arguments '{"x-deduplication-window": 3600000}'""")
    # This also reaches the queues that have policies of their own.
    new.api.put("operator-policies/%2F/sooner", pattern=".*", definition={"expires": 3_600_000})
    print(new.shell(steps["bridge"]))
    # This stands for a migration that takes longer than the catch-all policy allows.
    new.api.put("operator-policies/%2F/sooner", pattern=".*", definition={"expires": 10_000})
    shop.deployment = new
    picker = shop.launch(Consumer(shop.ledger, new, Pika, "picking"))
    for consumer in random.sample(list(shop.consumers.values()), len(shop.consumers)):
        if all(other.deployment is new for other in shop.consumers.values() if other is not consumer):
            # The operator has forgotten the last consumer and the publishers. The attempt must fail and do no harm.
            new.shell(f"{steps['finish']} --timeout 2", code=3)
            work()
        shop.add_consumer(type(consumer), consumer.client_type, consumer.queue)
        services.stop(consumer)
        work()
    new.shell(steps["check"])
    new.shell(steps["resume"])
    for publisher in shop.publishers:
        with shop.paused(publisher):
            publisher.deployment = new
        work()
    new.api.delete("operator-policies/%2F/sooner")
    print(new.shell(steps["finish"]))
    shop.ledger.balance("picking")
    services.stop(picker)
    daily_operations.await_deletion(shop, "picking")
    new.shell("""fairlead ctl queues update hourly --arguments '{"x-deduplication-window": null}'""")
    if returns:
        abandon(shop, old, steps)
    else:
        old.destroy()
    end_difficulties(shop)
