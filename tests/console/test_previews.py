"""The dialogs of destructive actions name what would be lost, and remove no more than that."""

import json

from console.browser import expect
from support.previews import hold, wait_for_empty_buffer
from support.publishing import fill
from support.waiting import until


def test_a_policy_names_deleted_queues_and_lost_settings(node, api, console):
    fill(node, "billing", 50), fill(node, "failed")
    api.put("policies/%2F/keep", pattern="^billing", definition={"dead-letter-exchange": "", "dead-letter-routing-key": "failed"})
    console.open("policies").click("Add policy")
    console.fill({"Name": "cap", "Pattern": "^billing", "Name of setting 1": "expires", "Value of setting 1": "3600"})
    console.click("Preview")
    console.shows("Milliseconds (3.6 seconds)", "1 queue would be deleted.")
    expect(console.role("button", "Save policy and lose 50 messages")).to_have_class("destructive")
    console.fill({"Name of setting 1": "max-length", "Value of setting 1": "10"})
    console.click("Preview")
    console.shows("Loses dead-letter-exchange", "1 queue would lose dead-lettering.")
    fill(node, "billing", 1, first=50)
    console.fill({"Type cap to confirm": "cap"})
    console.click("Save policy and lose 40 messages")
    console.shows("Nothing was changed", "Up to 41 messages would be lost.")
    fill(node, "billing", 1, first=51)
    console.role("checkbox").check()
    console.submit("Save policy without a limit", "Saved the policy.")
    until(lambda: node.queue("billing")["messages"] == 10)


def test_an_import_and_the_deletion_of_a_policy_count_their_losses(node, api, console):
    fill(node, "stock", 30)
    policy = {"vhost": "/", "name": "high", "pattern": "^stock", "priority": 1, "definition": {"max-length": 20}}
    console.open("settings").click("Import")
    file = {"name": "d.json", "mimeType": "application/json", "buffer": json.dumps({"policies": [policy]}).encode()}
    console.field("Definitions file").set_input_files(file)
    console.click("Preview")
    console.submit("Import and lose 10 messages", "Imported the definitions.")
    api.put("policies/%2F/low", pattern="^stock", definition={"max-length": 5})
    console.open("policies").click("Delete high")
    console.submit("Delete policy high and lose 15 messages", "Deleted policy high.")
    until(lambda: node.queue("stock")["messages"] == 5)


def test_a_purge_spares_the_messages_that_a_consumer_returns(node, console):
    fill(node, "jobs", 105)
    worker = hold(node, "jobs", 100)
    console.open("queues/%2F/jobs").click("Purge")
    console.shows("Consumers hold 100 more messages")
    worker.close()
    console.submit("Delete 5 messages", "Deleted 5 messages.")
    assert node.queue("jobs")["messages"] == 100


def test_a_policy_says_that_it_has_no_effect_and_a_tie_needs_a_typed_confirmation(node, api, console):
    fill(node, "billing"), fill(node, "failed")
    api.put("policies/%2F/keep", pattern="^billing", definition={"dead-letter-exchange": "", "dead-letter-routing-key": "failed"})
    console.open("policies").click("Add policy")
    console.fill({"Name": "zz", "Pattern": "^billing", "Name of setting 1": "max-length", "Value of setting 1": "10"})
    console.click("Preview")
    console.shows("The policy has no effect on 1 queue")
    console.fill({"Name": "cap"})
    console.click("Preview")
    console.shows("A tie of priorities removes the dead-letter route of 1 queue.")
    expect(console.role("button", "Save policy")).to_be_disabled()
    console.fill({"Type cap to confirm": "cap"})
    console.submit("Save policy", "Saved the policy.")


def test_a_bridge_shows_its_backlog_and_its_deletion_needs_a_typed_confirmation(node, api, console):
    fill(node, "target")
    remote = {"urls": [f"amqp://127.0.0.1:{node.port}/%2F"], "user": "guest", "password": "outdated"}
    api.put("bridges/%2F/copy", **{"from": {"exchange": "amq.topic", "keys": ["#"]}, "to": {"remote": remote, "queue": "target"}})
    wait_for_empty_buffer(api, "bridges/%2F/copy", "amq.topic")
    api.post("bridges/%2F/copy/pause")
    until(lambda: not any(it["consumers"] for it in api.get("queues")), "the end of the bridge's consumer")
    channel = node.channel()
    for _ in range(250):
        channel.basic_publish("amq.topic", "k", b"")
    expect(console.open("bridges").rows("Bridges").locator("[data-title=Backlog]")).to_have_text("250")
    console.click("copy"), console.click("Delete")
    console.shows("Up to 250 messages would be lost.")
    expect(console.role("button", "Delete bridge copy and lose 250 messages")).to_be_disabled()
    console.fill({"Type copy to confirm": "copy"})
    console.submit("Delete bridge copy and lose 250 messages", "There are no bridges")


def test_the_deletion_of_a_user_names_its_bridges(node, api, console):
    fill(node, "a"), fill(node, "b")
    api.add_user("ann", tags="policymaker").put("bridges/%2F/mover", **{"from": {"queue": "a"}, "to": {"queue": "b"}})
    console.open("access").click("Delete ann")
    console.shows("These bridges stop, because it has created them: mover")
    console.fill({"Type ann to confirm": "ann"})
    console.submit("Delete user ann", "Deleted user ann.")


def test_a_curl_command_hides_the_password_in_a_url(console):
    console.open("bridges").click("Add bridge")
    console.role("group", "Target").get_by_label("Broker URL").fill("amqp://ann:s3cr@t@127.0.0.1:1/%2F")
    console.click("Copy as curl")
    expect(console.field("curl command")).to_contain_text('"amqp://ann:PASSWORD@127.0.0.1:1/%2F"')


def test_the_deletion_of_a_binding_names_the_lost_dead_letter_route(node, api, console):
    fill(node, "failed"), fill(node, "billing", **{"x-dead-letter-exchange": "amq.fanout"})
    api.post("bindings/%2F/e/amq.fanout/q/failed", routing_key="k")
    console.open("queues/%2F/failed").follow("Bindings")
    console.click("Unbind k from amq.fanout to failed")
    console.shows("1 queue would lose dead-lettering.")
    console.submit("Unbind failed", "Deleted the binding.")
