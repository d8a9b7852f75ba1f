"""The configuration file, the command line, RabbitMQ's parameters, definitions files, metrics and the audit log."""

import json
import re
import signal
import subprocess
import urllib.request

import pytest

from operations.bridges.parts import MARKER, numbers
from support import ROOT
from support.node import binary
from support.waiting import until

LOCAL = {"queue": "q", "declare": True}


def shovel(source, **fields):
    return {"src-uri": source.url(), "src-queue": "q", "dest-uri": "amqp://", "dest-queue": "q", **fields}


def test_a_reload_starts_and_stops_the_routes_of_the_file(here, there):
    here.bridge("b", LOCAL, {"queue": "other", "declare": True})
    here.set({"bridges": {"remotes": {"old": there.remote()}, "routes": [{"name": "b", "from": {"remote": "old", **LOCAL}, "to": LOCAL}]}})
    until(lambda: "a configured route has its name" in here.log(), "the warning")
    assert here.wait("b", state="running")["origin"] == "file"
    there.send("q", "one")
    assert here.bodies("q", 1) == ["one"]
    assert "configuration file" in here.api.refused(400, "DELETE", "bridges/%2F/b")
    assert "configuration file" in here.api.refused(400, "PUT", "bridges/%2F/b", **{"from": {"queue": "a"}, "to": LOCAL})
    here.set({})
    until(lambda: not there.api.get("connections"), "the end of the route")
    assert here.wait("b", state="running")["origin"] == "api"


def check_config(file, text):
    file.write_text(text)
    return subprocess.run([binary(), "--config", file, "check-config"], capture_output=True, text=True)


def test_the_example_of_the_manual_is_valid(tmp_path):
    example = re.search(r"```yaml\n(bridges:.*?)```", (ROOT / "docs/operating/bridges.md").read_text(), re.DOTALL)[1]
    ended = check_config(tmp_path / "broker.yaml", example)
    assert ended.returncode == 0, ended.stderr


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("routes:\n    - {name: b, from: {remote: old, queue: q}, to: {queue: q}}", r":3:\d+: bridges.routes\[0\]: from: remote is not one of"),
        ("routes:\n    - {name: b, from: {queu: q}, to: {queue: q}}", r':3:\d+: bridges.routes\[0\].from.queu: unknown key; did you mean "queue"'),
        (f"remotes:\n    old: amqp://a:{MARKER}@localhost", r":3:\d+: bridges.remotes.old: a string, expected a mapping"),
        (f"remotes:\n    old: {{urls: ['ftp://a:{MARKER}@localhost']}}", r":3:\d+: bridges.remotes.old.urls: a URL has an unknown scheme"),
        (f"remotes:\n    old: {{urls: ['amqp://localhost'], password:{MARKER}}}", r":3:\d+: bridges.remotes.old: unknown key"),
        ("allowed_hosts: [localhost]", r":2:\d+: bridges.allowed_hosts\[0\]: .* expected HOST:PORT"),
        ("key_file: /dev/null", r"bridges.key_file: .* expected at least 32"),
    ],
)
def test_an_error_in_the_file_has_its_place_and_no_password(tmp_path, text, expected):
    ended = check_config(tmp_path / "broker.yaml", f"bridges:\n  {text}\n")
    assert (ended.returncode, len(re.findall(expected, ended.stderr))) == (2, 1), ended.stderr
    assert MARKER not in ended.stderr


def test_the_command_line_metrics_and_audit_log(here, there):
    here.ctl("bridges", "set", "b", "-", "--paused", given=json.dumps({"from": {"remote": there.remote(), **LOCAL}, "to": LOCAL}))
    assert here.ctl("bridges", "list").splitlines()[1].split()[:4] == ["/", "b", "api", "paused"]
    here.ctl("bridges", "resume", "--all")
    here.wait("b", state="running")
    there.send("q", *numbers(3))
    here.wait("b", forwarded=3, backlog=0)
    with urllib.request.urlopen(f"{here.http}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    for series in [
        'state{bridge="b",state="running",vhost="/"} 1',
        'state{bridge="b",state="blocked",vhost="/"} 0',
        'messages_forwarded_total{bridge="b",vhost="/"} 3',
        'backlog_messages{bridge="b",vhost="/"} 0',
    ]:
        assert f"fairlead_bridge_{series}" in lines
    here.ctl("bridges", "delete", "b")
    assert "no bridge 'b'" in here.ctl("bridges", "delete", "b", code=1)
    for what in ["created (paused)", "resumed", "deleted"]:
        until(lambda: re.search(rf'bridge {re.escape(what)} audit="change".*user="guest"', here.log()), what)  # noqa: B023 - called at once


def test_the_number_of_bridges_is_limited(broker):
    here = broker(limits={"bridges": 1})
    here.bridge("a", LOCAL, {"queue": "other", "declare": True})
    assert "limits.bridges" in here.api.refused(400, "PUT", "bridges/%2F/b", **{"from": LOCAL, "to": {"queue": "other"}})


def test_a_shovel_has_rabbitmqs_status(here, there):
    here.api.put("parameters/shovel/%2F/s", value=shovel(there, **{"ack-mode": "no-ack", "dest-add-forward-headers": True}))
    here.wait("s", state="running")
    there.send("q", "one")
    assert here.receive("q", 1)[0][1].headers["x-shovelled"][0]["shovel-name"] == "s"
    here.wait("s", forwarded=1)
    (status,) = here.api.get("shovels/%2F")
    expected = {"name": "s", "type": "dynamic", "state": "running", "forwarded": 1, "src_queue": "q", "src_uri": f"amqp://127.0.0.1:{there.port}/%2F"}
    assert expected.items() <= status.items()
    here.api.delete("shovels/vhost/%2F/s/restart")
    there.kill()
    until(lambda: "reason" in here.api.get("shovels/vhost/%2F/s"), "the failure")
    assert "src-qeue" in here.api.refused(400, "PUT", "parameters/shovel/%2F/t", value=shovel(there, **{"src-qeue": "q"}))
    here.api.delete("parameters/shovel/%2F/s")
    assert here.api.get("shovels") == []


def test_a_shovel_deletes_itself_after_the_queues_length(here, there):
    there.declare("q")
    there.send("q", *numbers(5))
    here.api.put("parameters/shovel/%2F/s", value=shovel(there, **{"src-delete-after": "queue-length"}))
    until(lambda: not here.api.get("parameters/shovel"), "the end of the shovel")
    assert (here.bodies("q", 5), there.queue("q")["messages"]) == (numbers(5), 0)


def test_a_paused_shovel_keeps_its_count(here, there):
    there.declare("q")
    there.send("q", *numbers(6))
    here.api.put("parameters/shovel/%2F/s", value=shovel(there, **{"src-delete-after": 10}))
    here.wait("s", forwarded=6)
    here.ctl("bridges", "pause", "s")
    until(lambda: not there.api.get("connections") and there.queue("q")["consumers"] == 0, "the shovel has stopped")
    there.send("q", *numbers(20))
    here.ctl("bridges", "resume", "s")
    until(lambda: not here.api.get("parameters/shovel"), "the end of the shovel")
    assert here.depth("q") == 10


def test_a_policy_federates_exchanges_and_queues(here, there):
    here.api.put("parameters/federation-upstream/%2F/up", value={"uri": there.url()})
    here.api.put("policies/%2F/p", pattern="^shared", definition={"federation-upstream-set": "all"})
    for node in [here, there]:
        node.api.put("exchanges/%2F/shared.x", type="topic", durable=True)
        node.declare("shared.q")
    here.declare("subscriber", "shared.x", "a.#")
    until(lambda: there.keys("shared.x") == ["a.#"], "the mirrored binding")
    there.send("a.b", "copied", exchange="shared.x")
    assert here.bodies("subscriber", 1) == ["copied"]
    there.send("shared.q", "moved")
    with here.open() as connection:
        assert next(connection.channel().consume("shared.q", inactivity_timeout=60))[2] == b"moved"
    links = [(it["type"], it[it["type"]], it["upstream"], it["status"]) for it in here.api.get("federation-links")]
    assert links == [("exchange", "shared.x", "up", "running"), ("queue", "shared.q", "up", "running")]
    here.api.delete("policies/%2F/p")
    until(lambda: not here.api.get("federation-links") and not there.keys("shared.x"), "the end of the links")


def definitions(source):
    parameters = [("shovel", "s", shovel(source)), ("federation-upstream", "up", {"uri": source.url()}), ("shovel", "odd", {"src-protocol": "x"})]
    return {
        "users": [{"name": "guest", "password": "guest", "tags": "administrator"}],
        "permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
        "policies": [{"vhost": "/", "name": "p", "pattern": "^amq.topic$", "definition": {"federation-upstream": "up"}}],
        "parameters": [{"vhost": "/", "component": component, "name": name, "value": value} for component, name, value in parameters],
    }


def states(node):
    return [it["state"] for it in node.api.get("bridges")]


def test_imported_bridges_are_paused_unless_asked(here, there):
    text = json.dumps(definitions(there))
    here.ctl("definitions", "import", "-", "--dry-run", given=text)
    assert states(here) == []
    output = here.ctl("definitions", "import", "-", given=text)
    for line in ["paused: shovel 's'", "paused: federation-upstream 'up'", "not applied: shovel 'odd'", "--start-bridges"]:
        assert line in output
    assert (states(here), there.api.get("connections")) == (["paused"] * 2, [])
    assert "paused" not in here.ctl("definitions", "import", "-", "--start-bridges", given=text)
    until(lambda: states(here) == ["running"] * 2, "the start")


def test_the_bridges_of_the_definitions_file_stay_paused_across_restarts(broker, there, tmp_path):
    (file := tmp_path / "definitions.json").write_text(json.dumps(definitions(there)))
    here = broker(definitions=file)
    assert "an imported bridge is paused" in here.log()
    here.ctl("bridges", "resume", "s")
    here.restart(signal.SIGKILL)
    until(lambda: states(here) == ["paused", "running"], "the states from before")
    here.set({"definitions": file, "bridges": {"start_imported": True}})
    here.restart(signal.SIGTERM)
    until(lambda: states(here) == ["running"] * 2, "the start")


def test_an_export_restores_bridges_only_with_their_secrets(here, there, broker):
    here.bridge("b", {"remote": there.remote(), **LOCAL}, LOCAL)
    masked, other = here.api.get("definitions"), broker()
    assert "the password of bridge 'b' in virtual host '/'" in masked["incomplete"]
    assert here.api.post("definitions", **masked)["changed"] == []
    assert "masked" in other.api.post("definitions", **masked)["left_out"][0]
    other.api.post("definitions?start_bridges=true", **here.api.get("definitions?secrets=true"))
    other.wait("b", state="running")


@pytest.mark.parametrize("protocol", ["0-9-1", "0-10", "1.0"])
def test_a_migration_moves_the_backlog_and_removes_its_bridges(here, there, protocol):
    for node in [here, there]:
        node.declare("q", "amq.direct", "k")
    arguments = ["bridges", "migrate", "--from", there.url("guest"), "--protocol", protocol]
    assert "bridged queues: 1" in here.ctl(*arguments, environment={"FAIRLEAD_REMOTE_PASSWORD": "guest"})
    there.send("k", *numbers(20), exchange="amq.direct")
    assert "the migration is finished" in here.ctl("bridges", "migrate", "--finish", "--old-api", there.http.replace("//", "//guest:guest@"))
    assert (here.bodies("q", here.depth("q")), here.api.get("bridges")) == (numbers(20), [])
    until(lambda: [(it["name"], it["messages"]) for it in there.api.get("queues")] == [("q", 0)], "an empty old broker")
