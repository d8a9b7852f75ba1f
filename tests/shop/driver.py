"""Performs operations in a seeded order, and checks the ledger and the broker's discard counts after each one."""

import os
import random
import time

from shop import daily_operations
from support.waiting import until


def unexplained_discards(shop):
    """The broker's counts minus the ledger's. The copies that an observer drops are not the shop's messages."""
    counts = shop.deployment.discards()
    counts.subtract(shop.ledger.discards)
    return {reason: count for reason, count in counts.items() if count and reason != "observer_copy"}


def await_discards(shop, offset):
    try:
        until(lambda: unexplained_discards(shop) == offset, pause=0.2)
    except AssertionError:
        assert unexplained_discards(shop) == offset, "the broker's counts of discarded messages differ from the ledger's"


def drive(shop, operations, seconds=0):
    """Performs each operation once, and then random ones until `seconds` have passed."""
    if names := os.environ.get("FAIRLEAD_SHOP_OPERATIONS"):
        by_name = {operation.__name__: operation for operation in operations}
        operations = [by_name[name] for name in names.split(",")]
    # The order has its own generator, because the number of other random choices depends on timing.
    order = random.Random(shop.seed)
    first_round, begun, offset = order.sample(operations, len(operations)), time.monotonic(), {}
    while first_round or time.monotonic() < begun + seconds:
        operation = first_round.pop() if first_round else order.choice(operations)
        print(f"{time.monotonic() - begun:5.0f} s: {operation.__name__}")
        before, shop.previewed_losses = shop.ledger.discards.total(), []
        operation(shop)
        shop.deployment.await_health()
        shop.check_service()
        if operation in daily_operations.ALL:
            await_discards(shop, offset)
            # The broker's counts now equal the ledger's, and a discard that falls due later fails the next comparison.
            lost = shop.ledger.discards.total() - before
            assert not shop.previewed_losses or lost <= sum(shop.previewed_losses), f"{lost} discards exceed the previews"
        else:
            # A node's counts begin at zero when it starts.
            offset = unexplained_discards(shop)
    shop.take_stock()
    await_discards(shop, offset)
