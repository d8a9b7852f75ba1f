"""Steps that the tests of job queues share."""

import socket

from support.delays import send


def arguments(**settings):
    """The keyword `max_length` is the argument `x-max-length`."""
    return {f"x-{name.replace('_', '-')}": value for name, value in settings.items()}


def declare(node, name="q", **settings):
    """Declares a durable queue, and returns a channel with confirms."""
    channel = node.channel()
    channel.queue_declare(name, durable=True, arguments=arguments(**settings))
    return channel


def submit(channel, jobs, queue="q", **properties):
    """Publishes these words. Each is its own message id, and its first letter is its tenant."""
    for job in jobs.split():
        send(channel, queue, job, headers={"tenant": job[0]}, message_id=job, **properties)


def take_all(channel, queue="q"):
    """The bodies of all ready messages, as words."""
    return " ".join(body.decode() for body in iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


def replace_job_by_successor(node, how):
    """Settles a job of the queue `q`, and publishes one with the same id in the same packet. Returns what is ready then."""
    channel, headers = node.channel(confirms=how != "transaction"), {"x-deduplication-header": "job"}
    send(node.channel(), "q", "first", headers=headers)
    tag = channel.basic_get("q")[0].delivery_tag
    if how == "transaction":
        channel.tx_select()
    # The kernel holds the frames for up to 200 ms, so the broker reads them together.
    channel.connection._impl._transport._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    if how == "reject":
        channel.basic_reject(tag, requeue=False)
    else:
        channel.basic_ack(tag, multiple=how == "multiple")
    for body in ("successor", "duplicate"):
        send(channel, "q", body, headers=headers)
    if how == "transaction":
        channel.tx_commit()
    return take_all(node.channel())


SETTLEMENTS = ("ack", "multiple", "reject", "transaction")
