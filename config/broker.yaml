# These are all of Fairlead's configuration keys, with their defaults. The defaults are built in, so `fairlead` runs
# without a configuration file. Your own files (`fairlead --config PATH`) need only the keys that you change.
#
# A size is a whole number of bytes, with an optional unit. KiB, MiB, GiB and TiB (or Ki, Mi, Gi and Ti) are powers of
# 1024. kB, MB, GB and TB are powers of 1000.
#
# A duration is a whole number with a unit: ms, s, min, h or d. The value 0 needs no unit.
#
# An unknown key or an invalid value stops startup with exit code 2, and the error names the line.
# `fairlead check-config PATH...` checks files without starting the broker.
#
# Flags override environment variables, which override files. The description of a key names its variable and flag.
#
# The broker reloads a file when it changes, and reloads all files on SIGHUP. A reload applies either completely or not
# at all. Keys marked [reload] take effect immediately, except that connection settings apply only to new connections.
# All other keys take effect after a restart. The log and /api/configuration list the changes that need a restart.

# The addresses that the broker listens on, as ADDRESS:PORT. Port 0 selects a free port, which the broker logs.
# "[::]" means all IPv6 and IPv4 addresses of the machine. It falls back to "0.0.0.0" if IPv6 is not available.
listeners:
  # The address for AMQP. Overridden by FAIRLEAD_AMQP and --amqp.
  amqp: "[::]:5672"
  # The address for metrics, health checks and management. Overridden by FAIRLEAD_HTTP and --http.
  http: "[::]:15672"
  # An address for MQTT alone, such as "[::]:1883". If empty, there is none. Overridden by FAIRLEAD_MQTT and --mqtt.
  mqtt: ""
  # An address for STOMP alone, such as "[::]:61613". If empty, there is none. Overridden by FAIRLEAD_STOMP and --stomp.
  stomp: ""
  # An address for MQTT over WebSocket alone, such as "[::]:15675". If empty, there is none. It accepts clients from all
  # machines, and does not serve the HTTP API.
  mqtt_websocket: ""
  # An address for STOMP over WebSocket alone, such as "[::]:15674". If empty, there is none. It accepts clients from all
  # machines, and does not serve the HTTP API.
  stomp_websocket: ""
  # The protocols that the AMQP ports, and WebSockets on the HTTP and HTTPS ports, accept. The broker recognises each by
  # its first bytes.
  protocols: [amqp, mqtt, stomp]
  # Which clients may speak AMQP 1.0, MQTT or STOMP over a WebSocket on the HTTP and HTTPS ports: local (those on the
  # broker's machine), all or none.
  websocket: local
  # The origins of the web pages that may open a WebSocket, such as "https://shop.example". With "*", every page may,
  # but only pages that are listed by name can count as local clients.
  websocket_origins: []
  # If true, every connection to an AMQP, MQTT or STOMP port must begin with a PROXY protocol header (version 1 or 2)
  # that gives the client's address. Enable this only behind a proxy that sends the header: any peer that reaches the
  # port can claim any address. It does not apply to WebSockets.
  proxy_protocol: false
  # If true, a connection that has a thread to itself polls for up to 100 microseconds for its client's reply before it
  # sleeps. That lowers the latency of request-reply traffic, and costs some CPU time.
  busy_poll: true
  # The product name that the broker reports to AMQP 0-9-1 clients: RabbitMQ or Fairlead. Some clients depend on it:
  # Celery uses it to decide how to prefetch tasks, and NServiceBus to decide whether to start. With RabbitMQ, the
  # broker reports version 3.13.7, whose behaviour it follows, and gives its own name and version in `platform`.
  # AMQP 1.0 clients get the same name, with version 4.2.0, which RabbitMQ's own clients require. [reload]
  product: RabbitMQ

# TLS 1.2 and 1.3. TLS is disabled until a certificate is configured. The broker reloads the certificate and key files
# when they change, without closing open connections.
tls:
  # The path of a PEM file with the broker's certificate, followed by any intermediate CA certificates.
  certificate: ""
  # The path of a PEM file with the certificate's private key.
  key: ""
  # A PEM file with CA certificates that complete the certificate's chain.
  intermediates: ""
  # The address for AMQP over TLS.
  amqp: "[::]:5671"
  # The address for HTTPS.
  http: "[::]:15671"
  # An address for MQTT over TLS, such as "[::]:8883". If empty, there is none.
  mqtt: ""
  # An address for STOMP over TLS, such as "[::]:61614". If empty, there is none.
  stomp: ""
  # If true, listeners.amqp accepts TLS connections as well as unencrypted ones.
  on_plain_port: false
  # The path of a PEM file with the CAs that sign client certificates. If empty, clients are not asked for a
  # certificate.
  client_authorities: ""
  # If true, AMQP, MQTT and STOMP clients that connect over TLS without a certificate are rejected. This requires
  # client_authorities. It does not disable the ports without TLS.
  require_client_certificate: false
  # The most certificates that a client may send between its own and one of client_authorities, from 0 to 6.
  max_intermediates: 6
  # The part of a client certificate that gives the user name for the EXTERNAL mechanism: common_name, subject (such as
  # "CN=ann,O=Shop"), rabbitmq_subject, dns, email or uri. The last three select the first subject alternative name of
  # that type.
  user_from: common_name

# The data directory, which contains the journal. It is created if it does not exist. A relative path is resolved from
# the broker's working directory. Overridden by FAIRLEAD_DATA_DIR and --data-dir.
data_dir: ./fairlead-data

# The path of a definitions file in RabbitMQ's export format: users, virtual hosts, permissions, policies, exchanges,
# queues and bindings. At each startup, the broker creates the missing objects and applies the changes made to the file
# since the last import. If a file is set, the built-in user `guest` does not exist. If empty, nothing is imported.
definitions: ""

# If true, a definitions file that has not changed since its last import is not imported again. Queues, exchanges and
# bindings that were deleted since then stay deleted, as users, permissions and policies always do.
skip_unchanged_definitions: false

# Clustering joins several brokers into one; see docs/clusters.md. A data directory belongs either to a standalone
# broker or to a cluster node, and cannot be used for both.
cluster:
  # The name of this node: up to 63 letters, digits, '-', '_' and '.'. If empty, the broker is standalone.
  name: ""
  # The address for connections from other nodes. A non-loopback address requires cluster.secret_file or cluster.tls.
  listen: "127.0.0.1:5680"
  # A mapping from node name to HOST:PORT for all nodes, including this one; at most 64 nodes.
  # For example: `{c1: "mq1:5680", c2: "mq2:5680"}`. [reload]
  peers: {}
  # Up to 4 addresses at which AMQP 0-10 clients can reach this node when they fail over. Each is tcp:HOST:PORT or
  # ssl:HOST:PORT, where HOST is a name or an IPv4 address. For example: `["tcp:mq1:5672", "ssl:mq1:5671"]`.
  # If empty, the node advertises its host in cluster.peers with the ports of listeners.amqp and tls.amqp.
  advertise: []
  # The path of a file with a secret of 16 to 4096 bytes that all nodes share. Peers without the secret cannot connect.
  # The secret does not encrypt traffic. The broker reloads the file when it changes.
  secret_file: ""
  # The path of a file with a second secret that this node accepts, for the time of a rotation. The file may be missing
  # or empty. The broker reloads it when it changes.
  previous_secret_file: ""
  # Mutual TLS between nodes. The broker reloads the three files when they change.
  tls:
    # The path of a PEM file with this node's certificate. It must be valid for this node's host in cluster.peers, both
    # as a server and as a client certificate.
    certificate: ""
    # The path of a PEM file with the certificate's private key.
    key: ""
    # The path of a PEM file with the CAs that sign node certificates. Any peer with a certificate from these CAs can
    # act as a node.
    authorities: ""
    # If true, this node also accepts unencrypted connections, and opens them to nodes that refuse TLS. Set it only while
    # you enable or disable TLS in a running cluster. It requires cluster.secret_file.
    optional: false
  # How long a node may be unresponsive before it is declared down and its transient queues are deleted; 3 s to 1 h.
  node_timeout: 15 s
  # Which new queues are replicated once the cluster has three or more nodes: durable (all durable queues that are not
  # exclusive), quorum (quorum queues, amq.mqtt.*) or none. Existing queues keep their placement. For tests only, the value
  # shared also replicates transient queues that are not exclusive.
  replicate: durable
  # The failure domain of this node, such as its availability zone: up to 63 letters, digits, '-', '_' and '.'. The
  # replicas of a queue are placed in different zones where possible. If empty, the node shares a zone with no other.
  zone: ""
  # If false, this node stores replicas and votes, but leads replicated queues only while no other node can.
  leads: true
  # If true, a data directory with the data of a single broker becomes the first node of a new cluster. This cannot be
  # undone. An empty directory, or that of a member, ignores the key.
  adopt: false
  # Whose connections, channels and consumers the HTTP API lists: node (those of this node) or all.
  lists: node
  # For tests only: the node that owns or leads all shared queues declared through this node. If empty, this node does.
  place: ""

# Timeouts and intervals. [reload]
timeouts:
  # The heartbeat interval that the broker proposes. The client chooses the final value. Whole seconds, 0 to 65535 s;
  # 0 disables heartbeats.
  heartbeat: 60 s
  # The maximum time from the first byte of a connection until it is open, including authentication; 1 s to 10 min.
  handshake: 10 s
  # How long a consumer may leave a delivery unacknowledged; up to 365 d. 0 means no limit.
  # This applies only to AMQP 0-9-1 and STOMP. For the other protocols, set consumer-timeout on the queue.
  acknowledgement: 30 min
  # What happens after an acknowledgement timeout, unless the queue sets consumer-timeout-action: close (the channel),
  # cancel (the consumer) or requeue (the message).
  acknowledgement_action: close
  # How long a client of any protocol but AMQP 0-10 may leave the broker's data unread. The broker then closes the
  # connection and requeues its deliveries. Up to 24 h; 0 means no limit.
  unread: 30 s
  # The maximum time that the broker keeps a detached AMQP 0-10 session that requested a timeout; up to 24 h. With 0,
  # detached sessions are not kept.
  session: 5 min
  # How long the broker keeps serving after a stop signal, while it reports that it is not ready; up to 1 h. This gives
  # a load balancer or a Kubernetes Service time to send clients to another broker.
  leave: 0
  # How long shutdown waits for clients to close their connections; up to 1 h.
  drain: 20 s

# Limits on the resources that clients can use. Two limits are fixed: field tables and arrays can be nested at most 16
# levels deep, and can be at most 1 MiB long.
limits:
  # The maximum number of open connections; 1 to 10000000. [reload]
  connections: 100000
  # The maximum number of open connections per user; 1 to 10000000. [reload]
  connections_per_user: 100000
  # The maximum number of channels per connection, as offered to clients; 1 to 65535. [reload]
  channels_per_connection: 2047
  # The maximum number of consumers per channel; 1 to 1000000. [reload]
  consumers_per_channel: 10000
  # The maximum number of unacknowledged deliveries per consumer; 1 to 100000000. A consumer at the limit receives
  # no further deliveries until it settles some. [reload]
  unsettled_per_consumer: 1000000
  # The maximum frame size that is offered to clients, including the framing bytes; 4 KiB to 16 MiB. [reload]
  frame_size: 128 KiB
  # The maximum size of a message body; 1 byte to 64 GiB. The effective limit is never more than a quarter of
  # memory.limit, or a sixteenth on a cluster node. [reload]
  message_size: 128 MiB
  # The maximum total size of partly received messages (headers and bodies) on all channels of one connection. It must
  # be at least message_size plus frame_size, and at most 128 GiB. While all connections together hold more than
  # 1/24 of memory.limit, they finish their large messages one at a time. [reload]
  incomplete_message_bytes: 256 MiB
  # The maximum number of detached AMQP 0-10 sessions; 0 to 1000000. At the limit, a session ends when its connection
  # closes, even if it requested a timeout. [reload]
  detached_sessions: 10000
  # The maximum number of detached AMQP 0-10 sessions per user; 0 to 1000000. [reload]
  detached_sessions_per_user: 1000
  # The maximum size of the commands (mostly transfers) that an AMQP 0-10 session with a timeout keeps for replay;
  # 64 KiB to 1 GiB. At the limit, deliveries pause until the client completes some commands. [reload]
  session_replay_bytes: 4 MiB
  # The maximum size of the messages and acknowledgements in one channel's open transaction; 1 KiB to 64 GiB. On a
  # cluster node, the effective limit is never more than a fifteenth of memory.limit. All open transactions together may
  # use what connections and delayed messages leave of half of memory.limit, and a sixth on a cluster node. [reload]
  transaction_bytes: 256 MiB
  # The maximum number of distributed transaction branches per virtual host, including prepared branches;
  # 0 to 10000000. [reload]
  distributed_transactions: 10000
  # The maximum total size of the messages and acknowledgements that a virtual host's branches hold in memory;
  # 1 KiB to 64 GiB. Recovery reads prepared branches back into memory. In a cluster, the limit applies to the open
  # branches of each node, and again to the prepared branches of all nodes. [reload]
  distributed_transaction_bytes: 256 MiB
  # The maximum amount of data that the broker buffers for an unauthenticated connection; 4 KiB to 1 MiB. [reload]
  pre_authentication_bytes: 8 KiB
  # The maximum number of queues per virtual host; 1 to 100000000.
  queues: 1000000
  # The maximum number of exchanges per virtual host, not counting the predeclared ones; 1 to 100000000.
  exchanges: 100000
  # The maximum number of bindings per virtual host; 1 to 1000000000. A binding of a consistent-hash exchange counts as
  # 16 per unit of its weight. A binding of a topic exchange counts as one per word of its key.
  bindings: 10000000
  # The maximum number of bridges of the broker, and of stored bridge definitions; 0 to 100000. [reload]
  bridges: 1000

# The memory of the process. A threshold is a size, or a percentage (1 to 100 %) of the limit.
memory:
  # The memory that the process may use; 64 MiB to 1024 TiB. With `auto`, or if that is lower, it is the memory limit of
  # the container, or the memory of the machine. Buffers and size limits are shares of it. Also --memory-limit.
  limit: auto
  # The amount of message data that one durable queue keeps in memory; 64 KiB to 64 GiB. Further persistent messages
  # stay on disk until they are needed.
  queue: 16 MiB
  # The threshold for paging. While all messages together use more memory than this, queues leave their messages and
  # their indexes to the journal, and read them again when they need them. Idle queues go first. [reload]
  page_out_above: 35%
  # Whether paging also writes transient messages to disk. A restart still drops them. With false, a backlog of transient
  # messages blocks publishers at stop_publishers_above, and the output for slow consumers stays in memory. [reload]
  spill_transient: true
  # The threshold for blocking publishers. Above it, the broker sends connection.blocked and stops reading from their
  # sockets; consumers continue. It must be at least page_out_above. If you set only this threshold, and set it as a
  # size, page_out_above becomes 70% of it. [reload]
  stop_publishers_above: 50%

# The journal stores durable data in fixed-size files (segments) in the directory `journal` under data_dir. A value of
# `auto` is calculated from the disk size at startup, so that the defaults also suit small volumes. On disks of 8 GiB or
# more, `auto` gives the maximum that the key's description names.
journal:
  # The size of new segments; 8 MiB to 16 GiB, and a multiple of 8. Existing segments keep their size. Small segments
  # free disk space sooner, and large segments roll over less often. `auto` is 1/64 of the disk, from 8 MiB to 128 MiB.
  segment_size: auto
  # The number of unused segments that are kept for reuse; 0 to 1000. Reusing a segment costs half as much as writing a
  # new one. Extra unused segments, for example after a long backlog is consumed, are deleted after 30 s, or
  # immediately if disk space is low. `auto` is 4, or fewer if 4 segments would exceed 1/16 of the disk.
  spare_segments: auto
  # The disk space to keep free; up to 1 TiB. Only records that free space or were already accepted may use it.
  # `auto` is 1/32 of the disk and at least two segments, but never more than 256 MiB or stop_publishers_below.
  keep_free: auto
  # The free disk space below which publishers are blocked (connection.blocked, "low on disk"); consumers continue.
  # Publishers resume when free space is 1/16 above this threshold. It must be at least keep_free, and at most 16 TiB.
  # `auto` is 1/8 of the disk, up to 1 GiB.
  stop_publishers_below: auto
  # The maximum amount of data waiting to be written; 1 MiB to 64 GiB. Above it, the broker stops reading from
  # connections that have messages waiting, until the disk catches up. Their clients are not notified. `auto` is a
  # sixteenth of memory.limit, and at most 64 MiB. [reload]
  pending: auto
  # The amount per second that a background scrub reads, to find damage before a message is needed; up to 16 GiB. 0
  # turns the scrub off.
  scrub_rate: 4 MiB
  # The minimum time from the beginning of one pass of the scrub to that of the next; 1 s to 720 h. The first pass
  # begins a minute after startup, or after this time if it is shorter.
  scrub_interval: 1 h

# How clients authenticate. [reload]
authentication:
  # If false, authentication is disabled: the broker offers ANONYMOUS, PLAIN and AMQPLAIN, and accepts any user name
  # with any password.
  required: true
  # The SASL mechanisms that are offered to clients, in order of preference. EXTERNAL is offered only to clients with a
  # certificate. SCRAM-SHA-512, SCRAM-SHA-256 and SCRAM-SHA-1 (not in AMQP 0-9-1) do not send the password.
  # PLAIN and AMQPLAIN (AMQP 0-9-1 only) send the password. ANONYMOUS logs any client in as `guest`, with full
  # access if there is no such user.
  mechanisms: [EXTERNAL, SCRAM-SHA-256, SCRAM-SHA-1, PLAIN, AMQPLAIN]
  # If true, remote clients may send passwords without TLS. Clients on the broker's machine may always do so.
  plain_without_tls: false
  # If true, the user `guest` may connect from other machines.
  guest_from_anywhere: false

# The list of users. Your list replaces the default list, so `guest` exists only if you include it. Changes also apply
# to open connections. Without `permissions`, a user cannot connect, except that `guest` and administrators have full
# access. [reload]
#   name               The user name; 1 to 255 bytes.
#   password           The password. Quote it, so that YAML reads it as a string.
#   password_file      Instead of `password`, a file with the password. Restart the broker after you change that file.
#   password_hash      Instead of `password`, a RabbitMQ hash (rabbit_password_hashing_sha256). This is 4 bytes of salt
#                      and the SHA-256 of salt and password, in base64.
#   passwordless       Instead of `password`, true for a user who logs in with a certificate or a service account token.
#   tags               A list of roles for the HTTP API: administrator, policymaker, monitoring or management.
#                      The default is no roles.
#   permissions        A list of the user's permissions, with one entry per virtual host.
#     vhost            The virtual host. The default is "/".
#     configure        A regular expression for the names that the user may declare and delete. The default allows none.
#     write            A regular expression for the names that the user may write to. The default allows none.
#     read             A regular expression for the names that the user may read from. The default allows none.
#   topic_permissions  A list of restrictions on the routing keys that the user may use with topic exchanges.
#     vhost            The virtual host. The default is "/".
#     exchange         The name of the topic exchange.
#     write            A regular expression for the routing keys that the user may publish with.
#     read             A regular expression for the routing keys that the user may bind with.
#   limits             A mapping with any of max-connections, max-channels and max-publish-rate (messages per second).
users:
  - name: guest
    password: guest
    tags: [administrator]

# A user that the broker creates once, instead of the built-in `guest`, if it has no users yet. Unlike those in `users`,
# this user can be changed and deleted over HTTP, and later changes of these keys have no effect. Not for clusters.
first_user:
  # The user name. If empty, no such user is created.
  name: ""
  # The password.
  password: ""
  # The user's roles for the HTTP API.
  tags: [administrator]
  # The virtual host in which the user gets permissions. It is created if it does not exist.
  vhost: "/"
  # A regular expression for the names that the user may declare and delete.
  configure: ".*"
  # A regular expression for the names that the user may write to.
  write: ".*"
  # A regular expression for the names that the user may read from.
  read: ".*"

# Services outside the broker that check passwords and permissions; see docs/operating/login-backends.md.
auth_backends:
  # Where a name and password are looked up, until one accepts them: internal (the broker's users), http and ldap.
  order: [internal]
  # How long an answer of a backend is used; 1 s to 24 h, or 0 s without recheck. Withdrawn access ends within this time.
  cache: 60 s
  # If false, an open connection keeps its login and its consumers, as in RabbitMQ, and causes no requests while it is idle.
  recheck: true
  # How long open connections keep their access while a backend cannot confirm it; 0 s to 365 d.
  outage_limit: 15 min
  # The longest time for one request to a backend; 100 ms to 60 s.
  timeout: 5 s
  # A service with the protocol of RabbitMQ's HTTP backend.
  http:
    # The URL that checks names and passwords.
    user_url: ""
    # The URL that decides about virtual hosts.
    vhost_url: ""
    # The URL that decides about queues and exchanges.
    resource_url: ""
    # The URL that decides about the keys at topic exchanges. If empty, every key is allowed.
    topic_url: ""
    # How the parameters are sent: post (as a form) or get (in the URL).
    method: post
    # The path of a PEM file with the CAs to trust. If empty, those of the OS are trusted.
    authorities: ""
    # Where tags and permissions come from: backend, or internal (the broker's user of the same name).
    permissions: backend
  # An LDAP directory. In DNs, filters and scopes, `{username}` stands for the user's name. In DNs and filters,
  # `{ad_domain}` and `{ad_user}` stand for the parts of a name of the form `DOMAIN\user`.
  ldap:
    # The servers, each as ldaps://HOST[:PORT] or ldap://HOST[:PORT]. They are tried in turn, and share the timeout.
    urls: []
    # If true, connections to ldap:// switch to TLS before they send a password.
    start_tls: false
    # The path of a PEM file with the CAs to trust. If empty, those of the OS are trusted.
    authorities: ""
    # The DN to bind with, such as `uid={username},ou=people,dc=example,dc=org`. Set either this or user_base.
    user_dn: ""
    # The subtree in which the user's entry is searched for.
    user_base: ""
    # The filter for that search. Exactly one entry must match.
    user_filter: "(uid={username})"
    # The DN of an account for searches. If empty, users are searched for anonymously, and groups as the user.
    bind_dn: ""
    # The password of that account.
    bind_password: ""
    # Instead of bind_password, the path of a file with the password.
    bind_password_file: ""
    # A mapping from the DN of a group to the scopes of its members, such as `["read:*/*", "tag:monitoring"]`.
    groups: {}
    # The filter that a group's entry matches if the user is a member. `{dn}` stands for the user's DN.
    group_filter: "(|(member={dn})(uniqueMember={dn}))"
    # The scopes of every user who can bind.
    scopes: []
    # Where tags and permissions come from: backend (the scopes), or internal (the broker's user of the same name).
    permissions: backend

# The issuers whose tokens (JWT) are accepted instead of a password. Give an issuer's public keys in one of `jwks`,
# `jwks_file` and `jwks_url`. [reload]
#   issuer         The value of the `iss` claim in the issuer's tokens.
#   kind           oauth2 (the default) or kubernetes. With oauth2, a token's scopes are its permissions.
#                  With kubernetes, a service account token logs in as the existing user
#                  `system:serviceaccount:NAMESPACE:NAME`.
#   permissions    For oauth2: scopes (the default) or internal. With internal, a token logs in as the existing user of
#                  its name, and its scopes are ignored.
#   audience       The value that tokens must have in the `aud` claim. The default is fairlead.
#   jwks           The issuer's public keys, as a JSON string.
#   jwks_file      The path of a file with the keys. The broker reloads the file when it changes.
#   jwks_url       The URL of the keys. It must use https, unless the server is on the broker's machine.
#   authorities    For `jwks_url`, the path of a PEM file with the CAs to trust. The default is the CAs of the OS.
#   algorithms     The accepted signature algorithms. The default is [RS256, ES256]. RS384, RS512, PS256, PS384, PS512,
#                  ES384 and EdDSA are also supported.
#   user_claim     The claim with the user name, or a list of claims, of which the first one present is used.
#                  The default is [sub, client_id].
#   scope_claim    The claim with the scopes, or a list of claims. A name with dots, such as realm_access.roles, is a
#                  path. The default is [scope, authorization.permissions.scopes].
#   scope_aliases  A mapping from a role to the scopes that it grants.
#   scope_prefix   Scopes without this prefix are ignored. The default is the audience followed by a dot.
#   console_client_id           The client with which the console signs on at this OpenID provider. At most one issuer
#                               may have one.
#   console_client_secret       The secret of that client, unless it is a public client.
#   console_client_secret_file  Instead of that, the path of a file with the secret. A reload reads it again.
#   console_scopes              The scopes that the console asks for. The default is [openid, profile].
token_issuers: []

# The broker's log.
logging:
  # The log format: text (without colours), json (one object per line) or auto (text, with colours on a terminal).
  # Overridden by FAIRLEAD_LOG_FORMAT and --log-format.
  format: auto
  # The log level: error, warn, info, debug or trace. Levels can be set per module, as in "info,fairlead_engine=debug".
  # Overridden by FAIRLEAD_LOG and --log. [reload]
  level: info

# Prometheus metrics.
metrics:
  # The maximum number of queues that have their own series in /metrics; 0 to 1000000. The other queues are aggregated.
  queues_in_detail: 1000
  # An address that serves only the metrics, with the paths and names of RabbitMQ's Prometheus plugin, such as
  # "[::]:15692". If empty, there is no such port.
  rabbitmq_listener: ""
  # If true, /metrics at that address has a series for each queue, as /metrics/per-object does.
  per_object: false
  # A file with a token. Only scrapes that send it as a Bearer token get the series that name a virtual host or its
  # objects. Without a file, or while it is empty, all scrapes do.
  # Overridden by FAIRLEAD_METRICS_TOKEN_FILE and --metrics-token-file.
  token_file: ""

# Message tracing with OpenTelemetry.
traces:
  # The URL of an OTLP/HTTP receiver, such as `http://collector:4318`. If empty, tracing is disabled.
  endpoint: ""
  # With a value of N, the broker starts a trace for one in N messages that have no W3C trace context. With 0, it starts
  # no traces. A message with a sampled trace context is always traced.
  sample_one_in: 0
  # The broker's service name in traces.
  service_name: fairlead

# Management over HTTP and over AMQP 0-10 (QMF).
management:
  # If true, HTTP clients on the broker's machine need no login to read. While the default `guest` is the only user, they
  # may also purge queues, close connections, end transaction branches and create snapshots. Set it to false if a reverse
  # proxy runs on that machine, because all of the proxy's clients would count as local. [reload]
  trust_loopback: true
  # If true, HTTP clients on any machine may read everything without a login. [reload]
  anonymous_reads: false
  # If true, the HTTP and HTTPS ports serve the web console at `/`. The HTTP API does not depend on this setting.
  console: true
  # The path of a Unix socket that serves the HTTP API, and that `fairlead ctl` and rabbitmqctl use. Only the broker's user
  # and root can connect, and they are administrators without a login. With auto, it is fairlead.sock in `data_dir`. If
  # empty, there is no socket. Overridden by FAIRLEAD_SOCKET and --socket.
  socket: auto
  # How often the broker publishes changes to listening QMF consoles, such as qpid-tool; whole seconds, up to 1 h. With
  # 0, consoles receive data only on request. This corresponds to mgmt-pub-interval in Apache qpidd.
  publish_interval: 10 s

# Policies set limits on queues, and alternate exchanges on exchanges, by matching their names. They also apply to
# existing queues and exchanges. If a queue's arguments and its policy both set a number, the smaller one applies.
# [reload]
#   name        The name of the policy, which must be unique in its virtual host.
#   vhost       The virtual host. The default is "/".
#   pattern     A regular expression, which may match any part of a name.
#   apply_to    The objects to match: queues, classic_queues, quorum_queues, streams, exchanges or all (the default).
#   priority    A whole number; the default is 0. If several policies match, the one with the highest priority applies.
#   definition  The settings to apply. At least one is required.
#     max-length               The maximum number of messages that are ready for delivery.
#     max-length-bytes         The maximum total size of the bodies of ready messages, in bytes.
#     overflow                 What a full queue does. One of drop-head, reject-publish and reject-publish-dlx.
#     message-ttl              The time to live of messages, in milliseconds.
#     expires                  The time after which an unused queue is deleted, in milliseconds; at least 1.
#     dead-letter-exchange     The name of the exchange that receives dead letters.
#     dead-letter-routing-key  The routing key for dead letters. It requires dead-letter-exchange.
#     delivery-limit           How many times a message may be requeued before it is dead-lettered.
#     consumer-timeout         How long a delivery may stay unacknowledged, in milliseconds. 0 means no limit.
#     consumer-timeout-action  The response to that timeout. One of close, cancel and requeue.
#     max-delivery-rate        The maximum number of deliveries per second.
#     max-unacked              The maximum number of unacknowledged messages of the whole queue.
#     max-unacked-per-key      The same limit for each key of a fair queue.
#     deduplication-window     How long a repeated message id is dropped, in milliseconds.
#     alternate-exchange       The name of the exchange that receives an exchange's unroutable messages.
#     federation-upstream      The name of a federation upstream that the objects take messages from.
#     federation-upstream-set  The name of a set of such upstreams, or all.
policies: []
#  - name: short-queues
#    pattern: "^logs\\."
#    apply_to: queues
#    priority: 1
#    definition: {max-length: 100000, overflow: drop-head, message-ttl: 60000}

# How the broker treats the queue type in a declaration. [reload]
declarations:
  # The type of a new durable queue that names none: classic or quorum. A virtual host keeps the value with which the
  # API or an import has first recorded it, until its own `default_queue_type` is changed.
  default_queue_type: classic
  # If true, a client may declare an existing quorum queue as a classic one, as with RabbitMQ's relaxed checks.
  relaxed_quorum_checks: false
  # If true, new quorum queues have two priorities and a default delivery limit of 20, as in RabbitMQ 4.0 to 4.2.
  # Existing queues never change. In a cluster, the value of the node that creates a queue applies to all its replicas.
  rabbitmq_4_quorum_defaults: false

# Objects that the broker creates, if they are missing, at startup and at each reload. If an object already exists with
# different properties, a reload rejects the file, whereas startup keeps the existing object and logs the difference.
# Removing an entry does not delete the object, because a client may still use it. [reload]
topology:
  # The virtual hosts to create. The virtual host "/" always exists.
  #   name    The name of the virtual host.
  #   limits  Any of max-connections, max-channels, max-publish-rate, max-queues, max-bytes and max-stored-bytes.
  vhosts: []
  #  - name: orders
  # The exchanges to create.
  #   name         The name of the exchange.
  #   vhost        The virtual host. The default is "/".
  #   type         One of direct, topic, fanout, headers, x-consistent-hash, x-random, x-modulus-hash, x-jms-topic
  #                and x-delayed-message.
  #   durable      Whether the exchange survives a restart. The default is true.
  #   auto_delete  Whether the exchange is deleted when its last binding is removed. The default is false.
  #   internal     Whether only other exchanges may publish to the exchange. The default is false.
  #   arguments    A mapping of exchange arguments. The default is no arguments.
  exchanges: []
  #  - {name: orders, type: topic}
  # The queues to create.
  #   name         The name of the queue.
  #   vhost        The virtual host. The default is "/".
  #   durable      Whether the queue survives a restart. The default is true.
  #   auto_delete  Whether the queue is deleted when its last consumer is cancelled. The default is false.
  #   arguments    A mapping of queue arguments, with their AMQP 0-9-1 names and YAML values.
  queues: []
  #  - {name: invoices, arguments: {x-max-priority: 4}}
  # The bindings to create. The source and the destination must each be declared in this file or be a predeclared
  # exchange.
  #   source            The name of the exchange that messages come from.
  #   destination       The name of the queue or exchange that receives the messages.
  #   destination_type  queue (the default) or exchange.
  #   routing_key       The binding key. The default is "".
  #   vhost             The virtual host. The default is "/".
  #   arguments         A mapping of binding arguments.
  bindings: []
  #  - {source: orders, destination: invoices, routing_key: "eu.*"}

# Settings that only AMQP 1.0 has; see docs/clients/amqp-1-0.md.
amqp_1_0:
  # If true, a link to a missing queue creates it as a durable queue, provided that the user has the configure
  # permission. Addresses of the form /queues/NAME never create one. [reload]
  create_queues: true

# The settings of MQTT; see docs/clients/mqtt.md. The limits of a queue apply to queues that are created later.
mqtt:
  # The topic exchange that routes MQTT messages. It must exist in each virtual host that has MQTT clients. [reload]
  exchange: amq.topic
  # The longest time for which a session outlasts its connection. Every stored session of MQTT 3 lasts this long. With
  # 0, all sessions are temporary. [reload]
  session_expiry: 7 d
  # The most messages with QoS 1 or 2 that a client gets before it acknowledges one. [reload]
  in_flight: 256
  # The largest packet that a client may send. limits.message_size applies too. [reload]
  packet_size: 16 MiB
  # The most messages that wait in the queue of a session or a shared subscription. Beyond this limit or the next, the
  # queue drops its oldest messages. A policy can set other limits, or refuse publishes instead. [reload]
  queue_messages: 100000
  # The most bytes that wait in such a queue. [reload]
  queue_bytes: 64 MiB
  # The most bytes of retained messages in a virtual host. Beyond this limit, further topics are refused. `auto` is an
  # eighth of memory.limit and at most 256 MiB, and one message for each 2 KiB of memory.limit. [reload]
  retained_bytes: auto
  # The most subscriptions of a session. [reload]
  subscriptions: 1000

# Bridges move or copy messages between this broker and others; see docs/operating/bridges.md.
bridges:
  # The name by which other brokers recognise this broker or cluster; up to 64 letters, digits, '-', '_' and '.'. It
  # must be the same on all nodes of a cluster. If it is empty, a random name is stored in the data directory.
  identity: ""
  # The hosts that bridges may connect to, each as HOST:PORT. HOST is a name, *.DOMAIN, an address or a network, and
  # PORT may be *. Policymakers may use only these hosts. If the list is not empty, it applies to everybody. [reload]
  allowed_hosts: []
  # The directory with the password and certificate files that bridges from HTTP or QMF may name. If it is empty, they
  # may name none. [reload]
  files: ""
  # A file with a random key of at least 32 bytes, which encrypts the passwords of bridges from HTTP or QMF in the data
  # directory. All nodes of a cluster need the same key. If it is empty, passwords are stored unencrypted. [reload]
  key_file: ""
  # If true, administrators who log in with a token or at a backend may own bridges. The broker cannot check such a user
  # again, so those bridges keep full access after the user has lost it. [reload]
  outlive_logins: false
  # If true, the shovels and federation upstreams of the `definitions` file start at once. Otherwise they are paused.
  start_imported: false
  # The addresses or networks of the Apache qpidd brokers whose dynamic routes may propagate bindings. [reload]
  qpid_peers: []
  # Other brokers, as a mapping from a name to the following fields. [reload]
  #   urls               The addresses, which are tried in turn: amqp[s]://HOST[:PORT][/VHOST]. At most 16.
  #   protocol           0-9-1 (the default), 0-10 or 1.0.
  #   user               The user to log in as.
  #   password           The user's password.
  #   password_file      Instead of `password`, a file with the password. It is read at each connect.
  #   ca_file            For amqps, a PEM file with the CAs to trust. The default is the CAs of the OS.
  #   certificate_file   For amqps, a PEM file with a client certificate.
  #   key_file           A PEM file with the key of that certificate.
  #   server_name        The name that the broker's certificate must have. The default is the host.
  #   heartbeat_seconds  The heartbeat interval; 1 to 600. The default is 10.
  remotes: {}
  #  old: {urls: ["amqps://mq1.example/shop"], user: mover, password_file: secrets/old}
  # The bridges. [reload]
  #   name                 The name of the bridge, which must be unique in its virtual host.
  #   vhost                The virtual host. The default is "/".
  #   from                 The source, which is a queue, an exchange or an address.
  #     remote             The name of a remote. Without it, the end is in this broker.
  #     vhost              The virtual host of a local end. The default is the bridge's.
  #     queue              The queue whose messages are moved.
  #     declare            If true, a missing queue is declared as durable.
  #     arguments          A mapping with the arguments of that declaration.
  #     exchange           The exchange whose messages are copied.
  #     keys               A list of binding keys, or follow to mirror the bindings of the target exchange.
  #     buffer             The limits of the queue that buffers the copies. They are max_bytes (1 GiB), expires_ms
  #                        (7 days), message_ttl_ms (none) and queue_type. A limit of 0 means no limit.
  #     address            The address whose messages are moved, if the remote has the protocol 1.0.
  #   to                   The target, which is a queue, an exchange or an address.
  #     remote             The name of a remote. Without it, the end is in this broker.
  #     vhost              The virtual host of a local end. The default is the bridge's.
  #     queue              The queue that gets the messages.
  #     declare            If true, a missing queue is declared as durable.
  #     arguments          A mapping with the arguments of that declaration.
  #     exchange           The exchange that gets the messages.
  #     key                The routing key for the exchange. The default is the key of each message.
  #     address            The address that gets the messages, if the remote has the protocol 1.0.
  #   when                 When messages are taken from a source queue: always (the default), consumers or once.
  #   prefetch             The most messages in flight; 1 to 1000 (the default).
  #   max_hops             A copy is dropped after this many copying hops; 1 to 255. The default is 16.
  #   consumer_priority    The priority of the bridge's consumer at the source. The default is 0.
  #   trust_user_id        If true, messages keep their user id.
  #   skip_bridged_queues  If true, copies stay out of the queues that other bridges fill from the same broker.
  #   keep_routing_key     If true, messages enter the local target queue with their own exchange and routing key.
  #   wait_for_room        If true, messages wait until they fit under the length limits of the local target queue.
  #   copy_stream          If true, the source queue is a stream that is copied, with its offsets, into the local target stream.
  routes: []
  #  - {name: orders, from: {remote: old, queue: orders}, to: {queue: orders}}
