"""Steps for the tests of message requests, on a single broker and in a cluster."""

import json
import urllib.request

import pika

from support.steps import wait_depth
from support.waiting import TIMEOUT


def fill(node, queue, count=0, first=0, **arguments):
    """Declares a durable queue, and adds persistent messages whose bodies are their numbers. Returns its path."""
    with node.connect() as connection:
        channel = connection.channel()
        channel.queue_declare(queue, durable=True, arguments=arguments)
        for number in range(first, first + count):
            if number == first + count - 1:
                # Its confirm means that all of them are on disk, so that a test can kill the broker.
                channel.confirm_delivery()
            priority = number % 3 if "x-max-priority" in arguments else None
            channel.basic_publish("", queue, b"%d" % number, pika.BasicProperties(delivery_mode=2, priority=priority))
        wait_depth(channel, queue, first + count)
    return f"queues/%2F/{queue}"


def pages(api, path, **fields):
    """All responses of a request that continues with `after`."""
    found = [api.post(path, **fields)]
    while found[-1]["next"] and not found[-1].get("stopped"):
        found.append(api.post(path, **fields | {"after": found[-1]["next"]}))
    return found


def browse(api, path, count=10_000, **fields):
    return [item for page in pages(api, f"{path}/browse", paged=True, count=count, **fields) for item in page["items"]]


def numbers(api, path, **fields):
    return [int(item["payload"]) for item in browse(api, path, **fields)]


def transfer(api, path, **fields):
    """The number of messages that a paged move, retry or discard takes."""
    found = pages(api, path, paged=True, **fields)
    assert found[-1]["stopped"] is None, found[-1]
    return sum(page["moved"] for page in found)


def download(api, path, message):
    body = bytearray()
    while len(body) < message["payload_bytes"]:
        fields = json.dumps({"id": message["id"], "offset": len(body)}).encode()
        request = urllib.request.Request(f"{api.server.http}/api/{path}/body", fields, api.login)
        with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
            part = response.read()
        assert 0 < len(part) <= 8 << 20
        body += part
    return body
