//! Decides about the keys that have no counterpart. A key that is not listed is refused, because it may protect something.

/// Reasons, each with its patterns. A pattern is a key, a prefix that ends with `*`, or either with `=` and one value.
type Table = [(&'static str, &'static str)];

const HARMLESS: &Table = &[
    (
        "it tunes the Erlang runtime or RabbitMQ's storage",
        "background_gc_* classic_queue.* credit_flow_* delegate_count distribution.* hipe_compile lazy_queue_* memory_monitor_interval
         mirroring_* mnesia_* msg_store_* net_ticktime num_acceptors.* queue_explicit_gc_* queue_index_* raft.*
         quorum_cluster_size quorum_commands_soft_limit quorum_queue.compute_checksums quorum_queue.initial_cluster_size
         quorum_queue.commands_soft_limit quorum_queue.continuous_membership_reconciliation.*
         ranch_connection_max=infinity reverse_dns_lookups socket_writer.* ssl_handshake_timeout initial_frame_max
         tcp_listen_options tcp_listen_options.* vm_memory_calculation_strategy vm_memory_high_watermark_paging_ratio
         channel_operation_timeout channel_tick_interval",
    ),
    ("the broker reads the memory limit of its container", "total_memory_available_override_value"),
    ("the log goes to the console only", "log.* connection_log_level"),
    (
        "statistics are always collected",
        "collect_statistics collect_statistics_interval management.rates_mode management.sample_retention_policies.*
         management.disable_stats management.enable_queue_totals management.db_cache_multiplier management_agent.*
         prometheus.path=/metrics prometheus.authentication.enabled=false prometheus.filter_aggregated_queue_metrics_pattern",
    ),
    (
        "it concerns only a cluster of RabbitMQ nodes",
        "queue_master_locator queue_leader_locator cluster_partition_handling
         cluster_partition_handling.* cluster_keepalive_interval",
    ),
    ("it only changes what RabbitMQ displays", "cluster_name cluster_tags.* node_tags.* product.* motd_file management.http_log_dir"),
    ("the feature is always available", "deprecated_features.permit.*=true"),
    (
        "definitions come from a file, whose changes the broker detects by itself",
        "definitions.hashing.* definitions.import_backend=local_filesystem",
    ),
    ("hashes of every algorithm are accepted", "password_hashing_module"),
    ("ANONYMOUS is not offered", "anonymous_login_user anonymous_login_pass"),
    (
        "the broker offers only strong ciphers, and never renegotiates",
        "ssl_options.ciphers.* ssl_options.honor_* ssl_options.secure_renegotiate ssl_options.client_renegotiation ssl_options.dhfile
         ssl_options.reuse_sessions ssl_options.bypass_pem_cache ssl_options.log_* management.ssl.ciphers.* management.ssl.honor_*
         management.ssl.secure_renegotiate management.ssl.client_renegotiation",
    ),
    (
        "no client certificate is asked for, and only the first readable cacertfile completes the server's chain",
        "ssl_options.cacertfile management.ssl.cacertfile",
    ),
    (
        "no client certificate is asked for",
        "ssl_cert_login_from ssl_cert_login_san_type ssl_options.depth management.ssl.depth
         management.ssl.verify=verify_none management.ssl.fail_if_no_peer_cert=false",
    ),
    (
        "it asks for what the broker does anyway",
        "loopback_users.*=false ssl_options.crl_check=false ssl_cert_login_san_index=0 management.disable_basic_auth=false
         management.oauth_enabled=false auth_cache.cache_refusals=false auth_ldap.dn_lookup_bind=as_user
         mqtt.vhost=/ mqtt.sparkplug=false mqtt.ignore_colons_in_username=false mqtt.max_connections=infinity
         stomp.default_vhost=/ stomp.default_topic_exchange=amq.topic stomp.implicit_connect=false stomp.hide_server_info=false
         stomp.default_nack_requeue=true stomp.max_connections=infinity",
    ),
    (
        "it tunes RabbitMQ's HTTP server",
        "management.tcp.compress management.tcp.*_timeout management.tcp.max_keepalive management.ssl.compress prometheus.tcp.compress
         prometheus.tcp.*_timeout",
    ),
    (
        "it tunes RabbitMQ's client of the backend",
        "auth_http.connection_timeout auth_ldap.log auth_ldap.idle_timeout auth_ldap.connection_pool_size auth_cache.cache_module
         auth_cache.cache_ttl auth_ldap.dn_lookup_base",
    ),
    (
        "it serves only the queries of advanced.config, and logins without a password",
        "auth_ldap.other_bind auth_ldap.other_bind.* auth_ldap.group_lookup_base",
    ),
    (
        "it tunes RabbitMQ's plugin",
        "mqtt.num_acceptors.* mqtt.tcp_listen_options mqtt.tcp_listen_options.* mqtt.durable_queue_type stomp.num_acceptors.*
         stomp.tcp_listen_options stomp.tcp_listen_options.* web_mqtt.tcp.backlog web_stomp.tcp.backlog",
    ),
    (
        "retained messages are always stored in a durable queue",
        "mqtt.retained_message_store=rabbit_mqtt_retained_msg_store_dets mqtt.retained_message_store=rabbit_mqtt_retained_msg_store_ets
         mqtt.retained_message_store_dets_sync_interval",
    ),
    ("mqtt.queue_messages and mqtt.queue_bytes limit what waits for a subscriber", "mqtt.mailbox_soft_limit"),
    ("every path accepts WebSockets", "web_mqtt.ws_path web_stomp.ws_path"),
    ("a frame is sent as text if it is valid UTF-8, and as binary otherwise", "web_stomp.ws_frame=text web_stomp.ws_frame=binary"),
    ("a WebSocket is never compressed", "web_mqtt.ws_opts.compress web_stomp.ws_opts.compress"),
    (
        "Fairlead does not have this option, so it is always off",
        "web_mqtt.proxy_protocol=false web_stomp.proxy_protocol=false web_stomp.use_http_auth=false",
    ),
    ("its plugin is not enabled", "stream.*"),
];

const REFUSED: &Table = &[
    (
        "RabbitMQ's clustering is not supported, and the nodes would not share their queues; see docs/clusters.md",
        "cluster_formation.*",
    ),
    (
        "not supported; configure the issuer under token_issuers, see docs/operating/logins.md",
        "auth_oauth2.* management.oauth_*",
    ),
    ("only guest can be restricted to the broker's machine", "loopback_users.*"),
    (
        "not supported; docs/operating/rabbitmq-image.md has the settings for WebSockets on the HTTPS port",
        "web_mqtt.ssl.* web_stomp.ssl.*",
    ),
    (
        "not supported, expected false",
        "web_mqtt.proxy_protocol web_stomp.proxy_protocol web_stomp.use_http_auth",
    ),
    (
        "not supported; declare it in the definitions file",
        "default_users.* default_limits.* default_policies.*",
    ),
    (
        "encrypted keys are not supported, expected a key file without a password",
        "ssl_options.password management.ssl.password",
    ),
    (
        "logins without credentials are not supported, expected each client to send a user name and a password",
        "mqtt.default_user mqtt.default_pass stomp.default_user stomp.default_pass stomp.implicit_connect",
    ),
    (
        "the default is always /; a client selects another virtual host with the user name VHOST:USER",
        "mqtt.vhost",
    ),
    (
        "the default is always /; a client selects another virtual host with the header host",
        "stomp.default_vhost",
    ),
    (
        "not supported; connection_max limits all protocols together",
        "mqtt.max_connections stomp.max_connections",
    ),
    ("not supported; handshake_timeout applies to all protocols", "mqtt.login_timeout stomp.login_timeout"),
    ("not supported; max_message_size applies to all protocols", "stomp.max_frame_size"),
];

fn matches(pattern: &str, key: &str, value: &str) -> bool {
    let (name, wanted) = pattern.split_once('=').unwrap_or((pattern, value));
    wanted == value
        && name
            .split_once('*')
            .map_or(name == key, |(start, end)| key.starts_with(start) && key.ends_with(end))
}

/// Why it is harmless to ignore a key, or why it is refused.
pub(super) fn judge(key: &str, value: &str) -> Result<&'static str, &'static str> {
    let find = |table: &Table| {
        let found =
            table.iter().find(|(_, patterns)| patterns.split_whitespace().any(|it| matches(it, key, value)));
        found.map(|(reason, _)| *reason)
    };
    find(HARMLESS).ok_or_else(|| {
        find(REFUSED)
            .unwrap_or("unknown key, or a value that is not supported; see docs/reference/rabbitmq-conf.md")
    })
}
