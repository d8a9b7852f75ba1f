"""Thousands of connections, whose socket buffers count towards the limit as they do under cgroup v2."""

from contextlib import ExitStack

from capacity.consumer import Consumer
from capacity.crowds import publish_fast, raise_file_limit, stall_consumers
from capacity.full_size import BOTH_LIMITS, BOTH_TOPOLOGIES, DEFAULT_LIMIT, LONG, scaled
from capacity.ledger import Ledger, Receipts
from capacity.publisher import Publisher
from capacity.steps import declare_queues, uniform

pytestmark = LONG


@BOTH_LIMITS
@BOTH_TOPOLOGIES
def test_2000_fast_publishers_all_progress(deploy, limit, nodes):
    with deploy(limit, nodes, permits_alarms=True) as deployment:
        publish_fast(deployment, scaled(2000))


@BOTH_LIMITS
@BOTH_TOPOLOGIES
def test_2000_consumers_stop_reading(deploy, limit, nodes):
    with deploy(limit, nodes, permits_alarms=True) as deployment:
        stall_consumers(deployment, scaled(2000))


@BOTH_TOPOLOGIES
def test_the_default_limit_suits_5000_connections(deploy, nodes):
    """All of them use one node and are open at once. Half of them publish, and the others consume their share of the messages."""
    pairs, share = scaled(2500), 4

    def exchange():
        ledger = Ledger()
        with ExitStack() as connections:
            publishers = [connections.enter_context(Publisher(pod, ledger)) for _ in range(pairs)]
            for publisher in publishers:
                publisher.send(uniform(queues, share, 4000))
            for publisher in publishers:
                publisher.await_confirms(0)
            ledger.check_all_confirmed()
            receipts = Receipts(ledger, is_ordered=False)
            consumers = [connections.enter_context(Consumer(pod, receipts, queues, prefetch=share)) for _ in range(pairs)]
            for consumer in consumers:
                while consumer.count < share:
                    consumer.read()
            receipts.check_complete()
            for consumer in consumers:
                consumer.consume(receipts.count)

    raise_file_limit()
    with deploy(DEFAULT_LIMIT, nodes) as deployment:
        queues, pod = declare_queues(deployment, 1), deployment.pod(0)
        deployment.run(exchange)
