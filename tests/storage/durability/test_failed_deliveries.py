"""What counts for a queue's delivery limit: a worker that is lost, and neither one that leaves nor a stop of the broker."""

from types import SimpleNamespace

import pytest
from pika import spec

from support.publishing import PERSISTENT
from support.raw import Raw
from support.waiting import until

# A job may fail once.
LIMITED = "policies: [{name: once, pattern: ^jobs$, definition: {delivery-limit: 1}}]\n"


class Worker091:
    """Holds the next job, by AMQP 0-9-1."""

    def __init__(self, node, _):
        guest = SimpleNamespace(host="127.0.0.1", port=node.port, user="guest", password="guest", vhost="/")
        self.raw = Raw.open(guest)
        self.raw.open_channel()
        self.raw.call(1, spec.Basic.Consume(queue="jobs"), spec.Basic.ConsumeOk)
        self.redelivered = self.raw.expect_content(1, spec.Basic.Deliver).method.redelivered

    def leave(self):
        self.raw.call(0, spec.Connection.Close(200, "", 0, 0), spec.Connection.CloseOk)

    def crash(self):
        self.raw.close()


class Worker010:
    """The same by AMQP 0-10."""

    def __init__(self, node, qpid):
        self.client = qpid(node)
        self.redelivered = self.client.hold("jobs")

    def leave(self):
        self.client.leave()

    def crash(self):
        self.client.close()


@pytest.mark.parametrize("worker", [Worker091, pytest.param(Worker010, marks=pytest.mark.extended)], ids=["0-9-1", "0-10"])
@pytest.mark.parametrize("end, deliveries", [("crash", 2), ("leave", 4), ("stop", 4)])
def test_only_a_lost_worker_counts(make_node, qpid, worker, end, deliveries):
    node = make_node(LIMITED).start()
    channel = node.channel()
    channel.queue_declare("jobs", durable=True)
    channel.basic_publish("", "jobs", b"job", PERSISTENT)
    flags = []
    while len(flags) < 4 and node.queue("jobs")["messages"]:
        one = worker(node, qpid)
        flags.append(one.redelivered)
        if end == "stop":
            node.terminate()
            node.start()
        else:
            getattr(one, end)()
        until(lambda: node.queue("jobs")["messages_unacknowledged"] == 0, "the end of the worker")
    assert flags == [False, True, True, True][:deliveries]
