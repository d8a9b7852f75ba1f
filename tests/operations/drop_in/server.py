"""The broker under the name `rabbitmq-server`, with RabbitMQ's files in a directory of its own, and its tools."""

import subprocess
import tempfile
from pathlib import Path

from support.node import Node
from support.waiting import TIMEOUT, until

PROGRAMS = ["rabbitmq-server", "rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-plugins"]
# Without these lines, the broker would listen on RabbitMQ's ports on all interfaces.
LOOPBACK = "listeners.tcp.default = 127.0.0.1:0\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = 0\n"
# The file conf.d/10-defaults.conf, which both images have.
IMAGE_DEFAULTS = "loopback_users.guest = false\nlog.console = true\n"


class Server(Node):
    """`conf` is added to rabbitmq.conf, and `variables` are named without the prefix RABBITMQ_."""

    def __init__(self, folder, conf="", plugins="rabbitmq_management", **variables):
        super().__init__(folder)
        for name in PROGRAMS:
            (self.folder / name).symlink_to(self.binary)
        (self.folder / "conf.d").mkdir()
        (self.folder / "conf.d/10-defaults.conf").write_text(IMAGE_DEFAULTS)
        (self.folder / "rabbitmq.conf").write_text(LOOPBACK + conf)
        (self.folder / "plugins").write_text(f"[{plugins}].")
        # The path of a socket must be short.
        self.sockets = tempfile.TemporaryDirectory()
        self.socket = Path(self.sockets.name) / "socket"
        paths = {"CONFIG_FILE": "rabbitmq.conf", "CONFIG_FILES": "conf.d", "ENABLED_PLUGINS_FILE": "plugins", "MNESIA_BASE": "mnesia"}
        variables = {name: self.folder / path for name, path in paths.items()} | {"NODENAME": "peer@localhost"} | variables
        self.environment = {f"RABBITMQ_{name}": str(value) for name, value in variables.items()} | {"FAIRLEAD_SOCKET": str(self.socket)}

    def spawn(self):
        self.lives += 1
        self.launch([self.folder / PROGRAMS[0]], env=self.environment)

    def await_ready(self):
        """The notes on ignored settings follow the broker's own line about its start."""
        super().await_ready()
        until(lambda: "Server startup complete" in self.log(), "the end of the startup")

    def tool(self, name, *words, stdin="", **options):
        command = [self.folder / name, *words]
        options = {"env": self.environment, "cwd": self.folder, "input": stdin, "timeout": TIMEOUT} | options
        return subprocess.run(command, capture_output=True, text=True, check=False, **options)

    def ctl(self, *words):
        result = self.tool("rabbitmqctl", "--silent", *words)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def refusal(self):
        """The error of a start that must fail because of the configuration."""
        result = self.tool(PROGRAMS[0])
        assert result.returncode == 2, result.stderr
        return result.stderr

    def close(self):
        super().close()
        self.sockets.cleanup()
