//! Fairlead's own definition of a bridge, which the configuration file and `/api/bridges` share.

use super::{fields, short};
use crate::remote::{Endpoint, MAX_HEARTBEAT, Material, Remote, Secret};
use crate::route::{
    Buffer, MAX_HOPS, MAX_WINDOW, PRIORITY, Place, Queue, Route, Source, SourceExchange, Target, When,
};
use fairlead_kernel::settings::EXPIRY_MAX;
use fairlead_kernel::{Origin, Value};
use schemars::JsonSchema;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The remotes of the configuration file, by name.
pub type Remotes = BTreeMap<String, Arc<Remote>>;

/// The definition of a bridge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "BridgeDefinition")]
pub struct Definition {
    /// Where messages come from.
    pub from: SourceEnd,
    /// Where messages go.
    pub to: TargetEnd,
    /// When messages are taken from a source queue. The default is `always`.
    pub when: Option<When>,
    /// A copy is dropped after this many copying hops. The default is 16.
    pub max_hops: Option<u8>,
    /// The most messages in flight, from 1 to 1,000. The default is 1,000.
    pub prefetch: Option<u32>,
    /// The priority of the bridge's consumer at the source. The default is 0.
    pub consumer_priority: Option<i32>,
    /// Whether messages keep their user id.
    pub trust_user_id: Option<bool>,
    /// Whether copies stay out of the local queues that other bridges fill from the same broker.
    pub skip_bridged_queues: Option<bool>,
    /// Whether messages enter the local target queue with their own exchange and routing key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_routing_key: Option<bool>,
    /// Whether messages wait until they fit under the length limits of the local target queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_for_room: Option<bool>,
    /// Whether the bridge is deleted when its source queue does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete_with_source: Option<bool>,
    /// Whether the source queue is a stream that is copied, with its offsets, into the local target stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_stream: Option<bool>,
    /// The records of `fairlead ctl bridges migrate`. With this field, a local target queue does not expire, and no
    /// queue of a Fairlead drops a message as a duplicate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<Map<String, Json>>,
}

/// The source of a bridge: a queue, an exchange or an address.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "BridgeSource")]
pub struct SourceEnd {
    /// The other broker. Without it, the end is in this broker.
    pub remote: Option<RemoteReference>,
    /// The virtual host of a local end. The default is the bridge's.
    pub vhost: Option<String>,
    /// The queue whose messages are moved.
    pub queue: Option<String>,
    /// Whether a missing queue is declared as durable.
    pub declare: Option<bool>,
    /// The arguments of that declaration.
    pub arguments: Option<Map<String, Json>>,
    /// The exchange whose messages are copied.
    pub exchange: Option<String>,
    /// The binding keys, or `follow` to mirror the bindings of the target exchange.
    pub keys: Option<Keys>,
    /// The limits of the queue that buffers the copies at the source.
    pub buffer: Option<Buffer>,
    /// In place of a queue or an exchange, an address of a remote with the protocol `1.0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
}

/// The target of a bridge: a queue, an exchange or an address.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "BridgeTarget")]
pub struct TargetEnd {
    /// The other broker. Without it, the end is in this broker.
    pub remote: Option<RemoteReference>,
    /// The virtual host of a local end. The default is the bridge's.
    pub vhost: Option<String>,
    /// The queue that gets the messages.
    pub queue: Option<String>,
    /// Whether a missing queue is declared as durable.
    pub declare: Option<bool>,
    /// The arguments of that declaration.
    pub arguments: Option<Map<String, Json>>,
    /// The exchange that gets the messages.
    pub exchange: Option<String>,
    /// The routing key for the exchange. The default is the key of each message.
    pub key: Option<String>,
    /// In place of a queue or an exchange, an address of a remote with the protocol `1.0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
}

/// The binding keys of a source exchange.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a list of binding keys, or \"follow\"")]
#[schemars(inline)]
pub enum Keys {
    /// These keys.
    List(Vec<String>),
    /// The word `follow`.
    Word(String),
}

/// Another broker.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum RemoteReference {
    /// The name of a remote in the configuration file. Only administrators may use these.
    Named(String),
    /// Its addresses and login.
    Inline(Box<RemoteDefinition>),
}

/// A derived implementation would not say which field is wrong.
impl<'de> Deserialize<'de> for RemoteReference {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match Json::deserialize(from)? {
            Json::String(name) => Ok(RemoteReference::Named(name)),
            json => super::from_json(&json).map(RemoteReference::Inline).map_err(D::Error::custom),
        }
    }
}

/// The addresses and the login of another broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "BridgeRemote")]
pub struct RemoteDefinition {
    /// The URLs, which are tried in turn: `amqp[s]://HOST[:PORT][/VHOST]`.
    pub urls: Vec<Secret>,
    /// `0-9-1`, `0-10` or `1.0`. The default is `0-9-1`.
    pub protocol: Option<String>,
    /// The user to log in as.
    pub user: Option<String>,
    /// The user's password.
    pub password: Option<Secret>,
    /// A file with the password.
    pub password_file: Option<PathBuf>,
    /// A PEM file with the CAs to trust. The default is those of the OS.
    pub ca_file: Option<PathBuf>,
    /// The contents of such a file.
    pub ca_pem: Option<String>,
    /// A PEM file with the client certificate.
    pub certificate_file: Option<PathBuf>,
    /// The contents of such a file.
    pub certificate_pem: Option<String>,
    /// A PEM file with the key of the client certificate.
    pub key_file: Option<PathBuf>,
    /// The contents of such a file.
    pub key_pem: Option<Secret>,
    /// The name that the broker's certificate must have, if it is not the host.
    pub server_name: Option<String>,
    /// The heartbeat interval, from 1 to 600. The default is 10.
    pub heartbeat_seconds: Option<u16>,
    /// If true, a URL that leads to this broker's own listener fails, instead of becoming a local end without a login.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refuse_self: Option<bool>,
}

fn material(fields: &str, text: Option<Secret>, file: Option<&PathBuf>) -> Result<Option<Material>, String> {
    match (text, file) {
        (Some(_), Some(_)) => Err(format!("both {fields} are given, expected at most one")),
        (text, file) => Ok(text.map(Material::Text).or(file.cloned().map(Material::File))),
    }
}

impl RemoteDefinition {
    /// Combines each URL with the other fields, which take precedence.
    ///
    /// # Errors
    /// The message names the wrong field.
    pub fn resolve(&self) -> Result<Remote, String> {
        let protocol = match self.protocol.as_deref() {
            None | Some("0-9-1") => Origin::Amqp091,
            Some("0-10") => Origin::Amqp010,
            Some("1.0") => Origin::Amqp100,
            Some(other) => return Err(format!("protocol is '{other:.20}', expected 0-9-1, 0-10 or 1.0")),
        };
        if self.heartbeat_seconds.is_some_and(|it| !(1..=MAX_HEARTBEAT).contains(&it)) {
            return Err(format!("heartbeat_seconds is out of range, expected 1 to {MAX_HEARTBEAT}"));
        }
        let endpoints = self.urls.iter().map(|url| self.endpoint(&url.0));
        Remote::new(protocol, endpoints.collect::<Result<_, _>>()?)
    }

    fn endpoint(&self, url: &str) -> Result<Endpoint, String> {
        let mut endpoint = Endpoint::parse(url)?;
        let password =
            material("password and password_file", self.password.clone(), self.password_file.as_ref())?;
        endpoint.password = password.or(endpoint.password);
        endpoint.user = self.user.clone().or(endpoint.user);
        endpoint.heartbeat = self.heartbeat_seconds.unwrap_or(endpoint.heartbeat);
        endpoint.refuses_self = self.refuse_self == Some(true);
        if endpoint.password.is_some() && endpoint.user.is_none() {
            return Err("a password is given without a user, expected both".to_owned());
        }
        let pem = |text: &Option<String>| text.clone().map(Secret);
        let authorities = material("ca_pem and ca_file", pem(&self.ca_pem), self.ca_file.as_ref())?;
        let certificate = material(
            "certificate_pem and certificate_file",
            pem(&self.certificate_pem),
            self.certificate_file.as_ref(),
        )?;
        let key = material("key_pem and key_file", self.key_pem.clone(), self.key_file.as_ref())?;
        let Some(tls) = &mut endpoint.tls else {
            let has_tls_fields = authorities.or(certificate).or(key).is_some() || self.server_name.is_some();
            return if has_tls_fields {
                Err("TLS settings are given for an amqp:// URL, expected amqps://".into())
            } else {
                Ok(endpoint)
            };
        };
        tls.authorities = authorities.or(tls.authorities.take());
        tls.certificate = certificate.or(tls.certificate.take());
        tls.key = key.or(tls.key.take());
        tls.server_name = self.server_name.clone().or(tls.server_name.take());
        if tls.key.is_some() && tls.certificate.is_none() {
            return Err("a key is given without a certificate, expected both".to_owned());
        }
        Ok(endpoint)
    }
}

fn place(
    remote: Option<&RemoteReference>,
    vhost: Option<&String>,
    own_vhost: &str,
    remotes: &Remotes,
) -> Result<Place, String> {
    match (remote, vhost) {
        (Some(_), Some(_)) => {
            Err("vhost is for local ends, expected the remote's virtual host in its URLs".to_owned())
        }
        (None, vhost) => {
            Ok(Place::Local(short("vhost", vhost.map_or(own_vhost, |it| it).to_owned(), false)?))
        }
        (Some(RemoteReference::Inline(remote)), None) => {
            Ok(Place::Remote(Arc::new(remote.resolve().map_err(|error| format!("remote: {error}"))?)))
        }
        (Some(RemoteReference::Named(name)), None) => {
            let names = || remotes.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            let missing = || format!("remote is not one of the names in bridges.remotes: [{}]", names());
            remotes.get(name).cloned().map(Place::Remote).ok_or_else(missing)
        }
    }
}

fn queue(name: &str, declare: Option<bool>, arguments: Option<&Map<String, Json>>) -> Result<Queue, String> {
    if arguments.is_some() && declare != Some(true) {
        return Err("arguments are given without declare, expected declare: true".to_owned());
    }
    let arguments = arguments.map(|it| fields::arguments("arguments", it)).transpose()?.unwrap_or_default();
    Ok(Queue {
        name: short("queue", name.to_owned(), false)?,
        declare: (declare == Some(true)).then_some(arguments),
    })
}

const ONE_KIND: &str = "expected exactly one of queue and exchange, or an address";

fn address(address: &str, has_other_fields: bool) -> Result<String, String> {
    if has_other_fields {
        return Err("address is given with fields of a queue or an exchange, expected only remote".to_owned());
    }
    short("address", address.to_owned(), false)
}

impl SourceEnd {
    fn source(&self) -> Result<Source, String> {
        if let Some(given) = &self.address {
            let others = SourceEnd { remote: None, address: None, ..self.clone() };
            return address(given, others != SourceEnd::default()).map(Source::Address);
        }
        let exchange = match (&self.queue, &self.exchange) {
            (Some(_), None) if self.keys.is_some() || self.buffer.is_some() => {
                return Err("keys and buffer are for an exchange, expected neither with a queue".to_owned());
            }
            (Some(name), None) => {
                return queue(name, self.declare, self.arguments.as_ref()).map(Source::Queue);
            }
            (None, Some(_)) if self.declare == Some(true) || self.arguments.is_some() => {
                return Err(
                    "declare and arguments are for a queue, expected neither with an exchange".to_owned()
                );
            }
            (None, Some(name)) => short("exchange", name.clone(), false)?,
            _ => return Err(ONE_KIND.to_owned()),
        };
        let keys = match &self.keys {
            Some(Keys::Word(word)) if word == "follow" => None,
            Some(Keys::List(keys)) if !keys.is_empty() => {
                Some(keys.iter().map(|key| short("a key", key.clone(), true)).collect::<Result<_, _>>()?)
            }
            _ => {
                return Err(
                    "keys is missing or invalid, expected a list of binding keys, or \"follow\"".to_owned()
                );
            }
        };
        let buffer = self.buffer.clone().unwrap_or_default();
        if buffer.queue_type.as_deref().is_some_and(|it| !["classic", "quorum"].contains(&it)) {
            return Err("buffer.queue_type is unknown, expected classic or quorum".to_owned());
        }
        if buffer.expires_ms.max(buffer.message_ttl_ms) > EXPIRY_MAX.unsigned_abs() {
            return Err(
                "a time of the buffer is too long, expected at most ten years, or 0 for no limit".to_owned()
            );
        }
        Ok(Source::Exchange(SourceExchange { name: exchange, keys, buffer, declare: None }))
    }
}

impl TargetEnd {
    fn target(&self) -> Result<Target, String> {
        if let Some(given) = &self.address {
            let others = TargetEnd { remote: None, address: None, ..self.clone() };
            return address(given, others != TargetEnd::default()).map(Target::Address);
        }
        match (&self.queue, &self.exchange) {
            (Some(_), None) if self.key.is_some() => {
                Err("key is for an exchange, expected none with a queue".to_owned())
            }
            (Some(name), None) => queue(name, self.declare, self.arguments.as_ref()).map(Target::Queue),
            (None, Some(_)) if self.declare == Some(true) || self.arguments.is_some() => {
                Err("declare and arguments are for a queue, expected neither with an exchange".to_owned())
            }
            (None, Some(name)) => {
                let key = self.key.clone().map(|key| short("key", key, true)).transpose()?;
                Ok(Target::Exchange { name: Some(short("exchange", name.clone(), true)?), key })
            }
            _ => Err(ONE_KIND.to_owned()),
        }
    }
}

impl Definition {
    /// The route of a bridge in this virtual host.
    ///
    /// # Errors
    /// The message names the wrong field.
    pub fn route(&self, vhost: &str, remotes: &Remotes) -> Result<Route, String> {
        let Definition { from, to, .. } = self;
        let source = place(from.remote.as_ref(), from.vhost.as_ref(), vhost, remotes)
            .and_then(|it| Ok((it, from.source()?)));
        let target = place(to.remote.as_ref(), to.vhost.as_ref(), vhost, remotes)
            .and_then(|it| Ok((it, to.target()?)));
        let mut route = Route::new(
            source.map_err(|it| format!("from: {it}"))?,
            target.map_err(|it| format!("to: {it}"))?,
        );
        if let (Some(true), Target::Queue(Queue { declare: Some(arguments), .. })) =
            (self.copy_stream, &mut route.target)
            && arguments.iter().all(|(name, _)| name != "x-queue-type")
        {
            arguments.push(("x-queue-type".to_owned(), Value::Text("stream".to_owned())));
        }
        let (window, max_hops) = (self.prefetch.unwrap_or(MAX_WINDOW), self.max_hops.unwrap_or(MAX_HOPS));
        if !(1..=MAX_WINDOW).contains(&window) {
            return Err(format!("prefetch is {window}, expected 1 to {MAX_WINDOW}"));
        }
        if max_hops == 0 {
            return Err("max_hops is 0, expected 1 to 255".to_owned());
        }
        let priority = self.consumer_priority.filter(|priority| *priority != 0);
        Route {
            when: self.when.unwrap_or_default(),
            window,
            max_hops,
            consumer_arguments: priority
                .map(|it| (PRIORITY.to_owned(), Value::Int32(it)))
                .into_iter()
                .collect(),
            trust_user_id: self.trust_user_id == Some(true),
            skip_bridged_queues: self.skip_bridged_queues == Some(true),
            keep_routing_key: self.keep_routing_key == Some(true),
            wait_for_room: self.wait_for_room == Some(true),
            delete_with_source: self.delete_with_source == Some(true),
            copy_stream: self.copy_stream == Some(true),
            is_migration: self.migration.is_some() && self.from.queue.is_some(),
            ..route
        }
        .checked()
    }

    /// Whether an end names a remote of the configuration file.
    pub(crate) fn names_remote(&self) -> bool {
        [&self.from.remote, &self.to.remote]
            .into_iter()
            .any(|it| matches!(it, Some(RemoteReference::Named(_))))
    }
}
