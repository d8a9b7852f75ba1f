"""Pods that are deleted: the broker's under a publisher, and that of the operator which leads."""

import time

from kubernetes.broker import declared
from kubernetes.publisher import Publisher
from support.waiting import seconds_until, until


def received(broker, queue):
    """All numbers that a queue has."""
    numbers = set()
    with broker.connect("app") as connection:
        channel = connection.channel()
        while True:
            method, _properties, body = channel.basic_get(queue, auto_ack=True)
            if method is None:
                return numbers
            numbers.add(int(body))


def test_a_deleted_broker_is_ready_again_within_10_seconds_and_loses_nothing(broker, namespace, measured, timed):
    broker.declare("Queue", "numbers", bindings=[{"source": "stocks", "routingKey": "numbers"}])
    publisher = Publisher(broker, "stocks", "numbers")
    publisher.start()
    try:
        until(lambda: publisher.confirmed > 100, "a hundred confirms")
        before = broker.pod()["metadata"]["uid"]
        namespace.delete("pod", "broker-0")

        def is_ready():
            pod = broker.pod()
            if not pod or pod["metadata"]["uid"] == before:
                return False
            return any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", []))

        seconds = seconds_until(is_ready, "a new pod that is ready")
        at_ready = publisher.confirmed
        until(lambda: publisher.confirmed > at_ready + 100, "a hundred more confirms")
    finally:
        confirmed = publisher.stop()
    lost = set(range(confirmed)) - received(broker, "numbers")
    measured("messages confirmed around the restart, and lost", f"{confirmed}, {len(lost)}")
    assert not lost
    assert publisher.reconnects > 0
    timed("a deleted broker is ready again after", seconds, 10)


def test_another_operator_takes_over_within_20_seconds_and_the_broker_does_not_notice(
    installation, broker, namespace, timed
):
    until(lambda: all_ready(installation), "two operators that are ready")
    leader = until(installation.leader, "an operator that leads")
    before = broker.starts()
    with broker.connect("app") as connection:
        begun = time.monotonic()
        installation.operator.delete("pod", leader)
        namespace.apply(declared("Queue", "later", clusterRef={"name": "broker"}))
        until(lambda: installation.leader() not in (None, leader), "another leader")
        namespace.until_condition("queue.fairlead.dev", "later", "Ready")
        seconds = time.monotonic() - begun
        connection.process_data_events()
        assert connection.is_open
    timed("another operator has taken over after", seconds, 20)
    assert broker.starts() == before


def all_ready(installation):
    """Whether both replicas of the operator run."""
    status = installation.operator.get("deployment", "fairlead-operator").get("status", {})
    return status.get("readyReplicas") == 2
