//! Queues with equal settings share one copy of them.

use super::WIDE;
use crate::ids::QueueId;
use crate::settings::QueueSettings;
use crate::topology::{Topology, TopologyCommand};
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
