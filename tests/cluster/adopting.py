"""A single broker with one of everything that a cluster has to take over, and the check that nothing is missing."""

import pika

from support.client import Client
from support.publishing import PERSISTENT
from support.steps import channel_refused, get_bodies, get_one

# The last body needs several records.
BACKLOG = [*(str(number).encode().ljust(500) for number in range(20)), b"long" * 400_000]
ANN = pika.PlainCredentials("ann", "secret")
KINDS = ("vhosts", "users", "permissions", "policies", "exchanges", "queues", "bindings")


def furnish(node):
    """Fills a broker or a cluster. Returns its definitions."""
    api = Client(node)
    api.put("vhosts/shop", description="the shop")
    api.put("vhosts/empty")
    api.add_user("ann", tags="administrator")
    api.put("permissions/shop/ann", configure="^orders", write=".*", read=".*")
    api.put("policies/shop/dead", pattern="^orders$", definition={"dead-letter-exchange": "amq.fanout"}, **{"apply-to": "queues"})
    with node.connect(credentials=ANN, virtual_host="shop") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.exchange_declare("orders", "topic", durable=True)
        for queue, exchange in [("orders", "orders"), ("orders.dead", "amq.fanout")]:
            channel.queue_declare(queue, durable=True)
            channel.queue_bind(queue, exchange, "new.#")
        for body in BACKLOG:
            channel.basic_publish("orders", "new.order", body, PERSISTENT)
    return definitions(node)


def definitions(node):
    exported = Client(node, "ann:secret").get("definitions")
    return {kind: sorted(exported[kind], key=lambda it: repr(sorted(it.items()))) for kind in KINDS}


def check_furnished(node, expected):
    """Uses up what `furnish` has stored."""
    assert definitions(node) == expected
    with node.connect(credentials=ANN, virtual_host="shop") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("orders", "new.order", b"rejected", PERSISTENT, mandatory=True)
        assert get_bodies(channel, "orders", len(BACKLOG)) == BACKLOG
        channel.basic_reject(get_one(channel, "orders", auto_ack=False).method.delivery_tag, requeue=False)
        assert get_one(channel, "orders.dead").body == b"rejected"
        with channel_refused(403):
            channel.queue_declare("forbidden")


def hand_over(directory, node):
    """Makes the data directory of a stopped broker that of a node."""
    directory.rename(node.folder / "data")
    return node
