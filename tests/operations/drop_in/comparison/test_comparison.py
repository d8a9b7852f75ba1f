"""Starts RabbitMQ 4.2.5 and the stand-in from the same files, and compares what clients observe."""

import json
import re
import subprocess
from contextlib import ExitStack, closing
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from cryptography import x509

from cluster.network import inside
from operations.backends.services import Directory, HttpService
from operations.drop_in.comparison.observations import AFAR, observe
from operations.drop_in.comparison.setups import DEFINITIONS, SETUPS, WITH_GUEST
from operations.drop_in.server import IMAGE_DEFAULTS, Server
from support import provided, rabbitmq
from support.certificates import Authority

SOURCE = Path(__file__).parents[4] / "src/broker/config/rabbitmq"
# Keys that no setup has, with the reason.
NOT_COMPARED = {
    "RabbitMQ 4.2.5 does not know it": "credit_flow_* lazy_queue_* msg_store_* queue_explicit_gc_* quorum_cluster_size quorum_commands_soft_limit "
    "channel_operation_timeout channel_tick_interval connection_log_level mqtt.ignore_colons_in_username mqtt.max_connections "
    "stomp.max_connections mqtt.subscription_ttl",
    "it excludes a key that a setup has": "tcp_listen_options mqtt.tcp_listen_options stomp.tcp_listen_options "
    "vm_memory_high_watermark.absolute disk_free_limit.relative",
    "it needs parameters that take minutes to generate": "ssl_options.dhfile",
}


def test_every_harmless_or_translated_key_is_in_a_setup():
    table = (SOURCE / "unused.rs").read_text().partition("const HARMLESS")[2].partition("const REFUSED")[0]
    harmless = {it.split("=")[0] for patterns in re.findall(r'"([^"]*)"', table)[1::2] for it in patterns.split()}
    code = "".join(path.read_text().partition("#[cfg(test)]")[0] for path in SOURCE.glob("*.rs"))
    translated = set(re.findall(r'draft\s*\.(?:map|copy|take|take_as|take_flag)\(\s*"([\w.]+)"', code))
    written = "\n".join(setup.conf for setup in SETUPS.values()) + "\n"
    keys = re.findall(r"^([\w.]+) =", written, re.M) + " ".join(NOT_COMPARED.values()).split()
    assert len(harmless) > 100 and len(translated) > 30
    assert sorted(pattern for pattern in harmless | translated if not any(fnmatchcase(key, pattern) for key in keys)) == []


@pytest.fixture
def network():
    """Both brokers open RabbitMQ's default ports on all addresses, so they get a namespace that leads nowhere."""
    with inside(None):
        for command in ("ip link set lo up", f"ip address add {AFAR}/32 dev lo"):
            subprocess.run(command.split(), check=True)
        yield


def write_files(folder, setup, words):
    """Returns the variables that name the files."""

    def filled(text):
        return re.sub(rf"\b({'|'.join(words)})\b", lambda found: str(words[found[0]]), text)

    (folder / "conf.d").mkdir(parents=True)
    for name, text in (({} if setup.is_mounted else {"10-defaults.conf": IMAGE_DEFAULTS}) | setup.conf_d).items():
        (folder / "conf.d" / name).write_text(text)
    (folder / "rabbitmq.conf").write_text(filled(setup.conf) + "\n")
    (folder / "plugins").write_text(f"[{','.join(f'rabbitmq_{name}' for name in ['management', *setup.plugins.split()])}].")
    paths = {"CONFIG_FILE": "rabbitmq.conf", "CONFIG_FILES": "conf.d", "ENABLED_PLUGINS_FILE": "plugins"}
    return {name: folder / path for name, path in paths.items()} | {name: filled(value) for name, value in setup.variables.items()}


def questions(service):
    """The questions since the last call, with the parameters that RabbitMQ documents."""
    keys = {"username", "password", "vhost", "resource", "name", "permission", "routing_key", "client_id", "tags"}
    # Fairlead also sends `client_id` for a topic, where RabbitMQ has it only among the variables.
    requests, service.requests = service.requests, []
    requests = [(kind, it | {"client_id": it.get("variable_map.client_id")} if kind == "topic" else it) for kind, it in requests]
    return {(kind, *sorted((key, value) for key, value in question.items() if key in keys)) for kind, question in requests}


@pytest.mark.long
@pytest.mark.timeout(400)
@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("name", SETUPS)
def test_clients_observe_the_same(make_node, tmp_path, name):
    setup, authority = SETUPS[name], Authority(tmp_path)
    server_pair, signers = authority.server(), {"a certificate": authority, "a chain": Authority(tmp_path, "intermediate", authority)}
    client_pairs = {kind: signer.issue("CN=ann", [x509.DNSName("app")]) for kind, signer in signers.items()}
    words = {"FOLDER": tmp_path, "AUTHORITY": authority.file, "CERTIFICATE": server_pair.certificate, "KEY": server_pair.key}
    for word, content in [("DEFINITIONS", DEFINITIONS), ("WITH_GUEST", WITH_GUEST)]:
        words[word] = tmp_path / f"{word.lower()}.json"
        words[word].write_text(json.dumps(content))
    with ExitStack() as stack:
        service = stack.enter_context(closing(HttpService()))
        service.denied, words["HTTP_PORT"] = {"other", "home.bob.door", "home.bob.#"}, service.server_port
        directory = stack.enter_context(closing(Directory(tmp_path, server_pair))) if "auth_ldap" in setup.conf else None
        words["LDAP_PORT"] = directory and directory.start().tls.split(":")[1]
        variables = write_files(tmp_path / "etc", setup, words)

        server = make_node(kind=Server, **variables).start()
        ours, our_questions = observe(authority, client_pairs), questions(service)
        server.kill()
        (peer := tmp_path / "peer").mkdir()
        with rabbitmq.running(peer, Path(provided("RABBITMQ")) / "4.2.5/environment", variables=variables):
            theirs, their_questions = observe(authority, client_pairs), questions(service)

    assert ours, "no login works, so the setup shows nothing"
    for pattern in setup.stricter:
        withheld = [what for what in theirs if re.search(pattern, what) and what not in ours]
        assert withheld, f"the difference {pattern} is gone"
        theirs = {what: value for what, value in theirs.items() if what not in withheld}
    differences = {what: (ours.get(what), theirs.get(what)) for what in ours | theirs if ours.get(what) != theirs.get(what)}
    assert not differences, f"Fairlead and RabbitMQ: {differences}"
    assert our_questions == their_questions, f"only ours: {our_questions - their_questions}\nonly theirs: {their_questions - our_questions}"
