# The configuration of Fairlead: every key with its default. The broker carries this file inside itself, so
# `fairlead` needs no file; files of yours (`fairlead --config PATH`) say only what is to differ.
#
# Sizes:     a whole number of bytes, or with a unit: KiB, MiB, GiB, TiB (1024; also Ki, Mi, Gi, Ti), kB, MB, GB, TB (1000).
# Durations: a whole number with a unit: ms, s, min, h, d. A bare 0 needs none.
# A key that is not known, or a value that does not fit, stops the start with its line and exit code 2;
# `fairlead check-config PATH...` looks without starting.
# Environment variables come before the file, and flags before both; they are named at their keys.
# A file that has changed is read again, and all are on SIGHUP: all of it takes effect, or nothing. Keys marked
# [reload] change at once (those about a connection for connections that come from then on), the others at the next
# start, and the log and /api/configuration say which of them wait for it.

# Where clients come in: ADDRESS:PORT. Port 0 takes a free one; the log says which.
# "[::]" is every address of the machine, IPv4 too, and "0.0.0.0" where there is no IPv6.
listeners:
  # AMQP. FAIRLEAD_AMQP, --amqp
  amqp: "[::]:5672"
  # Metrics, health and management. FAIRLEAD_HTTP, --http
  http: "[::]:15672"
  # true: every AMQP connection begins with a PROXY protocol header (version 1 or 2), which says where the client
  # is. Only behind a proxy that writes it: whoever can reach the port can claim any address.
  proxy_protocol: false
  # If true, a connection that has a thread to itself polls for up to 100 microseconds for its client's reply before it
  # sleeps. That lowers the latency of request-reply traffic, and costs some CPU time.
  busy_poll: true
  # What AMQP 0-9-1 clients are told the broker is: RabbitMQ or Fairlead. Some decide by it what they do: Celery how it
  # asks for more tasks, NServiceBus whether it starts. RabbitMQ is 3.13.7, as which it behaves; its own name and version
  # are then in `platform`. [reload]
  product: RabbitMQ

# TLS 1.2 and 1.3. It is off until there is a certificate. The files are read again when they change, and open
# connections stay.
tls:
  # The broker's certificate, followed by those of its intermediate authorities, and its private key: files in PEM.
  certificate: ""
  key: ""
  # Where clients come in by TLS: AMQP, and HTTP.
  amqp: "[::]:5671"
  http: "[::]:15671"
  # Whether listeners.amqp takes TLS too.
  on_plain_port: false
  # A file in PEM with the authorities that sign certificates of clients. "": clients are not asked for one.
  client_authorities: ""
  # Whether AMQP clients that come by TLS without a certificate are turned away. This needs client_authorities, and does
  # not close listeners.amqp.
  require_client_certificate: false
  # Which name in a client's certificate is its user for EXTERNAL: common_name, subject (as in "CN=ann,O=Shop"), or the
  # first alternative name of a kind: dns, email or uri.
  user_from: common_name

# The broker's folder; it is made if missing, and has the journal. A relative path begins in the folder that the broker was
# started in. FAIRLEAD_DATA_DIR, --data-dir
data_dir: ./fairlead-data

# A file of definitions as RabbitMQ exports them: users, virtual hosts, permissions, policies, exchanges, queues and
# bindings. Each start creates what is missing, and applies what the file has changed since its last import. With such a
# file there is no built-in `guest`. "" is none.
definitions: ""

# Several brokers as one: docs/clusters.md. A data_dir belongs either to a single broker or to a node.
cluster:
  # The name of this node: up to 63 letters, digits, '-', '_' and '.'. "": a single broker.
  name: ""
  # Where other nodes come in. Any address but a loopback one needs secret_file or tls.
  listen: "127.0.0.1:5680"
  # HOST:PORT of all nodes by their names, this one included, as in {c1: "mq1:5680", c2: "mq2:5680"}; up to 64.
  peers: {}
  # A file with 16 to 4096 bytes that all nodes share. It keeps strangers from connecting, and encrypts nothing.
  secret_file: ""
  # Mutual TLS between nodes: three files in PEM, which are read again when they change. The certificate is for this node's
  # host in `peers`, as a server and as a client. Whoever has a certificate of these authorities can act as a node.
  tls:
    certificate: ""
    key: ""
    authorities: ""
  # How long a node may be silent before it is given up, and its transient queues with it; 3 s to 1 h.
  node_timeout: 15 s
  # For tests: the node that gets all shared queues that are declared here. "": this one.
  place: ""

# How long things may take. [reload]
timeouts:
  # Interval of heartbeats that is suggested to clients, which have the last word; whole seconds, 0 to
  # 65535 s. 0 is off.
  heartbeat: 60 s
  # From the first byte of a connection to its being open, authentication included; 1 s to 10 min.
  handshake: 10 s
  # How long a consumer may leave a delivery without an acknowledgement before its channel is closed; up to
  # 365 d. 0 is without bound.
  acknowledgement: 30 min
  # How long an AMQP 0-9-1 client may read nothing of what is sent to it before its connection is closed, and what it holds
  # goes to others; up to 24 h. 0 is without bound.
  unread: 30 s
  # How long an AMQP 0-10 session that asked for a timeout is kept when it is detached, at most; up to 24 h. 0: none is.
  session: 5 min
  # How long the broker serves on when it is told to stop, and says that it is not ready: time for a load balancer or
  # a Service to send clients elsewhere, where there is another broker. Up to 1 h.
  leave: 0
  # How long shutting down waits for clients to close their connections; up to 1 h.
  drain: 20 s

# What peers can make the broker hold, at most. Not to be configured: field tables and arrays are nested 16
# deep and are 1 MiB long at most.
limits:
  # Open connections; 1 to 10000000. [reload]
  connections: 100000
  # Open connections of one user; 1 to 10000000. [reload]
  connections_per_user: 100000
  # Channels of a connection, the maximum that is offered to clients; 1 to 65535. [reload]
  channels_per_connection: 2047
  # Consumers of a channel; 1 to 1000000. [reload]
  consumers_per_channel: 10000
  # Deliveries of a consumer that wait for their acknowledgement; it gets no more until it settles some.
  # 1 to 100000000. [reload]
  unsettled_per_consumer: 1000000
  # Bytes of a frame, envelope included, the maximum that is offered to clients; 4 KiB to 16 MiB. [reload]
  frame_size: 128 KiB
  # Bytes of a message's body; 1 to 64 GiB. A quarter of the broker's memory is the limit if that is less. [reload]
  message_size: 128 MiB
  # Bytes of messages of a connection, heads and bodies, that have not wholly arrived yet, over all its
  # channels. At least message_size and frame_size together; up to 128 GiB. All connections of a user together may hold
  # half of memory.stop_publishers_above, and all connections a third of the broker's memory. [reload]
  incomplete_message_bytes: 256 MiB
  # AMQP 0-10 sessions that are kept without a connection; beyond, a session ends with its connection, whatever it
  # asked for. 0 to 1000000. [reload]
  detached_sessions: 10000
  # Those of one user; 0 to 1000000. [reload]
  detached_sessions_per_user: 1000
  # Bytes of commands, transfers most of all, that such a session keeps to send again; beyond, it gets no more deliveries
  # until its client has completed some. 64 KiB to 1 GiB. [reload]
  session_replay_bytes: 4 MiB
  # Bytes of messages and acknowledgements that a channel's open transaction holds; 1 KiB to 64 GiB.
  # [reload]
  transaction_bytes: 256 MiB
  # Branches of distributed transactions of a virtual host, those that are prepared included; 0 to 10000000. [reload]
  distributed_transactions: 10000
  # Bytes of messages and acknowledgements that these hold together, in memory; a start reads what is prepared.
  # 1 KiB to 64 GiB. [reload]
  distributed_transaction_bytes: 256 MiB
  # Bytes that the broker holds for a connection before it knows who it is; 4 KiB to 1 MiB. [reload]
  pre_authentication_bytes: 8 KiB
  # Queues of a virtual host; 1 to 100000000.
  queues: 1000000
  # Exchanges of a virtual host, the predeclared ones not counted; 1 to 100000000.
  exchanges: 100000
  # Bindings of a virtual host; one of a consistent-hash exchange counts as 16 for each unit of its weight, one of
  # a topic exchange as one for each word of its key. 1 to 1000000000.
  bindings: 10000000

# Bytes that messages may take, as a size, or as a percentage of the machine's memory (of the container's,
# where it has a limit); 1 to 100 %.
memory:
  # What a durable queue holds in memory of its messages; persistent ones that come beyond it stay on disk until
  # they are wanted. 64 KiB to 64 GiB.
  queue: 16 MiB
  # Above this in all, persistent messages that come to a durable queue with 64 KiB in memory stay on disk. [reload]
  page_out_above: 35%
  # Above this, publishers are stopped (connection.blocked, and their sockets are not read) and consumers
  # run on. At least page_out_above. If only this mark is set, as a size, page_out_above is 70% of it. [reload]
  stop_publishers_above: 50%

# What is kept on the disk: files of one size in the folder `journal` of data_dir. What is `auto` follows from the size of
# the disk at the start, so that a small volume does as well as a large one: from 8 GiB on it is the value named.
journal:
  # Bytes of a file (a segment) that is made from now on; existing ones keep theirs. 8 MiB to 16 GiB, a multiple
  # of 8. Small ones give room back sooner, large ones are changed less often. auto: a 64th of the disk, 8 MiB to 128 MiB.
  segment_size: auto
  # Files that nothing needs any more, kept to be written again: that costs half of what new ones cost. More of them,
  # when a long backlog is emptied, go after a minute, or at once when the disk is low. 0 to 1000. auto: 4, or fewer if
  # these were more than a 16th of the disk.
  spare_segments: auto
  # Bytes of the disk that stay free: no new file is made that would take of them. Up to 1 TiB. auto: a 32nd of the disk
  # and at least two segments, but no more than 256 MiB or stop_publishers_below.
  keep_free: auto
  # Free bytes of the disk below which publishers are stopped (connection.blocked, "low on disk") and consumers run
  # on; they go on when a sixteenth more is free. At least keep_free; up to 16 TiB. auto: an eighth of the disk, up to 1 GiB.
  stop_publishers_below: auto
  # Bytes that may wait to be written. Above, connections whose messages are among them are not read until the disk
  # has caught up; their clients are told nothing. 1 MiB to 64 GiB. [reload]
  pending: 64 MiB

# Who may come in. [reload]
authentication:
  # false: no authentication. ANONYMOUS, PLAIN and AMQPLAIN are offered, and any name with any password is let in.
  required: true
  # Offered to clients, best first: EXTERNAL (to those with a certificate), SCRAM-SHA-512, SCRAM-SHA-256 and SCRAM-SHA-1 (the
  # password is proved and not sent; AMQP 0-10), PLAIN, AMQPLAIN (AMQP 0-9-1), ANONYMOUS (anybody comes in as `guest`).
  mechanisms: [EXTERNAL, SCRAM-SHA-256, SCRAM-SHA-1, PLAIN, AMQPLAIN]
  # Whether passwords may cross the network without TLS. From the machine itself they always may.
  plain_without_tls: false
  # Whether the user `guest` may come from another machine.
  guest_from_anywhere: false

# Users. Who writes this list anew replaces it: `guest` is then gone unless it is named again. A change holds for
# open connections too. [reload]
#   name           1 to 255 bytes
#   password       quote it, so that YAML takes it for text
#   password_hash  in place of password: RabbitMQ's hash (rabbit_password_hashing_sha256), which is the base64 of 4 bytes
#                  of salt and the SHA-256 over salt and password
#   tags           what they may do over HTTP: administrator, policymaker, monitoring or management; default none
#   passwordless   true, in place of a password: the user logs in by a certificate or a service account's token
#   permissions    a list of vhost (default "/") with configure, write and read: regular expressions for names, default
#                  none. A user without this key may do everything
#   topic_permissions  a list of vhost, exchange, write and read: regular expressions for keys at a topic exchange
#   limits         any of max-connections, max-channels and max-publish-rate (messages a second)
users:
  - name: guest
    password: guest
    tags: [administrator]

# Issuers whose tokens (JWT) are taken in place of a password. [reload]
#   issuer        what their tokens have in `iss`
#   kind          oauth2 (the default): a token's scopes are its permissions. kubernetes: a token of a service account
#                 logs in as the user `system:serviceaccount:NAMESPACE:NAME`, who must exist
#   audience      what tokens must have in `aud`; default fairlead
#   jwks          the issuer's keys as JSON text; or
#   jwks_file     a file with them, which is read again when it changes; or
#   jwks_url      their address: https, or http on this machine
#   authorities   with jwks_url: a file in PEM with the authorities to trust; default those of the system
#   algorithms    default [RS256, ES256]; also RS384, RS512, PS256, PS384, PS512, ES384, EdDSA
#   user_claim    the claim that names the user, or a list of which the first present one counts; default [sub, client_id]
#   scope_claim   the claim with the scopes, or a list; a name with dots is a path, as in realm_access.roles;
#                 default [scope, authorization.permissions.scopes]
#   scope_aliases a mapping from a role to the scopes that it stands for
#   scope_prefix  scopes without it are ignored; default the audience and a dot
token_issuers: []

logging:
  # text (without colours), json (one object a line), or auto: text, with colours on a terminal.
  # FAIRLEAD_LOG_FORMAT, --log-format
  format: auto
  # error, warn, info, debug or trace; or by module, as in "info,fairlead_engine=debug". FAIRLEAD_LOG, --log. [reload]
  level: info

metrics:
  # Queues that get series of their own in /metrics; the others are added up. 0 to 1000000.
  queues_in_detail: 1000

# Traces of messages, by OpenTelemetry.
traces:
  # The address of an OTLP receiver over HTTP, as in "http://collector:4318". "": off.
  endpoint: ""
  # A message with a sampled W3C context is always traced. Of so many without a context, one begins a trace; 0 is none.
  sample_one_in: 0
  # The broker's name in traces.
  service_name: fairlead

# Management over HTTP, and inside AMQP 0-10 (QMF).
management:
  # Whether HTTP clients on this machine may read everything, purge queues, close connections, end branches and make
  # snapshots without a login. Behind a reverse proxy on this machine all of its clients count as such: say false. [reload]
  trust_loopback: true
  # Whether HTTP clients from everywhere may read everything without a login. [reload]
  anonymous_reads: false
  # How often consoles such as qpid-tool are told what has changed, if any listen; whole seconds, up to 1 h. 0: only when
  # they ask. (mgmt-pub-interval of Apache qpidd.)
  publish_interval: 10 s

# Limits for every queue, and alternates for every exchange, whose name matches; also for those that exist
# already. Where a queue's declarer and its policy both give a number, the smaller one holds. [reload]
#   name        unique in its virtual host
#   vhost       default "/"
#   pattern     a regular expression, found anywhere in the name
#   apply_to    queues, classic_queues, quorum_queues, exchanges or all (the default)
#   priority    of several policies that match a name, the highest is in force; a whole number, default 0
#   definition  at least one of:
#     max-length               messages that are ready to be delivered
#     max-length-bytes         bytes of their bodies
#     overflow                 drop-head, reject-publish or reject-publish-dlx
#     message-ttl              milliseconds
#     expires                  milliseconds without use after which the queue is deleted; at least 1
#     dead-letter-exchange     name of an exchange
#     dead-letter-routing-key  only with dead-letter-exchange
#     delivery-limit           returns of a message before it is dead-lettered
#     consumer-timeout         milliseconds that a delivery may wait for its acknowledgement; 0 is without bound
#     alternate-exchange       where unroutable messages of an exchange go
policies: []
#  - name: short-queues
#    pattern: "^logs\\."
#    apply_to: queues
#    priority: 1
#    definition: {max-length: 100000, overflow: drop-head, message-ttl: 60000}

# What is declared at the start, and again whenever this file is read again: what is missing is created. Where
# something of that name exists with other properties, a reload refuses the file; a start leaves what is there
# and says so in the log. What is not declared any more stays: a client may use it. A binding needs both its
# ends in this file (or a predeclared exchange). [reload]
topology:
  # Virtual hosts, each with a name; "/" is always there. `limits` may have max-connections, max-channels,
  # max-publish-rate, max-queues and max-bytes.
  vhosts: []
  #  - name: orders
  # name, vhost (default "/"), type (direct, topic, fanout, headers, x-consistent-hash, x-random,
  # x-modulus-hash, x-jms-topic), durable
  # (default true), auto_delete (default false), internal (default false), arguments (default none).
  exchanges: []
  #  - {name: orders, type: topic}
  # name, vhost, durable, auto_delete, arguments: as AMQP 0-9-1 names them, with YAML's types.
  queues: []
  #  - {name: invoices, arguments: {x-max-priority: 4}}
  # source (an exchange), destination, destination_type (queue or exchange; default queue), routing_key
  # (default ""), vhost, arguments.
  bindings: []
  #  - {source: orders, destination: invoices, routing_key: "eu.*"}
