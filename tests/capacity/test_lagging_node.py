"""One of three nodes is paused or loses its data, and must copy what it has missed."""

import signal
import time

from capacity.consumer import Consumer
from capacity.full_size import BOTH_LIMITS, DEFAULT_LIMIT, LONG, scaled
from capacity.ledger import Receipts
from capacity.publisher import Publisher
from capacity.scenarios import erase_third_node, twelve_publishers
from capacity.steps import declare_queues, publish_loads, uniform
from support.memory import MIB
from support.streams import OFFSET, STREAM

pytestmark = LONG


@BOTH_LIMITS
def test_a_node_that_was_paused_for_30_s_catches_up(deploy, limit):
    with deploy(limit, nodes=3, permits_alarms=True) as deployment, twelve_publishers(deployment, 10_000, scaled(20 * MIB)) as publish:
        third = deployment.pods[2]
        publish(scaled(200 * MIB))
        third.pause()
        end = time.monotonic() + 30
        publish(scaled(600 * MIB))
        deployment.until(lambda: time.monotonic() > end, "the pause has lasted for 30 s")
        third.process.send_signal(signal.SIGCONT)
        publish(scaled(500 * MIB))
        deployment.await_replicas()


@BOTH_LIMITS
def test_a_node_is_rebuilt_from_nothing(deploy, limit):
    with deploy(limit, nodes=3, permits_alarms=True) as deployment, twelve_publishers(deployment, 500_000, scaled(20 * MIB)) as publish:
        publish(scaled(1000 * MIB))
        erase_third_node(deployment)
        deployment.pods[2].start()
        publish(scaled(1000 * MIB))
        deployment.await_replicas()


def test_a_replica_copies_a_stream_of_4_gb(deploy):
    with deploy(DEFAULT_LIMIT, nodes=3) as deployment:
        first, _, third = deployment.pods
        streams = declare_queues(deployment, 1, arguments=STREAM)
        ledger = publish_loads(deployment, uniform(streams, scaled(2_000_000), 2000))
        erase_third_node(deployment)
        third.start()
        deployment.start(Publisher(first, ledger).publish, uniform(streams, scaled(100_000), 2000))
        deployment.await_replicas()
        deployment.finish()
        ledger.check_all_confirmed()
        receipts = Receipts(ledger)
        deployment.run(Consumer(third, receipts, streams, 1000, {OFFSET: "first"}).consume, ledger.count())
        receipts.check_complete()
