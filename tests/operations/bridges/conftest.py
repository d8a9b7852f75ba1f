"""Fixtures: Fairlead brokers for one test, and a RabbitMQ for the tests of one file."""

from pathlib import Path

import pytest

from operations.bridges.parts import Fairlead, Rabbit
from support import provided, rabbitmq


@pytest.fixture
def broker(make_node):
    return lambda **settings: make_node(settings, kind=Fairlead).start()


@pytest.fixture
def here(broker):
    """The broker that runs the bridges."""
    return broker()


@pytest.fixture
def there(broker):
    return broker()


@pytest.fixture(scope="module")
def rabbit(tmp_path_factory):
    conda, plugins = Path(provided("RABBITMQ")) / "4.2.5/environment", ["federation", "federation_management", "shovel_management", "mqtt", "stream"]
    with rabbitmq.running(tmp_path_factory.mktemp("rabbitmq"), conda, plugins) as server:
        yield Rabbit(server)


@pytest.fixture
def empty_rabbit(rabbit):
    rabbit.api.delete("vhosts/%2F")
    rabbit.api.put("vhosts/%2F")
    rabbit.api.put("permissions/%2F/guest", configure=".*", write=".*", read=".*")
