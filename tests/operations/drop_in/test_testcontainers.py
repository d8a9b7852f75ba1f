"""The RabbitMQ modules of Testcontainers start the image, through Podman's Docker API."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from operations.drop_in.container import CLIENT, run
from support import provided
from support.qpid_clients import QUICK_START
from support.waiting import TIMEOUT, until

pytestmark = pytest.mark.long

MODULES = Path(__file__).with_name("modules")
IMAGE = "localhost/fairlead-rabbitmq:dev"
# The namespaces keep Podman's ports, firewall rules, state and processes off the machine, and end with the test.
ISOLATED = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
SERVICE = """
ip link set lo up
for directory in /run /var/lib; do mount -t tmpfs none $directory; done
podman="podman --cgroup-manager cgroupfs --events-backend file --runtime runc --storage-driver vfs"
$podman load --input "$1"
exec $podman system service --time 0 "$2"
"""
# Podman's default limits may be above those of the machine.
CONFIGURATION = "[containers]\ndefault_ulimits = []\n"
SETTINGS = [
    # Ryuk, which removes leftover containers, is an image that would have to be downloaded.
    "TESTCONTAINERS_RYUK_DISABLED=true",
    # If the tests run in a container themselves, the modules would look for published ports on its gateway.
    "TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1",
    "TESTCONTAINERS_CONNECTION_MODE=docker_host",
]


@pytest.fixture(scope="module")
def docker(tmp_path_factory):
    """The start of a command line that runs a program beside the Docker API."""
    directory = tmp_path_factory.mktemp("podman")
    socket, configuration, log = directory / "api", directory / "containers.conf", directory / "log"
    configuration.write_text(CONFIGURATION)
    archive = Path(provided("FAIRLEAD_IMAGES")) / "fairlead-rabbitmq.tar"
    command = [*ISOLATED, "sh", "-ec", SERVICE, "sh", archive, f"unix://{socket}"]
    with log.open("wb") as output:
        environment = os.environ | {"CONTAINERS_CONF": str(configuration)}
        service = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        until(lambda: socket.exists() or service.poll() is not None, "Podman's socket")
        assert socket.exists(), log.read_text()
        yield ["nsenter", "--net", "--target", str(service.pid), "env", f"DOCKER_HOST=unix://{socket}", *SETTINGS]
    finally:
        service.kill()
        service.wait()


def program(language, directory):
    tools = Path(provided("TESTCONTAINERS"))
    if language == "go":
        run("go", "-C", tools, "vet", MODULES / "start.go")
        run("go", "-C", tools, "build", "-o", directory / "start", MODULES / "start.go")
    return {
        "go": [directory / "start"],
        "java": ["java", *QUICK_START, "-cp", f"{provided('TESTCONTAINERS_JAVA')}/*", MODULES / "Start.java"],
        "node": [f"NODE_PATH={tools}/node_modules", "node", MODULES / "start.cjs"],
        "python": [f"PYTHONPATH={tools}/python", sys.executable, MODULES / "start.py"],
    }[language]


@pytest.mark.parametrize("language", ["java", "go", "python", "node"])
def test_a_module_starts_the_image_and_its_url_serves_a_client(docker, tmp_path, language):
    module = subprocess.Popen([*docker, *program(language, tmp_path), IMAGE], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    try:
        url = next((line.strip() for line in module.stdout if line.startswith("amqp://")), None)
        assert url, "the module did not start the container"
        assert run(*docker, sys.executable, "-c", CLIENT, url, "").split() == ["1", "hello"]
        module.communicate(timeout=TIMEOUT)
        assert module.returncode == 0
    finally:
        module.kill()
        module.wait()
