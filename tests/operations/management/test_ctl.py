"""`fairlead ctl` against a running broker."""

import json
import shlex
import signal
import subprocess

import pytest

from support.client import Client
from support.node import binary
from support.waiting import TIMEOUT, until


@pytest.fixture
def ctl(node):
    """Runs a command that must end with `code`, and print `warning`. Returns its output."""

    def run(line, code=0, given=b"", warning=""):
        command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", *shlex.split(line)]
        ended = subprocess.run(command, input=given, capture_output=True, timeout=TIMEOUT)
        assert (ended.returncode, bool(ended.stderr)) == (code, bool(code or warning)), f"{line}: {ended.stderr}"
        assert warning in ended.stderr.decode()
        if "--raw" in line:
            return ended.stdout
        return json.loads(ended.stdout) if "--json" in line else ended.stdout.decode()

    return run


def test_each_kind_is_made_listed_and_deleted(node, ctl):
    made = [
        ("vhosts", "set", "a/b", ""),
        ("users", "set", "ann", "--password-stdin --tags management"),
        ("permissions", "set", "ann --vhost a/b", "--configure '' --write ^w --read ^r"),
        ("policies", "set", "short --vhost a/b", """^q '{"max-length": 5}' --apply-to queues --priority -1"""),
        ("operator-policies", "set", "cap --vhost a/b", """^q '{"max-length": 9}'"""),
        ("exchanges", "declare", "events --vhost a/b", "--type topic"),
        ("queues", "declare", "orders --vhost a/b", ""),
    ]
    for kind, verb, name, rest in made:
        assert ctl(f"{kind} {verb} {name} {rest}", given=b"secret\n").startswith("created ")
        assert name.split()[0] in ctl(f"{kind} list").split()
    assert Client(node, "ann:secret").get("whoami")["tags"] == ["management"]
    assert ctl("permissions list --vhost a/b").splitlines()[1].split() == ["a/b", "ann", "-", "^w", "^r"]
    assert [user["name"] for user in ctl("list users --vhost a/b --json")] == ["ann"]
    assert ctl("queues show orders --vhost a/b --json")["durable"]
    for kind, _, name, _ in reversed(made):
        assert ctl(f"{kind} delete {name}").startswith("deleted ")
        ctl(f"{kind} delete {name}", code=1)
    ctl("queues delete ''", code=2)


def test_messages_are_published_read_moved_and_retried(ctl):
    ctl("""queues declare work --arguments '{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}'""")
    ctl("""queues declare dead --arguments '{"x-max-length": 1}'""")
    ctl("exchanges bind amq.topic work --key 'a.#'")
    assert ctl("exchanges route amq.topic --key a.b") == "QUEUE\nwork\n"
    ctl("exchanges publish amq.topic --key a.b", given=b"\xff" * 90_000)
    ctl("exchanges unbind amq.topic work --key 'a.#'")
    assert ctl("exchanges publish amq.topic lost --key a.b --json", code=3) == {"routed": False}
    ctl("""queues publish work 'two\nlines' --properties '{"headers": {"n": 2}}'""")
    assert ctl("queues browse work --selector 'n = 2'").split()[-2:] == ["json", r'"two\nlines"']
    assert ctl("queues get work --reject").split()[-2:] == ["base64", "/" * 120_000]
    assert ctl("queues retry dead").startswith("moved 1 message from")
    assert ctl("queues move work dead --json", code=3)["moved"] == 1
    assert ctl("queues get dead --ack --json")[0]["properties"] == {"delivery_mode": 2, "headers": {"n": 2}}
    ctl("queues delete work --if-empty", code=1)
    assert ctl("queues purge work --json") == {"messages": 1}


def test_an_alarm_fails_the_health_check_and_stops_publishing(node, api, ctl):
    assert {row["status"] for row in ctl("health --json")} == {"ok"}
    node.configure("journal: {stop_publishers_below: 16 TiB}\n")
    node.restart(signal.SIGTERM)
    alarms = until(lambda: api.request("GET", "health/checks/alarms")[1].get("alarms"), "the alarm")
    assert alarms[0]["resource"] == "disk"
    assert ctl("health", code=3).splitlines()[1].split()[:2] == ["alarms", "failed"]
    assert "low on disk" in api.refused(503, "POST", "exchanges/%2F/amq.topic/publish", routing_key="", payload="")


def test_definitions_go_through_files_and_standard_input(api, ctl, tmp_path):
    file = tmp_path / "saved.json"
    ctl("queues declare größe")
    assert ctl(f"definitions export {file} --vhost /") == ""
    assert (file.read_text(), file.stat().st_mode & 0o777) == (ctl("definitions export --vhost /"), 0o600)
    ctl(f"definitions export {file} --vhost missing", code=1)
    ctl("vhosts set copy")
    ctl("definitions import - --vhost copy", given=file.read_text().encode("utf-16"))
    assert [queue["name"] for queue in api.get("queues/copy")] == ["größe"]


def test_the_largest_message_comes_back_whole(ctl):
    ctl("queues declare q")
    body = "x" * (8 << 20)
    ctl("queues publish q", given=body.encode() + b"x", code=1)
    ctl("queues publish q", given=body.encode())
    assert [message["payload"] == body for message in ctl("queues get q --count 2 --json")] == [True]


def test_a_password_in_the_address_logs_in_and_is_not_repeated(node, api):
    api.add_user("ann")
    for password, expected in [("secret", "user 'ann' needs one of these tags"), ("mistaken", "--user")]:
        url = node.http.replace("//", f"//ann:{password}@")
        error = subprocess.run([binary(), "ctl", "--url", url, "users", "list"], capture_output=True, text=True, timeout=TIMEOUT).stderr
        assert expected in error and password not in error


def test_an_import_with_if_changed_keeps_later_changes_until_the_file_changes(node, tmp_path):
    api, file = Client(node), tmp_path / "definitions.json"

    def tags_after_import(tags):
        file.write_text(json.dumps({"users": [{"name": "ann", "password": "secret", "tags": tags}]}))
        command = [binary(), "ctl", "--url", node.http, "--user", "guest:guest", "definitions", "import", "--if-changed", file]
        subprocess.run(command, capture_output=True, timeout=TIMEOUT, check=True)
        return api.get("users/ann")["tags"]

    assert tags_after_import("management") == ["management"]
    api.put("users/ann", tags="monitoring")
    assert tags_after_import("management") == ["monitoring"]
    assert tags_after_import("policymaker") == ["policymaker"]


def test_browse_reads_every_page_and_incomplete_results_say_so(ctl):
    ctl("queues declare q")
    for letter in b"abcde":
        ctl("queues publish q", given=bytes([letter]) * 3_000_000)
    assert [it["payload"][0] for it in ctl("queues browse q --count 20000 --json")] == list("abcde")
    assert len(ctl("queues browse q --truncate 1 --json", warning="1 shown, and the queue has more")) == 1
    assert len(ctl("queues get q --count 5 --json", warning="3 shown, and the queue has more")) == 3


def test_a_raw_body_is_exact(ctl):
    ctl("queues declare q")
    for body in [b"two\r\n\tlines\x1b ", bytes(range(256))]:
        ctl("queues publish q", given=body)
        assert ctl("queues get q --ack --raw") == body
    ctl("queues get q --raw", code=3)
    ctl("queues get q --ack --raw --truncate 1", code=2)
    ctl("queues publish q long")
    ctl("queues get q --truncate 1", warning="has shortened a body")


def test_dead_letters_are_counted_and_selected_and_a_retry_of_nothing_fails(api, ctl):
    ctl("queues declare dead")
    for queue in ["a", "b"]:
        api.put(f"queues/%2F/{queue}", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-max-length": 0})
        ctl(f"queues publish {queue} from-{queue}")
    assert ctl("queues summary dead").split()[3:] == ["a", "maxlen", "1", "b", "maxlen", "1"]
    ctl("queues delete a")
    ctl("queues retry dead --died-in a", code=3, warning="all selected messages were skipped")
    for nothing, code in [("", 2), ("--body-contains ''", 2), ("--selector ' '", 3)]:
        ctl(f"queues discard dead {nothing}", code=code)
    (message,) = ctl("queues browse dead --body-contains from-b --json")
    assert ctl(f"queues discard dead --id {message['id']}").startswith("deleted 1 message")
    assert ctl("queues browse dead --raw") == b"from-a"


def test_delayed_messages_are_shown_cancelled_and_delivered(ctl):
    ctl("queues declare later --type quorum")
    for name in ["a", "b"]:
        ctl(f"queues publish later {name} --properties '{json.dumps({'message_id': name, 'headers': {'x-opt-delivery-delay': 3_600_000}})}'")
    assert [line.split()[-1] for line in ctl("queues show later").splitlines()] == ["MESSAGES_DELAYED", "2"]
    description = ctl("queues describe later")
    assert "later (quorum), running" in description and "2 delayed" in description and "Next due   in 5" in description
    assert len(ctl("queues browse later --state delayed --count 5 --due-after 2020-01-01T00:00:00Z").splitlines()) == 3
    assert ctl("""queues discard later --state delayed --selector "amqp.message_id = 'a'" --json""")["moved"] == 1
    ctl("queues deliver later --selector ''", code=3)
    (waiting,) = ctl("queues browse later --state delayed --json")
    ctl(f"queues discard later --id {waiting['id']}", code=3, warning="has another state")
    assert ctl("queues deliver later --include-scheduled --json")["moved"] == 1
    assert ctl("queues get later --raw") == b"b"


def test_status_fits_on_one_screen(api, ctl):
    for number in range(30):
        api.put(f"queues/%2F/q{number}", arguments={"x-dead-letter-exchange": "missing"})
    until(lambda: len(api.get("findings")) == 30, "the findings", pause=0.2)
    text = ctl("status")
    assert "queues: 30" in text and "Problems   30;" in text and "warning: dead_letter_exchange, queue 'q0'" in text
    assert len(text.splitlines()) <= 24


def test_slips_are_pointed_out(node, ctl):
    ctl("users set app --password-stdin", given=b"\n", code=1, warning="expected a password")
    ctl("users set bob --password secret --tags admin", warning="no effect")
    ctl("""queues declare t --arguments '{"x-max-lenght": 5}'""", warning='did you mean "x-max-length"')
    assert ctl("bindings list") == ctl("list bindings")
    channel = node.channel()
    assert ctl("connections close-of-user nobody --json") == {"connections": 0}
    channel.queue_declare("")
    assert ctl("connections close-of-user guest --json") == {"connections": 1}


def test_a_list_is_sorted_and_reduced_to_chosen_columns(node, ctl):
    for name, limit in (("a", 9), ("b", 10)):
        Client(node).put(f"queues/%2F/{name}", arguments={"x-max-length": limit})
    options = "--sort arguments.x-max-length --columns name,arguments.x-max-length --no-headers"
    assert ctl(f"queues list {options}") == ctl(f"list queues {options}") == "b     10\na     9\n"
    ctl("queues list --sort nmae", warning='no row has the field "nmae"')


def test_a_pause_is_shown_where_it_explains_the_output(ctl):
    ctl("queues declare jobs")
    ctl("queues publish jobs task")
    assert "paused" in ctl("queues pause jobs")
    assert "paused" in ctl("queues list")
    assert "task" not in ctl("queues get jobs", warning="the queue is paused")
    ctl("queues resume jobs")
    assert "task" in ctl("queues get jobs")
