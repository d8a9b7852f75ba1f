"""Access, policies and settings, and what each tag may see."""

import json
import re

import pika
import pytest

from console import shop
from console.browser import expect
from support.client import Client
from support.waiting import until


def test_users_virtual_hosts_and_permissions(node, api, console):
    console.open("access").click("Add user")
    console.fill({"Name": "guest", "Password": "secret", "Connections": "3"})
    console.role("checkbox", re.compile("^management")).check()
    console.click("Save user")
    expect(console.field("Name")).to_have_accessible_description("This name is already in use.")
    console.fill({"Name": "app"})
    console.field("Grant full access to").select_option("/")
    console.submit("Save user", "max-connections: 3")
    console.click("Edit app")
    console.fill({"Connections": ""})
    console.submit("Save user", "Saved the user.")
    assert api.get("users/app")["limits"] == {}

    console.follow("Virtual hosts")
    console.click("Add virtual host")
    console.fill({"Name": "shop", "Queues": "7"})
    console.submit("Save virtual host", "max-queues: 7")
    console.click("Edit shop")
    console.fill({"Description": "Orders"})
    console.submit("Save virtual host", "Ordersmax-queues: 7")
    console.follow("Permissions")
    console.shows("guest in /: Full access by default", "app in /: Full access")
    console.click("app in shop: No access · Grant…")
    console.fill({"Configure": "("})
    console.click("Save permissions")
    expect(console.role("alert")).to_be_visible()
    console.fill({"Configure": "^app"})
    console.submit("Save permissions", "^app")

    Client(node, "app:secret").refused(403, "PUT", "queues/shop/forbidden", durable=True)
    console.follow("Refusals")
    expect(console.rows("Events").first).to_contain_text("forbidden")
    console.fill({"User": "app", "Queue or exchange": "forbidden"})
    console.field("Virtual host").select_option("shop")
    console.field("Action").select_option("configure")
    console.click("Test")
    console.shows("Refused.", "Deciding rule: ^app")
    console.audit()

    console.follow("Permissions")
    console.click(re.compile("^app in shop"))
    console.field("May connect to this virtual host").uncheck()
    console.submit("Revoke the access of app", "app in shop: No access")
    console.follow("Virtual hosts")
    console.click("Delete shop")
    console.fill({"Type shop to confirm": "shop"})
    console.submit("Delete virtual host shop", "Deleted virtual host shop.")
    console.follow("Users")
    console.click("Delete app")
    console.submit("Delete user app", "Deleted user app.")
    assert [it["name"] for it in api.get("users") + api.get("vhosts")] == ["guest", "/"]


def test_a_user_is_added_whole_and_a_new_password_can_close_its_connections(node, api, console):
    console.open("access").click("Add user")
    console.fill({"Name": "app", "Password": "secret", "Messages per second": "0"})
    console.field("Grant full access to").select_option("/")
    console.click("Save user")
    assert [it["name"] for it in api.get("users")] == ["guest"]
    console.fill({"Messages per second": "10"})
    console.submit("Save user", "max-publish-rate: 10")
    node.connect(credentials=pika.PlainCredentials("app", "secret"))
    until(lambda: api.get("connections"), "the connection")
    console.click("Edit app")
    console.fill({"Password": "changed"})
    console.role("checkbox", re.compile("^Close its open connections")).check()
    console.submit("Save user", "Saved the user.")
    assert "connection closed over HTTP" in node.log()


@pytest.mark.parametrize("tab", ["policies", "operator_policies"])
def test_a_policy_shows_its_effect_before_it_is_saved(node, console, tab):
    shop.set_up(node)
    console.open(f"policies?tab={tab}").click("Add policy")
    console.fill({"Name": "short", "Pattern": "failed", "Name of setting 1": "max-length", "Value of setting 1": "1"})
    console.role("button", "Preview").dblclick(delay=200)
    console.shows("This affects 1 queue", "Up to 4 messages would be lost.")
    console.fill({"Value of setting 1": "2"})
    console.click("Preview")
    assert node.queue("payments.failed")["messages"] == 5
    console.submit("Save policy and lose 3 messages", "max-length: 2")
    until(lambda: node.queue("payments.failed")["messages"] == 2)
    console.click("Edit short")
    console.fill({"Value of setting 1": "9"})
    console.click("Preview")
    console.submit("Save policy", "max-length: 9")
    console.click("Delete short")
    console.submit("Delete policy short", "Deleted policy short.")


def export(console):
    console.click("Export")
    return json.loads(console.download("Export definitions"))


def test_an_export_restores_logins_and_bridges_or_says_what_is_missing(api, console, make_node, new_tab):
    api.add_user("app")
    api.put("permissions/%2F/guest", configure=".*", write=".*", read=".*")
    remote = {"urls": [f"amqp://app:secret@127.0.0.1:{api.server.port}"]}
    api.put("bridges/%2F/out", **{"from": {"queue": "q"}, "to": {"remote": remote, "queue": "r"}})
    masked = export(console.open("settings"))
    console.shows("The export is incomplete", "the password of bridge 'out'")
    console.audit()
    console.click("Close")
    console.click("Export")
    console.role("checkbox", re.compile("passwords of bridges")).check()
    complete = json.loads(console.download("Export definitions"))
    console.shows("Exported the definitions.")

    other = make_node().start()
    console = new_tab(other.http).open("settings").log_in()

    def import_file(definitions):
        console.click("Import")
        file = {"name": "d.json", "mimeType": "application/json", "buffer": json.dumps(definitions).encode()}
        console.field("Definitions file").set_input_files(file)
        console.click("Preview")
        console.shows("to create")
        console.click("Import")

    import_file(masked)
    console.shows("The import is incomplete", "the password of bridge 'out'")
    console.click("Close")
    assert (Client(other, "app:secret").get("whoami")["name"], Client(other).get("bridges")) == ("app", [])
    import_file(complete)
    console.shows("Imported the definitions.")
    assert [it["name"] for it in Client(other).get("bridges")] == ["out"]


def test_definitions_snapshots_and_the_time_zone(api, console, tmp_path):
    console.open("settings")
    definitions = export(console)
    console.click("Close")
    del definitions["incomplete"]
    definitions["queues"] = [{"vhost": "/", "name": "imported"}]
    console.click("Import")
    for content, result in [(b"{\n oops", "line 2"), (json.dumps(definitions).encode("utf-16"), "1 to create")]:
        console.field("Definitions file").set_input_files({"name": "d.json", "mimeType": "application/json", "buffer": content})
        console.click("Preview")
        console.shows(result)
    assert not api.get("queues")
    console.submit("Import", "Imported the definitions.")
    assert api.get("queues/%2F/imported")["durable"]
    console.click("Take snapshot")
    console.fill({"Directory": str(tmp_path / "copy")})
    console.submit("Take snapshot", "Complete in")
    assert any((tmp_path / "copy").iterdir())
    console.role("checkbox", re.compile("UTC")).check()
    console.shows(re.compile(r"\d\d:\d\d UTC"))


def test_prepared_transactions_are_completed(make_node, qpid, new_tab):
    node = make_node("authentication: {required: false}").start()
    client = qpid(node)
    client.declare("q")
    for xid in ["kept", "dropped"]:
        client.start(xid, xid)
        client.put(xid, "q", xid)
        client.end(xid, xid)
        client.prepare(xid, xid)
    console = new_tab(node.http).open("settings").log_in()
    for action in ["Commit kept", "Roll back dropped"]:
        console.click(action)
        console.submit(action, "Completed the transaction.")
    assert [it["payload"] for it in Client(node).post("queues/%2F/q/browse", count=2)] == ["kept"]


@pytest.mark.parametrize("tag", ["management", "policymaker", "monitoring"])
def test_a_tag_sees_only_what_it_may(node, api, new_tab, tag):
    api.put("vhosts/other")
    for queue in ["other/foreign", "%2F/own", "%2F/closed"]:
        api.put(f"queues/{queue}")
    api.add_user("limited", tags=tag, configure="^own", read="^own")
    node.connect(client_properties={"connection_name": "foreign"})
    console = new_tab(node.http).open("settings").log_in("limited", "secret")
    monitors = tag == "monitoring"
    expect(console.role("button", "Export")).to_be_disabled()
    expect(console.role("link", "Access")).to_have_count(0)
    expect(console.role("link", "Cluster")).to_have_count(int(monitors))
    for page in ["overview", "queues", "clients", "dead-letters", "exchanges", "topology", "bridges", "settings", "policies"]:
        console.open(page).settle()
        text = console.top.inner_text()
        assert ("foreign" in text) == (monitors and page in ["queues", "clients"]), page
        assert "No permission" not in text and "Could not load" not in text, page
    expect(console.role("button", "Add policy")).to_be_enabled(enabled=tag == "policymaker")
    console.open("access").shows("This needs the tag administrator.")
    console.open("queues/%2F/closed?tab=messages").shows("You do not have the read permission")
    expect(console.role("button", "Delete queue")).to_be_disabled()
    console.audit()
    console.open("queues/%2F/own?tab=messages").shows("There are no ready messages")


def test_a_user_without_a_virtual_host_is_not_told_that_all_is_well(node, api, new_tab):
    api.put("users/new", password="secret", tags="management")
    console = new_tab(node.http).open().log_in("new", "secret")
    console.shows("You have access to no virtual host.")
    expect(console.top).not_to_contain_text("No problems found")
