"""The steps from which scenarios are built: declare queues, fill them, and drain them against the ledger."""

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from pika import spec

from capacity.connection import Connection
from capacity.consumer import Consumer
from capacity.deployment import Deployment
from capacity.ledger import Ledger, Receipts
from capacity.publisher import Message, Publisher
from support.waiting import TIMEOUT


def declare_queues(deployment: Deployment, count: int, prefix: str = "q", durable: bool = True, arguments: dict[str, Any] | None = None) -> list[str]:
    """Declares queues through all pods in turn, and returns their names. A cluster replicates those that are durable."""
    queues, pods = [f"{prefix}{number}" for number in range(count)], deployment.pods
    for number, pod in enumerate(pods):
        with Connection(pod) as connection:
            connection.call_all(spec.Queue.Declare(queue=queue, durable=durable, arguments=arguments) for queue in queues[number :: len(pods)])
    return queues


def uniform(queues: Sequence[str], count: int, size: int, is_persistent: bool = True) -> Iterator[Message]:
    """Messages of one size, for the queues in turn."""
    return ((queues[number % len(queues)], size, is_persistent) for number in range(count))


def publish_loads(deployment: Deployment, *loads: Iterable[Message], window: int = 5000) -> Ledger:
    """Runs one publisher for each load at the same time. All of their messages must be confirmed."""
    ledger = Ledger()
    publishers = [Publisher(deployment.pod(number), ledger, window) for number in range(len(loads))]
    for publisher, load in zip(publishers, loads):
        deployment.start(publisher.publish, load)
    deployment.finish()
    ledger.check_all_confirmed()
    return ledger


def drain(deployment: Deployment, ledger: Ledger, queues: Sequence[str], is_ordered: bool = True, prefetch: int = 200) -> None:
    """Consumes everything through the last pod. Every confirmed message must arrive intact, and the queues must end empty."""
    receipts, pod, confirmed = Receipts(ledger, is_ordered), deployment.pods[-1], ledger.count()
    with Connection(pod) as observer:
        # The messages of a consumer that has just disconnected may not be back yet.
        deployment.until(lambda: observer.depth(queues) >= confirmed, f"the queues have the {confirmed} confirmed messages", TIMEOUT)
        depth = observer.depth(queues)
        try:
            deployment.run(lambda: Consumer(pod, receipts, queues, prefetch).consume(depth))
        except AssertionError:
            with suppress(OSError):
                print(f"{receipts.count} of {depth} messages have arrived. Some queues that are not empty:", *pod.backlog()[:20], sep="\n")
            raise
        receipts.check_complete()
        deployment.until(lambda: observer.depth(queues) == 0, "the queues are empty", TIMEOUT)


def stall(deployment: Deployment, seconds: float) -> None:
    """Lets a load act for a while, and fails as soon as a pod is killed."""
    end = time.monotonic() + seconds
    deployment.until(lambda: time.monotonic() > end, f"a stall of {seconds} s")
