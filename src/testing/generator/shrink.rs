//! Makes a failing plan smaller, for as long as it fails in the same way.

use crate::plan::{Plan, Step};

/// The simpler variants of a plan, with the largest reductions first.
fn variants(plan: &Plan) -> Vec<Plan> {
    let mut variants = Vec::new();
    let mut add = |change: &dyn Fn(&mut Plan)| {
        let mut variant = plan.clone();
        change(&mut variant);
        if variant != *plan && variant.validate().is_ok() {
            variants.push(variant);
        }
    };
    for at in (0..plan.steps.len()).rev() {
        add(&|plan| drop(plan.steps.remove(at)));
    }
    add(&|plan| _ = plan.clients.pop());
    add(&|plan| drop(plan.queues.pop()));
    add(&|plan| plan.latency = None);
    add(&|plan| plan.disk_latency = None);
    add(&|plan| plan.roomy_nodes.clear());
    for at in 0..plan.clients.len() {
        add(&|plan| plan.clients[at].is_unusual = false);
    }
    for (at, queue) in plan.queues.iter().enumerate() {
        add(&|plan| plan.queues[at].copies = 0);
        add(&|plan| plan.queues[at].bridge_options.clear());
        queue.arguments.keys().for_each(|name| add(&|plan| drop(plan.queues[at].arguments.remove(name))));
    }
    for at in 0..plan.steps.len() {
        add(&|plan| {
            if let Step::Publish { batch, .. } = &mut plan.steps[at] {
                batch.count = batch.count.div_ceil(4);
            }
        });
        add(&|plan| {
            if let Step::Publish { batch, .. } = &mut plan.steps[at] {
                (batch.delay, batch.is_held, batch.time_to_live, batch.keys) = (0, false, 0, 0);
            }
        });
        add(&|plan| {
            if let Step::Publish { batch, .. } = &mut plan.steps[at] {
                (batch.padding, batch.has_priorities, batch.is_retained, batch.odd_header) =
                    (0, false, false, None);
            }
        });
    }
    variants
}

/// Returns a plan that `fails`, and of which no simpler variant does.
pub fn shrink(mut plan: Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    // After a success, the search continues at the same position, because the variants before it have just passed.
    let (mut position, mut misses, mut candidates) = (0, 0, variants(&plan));
    while misses < candidates.len() {
        position %= candidates.len();
        if fails(&candidates[position]) {
            plan = candidates.swap_remove(position);
            (misses, candidates) = (0, variants(&plan));
        } else {
            (position, misses) = (position + 1, misses + 1);
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_failure_needs_remains() {
        let needed = [Step::Wait(1), Step::Wait(2)];
        for seed in 0..20 {
            let mut plan = crate::draw::plan(seed);
            plan.steps.insert(1, needed[0].clone());
            plan.steps.insert(2, needed[1].clone());
            let shrunken = shrink(plan, |plan| needed.iter().all(|step| plan.steps.contains(step)));
            assert_eq!(shrunken.steps, needed);
            assert!(shrunken.queues.iter().all(|queue| queue.arguments.is_empty()));
        }
    }
}
