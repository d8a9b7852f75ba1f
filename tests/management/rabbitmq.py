"""Debian's RabbitMQ with its management plugin, on free ports of loopback and in a folder of its own."""

import os
import signal
import socket
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

from waiting import until

TARGET = Path(__file__).parents[2] / "target"
RABBITMQADMIN_2 = "2.35.0"
# Installing the package would start it as a service, so only Erlang is installed.
UNPACK = """
apt-get update
apt-get install --yes --no-install-recommends $(apt-cache depends rabbitmq-server | grep -o 'Depends: erlang-.*' | cut -d' ' -f2)
apt-get download rabbitmq-server
dpkg --extract rabbitmq-server_*.deb .
"""


def installation():
    """The folder of the server, installed or unpacked."""
    pattern, unpacked = "usr/lib/rabbitmq/lib/rabbitmq_server-*", TARGET / "test-rabbitmq"
    for root in (Path("/"), unpacked):
        for found in root.glob(pattern):
            return found
    unpacked.mkdir(parents=True, exist_ok=True)
    subprocess.run(["sh", "-ec", UNPACK], cwd=unpacked, check=True)
    return next(unpacked.glob(pattern))


def rabbitmqadmin_1():
    return next(installation().glob("plugins/rabbitmq_management-*/priv/www/cli/rabbitmqadmin"))


def rabbitmqadmin_2():
    root = TARGET / "test-rabbitmqadmin" / RABBITMQADMIN_2
    if not (root / "bin/rabbitmqadmin").exists():
        subprocess.run(["cargo", "install", "--debug", "--locked", "--root", root, f"rabbitmqadmin@{RABBITMQADMIN_2}"], check=True)
    return root / "bin/rabbitmqadmin"


def free_ports(count):
    with ExitStack() as sockets:
        return [sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@contextmanager
def process_group(command, **options):
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def running(folder):
    """Gives its AMQP `port`, its address for `http`, and `ctl`, which runs rabbitmqctl."""
    server = installation() / "sbin/rabbitmq-server"
    amqp, http, distribution, mapper = free_ports(4)
    (folder / "plugins").write_text("[rabbitmq_management,rabbitmq_shovel,rabbitmq_recent_history_exchange].")
    (folder / "rabbitmq.conf").write_text(
        f"listeners.tcp.1 = 127.0.0.1:{amqp}\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {http}\ncollect_statistics_interval = 500\n"
    )
    settings = {
        "NODENAME": "peer@localhost",
        "DIST_PORT": distribution,
        "CONF_ENV_FILE": folder / "none",
        "CONFIG_FILE": folder / "rabbitmq.conf",
        "ENABLED_PLUGINS_FILE": folder / "plugins",
        "MNESIA_BASE": folder / "data",
        "LOG_BASE": folder / "logs",
        "CTL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
        "SERVER_ADDITIONAL_ERL_ARGS": "+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}",
    }
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": str(mapper)}
    environment |= {f"RABBITMQ_{key}": str(value) for key, value in settings.items()}

    def ctl(*words):
        return subprocess.check_output([server.with_name("rabbitmqctl"), "--quiet", *words], env=environment | {"LANG": "C.UTF-8"}, cwd=folder)

    log = folder / "output"
    with log.open("wb") as output:
        options = {"env": environment, "stdout": output, "cwd": folder}
        # A port mapper that Erlang starts by itself would outlive the test.
        with process_group(["epmd"], **options), process_group([server], **options) as process:
            until(lambda: "completed with" in log.read_text() or process.poll() is not None, "RabbitMQ's start", 180, pause=0.2)
            assert process.poll() is None, log.read_text()
            yield SimpleNamespace(port=amqp, http=f"http://127.0.0.1:{http}", ctl=ctl)
