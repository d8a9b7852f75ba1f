//! Writes definitions in the form that RabbitMQ imports.

use super::existing::{Existing, alike, alike_exchanges};
use super::read::RESERVED;
use crate::answers::Fault;
use crate::api::{RABBITMQ_VERSION, restrictions};
use crate::model::Serialised;
use crate::model::access::{Limits, TopicPermission, User, permission};
use crate::model::definitions::{
    Definitions, ExportedBinding, ExportedExchange, ExportedParameter, ExportedQueue, ExportedUser,
    ExportedVirtualHost,
};
use crate::model::policies::Policy;
use crate::model::topology::{Metadata, QueueType, split_destination};
use crate::mqtt::is_internal_exchange;
use crate::parameters::{self, global};
use crate::to_json;
use fairlead_amqp_0_9_1::translate::{Declared, declared_exchange, declared_queue, exchange_type_of};
use fairlead_arguments::is_in_force;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{Administration, VirtualHostReport};
use fairlead_engine::auth::GUEST;
use fairlead_engine::report::{BindingReport, ExchangeReport, QueueReport, Reports};
use fairlead_kernel::settings::{Argument, Destination, QueueKind};
use fairlead_kernel::topology::is_predeclared;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// All definitions, or those of one virtual host. Exclusive and reserved queues are not among them, because they
/// belong to a client.
pub(super) fn export(
    source: &Reports,
    administration: &Administration,
    vhost: Option<&str>,
) -> Result<Definitions, Fault> {
    let is_wanted = |of: &str| vhost.is_none_or(|vhost| vhost == of);
    // The definitions of one virtual host do not name it, so that they can be imported into another one.
    let named = |name: &Arc<str>| vhost.is_none().then(|| Arc::clone(name));
    let mut export = Definitions {
        rabbit_version: RABBITMQ_VERSION,
        rabbitmq_version: RABBITMQ_VERSION,
        product_name: "Fairlead",
        product_version: env!("CARGO_PKG_VERSION"),
        fairlead_format: 2,
        ..Definitions::default()
    };
    let incomplete = &mut export.incomplete;

    let exchanges = source.exchanges().into_iter().filter(|one| {
        is_wanted(&one.vhost) && !is_predeclared(&one.name) && !is_internal_exchange(&one.name)
    });
    export.exchanges = Serialised::all(
        exchanges.map(|one| ExportedExchange { vhost: named(&one.vhost), ..exchange(&one, incomplete) }),
    )?;

    let mut queues = source.queues();
    queues.retain(|one| {
        is_wanted(&one.vhost)
            && one.settings.exclusive.is_none()
            && one.settings.reservation.is_none()
            && !one.name.starts_with(RESERVED)
    });
    let hosts = administration.virtual_hosts();
    let quorum_hosts: HashSet<_> =
        hosts.iter().filter(|it| it.default_queue_type == QueueKind::Quorum).map(|it| &it.name).collect();
    export.queues = Serialised::all(queues.iter().map(|one| ExportedQueue {
        vhost: named(&one.vhost),
        ..queue(one, quorum_hosts.contains(&one.vhost), incomplete)
    }))?;

    let names: HashSet<_> = queues.iter().map(|one| (&*one.vhost, &*one.name)).collect();
    let bindings = source.bindings().into_iter().filter(|one| {
        let to = match &one.binding.destination {
            Destination::Queue(name) => names.contains(&(&*one.vhost, name.as_str())),
            Destination::Exchange(name) => is_wanted(&one.vhost) && !is_internal_exchange(name),
        };
        to && !one.binding.source.is_empty() && !is_internal_exchange(&one.binding.source)
    });
    export.bindings = Serialised::all(
        bindings.map(|one| ExportedBinding { vhost: named(&one.vhost), ..binding(&one, incomplete) }),
    )?;
    let policies = administration.policies().into_iter().filter(|one| is_wanted(&one.vhost));
    export.policies = Serialised::all(policies.map(|one| Policy {
        vhost: named(&one.vhost),
        source: None,
        ..Policy::new(&one)
    }))?;
    export.parameters = host_parameters(administration, &is_wanted)?;
    if vhost.is_none() {
        export.vhosts = Some(Serialised::all(hosts.iter().map(host))?);
        add_administered(&mut export, administration)?;
    } else {
        let wanted = hosts.iter().find(|it| is_wanted(&it.name) && quorum_hosts.contains(&it.name));
        export.metadata = wanted.map(|it| host(it).metadata);
    }
    Ok(export)
}

fn binding(
    BindingReport { vhost, binding, .. }: &BindingReport,
    incomplete: &mut Vec<String>,
) -> ExportedBinding {
    let (destination, destination_type) = split_destination(&binding.destination);
    if !binding.arguments.iter().all(|(_, value)| to_json::is_exact(value)) {
        let source = &binding.source;
        incomplete.push(format!(
            "the argument types of binding '{source}' to '{destination}' in virtual host '{vhost}'"
        ));
    }
    ExportedBinding {
        vhost: None,
        source: binding.source.clone(),
        destination,
        destination_type,
        routing_key: binding.key.clone(),
        arguments: to_json::map(&binding.arguments),
    }
}

fn pairs<'a>(arguments: impl Iterator<Item = &'a Argument>) -> Vec<(String, fairlead_kernel::Value)> {
    arguments.map(|it| (it.name.clone(), it.value.clone())).collect()
}

/// AMQP 0-10 stores RabbitMQ's arguments without checking them or acting on them. An import would put them into force, so
/// they are left out.
fn queue(report: &QueueReport, has_quorum_default: bool, incomplete: &mut Vec<String>) -> ExportedQueue {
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
    ExportedQueue {
        vhost: None,
        name: Arc::clone(name),
        durable: settings.durable,
        auto_delete: settings.auto_delete,
        arguments: to_json::map(&arguments),
        rabbitmq_4_quorum_defaults: settings.default_delivery_limit().map(|_| true),
    }
}

fn exchange(report: &ExchangeReport, incomplete: &mut Vec<String>) -> ExportedExchange {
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
    if !declared_exchange(&declared, exchange_type_of(settings.type_name()), settings.internal)
        .is_ok_and(|copy| alike_exchanges(&copy, settings))
    {
        incomplete.push(format!("some settings of exchange '{name}' in virtual host '{vhost}'"));
    }
    ExportedExchange {
        vhost: None,
        name: Arc::clone(name),
        kind: exchange_type_of(settings.type_name()),
        durable: settings.durable,
        auto_delete: settings.auto_delete,
        internal: settings.internal,
        arguments: to_json::map(&arguments),
    }
}

fn host(host: &VirtualHostReport) -> ExportedVirtualHost {
    let VirtualHostReport { name, description, tags, default_queue_type, protected } = host.clone();
    let metadata = Metadata {
        description: description.clone(),
        tags: tags.clone(),
        default_queue_type: (default_queue_type == QueueKind::Quorum).then_some(QueueType::Quorum),
        protected_from_deletion: protected.then_some(true),
    };
    ExportedVirtualHost { name, description, tags, metadata }
}

/// Adds users, permissions and global parameters.
fn add_administered(export: &mut Definitions, administration: &Administration) -> Result<(), Fault> {
    let (limits, existing) = (restrictions::limits(administration), Existing::of(administration));
    let users = administration.users().into_iter().map(|one| {
        let verifiers = one.password_hash.is_none().then(|| administration.verifiers(&one.name)).flatten();
        let fairlead_scram = verifiers.map(|it| it.to_string());
        if existing.is_unrestricted(&one.name, administration) {
            export.incomplete.push(format!("the unrestricted access of user '{}'", one.name));
        }
        let fairlead_restricted = (*one.name == *GUEST && !one.unrestricted).then_some(true);
        let User { name, tags, password_hash, hashing_algorithm, limits, .. } = User::new(&one, &limits);
        let (limits, fairlead_limits) =
            split_limits(limits.unwrap_or_default(), ["max-connections", "max-channels"]);
        // An unknown hash is omitted, because an empty one would remove the password when the file is imported.
        let (password_hash, hashing_algorithm) = (password_hash.flatten(), hashing_algorithm.flatten());
        ExportedUser {
            name,
            tags,
            password_hash,
            hashing_algorithm,
            fairlead_scram,
            fairlead_restricted,
            limits,
            fairlead_limits,
        }
    });
    export.users = Some(Serialised::all(users)?);
    // A configuration may name a virtual host that does not exist yet, which an import would refuse.
    let hosts: BTreeSet<_> = administration.virtual_hosts().into_iter().map(|it| it.name).collect();
    let mut missing = BTreeSet::new();
    let mut has_host = |vhost: &str, user: &str| {
        let exists = hosts.contains(vhost);
        missing.extend((!exists).then(|| {
            format!("the permissions of user '{user}' in virtual host '{vhost}', which does not exist")
        }));
        exists
    };
    let (mut permissions, mut topics) = (administration.permissions(), administration.topic_permissions());
    permissions.retain(|it| has_host(&it.vhost, &it.user));
    topics.retain(|it| has_host(&it.vhost, &it.user));
    export.incomplete.extend(missing);
    export.permissions = Some(Serialised::all(permissions.iter().map(permission))?);
    export.topic_permissions = Some(Serialised::all(topics.iter().map(TopicPermission::new))?);
    let parameters = administration.global_parameters();
    export.global_parameters =
        Some(Serialised::all(parameters.iter().map(|(name, json)| global::parameter(name, json)))?);
    Ok(())
}

/// The limits and the operator policies of the wanted virtual hosts.
fn host_parameters(
    administration: &Administration,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<Vec<Serialised<ExportedParameter>>, Fault> {
    let limits =
        restrictions::limits(administration).into_iter().filter_map(|(holder, limits)| match holder {
            Holder::VirtualHost(vhost) if is_wanted(&vhost) => {
                let (limits, fairlead_limits) = split_limits(limits, ["max-connections", "max-queues"]);
                Some(ExportedParameter {
                    parameter: parameters::of_limits(vhost, &limits),
                    fairlead_limits,
                    fairlead_owner: None,
                })
            }
            Holder::VirtualHost(_) | Holder::User(_) => None,
        });
    let policies = administration.operator_policies().into_iter().filter(|one| is_wanted(&one.vhost));
    let policies = policies.map(|one| ExportedParameter {
        parameter: parameters::of_policy(&one),
        fairlead_limits: None,
        fairlead_owner: None,
    });
    Serialised::all(limits.chain(policies))
}

/// Separates RabbitMQ's limits from Fairlead's own. RabbitMQ rejects a file with an unknown limit, but ignores an unknown field.
fn split_limits(limits: Limits, of_rabbitmq: [&str; 2]) -> (Limits, Option<Limits>) {
    let (shared, own) = limits.0.into_iter().partition(|(name, _)| of_rabbitmq.contains(name));
    (Limits(shared), Some(Limits(own)).filter(|own| !own.0.is_empty()))
}
