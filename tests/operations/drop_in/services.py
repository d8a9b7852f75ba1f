"""RabbitMQ services with the settings that public Compose files, CI jobs and the modules of Testcontainers use."""

import json
from dataclasses import dataclass, field

CONF, PLUGINS, DEFINITIONS = "/etc/rabbitmq/rabbitmq.conf", "/etc/rabbitmq/enabled_plugins", "/etc/rabbitmq/definitions.json"
PING, STATUS = ["rabbitmq-diagnostics", "-q", "ping"], ["rabbitmqctl", "status"]
STARTED = "Server startup complete"
# These stand for files and directories that the test creates.
AUTHORITY, CERTIFICATE, KEY, VOLUME = object(), object(), object(), object()


@dataclass
class Service:
    """`health` is a command, `log` a line to wait for, and `refusal` the error of a service that cannot start."""

    health: list | str | None = None
    variables: dict = field(default_factory=dict)
    files: dict = field(default_factory=dict)
    options: dict = field(default_factory=dict)
    client: dict = field(default_factory=dict)
    log: str = STARTED
    refusal: str = ""


def lines(**settings):
    return "\n".join(f"{key.replace('__', '.')} = {value}" for key, value in settings.items())


ADMIN, AS_ADMIN = {"DEFAULT_USER": "admin", "DEFAULT_PASS": "1234"}, {"login": "admin:1234"}
GUEST = {"DEFAULT_USER": "guest", "DEFAULT_PASS": "guest"}
DATA = {"/var/lib/rabbitmq": VOLUME}
USERS = json.dumps(
    {
        "vhosts": [{"name": "/"}],
        "users": [{"name": "admin", "password": "1234", "tags": "administrator"}],
        "permissions": [{"user": "admin", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
    }
)
CERTIFICATES = {"/certs/ca.crt": AUTHORITY, "/certs/server.crt": CERTIFICATE, "/certs/server.key": KEY}
TLS_FILES = {"cacertfile": "/certs/ca.crt", "certfile": "/certs/server.crt", "keyfile": "/certs/server.key"}
TLS = lines(listeners__ssl__default=5671, ssl_options__verify="verify_peer", ssl_options__fail_if_no_peer_cert="false") + "\n"
TLS += lines(**{f"ssl_options__{key}": path for key, path in TLS_FILES.items()}) + "\n"
TLS_VARIABLES = {f"SSL_{key.upper()}": path for key, path in TLS_FILES.items()}
TLS_VARIABLES |= {"SSL_VERIFY": "verify_peer", "SSL_FAIL_IF_NO_PEER_CERT": "false", "SSL_DEPTH": 2}
OVER_TLS = {"port": 5671, "authority": AUTHORITY}
HTTPS = lines(management__ssl__port=15671, **{f"management__ssl__{key}": path for key, path in TLS_FILES.items()})
VERSIONS = "ssl_options.versions.1 = tlsv1.3\nssl_options.versions.2 = tlsv1.2\n"
USUAL = lines(listeners__tcp__default=5672, management__tcp__port=15672, log__console="true", log__console__level="info")
SET_UP = (
    "(rabbitmqctl wait --timeout 60 $RABBITMQ_PID_FILE && rabbitmqctl add_user admin 1234 && rabbitmqctl set_user_tags admin administrator"
    " && rabbitmqctl set_permissions -p / admin '.*' '.*' '.*' && echo users are ready) & exec docker-entrypoint.sh rabbitmq-server"
)

SERVICES = {
    "only TLS": Service(
        ["rabbitmq-diagnostics", "ping"],
        ADMIN,
        DATA | CERTIFICATES | {CONF: f"listeners.tcp = none\n{TLS}{VERSIONS}{HTTPS}"},
        client=AS_ADMIN | OVER_TLS,
    ),
    "definitions and metrics": Service(
        "rabbitmq-diagnostics -q ping && wget -qO- 127.0.0.1:15692/metrics | grep -q rabbitmq_identity_info",
        files=DATA
        | {DEFINITIONS: USERS}
        | {CONF: lines(load_definitions=DEFINITIONS, collect_statistics_interval=5000, prometheus__return_per_object_metrics="true")},
        client=AS_ADMIN,
    ),
    "the stream protocol": Service(
        variables={"ERLANG_COOKIE": "cookie"},
        files={PLUGINS: "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_stream].", CONF: "stream.listeners.tcp.1 = 5552"},
        refusal='the plugin "rabbitmq_stream"',
    ),
    "conf.d": Service(PING, ADMIN, DATA | {"/etc/rabbitmq/conf.d/20-custom.conf": "log.console.level = info"}, client=AS_ADMIN),
    "a virtual host": Service(PING, ADMIN | {"DEFAULT_VHOST": "shop"}, {CONF: USUAL}, client=AS_ADMIN | {"vhost": "shop"}),
    "a CI service without settings": Service(),
    "a CI service with the defaults spelt out": Service("rabbitmqctl status", GUEST | {"DEFAULT_VHOST": "/"}),
    "MQTT and STOMP in enabled_plugins": Service(
        "rabbitmq-diagnostics -q check_port_listener 1883 && rabbitmq-diagnostics -q check_port_listener 61613",
        ADMIN,
        DATA | {PLUGINS: "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_mqtt,rabbitmq_stomp]."},
        client=AS_ADMIN,
    ),
    "definitions in Erlang's arguments": Service(
        "rabbitmq-diagnostics -q ping",
        {"SERVER_ADDITIONAL_ERL_ARGS": f'-rabbitmq_management load_definitions "{DEFINITIONS}"'},
        {DEFINITIONS: USERS},
        client=AS_ADMIN,
    ),
    "definitions of the management plugin": Service(
        ["rabbitmq-diagnostics", "check_running"], files={CONF: lines(management__load_definitions=DEFINITIONS), DEFINITIONS: USERS}, client=AS_ADMIN
    ),
    "a command": Service(STATUS, files={CONF: "loopback_users.guest = false"}, options={"command": ["rabbitmq-server"]}),
    "an old health check": Service(
        "rabbitmqctl node_health_check || exit 1", ADMIN, DATA | {"/docker-entrypoint-initdb.d/init.sh": "exit 1"}, client=AS_ADMIN
    ),
    "a check for alarms": Service("rabbitmq-diagnostics -q alarms || exit 1", ADMIN, DATA, client=AS_ADMIN),
    "a CI service with an old health check": Service("rabbitmqctl node_health_check"),
    "TLS in conf.d": Service(files=CERTIFICATES | {"/etc/rabbitmq/conf.d/20-tls.conf": TLS}, client=OVER_TLS),
    "a file in Erlang syntax": Service(files={"/etc/rabbitmq/rabbitmq.config": "[{rabbit, [{loopback_users, []}]}]."}, refusal="Erlang syntax"),
    "TLS in variables": Service(variables=ADMIN | TLS_VARIABLES, files=CERTIFICATES, client=AS_ADMIN | OVER_TLS),
    "plugins in the command": Service(
        ["rabbitmq-diagnostics", "check_running"],
        files={CONF: USUAL},
        options={"command": ["/bin/bash", "-c", "rabbitmq-plugins enable --offline rabbitmq_shovel rabbitmq_shovel_management; rabbitmq-server"]},
    ),
    "a named file and log variables": Service(STATUS, {"CONFIG_FILE": CONF, "LOGS": "-", "SASL_LOGS": ""}, {CONF: USUAL}),
    "the host's user": Service("rabbitmq-diagnostics -q ping", ADMIN, DATA, {"user": 1000}, AS_ADMIN),
    "both kinds of listener": Service(["rabbitmq-diagnostics", "-q", "check_running"], GUEST, CERTIFICATES | {CONF: TLS}),
    "a log level in Erlang's arguments": Service(
        STATUS, ADMIN | {"LOG_LEVEL": "error", "SERVER_ADDITIONAL_ERL_ARGS": "-rabbit log [{console,[{level,error}]}]"}, client=AS_ADMIN
    ),
    "an empty directory for all files": Service(variables=ADMIN, files={"/etc/rabbitmq": VOLUME}, client=AS_ADMIN),
    "secrets in files": Service(
        ["rabbitmq-diagnostics", "check_port_connectivity"],
        {"DEFAULT_USER_FILE": "/run/secrets/user", "DEFAULT_PASS_FILE": "/run/secrets/password"},
        DATA | {"/run/secrets/user": "admin\n", "/run/secrets/password": "1234\n"},
        client=AS_ADMIN,
    ),
    "a node of a cluster": Service(
        variables=ADMIN | {"ERLANG_COOKIE": "cookie"},
        files={CONF: "cluster_formation.peer_discovery_backend = classic_config"},
        refusal="docs/clusters.md",
    ),
    "a script that adds users": Service(
        ["/opt/rabbitmq/sbin/rabbitmq-diagnostics", "ping", "-q"],
        {"PID_FILE": "/var/lib/rabbitmq/mnesia/rabbitmq.pid"},
        options={"entrypoint": ["sh", "-c", SET_UP]},
        client=AS_ADMIN,
        log="users are ready",
    ),
    "a read-only root": Service("nc 127.0.0.1 5672 </dev/null && rabbitmqctl await_startup", files=DATA, options={"read_only": True}),
    "Testcontainers for Java and Node": Service(variables=GUEST),
    "Testcontainers for Java with a file and TLS": Service(
        variables={"DEFAULT_PASS": "guest", "CONFIG_FILE": "/etc/rabbitmq/rabbitmq-custom"} | TLS_VARIABLES,
        files=CERTIFICATES | {"/etc/rabbitmq/rabbitmq-custom.conf": "heartbeat = 30"},
        client=OVER_TLS,
    ),
    "Testcontainers for Go with TLS": Service(
        variables=GUEST | {"CONFIG_FILE": "/etc/rabbitmq/rabbitmq-testcontainers.conf"},
        files=CERTIFICATES | {"/etc/rabbitmq/rabbitmq-testcontainers.conf": f"listeners.tcp = none\nssl_options.depth = 1\n{TLS}"},
        client=OVER_TLS,
        log="started TLS (SSL) listener on [::]:5671",
    ),
    "Testcontainers for Python": Service(variables=GUEST | {"NODE_PORT": 5673, "DEFAULT_VHOST": "/"}, client={"port": 5673}),
}
