//! Definitions: a fault changes no definition, and all nodes export the same ones.

use crate::plan::Role;
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde_json::Value;
use std::collections::BTreeSet;

/// Milliseconds within which a node that is ready has caught up.
const CURRENT_AFTER: u64 = 5_000;

/// The objects of an export, each with its section.
pub type Definitions = Vec<(String, Value)>;

fn export(world: &mut World, node: usize) -> Checked<Definitions> {
    // The whole export derives the verifiers of all passwords, which would take a quarter of the time of a seed.
    let mut sections: serde_json::Map<String, Value> = world.get(node, "/api/definitions/%2F")?;
    for list in ["users", "permissions", "topic-permissions", "vhost-limits"] {
        sections.insert(list.to_owned(), world.get(node, &format!("/api/{list}"))?);
    }
    let objects = sections.iter().flat_map(|(name, objects)| {
        objects.as_array().into_iter().flatten().map(|object| (name.clone(), object.clone()))
    });
    Ok(objects.collect())
}

/// The objects that only an operator changes.
fn lasting(world: &World, definitions: &Definitions) -> BTreeSet<String> {
    let is_lasting = |name: &Value| {
        world.model.queues.iter().any(|it| {
            *name == *it.queue.name
                && !it.may_be_gone
                && !matches!(it.queue.role, Role::Session | Role::Subscription(_))
        })
    };
    let objects = definitions.iter().filter(|(section, object)| match &**section {
        "queues" => is_lasting(&object["name"]),
        "bindings" => object["destination_type"] == "exchange" || is_lasting(&object["destination"]),
        "incomplete" => false,
        _ => true,
    });
    objects.map(|(section, object)| format!("{section} {object}")).collect()
}

/// Takes note of the definitions after a change.
pub fn remember(world: &mut World) -> Checked {
    let is_certain =
        world.fault.is_none() && !world.model.has_unknown_change && !world.model.has_neglected_requests;
    world.definitions =
        if is_certain && !world.is_rabbitmq { Some(export(world, world.healthy_node())?) } else { None };
    Ok(())
}

/// Judges the nodes after a fault.
pub fn check(world: &mut World) -> Checked {
    let Some(before) = world.definitions.clone().filter(|_| !world.model.has_neglected_requests) else {
        return Ok(());
    };
    let (end, forgotten) = (world.now() + CURRENT_AFTER, world.forgotten);
    for node in (0..world.plan.nodes).filter(|it| Some(*it) != forgotten) {
        while let after = export(world, node)?
            && let [before, after] = [&before, &after].map(|it| lasting(world, it))
            && before != after
        {
            if world.now() > end {
                let changed = Vec::from_iter(before.symmetric_difference(&after));
                record("fate: a fault changes the definitions", format_args!("node {node}: {changed:?}"));
                return Ok(());
            }
            world.run_until(500, |_| false)?;
        }
    }
    reach("definitions: compared".to_owned());
    Ok(())
}
