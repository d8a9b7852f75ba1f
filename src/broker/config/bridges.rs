//! The section `bridges`: other brokers, the routes to and from them, and what clients may define.

use crate::config::yaml::node::Value;
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{
    Parsed, Secret, boolean, choice, duration, integer, key, kind, name, secret, size, text, unexpected,
};
use fairlead_bridge::definition::native::{
    Definition, Keys, RemoteDefinition, RemoteReference, Remotes, SourceEnd, TargetEnd,
};
use fairlead_bridge::ends::AllowedHost;
use fairlead_bridge::remote::{self, Endpoint, MAX_HEARTBEAT, Remote};
use fairlead_bridge::route::{Buffer, MAX_WINDOW, When};
use fairlead_bridge::service::{ConfiguredBridge, is_reserved};
use fairlead_kernel::Origin;
use ipnet::IpNet;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const MAX_IDENTITY_BYTES: usize = 64;
const TEN_YEARS: Duration = Duration::from_secs(3650 * 86_400);
const WHEN: [(&str, When); 3] =
    [("always", When::Always), ("consumers", When::Consumers), ("once", When::Once)];

/// The configuration of the bridges.
#[derive(Clone, Debug, PartialEq)]
pub struct Bridges {
    /// The name by which other brokers recognise this one, if it is not the generated one.
    pub identity: Option<String>,
    /// The hosts that bridges may connect to.
    pub allowed_hosts: Vec<AllowedHost>,
    /// The directory of the files that definitions from clients may name.
    pub files: Option<PathBuf>,
    /// The file with the key for stored passwords.
    pub key_file: Option<PathBuf>,
    /// Whether administrators of tokens and backends may own bridges.
    pub outlive_logins: bool,
    /// Whether the bridges of the definitions file start without being resumed.
    pub start_imported: bool,
    /// The addresses of the qpidd brokers that may propagate bindings.
    pub qpid_peers: Vec<IpNet>,
    /// Other brokers by name.
    pub remotes: Remotes,
    /// The bridges.
    pub routes: Vec<ConfiguredBridge>,
}

impl Bridges {
    pub(super) fn read(section: &Section, max_bridges: usize) -> Bridges {
        let path = |key| section.optional(key, text).filter(|path| !path.is_empty()).map(PathBuf::from);
        let remotes: Remotes = section.named_sections("remotes", read_remote).into_iter().collect();
        let places = RefCell::new(BTreeMap::new());
        let routes = section.items("routes", &["vhost", "name"], |item| {
            let route = read_route(item, &remotes)?;
            if let Some(first) = places.borrow_mut().insert(route.key.clone(), item.place_of("name").clone())
            {
                item.second("name", &format!("bridge {:?}", route.key.1), &first);
            }
            Some(route)
        });
        if routes.len() > max_bridges {
            section.fault(
                "routes",
                format!("{} routes, expected at most {max_bridges} (limits.bridges)", routes.len()),
            );
        }
        Bridges {
            identity: section.optional("identity", identity).filter(|identity| !identity.is_empty()),
            allowed_hosts: section.values("allowed_hosts", |value| text(value)?.parse()),
            files: path("files"),
            key_file: path("key_file"),
            outlive_logins: section.required("outlive_logins", boolean),
            start_imported: section.required("start_imported", boolean),
            qpid_peers: section.values("qpid_peers", network),
            remotes,
            routes: routes.into_iter().flatten().collect(),
        }
    }
}

/// The identity is part of queue names and of comma-separated traces.
fn identity(value: &Value) -> Parsed<String> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    let identity =
        Some(text(value)?).filter(|it| it.len() <= MAX_IDENTITY_BYTES && it.chars().all(is_allowed));
    identity.ok_or_else(|| {
        unexpected(value, &format!("at most {MAX_IDENTITY_BYTES} letters, digits, '-', '_' and '.'"))
    })
}

fn network(value: &Value) -> Parsed<IpNet> {
    let given = text(value)?;
    let network = given.parse().or_else(|_| given.parse::<IpAddr>().map(IpNet::from));
    network.map_err(|_| unexpected(value, "an IP address or a network, such as 10.0.0.0/8"))
}

/// A list of URLs, as the lines of one secret, because a URL may contain a password.
fn urls(value: &Value) -> Parsed<Secret> {
    let lines: Vec<Secret> = match value {
        Value::List(items) => items.iter().map(|item| secret(&item.value)).collect::<Parsed<_>>()?,
        other => return Err(format!("{}, expected a list of URLs", kind(other))),
    };
    let lines: Vec<_> = lines.iter().map(Secret::reveal).collect();
    secret(&Value::Text(lines.join("\n"))).map_err(|_| "an empty list, expected at least one URL".to_owned())
}

/// YAML reads an unquoted 1.0 as a number.
fn protocol(value: &Value) -> Parsed<&'static str> {
    match value {
        Value::Float(1.0) | Value::Integer(1) => Ok("1.0"),
        _ => choice(&[("0-9-1", "0-9-1"), ("0-10", "0-10"), ("1.0", "1.0")])(value),
    }
}

fn read_remote(section: &Section) -> Arc<Remote> {
    let path = |key| section.optional(key, text).map(PathBuf::from);
    let to_secret = |text: &str| remote::Secret(text.to_owned());
    let definition = RemoteDefinition {
        urls: section.required_secret("urls", urls).reveal().lines().map(to_secret).collect(),
        protocol: section.optional("protocol", protocol).map(str::to_owned),
        user: section.optional("user", name),
        password: section
            .has("password")
            .then(|| to_secret(section.required_secret("password", secret).reveal())),
        password_file: path("password_file"),
        ca_file: path("ca_file"),
        certificate_file: path("certificate_file"),
        key_file: path("key_file"),
        server_name: section.optional("server_name", name),
        heartbeat_seconds: section.optional("heartbeat_seconds", integer(1..=MAX_HEARTBEAT)),
        ..RemoteDefinition::default()
    };
    let remote = definition.resolve().unwrap_or_else(|error| {
        if !definition.urls.is_empty() {
            section.fault("urls", error);
        }
        // The placeholder keeps the routes from reporting an unknown name as well.
        Remote {
            protocol: Origin::Amqp091,
            endpoints: vec![Endpoint::new(String::new(), 0)],
            is_configured: true,
        }
    });
    Arc::new(Remote { is_configured: true, ..remote })
}

fn read_route(item: &Section, remotes: &Remotes) -> Option<ConfiguredBridge> {
    let problems = item.problem_count();
    let (vhost, own_name) =
        (item.optional("vhost", name).unwrap_or_else(|| "/".to_owned()), item.required("name", name));
    if is_reserved(&own_name) {
        item.fault("name", "a reserved prefix, expected neither 'federation:' nor 'qpid:'");
    }
    let definition = Definition {
        from: item.section("from", read_source),
        to: item.section("to", read_target),
        when: item.optional("when", choice(&WHEN)),
        max_hops: item.optional("max_hops", integer(1..=u8::MAX)),
        prefetch: item.optional("prefetch", integer(1..=MAX_WINDOW)),
        consumer_priority: item.optional("consumer_priority", integer(i32::MIN..=i32::MAX)),
        trust_user_id: item.optional("trust_user_id", boolean),
        skip_bridged_queues: item.optional("skip_bridged_queues", boolean),
        keep_routing_key: item.optional("keep_routing_key", boolean),
        wait_for_room: item.optional("wait_for_room", boolean),
        copy_stream: item.optional("copy_stream", boolean),
        // The broker cannot delete a route from its configuration file.
        delete_with_source: None,
        migration: None,
    };
    // A wrong value counts as a missing one, which would cause a second, misleading error.
    if item.problem_count() > problems {
        return None;
    }
    let route = definition.route(&vhost, remotes).map_err(|error| item.fault_as_whole(error)).ok()?;
    Some(ConfiguredBridge { key: (vhost.into(), own_name.into()), definition, route })
}

fn read_source(end: &Section) -> SourceEnd {
    let buffer = end.section("buffer", read_buffer);
    SourceEnd {
        remote: end.optional("remote", name).map(RemoteReference::Named),
        vhost: end.optional("vhost", name),
        queue: end.optional("queue", name),
        address: end.optional("address", name),
        declare: end.optional("declare", boolean),
        arguments: read_arguments(end),
        exchange: end.optional("exchange", name),
        keys: end.optional("keys", keys),
        buffer: end.has("buffer").then_some(buffer),
    }
}

fn read_target(end: &Section) -> TargetEnd {
    TargetEnd {
        remote: end.optional("remote", name).map(RemoteReference::Named),
        vhost: end.optional("vhost", name),
        queue: end.optional("queue", name),
        address: end.optional("address", name),
        declare: end.optional("declare", boolean),
        arguments: read_arguments(end),
        exchange: end.optional("exchange", key),
        key: end.optional("key", key),
    }
}

fn read_buffer(buffer: &Section) -> Buffer {
    let default = Buffer::default();
    let milliseconds = |value: &Value| match value {
        Value::Integer(_) => integer(0..=u64::MAX)(value),
        other => duration(Duration::ZERO..=TEN_YEARS)(other)
            .map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
    };
    Buffer {
        max_bytes: buffer.optional("max_bytes", size(0..=1 << 50)).unwrap_or(default.max_bytes),
        expires_ms: buffer.optional("expires_ms", milliseconds).unwrap_or(default.expires_ms),
        message_ttl_ms: buffer.optional("message_ttl_ms", milliseconds).unwrap_or(default.message_ttl_ms),
        queue_type: buffer.optional("queue_type", name),
    }
}

fn keys(value: &Value) -> Parsed<Keys> {
    match value {
        Value::List(items) => {
            items.iter().map(|item| key(&item.value)).collect::<Parsed<_>>().map(Keys::List)
        }
        Value::Text(word) if word == "follow" => Ok(Keys::Word(word.clone())),
        other => Err(unexpected(other, "a list of binding keys, or follow")),
    }
}

fn read_arguments(end: &Section) -> Option<serde_json::Map<String, serde_json::Value>> {
    let arguments = end.free("arguments", |_, value| match value {
        Value::Boolean(flag) => Ok((*flag).into()),
        Value::Integer(number) => Ok((*number).into()),
        Value::Text(text) => Ok(text.as_str().into()),
        other => Err(unexpected(other, "a string, a whole number, true or false")),
    })?;
    end.has("arguments").then(|| arguments.into_iter().collect())
}
