"""A pytest plugin that divides a suite's long tests between several jobs. `cargo xtask test` loads it with `-p`.

`--part` divides a suite by file. That is too coarse for the long tier, where one file can take longer than a job may.
"""

import pytest

# These fixtures only provide machines or servers, so it is cheap to repeat them in each job.
REPEATABLE_FIXTURES = {"three_nodes", "rabbit"}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--long-part", default="1/1", metavar="K/N", help="run every Nth test, starting with the Kth")


def group_of(item: pytest.Function) -> str:
    """Names the tests that must stay together. Those that share a fixture of their file often examine one long run."""
    for name, definitions in item._fixtureinfo.name2fixturedefs.items():
        if definitions[-1].scope in ("module", "class") and name not in REPEATABLE_FIXTURES:
            return item.nodeid.partition("::")[0]
    return item.nodeid


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    """Runs after `-m` and `-k`, so that only the selected tests are divided."""
    part, parts = map(int, config.getoption("long_part").split("/"))
    # Sorting gives every job the same division, even if the order of the parameters differs between processes.
    groups = set(sorted({group_of(item) for item in items})[part - 1 :: parts])
    config.hook.pytest_deselected(items=[item for item in items if group_of(item) not in groups])
    items[:] = [item for item in items if group_of(item) in groups]
