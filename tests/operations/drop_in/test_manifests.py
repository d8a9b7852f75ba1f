"""`fairlead convert-manifests` without Kubernetes. `kubernetes/test_conversion.py` applies its output."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from support.node import binary

SAMPLES = Path(__file__).with_name("manifests")
SUPPORTED = (SAMPLES / "supported.yaml").read_text()
SAVED_AS = {
    "Notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "joined files": lambda text: text.replace("---\n", "---\n\ufeff"),
    "helm template": lambda text: text.replace("---\n", "---\n# Source: empty.yaml\n---\n") + "---\n",
    "YAML 1.1": lambda text: text.replace("durable: true", "<<: {durable: yes}"),
}


def convert(content, path="-"):
    content = content if isinstance(content, bytes) else content.encode()
    result = subprocess.run([binary(), "convert-manifests", path], input=content, capture_output=True, check=False)
    return result.returncode, result.stdout.decode(), result.stderr.decode()


def resource(kind, namespace="mq", **spec):
    spec["rabbitmqClusterReference"] = {"name": "post", "namespace": "mq"}
    return {"apiVersion": "rabbitmq.com/v1beta1", "kind": kind, "metadata": {"name": "app", "namespace": namespace}, "spec": spec}


@pytest.mark.parametrize("form", SAVED_AS)
def test_the_way_a_file_is_saved_changes_nothing(form):
    assert convert(SAVED_AS[form](SUPPORTED)) == (0, *convert(SUPPORTED)[1:])


def test_everything_that_is_unsupported_is_named_and_no_note_has_a_password():
    code, output, notes = convert("", SAMPLES)
    expected = re.findall("^# refused: (.*)", (SAMPLES / "unsupported.yaml").read_text(), re.M)
    refused = [line for line in notes.splitlines() if line.startswith("refused: ")]
    assert [part for part in expected if not any(part in line for line in refused)] == []
    assert (code, len(refused)) == (3, len(expected)), notes
    assert not re.search("planted|beep-beep|first.*class", notes)
    assert not re.search("planted|frame_size|max-lenght", output)


def test_an_unknown_field_is_named_in_every_kind():
    text, count = re.subn("^spec:\n", "spec:\n  future: {option: false}\n", SUPPORTED, flags=re.M)
    code, output, notes = convert(text)
    assert (code, output) == (3, convert(SUPPORTED)[1])
    assert notes.count("spec.future.option") == count >= 20


def test_users_of_two_namespaces_stay_apart_and_gain_no_access():
    permission = resource("Permission", "returns", vhost="/", userReference={"name": "app"}, permissions={"read": "x"})
    code, output, _ = convert(json.dumps([permission, resource("User", "billing"), resource("User", "returns")]))
    billing, returns = output.split("---\n")[1:]
    assert code == 0
    assert all(line in billing for line in ("name: billing.app", "access: None", "namespace: mq"))
    assert all(line in returns for line in ("name: returns.app", "read: x"))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "nothing to convert"),
        ("replicas: 3\n", "document 1: not a Kubernetes resource"),
        (SUPPORTED.replace("---\n", ""), "duplicate"),
        ("{{- if .Values.on }}\nkind: Queue\n{{- end }}\n", "helm template"),
    ],
    ids=["empty", "values", "no separators", "template"],
)
def test_an_invalid_file_gives_no_output(text, expected):
    code, output, notes = convert(text)
    assert (code, output) == (2, "")
    assert expected in notes


@pytest.mark.parametrize(
    ("image", "has_defaults", "is_noted"),
    [
        ("rabbitmq:4.0.7-management", True, False),
        ("registry.example:5000/rabbitmq:4-management@sha256:00", True, False),
        ("rabbitmq:3.13.7-management", False, False),
        ("registry.example:3/rabbitmq", True, True),
        (None, True, True),
    ],
)
def test_a_cluster_of_rabbitmq_4_keeps_the_defaults_of_its_quorum_queues(image, has_defaults, is_noted):
    cluster = resource("RabbitmqCluster") | {"spec": {"image": image} if image else {}}
    code, output, notes = convert(json.dumps(cluster))
    assert (code, "rabbitmq_4_quorum_defaults: true" in output, "names no version" in notes) == (0, has_defaults, is_noted)
