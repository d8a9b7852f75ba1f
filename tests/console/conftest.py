"""Fixtures: one browser for all tests, and tabs that fail their test on a script error or a forbidden request."""

import shutil

import pytest

from console.browser import Console, sync_playwright
from support.client import Client


@pytest.fixture(scope="session")
def configuration():
    return "journal: {segment_size: 8 MiB}\n"


@pytest.fixture(scope="session")
def browser():
    with sync_playwright() as playwright:
        # The resolver rule keeps Chromium's own services off the network.
        flags = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        yield playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=flags)


@pytest.fixture
def new_tab(browser):
    """Opens tabs of one browser profile."""
    context, tabs = browser.new_context(viewport={"width": 1440, "height": 900}, timezone_id="Europe/Berlin"), []

    def make(url):
        tabs.append(Console(context, f"{url}/"))
        return tabs[-1]

    yield make
    # pytest shows this output only for tests that fail.
    for tab in tabs[:1]:
        print(tab.page.url, tab.top.inner_text()[:2000], sep="\n")
    context.close()
    assert not [problem for tab in tabs for problem in tab.problems]


@pytest.fixture
def api(node):
    return Client(node)


@pytest.fixture
def console(node, new_tab):
    """A tab that is logged in as the administrator `guest`."""
    return new_tab(node.http).open().log_in()
