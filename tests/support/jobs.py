"""Steps that the tests of job queues share."""

import socket
import subprocess

from support.delays import send
from support.node import binary
from support.steps import Inbox
from support.waiting import until


def submit(channel, jobs, queue="q", **properties):
    """Publishes these words. Each is its own message id, and its first letter is its tenant."""
    for job in jobs.split():
        send(channel, queue, job, headers={"tenant": job[0]}, message_id=job, **properties)


def take_all(channel, queue="q"):
    """The bodies of all ready messages, as words."""
    return " ".join(body.decode() for body in iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


def acknowledge_late(node, owner):
    """A worker on `node` has spare prefetch, and finishes three jobs after their timeout. `owner` runs the queue `q`."""
    channel = node.channel()
    submit(channel, "a1 a2 b1")
    worker = Inbox(channel, "q", consumer_tag="slow-worker", arguments={"x-consumer-timeout": 100})
    until(lambda: owner.queue("q")["message_stats"]["timed_out"] == 3, "the timeouts")
    until(lambda: any("timed out" in line and "slow-worker" in line for line in owner.log().splitlines()), "the log line")
    submit(channel, "a3")
    for tag in (1, 2, 3):
        assert sorted(worker.settled()) == [b"a1", b"a2", b"b1"]
        channel.basic_ack(tag)
    assert worker.wait(4)[3] == b"a3"
    channel.basic_ack(4)
    until(lambda: owner.queue("q")["message_stats"]["ack"] == 4, "the acknowledgements")


def count_attempts(channel, queue="q", most=30):
    """Publishes a job to an empty queue, and fails it until it is discarded or was delivered `most` times."""
    submit(channel, "poison", queue)
    attempts = 0
    while attempts < most and (delivery := channel.basic_get(queue)[0]):
        attempts += 1
        channel.basic_reject(delivery.delivery_tag, requeue=attempts < most)
    return attempts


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


def ctl_queues(node, *words):
    command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", "queues", *words]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout
