"""Fixtures: nodes that a test has for itself, and two that the tests of a file share."""

import pytest

from cluster.members import Members


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("pair")) as members:
        yield members.started(2)


@pytest.fixture
def name(request):
    """A name that no other test uses."""
    return request.node.name
