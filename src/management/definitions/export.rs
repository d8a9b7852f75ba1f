//! Writes definitions in the form that RabbitMQ imports.

use super::existing::{Difference, Existing};
use super::read::{Definitions, OWN_LIMITS};
use crate::api::{RABBITMQ_VERSION, policies, restrictions, subject, users};
use crate::parameters::{self, HOST_LIMITS, Parameter};
use crate::to_json;
use fairlead_engine::administration::{Administration, Command};
use fairlead_engine::report::{QueueReport, Source};
use fairlead_kernel::settings::Destination;
use fairlead_kernel::topology::is_predeclared;
use serde_json::{Value, json};
use std::collections::HashSet;

/// The beginning of names that the broker has made. They cannot be declared.
const RESERVED: &str = "amq.";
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

/// All definitions, or those of one virtual host. Exclusive queues are not among them, because they belong to a
/// connection.
pub(super) fn export(source: &dyn Source, administration: &dyn Administration, vhost: Option<&str>) -> Value {
    let of_host = vhost.is_some();
    let is_wanted = |of: &str| vhost.is_none_or(|vhost| vhost == of);
    let exchanges = source.exchanges();
    let exchanges = exchanges.iter().filter(|one| is_wanted(&one.vhost) && !is_predeclared(&one.name));
    let queues = source.queues();
    let is_kept = |one: &&QueueReport| {
        is_wanted(&one.vhost) && one.settings.exclusive.is_none() && !one.name.starts_with(RESERVED)
    };
    let queues: Vec<_> = queues.iter().filter(is_kept).collect();
    let names: HashSet<_> = queues.iter().map(|one| (&*one.vhost, &*one.name)).collect();
    let bindings = source.bindings();
    let bindings = bindings.iter().filter(|one| {
        let to = match &one.binding.destination {
            Destination::Queue(name) => names.contains(&(&*one.vhost, name.as_str())),
            Destination::Exchange(_) => is_wanted(&one.vhost),
        };
        to && !one.binding.source.is_empty()
    });
    let policies = administration.policies();
    let policies = policies.iter().filter(|one| is_wanted(&one.vhost));
    let mut all = json!({
        "rabbit_version": RABBITMQ_VERSION,
        "rabbitmq_version": RABBITMQ_VERSION,
        "product_name": "Fairlead",
        "product_version": env!("CARGO_PKG_VERSION"),
        "policies": policies.map(|one| only(policies::policy(one), &POLICY, of_host)).collect::<Value>(),
        "queues": queues.iter().map(|one| only(to_json::queue(one, ""), &QUEUE, of_host)).collect::<Value>(),
        "exchanges": exchanges.map(|one| only(to_json::exchange(one), &EXCHANGE, of_host)).collect::<Value>(),
        "bindings": bindings.map(|one| only(to_json::binding(one), &BINDING, of_host)).collect::<Value>(),
    });
    let parameters = parameters::list(administration);
    all["parameters"] = parameters.iter().filter(|one| is_wanted(&one.vhost)).map(parameter).collect();
    if !of_host {
        add_administered(&mut all, administration);
    }
    all["incomplete"] = incomplete(&all, vhost, &Existing::of(source, administration), administration).into();
    all
}

/// What an import of these definitions would not make as it is now, because RabbitMQ's form cannot say it.
fn incomplete(
    all: &Value,
    vhost: Option<&str>,
    existing: &Existing,
    administration: &dyn Administration,
) -> Vec<String> {
    let lacking = |command: &Command| match command {
        Command::PutUser { secret: None, .. } => Some(format!("the password of {}", subject(command))),
        _ => (existing.difference(command) == Difference::Fixed)
            .then(|| format!("some settings of {}", subject(command))),
    };
    let implied = |command: &Command| match command {
        Command::PutUser { name, .. } if existing.is_unrestricted(name, administration) => {
            Some(format!("the right of user '{name}' to do everything"))
        }
        _ => None,
    };
    match Definitions::read(all.to_string().as_bytes(), vhost) {
        Ok(definitions) => {
            definitions.commands.iter().flat_map(|it| [lacking(it), implied(it)]).flatten().collect()
        }
        Err(fault) => vec![fault.to_string()],
    }
}

/// Adds virtual hosts, users, permissions and global parameters.
fn add_administered(all: &mut Value, administration: &dyn Administration) {
    let limits = restrictions::limits(administration);
    let hosts = administration.virtual_hosts();
    let host = |name: &str, description: &str, tags: &[String]| {
        json!({
            "name": name,
            "description": description,
            "tags": tags,
            "metadata": { "description": description, "tags": tags },
        })
    };
    all["vhosts"] = hosts.iter().map(|one| host(&one.name, &one.description, &one.tags)).collect();
    all["users"] = administration
        .users()
        .iter()
        .map(|one| {
            let mut user = users::user(one, &limits);
            set_own_limits_apart(&mut user, "limits", ["max-connections", "max-channels"]);
            // RabbitMQ takes no null here.
            user["password_hash"] = one.password_hash.map(String::from).unwrap_or_default().into();
            user["hashing_algorithm"] = users::HASHING.into();
            user
        })
        .collect();
    all["permissions"] = administration.permissions().iter().map(users::permission).collect();
    all["topic_permissions"] = json!(administration.topic_permissions());
    all["global_parameters"] = parameters::global::list(administration);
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
