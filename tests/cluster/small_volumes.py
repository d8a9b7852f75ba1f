"""Brokers on small volumes, and the steps that fill and empty them."""

import contextlib

import pika

from support.publishing import PERSISTENT
from support.waiting import until

MIB = 1 << 20


def on_small_volume(node, mebibytes):
    """The volume lasts as long as the process, and only the process sees it."""
    data = node.folder / "data"
    data.mkdir()
    node.wrapper = ["unshare", "--mount", "sh", "-c", f'mount -t tmpfs -o size={mebibytes}m none "$0" && exec "$@"', str(data)]
    # The journal chooses its settings by the size of the volume.
    del node.settings["journal"]
    return node


def declare_subscribers(channel, count, arguments):
    queues = [f"subscriber-{number}" for number in range(count)]
    for queue in queues:
        channel.queue_declare(queue, durable=True, arguments=arguments)
        channel.queue_bind(queue, "amq.fanout")
    return queues


def purge_and_resume(node, queues):
    """A purge is answered only if the journal can still write."""
    channel = node.channel()
    purged = sum(channel.queue_purge(queue).method.message_count for queue in queues)
    until(node.is_ready, "the end of the alarm", deadline=120, pause=0.2)
    channel.basic_publish("", queues[0], b"confirmed", PERSISTENT)
    return purged


def publish_until_stopped(node, key, body, exchange=""):
    """Publishes with confirms until the alarm or a nack. Returns the number of confirmed messages."""
    # The alarm can begin between the check and the publish, which then never completes.
    channel, confirmed = node.connect(blocked_connection_timeout=20).channel(), 0
    channel.confirm_delivery()
    with contextlib.suppress(pika.exceptions.NackError, pika.exceptions.ConnectionBlockedTimeout):
        while node.metrics()["fairlead_disk_alarm"] == 0:
            channel.basic_publish(exchange, key, body, PERSISTENT)
            confirmed += 1
    return confirmed
