"""A backlog of 3 million messages and 4 GB that mixes sizes, persistent and transient messages, and kinds of queue."""

import random
from collections.abc import Iterator, Sequence

from capacity.deployment import Deployment
from capacity.full_size import scaled
from capacity.publisher import Message
from capacity.steps import declare_queues, drain, publish_loads
from support.memory import MIB

# The number of messages of each size that each of three publishers sends.
MIX = {10: 144_450, 100: 500_000, 1000: 333_330, 10_000: 20_000, 100_000: 2000, MIB: 200, 16 * MIB: 20}


def mixed(queues: Sequence[str], generator: random.Random) -> Iterator[Message]:
    sizes = [size for size, count in MIX.items() for _ in range(scaled(count))]
    generator.shuffle(sizes)
    return ((queues[int(generator.random() * len(queues))], size, generator.random() < 0.5) for size in sizes)


def build_and_drain(deployment: Deployment, queue_count: int) -> None:
    """One queue in five is not durable."""
    transient = queue_count // 5
    queues = declare_queues(deployment, queue_count - transient) + declare_queues(deployment, transient, "transient", durable=False)
    ledger = publish_loads(deployment, *(mixed(queues, random.Random(random.random())) for _ in range(3)))
    drain(deployment, ledger, queues)
