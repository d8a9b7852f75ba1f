"""The volume and the memory check of the tests that put 3 million messages into one queue."""
from capacity.full_size import scaled
from support.memory import MIB

HALF, SIZE = scaled(1_500_000), 100
# The default of `memory.queue`, and a margin for the pages that are being written or read.
QUEUE_MEMORY = 16 * MIB + 4 * MIB


def check_memory(deployment):
    memory = deployment.pod(0).queue("q0")["memory"]
    assert memory <= QUEUE_MEMORY, f"the queue uses {memory // MIB} MiB"
