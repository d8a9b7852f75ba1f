//! Queues with equal settings, and bindings with equal arguments, share one copy of them.

use super::WIDE;
use crate::ids::QueueId;
use crate::settings::{Binding, Destination, MatchMode, QueueSettings};
use crate::topology::{Topology, TopologyCommand};
use crate::value::Value;
use std::sync::Arc;

#[test]
fn neighbouring_queues_share_their_settings_only_if_these_are_equal() {
    let queues = [("job.2", true), ("job.3", true), ("job.1", true), ("job.4", false)];
    let declare = |((name, durable), id): ((&str, bool), u64)| TopologyCommand::DeclareQueue {
        id: QueueId(id),
        name: name.into(),
        settings: Arc::new(QueueSettings { durable, ..QueueSettings::default() }),
    };
    let commands: Vec<_> = queues.into_iter().zip(1..).map(declare).collect();
    let topology = Topology::new(WIDE).apply_all(&commands);
    let settings = |name: &str| topology.queue(name).unwrap().settings();
    for (name, durable) in queues {
        assert_eq!(settings(name).durable, durable, "{name}");
        assert_eq!(Arc::ptr_eq(settings(name), settings("job.2")), durable, "{name}");
    }
}

#[test]
fn bindings_share_their_arguments_only_if_these_are_identical() {
    let arguments = [(["a", "b"], 0.0), (["b", "a"], 0.0), (["a", "b"], -0.0), (["a", "b"], 0.0)];
    let bind = |(key, (names, number)): (usize, ([&str; 2], f64))| {
        TopologyCommand::Bind(Binding {
            source: "amq.topic".to_owned(),
            destination: Destination::Exchange("amq.fanout".to_owned()),
            key: key.to_string(),
            match_mode: MatchMode::All,
            arguments: names.map(|name| (name.to_owned(), Value::Float64(number))).into(),
        })
    };
    let commands: Vec<_> = arguments.into_iter().enumerate().map(bind).collect();
    let topology = Topology::new(WIDE).apply_all(&commands);
    let first = &topology.bindings().next().unwrap().arguments;
    let shared: Vec<_> = topology.bindings().map(|it| Arc::ptr_eq(&it.arguments, first)).collect();
    assert_eq!(shared, [true, false, false, true]);
}
