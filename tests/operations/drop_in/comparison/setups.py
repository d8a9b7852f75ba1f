"""The setups from which both brokers start. A word in capitals stands for a path or a port that the test provides."""

from dataclasses import dataclass, field
from pathlib import Path

from operations.backends.services import BASE, PEOPLE


@dataclass
class Setup:
    conf: str = ""
    variables: dict = field(default_factory=dict)
    plugins: str = ""
    # The files of conf.d beside the image's own, or instead of it if a mount hides that.
    conf_d: dict = field(default_factory=dict)
    is_mounted: bool = False
    # Patterns for the observations in which Fairlead grants less than RabbitMQ, each with the reason.
    stricter: dict = field(default_factory=dict)


EVERYTHING = {"configure": ".*", "write": ".*", "read": ".*"}
DEFINITIONS = {
    "vhosts": [{"name": "/"}, {"name": "shop", "metadata": {"default_queue_type": "classic"}}],
    "users": [
        {"name": "app", "password": "secret", "tags": "management"},
        {"name": "ann", "password": "secret", "tags": ["monitoring"]},
    ],
    "permissions": [
        {"user": "app", "vhost": "/", **EVERYTHING},
        {"user": "app", "vhost": "shop", **EVERYTHING},
        {"user": "ann", "vhost": "/", "configure": r"^(shop\.|mqtt-subscription-deviceqos1$)", "write": ".*", "read": ".*"},
    ],
    "topic_permissions": [{"user": "ann", "vhost": "/", "exchange": "amq.topic", "write": r"^home\.{username}\.", "read": r"^home\.{username}\."}],
    "policies": [
        {"vhost": vhost, "name": "failed", "pattern": "work$", "apply-to": "quorum_queues", "priority": 0}
        | {"definition": {"dead-letter-exchange": "", "dead-letter-routing-key": "shop.dead"}}
        for vhost in ("/", "shop")
    ],
}
WITH_GUEST = DEFINITIONS | {"users": [*DEFINITIONS["users"], {"name": "guest", "password": "secret", "tags": ""}]}
WITH_GUEST["permissions"] = [*DEFINITIONS["permissions"], {"user": "guest", "vhost": "/", **EVERYTHING}]

APP = {"DEFAULT_USER": "app", "DEFAULT_PASS": "secret"}
DEVICES = "mqtt stomp"
ANONYMOUS = {"without credentials": "Fairlead has no anonymous logins for MQTT and STOMP unless its own file enables them"}
HTTP = "".join(f"auth_http.{kind}_path = http://127.0.0.1:HTTP_PORT/{kind}\n" for kind in ["user", "vhost", "resource", "topic"])
LDAP = (
    "auth_ldap.servers.1 = localhost\nauth_ldap.port = LDAP_PORT\nauth_ldap.use_ssl = true\nauth_ldap.use_starttls = false\n"
    "auth_ldap.ssl_options.cacertfile = AUTHORITY\nauth_ldap.ssl_options.verify = verify_none\nauth_ldap.timeout = 20000\n"
)
PATTERN = f"auth_ldap.user_dn_pattern = uid=${{username}},{PEOPLE}\n"
LOOKUP = f"auth_ldap.dn_lookup_bind.user_dn = cn=broker,{BASE}\nauth_ldap.dn_lookup_bind.password = secret\nauth_ldap.dn_lookup_base = {PEOPLE}\n"
TLS = "listeners.ssl.default = 5671\nssl_options.certfile = CERTIFICATE\nssl_options.keyfile = KEY\nssl_options.cacertfile = AUTHORITY\n"
CERTIFICATES = TLS + "ssl_options.verify = verify_peer\nauth_mechanisms.1 = PLAIN\nauth_mechanisms.2 = EXTERNAL\nload_definitions = DEFINITIONS\n"
TLS_TUNING = """\
ssl_options.versions.1 = tlsv1.2
ssl_options.ciphers.1 = ECDHE-ECDSA-AES256-GCM-SHA384
ssl_options.honor_cipher_order = true
ssl_options.secure_renegotiate = true
ssl_options.client_renegotiation = false
ssl_options.reuse_sessions = true
ssl_options.bypass_pem_cache = true
ssl_options.log_level = warning
ssl_options.depth = 2
ssl_options.crl_check = false
ssl_options.verify = verify_none
management.ssl.port = 15671
management.ssl.ip = 0.0.0.0
management.ssl.certfile = CERTIFICATE
management.ssl.keyfile = KEY
management.ssl.cacertfile = AUTHORITY
management.ssl.ciphers.1 = ECDHE-ECDSA-AES256-GCM-SHA384
management.ssl.versions.1 = tlsv1.2
management.ssl.honor_cipher_order = true
management.ssl.secure_renegotiate = true
management.ssl.client_renegotiation = false
management.ssl.depth = 2
management.ssl.verify = verify_none
management.ssl.fail_if_no_peer_cert = false
management.ssl.compress = true
management.tcp.port = 15672
"""
LIMITS = """\
heartbeat = 30
handshake_timeout = 20000
consumer_timeout = 600000
frame_max = 65536
max_message_size = 1048576
channel_max = 100
connection_max = 1000
consumer_max_per_channel = 100
cluster_queue_limit = 1000
cluster_exchange_limit = 1000
vm_memory_high_watermark.relative = 0.7
disk_free_limit.absolute = 100MB
log.console.level = info
log.default.level = info
log.console.formatter = plaintext
proxy_protocol = false
prometheus.tcp.ip = 0.0.0.0
prometheus.tcp.port = 15692
prometheus.return_per_object_metrics = true
mqtt.listeners.tcp.default = 1883
mqtt.allow_anonymous = false
mqtt.exchange = amq.topic
mqtt.max_session_expiry_interval_seconds = 3600
mqtt.prefetch = 10
mqtt.max_packet_size_authenticated = 65536
mqtt.proxy_protocol = false
stomp.listeners.tcp.1 = 61613
web_mqtt.tcp.port = 15675
"""
ALL_PLUGINS = "mqtt stomp web_mqtt web_stomp prometheus"

SETUPS = {
    "nothing": Setup(),
    "a default user in variables": Setup(variables=APP | {"DEFAULT_VHOST": "shop"}),
    "a restricted default user": Setup(
        "default_user = app\ndefault_pass = secret\ndefault_vhost = shop\n"
        "default_user_tags.administrator = false\ndefault_user_tags.management = true\n"
        "default_permissions.configure = ^shop\ndefault_permissions.write = ^(shop|amq.default)\ndefault_permissions.read = ^(shop|amq.default)\n"
    ),
    "conf.d overrides the file": Setup("default_pass = other", conf_d={"20-user.conf": "default_user = app\ndefault_pass = secret\n"}),
    "a mount over the configuration": Setup(is_mounted=True),
    "a mount with a file": Setup(conf_d={"20-log.conf": "log.console.level = info\n"}, is_mounted=True),
    "the older keys of the management port": Setup("management.listener.port = 15672\nmanagement.listener.ssl = false"),
    "a mount that opens guest": Setup("loopback_users = none", is_mounted=True),
    "a local guest in the file": Setup("loopback_users.guest = true", stricter={"guest:guest .*afar": "RabbitMQ's image overrides the line"}),
    "load_definitions": Setup("load_definitions = DEFINITIONS", plugins=DEVICES),
    "management.load_definitions": Setup("management.load_definitions = DEFINITIONS"),
    "definitions.local.path": Setup("definitions.import_backend = local_filesystem\ndefinitions.local.path = DEFINITIONS"),
    "definitions among Erlang's arguments": Setup(variables={"SERVER_ADDITIONAL_ERL_ARGS": '-rabbitmq_management load_definitions "DEFINITIONS"'}),
    "definitions that restrict guest": Setup("management.load_definitions = WITH_GUEST"),
    "definitions that name the default user": Setup("management.load_definitions = DEFINITIONS", APP | {"DEFAULT_PASS": "other"}),
    "quorum queues by default": Setup("load_definitions = DEFINITIONS\ndefault_queue_type = quorum"),
    "relaxed declarations": Setup("default_queue_type = quorum\nquorum_queue.property_equivalence.relaxed_checks_on_redeclaration = true"),
    "harmless keys": Setup(Path(__file__).with_name("harmless.conf").read_text(), plugins=ALL_PLUGINS),
    "limits and ports": Setup(LIMITS, APP, ALL_PLUGINS),
    "devices with the defaults": Setup(plugins=DEVICES, stricter=ANONYMOUS),
    "TLS": Setup(TLS + TLS_TUNING),
    "chains without an intermediate authority": Setup(CERTIFICATES + "ssl_options.depth = 0", plugins="auth_mechanism_ssl"),
    "chains with one": Setup(CERTIFICATES + "ssl_options.depth = 1", plugins="auth_mechanism_ssl"),
    "a certificate's common name": Setup(CERTIFICATES + "ssl_cert_login_from = common_name", plugins="auth_mechanism_ssl"),
    "an optional certificate's DNS name": Setup(
        CERTIFICATES + "ssl_options.fail_if_no_peer_cert = false\nssl_cert_login_from = subject_alternative_name\n"
        "ssl_cert_login_san_type = dns\nssl_cert_login_san_index = 0",
        plugins="auth_mechanism_ssl",
    ),
    "an HTTP backend": Setup(
        f"auth_backends.1 = http\nauth_http.http_method = post\nauth_http.connection_timeout = 20000\nauth_http.request_timeout = 20000\n{HTTP}",
        plugins=f"auth_backend_http {DEVICES}",
    ),
    "an HTTP backend behind the cache": Setup(
        "auth_backends.1 = internal\nauth_backends.2 = cache\nauth_cache.cached_backend = http\nauth_cache.cache_ttl = 60000\n"
        f"auth_cache.cache_module = rabbit_auth_cache_ets\nauth_cache.cache_refusals = false\n{HTTP}",
        plugins="auth_backend_http auth_backend_cache",
    ),
    "LDAP with a pattern": Setup(
        f"auth_backends.1 = ldap\n{LDAP}{PATTERN}auth_ldap.other_bind = as_user\nauth_ldap.dn_lookup_bind = as_user\nauth_ldap.log = false\n"
        f"auth_ldap.idle_timeout = 60000\nauth_ldap.connection_pool_size = 4\nauth_ldap.group_lookup_base = {BASE}",
        plugins="auth_backend_ldap",
    ),
    "LDAP with a lookup": Setup(
        f"auth_backends.1 = ldap\nauth_backends.2 = internal\n{LDAP}{LOOKUP}auth_ldap.dn_lookup_attribute = uid\n"
        f"auth_ldap.other_bind.user_dn = cn=broker,{BASE}\nauth_ldap.other_bind.password = secret",
        plugins="auth_backend_ldap",
    ),
    "LDAP with both": Setup(
        f"auth_backends.1 = ldap\n{LDAP}{LOOKUP}auth_ldap.dn_lookup_attribute = host\nauth_ldap.user_dn_pattern = ${{username}}@corp.example",
        plugins="auth_backend_ldap",
    ),
    "LDAP with a domain in the name": Setup(
        f"auth_backends.1 = ldap\n{LDAP}auth_ldap.user_bind_pattern = uid=${{ad_user}},{PEOPLE}\n"
        f"auth_ldap.user_dn_pattern = uid=${{ad_user}},{PEOPLE}",
        plugins="auth_backend_ldap",
    ),
    "LDAP with internal permissions": Setup(
        f"auth_backends.1.authn = ldap\nauth_backends.1.authz = internal\nload_definitions = DEFINITIONS\n{LDAP}{PATTERN}",
        plugins="auth_backend_ldap",
    ),
}
