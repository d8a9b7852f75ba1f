"""RabbitMQ's files and variables: what takes effect, what is refused, and the conversion to broker.yaml."""

import json
import re
import signal
import socket
import ssl
import urllib.error
import urllib.request
from pathlib import Path

import pika
import pytest

from operations.drop_in.server import Server
from operations.drop_in.settings import convert, tls_keys, tls_port
from support.certificates import Authority, Pair
from support.client import Client
from support.jobs import count_attempts
from support.publishing import declare
from support.waiting import TIMEOUT, until

SAMPLES = sorted(Path(__file__).with_name("samples").iterdir())
LOOKUP = "dn_lookup_bind.user_dn = uid=broker\ndn_lookup_bind.password = secret\ndn_lookup_base = dc=x\ndn_lookup_attribute = mail\n"
SAVED_AS = {
    "Windows line endings": lambda text: text.replace("\n", "\r\n").encode(),
    "Notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "old Mac": lambda text: text.replace("\n", "\r").encode(),
    "no final line break": lambda text: text.rstrip().encode(),
    "no spaces": lambda text: text.replace(" = ", "=").encode(),
    "tabs and indentation": lambda text: text.replace(" = ", "\t=\t").replace("\n", " \n  ").encode(),
    "pasted from a web page": lambda text: text.replace(" = ", "\u00a0=\u00a0").encode(),
}


def login(user, password, vhost="/"):
    return {"credentials": pika.PlainCredentials(user, password), "virtual_host": vhost}


def is_refused(server, **options):
    try:
        server.connect(**options)
    except (pika.exceptions.AMQPConnectionError, ssl.SSLError):
        return True
    return False


def admits_guest_from_afar(server):
    """The broker needs `proxy_protocol`, with which a client names its own address."""
    start_ok = pika.frame.Method(0, pika.spec.Connection.StartOk({}, "PLAIN", "\0guest\0guest"))
    with socket.create_connection(("127.0.0.1", server.port), TIMEOUT) as client:
        client.sendall(b"PROXY TCP4 192.0.2.7 127.0.0.1 12345 5672\r\nAMQP\0\0\x09\x01")
        client.recv(4096)
        client.sendall(start_ok.marshal())
        return isinstance(getattr(pika.frame.decode_frame(client.recv(4096))[1], "method", None), pika.spec.Connection.Tune)


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda path: path.stem)
def test_a_file_gives_the_same_result_however_it_is_saved(tmp_path, sample):
    clean = convert(tmp_path, sample.read_bytes())
    assert clean[0] == 0, clean
    for name, save in SAVED_AS.items():
        assert convert(tmp_path, save(sample.read_text())) == clean, name


def test_the_conversion_has_the_values_and_lists_the_rest(tmp_path):
    _, production, notes = convert(tmp_path, SAMPLES[2].read_text())
    for line in ['heartbeat: "30 s"', "channels_per_connection: 65535", 'above: "40%"', "below: 2000000000", "per_object: true"]:
        assert line in production
    assert "first_user" not in production
    assert re.findall(r"ignored: rabbitmq.conf:(\d+):1: (\w+)", notes) == [
        ("11", "collect_statistics_interval"),
        ("12", "cluster_partition_handling"),
        ("15", "tcp_listen_options"),
    ]
    company = convert(tmp_path, SAMPLES[0].read_text())[1]
    for line in ["require_client_certificate: true", 'amqp: "127.0.0.1:0"', '["ldaps://directory.example:636"]', '"uid={username},']:
        assert line in company


def test_a_converted_file_starts_a_broker(tmp_path, make_node):
    node = make_node(convert(tmp_path, SAMPLES[1].read_text().replace("warning", "info"))[1]).start()
    channel = node.connect(**login("admin", "p#ss wörd", "shop")).channel()
    channel.queue_declare("shop.orders")
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
        channel.queue_declare("other")
    assert is_refused(node)


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("# é\ndefault_pass = wörd".encode("cp1252"), ":1:3: the byte 0xE9 is not UTF-8"),
        ("\ndefault_pass hunter2", ":2:1: invalid line"),
        ("default_pass = 'hunter2", ":1:1: default_pass: unbalanced quotes"),
        ("default_pass =", ":1:1: default_pass: no value"),
        ("default_pass = $(NOT_SET)", 'the environment variable "NOT_SET" is not set'),
        ("[{rabbit, []}].", ":1:1: Erlang syntax"),
        ("default_permissions.configure = (", ":1:1: first_user.configure: "),
        ("\n\nheartbeat = 100000", ":3:1: timeouts.heartbeat: "),
        ("#" * 2_000_000, "at most 1 MiB"),
    ],
    ids=range(9),
)
def test_a_malformed_file_is_refused_with_its_line(tmp_path, content, expected):
    code, output, error = convert(tmp_path, content)
    assert (code, output) == (2, "") and expected in error and "hunter2" not in error


@pytest.mark.parametrize(
    "line",
    [
        "heartbeet = 60",
        "heartbeat = soon",
        "loopback_users.admin = true",
        "cluster_formation.classic_config.nodes.1 = rabbit@other",
        "auth_backends.1 = rabbit_auth_backend_oauth2",
        "management.disable_basic_auth = true",
        "prometheus.authentication.enabled = true",
        "credential_validator.min_length = 20",
        "default_pass = encrypted:abc",
        "default_queue_type = stream",
        "ssl_cert_login_san_index = 1",
        "listeners.ssl.default = 5671",
        "listeners.tcp.other = 127.0.0.1:1",
    ],
)
def test_a_key_that_cannot_be_honoured_is_refused_by_name(make_node, tmp_path, line):
    key = line.split()[0]
    assert f"rabbitmq.conf:4:1: {key}: " in make_node(line, kind=Server).refusal()
    code, output, error = convert(tmp_path, "listeners.tcp.default = 5672\n" + line)
    assert code == 3 and f"refused: rabbitmq.conf:2:1: {key}: " in error and key in output.partition("# Refused:")[2]


def test_other_files_and_arguments_are_refused_by_name(make_node, tmp_path):
    (advanced := tmp_path / "advanced.config").write_text('[{rabbit, [{loopback_users, [<<"admin">>]}]}].')
    assert "advanced.config: settings in Erlang syntax" in make_node(kind=Server, ADVANCED_CONFIG_FILE=advanced).refusal()
    assert '"rabbitmq_event_exchange"' in make_node(plugins="rabbitmq_management, rabbitmq_event_exchange", kind=Server).refusal()
    assert "-rabbit auth_backends" in make_node(kind=Server, SERVER_ADDITIONAL_ERL_ARGS="+S 2 -rabbit auth_backends [x]").refusal()
    assert "does not exist" in make_node(kind=Server, CONFIG_FILE=tmp_path / "missing").refusal()


def test_a_directory_with_rabbitmqs_data_is_refused_and_left_alone(make_node):
    server = make_node(kind=Server)
    (server.folder / "mnesia/rabbit@host/msg_stores").mkdir(parents=True)
    assert "docs/operating/migration.md" in server.refusal()
    assert [entry.name for entry in (server.folder / "mnesia").iterdir()] == ["rabbit@host"]


def test_only_a_new_data_directory_gets_the_quorum_defaults_of_rabbitmq_4(make_node):
    server = make_node(kind=Server).start()
    assert count_attempts(declare(server, "first", queue_type="quorum"), "first") == 21
    server.restart(signal.SIGTERM)
    assert count_attempts(declare(server, "second", queue_type="quorum"), "second") == 21
    (server.folder / "mnesia/fairlead/rabbitmq-4-quorum-defaults").unlink()
    server.restart(signal.SIGTERM)
    assert count_attempts(declare(server, "third", queue_type="quorum"), "third") == 30


def test_variables_override_conf_d_which_overrides_the_file(make_node):
    server = make_node("default_user = file\ndefault_pass = file\ndefault_vhost = file\n", kind=Server, DEFAULT_USER="variable", DEFAULT_PASS="")
    (server.folder / "conf.d/20-late.conf").write_text("default_pass = 1234\ndefault_user = late")
    (server.folder / "conf.d/10-early.conf").write_text("default_pass = early")
    (server.folder / "conf.d/README").write_text("not a setting")
    server.start().connect(**login("variable", "1234", "file"))
    assert is_refused(server) and is_refused(server, **login("variable", "1234"))


def test_the_default_user_is_created_only_once(make_node):
    server = make_node(kind=Server).start()
    assert "guest may log in from other machines" in server.log()
    assert len(Client(server).get("session")["notices"]) == 2
    server.ctl("change_password", "guest", "changed")
    server.kill()
    assert is_refused(server.start()) and not is_refused(server, **login("guest", "changed"))
    server.ctl("delete_user", "guest")
    server.kill()
    assert server.start().ctl("list_users") == ""


def test_the_creator_of_a_virtual_host_may_use_it(make_node):
    server = make_node(kind=Server).start()
    Client(server).put("vhosts/made")
    server.ctl("add_vhost", "other")
    assert not is_refused(server, virtual_host="made") and is_refused(server, virtual_host="other")


@pytest.mark.parametrize("key", ["load_definitions", "management.load_definitions", "definitions.local.path", "Erlang", "own file"])
def test_there_is_no_default_user_beside_definitions(make_node, tmp_path, key):
    users = [{"name": name, "password": "secret", "tags": ""} for name in ["ann", "bob"]]
    (file := tmp_path / "definitions.json").write_text(json.dumps({"users": users}))
    arguments = f'-rabbitmq_management load_definitions "{file}"' if key == "Erlang" else ""
    server = make_node(f"{key} = {file}" if "definitions" in key else "", kind=Server, SERVER_ADDITIONAL_ERL_ARGS=arguments)
    if key == "own file":
        (own := tmp_path / "own.yaml").write_text(f"definitions: {file}")
        server.environment |= {"FAIRLEAD_CONFIG": str(own), "RABBITMQ_DEFAULT_USER": "ann"}
    assert server.start().ctl("list_users").splitlines() == ["ann\t[]", "bob\t[]"]


@pytest.mark.parametrize(("conf", "has_defaults", "is_open"), [("", True, True), ("", False, False), ("loopback_users.guest = true", True, False)])
def test_only_the_images_file_opens_guest(make_node, conf, has_defaults, is_open):
    server = make_node(f"proxy_protocol = true\n{conf}", kind=Server)
    if not has_defaults:
        (server.folder / "conf.d/10-defaults.conf").unlink()
    assert admits_guest_from_afar(server.start()) == is_open
    assert ("guest may log in from other machines" in server.log()) == is_open


def test_the_default_queue_type_decides_on_policies_and_declarations(make_node):
    server = make_node("default_queue_type = quorum\nquorum_queue.property_equivalence.relaxed_checks_on_redeclaration = true", kind=Server).start()
    server.ctl("set_policy", "failed", "^work", '{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}', "--apply-to", "quorum_queues")
    channel = server.connect().channel()
    channel.confirm_delivery()
    for name in "work", "dead":
        channel.queue_declare(name, durable=True)
    channel.basic_publish("", "work", b"job")
    channel.basic_reject(channel.basic_get("work")[0].delivery_tag, requeue=False)
    until(lambda: channel.queue_declare("dead", passive=True).method.message_count == 1, "the dead letter")
    for kind in "quorum", "classic":
        channel.queue_declare("work", durable=True, arguments={"x-queue-type": kind})
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="x-max-length"):
        channel.queue_declare("work", durable=True, arguments={"x-queue-type": "classic", "x-max-length": 1})
    server.ctl("add_vhost", "plain")
    server.ctl("add_vhost", "classic", "--default-queue-type", "classic")
    server.kill()
    assert server.start().ctl("list_vhosts", "name", "default_queue_type").split() == ["/", "quorum", "classic", "classic", "plain", "quorum"]


@pytest.mark.parametrize(
    ("lines", "code", "expected"),
    [
        (f"{LOOKUP}user_dn_pattern = ${{username}}@corp.example", 0, '"(mail={username}@corp.example)"'),
        (f"{LOOKUP}user_dn_pattern = *(${{ad_user}})", 0, r'"(mail=\\2a\\28{ad_user}\\29)"'),
        ("user_dn_pattern = ${ad_user}@corp.example\nother_bind = as_user", 0, 'user_dn: "{ad_user}@corp.example"'),
        ("user_bind_pattern = ${username}\nuser_dn_pattern = ${ad_user}\ndn_lookup_attribute = uid", 3, "differs from user_bind_pattern"),
        ("user_bind_pattern = ${username}\nuser_dn_pattern = ${ad_user}\nother_bind = anon", 0, 'user_dn: "{username}"'),
        ("user_dn_pattern = uid=${vhost}", 3, "auth_ldap.user_dn_pattern: the value"),
        ("use_ssl = true\nssl_options.verify = verify_none", 3, "expected its CA in ssl_options.cacertfile"),
    ],
    ids=range(7),
)
def test_the_keys_of_ldap_take_effect_or_are_refused(tmp_path, lines, code, expected):
    conf = "auth_backends.1 = ldap\n" + "".join(f"auth_ldap.{line}\n" for line in ["servers.1 = localhost", *lines.splitlines()])
    result = convert(tmp_path, conf)
    assert result[0] == code and expected in result[1], result


@pytest.mark.parametrize("line", ["", "auth_backends.2 = internal", "ssl_options.verify = verify_none", "auth_mechanisms.2 = PLAIN"])
def test_certificate_logins_are_refused_without_the_internal_backend(tmp_path, line):
    conf = "auth_mechanisms.1 = EXTERNAL\nauth_backends.1 = ldap\nauth_ldap.servers.1 = localhost\n"
    code, _, error = convert(tmp_path, conf + tls_keys(Pair("c.pem", "k.pem", 0), "ca.pem") + line)
    assert (code, "auth_mechanisms.1: EXTERNAL logs in only" in error) == ((0, False) if line else (3, True)), error


def test_certificate_logins_beside_passwords_cause_a_warning_without_the_internal_backend(make_node, tmp_path):
    authority = Authority(tmp_path)
    conf = "auth_mechanisms.1 = EXTERNAL\nauth_mechanisms.2 = PLAIN\nauth_backends.1 = ldap\nauth_ldap.servers.1 = localhost\n"
    server = make_node(conf + tls_keys(authority.server(), authority.file), kind=Server).start()
    assert "no client can log in with a certificate" in server.log()


def test_what_usual_services_configure(make_node, tmp_path):
    legacy = "ssl = true\nport = 15671\nssl_opts.certfile = c.pem\nssl_opts.keyfile = k.pem\nssl_opts.cacertfile = ca.pem"
    code, output, _ = convert(tmp_path, "".join(f"management.listener.{line}\n" for line in legacy.splitlines()))
    assert code == 0 and 'http: "[::]:15671"' in output and 'certificate: "c.pem"' in output
    assert "4:1: load_definitions: a directory" in make_node(f"load_definitions = {tmp_path}", kind=Server).refusal()
    assert "RABBITMQ_PASSWORD" in make_node(kind=Server, PASSWORD="secret").refusal()
    (advanced := tmp_path / "advanced.config").write_text("[{kernel, [{inet_dist_use_interface, {127,0,0,1}}, {list, [1]}]}].")
    make_node(kind=Server, PASSWORD="secret", DEFAULT_PASS="secret", ADVANCED_CONFIG_FILE=advanced).start()
    advanced.write_text("[{kernel, []}, {rabbit, [{loopback_users, [x]}]}].")
    assert "Erlang syntax" in make_node(kind=Server, ADVANCED_CONFIG_FILE=advanced).refusal()


def test_the_port_for_metrics_serves_nothing_else(make_node):
    server = make_node("prometheus.tcp.ip = 127.0.0.1\nprometheus.tcp.port = 0", "rabbitmq_management,rabbitmq_prometheus", kind=Server).start()
    url = "http://" + re.search(r"RabbitMQ's names at (\S+)", server.log())[1]
    assert b"rabbitmq_queue_messages_ready " in urllib.request.urlopen(f"{url}/metrics").read()
    for path in ["/", "/api/session"]:
        with pytest.raises(urllib.error.HTTPError, match="404"):
            urllib.request.urlopen(url + path)


def test_verify_peer_requires_a_certificate(make_node, tmp_path):
    pair = (authority := Authority(tmp_path)).server()
    server = make_node(tls_keys(pair, authority.file), kind=Server).start()
    server.port = tls_port(server)
    assert is_refused(server, ssl_options=pika.SSLOptions(authority.context(), "localhost"))
    assert not is_refused(server, ssl_options=pika.SSLOptions(authority.context(authority.issue("CN=ann")), "localhost"))


@pytest.mark.parametrize("verify", ["verify_peer", "verify_none"])
def test_the_chain_is_completed_from_cacertfile(make_node, tmp_path, verify):
    root = Authority(tmp_path)
    upper = Authority(tmp_path, "upper", root)
    namesake, lower = Authority(tmp_path, "lower", root), Authority(tmp_path, "lower", upper)
    lower.chain = b""
    (bundle := tmp_path / "ca.pem").write_bytes(b"".join(it.file.read_bytes() for it in (root, namesake, upper, lower)))
    server = make_node(tls_keys(lower.server(), bundle, verify), kind=Server).start()
    server.port = tls_port(server)
    server.connect(ssl_options=pika.SSLOptions(root.context(root.issue("CN=ann")), "localhost"))


def test_a_missing_cacertfile_is_harmless_without_verify_peer(make_node, tmp_path):
    server = make_node(tls_keys(Authority(tmp_path).server(), tmp_path / "missing", "verify_none"), kind=Server).start()
    assert "ssl_options.cacertfile: no client certificate is asked for" in server.log()
