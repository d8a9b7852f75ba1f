"""The console with many queues and messages. The figures are printed, because they depend on the machine."""

import re
import statistics
import time

import pytest

from console.browser import expect
from support.processes import usage
from support.waiting import until

pytestmark = pytest.mark.long

SECONDS = 30
APPEARANCE = "new MutationObserver(() => { if (document.querySelector('.facts')) window.shown ??= performance.now(); })"
FILTER = """(input, name) => new Promise((resolve) => {
  const start = performance.now();
  const check = () => (document.querySelector('tbody a')?.textContent.startsWith(name) ? resolve(performance.now() - start) : wait());
  const wait = () => requestAnimationFrame(check);
  input.value = name;
  input.dispatchEvent(new Event('input'));
  wait();
})"""


def test_ten_tabs_with_ten_thousand_queues(node, api, new_tab, capsys):
    api.post("definitions", queues=[{"vhost": "/", "name": f"q.{number:04}"} for number in range(10_000)])
    console = new_tab(node.http)
    console.page.add_init_script(f"{APPEARANCE}.observe(document, {{childList: true, subtree: true}})")
    console.open().settle()
    shown, size = console.page.evaluate("[shown, performance.getEntries().reduce((sum, it) => sum + (it.transferSize ?? 0), 0)]")
    console.log_in().follow("Queues")
    console.click("Next")
    console.shows("101–200 of 10,000")
    delays = [console.field("Filter queues").evaluate(FILTER, f"q.{digit}") for digit in range(1, 10)]
    for page in ["overview"] * 3 + ["queues"] * 3 + ["queues/%2F/q.0001", "dead-letters", "topology"]:
        new_tab(node.http).open(page).settle()
    assert not any(page.evaluate("document.hidden") for page in console.page.context.pages)
    before, begun = usage(node)[0], time.monotonic()
    console.page.wait_for_timeout(1000 * SECONDS)
    share = (usage(node)[0] - before) / (time.monotonic() - begun)
    with capsys.disabled():
        print(f"\nfirst page: {size / 1000:.0f} KB, {shown:.0f} ms; ten tabs: {share:.1%} of a core")
        print(f"filter: median {statistics.median(delays):.0f} ms, maximum {max(delays):.0f} ms")


def test_a_long_move_shows_progress_and_can_be_stopped(node, console):
    count, channel = 1_000_000, node.channel(confirms=False)
    for name in ["from", "to"]:
        channel.queue_declare(name)
    for _ in range(count):
        channel.basic_publish("", "from", "x")
    until(lambda: node.queue("from")["messages"] == count)
    console.open("queues/%2F/from?tab=messages").click("Move all")
    console.fill({"Destination queue": "to"})
    console.click("Move 1,000,000 messages")
    expect(console.role("progressbar", "Progress")).to_be_visible()
    console.click("Stop")
    console.shows(re.compile(r"Stopped\. Moved"))
    moved = node.queue("to")["messages"]
    console.shows(f"Moved {moved:,} messages")
    assert node.queue("from")["messages"] == count - moved
