"""Tests wait for a condition, never for a fixed time."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from pika.exceptions import ChannelClosedByBroker

# The limit of one wait, in seconds. It only ends tests that have failed, so it is far longer than a busy machine needs.
TIMEOUT = 60.0


def until(
    condition: Callable[[], Any],
    what: str = "the condition",
    deadline: float = TIMEOUT,
    pause: float | None = None,
    idle: Callable[[float], None] = time.sleep,
) -> Any:
    """Calls `condition` until it returns a true value, and returns that value. Calls `idle(pause)` between attempts.

    By default, the pause grows from 10 to 100 ms, because frequent polling takes CPU time from the broker that it waits
    for. A test that must notice a brief state sets `pause`.
    """
    begun = time.monotonic()
    while not (found := condition()):
        waited = time.monotonic() - begun
        assert waited < deadline, f"{what} did not come true within {deadline} s"
        idle(min(max(waited / 10, 0.01), 0.1) if pause is None else pause)
    return found


def pump(connection: Any, seconds: float = 0) -> None:
    """Serves the callbacks of a pika BlockingConnection. A closed channel fails only its own next call."""
    # pika raises every channel.close of the connection here, even one that a call has already raised.
    with suppress(ChannelClosedByBroker):
        connection.process_data_events(seconds)


def pump_until(connection: Any, condition: Callable[[], Any], what: str = "the condition") -> Any:
    """`until`, serving the callbacks of a pika BlockingConnection between attempts."""
    return until(condition, what, pause=0.02, idle=lambda seconds: pump(connection, seconds))


def seconds_until(condition: Callable[[], Any], what: str = "the condition", deadline: float = TIMEOUT) -> float:
    """`until`, returning the number of seconds that it waited."""
    begun = time.monotonic()
    until(condition, what, deadline, pause=0.05)
    return time.monotonic() - begun
