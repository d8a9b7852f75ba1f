"""RabbitMQ's tools: the same script of commands runs against Fairlead, and in the long tier against RabbitMQ."""

import json
import os
import re
import shlex
import socket
import stat
from pathlib import Path
from urllib.parse import quote

import pika
import pytest

from operations.drop_in.server import Server
from support import provided, rabbitmq
from support.client import Client
from support.waiting import until

SCRIPT = Path(__file__).with_name("commands.txt").read_text()
QUEUE = {"vhost": "/", "durable": True, "auto_delete": False}
BINDING = {"vhost": "/", "source": "amq.topic", "destination": "orders", "destination_type": "queue"}
DEFINITIONS = {
    "queues": [QUEUE | {"name": "orders", "arguments": {"x-max-length": 5}}, QUEUE | {"name": "held", "arguments": {}}],
    "bindings": [BINDING | {"routing_key": "a.#", "arguments": {"k": "v"}}],
}


def steps(script):
    """Yields the words, the exit code and the expected lines of each command."""
    for block in re.split(r"^\$ ", script, flags=re.M)[1:]:
        command, *lines = [line for line in block.splitlines() if line and not line.startswith("#")]
        command, code = re.fullmatch(r"(.*?)(?: \[(\d+)\])?", command).groups()
        yield shlex.split(command), int(code or 0), [line.replace("→", "\t").replace("∅", "") for line in lines]


def matches(expected, output):
    rest = output.splitlines()
    for pattern in (line for line in expected if line != "…"):
        found = next((line for line in rest if re.fullmatch(".*".join(map(re.escape, pattern.split("…"))), line)), None)
        if found is None:
            return False
        rest.remove(found)
    return "…" in expected or not rest


def use_the_queues(broker):
    until(lambda: "orders" in broker.tool("rabbitmqctl", "list_bindings").stdout.partition("amq.topic")[2], "the import")
    channel = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", broker.port, heartbeat=0)).channel()
    channel.confirm_delivery()
    channel.basic_publish("", "orders", b"one")
    channel.basic_qos(prefetch_count=10)
    channel.basic_consume("held", print, consumer_tag="tag")
    until(lambda: broker.tool("rabbitmqctl", "-s", "list_channels", "consumer_count").stdout == "1\n", "the channel's next report")
    return channel


def differences(broker, folder):
    (definitions := folder / "definitions.json").write_text(json.dumps(DEFINITIONS))
    pid = json.loads(broker.tool("rabbitmqctl", "status", "--formatter", "json").stdout)["pid"]
    script = SCRIPT.replace("DEFINITIONS", str(definitions)).replace("PORT", str(broker.port))
    found, channels = [], []
    for words, code, expected in steps(re.sub(r"\bPID\b(?!:)", str(pid), script)):
        result = broker.tool(*words)
        if result.returncode != code or not matches(expected, result.stdout):
            found.append(f"$ {shlex.join(words)} [{result.returncode}]\n{result.stdout[:600]}{result.stderr[:300]}")
        if str(definitions) in words:
            channels.append(use_the_queues(broker))
    return "\n".join(found)


@pytest.fixture
def server(make_node):
    return make_node(kind=Server).start()


def test_fairlead_prints_the_script(server):
    assert not (found := differences(server, server.folder)), found
    assert server.ended() == 0 and not server.socket.exists()


@pytest.mark.long
@pytest.mark.timeout(900)
def test_rabbitmq_prints_the_script(tmp_path):
    with rabbitmq.running(tmp_path, Path(provided("RABBITMQ")) / "4.2.5/environment") as peer:
        assert not (found := differences(peer, tmp_path)), found


def test_the_script_has_every_command(server):
    for program in ["rabbitmqctl", "rabbitmq-plugins"]:
        commands = {line.split()[0] for line in server.tool(program, "help").stdout.splitlines()[2:]}
        # Only one of the two commands that end the broker fits into the script.
        assert commands - {word for words, _, _ in steps(SCRIPT) for word in words} <= {"shutdown"}


def test_another_command_names_its_replacement(server):
    for command, advice in [("join_cluster", "docs/clusters.md"), ("reset", "data directory"), ("frobnicate", "fairlead ctl")]:
        result = server.tool("rabbitmqctl", command)
        assert result.returncode == 64 and advice in result.stderr


def test_a_command_for_another_node_or_without_a_name_changes_nothing(server):
    server.channel().queue_declare("orders")
    assert server.tool("rabbitmqctl", "-n", "rabbit@production", "delete_queue", "orders").returncode == 69
    assert server.tool("rabbitmqctl", "delete_queue", "orders", "--dry-run").returncode == 64
    assert server.tool("rabbitmqctl", "clear_topic_permissions", "guest", "").returncode == 64
    assert server.ctl("list_queues", "name") == "orders\n"


def test_names_stay_text(server):
    for name in ["a\tb\tc\x1b[2J", "detailed", "..", "a/b?c#d"]:
        Client(server).put(f"queues/%2F/{quote(name, safe='').replace('d', '%64')}")
        assert json.loads(server.ctl("list_queues", "name", "--formatter", "json")) == [{"name": name}]
        assert re.fullmatch(r"[ -~]+\n", server.ctl("list_queues", "name"))
        server.ctl("delete_queue", name)


def test_a_name_is_not_taken_for_a_route_of_the_api(server):
    server.channel().queue_declare("orders")
    server.ctl("add_vhost", "detailed")
    server.ctl("add_user", "without-permissions", "secret")
    assert server.ctl("list_queues", "-p", "detailed") == ""


def test_the_second_run_of_puppet_and_ansible_finds_what_the_first_has_set(server):
    def puppet_accepts(password):
        arguments = 'list_to_binary("app"), list_to_binary("{}")'.format(password.replace('"', '\\"'))
        return "refused" not in server.ctl("eval", f"rabbit_access_control:check_user_pass_login({arguments}).")

    server.ctl("add_user", "app", 'se"cr\\et"),')
    assert puppet_accepts('se"cr\\et"),') and not puppet_accepts("other")
    assert server.tool("rabbitmqctl", "eval", "halt().").returncode == 64
    value = {"uri": f"amqp://app:secret@127.0.0.1:{server.port}"}
    server.ctl("set_parameter", "federation-upstream", "up", json.dumps(value))
    assert json.loads(server.ctl("list_parameters").split("\t")[2]) == value
    assert "secret" not in json.dumps(Client(server).get("parameters"))


def test_a_hash_from_the_command_line_is_a_password(server):
    server.ctl("add_user", "app", server.ctl("hash_password", "secret").strip(), "--pre-hashed-password")
    server.ctl("authenticate_user", "app", "secret")
    assert server.ctl("--version") == server.ctl("version")


def test_a_password_may_come_from_the_standard_input(server):
    assert server.tool("rabbitmqctl", "add_user", "ann", stdin="secret\r\n").returncode == 0
    assert server.tool("rabbitmqctl", "add_user", "bob").returncode == 64
    assert "hunter2" not in server.tool("rabbitmqctl", "add_user", "bob", "--hunter2").stderr
    server.ctl("authenticate_user", "ann", "secret")


def test_an_export_has_a_hash_of_every_password_however_it_was_set(make_node, tmp_path):
    written, file = tmp_path / "written.json", tmp_path / "export.json"
    written.write_text(json.dumps({"users": [{"name": "loaded", "password": "secret", "tags": ["administrator"]}]}))
    server = make_node(f"load_definitions = {written}", kind=Server).start()
    api = Client(server, "loaded:secret")
    server.ctl("add_user", "added", "secret")
    api.post("definitions", users=[{"name": "imported", "password": "secret"}])
    server.ctl("add_user", "rotated", "first")
    api.put("users/rotated", password="secret", previous_password_seconds=60)
    server.ctl("export_definitions", str(file))
    users = json.loads(file.read_text())["users"]
    assert [it["name"] for it in users if it.get("password_hash")] == ["added", "imported", "loaded", "rotated"]
    restored = make_node(f"load_definitions = {file}", kind=Server).start()
    for user in users:
        restored.ctl("authenticate_user", user["name"], "secret")


def test_an_export_restores_the_default_user_and_an_import_names_a_missing_password(server, make_node):
    server.ctl("export_definitions", str(file := server.folder / "export.json"))
    make_node(f"load_definitions = {file}", kind=Server).start().ctl("authenticate_user", "guest", "guest")
    file.write_text(json.dumps({"users": [{"name": "ann"}]}))
    assert "not in the file: \"the password of user 'ann'" in server.tool("rabbitmqctl", "import_definitions", str(file)).stderr


def test_a_shovel_from_the_command_line_moves_messages_after_a_restart(server):
    server.ctl("set_parameter", "shovel", "s", '{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}')
    until(lambda: server.ctl("list_queues", "name").split() == ["a", "b"], "the shovel's queues")
    server.ctl("shutdown")
    assert server.ended() == 0
    server.start().channel().basic_publish("", "a", b"one")
    until(lambda: "b\t1" in server.ctl("list_queues"), "the move")


def test_health_checks_fail_with_an_alarm_and_without_a_broker(make_node):
    server = make_node("disk_free_limit.absolute = 15TB\n", kind=Server).start()
    until(lambda: server.tool("rabbitmq-diagnostics", "check_local_alarms").returncode == 69, "the alarm")
    assert "disk alarm" in server.ctl("alarms")
    server.kill()
    assert server.tool("rabbitmq-diagnostics", "ping").returncode == 69
    assert server.tool("rabbitmqctl", "await_startup", "--timeout", "0").returncode == 75
    server.spawn()
    server.ctl("await_startup")


def test_only_the_socket_needs_no_login(server):
    assert stat.S_IMODE(server.socket.stat().st_mode) == 0o600
    assert Client(server, None).request("GET", "queues")[0] == 401


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can connect as another user")
def test_another_user_is_rejected_even_if_the_file_lets_it_in(server):
    server.socket.parent.chmod(0o755)
    server.socket.chmod(0o666)
    with socket.socket(socket.AF_UNIX) as client:
        os.seteuid(65534)
        try:
            client.connect(str(server.socket))
        finally:
            os.seteuid(0)
        assert client.recv(100) == b""


def test_a_second_broker_does_not_take_the_socket(server, make_node):
    second = make_node(kind=Server)
    second.environment["FAIRLEAD_SOCKET"] = str(server.socket)
    assert "management.socket" in second.tool("rabbitmq-server").stderr
    server.ctl("ping")
