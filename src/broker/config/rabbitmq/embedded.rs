//! Translates the `rabbitmq.conf` inside a RabbitmqCluster into the `spec.config` of a BrokerCluster.
//!
//! The operator owns the ports, files and logins there, and nothing may depend on the machine that runs the conversion.

use super::conf::{Setting, Settings, lines, parse_line};
use super::draft::{Draft, PRESET};
use super::listeners::Ports;
use crate::config::yaml::node::{Node, Value};
use crate::config::yaml::problem::Place;
use crate::config::{self, Overrides, Problem};
use serde_json::{Map, Value as Json};
use std::path::Path;

/// Reasons, each with the prefixes of the keys that it refuses.
const REFUSED: [(&str, &str); 6] = [
    (
        "the operator sets the ports and certificates; see spec.protocols and spec.tls",
        "listeners. ssl_ management.tcp.ip management.tcp.port management.ssl. management.listener. prometheus.tcp. \
         mqtt.listeners. stomp.listeners. web_mqtt. web_stomp.",
    ),
    (
        "import the file with `kubectl fairlead definitions import`",
        "load_definitions management.load_definitions definitions.",
    ),
    (
        "translate it with `fairlead convert-config`, and keep `internal` in spec.config.auth_backends.order",
        "auth_backends. auth_cache. auth_http. auth_ldap.",
    ),
    ("declare a Vhost and a User instead", "default_vhost default_permissions. default_user_tags."),
    ("set a size in spec.config.journal.stop_publishers_below", "disk_free_limit.relative"),
    ("the broker has no user guest unless you declare a User", "loopback_users"),
];

/// The result of a translation.
#[derive(Default)]
pub struct Embedded {
    /// The values for `spec.config`, or null.
    pub config: Json,
    /// The value of `default_user`.
    pub user: Option<String>,
    /// The value of `default_pass`.
    pub password: Option<String>,
    /// The keys that are harmless to ignore.
    pub ignored: Vec<Problem>,
    /// The other keys and lines that were left out.
    pub refused: Vec<Problem>,
}

impl Embedded {
    /// Translates the text of `field`, for a broker with these protocols beside AMQP.
    pub fn translate(field: &str, text: &str, protocols: &[&str]) -> Embedded {
        let (mut result, mut settings) = (Embedded::default(), Settings::default());
        for (place, line) in lines(Path::new(field), text) {
            let parsed = if line.contains("$(") {
                Err("an environment variable is not supported, expected its value".to_owned())
            } else {
                parse_line(line)
            };
            match parsed {
                Ok((key, value)) => result.sort(Setting { key: key.to_owned(), value, place }, &mut settings),
                Err(message) => result.refused.push(Problem { place, key: String::new(), message }),
            }
        }
        let [mqtt, stomp] = ["mqtt", "stomp"].map(|name| protocols.contains(&name));
        let ports = Ports { management: true, metrics: true, mqtt, stomp, web_mqtt: false, web_stomp: false };
        let translation = super::translate(Draft::new(settings), ports);
        let loaded = config::load(&Overrides { rabbitmq: Some(translation.clone()), ..Overrides::default() });
        result.ignored.extend(translation.ignored);
        result.refused.extend(translation.refused);
        result.refused.extend(loaded.err().into_iter().flat_map(|error| error.problems));
        let omitted: Vec<_> = result.refused.iter().map(|it| it.place.clone()).chain([PRESET]).collect();
        result.config = to_json(&translation.tree, &omitted);
        result
    }

    /// Handles a key that has another meaning on Kubernetes, and adds any other to `settings`.
    fn sort(&mut self, setting: Setting, settings: &mut Settings) {
        let refusal = REFUSED.iter().find(|(_, keys)| keys.split(' ').any(|it| setting.key.starts_with(it)));
        match (setting.key.as_str(), refusal) {
            (_, Some((reason, _))) => self.refused.push(setting.problem(*reason)),
            _ if setting.value.starts_with("encrypted:") => {
                self.refused
                    .push(setting.problem("encrypted values are not supported, expected the plain value"));
            }
            ("default_user", _) => self.user = Some(setting.value),
            ("default_pass", _) => self.password = Some(setting.value),
            (key, _) if key.starts_with("cluster_formation.") => {
                self.ignored.push(setting.problem("the operator forms the cluster"));
            }
            (key, _) => settings.set(key, &setting.value, setting.place),
        }
    }
}

/// Converts a tree without the values from the `omitted` places. Returns null if nothing remains.
fn to_json(node: &Node, omitted: &[Place]) -> Json {
    match &node.value {
        Value::Map(entries) => {
            let fields = entries.iter().map(|entry| (entry.key.clone(), to_json(&entry.node, omitted)));
            let fields: Map<_, _> = fields.filter(|(_, value)| !value.is_null()).collect();
            if fields.is_empty() { Json::Null } else { fields.into() }
        }
        _ if omitted.contains(&node.place) => Json::Null,
        Value::Null => Json::Null,
        Value::Boolean(value) => (*value).into(),
        Value::Integer(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::Text(text) => text.as_str().into(),
        Value::List(items) => items.iter().map(|item| to_json(item, omitted)).collect(),
    }
}
