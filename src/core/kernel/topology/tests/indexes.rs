//! The indexes of headers and fanout exchanges find what a scan of all bindings finds, with less work.

use super::*;
use crate::router::{Matches, Target};
use crate::topology::BindingRecord;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use std::collections::BTreeSet;

type Table = Vec<(String, Value)>;

/// Returns the same headers for every message.
struct FixedHead(Table);

impl HeadReader for FixedHead {
    fn header(&self, _: &[u8], name: &str) -> Option<Value> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value.clone())
    }

    fn headers(&self, _: &[u8]) -> Table {
        self.0.clone()
    }

    fn time_to_live(&self, _: &[u8]) -> Option<u64> {
        None
    }

    fn extra_keys(&self, _: &[u8], _: bool) -> Vec<String> {
        Vec::new()
    }

    fn priority(&self, _: &[u8]) -> u8 {
        0
    }
}

/// Tables with repeated names, equal values of different types, and different values with the same index key.
fn tables() -> impl Strategy<Value = Table> {
    use Value::*;
    let long = |end: &str| Text("a".repeat(600) + end);
    let values = [
        vec![Void, Void, Boolean(true), Timestamp(1), Decimal { scale: 1, mantissa: 1 }],
        vec![Int8(1), UInt64(1), Int16(-1), Int64(-1), UInt64(u64::MAX)],
        vec![Float32(0.0), Float32(-0.0), Float64(0.0), Float64(-0.0), Float64(f64::NAN)],
        vec![Text("a".into()), Bytes(b"a".into()), long("b"), long("c"), List(vec![Void]), Map(Vec::new())],
    ];
    let names = select(["a", "b", "x-a", "x-match"].map(String::from).to_vec());
    prop::collection::vec((names, select(values.concat())), 0..4)
}

fn is_match(binding: &BindingRecord, head: &FixedHead) -> bool {
    let agrees = |(name, wanted): &(String, Value)| {
        head.header(&[], name).is_some_and(|found| *wanted == Value::Void || wanted.means_same(&found))
    };
    let mut plain = binding.arguments().iter().filter(|(name, _)| !name.starts_with("x-"));
    let mut with_x = binding.arguments().iter().filter(|(name, _)| name != "x-match");
    match binding.match_mode() {
        MatchMode::All => plain.all(agrees),
        MatchMode::Any => plain.any(agrees),
        MatchMode::AllWithX => with_x.all(agrees),
        MatchMode::AnyWithX => with_x.any(agrees),
    }
}

/// The queues that an exchange's router reports, including repetitions.
fn reported(topology: &Topology, exchange: &str, head: &FixedHead) -> Vec<QueueId> {
    let (record, mut queues) = (topology.exchange(exchange).unwrap(), Vec::new());
    let message = Routable { keys: &[""], reader: head, head: &[], seed: 0 };
    record.router.route(exchange, &record.bindings, &message, &mut Matches::new(&mut queues));
    queues
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_headers_index_agrees_with_a_scan(
        changes in prop::collection::vec((0..20u8, 0..4usize, tables(), prop::option::weighted(0.3, any::<Index>())), 40),
        heads in prop::collection::vec(tables(), 12),
    ) {
        let modes = [MatchMode::All, MatchMode::Any, MatchMode::AllWithX, MatchMode::AnyWithX];
        let heads: Vec<_> = heads.into_iter().map(FixedHead).collect();
        let (mut bench, mut bound) = (Bench::new(), Vec::new());
        for (queue, mode, arguments, unbind) in changes {
            let queue = queue.to_string();
            bench.queue(&queue);
            let binding = Binding { match_mode: modes[mode], arguments, ..to_queue("amq.headers", &queue, "") };
            bench.bind(&binding).unwrap();
            bound.push(binding);
            if let Some(index) = unbind {
                let mut binding = index.get(&bound).clone();
                binding.arguments.reverse();
                bench.unbind(&binding).unwrap();
            }
            for head in &heads {
                let scanned = bench.now.bindings().filter(|it| is_match(it, head)).map(|it| it.target.clone());
                let found = reported(&bench.now, "amq.headers", head).into_iter().map(Target::Queue);
                prop_assert_eq!(BTreeSet::from_iter(found), BTreeSet::from_iter(scanned));
            }
        }
        (0..20).for_each(|queue| bench.delete_queue(&queue.to_string()).unwrap());
        let index = |bench: &Bench| format!("{:?}", bench.now.exchange("amq.headers").unwrap().router);
        prop_assert_eq!(index(&bench), index(&Bench::new()));
    }
}

#[test]
fn an_argument_that_all_bindings_share_does_not_make_them_candidates() {
    let mut bench = Bench::new();
    bench.queue("q");
    for number in 0..1000 {
        let arguments = [("kind", plain_value("price")), ("stock", Value::Int32(number))];
        bench.bind(&with_headers(to_queue("amq.headers", "q", ""), MatchMode::All, &arguments)).unwrap();
    }
    let (targets, routed) = route(&bench.now, "amq.headers", &[""], "kind=price,stock=500", 0).unwrap();
    assert_eq!(names(&bench.now, &targets), ["q"]);
    assert!(routed.steps < 10, "{} steps", routed.steps);
}

#[test]
fn a_fanout_exchange_visits_a_queue_once_until_its_last_binding_is_removed() {
    let (mut bench, head) = (Bench::new(), FixedHead(Vec::new()));
    let queues = [bench.queue("a"), bench.queue("b")];
    for (queue, key) in [("a", ""), ("b", "1"), ("b", "2"), ("b", "3")] {
        bench.bind(&to_queue("amq.fanout", queue, key)).unwrap();
    }
    for key in ["1", "2", "3"] {
        assert_eq!(reported(&bench.now, "amq.fanout", &head), queues);
        bench.unbind(&to_queue("amq.fanout", "b", key)).unwrap();
    }
    assert_eq!(reported(&bench.now, "amq.fanout", &head), queues[..1]);
}
