"""Browsing with a cursor: it finds what is on disk, and leaves the queue as it was."""

import base64
import signal

import pika
import pytest

from support.waiting import until

PATH = "queues/%2F/q/browse"


@pytest.fixture(scope="session")
def configuration():
    return "journal: {segment_size: 8 MiB}\nmemory: {queue: 64 KiB}\n"


def fill_with_headers(node, count, **arguments):
    channel = node.channel(confirms=False)
    channel.queue_declare("q", durable=True, arguments=arguments)
    for number in range(count):
        channel.basic_publish("", "q", b"%d" % number, pika.BasicProperties(delivery_mode=2, priority=number % 3, headers={"n": number}))
    until(lambda: node.queue("q")["messages"] == count)


def in_pages(api, **options):
    numbers, after = [], None
    while True:
        page = api.post(PATH, paged=True, after=after, **options)
        numbers += [int(message["payload"]) for message in page["items"]]
        if not (after := page["next"]):
            return numbers


def test_a_search_of_a_backlog_leaves_its_memory_as_it_was(node, api):
    fill_with_headers(node, 20_000)
    node.restart(signal.SIGTERM)
    before = node.queue("q")["memory"]
    assert [one["payload"] for one in api.post(PATH, selector="n = 5 or n = 9999 or n = 19999", count=10)] == ["5", "9999", "19999"]
    assert in_pages(api, count=777, selector="n >= 10") == list(range(10, 20_000))
    assert node.queue("q")["memory"] <= before


def test_pages_follow_the_priorities_and_end_with_the_process(node, api):
    fill_with_headers(node, 30, **{"x-max-priority": 2})
    assert in_pages(api, count=4) == sorted(range(30), key=lambda number: -(number % 3))
    after = api.post(PATH, paged=True)["next"]
    node.restart(signal.SIGTERM)
    for wrong in (after, "nonsense"):
        api.refused(409, "POST", PATH, paged=True, after=wrong)


def test_names_with_hyphens_are_quoted_and_binary_headers_are_base64(node, api):
    channel = node.channel()
    channel.queue_declare("q")
    channel.basic_publish("", "q", b"", pika.BasicProperties(headers={"x-first-death-reason": "rejected", "raw": b"\xff\x00", "a": 3, "b": 1}))
    assert 'write "x-first-death-reason"' in api.refused(400, "POST", PATH, selector="x-first-death-reason = 'rejected'")
    [message] = api.post(PATH, selector="\"x-first-death-reason\" = 'rejected' and a-b = 2")
    assert base64.b64decode(message["properties"]["headers"]["raw"]) == b"\xff\x00"
