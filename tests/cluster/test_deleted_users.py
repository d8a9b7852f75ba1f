"""A user is deleted while a node is paused, so that the node has outdated users when it resumes."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from cluster.members import start, together
from support.backups import Backups
from support.client import Client
from support.waiting import pump_until, until

pytestmark = pytest.mark.extended


@pytest.fixture
def nodes(members):
    """Three nodes whose configuration defines the administrator guest."""
    nodes = members.planned(3, node_timeout="300 s")
    for node in nodes:
        node.settings["users"] = [{"name": "guest", "password": "guest", "tags": ["administrator"]}]
    return together(*start(*nodes))


def connect_as_ann(node):
    return node.connect(credentials=pika.PlainCredentials("ann", "secret"))


def test_a_partitioned_node_admits_only_users_of_its_configuration(nodes):
    c1, c2, c3 = nodes
    c1.api.add_user("ann")
    channel = connect_as_ann(c3).channel()
    c1.pause(), c2.pause()
    until(lambda: c3.metrics()["fairlead_cluster_cut_off"] == 1, "the partition")
    with pytest.raises(pika.exceptions.AMQPConnectionError, match="majority"):
        connect_as_ann(c3)
    assert c3.connect().is_open and c3.api.get("whoami")["name"] == "guest"
    with ThreadPoolExecutor(1) as pool:
        listing = pool.submit(Client(c3, "ann:secret").request, "GET", "queues")
        with pytest.raises(pika.exceptions.AMQPError):
            channel.exchange_declare("late", durable=True)
        assert listing.result()[0] == 503
    for node in (c1, c2):
        node.process.send_signal(signal.SIGCONT)
    until(c3.is_ready, "the return of c3")
    connect_as_ann(c3).channel().exchange_declare("later", durable=True)
    assert {"late", "later"} & {it["name"] for it in c3.api.get("exchanges")} == {"later"}


@pytest.mark.long
def test_a_node_that_catches_up_by_a_snapshot_notices_a_replaced_user(nodes):
    c1, c2, c3 = nodes
    c1.api.add_user("ann")
    connection = connect_as_ann(c3)
    c3.pause()
    until(lambda: c1.status()["leader"] not in (None, "c3") and c1.states()["c3"] == "silent", "c3 is missed")
    c1.api.delete("users/ann")
    c1.api.add_user("ann")
    channel = c1.channel()
    for number in range(4500):
        channel.exchange_bind("amq.fanout", "amq.direct", str(number))
    until(lambda: all(node.status()["log_entries"] < 4000 for node in (c1, c2)), "the logs are purged")
    c3.process.send_signal(signal.SIGCONT)
    c3.logs("snapshot of the Raft log")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="was deleted"):
        pump_until(connection, lambda: False, "the connection's end")


def test_a_node_with_outdated_users_commits_no_change_for_them(nodes):
    c1, c2, c3 = nodes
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
        # The users of the configuration keep working during an outage.
        assert c3.api.get("whoami")["name"] == "guest"
        until(lambda: c3.metrics()["fairlead_cluster_cut_off"] == 1, "the partition")
        for node in (c1, c2):
            node.process.send_signal(signal.SIGCONT)
        assert {request.result()[0] for request in requests} <= {401, 503}
    until(c3.is_ready, "the return of c3")
    c3.api.put("users/later", password="x", tags="")
    assert {it["name"] for it in c1.api.get("users")} == {"guest", "later"}


def test_no_node_imports_a_deleted_user_again(members, tmp_path):
    file = tmp_path / "definitions.json"
    users = [{"name": name, "password": "guest", "tags": "administrator"} for name in ("guest", "fired")]
    file.write_text(json.dumps({"users": users}))
    c1, c2, c3 = nodes = members.planned(3)
    for node in nodes:
        node.settings["definitions"] = file
    together(*start(*nodes))
    c1.api.delete("users/fired")
    file.write_text(json.dumps({"users": [*users, {"name": "hired", "password": "x", "tags": ""}]}))
    c2.restart(signal.SIGTERM)
    together(*nodes)
    # The third node has no record of this user, as a new node has none of any.
    c1.api.delete("users/hired")
    c3.restart(signal.SIGTERM)
    together(*nodes)
    assert [it["name"] for it in c3.api.get("users")] == ["guest"]


def test_a_node_with_an_older_list_of_users_takes_no_permission_away(nodes):
    def restart(node, password):
        node.settings["users"][1:] = [{"name": "ann", "password": password}] if password else []
        node.restart(signal.SIGTERM)
        together(*nodes)

    def permitted():
        return [it["user"] for it in c1.api.get("permissions")]

    c1, c2, c3 = nodes
    for node in nodes:
        restart(node, "first")
    c1.api.put("permissions/%2F/ann", configure=".*", write=".*", read=".*")
    restart(c3, None)
    # The others change the password while one node lacks the name.
    for node in nodes:
        restart(node, "secret")
    assert permitted() == ["ann"]
    connect_as_ann(c3).close()
    for node in nodes:
        restart(node, None)
    restart(c2, "another")
    until(lambda: "ann" not in [it["user"] for it in c2.api.get("permissions")], "the end of the permission")


def test_a_change_of_the_definitions_file_is_applied_by_one_node_only(members, tmp_path):
    def write(read):
        permission = {"user": "guest", "vhost": "/", "configure": "", "write": "", "read": read}
        users = [{"name": "guest", "password": "guest", "tags": "administrator"}]
        file.write_text(json.dumps({"users": users, "permissions": [permission]}))

    def read_after_restart(node):
        node.restart(signal.SIGTERM)
        together(*nodes)
        return node.api.get("permissions")[0]["read"]

    file = tmp_path / "definitions.json"
    write("^first")
    c1, c2, _ = nodes = members.planned(3)
    for node in nodes:
        node.settings["definitions"] = file
    together(*start(*nodes))
    write(".*")
    assert read_after_restart(c1) == ".*"
    c1.api.put("permissions/%2F/guest", configure="", write="", read="^narrow")
    assert read_after_restart(c2) == "^narrow"
    # The third node still has the record of the first file, which must not prevent the return to it.
    write("^first")
    assert read_after_restart(c1) == "^first"


def test_a_node_that_was_down_notices_a_reused_name(nodes):
    c1, c2, c3 = nodes
    for node in nodes:
        node.settings["users"].append({"name": "ann", "password": "first"})
        node.restart(signal.SIGTERM)
        together(*nodes)
    c1.api.put("permissions/%2F/ann", configure=".*", write=".*", read=".*")
    for node in (c1, c2):
        node.settings["users"].pop()
        node.restart(signal.SIGTERM)
        node.logs("a stored permission has no user")
    c3.settings["users"][-1]["password"] = "another"
    c3.restart(signal.SIGTERM)
    together(*nodes)
    assert c3.api.get("permissions") == []


def test_a_restored_broker_follows_the_files_since_the_backup(members, make_node, tmp_path):
    def write(password):
        file.write_text(json.dumps({"users": [{"name": "app", "password": password, "tags": "management"}]}))

    file, admin = tmp_path / "definitions.json", {"name": "guest", "password": "guest", "tags": ["administrator"]}
    write("leaked")
    nodes = members.planned(3)
    for node in nodes:
        node.settings |= {"definitions": file, "users": [admin, {"name": "ann", "password": "first"}]}
    together(*start(*nodes))
    nodes[0].api.put("permissions/%2F/ann", configure=".*", write=".*", read=".*")
    backups = Backups(tmp_path / "backups")
    backups.create(nodes[0], *(f"--node-url={it.name}={it.http}" for it in nodes))
    write("rotated")
    restored = make_node(json.dumps({"definitions": str(file), "users": [admin]}))
    backups.restore(restored)
    restored.start()
    assert [Client(restored, f"app:{it}").request("GET", "whoami")[0] for it in ("leaked", "rotated")] == [401, 200]
    until(lambda: "a stored permission has no user" in restored.log(), "the record of the removal")
    restored.configure(json.dumps({"users": [admin, {"name": "ann", "password": "another"}]}))
    restored.restart(signal.SIGTERM)
    assert Client(restored).get("permissions") == []
