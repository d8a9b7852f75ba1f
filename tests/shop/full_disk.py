"""A catalogue import fills a small volume while the shop runs."""

from cluster.small_volumes import MIB, publish_until_stopped
from support.publishing import PERSISTENT
from support.waiting import until

VOLUME_MIB = 256
IMAGE = bytes(100_000)


def has_logged(shop, text):
    return any(text in node.log() for node in shop.deployment.nodes)


def upload_too_much(shop):
    """The refused upload must not disturb the other publishers."""
    node = shop.deployment.node
    node.channel().queue_declare("uploads", durable=True)
    # A replicated queue takes at most 32 MiB, and its leader needs four times that room.
    confirmed = publish_until_stopped(node, "uploads", bytes(30 * MIB if len(shop.deployment.nodes) > 1 else 90 * MIB))
    assert has_logged(shop, "the disk has no room for them")
    shop.check_service()
    assert node.channel().queue_delete("uploads").method.message_count == confirmed


def expire_an_import(shop):
    """The dead letters free no space, because they share their segments with other images. The items wait behind them."""
    channel = shop.deployment.node.channel()
    channel.exchange_declare("shop.expired", "direct", durable=True)
    channel.queue_declare("imports", durable=True, arguments={"x-dead-letter-exchange": "shop.expired"})
    channel.queue_bind("imports", "shop", "import.*")
    channel.queue_declare("images", durable=True)
    for queue, key in ("images.expired", "import.image"), ("items", "import.item"):
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "shop.expired", key)
    for number in range(1900):
        channel.basic_publish(*(("shop", "import.image") if number % 5 < 2 else ("", "images")), IMAGE, PERSISTENT)
    shop.send("items", "import.item", 50)
    shop.deployment.api.put("policies/%2F/imports", pattern="^imports$", definition={"message-ttl": 1})
    until(lambda: has_logged(shop, "the disk is full"), "the full disk", deadline=120, pause=0.2)
    shop.ledger.balance("orders", "payments")

    channel = shop.deployment.node.channel()
    assert channel.queue_purge("images").method.message_count == 1140
    shop.drain("items")
    assert channel.queue_purge("images.expired").method.message_count == 760
    shop.deployment.await_health()
    shop.check_service()
