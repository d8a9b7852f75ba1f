//! The last step of a topology change: committed commands are applied to the topology and to the affected
//! queues.

use crate::queue::Queues;
use crate::queue::scratch::Scratch;
use crate::topology::{Change, TopologyPair, VirtualHost};
use fairlead_kernel::Time;
use fairlead_kernel::queue::Source;
use fairlead_kernel::topology::TopologyCommand;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Records and publishes commands on this broker, and creates the queues that they declare.
pub(crate) fn apply_commands(
    queues: &Queues,
    host: &Arc<VirtualHost>,
    mut change: Change<'_>,
    commands: Vec<TopologyCommand>,
    now: Time,
) -> TopologyPair {
    let before = Arc::clone(&change.current);
    change.prepare(commands);
    for command in change.commands() {
        if let TopologyCommand::DeclareQueue { name, .. } = command {
            queues.create_cell(host, &change.current, name, now);
        }
    }
    let commands = change.publish();
    let pair = (before, Arc::clone(&change.current));
    drop(change);
    queues.delete_holding_queues(&pair.0, &pair.1);
    update_queues(queues, host, &commands, &pair, now);
    pair
}

/// Passes the effects of published commands to existing queues: new limits, and the last messages of
/// exchanges.
pub(crate) fn update_queues(
    queues: &Queues,
    host: &VirtualHost,
    commands: &[TopologyCommand],
    pair: &TopologyPair,
    now: Time,
) {
    let (mut changes_policies, mut sources) = (false, BTreeSet::new());
    for command in commands {
        match command {
            TopologyCommand::Bind(binding) => drop(sources.insert(&binding.source)),
            TopologyCommand::PauseQueue { name, .. } | TopologyCommand::UpdateQueue { name, .. } => {
                if let Some(record) = pair.1.queue(name).filter(|record| pair.0.has_other_limits(record)) {
                    queues.reconfigure(record.id(), record.effective_limits(), now);
                }
            }
            TopologyCommand::SetPolicies(_)
            | TopologyCommand::PutPolicy(_)
            | TopologyCommand::DeletePolicy { .. } => changes_policies = true,
            _ => {}
        }
    }
    if changes_policies {
        update_limits(queues, pair, now);
    }
    sources.into_iter().for_each(|source| send_last_message(queues, host, source, pair, now));
}

/// Gives the queues the limits that differ between two topologies.
pub(crate) fn update_limits(queues: &Queues, (before, after): &TopologyPair, now: Time) {
    for record in before.changed_limits(after) {
        queues.reconfigure(record.id(), record.effective_limits(), now);
    }
}

/// Sends the last message of an exchange, if it retains one, to the queues that new bindings connect.
pub(crate) fn send_last_message(
    queues: &Queues,
    host: &VirtualHost,
    source: &str,
    (before, after): &TopologyPair,
    now: Time,
) {
    let Some(exchange) = after.exchange(source).filter(|it| it.settings().extensions.keeps_last) else {
        return;
    };
    Scratch::with(|scratch| {
        let histories = host.histories().lock();
        if let Some((message, entry)) = histories.last_before(exchange, after.version()) {
            let extra = queues.runtime.readers().of(message.origin).extra_keys(&message.head, true);
            let mut reached =
                |topology| queues.queues_reached_internally(topology, source, message, &extra, scratch);
            let (known, mut cells) = (reached(before), reached(after));
            cells.retain(|cell| !known.iter().any(|other| Arc::ptr_eq(other, cell)));
            queues.remote.forward_last_message(&cells, &entry, now);
            for cell in cells {
                // A queue that was deleted meanwhile needs no message.
                let _ = cell.enter(queues, scratch, now, |q| {
                    q.queue.admit(&mut [entry], Source::Transfer, &mut q.turn)
                });
            }
        }
        drop(histories);
        queues.follow_up(scratch, now);
    });
}
