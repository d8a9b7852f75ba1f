"""Moves the running shop to another deployment, with the commands of the manual's migration page."""

import random
import re
import time

from shop import daily_operations, services
from shop.clients import Pika
from shop.services import Consumer
from support import ROOT


def page_steps(old, new):
    """The shell blocks of the page, with the addresses of these brokers. Each begins with the page's variables."""
    page = (ROOT / "docs/operating/migration.md").read_text()
    addresses = {
        "localhost:15672": new.node.http.removeprefix("http://"),
        "old.example:15672": old.node.http.removeprefix("http://"),
        "old.example:5672": f"127.0.0.1:{old.node.port}",
    }
    for example, actual in addresses.items():
        page = page.replace(example, actual)
    variables, *steps = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    return [variables + step for step in steps]


def migrate(shop, new, seconds):
    """Spreads the moves of the services over about this many seconds."""
    old = shop.deployment
    for deployment in (old, new):
        deployment.api.add_user("admin", "administrator")
    daily_operations.declare_picking_list(shop)
    with shop.client() as client:
        client.channel.queue_declare("hello")
    shop.send("hello", "hello", 5, exchange="")
    import_definitions, create_bridges, resume_shovels, finish, *_ = page_steps(old, new)

    def work():
        end = time.monotonic() + seconds / (len(shop.consumers) + len(shop.publishers))
        shop.check_service()
        while time.monotonic() < end:
            shop.check_service()

    new.shell(import_definitions)
    new.shell(create_bridges)
    shop.deployment = new
    picker = shop.launch(Consumer(shop.ledger, new, Pika, "picking"))
    for consumer in random.sample(list(shop.consumers.values()), len(shop.consumers)):
        if all(other.deployment is new for other in shop.consumers.values() if other is not consumer):
            # The operator has forgotten the last consumer and the publishers. The attempt must fail and do no harm.
            new.shell(f"{finish.rstrip()} --timeout 2", code=3)
            work()
        shop.add_consumer(type(consumer), consumer.client_type, consumer.queue)
        services.stop(consumer)
        work()
    new.shell(resume_shovels)
    for publisher in shop.publishers:
        with shop.paused(publisher):
            publisher.deployment = new
        work()
    new.shell(finish)
    old.destroy()
    shop.ledger.balance("picking")
    services.stop(picker)
    daily_operations.await_deletion(shop, "picking")
    shop.drain("hello")
