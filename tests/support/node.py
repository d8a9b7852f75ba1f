"""A broker that a test may stop, kill and start again: the real binary on free ports, with a data folder that stays.

Flow: `start` spawns the process and reads its log until it is ready -> clients come in by `connect` -> `restart` ends
it, gently or not, and starts it on the same folder. `close` ends the process and removes the folder, whatever happened.
"""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import quote

import pika

from support import provided
from support.memory import DEFAULT_POD, LimitedProcess
from support.waiting import TIMEOUT, until

READY = "Broker running"
AMQP_PORT = re.compile(r"Listening on TCP/TCP6 port (\d+)")
HTTP_ADDRESS = re.compile(r"HTTP listening on (\S+)")
# The configuration of a broker that lets everybody in, as the guide's does.
OPEN = "authentication: {required: false}\n"


def binary():
    """The broker's binary, as the test runner names it."""
    return str(Path(provided("FAIRLEAD_BIN")).resolve())


class Node:
    """One data folder, and at most one process on it. A `with` statement starts one, and closes it at its end."""

    def __init__(self, folder, configuration=None, wrapper=()):
        self.folder = Path(folder)
        self.folder.mkdir(parents=True, exist_ok=True)
        self.wrapper = list(wrapper)
        # The binary of the next start.
        self.binary = binary()
        # The memory limit of the next start.
        self.memory_limit = DEFAULT_POD
        self.process = None
        # The processes whose memory `close` has not checked yet.
        self.launched = []
        # Where it listens from the next start on; a test whose clients come back by themselves keeps the port.
        self.amqp = "127.0.0.1:0"
        self.port = None
        self.http = None
        self.lives = 0
        self.connections = []
        self.configure(configuration)

    def configure(self, configuration):
        """Replaces the configuration file (YAML) for the next start; None is the defaults."""
        self.configuration = None
        if configuration is not None:
            self.configuration = self.folder / "broker.yaml"
            self.configuration.write_text(configuration)

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.close()
            raise

    def __exit__(self, *_):
        self.close()

    @property
    def log_path(self):
        """The log of this life."""
        return self.folder / f"log.{self.lives}"

    def log(self):
        """What this life has logged so far."""
        return self.log_path.read_text()

    def spawn(self):
        """Starts the process, and does not wait for anything."""
        assert self.process is None, "it runs already"
        command = [*self.wrapper, self.binary, "--amqp", self.amqp, "--http", "127.0.0.1:0"]
        if self.lives > 3:
            # Of many lives, the last ones are of interest.
            (self.folder / f"log.{self.lives - 3}").unlink(missing_ok=True)
        self.lives += 1
        command += ["--data-dir", str(self.folder / "data")]
        if self.configuration:
            command += ["--config", str(self.configuration)]
        self.launch(command)

    def launch(self, command, **options):
        """Runs the broker's command with its memory limit and its log. `options` are those of `subprocess.Popen`."""
        with open(self.log_path, "wb") as log:
            self.process = LimitedProcess(command, self.memory_limit, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)
        self.launched.append(self.process)

    def start(self):
        """Starts the process and waits until it is ready."""
        self.spawn()
        self.await_ready()
        return self

    def await_ready(self):
        """Waits until the process says that it runs, and reads its ports."""

        def ready():
            log = self.log()
            if READY in log:
                return log
            assert self.process.poll() is None, f"the broker ended with {self.process.returncode}:\n{log}"
            return None

        try:
            log = until(ready, "the broker's start")
        except AssertionError as error:
            raise AssertionError(f"{error}\nits log:\n{self.log()}") from None
        self.port = int(AMQP_PORT.search(log)[1])
        self.http = f"http://{HTTP_ADDRESS.search(log)[1]}"

    def connect(self, **overrides):
        """A pika connection; it is closed, or given up, when the broker ends."""
        defaults = {"heartbeat": 0, "max_inbound_message_body_size": pika.ConnectionParameters.MAX_INBOUND_MESSAGE_BODY_SIZE_LIMIT}
        parameters = pika.ConnectionParameters("127.0.0.1", self.port, **defaults | overrides)
        connection = pika.BlockingConnection(parameters)
        self.connections.append(connection)
        return connection

    def channel(self, confirms=True):
        """A channel of a connection of its own."""
        channel = self.connect().channel()
        if confirms:
            channel.confirm_delivery()
        return channel

    def ask(self, path):
        """What the HTTP API says."""
        with urllib.request.urlopen(self.http + path, timeout=TIMEOUT) as answer:
            return json.loads(answer.read())

    def put(self, path, body):
        """Makes something over the HTTP API, as `guest`."""
        login = {"Authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}"}
        request = urllib.request.Request(self.http + path, json.dumps(body).encode(), login, method="PUT")
        urllib.request.urlopen(request, timeout=TIMEOUT).close()

    def queue(self, name):
        """A queue, as the HTTP API shows it."""
        return self.ask(f"/api/queues/%2F/{quote(name, safe='')}")

    def pause(self):
        """Stops the process until SIGCONT. The signal alone would leave its other threads running for a moment."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)

    def kill(self):
        """Ends the process at once."""
        self.process.kill()
        self.ended()

    def terminate(self):
        """Ends the process as an operator does, after its clients have gone."""
        for connection in self.connections:
            if connection.is_open:
                connection.close()
        self.process.terminate()
        code = self.ended()
        assert code == 0, f"the broker ended with {code}:\n{self.log()}"

    def ended(self):
        """Waits for the end of the process; its code."""
        code = self.process.wait(TIMEOUT)
        self.process = None
        self.connections = []
        return code

    def restart(self, how):
        """Ends it by SIGTERM or SIGKILL, and starts it anew."""
        self.end(how)
        self.start()

    def end(self, how):
        """Ends it by this signal."""
        if how == signal.SIGKILL:
            self.kill()
        else:
            self.terminate()

    def close(self):
        """Ends the process if there is one, and removes the folder. Fails if any process exceeded its memory limit."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)
        launched, self.launched = self.launched, []
        for process in launched:
            process.check_peak()


class Nodes:
    """Owns the brokers of one test or fixture.

    The end of a `with` statement stops them, and fails if one has panicked or exceeded its memory limit.
    """

    # Log lines that fail a test even if its own assertions hold.
    FATAL = ("panicked",)

    def __init__(self, folder, memory_limit=DEFAULT_POD):
        self.folder, self.memory_limit, self.all = folder, memory_limit, []

    def make(self, *arguments, kind=Node, **keywords):
        """A broker that is not started yet. `kind` is Node or a subclass, and receives the other arguments."""
        return self.own(kind(self.folder / f"node-{len(self.all)}", *arguments, **keywords))

    def own(self, node):
        """Gives a new broker its memory limit, and closes it at the end."""
        node.memory_limit = self.memory_limit
        self.all.append(node)
        return node

    def __enter__(self):
        return self

    def __exit__(self, *_):
        logs = {path: path.read_text(errors="replace") for node in self.all for path in sorted(node.folder.glob("log.*"))}
        # The stack closes the remaining brokers even if one of them fails its check.
        with ExitStack() as closing:
            for node in reversed(self.all):
                closing.callback(node.close)
            # pytest shows this output only for tests that fail.
            for path, log in logs.items():
                print(f"--- {path.parent.name}/{path.name}", *log.splitlines()[-40:], sep="\n")
        assert not [path for path, log in logs.items() if any(words in log for words in self.FATAL)]


def after(moment):
    """Waits for a moment of `time.time()`: deadlines have no other condition."""
    until(lambda: time.time() > moment, f"the moment {moment}")
