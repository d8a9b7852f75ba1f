"""The ledger reports each kind of wrong result. Otherwise the shop test would prove nothing."""

from dataclasses import replace

import pytest

from shop.ledger import Ledger


def test_only_a_confirmed_message_can_be_lost():
    ledger = Ledger()
    message = ledger.new("orders", "order.paid")
    ledger.balance(timeout=0)
    ledger.confirm(message)
    with pytest.raises(AssertionError, match="1 lost from orders"):
        ledger.balance(timeout=0)


@pytest.mark.parametrize(
    ("queue", "changes", "removed", "finding"),
    [
        ("orders", {"key": "orders", "user": None}, False, "changed key and user"),
        ("orders", {"id": "unknown"}, False, "misrouted to orders"),
        ("mail", {}, False, "misrouted to mail"),
        ("orders", {}, True, "after its removal"),
    ],
)
def test_a_wrong_delivery_is_reported(queue, changes, removed, finding):
    ledger = Ledger()
    message = ledger.new("orders", "order.paid")
    ledger.remove([message] * removed, "purged")
    ledger.deliver(queue, replace(message, **changes))
    with pytest.raises(AssertionError, match=finding):
        ledger.balance(timeout=0)
