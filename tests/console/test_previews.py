"""The dialogs of destructive actions name what would be lost, and remove no more than that."""

import json

from console.browser import expect
from support.messages import fill
from support.previews import hold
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
