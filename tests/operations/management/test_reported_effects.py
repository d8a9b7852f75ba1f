"""Every change says what it does: in the API's response, and in `ctl`, which asks before a loss on a terminal."""

import http.client
import json
import os
import pty
import select
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from support.node import binary
from support.previews import Previewed, wait_for_empty_buffer
from support.publishing import fill
from support.waiting import TIMEOUT, until

TO_FAILED = {"dead-letter-exchange": "", "dead-letter-routing-key": "failed"}
GENTLE = """policies set gentle '^invoices$' '{"max-delivery-rate": 5}'"""


def command(node, line):
    return [binary(), "ctl", "--url", node.http, "--user", "guest:guest", *shlex.split(line)]


def script(node, line, code=0):
    """Runs `ctl` without a terminal, and returns its outputs."""
    ended = subprocess.run(command(node, line), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT)
    assert (ended.returncode, bool(ended.stderr)) == (code, bool(code)), ended.stderr
    return ended.stdout + ended.stderr


class Terminal:
    def __init__(self, keyboard, process):
        self.keyboard, self.process = keyboard, process

    def read(self):
        """The output up to the next question, or to the end of the command."""
        output = b""
        while not output.endswith(b"[y/N] "):
            assert select.select([self.keyboard], [], [], TIMEOUT)[0], output
            try:
                output += os.read(self.keyboard, 4096)
            except OSError:
                break
        return output.decode()

    def answer(self, text):
        os.write(self.keyboard, text.encode())
        return self.read()


@contextmanager
def terminal(node, line, code=0, **redirections):
    keyboard, device = pty.openpty()
    process = subprocess.Popen(command(node, line), **{"stdin": device, "stdout": device, "stderr": device} | redirections)
    os.close(device)
    try:
        yield Terminal(keyboard, process)
        assert process.wait(TIMEOUT) == code
    finally:
        process.kill()
        os.close(keyboard)


def exchange(api, method, path, body=None, **headers):
    """The status, the headers and the JSON of a response."""
    with closing(http.client.HTTPConnection(api.server.http.removeprefix("http://"), timeout=TIMEOUT)) as connection:
        connection.request(method, f"/api/{path}", body and json.dumps(body), api.login | headers)
        response = connection.getresponse()
        return response.status, response.headers, json.loads(response.read() or "null")


def lengths(api):
    return {it["name"]: it["messages"] for it in api.get("queues")}


@pytest.fixture
def invoices(node, api):
    """A queue with three messages, whose policy `retries` keeps its dead letters."""
    fill(node, "failed")
    api.put("policies/%2F/retries", pattern="^invoices$", definition=TO_FAILED)
    return fill(node, "invoices", 3)


def test_a_script_cannot_remove_a_dead_letter_route_by_a_tie_unless_it_confirms(node, api, invoices):
    refusal = script(node, GENTLE, code=3)
    assert 'loses dead-letter-routing-key "failed"' in refusal and "--yes" in refusal
    api.post(f"{invoices}/get", count=1, ackmode="reject_requeue_false", encoding="auto")
    until(lambda: lengths(api) == {"invoices": 2, "failed": 1})
    output = script(node, f"{GENTLE} --yes")
    assert output.startswith("created policy") and "It loses its dead-letter route" in output
    assert "Policy 'retries' has no effect on it, because 'gentle' has the same priority" in output
    assert api.get(invoices)["policy"] == "gentle"


def test_a_lower_priority_that_makes_a_tie_needs_a_confirmation_too(node, api, invoices):
    api.put("policies/%2F/gentle", pattern="^invoices$", priority=-1, definition={"max-delivery-rate": 5})
    script(node, f"policies set retries '^invoices$' '{json.dumps(TO_FAILED)}' --priority -1", code=3)


def test_a_script_is_not_stopped_by_an_explicit_priority_or_a_tie_that_keeps_the_route(node, api, invoices):
    assert "displaces another" in script(node, f"policies set kept '^invoices$' '{json.dumps(TO_FAILED)}'")
    assert "It loses its dead-letter route" in script(node, f"{GENTLE} --priority 1")


@pytest.mark.parametrize(
    ("policy", "warning"),
    [
        ("""zz ^invoices '{"deduplication-window": 9}'""", "has no effect on 1 queue, where another takes precedence"),
        ("""low ^invoices '{"max-length": 9}' --priority -1""", "has no effect on 1 queue, where another takes precedence"),
        ("""typo ^invioces '{"max-length": 9}'""", "it applies to no queue or exchange"),
        ("""own ^declared '{"dead-letter-exchange": "other"}'""", "Some keys of the policy have no effect on 1 queue"),
        ("""fine ^declared '{"deduplication-window": 9, "delivery-limit": -1, "discards": "expected"}'""", None),
        ("""fine ^amq.direct '{"alternate-exchange": "amq.fanout"}'""", None),
    ],
)
def test_a_policy_without_effect_says_so(node, invoices, policy, warning):
    fill(node, "declared", **{"x-dead-letter-exchange": "amq.fanout"})
    for option in ("--dry-run", ""):
        output = script(node, f"policies set {policy} {option}")
        assert warning in output if warning else "warning" not in output, output


def test_describe_and_doctor_name_a_policy_that_is_overruled_at_equal_priority(node, api, invoices):
    def ties():
        return [it for it in api.get("findings") if it["code"] == "policy_overruled"]

    api.put("policies/%2F/unrelated", pattern="^other", definition={"max-length": 9})
    api.put("policies/%2F/zz", pattern="^invoices", definition={"deduplication-window": 9})
    sentence = "Policy 'zz' has no effect on {}, because 'retries' has the same priority"
    assert sentence.format("this queue") in script(node, "queues describe invoices")
    assert until(ties, "the finding", pause=0.3)[0]["evidence"] == {"ties": 1, "queues": 1}
    assert sentence.format("queue 'invoices'") in script(node, "doctor", code=3)
    api.put("policies/%2F/zz", pattern="^invoices", priority=-1, definition={"deduplication-window": 9})
    assert "zz" not in script(node, "queues describe invoices")
    until(lambda: not ties(), "the end of the finding", pause=0.3)


def test_keys_are_added_to_and_removed_from_a_policy(node, api, invoices):
    assert "gets max-delivery-rate 5" in script(node, """queues set-policy invoices '{"max-delivery-rate": 5}'""")
    script(node, """policies update retries '{"max-unacked": 2, "max-delivery-rate": null}'""")
    assert [(it["name"], it["definition"]) for it in api.get("policies")] == [("retries", TO_FAILED | {"max-unacked": 2})]
    script(node, """policies update missing '{"max-unacked": 2}'""", code=1)
    script(node, """queues set-policy missing '{"max-unacked": 2}'""", code=1)


def test_a_key_for_one_queue_leaves_the_queues_that_share_its_policy_alone(node, api):
    fill(node, "failed"), fill(node, "a.b", 3), fill(node, "a-b", 3)
    shared = TO_FAILED | {"alternate-exchange": "amq.fanout"}
    api.put("policies/%2F/shared", pattern="^a", priority=4, definition=shared)
    assert 'copy of the keys of policy "shared"' in script(node, """queues set-policy a.b '{"max-length": 1}'""")
    until(lambda: lengths(api) == {"a.b": 1, "a-b": 3, "failed": 2})
    assert api.get("policies/%2F/shared")["definition"] == shared
    api.put("policies/%2F/a-b", pattern="^other", definition={"max-length": 7})
    for keys in ('{"max-length": 5}', '{"max-unacked": 2}'):
        assert '"a-b-2"' in script(node, f"queues set-policy a-b '{keys}'")
    assert api.get("queues/%2F/a-b")["effective_policy_definition"] == TO_FAILED | {"max-length": 5, "max-unacked": 2}
    assert api.get("policies/%2F/a-b")["pattern"] == "^other"


LOSSES = [
    "queues purge q",
    "purge q",
    "queues purge-key q ''",
    "queues delete q",
    "queues delete q --if-unused",
    """queues update q --arguments '{"x-max-length": 0}'""",
    """queues set-policy q '{"max-length": 0}'""",
    """policies set p ^q '{"max-length": 0}'""",
    """operator-policies set p ^q '{"max-length": 0}'""",
]


def fill_for(node, line):
    fill(node, "q", 3, **({"x-fair-key": "tenant"} if "purge-key" in line else {}))


@pytest.mark.parametrize("line", LOSSES)
def test_ctl_asks_before_a_loss_on_a_terminal(node, api, line):
    fill_for(node, line)
    for refusal in ("\n", "\x04"):
        with terminal(node, line, code=3) as user:
            assert "up to 3 messages lost" in user.read()
            assert "nothing was changed" in user.answer(refusal)
    assert lengths(api) == {"q": 3}
    with terminal(node, line) as user:
        user.read(), user.answer("y\n")
    until(lambda: not lengths(api).get("q"))


@pytest.mark.parametrize("line", LOSSES)
def test_a_script_is_not_asked_and_reads_the_loss(node, api, line):
    fill_for(node, line)
    assert "3 messages" in script(node, line)
    until(lambda: not lengths(api).get("q"))


@pytest.mark.parametrize(("option", "redirected"), [("--yes", None), ("--json", None), ("", "stdin"), ("", "stdout")])
def test_a_script_that_was_started_from_a_terminal_can_avoid_the_question(node, api, option, redirected):
    fill(node, "q", 3)
    with terminal(node, f"queues delete q {option}", **({redirected: subprocess.DEVNULL} if redirected else {})) as user:
        assert "[y/N]" not in user.read()
    assert lengths(api) == {}


def test_a_terminal_is_asked_about_a_lost_route_but_not_about_a_harmless_change(node, api, invoices):
    with terminal(node, """queues set-policy invoices '{"max-length": 9}'""") as user:
        assert "gets max-length 9" in user.read()
    for line in (GENTLE, "policies delete retries", "queues delete failed"):
        with terminal(node, line, code=3) as user:
            assert "It loses its dead-letter route" in user.read()
            user.answer("n\n")


def test_a_terminal_is_asked_before_a_virtual_host_is_deleted(node, api):
    api.put("vhosts/v"), api.put("queues/v/q")
    with terminal(node, "vhosts delete v", code=3) as user:
        assert 'queue "q" in virtual host "v" would be deleted' in user.read()
        user.answer("n\n")
    assert lengths(api) == {"q": 0}


def test_an_answer_covers_only_the_messages_that_were_shown(node, api):
    fill(node, "q", 3)
    with terminal(node, "queues delete q") as user:
        user.read()
        fill(node, "q", 1, first=3)
        question = user.answer("y\n")
        assert "up to 4 messages lost" in question and "even if more" in question and lengths(api) == {"q": 4}
        fill(node, "q", 1, first=4)
        assert "up to 5 messages lost" in user.answer("y\n")


def test_a_response_reports_the_effects_and_keeps_the_status_of_rabbitmq(api, invoices):
    gentle = {"pattern": "^invoices$", "definition": {"max-length": 2}}
    status, _, body = exchange(api, "PUT", "policies/%2F/gentle", gentle)
    preview = body["preview"]
    assert (status, preview["executed"], preview["confirm"]) == (201, True, None)
    assert (preview["would_lose"], preview["lose_dead_lettering_by_tie"]) == (1, 1)
    status, headers, body = exchange(api, "PUT", "policies/%2F/retries", {"pattern": "^invoices$", "definition": TO_FAILED})
    assert (status, body, headers["X-Fairlead-Preview"]) == (204, None, "queue_count=1, without_effect=1")
    assert "has no effect on 1 queue" in headers["X-Fairlead-Warning"]
    status, _, body = exchange(api, "DELETE", "policies/%2F/gentle", Prefer="return=representation")
    assert (status, body["preview"]["queues"][0]["policy_after"]) == (200, "retries")
    status, headers, _ = exchange(api, "DELETE", "queues/%2F/failed")
    assert status == 204 and "lose_dead_lettering=1" in headers["X-Fairlead-Preview"]
    status, headers, _ = exchange(api, "DELETE", f"{invoices}?if-empty=true")
    assert status == 400 and "X-Fairlead-Preview" not in headers
    assert exchange(api, "DELETE", invoices)[1]["X-Fairlead-Preview"] == "queue_count=1, would_lose=2, would_delete=1"


def test_a_large_virtual_host_is_examined_only_for_a_policy_or_on_request(node, api, invoices):
    api.post("definitions/%2F", queues=[{"name": f"idle.{number}", "durable": False} for number in range(1000)])
    _, headers, _ = exchange(api, "PATCH", invoices, {"arguments": {"x-max-length": 2}})
    assert "would_dead_letter=1" in headers["X-Fairlead-Preview"]
    _, headers, _ = exchange(api, "DELETE", "queues/%2F/failed")
    assert headers["X-Fairlead-Preview"] == "queue_count=1, would_lose=1, would_delete=1"
    assert "were not examined" in headers["X-Fairlead-Warning"]
    fill(node, "failed")
    assert "It loses its dead-letter route" in script(node, "queues delete failed")
    fill(node, "failed")
    _, headers, _ = exchange(api, "DELETE", "policies/%2F/retries")
    assert "lose_dead_lettering=1" in headers["X-Fairlead-Preview"] and "X-Fairlead-Warning" not in headers


@pytest.mark.parametrize("line", ["exchanges unbind inner failed", "exchanges delete inner", "queues delete failed"])
def test_a_deletion_reports_a_route_that_it_cuts_behind_another_exchange(node, api, line):
    fill(node, "failed"), fill(node, "q", **{"x-dead-letter-exchange": "amq.fanout"})
    api.put("exchanges/%2F/inner", type="fanout")
    api.post("bindings/%2F/e/amq.fanout/e/inner"), api.post("bindings/%2F/e/inner/q/failed")
    assert json.loads(script(node, f"{line} --json"))["preview"]["lose_dead_lettering"] == 1


@pytest.mark.parametrize("path", ["bridges/%2F/b", "shovels/vhost/%2F/b"])
def test_a_paused_bridge_has_its_backlog_and_its_deletion_counts_it(node, api, path):
    fill(node, "target")
    if "shovels" in path:
        shovel = {"src-uri": "amqp://", "src-exchange": "amq.topic", "src-exchange-key": "#", "dest-uri": "amqp://", "dest-queue": "target"}
        api.put("parameters/shovel/%2F/b", value=shovel)
    else:
        api.put(path, **{"from": {"exchange": "amq.topic", "keys": ["#"]}, "to": {"queue": "target"}})
    wait_for_empty_buffer(api, "bridges/%2F/b", "amq.topic")
    api.post("bridges/%2F/b/pause")
    until(lambda: not any(it["consumers"] for it in api.get("queues")), "the end of the bridge's consumer")
    for _ in range(5):
        api.post("exchanges/%2F/amq.topic/publish", routing_key="k", payload="")
    assert api.get("bridges/%2F/b")["undelivered"] == Previewed(api, "DELETE", path)["would_lose"] == 5
    status, headers, _ = exchange(api, "DELETE", path)
    assert (status, headers["X-Fairlead-Preview"]) == (204, "would_lose=5, bridges=1")
    api.refused(404, "GET", "bridges/%2F/b")


def test_the_undelivered_messages_of_a_bridge_include_the_unconfirmed_ones(node, api):
    fill(node, "source", 4), fill(node, "full", **{"x-max-length": 0, "x-overflow": "reject-publish"})
    api.put("bridges/%2F/b", **{"from": {"queue": "source"}, "to": {"queue": "full"}})
    until(lambda: [api.get("bridges/%2F/b")[it] for it in ("unconfirmed", "undelivered")] == [4, 4])
    api.post("bridges/%2F/b/pause")
    until(lambda: api.get("bridges/%2F/b")["undelivered"] == 4)


def test_an_import_asks_on_a_terminal_and_reports_its_effects_to_a_script(node, api, invoices, tmp_path):
    file = tmp_path / "definitions.json"
    file.write_text(json.dumps({"policies": [{"vhost": "/", "name": "cap", "pattern": "^invoices$", "definition": {"max-length": 1}}]}))
    with terminal(node, f"definitions import {file} --start-bridges", code=3) as user:
        assert "up to 2 messages lost" in user.read()
        user.answer("n\n")
    assert lengths(api)["invoices"] == 3
    output = script(node, f"definitions import {file}")
    assert "up to 2 messages lost" in output and "A tie of priorities removes the dead-letter route" in output


def test_a_terminal_is_asked_before_selected_messages_are_discarded(node, api):
    fill(node, "q", 3)
    with terminal(node, "queues discard q --count 1", code=3) as user:
        assert "deletes up to 1 matching messages" in user.read()
        assert "nothing was changed" in user.answer("\n")
    with terminal(node, "queues discard q --count 1") as user:
        user.read()
        assert "deleted 1 message" in user.answer("y\n")
    with terminal(node, "queues discard q --count 1 --yes") as user:
        assert "deleted 1 message" in user.read()
    assert "deleted 1 message" in script(node, "queues discard q --count 1")


def test_a_tie_is_reported_before_its_queue_exists(node, api):
    tie = "Policy 'retries' has no effect on any queue that matches their pattern, because 'gentle' has the same priority"
    api.put("policies/%2F/retries", pattern="^invoices$", definition=TO_FAILED)
    assert "same priority" not in script(node, f"{GENTLE} --priority 1")
    assert tie in script(node, GENTLE)
    assert "same priority" not in script(node, """policies set other '^other$' '{"max-length": 1}'""")
    api.put("vhosts/copy")
    assert any(tie in it for it in api.post("definitions/copy", **api.get("definitions/%2F"))["preview"]["warnings"])


def test_concurrent_updates_of_a_policy_keep_each_others_keys(node, api):
    keys = {"max-length": 9, "max-delivery-rate": 5, "delivery-limit": 3, "message-ttl": 10**6}
    for queue in ("a", "b", "c"):
        path = fill(node, queue)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda it, queue=queue: script(node, f"queues set-policy {queue} '{json.dumps(dict([it]))}'"), keys.items()))
        assert api.get(path)["effective_policy_definition"] == keys
    read = api.get("policies/%2F/a")
    statuses = [api.request("PUT", "policies/%2F/a", read | {"priority": 1, "replaces": it})[0] for it in ({}, read, read)]
    assert statuses == [412, 204, 412]
