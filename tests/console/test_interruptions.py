"""Logins that end, brokers that go away, proxies and clusters."""

import json
import re

from cluster.members import Members, start, together
from console import shop
from console.browser import expect
from console.proxy import proxy
from operations.security.issuers import EVERYTHING, Issuer
from support.waiting import until

BEHIND_PROXY = {"authentication": {"guest_from_anywhere": True, "plain_without_tls": True}, "management": {"trust_loopback": False}}


def begin_edit(console):
    console.open("dead-letters/%2F/payments.failed").click(re.compile("48101"))
    console.click("Edit and retry")
    console.fill({"Body": "my careful edit"})


def finish_edit(console, node):
    expect(console.field("Body")).to_have_value("my careful edit")
    console.submit("Retry edited message", "Sent the edited message")
    _, properties, body = node.channel().basic_get("payments.charge", auto_ack=True)
    assert (properties.message_id, body) == ("order-1", b"my careful edit")
    expect(console.rows("Messages")).to_have_count(4)


def test_a_critical_finding_does_not_hide_the_result_of_an_action(node, new_tab):
    console = new_tab(node.http).open()
    console.settle()
    # A real finding cannot be timed to follow an action at once.
    console.page.evaluate("""async () => {
        const notices = await import(new URL('ui/notices.js', document.querySelector('script[type=module]').src));
        notices.announce('Saved.');
        notices.announceFinding('Critical.');
    }""")
    expect(console.page.locator(".notices p")).to_have_text(["Critical.", "Saved."])


def test_a_login_that_ends_during_an_edit_keeps_the_input(node, api, new_tab):
    shop.set_up(node)
    api.add_user("operator")
    console = new_tab(node.http).open().log_in("operator", "secret")
    begin_edit(console)
    api.put("users/operator", password="changed")
    console.shows("Your login has ended.")
    console.fill({"Password": "secret"})
    console.click("Log in")
    expect(console.role("alert")).to_be_visible()
    console.audit()
    finish_edit(console.log_in("operator", "changed"), node)
    console.click("Log out")
    console.shows("Read-only", "Login required")


def test_a_broker_that_goes_away_and_returns_keeps_the_input(make_node, new_tab):
    node = make_node(json.dumps(BEHIND_PROXY)).start()
    shop.set_up(node)
    with proxy(node) as url:
        console = new_tab(url).open()
        console.audit()
        begin_edit(console.log_in())
        node.kill()
        console.click("Retry edited message")
        expect(console.role("alert")).to_contain_text("502")
        expect(console.page.locator("main")).to_contain_text("The page shows the state at")
        node.start()
        console.shows("Your login has ended.")
        console.log_in().click("Retry edited message")
        console.shows("It still holds an identical message")
        finish_edit(console, node)
        expect(console.role("button", "Live: pause updates")).to_be_visible()


def test_a_pasted_token_logs_in(make_node, new_tab):
    issuer = Issuer()
    node = make_node(json.dumps({"token_issuers": [issuer.entry()]})).start()
    console = new_tab(node.http).open("access")
    console.click("Log in")
    console.click("Use a token")
    console.fill({"Token": issuer.token(scope=f"{EVERYTHING} fairlead.tag:administrator") + " "})
    console.submit("Log in", "bearer")
    expect(console.role("button", "Add user")).to_be_visible()


def test_three_nodes_behind_a_round_robin_proxy(tmp_path, new_tab):
    with Members(tmp_path) as members:
        nodes = members.planned(3)
        for node in nodes:
            node.settings["authentication"] = BEHIND_PROXY["authentication"]
        first, _, last = together(*start(*nodes))
        shop.set_up(first)
        first.api.put("queues/%2F/local", durable=True, arguments={"x-quorum-initial-group-size": 1})
        for node in nodes:
            node.connect(client_properties={"connection_name": "worker"})
        with proxy(*nodes) as url:
            console = new_tab(url).open().log_in()
            expect(console.role("banner")).to_contain_text(re.compile(r"fairlead@c\d"))
            console.open("settings").click("Set name")
            console.fill({"Name": "production"})
            console.submit("Save name", "Saved the name.")
            until(lambda: {node.api.get("cluster-name")["name"] for node in nodes} == {"production"})
            console.page.reload()
            expect(console.role("banner")).to_contain_text("production")
            begin_edit(console)
            finish_edit(console, first)
            console.click("Retry all")
            console.submit("Retry 4 messages", "Retried 4 messages.")
            published = sum(it["message_stats"]["publish"] for it in first.api.get("queues"))
            until(lambda: {node.api.get("traffic")["message_stats"]["publish"] for node in nodes} == {published}, pause=0.5)
            console.follow("Clients")
            expect(console.rows("Clients").filter(has_text="worker")).to_contain_text("Running3")

            console.follow("Cluster")
            console.shows("Stopping interrupts queues")
            console.follow("1 durable queue")
            console.follow("local")
            console.click("Replicate")
            console.submit("Replicate queue", "(leader)")
            console.follow("Cluster")
            for action in ["Drain c3", "Resume c3", "Rebalance leaders"]:
                console.click(action)
                console.submit(action, "The cluster has accepted the request.")
            expect(console.top.get_by_text("Safe to stop")).to_have_count(3)
            console.audit()

            # A session ends with the node that has issued it, which may be any of them.
            console.click("Log out")
            expect(console.role("button", "Log in")).to_be_visible()
            last.api.put("queues/%2F/stranded", durable=True, arguments={"x-quorum-initial-group-size": 1})
            last.kill()
            console.log_in().shows("Unavailable", "Offline")
            expect(console.top.get_by_text("Do not stop")).to_have_count(2)
            console.shows("Unavailable since", "All unavailable queues", "stranded")
            console.audit()
            console.click("Drain c1")
            console.shows("Do not stop", "Draining does not make this node safe to stop.")
            console.click("Cancel")
            console.follow("stranded")
            console.shows("because its node c3 is down")
            console.follow("Queues")
            expect(console.rows("Queues").filter(has_text="sms.outbound")).to_contain_text("1 replica offline")
            expect(console.rows("Queues").filter(has_text="stranded").locator("[data-title=Node]")).to_have_text("c3")
            console.follow(re.compile("^Overview"))
            console.shows("Node unavailable")
