"""Definitions: the import at the start and over HTTP, and the export."""

import json
import signal
import time

import pika
import pytest

from operations.management import company
from support.client import Client


def test_a_start_makes_what_is_missing_and_changes_nothing(node, api, tmp_path):
    file = tmp_path / "definitions.json"
    policy = {"vhost": "/", "name": "short", "pattern": "", "definition": {"max-length": 5, "ha-mode": "all"}}
    file.write_text(json.dumps({"queues": [{"vhost": "/", "name": "orders", "durable": True}], "policies": [policy]}), "utf-16")
    node.configure(f"definitions: {file}\nusers: [{{name: guest, password: guest, tags: [administrator]}}]\n")
    node.restart(signal.SIGTERM)
    assert api.get("queues/%2F/orders")["policy"] == "short"
    assert "ha-mode of policy 'short'" in node.log()
    api.delete("queues/%2F/orders")
    api.put("policies/%2F/short", pattern="", definition={"max-length": 9})
    node.restart(signal.SIGKILL)
    assert api.get("queues/%2F/orders")["durable"]
    assert api.get("policies/%2F/short")["definition"] == {"max-length": 9}


def test_a_company_moves_in_by_one_file(node, api, capsys):
    file = company.definitions(vhosts=20, queues_each=100)
    begun = time.monotonic()
    imported = api.post("definitions", **file)
    with capsys.disabled():
        print(f"\nmeasured: import of {len(imported['made'])} things, with 2000 queues: {time.monotonic() - begun:.2f} s")
    node.restart(signal.SIGKILL)
    assert company.missing(file, api.get("definitions")) == imported["left_out"] == []
    user = Client(node, "team7-app1:team7-app1")
    assert [user.get(f"queues/team7/{name}")["policy"] for name in ("app1.job1", "app4.job9.dead")] == ["work", "old"]


def test_what_has_no_counterpart_is_listed_and_the_rest_is_made(node, api):
    file, before = company.with_strangers(company.definitions(1, 5)), api.get("definitions")
    planned = api.post("definitions?dry_run=true", **file)
    assert (sorted(planned["left_out"]), api.get("definitions")) == (company.LEFT_OUT, before)
    assert not planned.pop("preview")["destructive"]
    assert api.post("definitions", **file) == planned
    assert company.missing(company.definitions(1, 5), api.get("definitions")) == []
    assert Client(node, "strong:strong").get("whoami")["name"] == "strong"
    again = api.post("definitions", **file)
    assert again["made"] == again["changed"] == again["differing"] == []


def test_parameters_and_our_own_limits_go_with_their_virtual_host(api):
    api.post("definitions", **company.definitions(2, 1))
    api.put("vhost-limits/team0/max-bytes", value=99)
    api.put("vhosts/copy")
    api.post("definitions/copy", **api.get("definitions/team0"))
    assert api.get("vhost-limits/copy")[0]["value"] == {"max-queues": 500, "max-bytes": 99}
    assert api.get("operator-policies/copy/cap")["definition"] == {"max-length": 100_000}


def test_a_file_is_read_however_it_was_saved_or_sent(api):
    def send(body):
        return api.request("POST", "definitions?dry_run=true", body)[1]

    def form(**fields):
        part = b'--b\r\nContent-Disposition: form-data; name="%s"; filename="file"\r\n\r\n%s\r\n'
        return b"".join(part % (name.encode(), content) for name, content in fields.items()) + b"--b--\r\n"

    text = '{"vhosts":\r\n\r\n[{"name": "süd"}]}'
    for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
        file = ("\ufeff" + text).encode(encoding)
        assert send(file)["made"] == send(form(other=b"", file=file))["made"] == ["virtual host 'süd'"]
    assert "saved as UTF-8" in send(text.encode("cp1252"))["reason"]
    assert "the field 'file'" in send(form(other=text.encode()))["reason"]
    assert "--vhost" in send({"queues": [{"name": "q"}]})["reason"]


def test_settings_that_would_do_nothing_are_listed_and_fail_no_import(api):
    length, alternate = {"max-length": 5}, {"alternate-exchange": "x"}
    given = {"queues": length | alternate, "exchanges": length | alternate, "quorum_queues": alternate}
    policies = [{"vhost": "v", "name": to, "pattern": "", "apply-to": to, "definition": keys} for to, keys in given.items()]
    left_out = api.post("definitions", vhosts=[{"name": "v", "default_queue_type": "stream"}], policies=policies)["left_out"]
    assert [line.split(" of ")[0].split()[-1] for line in left_out] == ["default_queue_type", "exchanges", "queues", "exchanges"]
    assert {policy["name"]: policy["definition"] for policy in api.get("policies")} == {"queues": length, "exchanges": alternate, "quorum_queues": {}}


def test_the_buffers_of_a_migration_are_not_imported(api):
    name = "bridge.3636a066f1b6ff18./.migrate.exchange.amq.topic"
    imported = api.post("definitions/%2F", queues=[{"name": name}], bindings=[{"source": "amq.topic", "destination": name, "routing_key": "#"}])
    assert len(imported["left_out"]) == 2 and api.get("queues") == []


def declarations(arguments):
    """A function for each kind of object that has arguments."""
    return [
        lambda channel: channel.queue_declare("large", durable=True, arguments=arguments),
        lambda channel: channel.exchange_declare("large", durable=True, arguments=arguments),
        lambda channel: channel.exchange_bind("amq.fanout", "amq.direct", arguments=arguments),
    ]


@pytest.mark.parametrize("value", ["\0" * 120_000, b"\xff" * 120_000, [None] * 19_899, [{}] * 1998], ids=["text", "bytes", "values", "tables"])
def test_the_largest_arguments_can_be_imported_again(node, api, value):
    for declare in declarations({"a": value}):
        declare(node.channel())
    exported = api.get("definitions/%2F")
    api.put("vhosts/copy")
    indented = json.dumps(exported, indent=2).encode()
    assert len(api.request("POST", "definitions/copy", indented)[1]["made"]) == 3
    # JSON turns binary data into text, so only the first export has a type to report.
    assert len(exported["incomplete"]) == isinstance(value, bytes)
    assert api.get("definitions/copy") == exported | {"incomplete": []}


@pytest.mark.parametrize(("value", "reason"), [([None] * 19_900, "19901 values"), ([{}] * 1999, "1999 tables")], ids=["values", "tables"])
def test_arguments_that_could_not_be_imported_are_refused(node, value, reason):
    for declare in declarations({"a": value}):
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match=f"406.*the arguments have {reason}, expected at most"):
            declare(node.channel())
