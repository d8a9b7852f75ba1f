//! One virtual host of the old or the new broker, read through the HTTP API that RabbitMQ and Fairlead share.

use super::{EXCHANGE_PREFIX, PASSWORD, RETURN_PREFIX, count, has_prefix, text, unmet};
use crate::api::{Api, CtlError, Target, segment};
use crate::objects::bridges::{name_of, wait_until_started};
use crate::objects::rows_of;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;
use ureq::http::StatusCode;

/// The exchanges that brokers and migrations have for themselves.
const OWN_EXCHANGES: [&str; 7] =
    ["qmf.", "qpid.", "amq.failover", "amq.rabbitmq.", "amq.mqtt.", "federation: ", RETURN_PREFIX];
/// RabbitMQ's queues report their statistics every 5 s, and its API caches them.
pub(super) const RABBITMQ_LAG: Duration = Duration::from_secs(12);
const FAIRLEAD_LAG: Duration = Duration::from_secs(1);

/// Queues or exchanges by name.
pub(super) type Objects = BTreeMap<String, Value>;

pub(super) struct Host {
    pub(super) api: Api,
    pub(super) vhost: String,
    /// Only for the old broker.
    overview: Value,
}

impl Host {
    pub(super) fn new(api: Api, vhost: String) -> Host {
        Host { api, vhost, overview: Value::Null }
    }

    /// Checks the login in the URL of `--old-api`. The password of the new broker is never sent there.
    pub(super) fn log_in(url: &str, cacert: Option<OsString>, vhost: String) -> Result<Host, CtlError> {
        let invalid = |problem: &str| {
            unmet(format!(
                "--old-api {problem}, expected http[s]://USER@HOST:PORT with an administrator, and the password in \
                 {PASSWORD}"
            ))
        };
        let parts = url.split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme));
        let (scheme, rest) = parts.ok_or_else(|| invalid("is not an HTTP URL"))?;
        let (login, address) = rest.rsplit_once('@').ok_or_else(|| invalid("has no user"))?;
        let mut login = percent_decode_str(login).decode_utf8_lossy().into_owned();
        if !login.contains(':') {
            login = format!("{login}:{}", std::env::var(PASSWORD).map_err(|_| invalid("has no password"))?);
        }
        let api = Api::new(&Target { url: format!("{scheme}://{address}"), user: Some(login), cacert })?;
        let host = Host::new(api, vhost);
        // Other users see only their own connections. The errors of `Api` name the options for the new broker.
        match host.user_has_tag(&["administrator", "monitoring"]) {
            Ok(true) => Ok(Host { overview: host.api.get("overview")?, ..host }),
            Ok(false) => Err(invalid("has a user who cannot see all connections")),
            Err(CtlError::Refused { status, .. }) => Err(invalid(&format!("responds with {status}"))),
            Err(CtlError::Unreachable { source, .. }) => Err(invalid(&format!("is unreachable ({source})"))),
            Err(CtlError::Handshake { source, .. }) => Err(unmet(format!(
                "--old-api: {source}; check that --old-cacert contains its CA certificate"
            ))),
            Err(error) => Err(error),
        }
    }

    /// Whether the user of the API has one of these tags. RabbitMQ before 3.9 joins the tags with commas.
    pub(super) fn user_has_tag(&self, wanted: &[&str]) -> Result<bool, CtlError> {
        let user = self.api.get("whoami")?;
        let mut tags = rows_of(&user["tags"]).iter().filter_map(Value::as_str).flat_map(|it| it.split(','));
        Ok(tags.any(|tag| wanted.contains(&tag)))
    }

    /// Whether both are one virtual host of one Fairlead. Other brokers have no data id.
    pub(super) fn is_same(&self, other: &Host) -> bool {
        let data_id =
            |host: &Host| Some(host.api.get("journal/exports").ok()?["data_id"].as_str()?.to_owned());
        self.vhost == other.vhost && data_id(self).is_some_and(|id| data_id(other) == Some(id))
    }

    /// Any other broker with this API is treated like RabbitMQ.
    pub(super) fn is_rabbitmq(&self) -> bool {
        !self.overview.is_null() && self.overview["product_name"] != "Fairlead"
    }

    pub(super) fn major_version(&self) -> u32 {
        text(&self.overview, "rabbitmq_version").split('.').next().and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    /// Whether a queue has the delivery limit and the priorities of RabbitMQ 4, which no argument or policy shows.
    pub(super) fn has_quorum_defaults(&self, queue: &Value) -> bool {
        queue["rabbitmq_4_quorum_defaults"] == true || (queue["type"] == "quorum" && self.is_rabbitmq_4())
    }

    pub(super) fn is_rabbitmq_4(&self) -> bool {
        self.is_rabbitmq() && self.major_version() >= 4
    }

    pub(super) fn has_statistics(&self) -> bool {
        self.overview["disable_stats"] != true && self.overview["rates_mode"] != "none"
    }

    pub(super) fn statistics_lag(&self) -> Duration {
        if self.is_rabbitmq() { RABBITMQ_LAG } else { FAIRLEAD_LAG }
    }

    pub(super) fn listens_for(&self, protocol: &str) -> bool {
        rows_of(&self.overview["listeners"]).iter().any(|it| text(it, "protocol").contains(protocol))
    }

    pub(super) fn path(&self, kind: &str, name: &str) -> String {
        format!("{kind}/{}/{}", segment(&self.vhost), segment(name))
    }

    fn list(&self, path: &str) -> Result<Vec<Value>, CtlError> {
        let Value::Array(rows) = self.api.get(path)? else {
            return Err(self.api.unexpected("a list was expected"));
        };
        Ok(rows)
    }

    fn by_name(&self, path: &str) -> Result<Objects, CtlError> {
        Ok(self.list(path)?.into_iter().map(|it| (name_of(&it).to_owned(), it)).collect())
    }

    pub(super) fn queues(&self) -> Result<Objects, CtlError> {
        self.by_name(&format!("queues/{}?enable_queue_totals=true", segment(&self.vhost)))
    }

    pub(super) fn exchanges(&self) -> Result<Objects, CtlError> {
        self.objects("exchanges")
    }

    pub(super) fn objects(&self, kind: &str) -> Result<Objects, CtlError> {
        self.by_name(&format!("{kind}/{}", segment(&self.vhost)))
    }

    /// The bindings, without those of the default exchange.
    pub(super) fn bindings(&self) -> Result<Vec<Value>, CtlError> {
        let all = self.list(&format!("bindings/{}", segment(&self.vhost)))?;
        Ok(all.into_iter().filter(|it| it["source"] != "").collect())
    }

    pub(super) fn bind(
        &self,
        exchange: &str,
        queue: &str,
        key: &str,
        arguments: &Value,
    ) -> Result<(), CtlError> {
        let path = format!("bindings/{}/e/{}/q/{}", segment(&self.vhost), segment(exchange), segment(queue));
        self.api.post(&path, &json!({ "routing_key": key, "arguments": arguments })).map(drop)
    }

    /// Deletes a listed binding of a queue.
    pub(super) fn unbind(&self, binding: &Value) -> Result<(), CtlError> {
        let [from, to, key] =
            ["source", "destination", "properties_key"].map(|field| segment(text(binding, field)));
        self.api.delete(&format!("bindings/{}/e/{from}/q/{to}/{key}", segment(&self.vhost))).map(drop)
    }

    /// The stored offsets of a stream by consumer name. RabbitMQ does not list them.
    pub(super) fn stored_offsets(&self, stream: &str) -> Result<BTreeMap<String, u64>, CtlError> {
        let path = format!("{}/offsets", self.path("queues", stream));
        let report = if self.is_rabbitmq() { None } else { if_revealed(self.api.get(&path))? };
        let stored = report.iter().flat_map(|it| rows_of(&it["readers"])).filter(|it| it["stored"] == true);
        Ok(stored.map(|it| (name_of(it).to_owned(), count(it, "offset"))).collect())
    }

    /// Without statistics, RabbitMQ refuses to list them.
    pub(super) fn consumers(&self) -> Result<Vec<Value>, CtlError> {
        if self.has_statistics() {
            self.list(&format!("consumers/{}", segment(&self.vhost)))
        } else {
            Ok(Vec::new())
        }
    }

    /// The chosen bridges by name, so that those of exchanges precede those of queues.
    pub(super) fn bridges(&self, is_chosen: impl Fn(&Value) -> bool) -> Result<Vec<Value>, CtlError> {
        Ok(self
            .by_name(&format!("bridges/{}", segment(&self.vhost)))?
            .into_values()
            .filter(is_chosen)
            .collect())
    }

    /// Like [`Host::bridges`], but waits for their counts, which a bridge lacks for a moment after its definition changes.
    pub(super) fn started_bridges(&self, is_chosen: impl Fn(&Value) -> bool) -> Result<Vec<Value>, CtlError> {
        match wait_until_started("set", || self.bridges(&is_chosen)) {
            Ok(()) | Err(CtlError::Unmet { .. }) => self.bridges(is_chosen),
            Err(error) => Err(error),
        }
    }

    pub(super) fn set_bridge(&self, name: &str, definition: &Value) -> Result<(), CtlError> {
        self.api.put(&self.path("bridges", name), definition).map(drop)
    }

    /// The connections that do not belong to a bridge of the migration.
    pub(super) fn connections(&self) -> Result<Vec<Value>, CtlError> {
        Ok(self.connections_and_missing_nodes()?.0)
    }

    /// RabbitMQ ignores the query, because its list always covers all nodes.
    fn connections_and_missing_nodes(&self) -> Result<(Vec<Value>, Option<String>), CtlError> {
        // Each protocol has another property for the name of a connection.
        let is_own = |connection: &Value| {
            let properties =
                connection["client_properties"].as_object().into_iter().flat_map(|it| it.values());
            let mut names = properties.chain([&connection["container_id"]]).filter_map(Value::as_str);
            names.any(|name| name.starts_with("bridge migrate."))
        };
        let (all, missing) =
            self.api.list_on_all_nodes(&format!("vhosts/{}/connections", segment(&self.vhost)))?;
        Ok((all.into_iter().filter(|it| !is_own(it)).collect(), missing))
    }

    /// Describes each of those connections, and the nodes that may have further ones.
    pub(super) fn clients(&self, broker: &str) -> Result<Vec<String>, CtlError> {
        let describe = |it: &Value| {
            format!(
                "user {} is connected to {broker} as {:?}: move the client, or add --ignore-connections",
                it["user"],
                it["user_provided_name"].as_str().unwrap_or(name_of(it))
            )
        };
        let (connections, missing) = self.connections_and_missing_nodes()?;
        let unknown = missing.map(|nodes| {
            format!(
                "nodes of {broker} do not report their clients ({nodes}): restore them, or add --ignore-connections"
            )
        });
        Ok(connections.iter().map(describe).chain(unknown).collect())
    }

    /// Describes each prepared branch of a distributed transaction. It outlives its connection, and its commit would add
    /// messages to a broker that has been retired. RabbitMQ has no such transactions.
    pub(super) fn prepared_branches(&self, broker: &str) -> Result<Vec<String>, CtlError> {
        let path = format!("branches/{}", segment(&self.vhost));
        let branches = if self.is_rabbitmq() { None } else { if_revealed(self.list(&path))? };
        let describe = |it: &Value| {
            format!("transaction branch {} is prepared on {broker}: commit it or roll it back", it["xid"])
        };
        Ok(branches.iter().flatten().map(describe).collect())
    }

    /// Deletes an object if it exists.
    pub(super) fn delete(&self, kind: &str, name: &str) -> Result<(), CtlError> {
        match self.api.delete(&self.path(kind, name)) {
            Ok(_) | Err(CtlError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// `None` if the broker does not have this, or does not show it to the user.
pub(super) fn if_revealed<T>(result: Result<T, CtlError>) -> Result<Option<T>, CtlError> {
    match result {
        Err(CtlError::Refused { status, .. }) if status.is_client_error() => Ok(None),
        result => result.map(Some),
    }
}

/// Whether a queue belongs neither to one connection nor to the broker itself.
pub(super) fn is_shared(queue: &Value) -> bool {
    !is_private(queue)
        && queue["exclusive"] != true
        && !has_prefix(queue, &["amq.", "bridge.", "federation: "])
}

/// Whether a queue ends with its connection, or holds only the state of a protocol.
pub(super) fn is_private(queue: &Value) -> bool {
    is_state(queue)
        || (queue["durable"] != true && (queue["exclusive"] == true || !queue["reserved_for"].is_null()))
}

/// Whether a queue holds MQTT's retained messages, wills or packet ids.
pub(super) fn is_state(queue: &Value) -> bool {
    queue["reserved_for"] == "state"
}

pub(super) fn is_own_exchange(exchange: &Value) -> bool {
    name_of(exchange).is_empty() || has_prefix(exchange, &OWN_EXCHANGES)
}

pub(super) fn is_stream(queue: &Value) -> bool {
    queue["type"] == "stream"
}

/// Whether a queue of the old broker collects the copies for an exchange bridge of a migration.
pub(super) fn is_buffer(queue: &Value) -> bool {
    has_prefix(queue, &["bridge."]) && name_of(queue).contains(EXCHANGE_PREFIX) && !is_parking(queue)
}

/// Whether a queue holds the undeliverable messages of a migration.
pub(super) fn is_parking(queue: &Value) -> bool {
    has_prefix(queue, &["bridge.migrate."])
}

/// The messages that no consumer can take yet: delayed messages, retries, and dead letters that wait for their target.
pub(super) fn withheld(queue: &Value) -> u64 {
    count(queue, "messages_delayed") + count(queue, "messages_dlx")
}

/// All messages of a queue, or `None` if the broker does not know their number at the moment.
pub(super) fn total(queue: &Value) -> Option<u64> {
    let is_down = ["down", "crashed", "stopped", "minority"].iter().any(|state| queue["state"] == *state);
    queue["messages"].as_u64().filter(|_| !is_down).map(|messages| messages + withheld(queue))
}

/// A setting of an object by its policy key, or null. An argument takes precedence over the policy.
pub(super) fn setting<'a>(object: &'a Value, key: &str) -> &'a Value {
    let argument = &object["arguments"][format!("x-{key}")];
    if argument.is_null() { &object["effective_policy_definition"][key] } else { argument }
}

/// The dead-letter exchange of a queue, and the routing key if its dead letters do not keep their own.
pub(super) fn dead_letter_route(queue: &Value) -> Option<(&str, Option<&str>)> {
    Some((
        setting(queue, "dead-letter-exchange").as_str()?,
        setting(queue, "dead-letter-routing-key").as_str(),
    ))
}

/// Whether a queue routes its messages again by their own keys. These include BCC keys, which no bridge receives.
pub(super) fn routes_by_own_keys(queue: &Value) -> bool {
    dead_letter_route(queue).is_some_and(|(_, key)| key.is_none())
}

/// The warning for a target queue in which the loss of BCC keys matters.
pub(super) fn hidden_keys_warning(target: &Value) -> Option<String> {
    routes_by_own_keys(target).then(|| {
        format!(
            "messages that move into queue {:?} lose their BCC keys, by which its dead letters are routed: if publishers \
             set BCC, let the queue run empty where it is",
            name_of(target)
        )
    })
}

/// Whether this many more messages and bytes stay within the limits of a queue.
pub(super) fn has_room(queue: &Value, messages: u64, bytes: u64) -> bool {
    let fits = |key: &str, qpid_key: &str, wanted: u64| {
        let (arguments, policy) = (&queue["arguments"], &queue["effective_policy_definition"]);
        let limits = [arguments[format!("x-{key}")].as_u64(), policy[key].as_u64()];
        let of_qpid = arguments[qpid_key].as_u64().filter(|limit| *limit > 0);
        limits.into_iter().flatten().chain(of_qpid).all(|limit| wanted <= limit)
    };
    messages == 0
        || (fits("max-length", "qpid.max_count", count(queue, "messages_ready") + messages)
            && fits("max-length-bytes", "qpid.max_size", count(queue, "message_bytes_ready") + bytes))
}

/// Whether a message replaces the one with the same key.
pub(super) fn keeps_last_values(queue: &Value) -> bool {
    let mut names = queue["arguments"].as_object().into_iter().flat_map(|it| it.keys());
    names.any(|name| name == "x-last-value-key" || name.starts_with("qpid.last_value_queue"))
}

/// Why a queue that has room would still lose messages if it received a backlog, and what to do about that.
pub(super) fn hazard(target: &Value) -> Option<&'static str> {
    if target["arguments"]["x-message-ttl"] == 0 || target["effective_policy_definition"]["message-ttl"] == 0
    {
        Some("would expire at once on the other broker: consume it, or raise the time to live there")
    } else if keeps_last_values(target) && count(target, "messages_ready") > 0 {
        Some("could replace newer last values on the other broker: empty the queue on one broker")
    } else {
        None
    }
}
