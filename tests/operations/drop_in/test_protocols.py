"""The plugins for MQTT and STOMP: their ports, their logins and their keys."""

import http.client
import re
import socket
from contextlib import closing

import pytest

from operations.drop_in.server import Server
from operations.drop_in.settings import LOOPBACK, PLUGINS, convert, mqtt_reason, ports
from protocols.stomp.wire import BINARY, Stomp, WebSocket
from support.certificates import Authority
from support.mqtt import Closed, Mqtt
from support.waiting import TIMEOUT

TLS = "ssl_options.certfile = a\nssl_options.keyfile = b\n"


def dial(port):
    return socket.create_connection(("127.0.0.1", port), TIMEOUT)


def test_the_plugins_open_their_ports(make_node):
    server = make_node(LOOPBACK + "mqtt.max_session_expiry_interval_seconds = 60", PLUGINS, kind=Server).start()
    with Mqtt(ports(server)["mqtt"]) as device, dial(ports(server)["stomp"]) as stream:
        assert device.connect("device", stored=True).properties["session_expiry"] == 60
        assert device.subscribe("rooms/+") == [1]
        Stomp(stream).log_in().send("/topic/rooms.hall", b"21")
        assert device.receive().payload == b"21"
    assert server.tool("rabbitmq-diagnostics", "check_protocol_listener", "mqtt").returncode == 0


def test_a_plugin_opens_its_port_at_the_next_start_and_never_uses_the_amqp_port(make_node):
    server = make_node(LOOPBACK, kind=Server).start()
    assert ports(server) == {} and "mqtt.listeners.tcp.default: its plugin is not enabled" in server.log()
    result = server.tool("rabbitmq-plugins", "enable", "rabbitmq_mqtt")
    assert result.returncode == 69 and "restarts" in result.stderr
    server.kill()
    assert list(ports(server.start())) == ["mqtt"]
    with pytest.raises(Closed):
        mqtt_reason(server.port)


@pytest.mark.parametrize("conf", ["", "mqtt.allow_anonymous = false\nmqtt.default_user = guest"], ids=["default", "forbidden"])
def test_a_client_without_credentials_is_refused(make_node, conf):
    found = ports(make_node(LOOPBACK + conf, PLUGINS, kind=Server).start())
    assert mqtt_reason(found["mqtt"], user=None, password=None) == 0x86
    with dial(found["stomp"]) as stream:
        assert Stomp(stream).greet(headers={"login": None, "passcode": None}).read().command == "ERROR"


@pytest.mark.parametrize(("mechanism", "reason"), [("PLAIN", 0), ("EXTERNAL", 0x86)])
def test_mechanisms_that_exclude_passwords_cause_a_warning(make_node, mechanism, reason):
    server = make_node(f"{LOOPBACK}auth_mechanisms.1 = {mechanism}", PLUGINS, kind=Server).start()
    assert mqtt_reason(ports(server)["mqtt"]) == reason
    assert ("auth_mechanisms: unlike in RabbitMQ, MQTT and STOMP refuse all passwords" in server.log()) == bool(reason)


def test_fairleads_own_file_allows_anonymous_clients_and_websockets(make_node, tmp_path):
    server = make_node(LOOPBACK, PLUGINS, kind=Server)
    settings = "authentication: {mechanisms: [PLAIN, AMQPLAIN, ANONYMOUS]}\nlisteners: {websocket: all, protocols: [amqp, mqtt, stomp]}"
    (file := tmp_path / "own.yaml").write_text(settings)
    server.environment["FAIRLEAD_CONFIG"] = str(file)
    assert mqtt_reason(ports(server.start())["mqtt"], user=None, password=None) == 0
    headers = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: mqtt\r\n"
    with dial(int(server.http.rpartition(":")[2])) as stream:
        stream.sendall(f"GET /ws HTTP/1.1\r\nHost: localhost\r\n{headers}Sec-WebSocket-Key: {'A' * 22}==\r\n\r\n".encode())
        assert stream.recv(4096).startswith(b"HTTP/1.1 101")


@pytest.mark.parametrize("is_login", [True, False])
def test_a_certificate_is_a_login_only_with_ssl_cert_login(make_node, tmp_path, is_login):
    pair = (authority := Authority(tmp_path)).server()
    options = {"cacertfile": authority.file, "certfile": pair.certificate, "keyfile": pair.key, "verify": "verify_peer"}
    conf = "mqtt.listeners.tcp = none\nmqtt.listeners.ssl.default = 127.0.0.1:0\nssl_cert_login_from = common_name\n"
    conf += "".join(f"ssl_options.{key} = {value}\n" for key, value in options.items())
    conf += "mqtt.ssl_cert_login = true\nauth_mechanisms.1 = PLAIN\nauth_mechanisms.2 = EXTERNAL" * is_login
    found = ports(make_node(conf, "rabbitmq_management,rabbitmq_mqtt", kind=Server).start())
    assert list(found) == ["mqtt/ssl"]
    stream = authority.context(authority.issue("CN=guest")).wrap_socket(dial(found["mqtt/ssl"]), server_hostname="localhost")
    assert (mqtt_reason(stream, user=None, password=None) == 0) == is_login


def test_the_conversion_has_the_default_ports_and_the_values(tmp_path):
    conf = "mqtt.exchange = devices\nmqtt.prefetch = 20\nmqtt.subscription_ttl = 1500\nmqtt.max_packet_size_authenticated = 65536\n"
    code, output, notes = convert(tmp_path, conf + "mqtt.vhost = /\nstomp.num_acceptors.tcp = 4")
    assert code == 0 and re.findall(r"ignored: \S+ ([\w.]+)", notes) == ["mqtt.vhost", "stomp.num_acceptors.tcp"]
    for line in ['mqtt: "[::]:1883"', 'stomp: "[::]:61613"', 'exchange: "devices"', "in_flight: 20", 'expiry: "2 s"', "packet_size: 65536"]:
        assert line in output


@pytest.mark.parametrize(
    "conf",
    [
        "mqtt.allow_anonymous = true",
        "mqtt.default_user = device",
        "mqtt.vhost = devices",
        "mqtt.max_connections = 10",
        "mqtt.retained_message_store = rabbit_mqtt_retained_msg_store_noop",
        "mqtt.ssl_cert_client_id_from = distinguished_name",
        "mqtt.listeners.tcp.2 = 1884\nmqtt.listeners.tcp.1 = 1883",
        "mqtt.proxy_protocol = true",
        "proxy_protocol = true\nmqtt.prefetch = 1",
        "web_mqtt.ssl.port = 15676",
        "web_mqtt.proxy_protocol = true",
        "web_stomp.use_http_auth = true",
        "web_stomp.ws_frame = nonsense",
        "stomp.default_user = guest",
        "stomp.default_vhost = shop",
        "stomp.implicit_connect = true",
        "stomp.default_nack_requeue = false",
        f"stomp.ssl_cert_login = true\nstomp.listeners.ssl.1 = 61614\n{TLS}",
        f"stomp.ssl_cert_login = false\nstomp.listeners.ssl.1 = 61614\nauth_mechanisms.1 = EXTERNAL\n{TLS}",
        f"stomp.listeners.ssl.1 = 61614\nauth_mechanisms.1 = EXTERNAL\n{TLS}",
    ],
    ids=lambda conf: conf.splitlines()[0],
)
def test_a_key_that_cannot_be_honoured_is_refused_by_name(tmp_path, conf):
    code, _, error = convert(tmp_path, conf)
    assert code == 3 and f"refused: rabbitmq.conf:1:1: {conf.split()[0]}: " in error, error


def test_a_tls_listener_needs_a_certificate(make_node):
    refusal = make_node(LOOPBACK + "mqtt.listeners.ssl.default = 127.0.0.1:0", PLUGINS, kind=Server).refusal()
    assert "mqtt.listeners.ssl.default: a TLS listener without a certfile" in refusal


@pytest.fixture
def web_server(make_node):
    """A broker with the WebSocket plugins, which imply those for MQTT and STOMP."""
    conf = "".join(f"web_{name}.tcp.ip = 127.0.0.1\nweb_{name}.tcp.port = 0\nweb_{name}.ws_path = /ws\n" for name in ("mqtt", "stomp"))
    return make_node(LOOPBACK + conf, "rabbitmq_management,rabbitmq_web_mqtt,rabbitmq_web_stomp", kind=Server).start()


def test_any_page_can_use_the_ports_of_the_web_plugins(web_server):
    found, page = ports(web_server), {"Origin": "https://shop.example", "Host": "broker.example"}
    assert set(found) == {"mqtt", "stomp", "http/web-mqtt", "http/web-stomp"}
    with dial(found["http/web-mqtt"]) as first, dial(found["http/web-stomp"]) as second:
        device = Mqtt(WebSocket(first, "mqtt", BINARY, page))
        assert device.connect("device").reason == 0 and device.subscribe("rooms/+") == [1]
        Stomp(WebSocket(second, "v12.stomp", headers=page)).log_in().send("/topic/rooms.hall", b"21")
        assert device.receive().payload == b"21"
    assert web_server.tool("rabbitmq-diagnostics", "check_protocol_listener", "web-mqtt").returncode == 0


def test_the_port_of_a_web_plugin_serves_only_its_protocol_and_needs_a_login(web_server):
    found = ports(web_server)
    found["http"] = int(web_server.http.rpartition(":")[2])
    for name, offer, status in [("http/web-mqtt", "v12.stomp", 400), ("http/web-stomp", "mqtt, amqp", 400), ("http", "mqtt", 403)]:
        with dial(found[name]) as stream:
            assert WebSocket(stream, offer).status == status
    for path in ("/", "/api/overview", "/metrics"):
        with closing(http.client.HTTPConnection("127.0.0.1", found["http/web-stomp"], timeout=TIMEOUT)) as connection:
            connection.request("GET", path)
            assert connection.getresponse().status == 426
    for login in ({"user": None, "password": None}, {"password": "wrong"}):
        assert mqtt_reason(WebSocket(dial(found["http/web-mqtt"]), "mqtt", BINARY), **login) >= 0x80
