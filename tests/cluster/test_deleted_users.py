"""A user is deleted while a node is paused, so that the node has outdated users when it resumes."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.client import Client
from support.waiting import until

pytestmark = pytest.mark.extended


def test_a_node_with_outdated_users_commits_no_change_for_them(members):
    c1, c2, c3 = members.started(3)
    c1.api.add_user("ann", tags="administrator")
    c1.api.put("queues/%2F/orders", durable=True)
    ann = Client(c3, "ann:secret")
    c3.pause()
    c1.api.delete("users/ann")
    # Without the others, c3 cannot learn of the deletion before the request arrives.
    c1.pause(), c2.pause()
    c3.process.send_signal(signal.SIGCONT)
    changes = [
        ("PUT", "users/successor", {"password": "x", "tags": "administrator"}),
        ("PUT", "queues/%2F/orders/pause", {}),
        ("POST", "cluster/drain", {"name": "c2"}),
    ]
    with ThreadPoolExecutor(len(changes)) as pool:
        requests = [pool.submit(ann.request, *change) for change in changes]
        # Requests that change nothing keep working during an outage.
        assert c3.api.get("whoami")["name"] == "guest"
        until(lambda: c3.metrics()["fairlead_cluster_cut_off"] == 1, "the partition")
        for node in (c1, c2):
            node.process.send_signal(signal.SIGCONT)
        assert {request.result()[0] for request in requests} <= {401, 503}
    until(c3.is_ready, "the return of c3")
    c3.api.put("users/later", password="x", tags="")
    assert {it["name"] for it in c1.api.get("users")} == {"guest", "later"}
