//! The routes of the HTTP port. Each entry defines the route, who may use it, and its operation in the OpenAPI document.

use crate::access::Guard::{Administer, Close, Maintain, Manage, Monitor, Public, Purge, Read, SetPolicies};
use crate::access::explain;
use crate::api::{
    self, bindings, branches, connections, exchanges, nodes, owners, policies, queues, restrictions, users,
    vhosts,
};
use crate::api::{fair_keys, offsets};
use crate::cluster::duties;
use crate::health::{self, checks};
use crate::model::access::limit_names;
use crate::openapi::schemas::one_of;
use crate::openapi::{self, Routes};
use crate::parameters::{self, features, global, operator_policies};
use crate::{
    bridges, cluster, configuration, definitions, diagnostics, events, exports, findings, memory, messages,
    metrics, mqtt, sessions, snapshot,
};
use axum::http::StatusCode;
use schemars::JsonSchema;

/// The path parameters that are not arbitrary strings.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "handlers extract these parameters individually")]
pub(crate) struct Segments {
    kind: bindings::Kind,
    #[schemars(schema_with = "object_kinds")]
    object_kind: String,
    #[schemars(schema_with = "limits")]
    limit: String,
    unit: checks::Unit,
    within: u32,
    port: u16,
    export: u64,
}

fn object_kinds(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    one_of(owners::KINDS)
}

fn limits(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    one_of(limit_names())
}

/// Health probes. They need no login.
pub(crate) fn probes() -> Routes {
    let mut routes = Routes::default();
    routes.get(Public, &["/health/live"], health::live, "Check that the process is alive");
    routes.get(Public, &["/health/ready"], health::ready, "Check that the broker can serve clients");
    routes
}

/// Prometheus metrics. They need no login.
pub(crate) fn metrics() -> Routes {
    use metrics::rabbitmq;
    let mut routes = Routes::default();
    routes.get(Public, &["/metrics"], metrics::metrics, "Get the metrics");
    routes.get(Public, &["/metrics/rabbitmq"], rabbitmq::metrics, "Get the metrics under RabbitMQ's names");
    routes.get(Public, &["/metrics/per-object"], rabbitmq::per_object, "Get RabbitMQ's per-object metrics");
    routes.get(Public, &["/metrics/detailed"], rabbitmq::detailed, "Get RabbitMQ's detailed metrics");
    routes
}

/// All routes under `/api`.
pub(crate) fn api() -> Routes {
    let mut routes = Routes::default();
    for add in [
        broker_routes,
        cluster_routes,
        bridge_routes,
        export_routes,
        client_routes,
        vhost_routes,
        queue_routes,
        exchange_routes,
        messages::routes::add,
        diagnostics::add,
        sessions::add,
        policy_routes,
        parameter_routes,
        user_routes,
        restriction_routes,
        health_check_routes,
    ] {
        add(&mut routes);
    }
    routes
}

fn broker_routes(routes: &mut Routes) {
    routes.get(Read, &["/api/openapi.json"], openapi::show, "Get this document");
    routes.get(Read, &["/api/overview"], api::overview, "Show versions and totals");
    routes.get(Read, &["/api/findings", "/api/findings/{vhost}"], findings::all, "List what is wrong");
    routes.get(
        Administer,
        &["/api/events"],
        events::all,
        "List the latest audit events of all nodes, newest first",
    );
    routes.get(Monitor, &["/api/nodes"], nodes::all, "List nodes");
    routes.get(Monitor, &["/api/nodes/{name}"], nodes::one, "Show a node");
    routes.get(Monitor, &["/api/nodes/{name}/memory"], nodes::memory, "Show the memory usage of a node");
    routes.get(
        Monitor,
        &["/api/memory"],
        memory::show,
        "Show the memory of this node's process and its holders",
    );
    let paths = &["/api/cluster/backup"];
    routes.get(
        Monitor,
        paths,
        cluster::backup::progress,
        "Show the state of the last backup that this node has started",
    );
    routes
        .post(Maintain, paths, cluster::backup::begin, "Start a consistent backup of all nodes")
        .may_fail_with(StatusCode::CONFLICT);
    routes.get(
        Monitor,
        &["/api/configuration"],
        configuration::configuration,
        "Show the active configuration",
    );
    let paths = &["/api/journal/snapshot"];
    routes.get(Monitor, paths, snapshot::progress, "Show the state of the last snapshot");
    routes
        .post(Maintain, paths, snapshot::begin, "Start a snapshot of the data directory")
        .may_fail_with(StatusCode::CONFLICT);
    routes.get(
        Read,
        &["/api/branches", "/api/branches/{vhost}"],
        branches::branches,
        "List the prepared branches of distributed transactions",
    );
    routes.delete(
        Maintain,
        &["/api/branches/{vhost}/{xid}"],
        branches::end,
        "Commit or roll back a prepared branch",
    );
    let paths = &["/api/definitions", "/api/definitions/{vhost}"];
    routes.get(Administer, paths, definitions::show, "Export definitions");
    routes.post(
        Administer,
        paths,
        definitions::take,
        "Import all definitions or none; the body may also be a multipart form with the field `file`",
    );
}

fn cluster_routes(routes: &mut Routes) {
    routes.get(Monitor, &["/api/cluster"], cluster::status, "Show the cluster as this node sees it");
    routes
        .post(
            Administer,
            &["/api/cluster/forget"],
            cluster::forget,
            "Permanently remove a stopped node and its queues",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Administer,
            &["/api/cluster/forget/redeclare"],
            cluster::forget_and_redeclare,
            "Permanently remove a stopped node, and declare its durable queues again",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Administer,
            &["/api/cluster/drain"],
            duties::drain,
            "Close a node's connections and move its leaderships away",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Administer,
            &["/api/cluster/remove"],
            duties::remove,
            "Drain a node and move its queues and replicas away",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Administer,
            &["/api/cluster/replicate"],
            cluster::moves::replicate,
            "Move durable local queues into groups",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(Administer, &["/api/cluster/resume"], duties::resume, "End the drain or the removal of a node")
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Administer,
            &["/api/cluster/found"],
            cluster::found,
            "Bootstrap the cluster without unstarted peers",
        )
        .may_fail_with(StatusCode::CONFLICT);
}

fn bridge_routes(routes: &mut Routes) {
    routes.get(
        Read,
        &["/api/bridges", "/api/bridges/{vhost}"],
        bridges::all,
        "List the bridges of all origins",
    );
    let paths = &["/api/bridges/{vhost}/{name}"];
    routes.get(Read, paths, bridges::one, "Show a bridge");
    routes.put(SetPolicies, paths, bridges::put, "Create or replace a bridge");
    routes.delete(SetPolicies, paths, bridges::delete, "Delete a bridge and its buffer queue");
    routes.post(SetPolicies, &["/api/bridges/{vhost}/{name}/pause"], bridges::pause, "Pause a bridge");
    routes.post(SetPolicies, &["/api/bridges/{vhost}/{name}/resume"], bridges::resume, "Resume a bridge");
    routes.post(
        SetPolicies,
        &["/api/bridges/{vhost}/{name}/restart"],
        bridges::restart,
        "Reconnect a bridge",
    );
    routes.get(
        Read,
        &["/api/shovels", "/api/shovels/{vhost}"],
        bridges::rabbitmq::shovels,
        "List the status of shovels",
    );
    let paths = &["/api/shovels/vhost/{vhost}/{name}"];
    routes.get(Read, paths, bridges::rabbitmq::shovel, "Show the status of a shovel");
    routes.delete(SetPolicies, paths, bridges::rabbitmq::delete, "Delete a shovel and its buffer queue");
    routes.delete(
        SetPolicies,
        &["/api/shovels/vhost/{vhost}/{name}/restart"],
        bridges::rabbitmq::restart,
        "Reconnect a shovel",
    );
    let paths = &["/api/federation-links", "/api/federation-links/{vhost}"];
    routes.get(Read, paths, bridges::rabbitmq::links, "List the status of federation links");
}

fn export_routes(routes: &mut Routes) {
    routes.get(
        Administer,
        &["/api/journal/exports"],
        exports::source,
        "Show the brokers that a backup must read",
    );
    let paths = &["/api/journal/exports/{export}"];
    routes
        .put(Administer, paths, exports::reserve, "Reserve an export for a backup")
        .may_fail_with(StatusCode::CONFLICT);
    routes.post(Administer, paths, exports::renew, "Restart the idle timeout of an export");
    routes.delete(Administer, paths, exports::end, "End an export");
    routes.post(
        Administer,
        &["/api/journal/exports/{export}/cut"],
        exports::cut,
        "Choose one moment for the exports of all nodes",
    );
    routes.post(
        Administer,
        &["/api/journal/exports/{export}/files"],
        exports::open,
        "Open an export, and list its files",
    );
    routes.get(
        Administer,
        &["/api/journal/exports/{export}/data"],
        exports::read,
        "Read up to 8 MiB of a file of an export",
    );
}

fn client_routes(routes: &mut Routes) {
    routes.get(
        Read,
        &["/api/connections", "/api/vhosts/{vhost}/connections"],
        connections::all,
        "List connections",
    );
    let paths = &["/api/connections/{name}"];
    routes.get(Read, paths, connections::one, "Show a connection");
    routes.delete(Close, paths, connections::close, "Close a connection");
    let paths = &["/api/connections/username/{user}"];
    routes.get(Read, paths, connections::of_user, "List a user's connections");
    routes.delete(Close, paths, connections::close_of_user, "Close a user's connections");
    routes.get(
        Read,
        &["/api/connections/{name}/channels"],
        connections::channels_of,
        "List the channels or sessions of a connection",
    );
    routes.get(
        Read,
        &["/api/channels", "/api/vhosts/{vhost}/channels"],
        connections::channels,
        "List channels and sessions",
    );
    routes.get(Read, &["/api/channels/{name}"], connections::channel, "Show a channel with its consumers");
    routes.get(Read, &["/api/consumers", "/api/consumers/{vhost}"], connections::consumers, "List consumers");
    routes.get(
        Read,
        &["/api/mqtt/sessions", "/api/mqtt/sessions/{vhost}"],
        mqtt::sessions::all,
        "List MQTT sessions",
    );
}

fn vhost_routes(routes: &mut Routes) {
    routes.get(Read, &["/api/vhosts"], vhosts::all, "List virtual hosts");
    let paths = &["/api/vhosts/{vhost}"];
    routes.get(Read, paths, vhosts::one, "Show a virtual host");
    routes.put(Administer, paths, vhosts::put, "Create or update a virtual host");
    routes
        .delete(Administer, paths, vhosts::delete, "Delete a virtual host with everything in it")
        .may_fail_with(StatusCode::PRECONDITION_FAILED);
    let paths = &["/api/vhosts/{vhost}/deletion/protection"];
    routes.post(Administer, paths, vhosts::protect, "Protect a virtual host from deletion");
    routes.delete(Administer, paths, vhosts::protect, "Allow the deletion of a virtual host");
    routes.get(Read, &["/api/aliveness-test/{vhost}"], vhosts::is_alive, "Check that a virtual host exists");
    routes.get(Administer, &["/api/owners"], owners::all, "List ownership marks");
    let paths = &["/api/owners/{object_kind}/{name}"];
    routes.get(Administer, paths, owners::one, "Show which tool manages an object");
    routes.put(Administer, paths, owners::put, "Mark an object as managed by a tool");
    routes.delete(Administer, paths, owners::delete, "Remove an ownership mark");
}

fn queue_routes(routes: &mut Routes) {
    routes.get(Read, &["/api/queues", "/api/queues/{vhost}"], queues::all, "List queues");
    routes.get(Read, &["/api/queues/detailed"], queues::detailed, "List queues");
    let paths = &["/api/queues/{vhost}/{name}"];
    routes.get(Read, paths, queues::one, "Show a queue with its consumers");
    routes.put(Manage, paths, queues::put, "Declare a queue");
    routes.patch(Manage, paths, queues::patch, "Change arguments of a queue");
    routes.delete(Manage, paths, queues::delete, "Delete a queue");
    routes.delete(Purge, &["/api/queues/{vhost}/{name}/contents"], queues::purge, "Purge the ready messages");
    routes.put(
        Manage,
        &["/api/queues/{vhost}/{name}/pause"],
        queues::pause,
        "Pause the deliveries of a queue",
    );
    routes.put(
        Manage,
        &["/api/queues/{vhost}/{name}/resume"],
        queues::resume,
        "Resume the deliveries of a queue",
    );
    let keys = &["/api/queues/{vhost}/{name}/keys"];
    routes.get(Manage, keys, fair_keys::list, "List the longest keys of a fair queue");
    routes.delete(Manage, keys, fair_keys::discard, "Purge the ready messages of one key");
    routes.get(
        Read,
        &["/api/queues/{vhost}/{name}/offsets"],
        offsets::list,
        "List the positions of a stream's consumers",
    );
    let offset = &["/api/queues/{vhost}/{name}/offsets/{consumer}"];
    routes.put(Manage, offset, offsets::put, "Set a stored offset");
    routes.delete(Manage, offset, offsets::delete, "Delete a stored offset");
    routes.get(
        Read,
        &["/api/queues/{vhost}/{name}/bindings"],
        queues::bindings,
        "List the bindings to a queue",
    );
}

fn exchange_routes(routes: &mut Routes) {
    routes.get(Read, &["/api/exchanges", "/api/exchanges/{vhost}"], exchanges::all, "List exchanges");
    let paths = &["/api/exchanges/{vhost}/{name}"];
    routes.get(Read, paths, exchanges::one, "Show an exchange; `amq.default` is the default exchange");
    routes.put(Manage, paths, exchanges::put, "Declare an exchange");
    routes.delete(Manage, paths, exchanges::delete, "Delete an exchange");
    routes.get(
        Read,
        &["/api/exchanges/{vhost}/{name}/bindings/source"],
        exchanges::bindings_from,
        "List the bindings from an exchange",
    );
    routes.get(
        Read,
        &["/api/exchanges/{vhost}/{name}/bindings/destination"],
        exchanges::bindings_to,
        "List the bindings to an exchange",
    );
    routes.get(Read, &["/api/bindings", "/api/bindings/{vhost}"], bindings::all, "List bindings");
    let paths = &["/api/bindings/{vhost}/e/{source}/{kind}/{destination}"];
    routes.get(Read, paths, bindings::between, "List the bindings between an exchange and a destination");
    routes.post(Manage, paths, bindings::bind, "Create a binding; the Location header has its relative URL");
    let paths = &["/api/bindings/{vhost}/e/{source}/{kind}/{destination}/{properties_key}"];
    routes.get(Read, paths, bindings::one, "Show a binding");
    routes.delete(Manage, paths, bindings::unbind, "Delete a binding");
}

fn policy_routes(routes: &mut Routes) {
    routes.get(Read, &["/api/policies", "/api/policies/{vhost}"], policies::all, "List policies");
    let paths = &["/api/policies/{vhost}/{name}"];
    routes.get(Read, paths, policies::one, "Show a policy");
    routes.put(SetPolicies, paths, policies::put, "Create or replace a policy");
    routes.delete(SetPolicies, paths, policies::delete, "Delete a policy");
    let paths = &["/api/operator-policies", "/api/operator-policies/{vhost}"];
    routes.get(Read, paths, operator_policies::all, "List operator policies");
    let paths = &["/api/operator-policies/{vhost}/{name}"];
    routes.get(Read, paths, operator_policies::one, "Show an operator policy");
    routes.put(Administer, paths, operator_policies::put_or_preview, "Create or replace an operator policy");
    routes.delete(Administer, paths, operator_policies::delete_or_preview, "Delete an operator policy");
}

fn parameter_routes(routes: &mut Routes) {
    let paths = &["/api/parameters", "/api/parameters/{component}", "/api/parameters/{component}/{vhost}"];
    routes.get(Read, paths, parameters::all, "List parameters");
    let paths = &["/api/parameters/{component}/{vhost}/{name}"];
    routes.get(Read, paths, parameters::one, "Show a parameter");
    routes.put(SetPolicies, paths, parameters::put, "Set a parameter");
    routes.delete(SetPolicies, paths, parameters::delete, "Delete a parameter");
    routes.get(SetPolicies, &["/api/global-parameters"], global::all, "List global parameters");
    let paths = &["/api/global-parameters/{name}"];
    routes.get(SetPolicies, paths, global::one, "Show a global parameter");
    routes.put(Administer, paths, global::put, "Set a global parameter");
    routes.delete(Administer, paths, global::delete, "Delete a global parameter");
    routes.get(Read, &["/api/cluster-name"], global::show_cluster_name, "Show the cluster name");
    routes.put(Administer, &["/api/cluster-name"], global::put_cluster_name, "Set the cluster name");
    routes.get(Read, &["/api/feature-flags"], features::flags, "List feature flags");
    routes.put(
        Administer,
        &["/api/feature-flags/{name}/enable"],
        features::enable,
        "Succeed if the flag exists; all flags are always enabled",
    );
    let paths = &["/api/deprecated-features", "/api/deprecated-features/used", "/api/extensions"];
    routes.get(Read, paths, features::none, "Return an empty list, for RabbitMQ's tools");
}

fn user_routes(routes: &mut Routes) {
    routes.get(Read, &["/api/whoami"], users::whoami, "Show the authenticated user");
    routes.get(Administer, &["/api/users"], users::all, "List users");
    routes.get(
        Administer,
        &["/api/users/without-permissions"],
        users::without_permissions,
        "List the users who cannot use any virtual host",
    );
    routes.post(
        Administer,
        &["/api/users/bulk-delete"],
        users::delete_many,
        "Delete several users, all or none",
    );
    let paths = &["/api/users/{name}"];
    routes.get(Administer, paths, users::one, "Show a user");
    routes.put(Administer, paths, users::put, "Create or update a user");
    routes.delete(Administer, paths, users::delete, "Delete a user");
    routes.get(Administer, &["/api/permissions"], users::permissions, "List permissions");
    routes.get(
        Administer,
        &["/api/users/{name}/permissions"],
        users::permissions_of_user,
        "List a user's permissions",
    );
    routes.get(
        Administer,
        &["/api/vhosts/{vhost}/permissions"],
        users::permissions_in_vhost,
        "List the permissions in a virtual host",
    );
    let paths = &["/api/permissions/{vhost}/{user}"];
    routes.get(Administer, paths, users::permission_of, "Show a user's permissions");
    routes.put(Administer, paths, users::permit, "Set a user's permissions");
    routes.delete(Administer, paths, users::forbid, "Revoke a user's permissions");
    routes.post(
        Administer,
        &["/api/permissions/{vhost}/{user}/check"],
        explain::check,
        "Show which rule allows or denies an action",
    );
}

fn restriction_routes(routes: &mut Routes) {
    let paths = &[
        "/api/topic-permissions",
        "/api/topic-permissions/{vhost}/{name}",
        "/api/users/{name}/topic-permissions",
        "/api/vhosts/{vhost}/topic-permissions",
    ];
    routes.get(Administer, paths, restrictions::topics, "List topic permissions");
    routes.put(
        Administer,
        &["/api/topic-permissions/{vhost}/{name}"],
        restrictions::put_topic,
        "Set a user's topic permission",
    );
    let paths =
        &["/api/topic-permissions/{vhost}/{name}", "/api/topic-permissions/{vhost}/{name}/{exchange}"];
    routes.delete(Administer, paths, restrictions::delete_topics, "Delete a user's topic permissions");
    let paths = &["/api/user-limits", "/api/user-limits/{name}"];
    routes.get(Administer, paths, restrictions::user_limits, "List the limits of users");
    let paths = &["/api/vhost-limits", "/api/vhost-limits/{vhost}"];
    routes.get(Read, paths, restrictions::host_limits, "List the limits of virtual hosts");
    let paths = &["/api/user-limits/{name}/{limit}", "/api/vhost-limits/{vhost}/{limit}"];
    routes.put(Administer, paths, restrictions::put_limit, "Set a limit");
    routes.delete(Administer, paths, restrictions::delete_limit, "Remove a limit");
}

/// RabbitMQ's health checks, and the route that its upgrade scripts call after them.
fn health_check_routes(routes: &mut Routes) {
    let paths = &["/api/health/checks/alarms", "/api/health/checks/local-alarms", "/api/healthchecks/node"];
    routes.get(Read, paths, checks::alarms, "Fail while a resource alarm blocks publishers");
    let paths = &["/api/healthchecks/node/{name}"];
    routes.get(
        Read,
        paths,
        checks::node,
        "Fail if the node is unavailable, or is this node and has an alarm",
    );
    let paths = &["/api/health/checks/certificate-expiration/{within}/{unit}"];
    routes.get(Read, paths, checks::certificates, "Fail if a certificate expires within this time");
    let paths = &["/api/health/checks/port-listener/{port}"];
    routes.get(Read, paths, checks::port, "Fail unless the broker listens on this port");
    let paths = &["/api/health/checks/protocol-listener/{protocol}"];
    routes.get(Read, paths, checks::protocol, "Fail unless the broker listens for this protocol");
    let paths = &["/api/health/checks/virtual-hosts", "/api/health/checks/is-in-service"];
    routes.get(Read, paths, checks::in_service, "Fail while the node is out of service");
    let paths = &["/api/health/checks/ready-to-serve-clients"];
    routes.get(Read, paths, checks::ready_to_serve, "Fail while the node rejects new clients");
    let paths = &["/api/health/checks/below-node-connection-limit"];
    routes.get(Read, paths, checks::below_connection_limit, "Fail at the connection limit");
    let paths =
        &["/api/health/checks/node-is-mirror-sync-critical", "/api/health/checks/node-is-quorum-critical"];
    routes.get(Read, paths, checks::not_critical, "Fail if the cluster needs this node for its majority");
    routes.post(
        Administer,
        &["/api/rebalance/queues"],
        duties::rebalance,
        "Return leadership to the preferred nodes now",
    );
}
