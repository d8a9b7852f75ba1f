"""Publishers that fill replicated queues faster than the nodes can store their messages."""

from capacity.connection import Connection
from capacity.full_size import DEFAULT_LIMIT, LONG, SMALL_LIMIT, scaled
from capacity.ledger import CONFIRMED, Ledger
from capacity.publisher import Publisher
from capacity.scenarios import publish_without_confirms_during_a_stall
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.memory import GIB

pytestmark = LONG


def test_three_publishers_with_confirms_fill_54_queues(deploy):
    with deploy(DEFAULT_LIMIT, nodes=3) as deployment:
        queues = declare_queues(deployment, 54)
        loads = [uniform(queues, scaled(4 * GIB // 3 // size), size) for size in (2000, 10_000, 500_000)]
        drain(deployment, publish_loads(deployment, *loads, window=500), queues)


def test_three_publishers_without_confirms_are_slowed_down_and_lose_nothing(deploy):
    with deploy(SMALL_LIMIT, nodes=3) as deployment:
        queues, ledger = declare_queues(deployment, 48, arguments={"x-queue-type": "quorum"}), Ledger()
        publishers = [Publisher(pod, ledger, window=None) for pod in deployment.pods]
        for publisher, size in zip(publishers, (20_000, 100_000, 1_000_000)):
            deployment.start(publisher.send, uniform(queues, scaled(10**9 // size), size))
        deployment.finish()
        with Connection(deployment.pod(0)) as observer:
            deployment.until(lambda: observer.depth(queues) >= sum(map(len, ledger.books)), "all publishes have arrived", 120)
        for publisher in publishers:
            publisher.book.settle(0, len(publisher.book), CONFIRMED)
            publisher.socket.close()
        drain(deployment, ledger, queues)


def test_publishes_without_confirms_survive_a_stall_of_20_s_or_close_their_channel(deploy):
    with deploy(DEFAULT_LIMIT, nodes=3) as deployment:
        publish_without_confirms_during_a_stall(deployment, seconds=20)
