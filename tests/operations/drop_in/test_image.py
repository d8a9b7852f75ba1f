"""The image that stands in for RabbitMQ's, in a real container."""

from contextlib import ExitStack, closing
from itertools import count

import pytest

from operations.drop_in.container import Container, Image
from operations.drop_in.services import AUTHORITY, CERTIFICATE, KEY, SERVICES, STARTED, VOLUME
from support.certificates import Authority
from support.waiting import TIMEOUT

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    return Image(tmp_path_factory.mktemp("image"))


@pytest.fixture
def start(image, tmp_path):
    numbers = count()
    with ExitStack() as containers:
        yield lambda **options: containers.enter_context(closing(Container(image, tmp_path / f"bundle-{next(numbers)}", **options)))


@pytest.mark.parametrize("name", SERVICES)
def test_a_service_becomes_healthy_and_serves_a_client_or_names_what_is_missing(start, tmp_path, name):
    service, authority = SERVICES[name], Authority(tmp_path)
    pair = authority.server()
    made = {AUTHORITY: authority.file, CERTIFICATE: pair.certificate, KEY: pair.key}

    def source(number, content):
        path = made.get(content, tmp_path / f"mount-{number}")
        if content is VOLUME:
            path.mkdir()
            path.chmod(0o777 if "user" in service.options else 0o755)
        elif content not in made:
            path.write_text(content)
        return path

    mounts = {path: source(number, content) for number, (path, content) in enumerate(service.files.items())}
    container = start(environment={f"RABBITMQ_{key}": value for key, value in service.variables.items()}, mounts=mounts, **service.options)
    if service.refusal:
        assert container.process.wait(TIMEOUT) == 2 and service.refusal in container.log()
        return
    if service.health:
        container.await_health(service.health)
    container.await_log(service.log)
    assert container.pass_message(**{key: made.get(value, value) for key, value in service.client.items()}) == 1
    assert container.stop() == 0


def test_a_volume_keeps_its_messages_for_the_next_container_and_the_broker_is_not_root(start, tmp_path):
    (volume := tmp_path / "volume").mkdir()
    for expected in [1, 2]:
        container = start(mounts={"/var/lib/rabbitmq": volume})
        container.await_log(STARTED)
        assert container.pass_message() == expected
        assert container.succeeds("grep", "-q", "^Uid:.999.999.999", "/proc/1/status")
        assert container.stop() == 0


def test_a_volume_of_rabbitmq_is_refused_and_left_as_it_is(start, tmp_path):
    (volume := tmp_path / "volume").joinpath("mnesia/rabbit@host/quorum").mkdir(parents=True)
    container = start(mounts={"/var/lib/rabbitmq": volume})
    assert container.process.wait(TIMEOUT) == 2 and "docs/operating/migration.md" in container.log()
    assert [(path.name, path.stat().st_uid) for path in volume.rglob("*")] == [("mnesia", 0), ("rabbit@host", 0), ("quorum", 0)]


@pytest.mark.parametrize("target", ["/etc/rabbitmq/rabbitmq.conf", "/etc/rabbitmq/conf.d", "/etc/rabbitmq"])
def test_guest_stays_local_if_the_file_says_so_or_a_mount_hides_the_defaults(start, tmp_path, target):
    (file := tmp_path / "rabbitmq.conf").write_text("loopback_users.guest = true")
    (directory := tmp_path / "empty").mkdir()
    container = start(mounts={target: file if target.endswith(".conf") else directory})
    container.await_log(STARTED)
    with pytest.raises(AssertionError, match="ACCESS_REFUSED"):
        container.pass_message()
