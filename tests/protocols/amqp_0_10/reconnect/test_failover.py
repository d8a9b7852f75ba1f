"""Clients learn the addresses of a cluster's nodes, and outlive the node that they are connected to."""

import json
import signal
import subprocess
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from cluster.members import start, together
from support import java, qpid_clients
from support.waiting import TIMEOUT, until

HERE = Path(__file__).parent


@pytest.fixture(scope="module", params=["6.4.0", pytest.param("0.18", marks=pytest.mark.long)])
def class_path(request, tmp_path_factory):
    return java.compiled(HERE / "failover", tmp_path_factory.mktemp("classes"), request.param)


def url(node):
    return f"amqp:tcp:127.0.0.1:{node.port}"


def known_hosts(node):
    return json.loads(qpid_clients.run(node.port, HERE / "failover/commands.py", "known_hosts")[0])


@pytest.fixture(params=["none", "durable"], ids=["local", "replicated"])
def nodes(request, members):
    """Three nodes that know each other's addresses. The queue `q` is local to the last one, or led by the first one."""
    nodes = members.started(3, replicate=request.param)
    until(lambda: all(len(known_hosts(node)) == 3 for node in nodes), "the nodes have exchanged their addresses")
    with nodes[2 if request.param == "none" else 0].connect() as connection:
        connection.channel().queue_declare("q", durable=True)
    return nodes


@contextmanager
def running(port, command):
    """Runs a client. It is killed after the timeout, so that reading its output cannot block forever."""
    with qpid_clients.start_as(command, qpid_clients.environment(port), stdin=subprocess.PIPE) as program:
        watchdog = threading.Timer(TIMEOUT, program.kill)
        watchdog.start()
        try:
            yield program
        finally:
            watchdog.cancel()
            program.kill()
            with suppress(BrokenPipeError):
                program.stdin.close()


def await_line(program, expected):
    lines = []
    for line in program.stdout:
        if line.strip() == expected:
            return
        lines.append(line)
    pytest.fail(f"the client ended without printing {expected!r}: {lines}")


def check_echo(program, text):
    """The client sends a message to `q` and receives it again."""
    print(text, file=program.stdin, flush=True)
    await_line(program, f"received {text}")


@pytest.mark.parametrize("stop", ["kill", "terminate"])
def test_jms_fails_over_to_a_node_that_was_not_in_its_url(nodes, class_path, stop):
    first, _, _ = nodes
    with running(first.port, java.command(class_path, "Echo")) as program:
        await_line(program, "knows 3 nodes")
        check_echo(program, "before")
        getattr(first, stop)()
        await_line(program, "failed over")
        check_echo(program, "after")


@pytest.mark.parametrize("source", ["option", "exchange"])
def test_qpid_messaging_fails_over(nodes, source):
    first, second, _ = nodes
    urls = [f"127.0.0.1:{second.port}"] if source == "option" else []
    with running(first.port, qpid_clients.command(HERE / "failover/echo.py", *urls)) as program:
        await_line(program, "ready")
        check_echo(program, "before")
        first.kill()
        check_echo(program, "after")


def test_a_bound_queue_receives_the_list_after_each_change(members):
    nodes = members.planned(3)
    nodes[1].section["advertise"] = ["tcp:localhost:1", "ssl:localhost:2"]
    nodes[1].settings["timeouts"]["leave"] = "1 h"
    first, second, third = together(*start(*nodes))
    configured = "amqp:tcp:localhost:1,ssl:localhost:2"
    with running(first.port, qpid_clients.command(HERE / "failover/commands.py", "watch")) as program:
        await_line(program, json.dumps([url(first), sorted([configured, url(third)])]))
        third.kill()
        await_line(program, json.dumps([url(first), [configured]]))
        third.start()
        await_line(program, json.dumps([url(first), sorted([configured, url(third)])]))
        # This node keeps serving for an hour, but is no longer offered.
        second.process.send_signal(signal.SIGTERM)
        await_line(program, json.dumps([url(first), [url(third)]]))
        assert known_hosts(first) == [url(first), url(third)]
        second.kill()


def test_commands_on_the_exchange(members):
    (node,) = members.started(1)
    node.put("/api/users/reader", {"password": "reader", "tags": ""})
    node.put("/api/permissions/%2F/reader", {"configure": ".*", "write": "^$", "read": ".*"})
    assert json.loads(qpid_clients.run(node.port, HERE / "failover/commands.py", "outcomes")[0]) == {
        "type": "amq.failover",
        "declare": "ok",
        "declare as topic": 530,
        "delete": 530,
        "bound after bind and unbind": [True, False],
        "bind a missing queue": 404,
        "bind without permission": 403,
        "bind a full queue": 506,
        "bind 17 queues": 506,
        "bind and delete 17 queues": "ok",
    }
    assert "amq.failover" not in [exchange["name"] for exchange in node.ask("/api/exchanges")]


def test_a_single_broker_has_no_list(node):
    assert known_hosts(node) == []
    assert qpid_clients.run(node.port, HERE / "failover/commands.py", "has_exchange") == ["false"]
