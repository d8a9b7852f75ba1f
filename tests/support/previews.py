"""Steps and scenarios for the tests of previews, on a single broker and in a cluster."""

from support.messages import numbers, transfer
from support.publishing import fill
from support.waiting import until


class Previewed:
    """A request whose dry run was made. Indexing reads the preview."""

    def __init__(self, api, method, path, /, **body):
        self.api, self.method, self.path, self.body = api, method, path, body or None
        self.preview = api.accepted(method, f"{path}?dry_run=true", self.body)["preview"]
        self.counts = (self["would_lose"], self["would_dead_letter"])

    def __getitem__(self, key):
        return self.preview[key]

    def confirm(self):
        return self.api.accepted(self.method, f"{self.path}?confirm={self['confirm']}", self.body)

    def is_outdated(self):
        status, answer = self.api.request(self.method, f"{self.path}?confirm={self['confirm']}", self.body)
        return status == 409 and answer["error"] == "preview_outdated"


def hold(node, queue, count):
    """A channel that holds the first messages of a queue until it is closed."""
    channel = node.channel()
    assert all(channel.basic_get(queue)[0] for _ in range(count))
    return channel


def wait_for_empty_buffer(api, path, exchange):
    """A bridge can report its backlog before it has bound its buffer to the exchange."""
    bindings, suffix = f"exchanges/%2F/{exchange}/bindings/source", "." + path.rsplit("/", 1)[1]
    until(lambda: any(it["destination"].endswith(suffix) for it in api.get(bindings)), "the binding of the buffer")
    until(lambda: api.request("GET", path)[1].get("backlog") == 0, "the empty buffer")


def check_only_counted_messages_are_taken(node, api, name, action, count=105, **arguments):
    path = fill(node, name, count, **arguments)
    worker = hold(node, name, 20)
    held = numbers(api, path, state="unacknowledged")
    page = api.post(f"{path}/browse", paged=True, truncate=1)
    purge = action == "purge" and Previewed(api, "DELETE", f"{path}/contents")
    worker.close()
    fill(node, name, 2, first=count, **arguments)
    if purge:
        assert purge["would_lose"] == purge.confirm()["messages"] == count - 20
        assert purge.confirm() == {"messages": 0}
    else:
        fill(node, f"{name}.target")
        fields = {"destination": f"{name}.target"} if action == "move" else {}
        assert transfer(api, f"{path}/{action}", until=page["until"], **fields) == page["items"][0]["message_count"] == count - 20
    assert (sorted(numbers(api, path)), page["unacknowledged"]) == (sorted([*held, count, count + 1]), 20)


def check_a_grown_queue_is_not_deleted(node, api, name, **arguments):
    path = fill(node, name, 5, **arguments)
    worker = hold(node, name, 2)
    first = Previewed(api, "DELETE", path)
    worker.basic_publish("", name, b"5")
    assert first.counts == (5, 0) and first.is_outdated()
    until(lambda: api.get(path)["messages"] == 6)
    second = Previewed(api, "DELETE", path)
    second.confirm()
    until(lambda: api.request("GET", path)[0] == 404)
    fill(node, name, 1, **arguments)
    assert second.is_outdated() and numbers(api, path) == [0]
