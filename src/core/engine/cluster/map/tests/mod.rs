//! Unit tests of the cluster metadata: stale proposals, ended incarnations, snapshots and the stored format.

mod races;

use super::*;
use crate::model::{decode, encode_named};
use crate::tests::formats::{check, samples};
use fairlead_kernel::settings::{Destination, QueueSettings};

fn two_runs() -> Map {
    let mut map = Map::default();
    map.apply(1, Agreed::RunBegan(RunId(1), NodeId(10), "c1")).unwrap();
    map.apply(2, Agreed::RunBegan(RunId(2), NodeId(20), "c2")).unwrap();
    map
}

/// Returns whether the declaration was applied.
fn declare(map: &mut Map, run: u32, basis: u64, name: &str, durable: bool) -> bool {
    let (run, index) = (RunId(run), map.head.index + 1);
    let settings = Arc::new(QueueSettings { durable, ..QueueSettings::default() });
    let command = TopologyCommand::DeclareQueue {
        id: QueueId(run.first_number() + index),
        name: name.into(),
        settings,
    };
    let bytes = Proposal::new(basis, Change::Topology("/".into(), vec![command])).encode();
    !map.apply(index, Agreed::Change(run, index, &bytes)).unwrap().is_empty()
}

fn queues(map: &Map) -> Vec<&str> {
    map.hosts["/"].queues().map(|queue| &**queue.name()).collect()
}

#[test]
fn a_proposal_is_skipped_if_what_it_has_read_has_changed_also_behind_a_snapshot() {
    let mut map = two_runs();
    assert!(declare(&mut map, 1, 0, "a", true));
    let mut restored = Map::restore(&map.snapshot()).unwrap();
    for map in [&mut map, &mut restored] {
        assert!(!declare(map, 2, 0, "a", false));
        assert!(declare(map, 2, 0, "b", false));
    }
    assert_eq!(map.snapshot(), restored.snapshot());
}

#[test]
fn thousands_of_simultaneous_declarations_do_not_collide_in_format_15() {
    let applied = |format| {
        let mut map = two_runs();
        map.apply(3, Agreed::FormatRaised(format)).unwrap();
        let count = (0..3000)
            .filter(|number| declare(&mut map, 1, 0, &format!("session-{}", number * 7919), false))
            .count();
        assert!(!declare(&mut Map::restore(&map.snapshot()).unwrap(), 2, 0, "session-0", false));
        count
    };
    assert!(applied(14) < 2700);
    assert_eq!(applied(15), 3000);
}

#[test]
fn a_proposal_is_skipped_if_its_basis_is_older_than_the_remembered_writes() {
    let mut map = two_runs();
    assert!(declare(&mut map, 1, 0, "a", true));
    map.apply(10, Agreed::FormatRaised(15)).unwrap();
    assert!(!declare(&mut map, 2, 0, "a", false));
    assert!(declare(&mut map, 2, 1, "b", false));
    map.head.version = 100_000;
    assert!(declare(&mut map, 2, 100_000, "c", false));
    assert!(!declare(&mut map, 1, 1, "b", false));
    assert!(!declare(&mut map, 1, 100_000, "c", false));
    assert!(declare(&mut map, 1, 100_000, "d", false));
}

#[test]
fn transient_queues_go_with_their_run_and_durable_ones_with_their_node() {
    let mut map = two_runs();
    for (run, name, durable) in [(1, "durable", true), (1, "transient", false), (2, "other", false)] {
        assert!(declare(&mut map, run, 0, name, durable));
    }
    map.apply(10, Agreed::RunEnded(RunId(1))).unwrap();
    assert!(!declare(&mut map, 1, 9, "late", false));
    assert_eq!(queues(&map), ["durable", "other"]);
    map.apply(20, Agreed::NodeForgotten(NodeId(10))).unwrap();
    assert_eq!(queues(&map), ["other"]);
}

#[test]
fn stored_snapshots_and_changes_are_read_and_unknown_ones_are_refused() {
    let snapshot = b"\x92\x86\xa5index\x02\xa7version\x01\xa7changed\x81\x07\x01\xa4runs\x81\x01\x0a\xa6living\x81\x01\x00\
        \xa5names\x81\x0a\xa2c1\x92\x81\xacAdministered\x90\x81\xacReplyAddress\x92\xa1t\x05";
    let mut map = Map::restore(snapshot).unwrap();
    assert_eq!(map.snapshot(), snapshot);
    let change = b"\x84\xa5basis\x01\xa5reads\x91\x07\xa6writes\x90\xa6change\x81\xa8Topology\x92\xa1/\
        \x91\x81\xabDeleteQueue\x82\xa2id\x01\xa4name\xa1q";
    assert_eq!(map.apply(3, Agreed::Change(RunId(1), 1, change)).unwrap().len(), 1);
    let unknown = b"\x84\xa5basis\x01\xa5reads\x90\xa6writes\x90\xa6change\x81\xa5Later\x90";
    assert!(map.apply(4, Agreed::Change(RunId(1), 2, unknown)).unwrap_err().0.contains("Later"));
}

/// The parts that a change reads and writes are pinned too: all nodes must hash a name alike to notice a conflict.
#[test]
fn every_proposal_keeps_its_bytes() {
    let proposals: Vec<_> = samples().into_iter().map(|change| Proposal::new(7, change)).collect();
    check("proposals.txt", &proposals, |proposal| proposal.encode(), |bytes| decode(bytes).unwrap());
}

#[test]
fn the_head_of_a_snapshot_keeps_its_bytes() {
    let write = |head: &Head| Map { head: head.clone(), ..Map::default() }.snapshot();
    check("snapshots.txt", &samples(), write, |bytes| Map::restore(bytes).unwrap().head);
}

/// A node unbinds the last queue of an auto-delete exchange, and another one binds a queue without having seen that.
#[test]
fn a_binding_conflicts_with_the_implicit_deletion_of_its_exchange() {
    use fairlead_kernel::settings::{Binding, ExchangeKind, ExchangeSettings, MatchMode};
    let mut map = two_runs();
    map.apply(3, Agreed::FormatRaised(2)).unwrap();
    assert!(declare(&mut map, 1, 0, "a", true) && declare(&mut map, 2, 0, "b", false));
    let propose = |map: &mut Map, basis, command| {
        let (index, bytes) =
            (map.head.index + 1, Proposal::new(basis, Change::Topology("/".into(), vec![command])).encode());
        !map.apply(index, Agreed::Change(RunId(1), index, &bytes)).unwrap().is_empty()
    };
    let binding = |source: &str, queue: &str| Binding {
        source: source.into(),
        destination: Destination::Queue(queue.into()),
        key: String::new(),
        match_mode: MatchMode::All,
        arguments: Vec::new(),
    };
    let settings = ExchangeSettings {
        kind: ExchangeKind::Fanout,
        auto_delete: true,
        ..samples::<ExchangeSettings>().pop().unwrap()
    };
    assert!(propose(
        &mut map,
        2,
        TopologyCommand::DeclareExchange { name: "x".into(), settings: Arc::new(settings) }
    ));
    assert!(propose(&mut map, 3, TopologyCommand::Bind(binding("x", "a"))));
    assert!(propose(&mut map, 4, TopologyCommand::Unbind(binding("x", "a"))));
    assert!(!propose(&mut map, 4, TopologyCommand::Bind(binding("x", "b"))));

    // A queue that ends with its node's incarnation is an implicit deletion too.
    let basis = map.head.version;
    map.apply(20, Agreed::RunEnded(RunId(2))).unwrap();
    assert!(!propose(&mut map, basis, TopologyCommand::Bind(binding("amq.fanout", "b"))));
}

#[test]
fn a_snapshot_has_the_bytes_of_its_changes_and_the_hash_is_their_checksum() {
    use fairlead_kernel::settings::{Binding, MatchMode};
    let mut map = two_runs();
    (0..100).for_each(|number| assert!(declare(&mut map, 1, number, &number.to_string(), true)));
    let exchange =
        TopologyCommand::DeclareExchange { name: "x".into(), settings: Arc::new(samples().remove(0)) };
    let binding = TopologyCommand::Bind(Binding {
        source: "x".into(),
        destination: Destination::Queue("7".into()),
        key: "1".into(),
        match_mode: MatchMode::All,
        arguments: Vec::new(),
    });
    map.change(&Change::Topology("/".into(), vec![exchange, binding]));
    let commands = declarations(map.hosts["/"].snapshot());
    assert_eq!(commands.len(), 102);
    let changes = vec![Change::Administered(Vec::new()), Change::Topology("/".into(), commands)];
    let expected = encode_named(&(&map.head, changes));
    assert_eq!(map.snapshot(), expected);
    assert_eq!(map.hash().1, u64::from(crc32c::crc32c(&expected)));
}
