"""Access that ends, or is never given, without any setting; and the ways back in for an administrator."""

import json
import signal
import socket
import subprocess
import time

import pika
import pytest
from proton.reactor import DurableSubscription
from proton.utils import BlockingConnection, ConnectionClosed

from operations.security.broker import ALL, PASSWORD, api, basic, bearer, user
from operations.security.faces import DONE, PROTOCOLS, Amqp091, outcome, round_trip
from operations.security.issuers import EVERYTHING
from protocols.stomp.wire import Stomp
from support.client import Client
from support.mqtt import Mqtt
from support.node import binary
from support.waiting import TIMEOUT, until

BRIDGE = {"from": {"queue": "source"}, "to": {"queue": "target"}}


def ctl(node, *arguments):
    """Runs `fairlead ctl` as the broker's own account would, with neither a URL nor a user."""
    command = [binary(), "--data-dir", node.folder / "data", "ctl", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True).stdout


def test_local_clients_change_nothing_once_the_broker_has_its_own_users(node):
    guest, nobody = Client(node), Client(node, None)
    guest.put("queues/%2F/orders")
    changes = [("DELETE", "queues/%2F/orders/contents"), ("DELETE", "connections/absent"), ("DELETE", "branches/%2F/x"), ("POST", "journal/snapshot")]
    assert 401 not in [nobody.request(*change)[0] for change in changes]
    guest.add_user("app")
    assert [nobody.request(*change)[0] for change in changes] == [401] * 4
    assert nobody.get("queues")[0]["name"] == "orders"
    assert "orders" in ctl(node, "purge", "orders")


@pytest.mark.parametrize(
    "change",
    [
        ("PUT", "users/guest", {"tags": "management"}),
        ("PUT", "users/guest", {"password": ""}),
        ("DELETE", "users/guest"),
        ("POST", "users/bulk-delete", {"users": ["app", "guest"]}),
        ("POST", "definitions", {"users": [{"name": "app", "tags": "monitoring"}, {"name": "guest", "tags": ""}]}),
    ],
    ids=["tag", "password", "delete", "bulk", "import"],
)
def test_the_last_administrator_stays(node, change):
    guest = Client(node)
    guest.add_user("app")
    before = guest.get("users")
    status, answer = guest.request(*change)[:2]
    assert status == 400 and "another administrator" in str(answer)
    assert guest.get("users") == before
    guest.put("users/root", tags="administrator")
    assert guest.request(*change)[0] == 400, "root has no password"
    guest.add_user("root", tags="administrator")
    assert guest.request(*change)[0] < 300


def test_an_import_cannot_take_the_passwords_of_all_administrators(node):
    guest = Client(node)
    guest.add_user("root", tags="administrator")
    assert guest.request("POST", "definitions", {"users": [{"name": name, "password_hash": ""} for name in ("root", "guest")]})[0] == 400
    assert Client(node, "root:secret").get("whoami")["name"] == "root"
    guest.delete("users/root")
    successor = {"name": "next", "password": "secret", "tags": "administrator"}
    assert guest.request("POST", "definitions", {"users": [successor, {"name": "guest", "tags": ""}]})[0] == 200


def test_a_guest_that_a_list_of_users_has_removed_never_returns(start):
    broker = start()
    users = broker.restart_without_users()
    assert broker.request("GET", "/api/whoami", headers=basic("guest", "guest"))[0] == 200
    broker.settings["users"] = users
    broker.reload()
    broker.logged("stored user or permissions replaced by the configuration", user="guest")
    broker.restart_without_users()
    assert broker.request("GET", "/api/whoami", headers=basic("guest", "guest"))[0] == 401


def test_one_start_with_a_wrong_list_of_users_loses_no_permission_or_bridge(start):
    broker = start(users=[user("ann", tags=["policymaker"])])
    broker.permit("ann")
    for queue in ("source", "target"):
        broker.admin("PUT", "queues", "/", queue, durable=True)
    assert broker.request("PUT", api("bridges", "/", "b"), BRIDGE, basic("ann"))[0] == 201
    ann = broker.settings["users"].pop()
    broker.configure(broker.as_yaml())
    broker.restart(signal.SIGTERM)
    broker.logged("a stored permission has no user", user="ann", vhost="/")
    broker.settings["users"].append(ann)
    broker.reload()
    until(lambda: broker.admin("GET", "bridges", "/", "b")["state"] == "running", "the bridge's start")
    assert [it["user"] for it in broker.admin("GET", "permissions")] == ["ann"]


@pytest.mark.parametrize("how", ["reload", "restart"])
@pytest.mark.parametrize("tag", ["policymaker", "administrator"])
def test_a_name_that_returns_with_another_password_is_another_user(start, how, tag):
    def apply():
        if how == "reload":
            broker.reload()
        else:
            broker.configure(broker.as_yaml())
            broker.restart(signal.SIGTERM)

    def permitted():
        return [it["user"] for it in broker.admin("GET", "permissions")]

    broker = start(users=[user("ann", tags=[tag])])
    broker.permit("ann")
    for queue in ("source", "target"):
        broker.admin("PUT", "queues", "/", queue, durable=True)
    assert broker.request("PUT", api("bridges", "/", "b"), BRIDGE, basic("ann"))[0] == 201
    broker.settings["users"][-1]["password"] = "rotated"
    apply()
    until(lambda: broker.request("GET", "/api/whoami", headers=basic("ann", "rotated"))[0] == 200, "the password")
    assert permitted() == ["ann"]
    ann = broker.settings["users"].pop()
    apply()
    broker.logged("a stored permission has no user", user="ann", vhost="/")
    broker.settings["users"].append(ann | {"password": "another"})
    apply()
    broker.logged("a name has returned with another password", user="ann")
    assert permitted() == [] and ".*" in str(broker.lines("a name has returned with another password"))
    until(lambda: "was deleted" in str(broker.admin("GET", "bridges", "/", "b").get("error")), "the bridge's error")
    broker.permit("ann")
    assert broker.request("PUT", api("bridges", "/", "b"), BRIDGE, basic("ann", "another"))[0] in (201, 204)
    broker.restart(signal.SIGTERM)
    until(lambda: broker.admin("GET", "bridges", "/", "b")["state"] == "running", "the new user's bridge")
    assert permitted() == ["ann"]


@pytest.mark.parametrize("keeps_file", [True, False])
def test_a_list_of_users_deletes_the_default_guest_of_a_definitions_file(start, tmp_path, keeps_file):
    def status():
        return broker.request("GET", "/api/whoami", headers=basic("guest", "guest"))[0]

    guest = {"name": "guest", "password": "guest", "tags": ["administrator"]}
    (file := tmp_path / "definitions.json").write_text(json.dumps({"users": [guest]}))
    broker = start()
    broker.settings["definitions"] = str(file)
    users = broker.restart_without_users()
    assert status() == 200
    broker.settings["users"] = users
    if not keeps_file:
        del broker.settings["definitions"]
    broker.configure(broker.as_yaml())
    for _ in range(2):
        broker.restart(signal.SIGTERM)
        assert status() == 401
    broker.admin("PUT", "users", "guest", password="guest", tags="management")
    broker.restart(signal.SIGTERM)
    assert status() == 200


def relist(broker, *users):
    """Reloads with these users beside the administrator, and waits until they are listed."""
    reloads = len(broker.lines("configuration reloaded"))
    broker.settings["users"][1:] = users
    broker.reload()
    until(lambda: len(broker.lines("configuration reloaded")) > reloads, "the reload")


def test_the_bridge_of_an_earlier_user_never_runs_for_a_later_one(start):
    def is_stopped():
        return "was deleted" in str(broker.admin("GET", "bridges", "/", "b").get("error"))

    ann = user("ann", tags=["administrator"])
    broker = start(users=[ann])
    for queue in ("source", "target"):
        broker.admin("PUT", "queues", "/", queue, durable=True)
    assert broker.request("PUT", api("bridges", "/", "b"), BRIDGE, basic("ann"))[0] == 201
    relist(broker)
    until(is_stopped, "the bridge's end")
    message = {"routing_key": "source", "payload": "x", "payload_encoding": "string", "properties": {"delivery_mode": 2}}
    broker.admin("POST", "exchanges", "/", "amq.default", "publish", **message)
    relist(broker, ann | {"password": "second"})
    broker.logged("a name has returned with another password", user="ann")
    # A stored user of the name takes the place of the second user's id.
    relist(broker)
    broker.add_user("ann")
    relist(broker, ann | {"password": "second"})
    broker.restart(signal.SIGTERM)
    until(is_stopped, "the bridge's error")
    assert [broker.admin("GET", "queues", "/", it)["messages"] for it in ("source", "target")] == [1, 0]


def test_a_name_that_returns_with_another_password_keeps_its_restrictions(start):
    broker = start(users=[user("ann", permissions=[ALL])])
    broker.admin("PUT", "topic-permissions", "/", "ann", exchange="amq.topic", write="^a", read="^a")
    relist(broker)
    relist(broker, user("ann", permissions=[ALL]) | {"password": "another"})
    broker.logged("a name has returned with another password", user="ann")
    assert [it["write"] for it in broker.admin("GET", "topic-permissions")] == ["^a"]


def test_stored_permissions_that_the_file_has_replaced_never_return(start):
    broker = start(users=[user("ann")])
    broker.permit("ann")
    for exchange in ("amq.topic", "other"):
        broker.admin("PUT", "topic-permissions", "/", "ann", exchange=exchange, write=".*", read=".*")
    topic = {"vhost": "/", "exchange": "amq.topic", "write": "^a", "read": "^a"}
    relist(broker, user("ann", permissions=[{"vhost": "/", "read": "^own$"}], topic_permissions=[topic]))
    broker.logged("stored user or permissions replaced by the configuration", user="ann")
    exported = broker.admin("GET", "definitions")["topic_permissions"]
    assert [(it["exchange"], it["write"]) for it in exported] == [("amq.topic", "^a"), ("other", ".*")]
    relist(broker, user("ann"))
    assert broker.admin("GET", "permissions") == []


def test_an_export_leaves_out_the_permissions_for_a_missing_virtual_host(start):
    export = start(users=[user("ann", permissions=[ALL | {"vhost": "later"}])]).admin("GET", "definitions")
    assert "the permissions of user 'ann' in virtual host 'later', which does not exist" in export["incomplete"]
    assert start().request("POST", "/api/definitions", export, basic("admin"))[0] == 200


def test_one_start_with_a_wrong_definitions_file_undoes_no_revocation(start, tmp_path):
    users = [{"name": name, "password": PASSWORD, "tags": "management"} for name in ("ann", "fired")]
    right = json.dumps({"users": users, "permissions": [ALL | {"user": "ann", "vhost": "/"}]})
    (file := tmp_path / "definitions.json").write_text(right)
    broker = start(definitions=file)
    broker.admin("DELETE", "users", "fired")
    broker.admin("PUT", "users", "ann", password="rotated", tags="management")
    broker.permit("ann", read="^own$")
    without_passwords = json.dumps({"users": [{"name": "ann"}]})
    for text in ('{"queues": []}', right, without_passwords, right):
        file.write_text(text)
        broker.restart(signal.SIGTERM)
    assert [it["name"] for it in broker.admin("GET", "users")] == ["admin", "ann"]
    assert [it["read"] for it in broker.admin("GET", "permissions")] == ["^own$"]
    assert broker.request("GET", "/api/whoami", headers=basic("ann", "rotated"))[0] == 200


def test_a_user_that_leaves_the_list_does_not_return_from_the_definitions_file(start, tmp_path):
    (file := tmp_path / "definitions.json").write_text(json.dumps({"users": [user("ann", tags=["management"])]}))
    broker = start(users=[user("ann")], definitions=file)
    relist(broker)
    broker.restart(signal.SIGTERM)
    assert broker.request("GET", "/api/whoami", headers=basic("ann"))[0] == 401


def test_repeated_entries_of_a_definitions_file_stay_deleted(start, tmp_path):
    users = [user("ann"), user("twice", tags=["administrator"]), user("twice", tags=[])]
    permissions = [ALL | {"user": "ann", "vhost": "/", "read": read} for read in (".*", "^own")]
    (file := tmp_path / "definitions.json").write_text(json.dumps({"users": users, "permissions": permissions}))
    broker = start(definitions=file)
    assert [it["read"] for it in broker.admin("GET", "permissions")] == ["^own"]
    broker.admin("DELETE", "permissions", "/", "ann")
    broker.admin("DELETE", "users", "twice")
    broker.restart(signal.SIGTERM)
    assert [it["name"] for it in broker.admin("GET", "users")] == ["admin", "ann"]
    assert broker.admin("GET", "permissions") == []


def test_a_restriction_of_the_definitions_file_returns_for_a_user_that_exists(start, tmp_path):
    topic = {"vhost": "/", "exchange": "amq.topic", "write": "^own", "read": "^own"}
    (file := tmp_path / "definitions.json").write_text(json.dumps({"topic_permissions": [topic | {"user": "ann"}]}))
    broker = start(users=[user("ann", permissions=[ALL], topic_permissions=[topic])], definitions=file)
    relist(broker, user("ann", permissions=[ALL]))
    broker.restart(signal.SIGTERM)
    assert [it["write"] for it in broker.admin("GET", "topic-permissions")] == ["^own"]


@pytest.mark.parametrize("tags", ["administrator", "management"])
def test_an_imported_guest_keeps_its_restrictions(start, node, tags):
    old = start()
    old.admin("PUT", "users", "guest", password="guest", tags=tags)
    old.permit("guest")
    old.admin("PUT", "vhosts", "pay")
    assert Client(node).request("POST", "definitions", old.admin("GET", "definitions"))[0] == 200
    for _ in range(2):
        assert node.connect().is_open
        with pytest.raises(pika.exceptions.ProbableAccessDeniedError):
            node.connect(virtual_host="pay")
        node.restart(signal.SIGKILL)


def test_a_definitions_file_restricts_guest_when_it_gains_the_field(node, tmp_path):
    Client(node).put("users/guest", password="changed")
    Client(node, "guest:changed").put("vhosts/pay")
    node.configure(f"definitions: {(file := tmp_path / 'definitions.json')}\n")
    for is_restricted in (False, True):
        file.write_text(json.dumps({"users": [{"name": "guest", "password": "changed", "fairlead_restricted": is_restricted}]}))
        node.restart(signal.SIGTERM)
        assert Client(node, "guest:changed").get("users/guest").get("unrestricted", False) != is_restricted


def test_the_buffer_of_a_deleted_users_bridge_goes_with_the_bridge(start):
    broker = start()
    broker.add_user("ann", tags="policymaker")
    broker.admin("PUT", "queues", "/", "target")
    definition = {"from": {"exchange": "amq.topic", "keys": ["#"]}, "to": {"queue": "target"}}
    assert broker.request("PUT", api("bridges", "/", "b"), definition, basic("ann"))[0] == 201
    until(lambda: len(broker.admin("GET", "queues")) == 2, "the buffer")
    broker.admin("DELETE", "users", "ann")
    until(lambda: "was deleted" in str(broker.admin("GET", "bridges", "/", "b").get("error")), "the bridge's error")
    broker.admin("DELETE", "bridges", "/", "b")
    until(lambda: len(broker.admin("GET", "queues")) == 1, "the deletion of the buffer")


def test_the_first_import_of_a_definitions_file_changes_existing_users(start, tmp_path):
    broker = start()
    broker.add_user("ann", tags="administrator")
    definitions = {
        "users": [{"name": "ann", "password": "rotated", "tags": "management"}],
        "permissions": [ALL | {"user": "ann", "vhost": "/", "read": "^own"}],
    }
    (file := tmp_path / "definitions.json").write_text(json.dumps(definitions))
    broker.settings["definitions"] = str(file)
    broker.configure(broker.as_yaml())
    broker.restart(signal.SIGTERM)
    assert broker.request("GET", "/api/whoami", headers=basic("ann"))[0] == 401
    assert broker.request("GET", "/api/whoami", headers=basic("ann", "rotated"))[1]["tags"] == ["management"]
    assert [it["read"] for it in broker.admin("GET", "permissions")] == ["^own"]


def test_a_user_with_the_name_of_the_socket_has_none_of_its_rights(node):
    ctl(node, "users", "set", "(socket)", "--password", "secret", "--tags", "administrator")
    ctl(node, "users", "delete", "guest")
    assert Client(node, "(socket):secret").request("DELETE", "users/(socket)")[0] == 400


def test_a_reload_keeps_the_list_of_users_also_beside_definitions(start, tmp_path):
    (file := tmp_path / "definitions.json").write_text('{"queues": []}')
    broker = start(definitions=file)
    del broker.settings["users"]
    broker.reload()
    broker.logged("configuration not reloaded")
    assert broker.admin("GET", "whoami")["name"] == "admin"


def test_a_configured_administrator_without_a_password_does_not_replace_the_last_one(start):
    broker = start()
    broker.add_user("root", tags="administrator")
    broker.settings["users"] = [{"name": "certificate", "passwordless": True, "tags": ["administrator"]}]
    broker.configure(broker.as_yaml())
    broker.restart(signal.SIGTERM)
    assert broker.request("DELETE", api("users", "root"), headers=basic("root"))[0] == 400


def test_an_imported_bridge_keeps_the_permissions_of_its_user(start):
    old, new = start(), start()
    for name in ("tenant", "fired"):
        old.add_user(name, tags="policymaker", read="^own")
        assert old.request("PUT", api("bridges", "/", name), BRIDGE, basic(name))[0] == 201
    old.admin("PUT", "bridges", "/", "plain", **BRIDGE)
    old.admin("DELETE", "users", "fired")
    old.add_user("fired", tags="policymaker")
    for queue in ("source", "target"):
        old.admin("PUT", "queues", "/", queue)
    export = old.admin("GET", "definitions")
    assert "bridge 'fired' in virtual host '/', whose owner has no access" in export["incomplete"]
    status, report = new.request("POST", "/api/definitions?start_bridges=true", export, basic("admin"))
    assert status == 200 and [it.split("'")[1] for it in report["left_out"] if "fairlead_owner" in it] == ["fired"]
    until(lambda: "is refused" in str(new.admin("GET", "bridges", "/", "tenant").get("error")), "the refusal")
    until(lambda: new.admin("GET", "bridges", "/", "plain")["state"] == "running", "the administrator's bridge")
    new.admin("DELETE", "users", "tenant")
    assert "bridge 'tenant' in virtual host '/'" in new.admin("POST", "definitions", **export)["changed"]


@pytest.mark.parametrize("headers", [{}, {"durable": "true", "auto-delete": "false"}, {"x-queue-name": "named"}])
def test_a_withdrawn_topic_ends_a_stomp_subscription(broker, name, headers):
    broker.add_user(name)
    with socket.create_connection(("127.0.0.1", broker.port), TIMEOUT) as stream:
        client = Stomp(stream).greet(headers={"login": name, "passcode": PASSWORD})
        client.expect("CONNECTED")
        client.post("SUBSCRIBE", {"destination": "/topic/secret.#", "id": name, "receipt": "1"} | headers)
        client.expect("RECEIPT")
        broker.admin("PUT", "topic-permissions", "/", name, exchange="amq.topic", write=".*", read="^own")
        client.error("secret")


@pytest.mark.parametrize("face", PROTOCOLS)
def test_a_withdrawn_topic_ends_an_exclusive_queue_without_a_consumer(broker, connect, name, face):
    broker.add_user(name)
    client = connect(face, broker, name)
    if face is Amqp091:
        client.channel.queue_declare(name, exclusive=True)
    else:
        client.command("queue_declare", queue=name, exclusive=True, auto_delete=True)
    client.bind("amq.topic", name, "secret.#")
    broker.admin("PUT", "topic-permissions", "/", name, exchange="amq.topic", write=".*", read="^own")
    assert client.await_close() == face.CLOSED


def test_a_withdrawn_topic_ends_a_durable_subscription_of_amqp_1_0(broker, name):
    broker.add_user(name)
    connection = BlockingConnection(f"127.0.0.1:{broker.port}", user=name, password=PASSWORD, timeout=TIMEOUT)
    try:
        receiver = connection.create_receiver("/exchanges/amq.topic/secret.x", name=name, options=DurableSubscription())
        broker.admin("PUT", "topic-permissions", "/", name, exchange="amq.topic", write=".*", read="^own")
        with pytest.raises(ConnectionClosed, match="secret"):
            receiver.receive(TIMEOUT)
    finally:
        connection.close()


def test_a_token_cannot_close_the_connections_of_the_user_with_its_name(start, issuer):
    broker = start(token_issuers=[issuer.entry()])
    broker.add_user("ann")
    for name, status in [("ann", 403), ("bob", 204)]:
        login = bearer(issuer.token(sub=name, scope="fairlead.tag:management"))
        assert broker.request("DELETE", api("connections", "username", name), headers=login)[0] == status


def test_the_socket_regains_access_without_any_administrator(node):
    ctl(node, "users", "delete", "guest")
    node.restart(signal.SIGKILL)
    assert Client(node).request("GET", "whoami")[0] == 401
    ctl(node, "users", "set", "root", "--password", "secret", "--tags", "administrator")
    assert [it["name"] for it in Client(node, "root:secret").get("users")] == ["root"]


def test_a_new_user_inherits_nothing_from_a_configured_one(start):
    broker = start(users=[user("ann")])
    broker.permit("ann")
    broker.admin("PUT", "topic-permissions", "/", "ann", exchange="amq.topic", write="^a", read="^a")
    broker.admin("PUT", "user-limits", "ann", "max-connections", value=1)
    broker.settings["users"].pop()
    broker.reload()
    until(lambda: len(broker.admin("GET", "users")) == 1, "the reload")
    broker.admin("PUT", "users", "ann", password=PASSWORD)
    assert [broker.admin("GET", it) for it in ("permissions", "topic-permissions", "user-limits")] == [[], [], []]


def test_a_new_user_does_not_inherit_the_bridges_of_its_name(start):
    broker = start()
    broker.add_user("ann", tags="administrator")
    assert broker.request("PUT", api("bridges", "/", "b"), BRIDGE, basic("ann"))[0] == 201
    broker.admin("DELETE", "users", "ann")
    broker.add_user("ann", tags="administrator")
    broker.restart(signal.SIGTERM)
    until(lambda: "was deleted" in str(broker.admin("GET", "bridges", "/", "b").get("error")), "the bridge's error")


def test_the_bridge_of_a_token_runs_only_if_a_setting_accepts_it(start, issuer):
    broker = start(token_issuers=[issuer.entry()], bridges={})
    for queue in ("source", "target"):
        broker.admin("PUT", "queues", "/", queue)
    login = bearer(issuer.token(scope="fairlead.tag:administrator"))
    status, answer = broker.request("PUT", api("bridges", "/", "b"), BRIDGE, login)
    assert status == 400 and "bridges.outlive_logins" in answer["reason"]
    broker.settings["bridges"] = {"outlive_logins": True}
    broker.reload()
    until(lambda: broker.request("PUT", api("bridges", "/", "b"), BRIDGE, login)[0] == 201, "the reload")
    until(lambda: broker.admin("GET", "bridges", "/", "b")["state"] == "running", "the bridge's start")
    broker.settings["bridges"] = {}
    broker.reload()
    until(lambda: "outlive_logins" in str(broker.admin("GET", "bridges", "/", "b").get("error")), "the bridge's end")


def test_a_token_can_prove_only_the_name_of_a_user(start, connect, issuer):
    broker = start(token_issuers=[issuer.entry(permissions="internal")])
    broker.add_user("alice", configure="^alice")
    round_trip(connect(Amqp091, broker, "", issuer.token(sub="alice", scope=None)), "alice")
    assert outcome(connect(Amqp091, broker, "", issuer.token(sub="alice", scope=EVERYTHING)).declare_queue, "bob") == Amqp091.FORBIDDEN
    assert outcome(connect, Amqp091, broker, "", issuer.token(sub="bob")) == Amqp091.NO_LOGIN


@pytest.mark.parametrize("face", PROTOCOLS)
def test_a_new_password_can_close_the_connections(broker, connect, name, face):
    broker.add_user(name)
    client = connect(face, broker, name)
    broker.admin("PUT", "users", name, password="second")
    assert outcome(client.declare_queue, name) == DONE
    ctl(broker, "users", "set", name, "--password", "third", "--close-connections")
    assert client.await_close() == ("connection", 320)


def test_a_rate_limit_is_smooth_and_shown(broker, connect, name):
    broker.add_user(name)
    broker.admin("PUT", "queues", "/", name)
    broker.admin("PUT", "user-limits", name, "max-publish-rate", value=20)
    began = time.monotonic()
    channel = (flood := connect(Amqp091, broker, name)).connection.channel()
    for _ in range(2000):
        channel._impl.basic_publish("", name, b"x")
    channel._flush_output()

    def has_arrived(wanted):
        count = broker.admin("GET", "queues", "/", name)["messages"]
        # A second's worth may come at once, and a tenth of that beyond the limit.
        assert count <= 20 * (time.monotonic() - began + 1.2)
        return count >= wanted

    until(lambda: has_arrived(50), "messages at the permitted rate")
    until(lambda: broker.connection_of(name)["state"] == "limited", "the state")
    broker.admin("DELETE", "user-limits", name, "max-publish-rate")
    round_trip(flood, f"{name}-other")
    assert broker.admin("GET", "queues", "/", name)["messages"] == 2000


@pytest.mark.parametrize("change", [None, "topic", "user"])
def test_a_waiting_will_needs_its_permission_when_it_is_due(start, change):
    broker = start()
    broker.add_user("device")
    with Mqtt(broker.port) as device:
        device.connect("door", stored=True, user="device", password=PASSWORD, will={"topic": "status", "retain": True, "will_delay": 3000})
    until(lambda: not broker.admin("GET", "connections"), "the end of the connection")
    broker.restart(signal.SIGTERM)
    if change == "topic":
        broker.admin("PUT", "topic-permissions", "/", "device", exchange="amq.topic", write="^other$", read=".*")
    elif change == "user":
        broker.admin("DELETE", "users", "device")
        broker.add_user("device")
    with Mqtt(broker.port) as successor:
        # A new session makes the will of the old one due.
        assert successor.connect("door", user="admin", password=PASSWORD).reason == 0
        successor.subscribe("status")
        assert successor.payloads() == ([] if change else [b"gone"])
    assert len(broker.lines("a will is discarded", user="device")) == bool(change)


def test_topic_permissions_keep_a_user_out_of_the_sessions_of_others(broker, name):
    broker.add_user(name)
    with Mqtt(broker.port) as owner:
        owner.connect(name, stored=True, user="admin", password=PASSWORD)
        owner.subscribe("secrets/#")
        owner.publish("secrets/door", b"1234", retain=True)
    [session] = [it["name"] for it in broker.admin("GET", "queues") if name in it["name"]]

    def statuses():
        return [broker.request("POST", api("queues", "/", it, "browse"), {}, basic(name))[0] for it in (session, "amq.mqtt.retained")]

    assert statuses() == [200, 200]
    broker.admin("PUT", "topic-permissions", "/", name, exchange="amq.topic", write=".*", read="^own")
    assert statuses() == [403, 403]


def test_a_scrape_without_the_token_sees_no_names(start, tmp_path):
    (file := tmp_path / "token").write_text("")
    broker = start(metrics={"token_file": file})
    broker.admin("PUT", "vhosts", "tenant")
    broker.admin("PUT", "queues", "tenant", "payroll")
    broker.admin("PUT", "bridges", "tenant", "payroll-bridge", **BRIDGE)
    paths = ["/metrics", "/metrics/per-object", "/metrics/detailed"]
    until(lambda: all(b"payroll" in broker.request("GET", path)[1] for path in paths), "the series")
    file.write_text("\ufefftoken\r\n")
    for path in paths:
        status, text = broker.request("GET", path)
        assert status == 200 and b"payroll" not in text and b"tenant" not in text
        assert b"payroll" in broker.request("GET", path, headers=bearer("token"))[1]
        assert broker.request("GET", path, headers=bearer("toke"))[0] == 401
    assert b"\nfairlead_queues 1" in broker.request("GET", "/metrics")[1]
    file.unlink()
    assert broker.request("GET", "/metrics")[0] == 500


def test_a_restart_does_not_undo_the_deletion_of_imported_access_or_policies(start, tmp_path):
    definitions = {
        "users": [{"name": name, "password": PASSWORD, "tags": ""} for name in ("ann", "bob")],
        "permissions": [{"user": name, "vhost": "/", **ALL} for name in ("ann", "bob")],
        "topic_permissions": [{"user": "ann", "vhost": "/", "exchange": "amq.topic", "write": "^ann", "read": ""}],
        "policies": [{"vhost": "/", "name": "ttl", "pattern": ".*", "definition": {"message-ttl": 1}}],
    }
    (file := tmp_path / "definitions.json").write_text(json.dumps(definitions))
    broker = start(definitions=file)
    for path in [("users", "ann"), ("permissions", "/", "bob"), ("policies", "/", "ttl")]:
        broker.admin("DELETE", *path)
    for _ in range(2):
        broker.restart(signal.SIGTERM)
        assert [it["name"] for it in broker.admin("GET", "users")] == ["admin", "bob"]
        assert broker.admin("GET", "permissions") == broker.admin("GET", "policies") == []
    definitions["policies"][0]["priority"] = 1
    definitions["users"][0]["password"] = "another"
    file.write_text(json.dumps(definitions))
    broker.restart(signal.SIGTERM)
    assert [it["name"] for it in broker.admin("GET", "policies")] == ["ttl"]
    assert [it["user"] for it in broker.admin("GET", "topic-permissions")] == ["ann"], "a user returns with its restrictions"
