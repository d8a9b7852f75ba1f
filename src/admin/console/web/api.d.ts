// Generated from the OpenAPI document by tests/operations/management/test_type_declarations.py. Do not edit.

export interface AckRate {
  rate: number;
}

export interface Alarm {
  node: string;
  resource: string;
}

export interface Around {
  around?: string;
  hops?: number;
}

export interface Binding {
  arguments: Record<string, unknown>;
  destination: string;
  destination_type: "queue" | "exchange";
  properties_key: string;
  routing_key: string;
  source: string;
  vhost: string;
}

export interface Branch {
  branch_id: string;
  bytes: number;
  global_id: string;
  queues: string[];
  vhost: string;
  xid: string;
}

export interface Bridge {
  backlog: number | null;
  backlog_end: number | null;
  definition: unknown;
  dropped: number;
  duplicates: number;
  error: string | null;
  failures: number;
  forwarded: number;
  held: number;
  missed: number;
  name: string;
  node: string | null;
  not_stored: number;
  oldest_unconfirmed_seconds: number;
  origin: "file" | "api" | "shovel" | "federation" | "qpid";
  other_consumers: number | null;
  owner: string | null;
  parked: number;
  paused: boolean;
  paused_by_restore: boolean;
  repeated: number;
  source: string | null;
  source_consumers: number | null;
  started_at: number | null;
  state: "starting" | "running" | "idle" | "blocked" | "retrying" | "paused" | "finished";
  target: string | null;
  unconfirmed: number;
  undelivered: number | null;
  vhost: string;
}

export interface BridgeBuffer {
  expires_ms?: number;
  max_bytes?: number;
  message_ttl_ms?: number;
  queue_type?: string;
}

export interface BridgeDefinition {
  consumer_priority?: number;
  copy_stream?: boolean;
  delete_with_source?: boolean;
  from: BridgeSource;
  keep_routing_key?: boolean;
  max_hops?: number;
  migration?: Record<string, unknown>;
  prefetch?: number;
  skip_bridged_queues?: boolean;
  to: BridgeTarget;
  trust_user_id?: boolean;
  wait_for_room?: boolean;
  when?: "always" | "consumers" | "once";
}

export interface BridgeRemote {
  ca_file?: string;
  ca_pem?: string;
  certificate_file?: string;
  certificate_pem?: string;
  heartbeat_seconds?: number;
  key_file?: string;
  key_pem?: string;
  password?: string;
  password_file?: string;
  protocol?: string;
  refuse_self?: boolean;
  server_name?: string;
  urls: string[];
  user?: string;
}

export interface BridgeSource {
  address?: string;
  arguments?: Record<string, unknown>;
  buffer?: BridgeBuffer;
  declare?: boolean;
  exchange?: string;
  keys?: string[] | string;
  queue?: string;
  remote?: string | BridgeRemote;
  vhost?: string;
}

export interface BridgeStart {
  paused?: boolean;
}

export interface BridgeTarget {
  address?: string;
  arguments?: Record<string, unknown>;
  declare?: boolean;
  exchange?: string;
  key?: string;
  queue?: string;
  remote?: string | BridgeRemote;
  vhost?: string;
}

export interface Browse {
  after?: string;
  body_contains?: string;
  count?: number;
  died_in?: string;
  due_after?: number;
  due_before?: number;
  encoding?: "auto" | "base64";
  ids?: string[];
  offset?: number;
  paged?: boolean;
  reason?: "expired" | "rejected" | "maxlen" | "delivery_limit";
  routing_key?: string;
  selector?: string;
  state?: "ready" | "unacknowledged" | "delayed";
  time?: number;
  truncate?: number;
  typed?: boolean;
  until?: string;
}

export interface Channel {
  confirm: boolean;
  connection_details: Owner;
  consumer_count: number;
  consumer_details?: Consumer[];
  global_prefetch_count: number;
  messages_unacknowledged: number;
  messages_unconfirmed: number;
  name: string;
  node: string;
  number: number;
  prefetch_count: number;
  session_name: string;
  state: string;
  transactional: boolean;
  user: string;
  vhost: string;
}

export interface Check {
  alarms?: Alarm[];
  expired?: Listener[];
  missing?: number | string;
  port?: number;
  ports?: number[];
  protocol?: string;
  protocols?: string[];
  reason?: string;
  status: "ok" | "failed";
}

export interface Churn {
  channel_closed?: number;
  channel_closed_details?: Details;
  channel_created?: number;
  channel_created_details?: Details;
  connection_closed?: number;
  connection_closed_details?: Details;
  connection_created?: number;
  connection_created_details?: Details;
  queue_created?: number;
  queue_created_details?: Details;
  queue_deleted?: number;
  queue_deleted_details?: Details;
}

export interface Cluster {
  applied: number;
  cluster: string | null;
  cluster_format: number;
  commit_times: CommitTimes;
  committed: number;
  cut_links: string[];
  cut_off: boolean;
  format: number;
  format_waits_for: string[];
  groups: Group[];
  has_majority: boolean;
  id: string;
  known_everywhere: number;
  leader: string | null;
  leads_in_term: number | null;
  local_durable_queues: number;
  log_entries: number;
  map: MetadataHash | null;
  missing_peers: string[];
  moves: QueueMove[];
  moving_queues: number;
  name: string;
  nodes: ClusterNode[];
  pending_changes: number;
  phase: "founding" | "joining" | "running" | "stopped";
  refused_connections: number;
  run: number | null;
  term: number;
  vote: string | null;
  waiting_for: string | null;
}

export interface ClusterNode {
  address: string;
  applied: number;
  can_stop: boolean;
  configuration_differs: string[];
  duty: "serving" | "drained" | "leaving";
  format: number | null;
  id: string | null;
  leaderships: number;
  leads: boolean;
  linked: boolean;
  local_durable_queues: number;
  name: string;
  problem: string | null;
  problem_code: "unreachable" | "not_running" | "one_way" | "not_joined" | "disk_lost" | "own_disk_lost" | "old_copy" | "different_secret" | "duplicate_name" | "rejected" | "newer_data" | "disk_full" | null;
  received_bytes: number;
  replicas: number;
  run: number | null;
  sent_bytes: number;
  state: "up" | "joining" | "silent" | "down";
  stop_blocker: string | null;
  voter: boolean;
  zone: string | null;
}

export interface CommitTimes {
  buckets: number[];
  count: number;
  seconds: number;
}

export interface Configuration {
  error: RefusedConfiguration | null;
  files: File[];
  loaded_at: number;
  waiting_for_restart: string[];
}

export interface Confirmation {
  confirm?: string;
  dry_run?: boolean;
}

export interface Connection {
  auth_mechanism: string;
  channels: number;
  client_properties: Record<string, unknown>;
  connected_at: number;
  container_id?: string;
  frame_max: number;
  host: string;
  name: string;
  node: string;
  peer_host: string;
  peer_port: number;
  port: number;
  protocol: string;
  recv_oct: number;
  recv_oct_details: Details;
  send_oct: number;
  send_oct_details: Details;
  ssl: boolean;
  state: string;
  timeout: number;
  type: string;
  user: string;
  user_provided_name: unknown;
  vhost: string;
}

export interface Consumer {
  ack?: number;
  ack_details?: AckRate;
  ack_required: boolean;
  active: boolean;
  activity_status: "up" | "waiting";
  arguments: Record<string, unknown>;
  channel_details: Owner;
  consumer_tag: string;
  consumer_timeout: number;
  exclusive: boolean;
  last_ack_at?: number | null;
  messages_unacknowledged?: number;
  prefetch_count: number;
  priority: number;
  queue: QueueName;
}

export interface DeathGroup {
  count: number;
  died_in: string | null;
  reason: string | null;
}

export interface Definitions {
  bindings: ExportedBinding[];
  exchanges: ExportedExchange[];
  fairlead_bridges?: ExportedParameter[];
  fairlead_format: number;
  global_parameters?: Parameter[];
  incomplete: string[];
  metadata?: Metadata;
  parameters: ExportedParameter[];
  permissions?: Permission[];
  policies: Policy[];
  product_name: string;
  product_version: string;
  queues: ExportedQueue[];
  rabbit_version: string;
  rabbitmq_version: string;
  topic_permissions?: TopicPermission[];
  users?: ExportedUser[];
  vhosts?: ExportedVirtualHost[];
}

export interface Deliver {
  after?: string;
  body_contains?: string;
  count?: number;
  died_in?: string;
  due_after?: number;
  due_before?: number;
  ids?: string[];
  include_scheduled?: boolean;
  paged?: boolean;
  reason?: "expired" | "rejected" | "maxlen" | "delivery_limit";
  routing_key?: string;
  selector?: string;
  state?: "ready" | "unacknowledged" | "delayed";
  until?: string;
}

export interface Details {
  avg?: number;
  avg_rate?: number;
  rate: number;
  samples?: Sample[];
}

export interface Discard {
  after?: string;
  body_contains?: string;
  count?: number;
  died_in?: string;
  due_after?: number;
  due_before?: number;
  ids?: string[];
  paged?: boolean;
  reason?: "expired" | "rejected" | "maxlen" | "delivery_limit";
  routing_key?: string;
  selector?: string;
  state?: "ready" | "unacknowledged" | "delayed";
  until?: string;
}

export interface DiscardQuery {
  queue?: string;
}

export interface DiscardSource {
  kind: string;
  last_at: number;
  messages: number;
  name: string;
  reason: string;
  vhost: string;
}

export interface Discards {
  reasons: Record<string, number>;
  sources: DiscardSource[];
  total: number;
}

export interface Download {
  delayed?: boolean;
  id: string;
  offset?: number;
}

export interface DryRun {
  confirm?: string;
  dry_run?: boolean;
  start_bridges?: boolean;
}

export interface Edit {
  destination?: string;
  headers?: Record<string, TypedValue | unknown>;
  id: string;
  keep_routing_key?: boolean;
  payload?: string;
  payload_encoding?: "string" | "base64";
  remove_headers?: string[];
  typed?: boolean;
}

export interface Edited {
  destination: string;
}

export interface EffectivePermission {
  configure: string;
  read: string;
  vhost: string;
  write: string;
}

export interface EffectiveSetting {
  name: string;
  source: "argument" | "policy" | "operator_policy" | "default";
  value: unknown;
}

export interface Error {
  error: string;
  reason: string;
}

export interface Event {
  fields: Record<string, string>;
  message: string;
  node: string;
  refused: boolean;
  time: number;
  user: string | null;
}

export interface EventQuery {
  refused?: boolean;
}

export interface Exchange {
  arguments: Record<string, unknown>;
  auto_delete: boolean;
  durable: boolean;
  internal: boolean;
  message_stats: MessageStats;
  name: string;
  policy: string | null;
  type: string;
  vhost: string;
}

export interface ExchangeType {
  enabled: boolean;
  name: string;
}

export interface ExportFile {
  length: number;
  path: string;
  size: number;
}

export interface ExportMember {
  address: string;
  name: string;
  up: boolean;
}

export interface ExportParameters {
  secrets?: boolean;
}

export interface ExportSource {
  cluster: string | null;
  data_id: string | null;
  members: ExportMember[];
  name: string;
  version: string;
}

export interface ExportedBinding {
  arguments: Record<string, unknown>;
  destination: string;
  destination_type: "queue" | "exchange";
  routing_key: string;
  source: string;
  vhost?: string;
}

export interface ExportedExchange {
  arguments: Record<string, unknown>;
  auto_delete: boolean;
  durable: boolean;
  internal: boolean;
  name: string;
  type: string;
  vhost?: string;
}

export interface ExportedParameter {
  component?: string;
  fairlead_limits?: Limits;
  fairlead_owner?: string;
  name: string;
  value: unknown;
  vhost?: string;
}

export interface ExportedQueue {
  arguments: Record<string, unknown>;
  auto_delete: boolean;
  durable: boolean;
  name: string;
  rabbitmq_4_quorum_defaults?: boolean;
  vhost?: string;
}

export interface ExportedUser {
  fairlead_limits?: Limits;
  fairlead_restricted?: boolean;
  fairlead_scram?: string;
  hashing_algorithm?: string;
  limits: Limits;
  name: string;
  password_hash?: string;
  tags: string[];
}

export interface ExportedVirtualHost {
  description: string;
  metadata: Metadata;
  name: string;
  tags: string[];
}

export interface FairKey {
  exact: boolean;
  key: string | null;
  message_bytes_ready: number;
  messages_ready: number;
  messages_unacknowledged: number;
  oldest_seconds: number;
}

export interface FairKeys {
  header: string;
  keys: FairKey[];
  total: number;
}

export interface FeatureFlag {
  desc: string;
  doc_url: string;
  name: string;
  provided_by: string;
  stability: string;
  state: string;
}

export interface FederationLink {
  error?: string;
  exchange?: string;
  id: string;
  node: string;
  queue?: string;
  status: string;
  type: string;
  upstream: string;
  upstream_exchange?: string;
  upstream_queue?: string;
  uri: string;
  vhost: string;
}

export interface File {
  name: string;
  sha256: string;
}

export interface Finding {
  action: string;
  code: "memory_alarm" | "disk_alarm" | "disk_stalled" | "no_majority" | "newer_data" | "node_away" | "link_cut" | "queue_down" | "messages_unreadable" | "dead_letters_lost" | "mqtt_stalled" | "too_few_copies" | "queue_paused" | "no_consumers" | "consumers_stalled" | "consumer_stuck" | "not_acknowledging" | "falling_behind" | "delivery_limited" | "messages_old" | "acknowledgement_timeouts" | "retries_dropped" | "redeliveries" | "bridge_stopped" | "bridge_holds" | "bridge_parked" | "bridge_paused" | "quota_reached" | "limit_refuses" | "ids_forgotten" | "limit_drops" | "reader_overtaken" | "reader_stalled" | "stream_unlimited" | "discards" | "unroutable" | "publishes_refused" | "dead_letter_exchange" | "policy_overruled" | "dead_letters" | "client_id_contested" | "configuration_refused" | "publishes_lost" | "no_permissions" | "certificate_expires" | "login_backend" | "clock_differs" | "clock_ahead" | "journal_damaged" | "damage_repaired";
  evidence: Record<string, number>;
  object: FindingObject;
  related: FindingObject[];
  severity: "critical" | "warning";
  since: number;
  summary: string;
}

export interface FindingObject {
  kind: string;
  name: string;
  vhost: string | null;
}

export interface Forget {
  discard_messages?: boolean;
  lost?: boolean;
  name: string;
}

export interface Forgotten {
  nodes: string[];
  peers: Record<string, string>;
  queues: ForgottenQueue[];
  without_majority: boolean;
}

export interface ForgottenQueue {
  bindings: number;
  error?: string;
  messages: number;
  name: string;
  redeclared: boolean;
  vhost: string;
}

export interface Found {
  without: string[];
}

export interface Get {
  ackmode: "ack_requeue_true" | "reject_requeue_true" | "ack_requeue_false" | "reject_requeue_false";
  count?: number;
  encoding?: "auto" | "base64";
  truncate?: number;
  typed?: boolean;
}

export interface Group {
  applied: number | null;
  id: number;
  leader: string | null;
  preferred: string;
  queues: number;
  replicas: Replica[];
  term: number | null;
}

export interface Health {
  reasons?: Trouble[];
  status: string;
}

export interface HeldLimits {
  user?: string;
  value: Limits;
  vhost?: string;
}

export interface IfEmpty {
  "if-drained"?: boolean;
  "if-empty"?: boolean;
}

export interface IfUnused {
  "if-unused"?: boolean;
}

export interface IgnoredSetting {
  name: string;
  reason: string;
}

export interface Imported {
  changed: string[];
  differing: string[];
  incomplete?: string[];
  left_out: string[];
  made: string[];
  paused?: string[];
  preview?: Preview;
  unchanged: number;
  warnings?: string[];
}

export interface InHost {
  vhost?: string;
}

export interface KeyCount {
  count?: string;
}

export interface KeyName {
  key?: string;
}

export interface Limits {
  "max-bytes"?: number;
  "max-channels"?: number;
  "max-connections"?: number;
  "max-publish-rate"?: number;
  "max-queues"?: number;
  "max-stored-bytes"?: number;
}

export interface List {
  columns?: string;
  name?: string;
  page?: number;
  page_size?: number;
  sort?: string;
  sort_reverse?: boolean;
  use_regex?: boolean;
}

export interface Listener {
  expires_at?: number;
  ip_address?: string;
  node: string;
  port: number;
  protocol: string;
}

export interface Mark {
  kind: string;
  name: string;
  owner: string;
  vhost: string;
}

export interface MemoryBudget {
  holders: Record<string, number>;
  limit: number;
  process: number;
}

export interface MemoryTotals {
  allocated: number;
  erlang: number;
  rss: number;
}

export interface MemoryUsage {
  allocated_unused: number;
  atom: number;
  binary: number;
  code: number;
  connection_channels: number;
  connection_other: number;
  connection_readers: number;
  connection_writers: number;
  metadata_store: number;
  metadata_store_ets: number;
  metrics: number;
  mgmt_db: number;
  mnesia: number;
  msg_index: number;
  other_ets: number;
  other_proc: number;
  other_system: number;
  plugins: number;
  queue_procs: number;
  queue_slave_procs: number;
  quorum_ets: number;
  quorum_queue_procs: number;
  reserved_unallocated: number;
  strategy: string;
  stream_queue_coordinator_procs: number;
  stream_queue_procs: number;
  stream_queue_replica_reader_procs: number;
  total: MemoryTotals;
}

export interface Message {
  arrived_at?: number;
  due_at?: number;
  exchange: string;
  failures?: number;
  id?: string;
  message_count: number;
  offset?: number;
  payload: string;
  payload_bytes: number;
  payload_encoding: "string" | "base64";
  properties: Properties;
  redelivered: boolean;
  routing_key: string;
}

export interface MessagePage {
  delayed?: number;
  items: Message[];
  next: string | null;
  scanned: number;
  unacknowledged?: number;
  until: string;
}

export interface MessageStats {
  ack?: number;
  ack_details?: Details;
  ack_ignored?: number;
  confirm?: number;
  confirm_details?: Details;
  dead_lettered?: number;
  deliver?: number;
  deliver_details?: Details;
  deliver_get?: number;
  deliver_get_details?: Details;
  deliver_no_ack?: number;
  deliver_no_ack_details?: Details;
  displaced?: number;
  drop_unroutable?: number;
  drop_unroutable_details?: Details;
  duplicates?: number;
  exhausted?: number;
  expired?: number;
  get?: number;
  get_details?: Details;
  get_empty?: number;
  get_empty_details?: Details;
  publish?: number;
  publish_details?: Details;
  publish_in?: number;
  publish_in_details?: Details;
  publish_out?: number;
  publish_out_details?: Details;
  redeliver?: number;
  redeliver_details?: Details;
  refused?: number;
  return_unroutable?: number;
  return_unroutable_details?: Details;
  suspected_retries?: number;
  timed_out?: number;
}

export interface MessageSummary {
  groups: DeathGroup[];
  next: string | null;
  scanned: number;
  unacknowledged?: number;
  until: string;
}

export interface Metadata {
  default_queue_type?: "classic" | "quorum" | "stream";
  description: string;
  protected_from_deletion?: boolean;
  tags: string[] | string;
}

export interface MetadataHash {
  hash: string;
  index: number;
}

export interface Move {
  after?: string;
  body_contains?: string;
  count?: number;
  destination: string;
  died_in?: string;
  due_after?: number;
  due_before?: number;
  ids?: string[];
  keep_routing_key?: boolean;
  paged?: boolean;
  reason?: "expired" | "rejected" | "maxlen" | "delivery_limit";
  routing_key?: string;
  selector?: string;
  state?: "ready" | "unacknowledged" | "delayed";
  until?: string;
}

export interface Moved {
  moved: number;
  next?: string | null;
  scheduled?: number;
  skip_reasons?: Record<string, number>;
  skipped: number;
  stopped: string | null;
}

export interface MqttFilter {
  filter: string;
  qos: number;
}

export interface MqttSession {
  client_id: string;
  expiry_interval: number | null;
  filters: MqttFilter[];
  kind: "stored" | "temporary";
  messages_dropped: number;
  messages_ready: number;
  messages_unacknowledged: number;
  offline_since: number | null;
  queue: string;
  state: "connected" | "offline";
  user: string | null;
  vhost: string;
}

export interface Named {
  name: string;
}

export interface NewBinding {
  arguments?: Record<string, unknown>;
  routing_key?: string;
}

export interface NewExchange {
  arguments?: Record<string, unknown>;
  auto_delete?: boolean;
  durable?: boolean;
  internal?: boolean;
  type?: string;
}

export interface NewLimit {
  value: number;
}

export interface NewMark {
  owner: string;
}

export interface NewOffset {
  offset: number;
}

export interface NewParameter {
  value: unknown;
}

export interface NewPermission {
  configure: string;
  read: string;
  write: string;
}

export interface NewPolicy {
  "apply-to"?: "queues" | "exchanges" | "all" | "classic_queues" | "quorum_queues" | "streams";
  definition: PolicyDefinition;
  pattern: string;
  priority?: number;
}

export interface NewQueue {
  arguments?: Record<string, unknown>;
  auto_delete?: boolean;
  durable?: boolean;
}

export interface NewSession {
  expires_at: number;
  secret: string;
}

export interface NewSnapshot {
  folder: string;
}

export interface NewTopicPermission {
  exchange: string;
  read: string;
  write: string;
}

export interface NewUser {
  close_connections?: boolean;
  hashing_algorithm?: "rabbit_password_hashing_sha256" | "rabbit_password_hashing_sha512" | "rabbit_password_hashing_md5";
  password?: string;
  password_hash?: string;
  previous_password_seconds?: number;
  tags?: string[] | string;
}

export interface NewVirtualHost {
  default_queue_type?: "classic" | "quorum" | "undefined";
  description?: string;
  protected_from_deletion?: boolean;
  tags?: string[] | string;
  tracing?: boolean;
}

export interface Node {
  being_drained?: boolean;
  disk_free?: number | null;
  disk_free_alarm?: boolean;
  disk_free_details?: Details;
  disk_free_limit?: number | null;
  enabled_plugins?: string[];
  fd_total?: number | null;
  fd_used?: number | null;
  io_sync_count?: number;
  io_sync_count_details?: Details;
  io_write_bytes?: number;
  io_write_bytes_details?: Details;
  mem_alarm?: boolean;
  mem_limit?: number;
  mem_used?: number;
  mem_used_details?: Details;
  name: string;
  os_pid?: string;
  partitions?: string[];
  processors?: number;
  rabbitmq_version?: string;
  rates_mode?: string;
  run_queue?: number;
  running: boolean;
  sockets_total?: number;
  sockets_used?: number;
  sockets_used_details?: Details;
  type: "disc" | "ram";
  uptime?: number;
  version?: string;
}

export interface NodeMemory {
  memory: MemoryUsage | "not_available";
}

export interface NodeName {
  name: string;
}

export interface ObjectTotals {
  channels: number;
  connections: number;
  consumers: number;
  exchanges: number;
  queues: number;
}

export interface One {
  columns?: string;
}

export interface Outcome {
  outcome: "commit" | "rollback";
}

export interface Overview {
  churn_rates: Churn;
  cluster_name: string;
  contexts: Record<string, unknown>[];
  disk_free: number | null;
  disk_free_alarm: boolean;
  disk_free_limit: number | null;
  erlang_full_version: string;
  erlang_version: string;
  exchange_types: ExchangeType[];
  findings_pending_seconds: number;
  listeners: Listener[];
  management_version: string;
  mem_alarm: boolean;
  mem_limit: number;
  mem_used: number;
  message_stats: MessageStats;
  node: string;
  object_totals: ObjectTotals;
  product_name: string;
  product_version: string;
  queue_totals: QueueTotals;
  rabbitmq_version: string;
  rates_mode: string;
  sample_retention_policies: Retention;
  statistics_db_event_queue: number;
  uptime: number;
}

export interface Owner {
  connection_name?: string;
  name: string;
  node?: string;
  number?: number;
  peer_host?: string;
  peer_port?: number;
  user?: string;
}

export interface OwnerOfObject {
  owner: string | null;
}

export interface Parameter {
  component?: string;
  name: string;
  value: unknown;
  vhost?: string;
}

export interface Permission {
  configure: string;
  read: string;
  user: string;
  vhost: string;
  write: string;
}

export interface PermissionCheck {
  allowed: boolean;
  explanation: string;
  rule: string | null;
}

export interface PermissionQuery {
  action: "configure" | "write" | "read";
  name: string;
  routing_key?: string;
}

export interface Place {
  file: number;
  offset: number;
}

export interface Policy {
  "apply-to": "queues" | "exchanges" | "all" | "classic_queues" | "quorum_queues" | "streams";
  definition: PolicyDefinition;
  name: string;
  pattern: string;
  priority: number;
  source?: "file" | "api";
  vhost?: string;
}

export interface PolicyDefinition {
  "alternate-exchange"?: string;
  "cache-size"?: number;
  "cache-ttl"?: number;
  "consumer-timeout"?: number;
  "consumer-timeout-action"?: string;
  "dead-letter-exchange"?: string;
  "dead-letter-routing-key"?: string;
  "dead-letter-strategy"?: string;
  "deduplication-header"?: string | string[];
  "deduplication-scope"?: string;
  "deduplication-window"?: number;
  "delayed-retry-jitter"?: number;
  "delayed-retry-max"?: number;
  "delayed-retry-min"?: number;
  "delayed-retry-multiplier"?: number;
  "delayed-retry-type"?: string;
  "delivery-limit"?: number;
  "delivery-limit-counts"?: string;
  discards?: string;
  expires?: number;
  "max-age"?: string;
  "max-deduplication-ids"?: number;
  "max-delayed"?: number;
  "max-delivery-burst"?: number;
  "max-delivery-rate"?: number;
  "max-length"?: number;
  "max-length-bytes"?: number;
  "max-unacked"?: number;
  "max-unacked-per-key"?: number;
  "message-age-warning"?: number;
  "message-deduplication"?: boolean;
  "message-ttl"?: number;
  overflow?: string;
  "requeue-position"?: string;
  "stream-max-segment-size-bytes"?: number;
}

export interface PolicyPreview {
  bridges: PreviewedBridge[];
  confirm: string | null;
  destructive: boolean;
  exchange_count: number;
  exchanges: string[];
  executed: boolean;
  lose_alternate: string[];
  lose_dead_lettering: number;
  lose_dead_lettering_by_tie: number;
  queue_count: number;
  queues: PreviewedQueue[];
  uncounted: number;
  warnings: string[];
  without_effect: number;
  would_dead_letter: number;
  would_delete: number;
  would_drop: number;
  would_expire: number;
  would_lose: number;
}

export interface Preview {
  bridges: PreviewedBridge[];
  confirm: string | null;
  destructive: boolean;
  executed: boolean;
  lose_alternate: string[];
  lose_dead_lettering: number;
  lose_dead_lettering_by_tie: number;
  queue_count: number;
  queues: PreviewedQueue[];
  uncounted: number;
  warnings: string[];
  without_effect: number;
  would_dead_letter: number;
  would_delete: number;
  would_drop: number;
  would_expire: number;
  would_lose: number;
}

export interface Previewed {
  preview: Preview;
}

export interface PreviewedBridge {
  name: string;
  vhost: string;
  would_lose: number | null;
}

export interface PreviewedQueue {
  changes: SettingChange[];
  consumers: number;
  loses_dead_lettering: boolean;
  messages: number;
  name: string;
  notes: string[];
  policy_after: string | null;
  policy_before: string | null;
  unacknowledged: number;
  uncounted: boolean;
  vhost: string;
  would_dead_letter: number;
  would_delete: boolean;
  would_drop: number;
  would_expire: number;
  would_lose: number;
}

export interface Properties {
  app_id?: string;
  cluster_id?: string;
  content_encoding?: string;
  content_type?: string;
  correlation_id?: string;
  delivery_mode?: number;
  expiration?: string;
  headers?: Record<string, unknown>;
  message_id?: string;
  priority?: number;
  reply_to?: string;
  timestamp?: number;
  type?: string;
  user_id?: string;
}

export interface Publish {
  payload: string;
  payload_encoding?: "string" | "base64";
  properties?: Properties;
  routing_key: string;
  typed?: boolean;
}

export interface Published {
  duplicate?: boolean;
  routed: boolean;
}

export interface Purged {
  messages: number;
  preview?: Preview;
}

export interface Queue {
  arguments: Record<string, unknown>;
  auto_delete: boolean;
  consumer_details?: Consumer[];
  consumers?: number;
  dead_letter_sources: string[];
  delayed_exchange?: string;
  durable: boolean;
  effective_policy_definition: PolicyDefinition;
  effective_settings?: EffectiveSetting[];
  exclusive: boolean;
  exclusive_consumer_tag?: string | null;
  finding: QueueFinding | null;
  first_offset?: number;
  group?: number;
  ignored_settings?: IgnoredSetting[];
  leader?: string | null;
  members?: string[];
  memory?: number;
  message_bytes?: number;
  message_bytes_persistent?: number;
  message_bytes_ready?: number;
  message_bytes_unacknowledged?: number;
  message_stats?: MessageStats;
  messages?: number;
  messages_delayed?: number;
  messages_details?: Details;
  messages_dlx?: number;
  messages_ready?: number;
  messages_ready_details?: Details;
  messages_unacknowledged?: number;
  messages_unacknowledged_details?: Details;
  name: string;
  next_delivery_at?: number | null;
  next_offset?: number;
  node: string;
  oldest_ready_since?: number | null;
  online?: string[];
  operator_policy: string | null;
  owner_pid_details: Owner | null;
  policy: string | null;
  rabbitmq_4_quorum_defaults?: boolean;
  recent_publishers?: RecentPublisher[];
  reserved_for?: "subscription" | "state";
  single_active_consumer_tag?: string | null;
  state: string;
  type: "classic" | "quorum" | "stream";
  vhost: string;
}

export interface QueueChange {
  arguments: Record<string, unknown>;
}

export interface QueueFilter {
  dead_letters?: boolean;
  finding?: string;
  type?: "classic" | "quorum" | "stream" | "replicated" | "local" | "backlog";
}

export interface QueueFinding {
  code: "memory_alarm" | "disk_alarm" | "disk_stalled" | "no_majority" | "newer_data" | "node_away" | "link_cut" | "queue_down" | "messages_unreadable" | "dead_letters_lost" | "mqtt_stalled" | "too_few_copies" | "queue_paused" | "no_consumers" | "consumers_stalled" | "consumer_stuck" | "not_acknowledging" | "falling_behind" | "delivery_limited" | "messages_old" | "acknowledgement_timeouts" | "retries_dropped" | "redeliveries" | "bridge_stopped" | "bridge_holds" | "bridge_parked" | "bridge_paused" | "quota_reached" | "limit_refuses" | "ids_forgotten" | "limit_drops" | "reader_overtaken" | "reader_stalled" | "stream_unlimited" | "discards" | "unroutable" | "publishes_refused" | "dead_letter_exchange" | "policy_overruled" | "dead_letters" | "client_id_contested" | "configuration_refused" | "publishes_lost" | "no_permissions" | "certificate_expires" | "login_backend" | "clock_differs" | "clock_ahead" | "journal_damaged" | "damage_repaired";
  severity: "critical" | "warning";
  summary: string;
}

export interface QueueMove {
  copied: number;
  name: string;
  node: string;
  phase: "waiting" | "copying" | "closing";
  problem: string | null;
  vhost: string;
}

export interface QueueName {
  name: string;
  vhost: string;
}

export interface QueueTotals {
  messages: number;
  messages_details: Details;
  messages_ready: number;
  messages_ready_details: Details;
  messages_unacknowledged: number;
  messages_unacknowledged_details: Details;
}

export interface Ranges {
  data_rates_age?: number;
  data_rates_incr?: number;
  lengths_age?: number;
  lengths_incr?: number;
  msg_rates_age?: number;
  msg_rates_incr?: number;
  node_stats_age?: number;
  node_stats_incr?: number;
}

export interface Reached {
  queues: string[];
  steps?: RouteStep[];
}

export interface Reason {
  reason?: string;
}

export interface RecentPublisher {
  client_name: string | null;
  connection: string;
  last_at: number;
  user: string;
}

export interface RefusedConfiguration {
  files: File[];
  message: string;
}

export interface Removal {
  name: string;
  shrink?: boolean;
}

export interface Replaced {
  replaces?: string;
}

export interface Replica {
  behind_bytes: number | null;
  current: boolean;
  damaged: boolean;
  needs_snapshot: boolean;
  node: string;
  online: boolean;
  voter: boolean;
}

export interface Replication {
  queues?: string[];
  vhost?: string;
}

export interface RequestedMoves {
  queues: number;
}

export interface Retention {
  basic: number[];
  detailed: number[];
  global: number[];
}

export interface Retry {
  after?: string;
  body_contains?: string;
  count?: number;
  died_in?: string;
  due_after?: number;
  due_before?: number;
  ids?: string[];
  keep_routing_key?: boolean;
  paged?: boolean;
  reason?: "expired" | "rejected" | "maxlen" | "delivery_limit";
  routing_key?: string;
  selector?: string;
  state?: "ready" | "unacknowledged" | "delayed";
  until?: string;
}

export interface Rights {
  administer: boolean;
  close_connections: boolean;
  maintain: boolean;
  manage: boolean;
  monitor: boolean;
  policies: boolean;
  purge: boolean;
  read: boolean;
}

export interface Route {
  explain?: boolean;
  headers?: Record<string, unknown>;
  routing_key?: string;
  typed?: boolean;
}

export interface RouteBinding {
  arguments: Record<string, unknown>;
  destination: string;
  destination_type: "queue" | "exchange";
  matched: boolean;
  routing_key: string;
}

export interface RouteStep {
  bindings: RouteBinding[];
  exchange: string;
  from: string | null;
  note: string | null;
  omitted: number;
  type: string;
  via: "publish" | "binding" | "alternate";
}

export interface Sample {
  sample: number;
  timestamp: number;
}

export interface Scope {
  scope?: "cluster";
}

export interface Search {
  q?: string;
}

export interface SearchResult {
  kind: "queue" | "exchange" | "vhost" | "bridge" | "policy" | "user" | "connection";
  name: string;
  vhost: string | null;
}

export interface Segments {
  export: number;
  kind: "q" | "e";
  limit: "max-bytes" | "max-channels" | "max-connections" | "max-publish-rate" | "max-queues" | "max-stored-bytes";
  object_kind: "vhosts" | "users" | "permissions" | "queues" | "exchanges" | "policies" | "bridges";
  port: number;
  unit: "days" | "weeks" | "months" | "years";
  within: number;
}

export interface Session {
  cluster_name: string | null;
  clustered: boolean;
  expires_at: number | null;
  notices: string[];
  permissions: EffectivePermission[] | null;
  rights: Rights;
  sign_on: boolean;
  tags: string[];
  user: string | null;
}

export interface SessionLogin {
  password: string;
  username: string;
}

export interface SettingChange {
  after: unknown;
  before: unknown;
  name: string;
}

export interface Shovel {
  blocked_status: string;
  dest_address?: string;
  dest_exchange?: string;
  dest_exchange_key?: string;
  dest_protocol: string;
  dest_queue?: string;
  dest_uri: string;
  forwarded: number;
  name: string;
  node: string;
  pending: number;
  reason?: string;
  src_address?: string;
  src_exchange?: string;
  src_exchange_key?: string;
  src_protocol: string;
  src_queue?: string;
  src_uri: string;
  state: string;
  type: string;
  vhost: string;
}

export interface SignOnCode {
  code?: string;
  redirect_uri: string;
  refresh_token?: string;
  verifier?: string;
}

export interface SignOnRequest {
  redirect_uri: string;
}

export interface SignOnStart {
  state: string;
  url: string;
  verifier: string;
}

export interface SignOnToken {
  expires_in: number;
  refresh_token: string | null;
  token: string;
}

export interface Snapshot {
  copied_bytes?: number;
  folder?: string;
  position?: number;
  reason?: string;
  seconds?: number;
  state: "none" | "running" | "done" | "failed";
  total_bytes?: number;
}

export interface Statistics {
  disable_stats?: boolean;
  enable_queue_totals?: boolean;
}

export interface StreamOffsets {
  first_offset: number;
  next_offset: number;
  readers: StreamReader[];
}

export interface StreamReader {
  consumers: number;
  held_at: number | null;
  lag: number;
  lag_seconds: number;
  name: string;
  offset: number;
  skipped: number;
  stored: boolean;
}

export interface Summarise {
  after?: string;
  body_contains?: string;
  died_in?: string;
  due_after?: number;
  due_before?: number;
  ids?: string[];
  reason?: "expired" | "rejected" | "maxlen" | "delivery_limit";
  routing_key?: string;
  selector?: string;
  state?: "ready" | "unacknowledged" | "delayed";
  until?: string;
}

export interface TopicPermission {
  exchange: string;
  read: string;
  user: string;
  vhost: string;
  write: string;
}

export interface Topology {
  edges: TopologyEdge[];
  nodes: TopologyNode[];
  truncated: boolean;
}

export interface TopologyEdge {
  from: string;
  kind: "binding" | "dead_letter" | "alternate" | "consumer";
  label: string;
  to: string;
}

export interface TopologyNode {
  count: number | null;
  id: string;
  kind: "exchange" | "queue" | "consumer" | "more";
  messages: number | null;
  name: string;
  severity: "critical" | "warning" | null;
  type: string | null;
}

export interface Traffic {
  message_stats: MessageStats;
  queue_totals: QueueTotals;
}

export interface Trouble {
  detail: string;
  reason: string;
}

export interface TypedValue {
  type: "void" | "bool" | "i8" | "u8" | "i16" | "u16" | "i32" | "u32" | "i64" | "u64" | "f32" | "f64" | "decimal" | "timestamp" | "string" | "bytes" | "array" | "table";
  value: unknown;
}

export interface User {
  hashing_algorithm?: string | null;
  limits?: Limits;
  name: string;
  password_hash?: string | null;
  previous_password_expires_at?: number;
  source?: "file" | "api";
  tags: string[];
  unrestricted?: boolean;
}

export interface UserNames {
  users: string[];
}

export interface VirtualHost {
  cluster_state: Record<string, string>;
  default_queue_type: "classic" | "quorum" | "stream";
  description: string;
  message_stats: MessageStats;
  messages: number;
  messages_details: Details;
  messages_ready: number;
  messages_ready_details: Details;
  messages_unacknowledged: number;
  messages_unacknowledged_details: Details;
  metadata: Metadata;
  name: string;
  protected_from_deletion: boolean;
  recv_oct: number;
  recv_oct_details: Details;
  send_oct: number;
  send_oct_details: Details;
  tags: string[];
  tracing: boolean;
}
