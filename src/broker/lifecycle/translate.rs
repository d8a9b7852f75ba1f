//! Turns the configuration into the settings of the engine, the adapters and management.

use crate::config::{Config, Credential, Management, Mechanism, Mqtt, Product, User};
use fairlead_adapter::CommonSettings;
use fairlead_amqp_0_9_1::connection::{ConnectionConfig, SaslMechanism};
use fairlead_amqp_0_10::connection as of_0_10;
use fairlead_amqp_0_10::failover::Failover;
use fairlead_amqp_1_0::connection as of_1_0;
use fairlead_bridge::{Bridges, service};
use fairlead_engine::access::DeclaredAccess;
use fairlead_engine::auth::{Authentication, DeclaredUser, Secret};
use fairlead_engine::{DeclaredHost, Settings, budget};
use fairlead_management::{RABBITMQ_VERSION, Trust};
use fairlead_resumption::DetachedLimits;
use std::sync::Arc;

/// The largest values of settings whose default is a share of the memory limit, in bytes.
const MAX_DEFAULT_PENDING: u64 = 64 << 20;
const MAX_DEFAULT_RETAINED: u64 = 256 << 20;

/// The largest message body. A message is in memory more than once on its way, so a larger one could end the process.
pub fn message_size(config: &Config) -> u64 {
    let share = if config.cluster.is_some() { budget::NODE_MESSAGE } else { budget::MESSAGE };
    config.limits.message_size.min(share.of(config.memory.effective_limit()))
}

/// The bytes that all HTTP requests together may use.
pub fn request_memory(config: &Config) -> u64 {
    budget::HTTP_REQUESTS.of(config.memory.effective_limit())
}

/// The settings of the bridges.
///
/// # Errors
/// The key file cannot be used.
pub fn bridges(config: &Config) -> Result<service::Settings, BridgeKeyError> {
    let bridges = config.bridges.clone();
    Ok(service::Settings {
        key: bridges.key_file.as_deref().map(service::VaultKey::read).transpose().map_err(BridgeKeyError)?,
        identity: bridges.identity,
        allowed_hosts: bridges.allowed_hosts,
        files: bridges.files,
        outlive_logins: bridges.outlive_logins,
        start_imported: bridges.start_imported,
        remotes: bridges.remotes,
        routes: bridges.routes,
        max_bridges: config.limits.bridges,
        message_size: message_size(config),
        arriving_size: config
            .limits
            .incomplete_message_bytes
            .min(budget::MESSAGE.of(config.memory.effective_limit())),
        listeners: Vec::new(),
    })
}

/// Why `bridges.key_file` cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("bridges.key_file: {0}")]
pub struct BridgeKeyError(String);

/// The engine's settings.
pub fn settings(config: &Config) -> Settings {
    let limits = &config.limits;
    let memory = config.memory.effective_limit();
    let stop_above = config.memory.stop_publishers_above.bytes(memory);
    let (transaction_bytes, transaction_memory) = match config.cluster {
        Some(_) => (
            limits.transaction_bytes.min(budget::NODE_TRANSACTION.of(memory)),
            budget::NODE_TRANSACTIONS.of(memory),
        ),
        None => (limits.transaction_bytes, memory),
    };
    let hosts = config.topology.vhosts.iter().map(|vhost| declared_host(config, vhost));
    Settings {
        authentication: authentication(config),
        access: access(config),
        connections: limits.connections.into(),
        connections_per_user: limits.connections_per_user.into(),
        topology: limits.topology(),
        transaction_bytes,
        transaction_memory,
        timeout_action: config.timeouts.acknowledgement_action,
        branches: limits.distributed_transactions,
        branch_bytes: limits.distributed_transaction_bytes,
        arriving_bytes: budget::MOST_INCOMPLETE.of(memory),
        declarations: config.declarations,
        awaits_definitions: !config.definitions.as_os_str().is_empty(),
        memory_limit: memory,
        shares_consumers: config.cluster.is_some(),
        spill_transient: config.memory.spill_transient,
        memory_stop_above: stop_above,
        memory_page_out_above: config.memory.page_out_above.bytes(memory).min(stop_above),
        queue_memory: config.memory.queue,
        journal_pending: config
            .journal
            .pending
            .unwrap_or(budget::JOURNAL.of(memory).min(MAX_DEFAULT_PENDING)),
        virtual_hosts: hosts.collect(),
    }
}

fn access(config: &Config) -> DeclaredAccess {
    let users = || config.users.iter();
    DeclaredAccess {
        permissions: users()
            .filter_map(|user| Some((user.name.clone(), user.permissions.clone()?)))
            .collect(),
        topics: users().flat_map(|user| &user.topics).cloned().collect(),
        limits: users().flat_map(|user| &user.limits).chain(&config.topology.limits).cloned().collect(),
    }
}

fn authentication(config: &Config) -> Authentication {
    let declared = |user: &User| {
        let secret = match &user.credential {
            Credential::Password(password) => Secret::Password(password.reveal().into()),
            Credential::Hash(hash) => Secret::Hash(*hash),
        };
        (user.name.clone(), DeclaredUser { secret, tags: user.tags.clone() })
    };
    // The `guest` of the default configuration does not count as a user from a file.
    let of_files = config.users.iter().filter(|_| config.users_given);
    Authentication {
        users: of_files.map(declared).collect(),
        node: config.cluster.as_ref().map(|cluster| cluster.name.clone()).unwrap_or_default(),
        built_in_guest: !config.users_given
            && config.first_user.is_none()
            && config.definitions.as_os_str().is_empty(),
        disabled: !config.authentication.required,
        anonymous: config.authentication.mechanisms.contains(&Mechanism::Anonymous),
        anonymous_needs_guest: config.is_drop_in,
        stores_rabbitmq_hashes: config.is_drop_in,
        plain_without_tls: config.authentication.plain_without_tls,
        guest_from_anywhere: config.authentication.guest_from_anywhere,
    }
}

fn declared_host(config: &Config, vhost: &str) -> DeclaredHost {
    let topology = &config.topology;
    let exchanges = topology.exchanges.iter().filter(|it| it.vhost == vhost);
    let queues = topology.queues.iter().filter(|it| it.vhost == vhost);
    let bindings = topology.bindings.iter().filter(|it| it.vhost == vhost);
    let policies = config.policies.iter().filter(|policy| policy.vhost == vhost);
    DeclaredHost {
        name: vhost.to_owned(),
        exchanges: exchanges.map(|it| (it.name.clone(), it.settings.clone())).collect(),
        queues: queues.map(|it| (it.name.clone(), it.settings.clone())).collect(),
        bindings: bindings.map(|it| it.binding.clone()).collect(),
        policies: policies.map(|policy| policy.definition.clone()).collect(),
    }
}

/// The settings of AMQP 0-10 connections.
pub fn amqp_0_10(
    config: &Config,
    bridges: &Bridges,
    failover: Option<Arc<dyn Failover>>,
) -> of_0_10::ConnectionConfig {
    let (limits, timeouts) = (&config.limits, &config.timeouts);
    let of_configuration = |mechanism: &Mechanism| match mechanism {
        Mechanism::Plain => Some(of_0_10::SaslMechanism::Plain),
        Mechanism::Anonymous => Some(of_0_10::SaslMechanism::Anonymous),
        Mechanism::ScramSha1 => Some(of_0_10::SaslMechanism::ScramSha1),
        Mechanism::ScramSha256 => Some(of_0_10::SaslMechanism::ScramSha256),
        Mechanism::ScramSha512 => Some(of_0_10::SaslMechanism::ScramSha512),
        Mechanism::External => Some(of_0_10::SaslMechanism::External),
        // Only AMQP 0-9-1 clients know this mechanism.
        Mechanism::AmqPlain => None,
    };
    let mechanisms = if config.authentication.required {
        config.authentication.mechanisms.iter().filter_map(of_configuration).collect()
    } else {
        vec![of_0_10::SaslMechanism::Anonymous, of_0_10::SaslMechanism::Plain]
    };
    of_0_10::ConnectionConfig {
        mechanisms,
        allow_plain: config.authentication.plain_without_tls || !config.authentication.required,
        check_user_id: config.authentication.required,
        sessions_max: limits.channels_per_connection.into(),
        message_size_max: message_size(config),
        incomplete_bytes_max: limits.incomplete_message_bytes,
        unsettled_max: limits.unsettled_per_consumer,
        subscriptions_max: limits.consumers_per_channel,
        session_timeout_max: timeouts.session,
        session_replay_bytes: limits.session_replay_bytes,
        handshake_timeout: timeouts.handshake,
        failover,
        identity: bridges.identity_cell(),
        ..of_0_10::ConnectionConfig::default()
    }
}

/// The settings of AMQP 1.0 connections.
pub fn amqp_1_0(config: &Config, bridges: &Bridges, node: String) -> of_1_0::ConnectionConfig {
    let (limits, timeouts) = (&config.limits, &config.timeouts);
    let of_0_10::ConnectionConfig { mechanisms, allow_plain, check_user_id, identity, .. } =
        amqp_0_10(config, bridges, None);
    of_1_0::ConnectionConfig {
        // RabbitMQ's clients refuse versions below 4.0, and use direct reply-to from 4.2 on.
        product: product(config.listeners.product, "4.2.0"),
        node,
        identity,
        mechanisms,
        allow_plain,
        implies_guest: !config.users_given && !config.authentication.mechanisms_given,
        check_user_id,
        create_queues: config.create_queues,
        max_sessions: limits.channels_per_connection,
        max_links: limits.consumers_per_channel,
        max_frame_size: limits.frame_size,
        max_initial_frame_size: limits.pre_authentication_bytes,
        max_message_size: message_size(config),
        max_incomplete_bytes: limits.incomplete_message_bytes,
        max_unsettled: limits.unsettled_per_consumer,
        heartbeat: timeouts.heartbeat_seconds,
        unread_timeout: timeouts.unread,
        handshake_timeout: timeouts.handshake,
        readers: super::READERS,
    }
}

/// The settings that MQTT and STOMP share with AMQP 1.0.
fn common_settings(config: &Config, bridges: &Bridges) -> CommonSettings {
    let of_1_0::ConnectionConfig {
        mechanisms,
        allow_plain,
        implies_guest,
        handshake_timeout,
        unread_timeout,
        readers,
        ..
    } = amqp_1_0(config, bridges, String::new());
    CommonSettings {
        mechanisms,
        allow_plain,
        implies_guest,
        message_size: message_size(config),
        handshake_timeout,
        unread_timeout,
        readers,
    }
}

/// The most bytes and the most topics of a virtual host's retained messages.
pub fn retained_limits(config: &Config) -> (u64, Option<u64>) {
    let (given, memory) = (config.mqtt.retained_bytes, config.memory.effective_limit());
    // A tiny message takes about 400 bytes with its index.
    (
        given.unwrap_or(budget::RETAINED.of(memory).min(MAX_DEFAULT_RETAINED)),
        given.is_none().then_some(budget::SMALL_ENTRIES.of(memory)),
    )
}

/// The settings of MQTT connections.
pub fn mqtt(config: &Config, bridges: &Bridges) -> fairlead_mqtt::Settings {
    let Mqtt {
        exchange,
        session_expiry,
        in_flight,
        packet_size,
        queue_messages,
        queue_bytes,
        retained_bytes: _,
        subscriptions,
    } = config.mqtt.clone();
    let (common, packet_size) =
        (common_settings(config, bridges), packet_size.min(message_size(config)) as u32);
    let (retained_bytes, retained_messages) = retained_limits(config);
    fairlead_mqtt::Settings {
        common,
        exchange,
        session_expiry,
        in_flight,
        packet_size,
        queue_messages,
        queue_bytes,
        retained_bytes,
        retained_messages,
        subscriptions,
    }
}

/// The settings of STOMP connections.
pub fn stomp(config: &Config, bridges: &Bridges) -> fairlead_stomp::Settings {
    fairlead_stomp::Settings {
        common: common_settings(config, bridges),
        server: format!("Fairlead/{}", env!("CARGO_PKG_VERSION")),
        max_subscriptions: config.limits.consumers_per_channel,
        max_transactions: config.limits.channels_per_connection,
        max_unsettled: config.limits.unsettled_per_consumer,
        acknowledgement_timeout: config.timeouts.acknowledgement,
    }
}

/// The limits for detached AMQP 0-10 sessions.
pub fn detached_limits(config: &Config) -> DetachedLimits {
    let limits = &config.limits;
    DetachedLimits {
        all: limits.detached_sessions.into(),
        per_user: limits.detached_sessions_per_user.into(),
    }
}

/// Which HTTP clients need no login.
pub fn trust(config: &Config) -> Trust {
    let Management { trust_loopback, anonymous_reads, .. } = config.management;
    Trust { loopback: trust_loopback, anonymous_reads }
}

/// The settings of AMQP 0-9-1 connections.
pub fn amqp_0_9_1(config: &Config, bridges: &Bridges) -> ConnectionConfig {
    let (limits, timeouts) = (&config.limits, &config.timeouts);
    let mechanisms = if config.authentication.required {
        config.authentication.mechanisms.iter().copied().filter_map(mechanism).collect()
    } else {
        vec![SaslMechanism::Anonymous, SaslMechanism::Plain, SaslMechanism::AmqPlain]
    };
    ConnectionConfig {
        product: product(config.listeners.product, RABBITMQ_VERSION),
        mechanisms,
        allow_plain: config.authentication.plain_without_tls || !config.authentication.required,
        channel_max: limits.channels_per_connection,
        frame_max: limits.frame_size,
        initial_frame_max: limits.pre_authentication_bytes,
        heartbeat: timeouts.heartbeat_seconds,
        message_size_max: message_size(config),
        incomplete_bytes_max: limits.incomplete_message_bytes,
        unsettled_max: limits.unsettled_per_consumer,
        consumers_max: limits.consumers_per_channel,
        acknowledgement_timeout: timeouts.acknowledgement,
        unread_timeout: timeouts.unread,
        handshake_timeout: timeouts.handshake,
        readers: super::READERS,
        identity: bridges.identity_cell(),
        ..ConnectionConfig::default()
    }
}

/// The texts of the server-properties. Whatever product name is configured, they also name Fairlead.
fn product(product: Product, rabbitmq_version: &str) -> Vec<(String, String)> {
    let version = env!("CARGO_PKG_VERSION");
    let (name, shown, platform) = match product {
        Product::RabbitMq => ("RabbitMQ", rabbitmq_version, format!("Fairlead {version}")),
        Product::Fairlead => ("Fairlead", version, "Rust".to_owned()),
    };
    let information =
        format!("Fairlead {version}, a message broker compatible with RabbitMQ {rabbitmq_version}");
    [
        ("product", name.to_owned()),
        ("version", shown.to_owned()),
        ("platform", platform),
        ("information", information),
    ]
    .map(|(name, text)| (name.to_owned(), text))
    .into()
}

fn mechanism(mechanism: Mechanism) -> Option<SaslMechanism> {
    match mechanism {
        Mechanism::Plain => Some(SaslMechanism::Plain),
        Mechanism::AmqPlain => Some(SaslMechanism::AmqPlain),
        Mechanism::Anonymous => Some(SaslMechanism::Anonymous),
        Mechanism::External => Some(SaslMechanism::External),
        // Only AMQP 0-10 clients know these mechanisms.
        Mechanism::ScramSha1 | Mechanism::ScramSha256 | Mechanism::ScramSha512 => None,
    }
}
