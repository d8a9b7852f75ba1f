"""The memory of the process and its holders on the overview."""

import re

from console.browser import expect


def test_the_overview_shows_the_process_and_its_holders(node, new_tab):
    channel = node.channel()
    channel.queue_declare("backlog")
    for _ in range(8):
        channel.basic_publish("", "backlog", b"x" * (1 << 20))
    console = new_tab(node.http).open()
    console.shows(re.compile(r"Process[\d.]+ MiB, limit 512 MiB"))
    holders = console.rows("Memory holders")
    expect(holders.filter(has_text="Queues")).to_contain_text(re.compile(r"8(\.\d+)? MiB"))
    expect(holders.filter(has_text="Other")).to_have_count(1)
    expect(holders.filter(has_text="Transactions")).to_have_count(0)
    console.audit()


def test_the_overview_omits_the_memory_without_the_monitoring_tag(node, api, new_tab):
    api.add_user("developer", tags="management")
    console = new_tab(node.http).open().log_in("developer", "secret")
    console.shows("Fastest growing queues")
    expect(console.top).not_to_contain_text(re.compile("Memory of|No permission"))
