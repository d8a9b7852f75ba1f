"""Every page with realistic data, the frame around the pages, and the screenshots."""

import itertools
import re

import pytest

from console import shop
from console.browser import expect
from support import ROOT
from support.waiting import until


def look(console, width, theme):
    console.page.set_viewport_size({"width": width, "height": 900})
    console.page.emulate_media(color_scheme=theme)


@pytest.mark.parametrize(("width", "theme"), [(1440, "light"), (390, "dark")])
def test_every_page_is_accessible_and_fits(node, console, width, theme):
    shop.set_up(node)
    shop.add_accounts(node)
    look(console, width, theme)
    with shop.traffic(node):
        for page in reversed(shop.PAGES):
            console.open(page).audit()
            expect(console.top).not_to_contain_text(re.compile(r"undefined|NaN|\[object|Could not load|not loaded"))


def test_the_first_page_is_small_and_sends_a_test_message(node, new_tab):
    console = new_tab(node.http).open()
    console.shows("No problems found", f"amqp://127.0.0.1:{node.port}/%2F", "Read-only", "in messages, alarm at")
    transferred = console.page.evaluate("performance.getEntries().reduce((sum, it) => sum + (it.transferSize ?? 0), 0)")
    assert 10_000 < transferred < 200_000
    console.audit()
    console.click("Send a test message")
    console.audit()
    console.log_in().click("Send a test message")
    console.submit("Create and send", "Sent the test message.")
    console.shows("Hello, Fairlead")


def test_search_finds_objects_and_actions(node, console):
    shop.set_up(node)
    console.page.keyboard.press("Control+k")
    console.role("combobox", "Search").fill("outbound")
    expect(console.role("option")).to_have_count(2)
    console.audit()
    second = console.role("option").nth(1).locator("bdi").inner_text()
    console.page.keyboard.press("ArrowDown")
    console.page.keyboard.press("Enter")
    expect(console.role("heading", second)).to_be_visible()
    console.click("Search Ctrl K")
    console.role("option", "Add user action").click()
    expect(console.role("button", "Save user")).to_be_visible()


def test_the_url_holds_the_view(node, console):
    shop.set_up(node)
    look(console, 390, "light")
    console.click("Menu")
    console.follow("Queues")
    look(console, 1440, "light")
    console.field("Selected virtual host").select_option("/")
    console.fill({"Filter queues": "payments"})
    console.click("Ready")
    console.page.reload()
    expect(console.rows("Queues").get_by_role("link")).to_have_text(["payments.failed", "payments.charge"])
    expect(console.rows("Queues").locator("[data-title=Policy]")).to_have_text(["–", "payments"])
    expect(console.field("Selected virtual host")).to_have_value("/")


def test_rows_stay_under_the_pointer_and_updates_can_pause(api, console):
    api.put("queues/%2F/b")
    console.page.clock.install()
    console.open("queues")
    names = console.rows("Queues").get_by_role("link")
    console.role("link", "b").hover()
    console.field("Filter queues").focus()
    api.put("queues/%2F/a")
    console.page.clock.fast_forward(5000)
    expect(names).to_have_text(["b", "a"])
    expect(console.field("Filter queues")).to_be_focused()
    console.click("Live: pause updates")
    expect(names).to_have_text(["a", "b"])
    console.page.evaluate("() => { const real = fetch; window.calls = 0; window.fetch = (...all) => { calls++; return real(...all); }; }")
    console.page.clock.run_for(60_000)
    assert console.page.evaluate("calls") == 0
    api.put("queues/%2F/c")
    console.click("Paused: resume updates")
    expect(names).to_have_count(3)


def test_a_missing_module_offers_a_reload(console):
    console.page.route("**/pages/queues.js", lambda route: route.fulfill(status=404), times=1)
    console.follow("Queues")
    console.click("Reload")
    expect(console.role("button", "Add queue")).to_be_visible()


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_screenshots(node, api, console):
    """Writes every page to target/screenshots. The README shows `overview-1440-light.png`."""
    shop.set_up(node)
    shop.add_accounts(node)

    def capture(name):
        console.settle()
        for width, theme in itertools.product([390, 900, 1440], ["dark", "light"]):
            look(console, width, theme)
            console.check_width()
            console.page.screenshot(path=ROOT / f"target/screenshots/{name}-{width}-{theme}.png")

    with shop.traffic(node):
        until(lambda: {it["code"] for it in api.get("findings")} >= {"no_consumers", "consumers_stalled"}, deadline=120, pause=1)
        console.page.reload()
        for page in reversed(shop.PAGES):
            console.open(page)
            capture(re.sub(r"(%2F|\W)+", "-", page))
        console.open("dead-letters/%2F/payments.failed").click(re.compile("48100"))
        capture("message")
        console.click("Edit and retry")
        console.fill({"Body": shop.order(0)[0].replace("EURO", "EUR")})
        capture("edit")
