"""Steps for the tests of message requests, on a single broker and in a cluster."""

import json
import urllib.request

from support.waiting import TIMEOUT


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
