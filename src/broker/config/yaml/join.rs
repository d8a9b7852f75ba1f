//! Joins the contents of several files, before they are merged into the defaults.

use super::node::{Node, Value};

/// Lists whose items have names. The items of all files are joined. For other lists and for single values, a
/// later file replaces an earlier one.
const JOINED: [&str; 7] = [
    "bridges.routes",
    "policies",
    "topology.bindings",
    "topology.exchanges",
    "topology.queues",
    "topology.vhosts",
    "users",
];

/// Adds a file to the files before it.
pub fn join(said: &mut Node, file: Node) {
    join_at("", said, file);
}

fn join_at(path: &str, said: &mut Node, over: Node) {
    match (&mut said.value, over.value) {
        (_, Value::Null) => {}
        (Value::Map(entries), Value::Map(over_entries)) => {
            for over_entry in over_entries {
                let path = super::section::join(path, &over_entry.key);
                match entries.iter_mut().find(|entry| entry.key == over_entry.key) {
                    Some(entry) => join_at(&path, &mut entry.node, over_entry.node),
                    None => entries.push(over_entry),
                }
            }
        }
        (Value::List(items), Value::List(over_items)) if JOINED.contains(&path) => items.extend(over_items),
        // A wrong value stays, so that it is reported. A mapping in another file must not hide it.
        (value, Value::Map(_)) if *value != Value::Null => {}
        (value, Value::List(_)) if *value != Value::Null && JOINED.contains(&path) => {}
        (value, over_value) => {
            *value = over_value;
            said.place = over.place;
        }
    }
}
