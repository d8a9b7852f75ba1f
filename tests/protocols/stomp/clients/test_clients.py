"""Third-party clients, each across a restart of the broker."""

import re
import signal
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster.members import free_address
from protocols.stomp.wire import VERSIONS
from support import ROOT
from support.node import Node
from support.qpid_clients import QUICK_START

pytestmark = pytest.mark.extended
HERE = Path(__file__).parent


class FixedPorts(Node):
    """Keeps both ports across restarts. `Node` always asks for any HTTP port, so a shell replaces that argument."""

    def __init__(self, folder, configuration):
        self.http_address = free_address()
        super().__init__(folder, configuration, ["bash", "-c", f'exec "${{@/#127.0.0.1:0/{self.http_address}}}"', "bash"])
        self.amqp = free_address()


@pytest.fixture
def server(request, product, configuration):
    """A broker that keeps its `stomp` port and its WebSocket `url` when `restart` kills and starts it."""
    if product == "rabbit":
        peer = request.getfixturevalue("rabbit")
        return SimpleNamespace(stomp=peer.stomp, url=f"ws://127.0.0.1:{peer.web}/ws", restart=peer.kill_and_start)
    node = request.getfixturevalue("make_node")(configuration, kind=FixedPorts).start()
    return SimpleNamespace(stomp=node.port, url=f"ws://{node.http_address}/ws", restart=lambda: node.restart(signal.SIGKILL))


@pytest.mark.parametrize("version", VERSIONS)
def test_stomp_py(server, run, name, version):
    program = run(sys.executable, HERE / "with_stomp_py.py", server.stomp, version, name)
    assert program.lines(1) == ["stored"]
    server.restart()
    program.assert_ends_with("committed None", "zwölf 12:30")


def test_stompjs(server, run, name):
    program = run("node", HERE / "with_stompjs.cjs", server.url, name)
    assert program.lines(1) == ["stored"]
    server.restart()
    program.assert_ends_with("zwölf 12:30", "255,0,1")


@pytest.mark.long
def test_spring_relay(server, product, run):
    """Only RabbitMQ needs a virtual host in the relay's settings, and a topic without slashes."""
    address = free_address()
    settings = {"topic": "/topic/rooms/1"} if product == "fairlead" else {"topic": "/topic/rooms.1", "vhost": "/"}
    settings |= {"http": address.split(":")[1], "stomp": server.stomp}
    relay = run("java", *QUICK_START, *(f"-D{key}={value}" for key, value in settings.items()), HERE / "Relay.java")
    assert relay.lines(1) == ["available"]
    speaker, listener = (run("node", HERE / "browser.cjs", f"ws://{address}/chat", settings["topic"]) for _ in range(2))

    def chat(text):
        assert speaker.lines(1) == listener.lines(1) == ["subscribed"]
        print(text, file=speaker.process.stdin, flush=True)
        assert sorted(speaker.lines(2)) == [f"private {text}", f"public {text}"]
        assert listener.lines(1) == [f"public {text}"]

    chat("before")
    server.restart()
    assert relay.lines(2) == ["unavailable", "available"]
    chat("after")


@pytest.mark.parametrize(("language", "command"), [("python", [sys.executable, "-c"]), ("javascript", ["node", "--eval"])])
def test_the_examples_of_the_manual(fairlead, run, language, command):
    program = re.search(rf"^```{language}\n(.*?)^```", (ROOT / "docs/clients/stomp.md").read_text(), re.M | re.S)[1]
    program = program.replace('"localhost", 5672', f'"127.0.0.1", {fairlead.port}').replace("://localhost:15672", fairlead.http.removeprefix("http"))
    assert "5672" not in re.findall(r"\d+", program) and "localhost" not in program
    # A browser has both names without an import.
    prelude = "globalThis.WebSocket = require('ws'); const StompJs = require('@stomp/stompjs');" if language == "javascript" else ""
    run(*command, prelude + program).assert_ends_with("two apples")
