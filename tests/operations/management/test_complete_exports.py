"""An export restores logins and the behaviour of queues, and an import names what its file lacks."""

import json
import signal
from datetime import UTC, datetime
from decimal import Decimal

import pika
import pytest

from operations.management.definitions import JOBS, behaviour
from support.client import Client
from support.layouts import ctl
from support.steps import get_one

ALL = {"configure": ".*", "write": ".*", "read": ".*"}


def logs_in(node, login):
    return Client(node, login).request("GET", "whoami")[0] == 200


def test_an_export_restores_the_logins_of_stored_and_configured_users(make_node, tmp_path):
    users = [{"name": name, "password": name, "tags": ["administrator"], "permissions": [{"vhost": "/", **ALL}]} for name in ("guest", "ops")]
    old, new, file = make_node(json.dumps({"users": users})).start(), make_node().start(), tmp_path / "export.json"
    Client(old).add_user("app")
    assert ctl(old, f"definitions export {file}") == ""
    assert "secret" not in file.read_text()
    assert "not in the file" not in ctl(new, f"definitions import {file}")
    new.restart(signal.SIGKILL)
    assert [logs_in(new, it) for it in ("app:secret", "ops:ops", "guest:guest", "app:wrong", "app:")] == [True] * 3 + [False] * 2
    assert new.connect(credentials=pika.PlainCredentials("app", "secret")).is_open
    for node in (old, new):
        again = Client(node).post("definitions", **json.loads(file.read_text()))
        assert again["made"] + again["changed"] + again["differing"] == []
    # The file also works at startup, and its passwords can be exported again.
    third = make_node(f"definitions: {file}").start()
    assert Client(third, "app:secret").get("whoami")["name"] == "app"
    assert Client(third).get("definitions")["users"][0] == json.loads(file.read_text())["users"][0]


def test_damaged_verifiers_are_refused_and_an_added_password_replaces_them(node, api):
    api.add_user("app")
    [user] = [it for it in api.get("definitions")["users"] if it["name"] == "app"]
    text = user["fairlead_scram"]
    for damaged in ("", text[:-4], text.replace("4096:", "4000000000:"), text + "$", text.split("$")[0]):
        assert "fairlead_scram is not" in api.refused(400, "POST", "definitions", users=[user | {"fairlead_scram": damaged}])
    api.post("definitions", users=[user | {"password": "new"}])
    assert (logs_in(node, "app:new"), logs_in(node, "app:secret")) == (True, False)


def test_an_import_names_what_its_file_lacks(node, api, tmp_path):
    lacking = ["some settings of queue 'q' in virtual host '/'", "the password of user 'ann'"]
    file = tmp_path / "export.json"
    file.write_text(json.dumps({"users": [{"name": name} for name in ("ann", "bob", "guest")], "incomplete": lacking}))
    lacking.append("the password of user 'bob'")
    assert api.post("definitions?dry_run=true", **json.loads(file.read_text()))["incomplete"] == lacking
    output = ctl(node, f"definitions import {file}")
    assert [line for line in output.splitlines() if "not in the file" in line] == [f"not in the file: {it}" for it in lacking]


def test_an_export_names_the_bindings_whose_arguments_json_cannot_hold(node, api):
    inexact = {"bytes": b"\xff\x01", "time": datetime(2020, 1, 1, tzinfo=UTC), "decimal": Decimal("1.5"), "nested": [{"k": b"\xff"}]}
    channel = node.channel()
    for queue, value in (inexact | {"text": "a", "number": 2**40, "list": [True, None, b"a"]}).items():
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "amq.match", arguments={"k": value})
    expected = {f"the argument types of binding 'amq.match' to '{queue}' in virtual host '/'" for queue in inexact}
    assert {it for it in api.get("definitions")["incomplete"] if "binding" in it} == expected


def test_an_export_restricts_the_guest_of_a_new_broker(make_node, node, api):
    users = [{"name": "guest", "password": "guest", "permissions": []}]
    users.append({"name": "ops", "password": "ops", "tags": ["administrator"], "permissions": [{"vhost": "/", **ALL}]})
    export = Client(make_node(json.dumps({"users": users})).start(), "ops:ops").get("definitions")
    assert export["incomplete"] == []
    # The import takes the tag from guest, so another administrator has to exist.
    api.add_user("ops", tags="administrator")
    api.post("definitions", **export)
    with pytest.raises(pika.exceptions.ProbableAccessDeniedError):
        node.connect()


def test_a_policy_that_rejects_overrides_the_declared_overflow_of_an_imported_quorum_queue(node, api):
    queue = {"name": "q", "vhost": "/", "arguments": {"x-queue-type": "quorum", "x-overflow": "drop-head"}}
    policy = {"name": "p", "vhost": "/", "pattern": "^q", "apply-to": "queues", "definition": {"overflow": "reject-publish", "max-length": 1}}
    api.post("definitions", rabbitmq_version="4.2.5", queues=[queue], policies=[policy])
    channel = node.channel()
    channel.basic_publish("", "q", b"first")
    with pytest.raises(pika.exceptions.NackError):
        [channel.basic_publish("", "q", b"later") for _ in range(3)]
    assert get_one(channel, "q").body == b"first"


def queues(version):
    return {"rabbitmq_version": version, "queues": [{"name": "dead", "vhost": "/"}, {"name": "jobs", "vhost": "/", "arguments": JOBS}]}


@pytest.mark.parametrize(("version", "expected"), [("4.2.5", (b"urgent", 21)), ("3.13.7", (b"ordinary", 30))])
def test_an_imported_quorum_queue_behaves_as_in_its_version_of_rabbitmq(node, api, make_node, version, expected):
    api.post("definitions", **queues(version))
    assert api.post("definitions", **queues(version))["unchanged"] == 2
    copy = make_node().start()
    Client(copy).post("definitions/%2F", **api.get("definitions/%2F"))
    node.restart(signal.SIGKILL)
    assert (behaviour(node.channel()), behaviour(copy.channel())) == (expected, expected)


def test_an_existing_queue_without_the_defaults_of_rabbitmq_4_differs(api):
    api.post("definitions", **queues("3.13.7"))
    assert api.post("definitions", **queues("4.0.7"))["differing"] == ["queue 'jobs' in virtual host '/'"]


def test_the_export_of_one_virtual_host_keeps_the_default_type_on_which_its_clients_rely(node, api):
    export = queues("4.2.5") | {"metadata": {"description": "", "tags": [], "default_queue_type": "quorum"}}
    for vhost in ("imported", "copied"):
        api.put(f"vhosts/{vhost}")
        assert api.post(f"definitions/{vhost}", **export)["changed"] == [f"virtual host '{vhost}'"]
        arguments = {name: value for name, value in JOBS.items() if name != "x-queue-type"}
        node.connect(virtual_host=vhost).channel().queue_declare("jobs", durable=True, arguments=arguments)
        export = api.get(f"definitions/{vhost}")


def policy(name, priority, definition, applies_to="queues"):
    return {"vhost": "/", "name": name, "pattern": f"^{name}", "priority": priority, "apply-to": applies_to, "definition": definition}


@pytest.mark.parametrize(
    ("definition", "expected"),
    [
        ({"delivery-limit": 3}, ["low", "q", "low"]),
        ({"queue-mode": "lazy", "max-length": 2}, ["q", "low", "low"]),
        ({"max-age": "1h", "max-length-bytes": 3}, ["low", "low", "q"]),
        ({"message-ttl": 1000, "max-length-bytes": 3}, ["q", "q.quorum_queues", "low"]),
        ({"delivery-limit": 3, "max-age": "1h"}, ["low", "low", "low"]),
        ({"max-length-bytes": 3}, ["q", "q", "q"]),
    ],
)
def test_an_imported_policy_skips_the_queue_types_that_rabbitmq_4_has_skipped(api, definition, expected):
    kinds = ["classic", "quorum", "stream"]
    export = {
        "rabbitmq_version": "4.2.5",
        "queues": [{"vhost": "/", "name": f"q-{kind}", "arguments": {"x-queue-type": kind}} for kind in kinds],
        "policies": [policy("q", 1, definition), policy("low", 0, {"max-length-bytes": 10**9}) | {"pattern": ""}],
    }
    report = api.post("definitions", **export)
    assert [api.get(f"queues/%2F/q-{kind}")["policy"] for kind in kinds] == expected
    assert any("RabbitMQ" in it for it in report.get("warnings", []) + report["left_out"]) == ("low" in expected)
    assert api.post("definitions", **export)["changed"] == []
