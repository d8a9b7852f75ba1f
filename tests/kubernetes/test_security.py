"""A broker with TLS: who comes in and how, a swapped certificate, and tokens of service accounts."""

import ssl
import urllib.request

import pika
import pytest

from kubernetes.authority import Authority
from kubernetes.broker import Broker
from kubernetes.installation import CHART, IMAGES, LINES, client, finished
from kubernetes.kube import run
from support.waiting import TIMEOUT, seconds_until, until

REFUSED = (pika.exceptions.ProbableAuthenticationError, pika.exceptions.AuthenticationError)


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def broker(namespace, authority):
    """A broker that gets TLS when it has run without."""
    broker = Broker(namespace).make(serviceAccountLogins=True)
    broker.declare("User", "app", access="All")
    namespace.apply(authority.secret(f"broker.{namespace.name}.svc"))
    namespace.patch("brokercluster", "broker", {"spec": {"tls": {"secretName": "pair"}}})
    broker.until_ready()
    until(lambda: namespace.secret("app-binding")["port"] == "5671", "the port for TLS in the binding")
    until(lambda: shown(broker), "TLS through the Service")
    return broker


def shown(broker):
    """The certificate that a new connection gets; None if there is no answer."""
    try:
        pem = ssl.get_server_certificate((broker.namespace.address(broker.name), 5671), timeout=5)
    except OSError:
        return None
    return ssl.PEM_cert_to_DER_cert(pem)


def test_a_foreign_client_needs_only_its_binding_for_tls(broker, namespace, authority):
    binding = namespace.secret("app-binding")
    assert binding["uri"].startswith("amqps://")
    assert binding["ca.crt"] == authority.pem
    broker.declare("Queue", "lines")
    pod = client("client", "app-binding", "", "lines", "lines", *LINES)
    pod["spec"]["volumes"] = [{"name": "binding", "secret": {"secretName": "app-binding"}}]
    container = pod["spec"]["containers"][0]
    container["volumeMounts"] = [{"name": "binding", "mountPath": "/binding"}]
    container["env"].append({"name": "SSL_CERT_FILE", "value": "/binding/ca.crt"})
    namespace.apply(pod)
    until(lambda: finished(namespace, "client"), "the end of the client")
    assert namespace.kubectl("logs", "client").splitlines() == LINES


def test_the_charts_own_test_passes_by_tls(installation, broker, namespace):
    values = "--set=cluster.enabled=true,cluster.name=broker,cluster.spec.tls.secretName=pair"
    only = "--show-only=templates/tests/messages.yaml"
    namespace.apply(installation.helm("template", "fairlead", CHART, *IMAGES, values, only, "--kube-version=1.34.0"))
    until(lambda: finished(namespace, "broker-test"), "the end of the chart's test")
    assert "it works" in namespace.kubectl("logs", "broker-test", "--container=receive")


def test_the_chart_imports_definitions_by_tls(broker, namespace, tmp_path):
    file = tmp_path / "definitions.json"
    file.write_text('{"queues": [{"vhost": "/", "name": "imported", "durable": true}]}')
    values = "--set=cluster.enabled=true,cluster.name=broker,cluster.spec.tls.secretName=pair"
    template = ("helm", "template", "fairlead", CHART, *IMAGES, f"--namespace={namespace.name}", "--kube-version=1.34.0")
    namespace.apply(run(*template, values, f"--set-file=cluster.definitions={file}", "--show-only=templates/definitions.yaml"))
    until(lambda: namespace.get("job", "broker-import").get("status", {}).get("succeeded"), "the end of the import")
    with broker.connect("app") as connection:
        assert connection.channel().queue_declare("imported", passive=True).method.queue == "imported"


def test_a_backup_reads_the_broker_by_tls(broker, namespace):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "copies"}, "spec": spec})
    broker.declare("Backup", "once", storage={"volume": {"claimName": "copies"}})
    assert namespace.get("backup", "once")["status"]["lastBackup"]["bytes"] > 0


def test_the_plain_ports_take_no_password_and_still_have_metrics(broker, namespace):
    with pytest.raises(REFUSED):
        broker.connect("app", port="5672")
    assert broker.http("GET", "users")[0] in (401, 403)
    with urllib.request.urlopen(f"http://{namespace.address('broker')}:15672/metrics", timeout=TIMEOUT) as answer:
        assert b"fairlead_" in answer.read()


def test_a_service_account_logs_in_by_its_token_with_the_permissions_of_its_user(broker, namespace):
    name = f"system:serviceaccount:{namespace.name}:prices"
    broker.declare("User", "prices", name=name, permissions=[{"vhost": "/", "configure": "^prices$"}])
    for account in ("prices", "stranger"):
        namespace.kubectl("create", "serviceaccount", account)

    def connect(account, *options):
        return broker.connect("prices", password=namespace.kubectl("create", "token", account, *options).strip())

    with connect("prices", "--audience=fairlead") as connection:
        connection.channel().queue_declare("prices", durable=True)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
            connection.channel().queue_declare("orders", durable=True)
    # A token for the API server, and one of an account that has no User.
    for wrong in (["prices"], ["stranger", "--audience=fairlead"]):
        with pytest.raises(REFUSED):
            connect(*wrong)


def test_a_swapped_certificate_needs_no_restart_and_ends_no_connection(broker, namespace, authority, measured):
    before = broker.starts()
    secret = authority.secret(f"broker.{namespace.name}.svc")
    new = ssl.PEM_cert_to_DER_cert(secret["stringData"]["tls.crt"])
    with broker.connect("app") as connection:
        namespace.apply(secret)

        def is_swapped():
            connection.process_data_events(0.5)  # for heartbeats
            return shown(broker) == new

        seconds = seconds_until(is_swapped, "the new certificate", 120)
        broker.declare("Queue", "after")
        connection.channel().queue_declare("after", passive=True)
    measured("a certificate swapped in its Secret is in force after", f"{seconds:.1f} s")
    assert broker.starts() == before
