//! Finds the queues, exchanges, bindings, policies and stored offsets of the source that the target lacks, or has in
//! another form. It also names the settings and bindings that only the target's queues have.

use super::{Comparison, Direction};
use crate::api::CtlError;
use crate::objects::migrate::host::{Host, Objects, if_revealed, is_own_exchange, is_shared, is_stream};
use crate::objects::migrate::sessions::{self, is_session, merged_name};
use crate::objects::migrate::text;
use fairlead_arguments::policy_scope::PolicyScope;
use fairlead_kernel::topology::AppliesTo;
use serde_json::Value;
use std::collections::BTreeSet;

const POLICY_FIELDS: [&str; 3] = ["pattern", "apply-to", "priority"];
const POLICY: &str = "effective_policy_definition";
const QUORUM_DEFAULTS: &str =
    "the delivery limit and the priorities of RabbitMQ 4, which an import gives to a new queue";
const ADDED_BINDINGS: &str = "what the old broker did not route, because only this broker has a binding";
const ADDED_POLICIES: &str = "what a policy that applies only on this broker does to the moved messages";

pub(super) fn compare(direction: Direction<'_>, found: &mut Comparison) -> Result<(), CtlError> {
    let (Some(source), Some(target)) = (direction.source(), direction.target()) else {
        found.not_checked("the objects and bindings of the old broker, which need --old-api", Vec::new());
        return Ok(());
    };
    let place = if direction.is_return { "the old broker" } else { "this broker" };
    let (mut queues, mut exchanges) = (source.queues()?, source.exchanges()?);
    let their_queues: Objects =
        target.queues()?.into_iter().map(|(name, it)| (merged_name(&name), it)).collect();
    let their_exchanges = target.exchanges()?;
    // The clients of a temporary object declare it again. A device that has moved manages its own queues.
    let is_expected = |object: &Value, theirs: Option<&Value>| match theirs {
        None => object["durable"] == true && object["auto_delete"] != true,
        Some(theirs) => direction.is_return || theirs["reserved_for"].is_null(),
    };
    queues.retain(|name, it| {
        is_shared(it)
            && !direction.options.ignores(name)
            && is_expected(it, their_queues.get(&merged_name(name)))
    });
    exchanges.retain(|name, it| !is_own_exchange(it) && is_expected(it, their_exchanges.get(name)));
    let policies = read_policies("policies", (source, target), found)?;
    let of_operator = read_policies("operator-policies", (source, target), found)?;
    let kinds = [
        ("queue", &queues, &their_queues, &["durable", "auto_delete"][..]),
        ("exchange", &exchanges, &their_exchanges, &["type", "durable", "auto_delete", "internal"]),
        ("policy", &policies.0, &policies.1, &POLICY_FIELDS),
        ("operator-policy", &of_operator.0, &of_operator.1, &POLICY_FIELDS),
    ];
    for (kind, ours, theirs, fields) in kinds {
        for (name, object) in ours {
            let changed = |other: &Value| {
                let mut names = changed(object, other, fields);
                let old_broker =
                    if direction.is_return { (target, other, object) } else { (source, object, other) };
                names.retain(|name| *name != "apply-to" || !is_narrowed(old_broker));
                // The old broker's queues cannot be given the defaults for a return.
                let lacks_defaults = source.has_quorum_defaults(object) && !target.has_quorum_defaults(other);
                names.extend((lacks_defaults && !direction.is_return).then_some(QUORUM_DEFAULTS));
                names
            };
            let detail = match theirs.get(&merged_name(name)).map(changed) {
                None => format!("missing on {place}"),
                Some(fields) if fields.is_empty() || is_session(name) => continue,
                Some(fields) => format!("differs on {place} in {}", fields.join(", ")),
            };
            found.differs(kind, name, detail);
        }
    }
    for (name, _) in queues.iter().filter(|(_, it)| is_stream(it) && !direction.is_return) {
        compare_offsets((source, target), name, direction.options.finish, found)?;
    }
    sessions::compare(direction, (source, target), found)?;
    let (ours, theirs) = (source.bindings()?, target.bindings()?);
    if !direction.is_return {
        name_additions((&queues, &their_queues), only_in(&theirs, &ours), found);
    }
    for binding in only_in(&ours, &theirs) {
        let [from, to, key] = ["source", "destination", "routing_key"].map(|field| text(binding, field));
        let destinations = if binding["destination_type"] == "queue" { &queues } else { &exchanges };
        if exchanges.contains_key(from) && destinations.contains_key(to) && !is_session(to) {
            found.differs(
                "bindings",
                to,
                format!("the binding from {from:?} with the key {key:?} is missing on {place}"),
            );
        }
    }
    Ok(())
}

/// Additions on the target are often intended, so they are no differences. But no count shows what they lose.
fn name_additions<'a>(
    (queues, their_queues): (&Objects, &Objects),
    added_bindings: impl Iterator<Item = &'a Value>,
    found: &mut Comparison,
) {
    let to_queues = added_bindings.filter(|it| it["destination_type"] == "queue");
    let with_more_bindings: BTreeSet<_> = to_queues.map(|it| text(it, "destination")).collect();
    for (name, queue) in queues.iter().filter(|(name, _)| !is_session(name)) {
        if with_more_bindings.contains(name.as_str()) {
            found.not_checked(ADDED_BINDINGS, vec![name.clone()]);
        }
        let policy = their_queues.get(name).and_then(|it| it[POLICY].as_object());
        if policy.into_iter().flatten().any(|(key, value)| queue[POLICY][key] != *value) {
            found.not_checked(ADDED_POLICIES, vec![name.clone()]);
        }
    }
}

/// A named consumer without its stored offset would skip what it has not read. The offsets are not copied, because the
/// copy of a stream can have other ones. They change until their consumers move, so they are due only at the end.
fn compare_offsets(
    (source, target): (&Host, &Host),
    stream: &str,
    is_due: bool,
    found: &mut Comparison,
) -> Result<(), CtlError> {
    let (mut missing, theirs) = (source.stored_offsets(stream)?, target.stored_offsets(stream)?);
    missing.retain(|name, _| !theirs.contains_key(name));
    if is_due {
        for (name, offset) in missing {
            let detail = format!("the stored offset {offset} of {name:?} is missing on this broker");
            found.differs("offsets", stream, detail);
        }
    } else if !missing.is_empty() {
        found
            .not_checked("the stored offsets that are yet to be set on this broker", vec![stream.to_owned()]);
    }
    Ok(())
}

/// A user with only the tag `monitoring` cannot list them.
fn read_policies(
    kind: &str,
    (source, target): (&Host, &Host),
    found: &mut Comparison,
) -> Result<(Objects, Objects), CtlError> {
    let both = if_revealed(source.objects(kind))?.zip(if_revealed(target.objects(kind))?);
    if both.is_none() {
        found.not_checked("the policies, which the user cannot list", Vec::new());
    }
    Ok(both.unwrap_or_default())
}

/// The fields, arguments and policy keys of an object that its counterpart does not share.
fn changed<'a>(ours: &'a Value, theirs: &Value, fields: &[&'a str]) -> Vec<&'a str> {
    let mut names: Vec<_> = fields.iter().copied().filter(|field| ours[field] != theirs[field]).collect();
    for table in ["arguments", "definition"] {
        // RabbitMQ adds the default type to the arguments.
        let is_added = |name: &str| name == "x-queue-type" || sessions::ADDED_ARGUMENTS.contains(&name);
        let entries = ours[table].as_object().into_iter().flatten().filter(|(name, _)| !is_added(name));
        names.extend(
            entries.filter(|(name, value)| theirs[table][name] != **value).map(|(name, _)| name.as_str()),
        );
    }
    // A quorum queue may take the place of a classic one, because it keeps at least as much.
    let is_weaker = ours["type"] == "quorum" && theirs["type"] != "quorum";
    names.extend((is_weaker || is_stream(ours) != is_stream(theirs)).then_some("type"));
    names
}

/// Whether an import has limited a policy of RabbitMQ 4 to the queue types that had it there.
fn is_narrowed((host, original, imported): (&Host, &Value, &Value)) -> bool {
    let applies_to = |policy: &Value| {
        AppliesTo::NAMES.iter().find(|(name, _)| policy["apply-to"] == *name).map(|(_, it)| *it)
    };
    let keys =
        Vec::from_iter(original["definition"].as_object().into_iter().flatten().map(|(key, _)| key.as_str()));
    let scope = PolicyScope::in_rabbitmq_4(applies_to(original).unwrap_or_default(), &keys);
    host.is_rabbitmq_4()
        && !scope.skipped.is_empty()
        && scope.applied.first().copied() == applies_to(imported)
}

/// The bindings that `others` lack.
fn only_in<'a>(bindings: &'a [Value], others: &[Value]) -> impl Iterator<Item = &'a Value> {
    let known: BTreeSet<_> = others.iter().map(identity).collect();
    bindings.iter().filter(move |it| !known.contains(&identity(it)))
}

fn identity(binding: &Value) -> Vec<String> {
    let [from, kind, to, key] = ["source", "destination_type", "destination", "routing_key"]
        .map(|field| text(binding, field).to_owned());
    let mut arguments = binding["arguments"].clone();
    arguments.sort_all_objects();
    vec![from, kind, to, key, arguments.to_string()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_classic_queue_does_not_replace_a_quorum_queue() {
        let [quorum, classic] = ["quorum", "classic"].map(|kind| json!({ "type": kind }));
        assert_eq!(changed(&quorum, &classic, &[]), ["type"]);
        assert!(changed(&classic, &quorum, &[]).is_empty());
    }
}
