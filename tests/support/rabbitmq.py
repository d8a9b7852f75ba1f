"""A real RabbitMQ with its management plugin, on free loopback ports and in a directory of its own."""

import os
import re
import signal
import socket
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

from support import provided
from support.waiting import until

# The second text replaces the first if the log goes to the console.
STARTED = re.compile("completed with|startup complete")


def debian():
    """The installation directory of Debian's RabbitMQ."""
    return next(Path(provided("DEBIAN_RABBITMQ")).glob("usr/lib/rabbitmq/lib/rabbitmq_server-*"))


def rabbitmqadmin_1():
    return next(debian().glob("plugins/rabbitmq_management-*/priv/www/cli/rabbitmqadmin"))


def rabbitmqadmin_2():
    return provided("RABBITMQADMIN")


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
def running(folder, conda=None, more_plugins=(), more_settings="", variables=None):
    """Runs the RabbitMQ of a conda environment, or Debian's.

    Yields its AMQP `port`, its `http` address, `ctl` for rabbitmqctl, `tool` for any of its commands, and `kill_and_start`.
    `variables`, named without the prefix RABBITMQ_, may replace its files and thereby its ports.
    """
    server = (conda / "lib/rabbitmq" if conda else debian()) / "sbin/rabbitmq-server"
    path = f"{conda}/bin:{os.environ['PATH']}" if conda else os.environ["PATH"]
    amqp, http, distribution, mapper, mqtt, stream = free_ports(6)
    plugins = ["management", "shovel", "recent_history_exchange", "consistent_hash_exchange", "random_exchange", *more_plugins]
    for plugin, port in (("mqtt", mqtt), ("stream", stream)):
        if plugin in plugins and f"{plugin}.listeners" not in more_settings:
            more_settings = f"{plugin}.listeners.tcp.1 = 127.0.0.1:{port}\n{more_settings}"
    (folder / "plugins").write_text(f"[{','.join(f'rabbitmq_{name}' for name in plugins)}].")
    (folder / "rabbitmq.conf").write_text(
        f"listeners.tcp.1 = 127.0.0.1:{amqp}\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {http}\ncollect_statistics_interval = 500\n"
        + more_settings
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
    arguments = f"{settings['SERVER_ADDITIONAL_ERL_ARGS']} {(variables or {}).get('SERVER_ADDITIONAL_ERL_ARGS', '')}"
    settings |= (variables or {}) | {"SERVER_ADDITIONAL_ERL_ARGS": arguments}
    environment = {"PATH": path, "HOME": str(folder), "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": str(mapper)}
    environment |= {f"RABBITMQ_{key}": str(value) for key, value in settings.items()}

    def ctl(*words):
        return subprocess.check_output([server.with_name("rabbitmqctl"), "--quiet", *words], env=environment | {"LANG": "C.UTF-8"}, cwd=folder)

    def tool(name, *words, stdin=""):
        command = [server.with_name(name), *words]
        return subprocess.run(command, env=environment | {"LANG": "C.UTF-8"}, cwd=folder, input=stdin, capture_output=True, text=True, check=False)

    log = folder / "output"
    options = {"env": environment, "cwd": folder}

    # A port mapper that Erlang starts by itself would outlive the test.
    with process_group(["epmd"], stdout=subprocess.DEVNULL, **options), ExitStack() as life:

        def kill_and_start():
            life.close()
            process = life.enter_context(process_group([server], stdout=life.enter_context(log.open("wb")), **options))
            until(lambda: STARTED.search(log.read_text()) or process.poll() is not None, "RabbitMQ's start", 180, pause=0.2)
            assert process.poll() is None, log.read_text()

        kill_and_start()
        ports = {"port": amqp, "mqtt_port": mqtt, "stream_port": stream}
        yield SimpleNamespace(**ports, http=f"http://127.0.0.1:{http}", ctl=ctl, tool=tool, kill_and_start=kill_and_start)
