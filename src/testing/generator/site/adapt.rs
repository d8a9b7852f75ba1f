//! Removes from a plan what real brokers cannot do.

use crate::plan::{Action, Fault, Order, Plan, Protocol, Publishing, Role, Settings, Step, User};
use fairlead_kernel::settings::Setting;

/// Real volumes and memory have no tight limits, so large steps would only take time.
const LARGEST_BATCH: u64 = 2_000_000;
/// A longer wait, in milliseconds, is shortened to this one.
const LONGEST_WAIT: u64 = 6_000;

/// Only signals and requests can cause faults.
pub fn for_processes(mut plan: Plan) -> Plan {
    // Their clients are always local.
    plan.clients.iter_mut().filter(|it| it.user == User::Remote).for_each(|it| it.user = User::Stranger);
    plan.steps.retain_mut(|step| {
        match step {
            Step::Publish { batch, .. } => {
                batch.count = batch.count.min(LARGEST_BATCH / (batch.size + batch.padding)).clamp(1, 1_000)
            }
            Step::Wait(time) => *time = LONGEST_WAIT.min(*time),
            Step::Fault { fault, .. } => match fault {
                Fault::Kill | Fault::Restart | Fault::Outage | Fault::Drain | Fault::Pause(_) => {}
                _ => *fault = Fault::Kill,
            },
            Step::Listen(listeners) if listeners.connections * listeners.subscriptions.max(1) > 10 => {
                return false;
            }
            Step::LeakChannels { .. }
            | Step::Crowd { .. }
            | Step::Neglect { .. }
            | Step::LeaveWills { .. }
            | Step::Restore => {
                return false;
            }
            _ => {}
        }
        true
    });
    plan
}

fn keep_those_of_rabbitmq(settings: &mut Settings) {
    // Delayed retries are newer than the versions that the tests install, and most queues ignore the strategy.
    settings.retain(|name, value| {
        Setting::of_argument(name).is_some_and(|it| it.is_in_rabbitmq)
            && !name.starts_with("x-delayed-retry")
            && name != "x-dead-letter-strategy"
            && *value != "stream"
    });
}

/// One broker without faults, with the settings, requests and protocols of RabbitMQ's AMQP port.
pub fn for_rabbitmq(plan: Plan) -> Plan {
    let mut plan = Plan { nodes: 1, roomy_nodes: Vec::new(), ..for_processes(plan) };
    // These are the last queues, so the others keep their positions.
    plan.queues.retain(|queue| matches!(queue.role, Role::Work | Role::DeadLetters { .. }));
    for queue in &mut plan.queues {
        (queue.node, queue.is_routed_by_headers) = (0, false);
        keep_those_of_rabbitmq(&mut queue.arguments);
    }
    for client in &mut plan.clients {
        (client.node, client.session, client.has_will, client.is_mqtt_3) = (0, None, false, false);
        if client.protocol != Protocol::Amqp10 {
            client.protocol = Protocol::Amqp091;
        }
        if client.publishing == Publishing::ExactlyOnce
            || (client.protocol, client.publishing) == (Protocol::Amqp10, Publishing::Transactions)
        {
            client.publishing = Publishing::Confirms;
        }
    }
    plan.steps.retain_mut(|step| match step {
        Step::Publish { batch, .. } => {
            // Its quorum queues have priorities without being asked.
            (batch.delay, batch.is_held, batch.is_retained, batch.has_priorities) = (0, false, false, false);
            batch.odd_header = None;
            true
        }
        Step::Consume { queue, .. }
        | Step::Poll { queue, .. }
        | Step::Purge { queue, .. }
        | Step::Tamper { queue, .. }
        | Step::Administer(Order { queue, .. })
            if *queue >= plan.queues.len() =>
        {
            false
        }
        Step::Consume { is_selective, .. } => {
            *is_selective = false;
            true
        }
        // A clean close counts as a failed delivery there, and a publish over HTTP has no confirm.
        Step::Listen(_) | Step::Sweep { .. } | Step::Close { .. } | Step::Roam { .. } | Step::Post { .. } => {
            false
        }
        Step::Administer(Order { node, action, .. }) => {
            use Action::*;
            *node = 0;
            if let SetPolicy { settings, .. } = action {
                keep_those_of_rabbitmq(settings);
            }
            matches!(action, SetPolicy { .. } | DeletePolicy { .. } | Purge | Delete | Bind | Unbind | Get)
        }
        // RabbitMQ keeps a consumer that has lost its permission.
        Step::Revoke(_) => false,
        Step::Limit { .. } | Step::Read { .. } | Step::Preview(_) | Step::Confirm => false,
        Step::Fault { .. } | Step::Forget { .. } | Step::Heal | Step::ReconnectIn(_) => false,
        _ => true,
    });
    plan
}
