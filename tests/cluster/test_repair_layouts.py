"""Retry, move and deliver on replicated queues, with the worker and the operator on different nodes."""

from contextlib import closing

import pytest

from cluster.members import Members, start, together
from support.layouts import KINDS, REPAIRS, Layout


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    with Members(tmp_path_factory.mktemp("trio")) as members:
        yield together(*start(*members.planned(3)))


@pytest.mark.parametrize("repair", REPAIRS)
@pytest.mark.parametrize("kind", KINDS)
def test_a_repaired_message_survives_its_next_failure(trio, kind, repair):
    with closing(Layout(kind, trio[0], trio[1], name=f"{kind}.{repair.__name__}")) as layout:
        repair(layout)
