"""Moves the running shop to another deployment, with the commands of the manual's migration page."""

import random
import time

from shop import daily_operations, services
from shop.clients import Pika
from shop.services import Consumer
from support.migration_page import page_steps


def migrate(shop, new, seconds):
    """Spreads the moves of the services over about this many seconds."""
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
    new.shell(steps["bridge"])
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
    new.shell(steps["resume"])
    for publisher in shop.publishers:
        with shop.paused(publisher):
            publisher.deployment = new
        work()
    new.shell(steps["finish"])
    old.destroy()
    shop.ledger.balance("picking")
    services.stop(picker)
    daily_operations.await_deletion(shop, "picking")
    shop.drain("hello")
