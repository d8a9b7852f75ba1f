"""The Debian package and the archive as services, on a minimal Debian system with a running systemd."""

import shutil

import pytest

from release import distribution
from release.artifacts.container import booted
from release.manual import commands

LOGIN = "export FAIRLEAD_BROKER=guest/guest@127.0.0.1;"
SEND = f"{LOGIN} fairlead config add queue kept --durable; fairlead send --durable yes --content-string hello kept"
RECEIVE = f"{LOGIN} fairlead receive --messages 1 --timeout 30 kept"
CONFIGURATION = "/etc/fairlead/broker.yaml"


@pytest.fixture
def debian(tmp_path):
    with booted(tmp_path) as container:
        for file in (distribution.debian_package(), distribution.archive()):
            shutil.copy(file, container.root)
        yield container


def follow(debian, heading, answers=""):
    """Runs a section of the installation page. The container's user is root, so it needs no sudo."""
    return debian.shell('sudo() { "$@"; }\n' + commands("installation.md", heading), answers)


def install(debian):
    return debian.shell(f"dpkg --install {distribution.debian_package().name} 2>&1")


def main_process(debian):
    return debian.shell("systemctl show --value --property MainPID fairlead")


def test_the_package_installs_runs_and_upgrades(debian):
    follow(debian, "Install the Debian package")
    assert debian.shell("systemctl is-enabled fairlead; systemctl is-active fairlead").split() == ["enabled", "active"]
    first = main_process(debian)
    assert debian.shell(f"ps -o user= {first}") == "fairlead"
    owners = debian.shell("stat --format '%U:%G %a' /etc/fairlead /var/lib/fairlead /usr/bin/fairlead")
    assert owners.splitlines() == ["root:fairlead 750", "fairlead:fairlead 700", "root:root 755"]
    assert "Usage: kubectl fairlead" in debian.shell("kubectl-fairlead --help")
    debian.shell(f"{SEND}; echo 'limits: {{connections: 77}}' >> {CONFIGURATION}; systemctl reload fairlead")
    assert main_process(debian) == first

    install(debian)
    assert main_process(debian) not in (first, "0")
    assert "connections: 77" in debian.shell(f"cat {CONFIGURATION}")
    assert debian.shell(RECEIVE) == "hello"


def test_removal_and_purge_keep_the_messages(debian):
    install(debian)
    debian.shell(f"{SEND}; dpkg --remove fairlead")
    assert not debian.succeeds("pgrep --exact fairlead || test -e /usr/bin/fairlead")
    assert debian.succeeds(f"test -e {CONFIGURATION}")
    assert "/var/lib/fairlead was kept" in debian.shell("dpkg --purge fairlead")
    assert debian.shell("find /etc -name '*fairlead*'") == ""

    install(debian)
    assert debian.shell(RECEIVE) == "hello"


def test_an_upgrade_does_not_start_a_disabled_service(debian):
    install(debian)
    debian.shell("systemctl disable --now fairlead")
    install(debian)
    assert main_process(debian) == "0"
    assert not debian.succeeds("systemctl is-enabled fairlead")


def test_an_invalid_configuration_is_reported_and_leaves_the_package_installed(debian):
    install(debian)
    debian.shell(f"echo 'listeners: {{amqp: nowhere}}' > {CONFIGURATION}")
    assert "the service did not start" in install(debian)
    assert debian.shell("dpkg-query --show --showformat '${Status}' fairlead") == "install ok installed"


def test_the_archive_runs_as_a_service_and_the_package_takes_over_its_messages(debian):
    follow(debian, "Install the archive")
    follow(debian, "Install a systemd service")
    debian.shell(SEND)

    follow(debian, "Switch to the Debian package")
    follow(debian, "Install the Debian package", answers="N\n")
    assert debian.shell(f"ps -o user= {main_process(debian)}") == "fairlead"
    assert debian.shell(RECEIVE) == "hello"
