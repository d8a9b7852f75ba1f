//! Writes definitions in the form that RabbitMQ imports.

use super::existing::{Existing, alike, alike_exchanges};
use super::read::{OWN_FORMAT, OWN_LIMITS, RESERVED};
use crate::api::{RABBITMQ_VERSION, policies, restrictions, users};
use crate::parameters::{self, HOST_LIMITS, Parameter};
use crate::to_json;
use fairlead_amqp_0_9_1::translate::{Declared, declared_exchange, declared_queue};
use fairlead_arguments::is_in_force;
use fairlead_engine::administration::{Administration, UserReport, VirtualHostReport};
use fairlead_engine::report::{ExchangeReport, QueueReport, Source};
use fairlead_kernel::settings::{Argument, Destination, QueueKind};
use fairlead_kernel::topology::is_predeclared;
use serde_json::{Value, json};
use std::collections::HashSet;

/// What an import reads of each kind.
const POLICY: [&str; 6] = ["vhost", "name", "pattern", "apply-to", "definition", "priority"];
const QUEUE: [&str; 5] = ["vhost", "name", "durable", "auto_delete", "arguments"];
const EXCHANGE: [&str; 7] = ["vhost", "name", "type", "durable", "auto_delete", "internal", "arguments"];
const BINDING: [&str; 6] = ["vhost", "source", "destination", "destination_type", "routing_key", "arguments"];

/// The object without what an import does not read. In definitions of one virtual host, that is not named.
fn only(mut object: Value, names: &[&str], of_host: bool) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|name, _| names.contains(&name.as_str()) && !(of_host && name == "vhost"));
    }
    object
}

/// The JSON of an export. It is written one object at a time, because a tree of it would be many times as large.
struct Export {
    json: String,
    /// What an import would not create as it is now, because RabbitMQ's form cannot say it.
    incomplete: Vec<String>,
}

impl Export {
    fn section<T>(
        &mut self,
        name: &str,
        items: impl IntoIterator<Item = T>,
        mut object: impl FnMut(T, &mut Vec<String>) -> Value,
    ) {
        self.json += &format!(",\"{name}\":[");
        for (index, item) in items.into_iter().enumerate() {
            self.json.extend((index > 0).then_some(','));
            self.json += &object(item, &mut self.incomplete).to_string();
        }
        self.json.push(']');
    }
}

/// All definitions, or those of one virtual host. Exclusive queues are not among them, because they belong to a
/// connection.
pub(super) fn export(
    source: &dyn Source,
    administration: &dyn Administration,
    vhost: Option<&str>,
) -> String {
    let of_host = vhost.is_some();
    let is_wanted = |of: &str| vhost.is_none_or(|vhost| vhost == of);
    let mut head = json!({ "rabbit_version": RABBITMQ_VERSION, "rabbitmq_version": RABBITMQ_VERSION, "product_name": "Fairlead", "product_version": env!("CARGO_PKG_VERSION"), OWN_FORMAT: 2 }).to_string();
    head.pop();
    let mut export = Export { json: head, incomplete: Vec::new() };

    let exchanges =
        source.exchanges().into_iter().filter(|one| is_wanted(&one.vhost) && !is_predeclared(&one.name));
    export.section("exchanges", exchanges, |one, incomplete| {
        only(exchange(&one, incomplete), &EXCHANGE, of_host)
    });

    let mut queues = source.queues();
    queues.retain(|one| {
        is_wanted(&one.vhost) && one.settings.exclusive.is_none() && !one.name.starts_with(RESERVED)
    });
    let hosts = administration.virtual_hosts();
    let quorum_hosts: HashSet<_> =
        hosts.iter().filter(|it| it.default_queue_type == QueueKind::Quorum).map(|it| &it.name).collect();
    export.section("queues", &queues, |one, incomplete| {
        only(queue(one, quorum_hosts.contains(&one.vhost), incomplete), &QUEUE, of_host)
    });

    let names: HashSet<_> = queues.iter().map(|one| (&*one.vhost, &*one.name)).collect();
    let bindings = source.bindings().into_iter().filter(|one| {
        let to = match &one.binding.destination {
            Destination::Queue(name) => names.contains(&(&*one.vhost, name.as_str())),
            Destination::Exchange(_) => is_wanted(&one.vhost),
        };
        to && !one.binding.source.is_empty()
    });
    export.section("bindings", bindings, |one, _| only(to_json::binding(&one), &BINDING, of_host));
    let policies = administration.policies().into_iter().filter(|one| is_wanted(&one.vhost));
    export.section("policies", policies, |one, _| only(policies::policy(&one), &POLICY, of_host));
    let parameters = parameters::list(administration).into_iter().filter(|one| is_wanted(&one.vhost));
    export.section("parameters", parameters, |one, _| parameter(&one));
    if !of_host {
        export.section("vhosts", &hosts, |one, _| host(one));
        add_administered(&mut export, administration);
    }
    let incomplete = std::mem::take(&mut export.incomplete);
    export.section("incomplete", incomplete, |line, _| line.into());
    export.json + "}"
}

fn pairs<'a>(arguments: impl Iterator<Item = &'a Argument>) -> Vec<(String, fairlead_kernel::Value)> {
    arguments.map(|it| (it.name.clone(), it.value.clone())).collect()
}

/// AMQP 0-10 stores RabbitMQ's arguments without checking them or acting on them. An import would put them into force, so
/// they are left out.
fn queue(report: &QueueReport, has_quorum_default: bool, incomplete: &mut Vec<String>) -> Value {
    let QueueReport { vhost, name, settings, .. } = report;
    let mut arguments = pairs(settings.arguments.iter().filter(|argument| is_in_force(argument, settings)));
    if has_quorum_default
        && settings.kind == QueueKind::Classic
        && arguments.iter().all(|(name, _)| name != "x-queue-type")
    {
        arguments.push(("x-queue-type".to_owned(), fairlead_kernel::Value::Text("classic".to_owned())));
    }
    let declared = Declared {
        name,
        vhost,
        durable: settings.durable,
        auto_delete: settings.auto_delete,
        arguments: &arguments,
    };
    if !declared_queue(&declared).is_ok_and(|copy| alike(&copy, settings)) {
        incomplete.push(format!("some settings of queue '{name}' in virtual host '{vhost}'"));
    }
    let mut object = to_json::queue(report, "");
    object["arguments"] = to_json::map(&arguments);
    object
}

fn exchange(report: &ExchangeReport, incomplete: &mut Vec<String>) -> Value {
    let ExchangeReport { vhost, name, settings, .. } = report;
    let is_in_force = |argument: &&Argument| match argument.name.as_str() {
        "alternate-exchange" => {
            settings.alternate.is_some()
                && argument.value.as_bytes() == settings.alternate.as_deref().map(str::as_bytes)
        }
        "hash-header" => settings.hash_header.is_some(),
        _ => true,
    };
    let arguments = pairs(settings.arguments.iter().filter(is_in_force));
    let declared = Declared {
        name,
        vhost,
        durable: settings.durable,
        auto_delete: settings.auto_delete,
        arguments: &arguments,
    };
    if !declared_exchange(&declared, settings.kind, settings.internal)
        .is_ok_and(|copy| alike_exchanges(&copy, settings))
    {
        incomplete.push(format!("some settings of exchange '{name}' in virtual host '{vhost}'"));
    }
    let mut object = to_json::exchange(report);
    object["arguments"] = to_json::map(&arguments);
    object
}

fn host(host: &VirtualHostReport) -> Value {
    let VirtualHostReport { name, description, tags, default_queue_type, protected } = host;
    let mut metadata = json!({ "description": description, "tags": tags });
    if *default_queue_type == QueueKind::Quorum {
        metadata["default_queue_type"] = "quorum".into();
    }
    if *protected {
        metadata["protected_from_deletion"] = true.into();
    }
    json!({ "name": name, "description": description, "tags": tags, "metadata": metadata })
}

/// Adds users, permissions and global parameters.
fn add_administered(export: &mut Export, administration: &dyn Administration) {
    let (limits, existing) = (restrictions::limits(administration), Existing::of(administration));
    export.section("users", administration.users(), |one: UserReport, incomplete| {
        let mut user = users::user(&one, &limits);
        set_own_limits_apart(&mut user, "limits", ["max-connections", "max-channels"]);
        // An empty hash would remove the password when the file is imported.
        if let (None, Some(fields)) = (one.password_hash, user.as_object_mut()) {
            fields.retain(|_, value| !value.is_null());
            incomplete.push(format!("the password of user '{}'", one.name));
        }
        if existing.is_unrestricted(&one.name, administration) {
            incomplete.push(format!("the right of user '{}' to do everything", one.name));
        }
        user
    });
    export.section("permissions", administration.permissions(), |one, _| users::permission(&one));
    export.section("topic_permissions", administration.topic_permissions(), |one, _| json!(one));
    let parameters = parameters::global::list(administration);
    export.section("global_parameters", parameters.as_array().into_iter().flatten(), |one, _| one.clone());
}

fn parameter(parameter: &Parameter) -> Value {
    let mut object = json!(parameter);
    if parameter.component == HOST_LIMITS {
        set_own_limits_apart(&mut object, "value", ["max-connections", "max-queues"]);
    }
    object
}

/// RabbitMQ refuses a file with a limit that it does not know, but ignores an unknown field.
fn set_own_limits_apart(object: &mut Value, field: &str, of_rabbitmq: [&str; 2]) {
    let Value::Object(limits) = std::mem::replace(&mut object[field], json!({})) else { return };
    for (name, value) in limits {
        let place = if of_rabbitmq.contains(&name.as_str()) { field } else { OWN_LIMITS };
        object[place][name] = value;
    }
}
