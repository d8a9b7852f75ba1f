"""Acknowledgement modes, prefetch limits and transactions."""

import pytest

from protocols.stomp.wire import VERSIONS, encode
from support.client import Client
from support.steps import depth, get_bodies, get_one, is_empty, wait_depth
from support.waiting import until

BODIES = [b"0", b"1", b"2", b"3"]
INDIVIDUAL = {"ack": "client-individual"}
T, U = {"transaction": "t"}, {"transaction": "u"}


def take_all(client, queue, headers):
    client.send(queue, *BODIES).subscribe(queue, headers)
    return [client.message() for _ in BODIES]


def assert_remaining(channel, name, bodies):
    """Waits for exactly these messages to return to the queue."""
    until(lambda: channel.queue_declare(name, passive=True).method.consumer_count == 0, "the end of the subscription")
    assert get_bodies(channel, name, len(bodies)) == bodies
    assert is_empty(channel, name)


@pytest.mark.parametrize("mode", [None, "auto"])
def test_auto_needs_no_acknowledgement(client, channel, name, queue, mode):
    assert [message.body for message in take_all(client, queue, {"ack": mode})] == BODIES
    client.disconnect()
    assert_remaining(channel, name, [])


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(("mode", "remaining"), [("client", [b"3"]), ("client-individual", [b"0", b"1", b"3"])])
def test_ack_is_cumulative_only_in_the_mode_client(connect, channel, name, queue, version, mode, remaining):
    client = connect(version)
    client.settle("ACK", take_all(client, queue, {"ack": mode})[2]).disconnect()
    assert_remaining(channel, name, remaining)


@pytest.mark.fairlead_only("RabbitMQ acknowledges the earlier messages of all subscriptions")
def test_a_cumulative_ack_covers_only_its_subscription(client, channel, name, queue):
    take_all(client, queue, {"ack": "client"})
    client.settle("ACK", take_all(client, f"{queue}-b", {"ack": "client", "id": "1"})[-1]).disconnect()
    assert_remaining(channel, name, BODIES)
    assert_remaining(channel, f"{name}-b", [])


def test_a_lost_connection_returns_its_messages(connect, client, queue):
    assert {message.headers["redelivered"] for message in take_all(client, queue, INDIVIDUAL)} == {"false"}
    client.socket.close()
    successor = connect().subscribe(queue)
    assert [(it.body, it.headers["redelivered"]) for it in (successor.message() for _ in BODIES)] == [(body, "true") for body in BODIES]


@pytest.mark.parametrize(("mode", "freed"), [("client", 2), ("client-individual", 1)])
def test_prefetch_count_limits_unacknowledged_messages(client, channel, name, queue, mode, freed):
    client.send(queue, *BODIES, b"4").subscribe(queue, {"ack": mode, "prefetch-count": 2})
    _, second = client.message(), client.message()
    assert depth(channel, name) == 3
    assert client.settle("ACK", second).bodies(freed) == BODIES[2 : 2 + freed]
    assert depth(channel, name) == 3 - freed


@pytest.mark.parametrize("version", ["1.1", "1.2"])
@pytest.mark.parametrize(("mode", "returned"), [("client", [b"0", b"1"]), ("client-individual", [b"1"])])
def test_nack_requeues(connect, queue, version, mode, returned):
    client = connect(version)
    client.settle("NACK", take_all(client, queue, {"ack": mode})[1])
    assert [(it.body, it.headers["redelivered"]) for it in (client.message() for _ in returned)] == [(body, "true") for body in returned]
    assert client.send(queue, b"last").bodies(1) == [b"last"]


def test_nack_without_requeue_dead_letters(client, channel, name):
    channel.queue_declare(f"{name}-dead", durable=True)
    channel.queue_declare(name, durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{name}-dead"})
    client.settle("NACK", take_all(client, f"/amq/queue/{name}", INDIVIDUAL)[1], {"requeue": "false"})
    dead = client.subscribe(f"/amq/queue/{name}-dead", {"id": "1"}).message()
    assert (dead.body, dead.headers["x-first-death-reason"]) == (b"1", "rejected")
    client.disconnect()
    assert_remaining(channel, name, [b"0", b"2", b"3"])


@pytest.mark.parametrize(("end", "expected"), [("COMMIT", [b"outside", b"0", b"1", b"last"]), ("ABORT", [b"outside", b"last"])])
def test_sends_take_effect_at_commit(client, queue, end, expected):
    client.subscribe(queue).request("BEGIN", T)
    for body in (b"0", b"1"):
        client.post("SEND", {"destination": queue, **T}, body)
    client.send(queue, b"outside").request(end, T).send(queue, b"last")
    assert client.bodies(len(expected)) == expected


def test_a_send_in_a_transaction_gets_a_receipt(client, channel, name, queue):
    client.request("BEGIN", T).post("SEND", {"destination": queue, "receipt": "send", **T}, b"one").post("COMMIT", T)
    assert client.expect("RECEIPT").headers["receipt-id"] == "send"
    assert get_one(channel, name).body == b"one"


def test_transactions_are_independent_and_their_names_can_be_reused(client, queue):
    client.subscribe(queue).request("BEGIN", T).request("BEGIN", U)
    client.post("SEND", {"destination": queue, **T}, b"aborted").post("SEND", {"destination": queue, **U}, b"first")
    client.request("ABORT", T).request("BEGIN", T).post("SEND", {"destination": queue, **T}, b"second")
    assert client.request("COMMIT", U).request("COMMIT", T).bodies(2) == [b"first", b"second"]
    client.post("COMMIT", T).error("transaction")


@pytest.mark.parametrize(("end", "remaining", "sent"), [("COMMIT", [b"2", b"3"], [b"result"]), ("ABORT", BODIES, []), (None, BODIES, [])])
def test_a_transaction_covers_acknowledgements_and_sends(client, channel, name, queue, end, remaining, sent):
    channel.queue_declare(f"{name}-out", durable=True)
    first, second, *_ = take_all(client, queue, INDIVIDUAL)
    client.request("BEGIN", T).post("ACK", {"id": first.headers["ack"], **T})
    client.post("NACK", {"id": second.headers["ack"], "requeue": "false", **T}).post("SEND", {"destination": f"{queue}-out", **T}, b"result")
    if end:
        client.request(end, T)
    client.disconnect()
    assert_remaining(channel, name, remaining)
    assert_remaining(channel, f"{name}-out", sent)


@pytest.mark.fairlead_only
@pytest.mark.parametrize("count", [2, 3], ids=["fits", "overflows"])
def test_a_transaction_is_atomic_although_its_queue_was_deleted(client, channel, name, queue, count):
    limits = {"x-max-length": 2, "x-overflow": "reject-publish"}
    job = client.send(queue, b"job").subscribe(queue, INDIVIDUAL).message()
    client.request("BEGIN", T).settle("ACK", job, T).send(f"{queue}-out", *BODIES[:count], headers=limits | T)
    channel.queue_delete(f"{name}-out")
    if count == 2:
        client.request("COMMIT", T).disconnect()
    else:
        assert client.post("COMMIT", {"receipt": "r", **T}).error(f"{name}-out").headers["receipt-id"] == "r"
    assert_remaining(channel, name, [] if count == 2 else [b"job"])
    assert_remaining(channel, f"{name}-out", BODIES[:2] if count == 2 else [])


@pytest.mark.fairlead_only
def test_a_commit_fails_if_its_deleted_queue_cannot_be_declared_again(start, dial):
    node = start()
    client, channel = dial(node.port).log_in(), node.channel()
    job = client.send("/queue/in", b"job").subscribe("/queue/in", INDIVIDUAL).message()
    client.request("BEGIN", T).settle("ACK", job, T).send("/queue/out", b"result", headers=T)
    channel.queue_delete("out")
    Client(node).put("vhost-limits/%2F/max-queues", value=1)
    client.post("COMMIT", T).error("limit")
    assert_remaining(channel, "in", [b"job"])


@pytest.mark.fairlead_only
def test_a_refused_send_prevents_the_commit_that_arrives_with_it(client, channel, name, queue):
    job = client.send(queue, b"job").subscribe(queue, INDIVIDUAL).message()
    sends = [encode("SEND", {"destination": it, **T}, b"result") for it in (f"/amq/queue/{name}", "/exchange/missing")]
    client.request("BEGIN", T).settle("ACK", job, T).write(b"".join(sends) + encode("COMMIT", T)).error("missing")
    assert_remaining(channel, name, [b"job"])


@pytest.mark.fairlead_only
@pytest.mark.parametrize("is_full", [False, True])
def test_a_refused_send_cancels_only_the_acknowledgements_after_it(client, channel, name, queue, is_full):
    full = channel.queue_declare("", exclusive=True, arguments={"x-max-length": 0, "x-overflow": "reject-publish"}).method.queue
    client.send(queue, b"done", b"refused").subscribe(queue, INDIVIDUAL)
    first, second = (encode("ACK", {"id": client.message().headers["ack"]}) for _ in range(2))
    results = [encode("SEND", {"destination": it}) for it in ("/topic/results", f"/amq/queue/{full}" if is_full else "/exchange/missing")]
    client.write(results[0] + first + results[1] + second).expect("ERROR")
    assert_remaining(channel, name, [b"refused"])


def test_a_message_can_be_acknowledged_again_after_an_abort(client, channel, name, queue):
    last = take_all(client, queue, {"ack": "client"})[-1]
    client.request("BEGIN", T).post("ACK", {"id": last.headers["ack"], **T}).request("ABORT", T)
    client.settle("ACK", last).disconnect()
    assert_remaining(channel, name, [])


@pytest.mark.fairlead_only
def test_a_late_ack_removes_the_requeued_message(client, channel, name):
    channel.queue_declare(name, durable=True, arguments={"x-consumer-timeout": 100, "x-consumer-timeout-action": "requeue"})
    queue = f"/amq/queue/{name}"
    client.send(queue, b"job").subscribe(queue, {"ack": "client-individual"})
    late = client.message()
    wait_depth(channel, name, 1)
    assert client.send(queue, b"next").settle("ACK", late).bodies(1) == [b"next"]
