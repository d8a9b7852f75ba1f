//! `POST /api/cluster/forget`: removes a node, reports the queues that are deleted with it, and can declare them again.

use super::duties::{describe, local_durable_queues};
use super::{full_name, is_member, of, other_nodes};
use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use crate::api::fields::{Body, Fields, FromFields};
use axum::Json;
use axum::extract::State;
use fairlead_cluster::{Node, ProblemCode, Status};
use fairlead_engine::administration::Command;
use fairlead_engine::events::Actor;
use fairlead_engine::report::{BindingReport, ExchangeReport, QueueReport};
use fairlead_kernel::settings::NODE_ARGUMENT;
use fairlead_kernel::settings::{Binding, Destination};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// The node to remove.
#[derive(JsonSchema)]
pub(crate) struct Forget {
    name: String,
    /// Remove the node even if the cluster has no majority.
    #[serde(default)]
    lost: bool,
    /// Remove the node even if its durable local queues had messages, or if it has newer data than the others. `lost` and redeclaring imply only the former.
    #[serde(default)]
    discard_messages: bool,
}

impl FromFields for Forget {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(Forget {
            name: fields.needed_text("name")?,
            lost: fields.flag("lost")?,
            discard_messages: fields.flag("discard_messages")?,
        })
    }
}

/// The result of removing a node.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Forgotten {
    /// The queues that were deleted with the node.
    queues: Vec<ForgottenQueue>,
    /// The names of the removed nodes. Without a majority, one request removes all lost nodes.
    nodes: Vec<String>,
    /// Whether the nodes were removed without a majority, which may have undone changes of the cluster metadata.
    without_majority: bool,
    /// The `cluster.peers` that a replacement needs: the addresses of the members before the removal, by name.
    peers: BTreeMap<String, String>,
}

/// A queue that was deleted with its node.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ForgottenQueue {
    vhost: Arc<str>,
    name: Arc<str>,
    /// The last known number of messages, including delayed ones and dead letters that wait for their target.
    messages: u64,
    /// The number of bindings that led to the queue.
    bindings: usize,
    /// Whether the queue and all its bindings were declared again.
    redeclared: bool,
    /// Why the queue or one of its bindings could not be declared again.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// A virtual host, and a name in it.
type Key = (Arc<str>, String);

/// What the removal of a node may delete.
struct Definitions {
    /// All queues that are not local to this node, because one request removes all nodes that are lost together.
    queues: Vec<QueueReport>,
    /// The bindings of each queue.
    bindings: HashMap<Key, Vec<Binding>>,
    /// The exchanges that are deleted with their last binding, and those that have a holding queue.
    exchanges: HashMap<Key, ExchangeReport>,
}

impl Definitions {
    fn read(state: &AppState) -> Definitions {
        let mut bindings: HashMap<Key, Vec<Binding>> = HashMap::new();
        for BindingReport { vhost, binding } in state.source.bindings() {
            if let Destination::Queue(queue) = &binding.destination {
                bindings.entry((vhost, queue.clone())).or_default().push(binding);
            }
        }
        let mut exchanges = state.source.exchanges();
        exchanges.retain(|it| it.settings.auto_delete || it.settings.extensions.is_delayed);
        Definitions {
            queues: state
                .source
                .queues()
                .into_iter()
                .filter(|it| it.node.is_some() || it.group.is_some())
                .collect(),
            bindings,
            exchanges: exchanges
                .into_iter()
                .map(|it| ((Arc::clone(&it.vhost), it.name.to_string()), it))
                .collect(),
        }
    }

    fn bindings_of(&self, queue: &QueueReport) -> &[Binding] {
        self.bindings.get(&(Arc::clone(&queue.vhost), queue.name.to_string())).map_or(&[], Vec::as_slice)
    }

    /// The commands that declare a queue again that was deleted because every group has lost all its replicas.
    fn commands_for(&self, queue: &QueueReport) -> Vec<Command> {
        let vhost = || queue.vhost.to_string();
        let declare_exchange = |name: &str| {
            let exchange = self.exchanges.get(&(Arc::clone(&queue.vhost), name.to_owned()))?;
            let settings = (*exchange.settings).clone();
            Some(Command::DeclareExchange { vhost: vhost(), name: name.to_owned(), settings })
        };
        // Only the declaration of its exchange creates a holding queue.
        if let Some(command) = queue.settings.delayed_exchange().and_then(declare_exchange) {
            return vec![command];
        }
        let mut settings = Box::new((*queue.settings).clone());
        // The argument names the node that is gone.
        settings.arguments.retain(|it| it.name != NODE_ARGUMENT);
        let mut commands =
            vec![Command::DeclareQueue { vhost: vhost(), name: queue.name.to_string(), settings }];
        for binding in self.bindings_of(queue) {
            commands.extend(declare_exchange(&binding.source));
            commands.push(Command::Bind { vhost: vhost(), binding: binding.clone() });
        }
        commands
    }
}

/// Removes a node that will never come back, and its queues.
pub(crate) async fn forget(
    State(state): State<AppState>,
    By(by): By,
    body: Body<Forget>,
) -> Answer<Json<Forgotten>> {
    remove_in_task(state, body.parse()?, false, by).await
}

/// Also declares the node's durable queues again.
pub(crate) async fn forget_and_redeclare(
    State(state): State<AppState>,
    By(by): By,
    body: Body<Forget>,
) -> Answer<Json<Forgotten>> {
    remove_in_task(state, body.parse()?, true, by).await
}

/// A task of its own finishes and audits the removal even if the client disconnects.
async fn remove_in_task(
    state: AppState,
    request: Forget,
    redeclare: bool,
    by: Actor,
) -> Answer<Json<Forgotten>> {
    tokio::spawn(remove_node(state, request, redeclare, by)).await.map_err(|_| Fault::Ending)?.map(Json)
}

async fn remove_node(
    state: AppState,
    Forget { name, lost, discard_messages }: Forget,
    redeclare: bool,
    by: Actor,
) -> Answer<Forgotten> {
    let node = &of(&state)?.node;
    let is_running = other_nodes(&state).get(&full_name(&name)) != Some(&false);
    if !(lost || redeclare || discard_messages || is_running) {
        check_no_messages(&state, &name)?;
    }
    let status = node.status();
    if !discard_messages {
        check_no_newer_data(&status, &name)?;
    }
    let peers = status.member_addresses();
    let members: Vec<_> = status.nodes.into_iter().filter(is_member).collect();
    let (before, replaced, without_majority) = if redeclare {
        let removal = node.begin_removal(&name, lost).await?;
        wait_until_serving(&state).await;
        let before = Definitions::read(&state);
        let replaced = of(&state)?.engine.replace_queues(&removal.nodes).await;
        let replaced = replaced.map_err(|reason| Fault::Refused(reason.into()))?;
        node.finish_removal(&removal).await?;
        (before, replaced, removal.without_majority)
    } else {
        let before = Definitions::read(&state);
        (before, BTreeSet::new(), node.forget(&name, lost).await?)
    };
    warn!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, node = name, lost, "node removed from the cluster");
    wait_until_applied(node).await;
    // A replacement that was waiting may have joined already, with the same name and another id.
    let remaining = node.status().nodes;
    let removed = members.iter().filter(|member| remaining.iter().all(|it| it.id != member.id));
    let nodes: Vec<String> = removed.map(|member| member.name.clone()).collect();
    let exists = |queue: &QueueReport| state.source.queue(&queue.vhost, &queue.name).is_some();
    let is_deleted = |queue: &&QueueReport| {
        // A replicated queue is deleted with its last replica.
        (queue.group.is_some() || nodes.iter().any(|name| queue.node.as_deref() == Some(name.as_str())))
            && (replaced.contains(&(Arc::clone(&queue.vhost), Arc::clone(&queue.name))) || !exists(queue))
    };
    let deleted: Vec<_> = before.queues.iter().filter(is_deleted).map(|it| (it, exists(it))).collect();
    let mut queues = Vec::new();
    for (queue, is_replaced) in deleted {
        let is_wanted = redeclare && queue.settings.durable && queue.settings.exclusive.is_none();
        let commands = if is_wanted && !is_replaced { before.commands_for(queue) } else { Vec::new() };
        let error = execute_all(&state, commands, &by).await;
        let (messages, redeclared) = (queue.total_messages(), is_wanted && error.is_none());
        let bindings = before.bindings_of(queue).len();
        warn!(
            vhost = &*queue.vhost,
            queue = &*queue.name,
            messages,
            bindings,
            redeclared,
            error,
            "a queue was deleted with its node"
        );
        let (vhost, name) = (Arc::clone(&queue.vhost), Arc::clone(&queue.name));
        queues.push(ForgottenQueue { vhost, name, messages, bindings, redeclared, error });
    }
    Ok(Forgotten { queues, nodes, without_majority, peers })
}

pub(super) fn check_no_newer_data(status: &Status, name: &str) -> Result<(), Fault> {
    if status.nodes.iter().any(|it| it.name == name && it.problem_code == Some(ProblemCode::NewerData)) {
        return Err(Fault::WouldLoseQueues(format!(
            "{name} has committed data that the other nodes lack; copy its messages with `fairlead journal salvage --replicated`, and then run `fairlead ctl cluster forget {name} --discard-messages`"
        )));
    }
    Ok(())
}

/// Refuses if the last statistics of a stopped node show messages that no other node has.
fn check_no_messages(state: &AppState, name: &str) -> Result<(), Fault> {
    let mut queues = local_durable_queues(state, "");
    queues.retain(|(owner, queue)| owner == name && (queue.total_messages() > 0 || queue.prepared_bytes > 0));
    if queues.is_empty() {
        return Ok(());
    }
    Err(Fault::WouldLoseQueues(format!(
        "{name} has the only copy of the messages in {}; start it and let consumers empty these queues, or give the messages up with --redeclare (keeps the queues) or --discard-messages",
        describe(queues.iter().map(|(_, queue)| queue))
    )))
}

/// Waits for at most 10 s until this node can propose changes. It may have had no majority until now.
async fn wait_until_serving(state: &AppState) {
    for _ in 0..1000 {
        if state.broker.has_joined() && !state.broker.hosting().is_cut_off() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits for at most 10 s until this node's topology shows everything that is committed.
async fn wait_until_applied(node: &Node) {
    let committed = node.status().committed;
    for _ in 0..1000 {
        if node.status().applied >= committed {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Executes commands until one fails, and returns its error.
async fn execute_all(state: &AppState, commands: Vec<Command>, by: &Actor) -> Option<String> {
    for command in commands {
        if let Err(fault) = state.administration.administer(command, Some(by.clone())).await {
            return Some(fault.to_string());
        }
    }
    None
}
