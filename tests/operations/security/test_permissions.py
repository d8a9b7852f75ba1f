"""Users without permissions, patterns, topic permissions, and changes that meet open connections."""

import re
import signal

import pika
import pytest

from operations.security.broker import ALL, PASSWORD, api, basic, user
from operations.security.faces import DONE, FACES, PROTOCOLS, Amqp010, Amqp091, Http, Qmf, outcome, round_trip
from support.waiting import until

each_face = pytest.mark.parametrize("face", FACES)
each_protocol = pytest.mark.parametrize("face", PROTOCOLS)
# A user's name, and what it would match if it were a pattern or were filled in twice.
ODD_NAMES = {
    "a.c": "abc",
    ".*": "ann",
    "x|bob": "bob",
    "[a-z]+": "ann",
    "(": "",
    "back\\d": "back1",
    "(?i)ann": "ANN",
    "\\E.*": "ann",
    "a{2}": "aa",
    "$0": "{username}",
    "{vhost}": "/",
    "zoë 鍵 #": "zoë鍵",
}
OWN_KEYS = {"exchange": "amq.topic", "write": r"^{username}\.", "read": r"^{username}\."}


@pytest.fixture(scope="module")
def settings():
    tagged = {"tags": ["management"]}
    users = [
        user("keyless", **tagged),
        user("guest", **tagged),
        user("empty", permissions=[], **tagged),
        user("shopper", permissions=[{"vhost": "shop", **ALL}], **tagged),
        user("reader", permissions=[{"read": ".*"}], **tagged),
        user("root", permissions=[], tags=["administrator"]),
        *(user(name, permissions=[ALL], topic_permissions=[OWN_KEYS], **tagged) for name in ["ann", *ODD_NAMES]),
    ]
    return {"users": users, "topology": {"vhosts": [{"name": "shop"}]}}


def depth(broker, queue):
    return broker.admin("GET", "queues", "/", queue)["messages_ready"]


@pytest.mark.parametrize("face", [*PROTOCOLS, Http])
@pytest.mark.parametrize(
    ("who", "vhost", "allowed"),
    [
        ("keyless", "/", False),
        ("keyless", "shop", False),
        ("empty", "/", False),
        ("shopper", "/", False),
        ("shopper", "shop", True),
        ("guest", "shop", True),
        ("admin", "shop", True),
    ],
)
def test_virtual_hosts_of_users_in_a_file(broker, connect, name, face, who, vhost, allowed):
    assert outcome(lambda: connect(face, broker, who, vhost=vhost).declare_queue(name)) == (DONE if allowed else face.CLOSED)


def locked_out(broker):
    """The finding about users without permissions, if there is one."""
    return next((it for it in broker.admin("GET", "findings") if it["code"] == "no_permissions"), None)


def quoted_line(text):
    return re.search("`(permissions: .*?)`", text)[1]


@pytest.mark.parametrize("source", ["finding", "log", "client"])
def test_the_line_that_a_finding_and_a_refused_login_name_gives_access(start, connect, source):
    broker = start(users=[user("app"), user("guest"), user("viewer", tags=["monitoring"], permissions=[])])
    finding = until(lambda: locked_out(broker), "the finding", pause=0.2)
    assert finding["summary"] == "These users cannot connect, because they have no permissions: 'app'."
    assert outcome(connect, Amqp091, broker, "app") == Amqp091.CLOSED
    with pytest.raises(pika.exceptions.ProbableAccessDeniedError) as refused:
        pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", broker.port, credentials=pika.PlainCredentials("app", PASSWORD)))
    texts = {"finding": finding["action"], "log": broker.logged("access refused", user="app")["reason"], "client": str(refused.value)}
    line = quoted_line(texts[source])
    broker.configure(broker.as_yaml().replace('"name": "app",', f'"name": "app", {line},'))
    until(lambda: not locked_out(broker), "the end of the finding", pause=0.2)
    round_trip(connect(Amqp091, broker, "app"), "orders")


def test_a_stored_user_without_permissions_is_reported_once_it_is_refused(start, connect):
    broker = start(topology={"vhosts": [{"name": "shop"}]})
    broker.add_user("elsewhere", vhost="shop")
    for who in ("unused", "app"):
        broker.admin("PUT", "users", who, password=PASSWORD)
    assert [outcome(connect, Amqp091, broker, who) for who in ("elsewhere", "app")] == [Amqp091.CLOSED] * 2
    assert until(lambda: locked_out(broker), "the finding", pause=0.2)["summary"].endswith(" permissions: 'app'.")
    broker.permit("app")
    until(lambda: not locked_out(broker), "the end of the finding", pause=0.2)


def test_a_configured_user_without_the_key_has_only_the_permissions_that_are_set_over_http(start, connect):
    broker = start(users=[user("app")], topology={"vhosts": [{"name": "shop"}]})
    broker.permit("app")
    round_trip(client := connect(Amqp091, broker, "app"), "orders")
    assert outcome(connect, Amqp091, broker, "app", vhost="shop") == Amqp091.CLOSED
    broker.admin("DELETE", "permissions", "/", "app")
    assert client.await_close() == Amqp091.CLOSED


def test_a_configured_administrator_loses_its_full_access_with_its_tag(start, connect):
    broker = start(users=[user("ann", tags=["administrator"])])
    client = connect(Amqp091, broker, "ann")
    broker.settings["users"][1]["tags"] = ["monitoring"]
    broker.reload()
    assert client.await_close() == Amqp091.CLOSED
    assert broker.request("GET", api("queues"), headers=basic("ann"))[0] == 200


def test_an_unknown_virtual_host_of_0_10_needs_permissions_in_the_default_one(broker, connect, issuer):
    assert outcome(connect, Amqp010, broker, "ann", vhost="unknown") == DONE
    assert outcome(connect, Amqp010, broker, "shopper", vhost="unknown") == Amqp010.CLOSED
    assert outcome(connect, Amqp010, broker, "", issuer.token(scope="fairlead.read:unknown/*"), vhost="unknown") == Amqp010.CLOSED


@each_face
def test_a_user_made_over_http_may_do_nothing_at_first(broker, connect, name, face):
    broker.admin("PUT", "users", name, password=PASSWORD, tags="management")
    assert outcome(lambda: connect(face, broker, name).declare_queue(name)) == face.CLOSED
    broker.permit(name)
    connect(face, broker, name).declare_queue(name)


@each_protocol
def test_the_tag_administrator_replaces_permissions_over_http_only(broker, connect, name, face):
    connect(Http, broker, "root").declare_queue(name)
    assert outcome(connect, face, broker, "root") == face.CLOSED


@each_protocol
def test_without_authentication_everybody_may_do_everything(start, connect, face):
    broker = start(users=[user("empty", permissions=[])], authentication={"required": False})
    round_trip(connect(face, broker, "empty", "any password"), "orders")


@each_protocol
def test_a_missing_pattern_allows_nothing_and_a_refusal_leaves_the_connection(broker, connect, name, face):
    broker.admin("PUT", "queues", "/", name)
    client = connect(face, broker, "reader")
    assert outcome(client.delete_queue, name) == face.FORBIDDEN
    client.open_channel()
    client.purge(name)


@pytest.mark.parametrize(
    ("pattern", "queue", "allowed"),
    [
        ("bill", "my.billing", True),
        ("^bill", "my.billing", False),
        ("^bill$", "Bill", False),
        ("^bill$", "other\nbill", False),
        ("", "bill", False),
        ("^(?!secret)", "public", True),
        ("^(?!secret)", "secret", False),
        ("^ü.$", "ü鍵", True),
        ("^(a+)+$", "a" * 200 + "b", False),
        (r"^(a|aa)+\1(?=c)", "a" * 200 + "b", False),
    ],
    ids=lambda value: str(value)[:16],
)
def test_patterns_also_those_that_explode(broker, connect, name, pattern, queue, allowed):
    broker.add_user(name, configure=pattern)
    for face in [*PROTOCOLS, Http]:
        assert outcome(connect(face, broker, name).declare_queue, queue) == (DONE if allowed else face.FORBIDDEN)


@pytest.mark.parametrize("pattern", ["(", "((a{1000}){1000}){1000}", "(" * 5000 + ")" * 5000], ids=["open", "huge", "deep"])
def test_a_pattern_that_cannot_be_used_is_refused_and_the_old_one_stays(broker, connect, name, pattern):
    broker.add_user(name)
    for kind in ("permissions", "topic-permissions"):
        status, answer = broker.request("PUT", api(kind, "/", name), {**ALL, "exchange": "amq.topic", "write": pattern}, basic("admin"))
        assert status == 400 and "write" in answer["reason"]
    connect(Amqp091, broker, name).publish("amq.topic", "key")


@pytest.mark.parametrize("face", [Amqp091, Http])
def test_dead_letters_to_the_default_exchange_need_its_permission(broker, connect, name, face):
    broker.add_user(name, write="^other$")
    assert outcome(connect(face, broker, name).declare_queue, name, "") == face.FORBIDDEN
    broker.permit(name, write=r"^amq\.default$")
    connect(face, broker, name).declare_queue(name, "")


def test_a_queue_that_is_not_named_is_checked_as_the_last_declared_one(broker, connect, name):
    broker.add_user(name, read=r"^(|amq\..*)$", write=r"^(|amq\..*)$")
    for action, *arguments in (("get", ""), ("purge", ""), ("subscribe", ""), ("bind", "amq.direct", "", "key")):
        client = connect(Amqp091, broker, name)
        client.declare_queue(name)
        assert outcome(getattr(client, action), *arguments) == client.FORBIDDEN


@each_face
def test_line_ends_that_are_dropped_from_a_name_do_not_get_round_a_pattern(broker, connect, name, face):
    broker.add_user(name, configure=f"^(?!{name})")
    broker.admin("PUT", "queues", "/", name)
    outcome(connect(face, broker, name).delete_queue, "\n" + name)
    outcome(connect(face, broker, name).declare_exchange, "\n" + name)
    assert [broker.request("GET", api(kind, "/", name), headers=basic("admin"))[0] for kind in ("queues", "exchanges")] == [200, 404]


def test_a_console_replaces_no_binding_without_the_right_to_configure_the_source(broker, connect, name):
    broker.add_user(name, configure=r"^qmf\.")
    admin = connect(Amqp091, broker, "admin")
    for queue in (name, "rival"):
        admin.declare_queue(queue)
    admin.bind("amq.direct", name, name)
    outcome(connect(Qmf, broker, name).method, "create", type="binding", name=f"amq.direct/rival/{name}", properties={"qpid.exclusive-binding": 1})
    admin.publish("amq.direct", name)
    assert depth(broker, name) == 1


def test_a_branch_belongs_to_its_user_also_after_a_restart(start, connect):
    broker = start(users=[user(who, permissions=[{"write": ".*"}]) for who in ("ann", "bob")] + [user("all", permissions=[ALL])])
    broker.admin("PUT", "queues", "/", "orders", durable=True)
    ann = connect(Amqp010, broker, "ann")
    ann.call("branch", "order", "start")
    ann.publish("", "orders")
    ann.call("branch", "order", "end", "prepare")
    for _ in range(2):
        for step in ("commit", "rollback"):
            assert outcome(connect(Amqp010, broker, "bob").call, "branch", "order", step)[0] == "session"
        assert [connect(Amqp010, broker, who).call("prepared") for who in ("ann", "bob", "all")] == [["order"], [], ["order"]]
        broker.restart(signal.SIGKILL)
    connect(Amqp010, broker, "ann").call("branch", "order", "commit")
    assert depth(broker, "orders") == 1


def test_a_console_must_be_allowed_to_write_its_requests(broker, connect, name):
    broker.add_user(name, write=r"^qmf\.answers")
    assert outcome(connect(Qmf, broker, name).declare_queue, name) == Amqp010.FORBIDDEN


@pytest.mark.parametrize(("who", "other"), ODD_NAMES.items(), ids=range(len(ODD_NAMES)))
@each_protocol
def test_the_name_in_a_topic_permission_is_text(broker, connect, face, who, other):
    client = connect(face, broker, who)
    if not set(who) & set("/+#"):
        client.publish("amq.topic", who.replace(".", "/").replace("*", "+") + ".news")
    client.publish("amq.direct", f"{other}.news")
    assert outcome(client.publish, "amq.topic", f"{other}.news") == face.FORBIDDEN


@each_protocol
def test_a_name_with_a_dot_does_not_reach_into_the_topics_of_another_user(broker, connect, face):
    assert outcome(connect(face, broker, "a.c").publish, "amq.topic", "a.c.news") == face.FORBIDDEN


@each_protocol
def test_the_virtual_host_in_a_topic_permission_is_text(broker, connect, name, face):
    broker.admin("PUT", "vhosts", "v.?")
    broker.add_user(name, "v.?")
    broker.admin("PUT", "topic-permissions", "v.?", name, exchange="amq.topic", write="^{vhost}$", read="")
    client = connect(face, broker, name, vhost="v.?")
    client.publish("amq.topic", "v/?")
    assert outcome(client.publish, "amq.topic", "v") == face.FORBIDDEN


@pytest.mark.parametrize("key", ["#", "abc.#", "a.c.#"])
@each_face
def test_a_topic_permission_restricts_the_keys_of_bindings(broker, connect, name, face, key):
    client = connect(face, broker, "a.c")
    client.declare_queue(name)
    client.bind("amq.topic", name, "a/c.#")
    assert outcome(client.bind, "amq.topic", name, key) == face.FORBIDDEN
    if hasattr(face, "bind_exchange"):
        assert outcome(connect(face, broker, "a.c").bind_exchange, "amq.topic", "amq.fanout", key) == face.FORBIDDEN


@pytest.mark.parametrize("header", ["CC", "BCC"])
def test_a_topic_permission_restricts_further_keys(broker, connect, name, header):
    admin, client = connect(Amqp091, broker, "admin"), connect(Amqp091, broker, "ann")
    admin.declare_queue(name)
    admin.bind("amq.topic", name, "bob.#")
    client.publish("amq.topic", "ann.news", headers={header: ["ann.more"]})
    further = {header: ["ann.more", "bob.news"]}
    assert outcome(client.publish, "amq.topic", "ann.news", headers=further) == client.FORBIDDEN
    # AMQP 0-10 may take it for a header like any other.
    outcome(connect(Amqp010, broker, "ann").publish, "amq.topic", "ann.news", headers=further)
    assert depth(broker, name) == 0


def test_a_topic_permission_holds_for_messages_that_are_rerouted(broker, connect, name):
    admin = connect(Amqp091, broker, "admin")
    admin.declare_queue(name)
    admin.publish("", name)
    assert outcome(connect(Qmf, broker, "ann").reroute, name, "amq.topic") == Qmf.FORBIDDEN
    assert depth(broker, name) == 1


@pytest.mark.parametrize("kind", ["permissions", "topic-permissions"])
@each_protocol
def test_a_change_holds_for_a_route_in_use(broker, connect, name, face, kind):
    broker.add_user(name)
    client = connect(face, broker, name)
    client.declare_queue(name)
    client.bind("amq.topic", name, name)
    for _ in range(5):
        client.publish("amq.topic", name, count=3)
        broker.admin("PUT", kind, "/", name, **{**ALL, "exchange": "amq.topic", "write": "^other$"})
        assert outcome(client.publish, "amq.topic", name) == face.FORBIDDEN
        broker.admin("PUT", kind, "/", name, **ALL, exchange="amq.topic")
        client.open_channel()
    assert depth(broker, name) == 15


@each_face
def test_a_change_holds_for_the_next_declaration(broker, connect, name, face):
    broker.add_user(name)
    client = connect(face, broker, name)
    client.declare_queue(name)
    broker.permit(name, configure=r"^qmf\.")
    assert outcome(client.delete_queue, name) == face.FORBIDDEN


@pytest.mark.parametrize("loses", ["user", "vhost", "queue"])
@each_protocol
def test_a_consumer_is_closed_when_it_loses(broker, connect, name, face, loses):
    broker.add_user(name)
    client, admin = connect(face, broker, name), connect(Amqp091, broker, "admin")
    round_trip(client, name)
    client.bind("amq.direct", name, name)
    if loses == "queue":
        broker.permit(name, read="^other$")
    else:
        broker.admin("DELETE", *(["users"] if loses == "user" else ["permissions", "/"]), name)
    assert client.await_close() == face.CLOSED
    admin.publish("amq.direct", name)
    assert depth(broker, name) == 1


@each_protocol
def test_a_consumer_stays_through_changes_that_leave_it_its_queue(broker, connect, name, face):
    broker.add_user(name)
    client = connect(face, broker, name)
    round_trip(client, name)
    broker.permit(name, configure="", read=f"^{name}$")
    broker.admin("PUT", "users", name, password="a new one")
    assert outcome(connect, face, broker, name) == face.NO_LOGIN
    client.publish("", name, "still here")
    assert client.receive(name) == "still here"


def test_http_forgets_tags_passwords_and_users_at_once(broker, connect, name):
    broker.add_user(name)
    old, new = connect(Http, broker, name), connect(Http, broker, name, "a new one")
    old.declare_queue(name)
    broker.admin("PUT", "users", name, tags="")
    assert outcome(old.declare_queue, name) == Http.FORBIDDEN
    broker.admin("PUT", "users", name, password="a new one", tags="management")
    assert (outcome(old.declare_queue, name), outcome(new.declare_queue, name)) == (Http.NO_LOGIN, DONE)
    broker.admin("DELETE", "users", name)
    assert outcome(new.declare_queue, name) == Http.NO_LOGIN
    broker.admin("PUT", "users", name, password="a new one", tags="management")
    assert outcome(new.declare_queue, name) == Http.CLOSED


@each_protocol
def test_a_change_of_the_file_holds_for_open_connections(start, connect, face):
    broker = start(users=[user(who, permissions=[ALL]) for who in ("ann", "bob")])
    ann, bob = connect(face, broker, "ann"), connect(face, broker, "bob")
    ann.publish("amq.direct", "key")
    broker.settings["users"][1:] = [user("ann", permissions=[{"read": ".*"}])]
    broker.reload()
    assert bob.await_close() == face.CLOSED
    until(lambda: outcome(ann.publish, "amq.direct", "key") == face.FORBIDDEN, "the refusal")


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stop", "kill"])
def test_permissions_and_their_absence_last_over_restarts(start, connect, how):
    broker = start()
    broker.admin("PUT", "users", "never", password=PASSWORD)
    for who in ("ann", "freed", "former"):
        broker.add_user(who, configure="^own$")
        broker.admin("PUT", "topic-permissions", "/", who, **OWN_KEYS)
    broker.admin("DELETE", "topic-permissions", "/", "freed", "amq.topic")
    broker.admin("DELETE", "permissions", "/", "former")
    broker.restart(how)
    broker.restart(how)
    assert broker.admin("GET", "users", "ann", "topic-permissions") == [{"user": "ann", "vhost": "/", **OWN_KEYS}]
    for face in PROTOCOLS:
        assert [outcome(connect, face, broker, who) for who in ("never", "former")] == [face.CLOSED] * 2
        ann, freed = connect(face, broker, "ann"), connect(face, broker, "freed")
        ann.publish("amq.topic", "ann.news")
        freed.publish("amq.topic", "bob.news")
        assert outcome(ann.publish, "amq.topic", "bob.news") == outcome(freed.declare_queue, "other") == face.FORBIDDEN


@pytest.mark.parametrize("login", [("admin", PASSWORD), ("guest", "guest")], ids=["of the file", "built in"])
def test_the_entry_that_restricts_a_user_with_full_access_cannot_be_deleted(start, login):
    broker, headers, path = start(), basic(*login), api("permissions", "/", login[0])
    if login[0] == "guest":
        broker.restart_without_users()
    assert broker.request("PUT", path, ALL | {"read": "^own"}, headers)[0] == 201
    status, answer = broker.request("DELETE", path, headers=headers)
    assert status == 400 and "empty patterns" in answer["reason"]
    assert broker.request("GET", path, headers=headers)[1]["read"] == "^own"


@pytest.mark.parametrize("content", ["", "\n", "# generated\n", "limits: {connections: 99}\nusers:\n"])
def test_a_partly_written_file_does_not_replace_the_users_by_guest(start, content):
    broker = start()
    broker.configuration.write_text(content)
    until(lambda: "configuration reloaded" in broker.log() or "configuration not reloaded" in broker.log(), "the reload")
    assert [it["name"] for it in broker.admin("GET", "users")] == ["admin"]
    broker.configuration.write_text("users: [{name: guest, password: guest, tags: [management]}]")
    until(lambda: broker.request("GET", "/api/whoami", headers=basic("guest", "guest"))[0] == 200, "the complete file")
