"""Messages that enter one queue with their own exchange and routing key, from a bridge or by an operator's request."""

import signal

import pika
import pytest

from cluster.members import Members, start, together
from operations.bridges.parts import ClusterNode
from support.waiting import pump_until, until

PAID = ("amq.topic", "order.paid")
TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}


def reject(node, queue):
    """Rejects one message, and returns its exchange and routing key."""
    with node.open() as connection:
        channel = connection.channel()
        method = until(lambda: channel.basic_get(queue)[0], f"a message in {queue}")
        channel.basic_reject(method.delivery_tag, requeue=False)
        return method.exchange, method.routing_key


def fail(node):
    address = reject(node, "work")
    until(lambda: node.depth("dead") == 1, "the dead letter")
    return address


@pytest.fixture
def failed(here):
    """A broker with one dead letter, whose original has also reached the queue `audit`."""
    here.declare("dead")
    here.declare("work", "amq.topic", "order.*", TO_DEAD)
    here.declare("audit", "amq.topic", "#")
    here.send("order.paid", "x", exchange="amq.topic")
    fail(here)
    return here


@pytest.mark.parametrize("protocol", ["0-9-1", "0-10", "1.0"])
def test_a_bridged_message_is_dead_lettered_by_its_own_key_after_a_crash(here, there, protocol):
    there.declare("work", "amq.topic", "order.*")
    there.send("order.paid", "x", exchange="amq.topic", properties=pika.BasicProperties(delivery_mode=2, user_id="guest"))
    here.declare("work", arguments={"x-dead-letter-exchange": "amq.direct"})
    here.declare("dead", "amq.direct", "order.paid")
    here.declare("audit", "amq.topic", "#")
    here.bridge("b", {"remote": there.remote(protocol=protocol), "queue": "work"}, {"queue": "work"}, keep_routing_key=True, trust_user_id=True)
    until(lambda: there.queue("work")["messages"] == 0, "the acknowledgement")
    here.restart(signal.SIGKILL)
    assert fail(here) == PAID
    assert (here.receive("dead", 1)[0][1].user_id, here.depth("audit")) == ("guest", 0)


def test_a_bridge_keeps_only_the_keys_that_its_owner_may_publish(here):
    here.declare("out", "amq.topic", "#")
    for key in ["good", "bad", "good"]:
        here.send(key, key, exchange="amq.topic")
    maker = here.api.add_user("maker", "policymaker")
    here.api.put("topic-permissions/%2F/maker", exchange="amq.topic", write="^good$", read=".*")
    definition = {"from": {"queue": "out"}, "keep_routing_key": True}
    assert "expected a local target queue" in maker.refused(400, "PUT", here.path("b"), **definition, to={"exchange": "amq.direct"})
    maker.put(here.path("b"), **definition, to={"queue": "in", "declare": True})
    here.wait("b", forwarded=2, parked=1, failures=0)
    assert here.bodies("bridge.b.parked", 1) == ["bad"]
    here.api.put("permissions/%2F/maker", configure=".*", write="^amq.topic$", read=".*")
    here.send("good", "late", exchange="amq.topic")
    here.wait("b", error="amq.default")
    assert here.depth("in") == 2


def test_a_federated_queue_records_the_original_address(here, there):
    there.declare("work", "amq.topic", "order.*")
    there.send("order.paid", "x", exchange="amq.topic")
    here.declare("work")
    here.api.put("parameters/federation-upstream/%2F/up", value={"uri": there.url()})
    here.api.put("policies/%2F/p", pattern="^work$", definition={"federation-upstream": "up"})
    with here.open() as connection:
        got = []
        connection.channel().basic_consume("work", lambda *delivery: got.append(delivery[2].headers))
        pump_until(connection, lambda: got)
    assert (got[0]["x-original-exchange"], got[0]["x-original-routing-key"]) == PAID


def test_retry_edit_and_move_keep_the_key_unless_it_is_to_be_replaced(failed):
    failed.ctl("queues", "retry", "dead", "--keep-routing-key")
    assert fail(failed) == PAID
    failed.ctl("queues", "retry", "dead", "--replace-routing-key")
    assert fail(failed) == ("", "work")
    (message,) = failed.api.post("queues/%2F/dead/browse", paged=True)["items"]
    failed.api.post("queues/%2F/dead/edit", id=message["id"], payload="fixed", keep_routing_key=True)
    assert (fail(failed), failed.depth("audit")) == (PAID, 1)
    failed.api.post("queues/%2F/audit/move", destination="work", keep_routing_key=True)
    assert (reject(failed, "work"), failed.depth("audit")) == (PAID, 0)


def test_keeping_a_key_needs_write_access_to_its_exchange(failed):
    result = failed.api.add_user("support", write="^amq.default$").post("queues/%2F/dead/retry", keep_routing_key=True)
    assert "write access to exchange 'amq.topic'" in next(iter(result["skip_reasons"]))
    assert (failed.depth("dead"), failed.depth("work")) == (1, 0)


def test_keys_are_kept_for_the_queues_of_other_nodes(tmp_path, there):
    there.api.put("exchanges/%2F/only-there", type="fanout")
    there.declare("work", "only-there")
    there.send("key", "x", exchange="only-there")
    (tmp_path / "cluster").mkdir()
    with Members(tmp_path / "cluster") as members:
        nodes = together(*start(*members.planned(3, kind=ClusterNode)))
        nodes[0].declare("dead")
        nodes[0].declare("work", arguments={**TO_DEAD, "x-queue-type": "quorum"})
        nodes[0].bridge("b", {"remote": there.remote(), "queue": "work"}, {"queue": "work"}, keep_routing_key=True)
        assert fail(nodes[0]) == ("only-there", "key")
        for node in nodes:
            assert node.api.post("queues/%2F/dead/retry", keep_routing_key=True)["moved"] == 1
            assert fail(node) == ("only-there", "key")
