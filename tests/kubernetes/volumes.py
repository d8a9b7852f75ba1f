"""Volumes of the StorageClass `loop`, which have a real size, and can freeze and grow."""

import contextlib
import time

from kubernetes.kube import run
from kubernetes.ledger import Client
from kubernetes.nodes import SCRIPTS
from support.publishing import PERSISTENT

# XFS needs at least 300 MiB.
SMALL = {"className": "loop", "size": "320Mi"}
# What a broker can store on that volume before it blocks publishers.
USABLE_BYTES = 190 << 20
BODY = bytes(256 << 10)


def volume_of(broker, ordinal=0):
    """The name of a pod's PersistentVolume."""
    return broker.namespace.get("pvc", f"data-{broker.name}-{ordinal}")["spec"]["volumeName"]


def is_attached(volume):
    """Whether this machine has a loop device for the volume."""
    return f"/{volume}.img" in run("losetup", "--list", "--output", "BACK-FILE")


def freeze(volume):
    run(SCRIPTS / "disk.sh", "freeze", volume)


@contextlib.contextmanager
def frozen(volume):
    """Every write to the volume blocks during the `with` block."""
    try:
        freeze(volume)
        yield
    finally:
        run(SCRIPTS / "disk.sh", "thaw", volume)


class Filler(Client):
    """Publishes to a stream at a steady rate. A queue without consumers would be a second incident."""

    def __init__(self, parameters, interval):
        super().__init__(parameters)
        self.interval = interval

    def work(self, _connection, channel):
        channel.queue_declare("history", durable=True, arguments={"x-queue-type": "stream"})
        channel.confirm_delivery()
        due = time.monotonic()
        while not self.stopping.wait(due - time.monotonic()):
            channel.basic_publish("", "history", BODY, PERSISTENT)
            due += self.interval


@contextlib.contextmanager
def filling(broker, seconds):
    """The user `app` fills a volume of the size `SMALL` in about this time."""
    parameters = broker.parameters("app")
    parameters.blocked_connection_timeout = 2
    filler = Filler(parameters, seconds * len(BODY) / USABLE_BYTES)
    filler.start()
    try:
        yield
    finally:
        filler.stop()
