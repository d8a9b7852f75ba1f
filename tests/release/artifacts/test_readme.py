"""The README's example works outside the checkout, with the released binary and with one that Cargo has installed."""

import os

import pytest

from operations.management.reader import Reader, follow
from release import distribution
from release.programs import run
from support import ROOT


def from_the_archive(directory):
    run("tar", "--extract", "--file", distribution.archive(), "--directory", directory, "--strip-components", "1")
    return directory / "fairlead"


def from_git(directory):
    """Installs the last commit, as the installation page says. Cargo fetches it, so it lacks every untracked file."""
    assert "cargo install --locked --git URL fairlead-broker" in (ROOT / "docs/installation.md").read_text()
    # The variables of the Cargo that started the tests would select its build directory and its wrapper.
    environment = {name: value for name, value in os.environ.items() if name not in ("CARGO_TARGET_DIR", "RUSTC_WORKSPACE_WRAPPER")}
    command = ["cargo", "install", "--locked", "--git", ROOT.as_uri(), "--root", directory, "fairlead-broker"]
    run(*command, cwd=directory, env=environment, timeout=1100)
    return directory / "bin/fairlead"


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("install", [from_the_archive, from_git])
def test_the_example_works_outside_the_checkout(make_node, monkeypatch, tmp_path_factory, install):
    binary = install(tmp_path_factory.mktemp("installed"))
    assert run(binary, "--version").split()[:2] == ["fairlead", distribution.VERSION]
    monkeypatch.setenv("FAIRLEAD_BIN", str(binary))
    reader = make_node(kind=Reader)
    assert not reader.folder.is_relative_to(ROOT)
    assert follow(reader, "README.md") > 0
    reader.press_ctrl_c()
