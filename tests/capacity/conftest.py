"""The fixture that starts brokers in memory cgroups."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

import pytest

from capacity.deployment import Deployment, deployed


@pytest.fixture
def deploy(tmp_path: Path, capsys: pytest.CaptureFixture) -> Callable[..., AbstractContextManager[Deployment]]:
    """`with deploy(limit, nodes) as deployment` runs a scenario. See `deployed`."""

    def report(text: str) -> None:
        with capsys.disabled():
            print(f"\n{text}")

    return partial(deployed, tmp_path, report)
