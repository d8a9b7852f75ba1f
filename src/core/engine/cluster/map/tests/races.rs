//! Races between topology requests on two nodes. Every result must be that of some serial order.

use super::*;
use crate::cluster::map::parts::{narrow, part};
use crate::model::Settings;
use crate::tests::formats::CURRENT;
use crate::tests::{binding, exchange};
use crate::topology::Decider;
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Binding, ExchangeKind, ExchangeSettings};
use fairlead_kernel::{ConnectionId, Refusal};

fn requests() -> Vec<Request> {
    let declare = |name: &str, auto_delete| Request::DeclareExchange {
        name: name.to_owned(),
        settings: Some(ExchangeSettings { auto_delete, ..exchange(ExchangeKind::Direct) }),
    };
    let queue = |name: &str| Request::DeclareQueue { name: name.to_owned(), settings: Some(Box::default()) };
    let delete = |name: &str, if_unused| Request::DeleteExchange { name: name.to_owned(), if_unused };
    let to_y = Binding { destination: Destination::Exchange("y".to_owned()), ..binding("x", "", "k") };
    let mut requests =
        vec![queue("a"), queue("b"), declare("y", true), declare("x", true), declare("x", false)];
    for binding in [binding("x", "a", "k"), binding("x", "b", "k"), binding("y", "a", "k"), to_y] {
        requests.extend([Request::Bind(binding.clone()), Request::Unbind(binding)]);
    }
    requests.extend([
        Request::BindAlone(binding("x", "b", "k")),
        delete("x", false),
        delete("x", true),
        delete("y", false),
    ]);
    requests
}

/// What a node proposes for a request, or `None` if there is nothing to change.
fn decide(map: &Map, request: &Request) -> Result<Option<Proposal>, Refusal> {
    let (vhost, settings) = ("/".into(), Settings::default());
    let topology = Topology::restore(settings.topology, map.hosts["/"].snapshot());
    let administered = &map.administered;
    let decider = Decider {
        vhost: &vhost,
        topology: &topology,
        settings: &settings,
        administered,
        connection: ConnectionId(1),
    };
    let commands = decider.decide(request, || QueueId(RunId(1).first_number() + map.head.index))?.commands;
    let basis = map.head.version;
    Ok((!commands.is_empty()).then(|| Proposal::for_request(basis, vhost, request, commands)))
}

/// Returns false if the proposal is skipped.
fn commit(map: &mut Map, proposal: &Proposal) -> bool {
    let index = map.head.index + 1;
    !map.apply(index, Agreed::Change(RunId(1), index, &proposal.encode())).unwrap().is_empty()
}

fn execute(map: &mut Map, request: &Request) -> Result<(), Refusal> {
    decide(map, request).map(|proposal| assert!(proposal.is_none_or(|proposal| commit(map, &proposal))))
}

/// The topology without the ids of its queues.
fn contents(map: &Map) -> String {
    let all = map.hosts["/"].snapshot();
    format!("{:?} {:?} {:?}", all.exchanges, queues(map), all.bindings)
}

/// One node executes `quick`. The other one decides on `slow` before that, and its proposal is committed
/// afterwards.
fn check_race(initial: &[u8], quick: [&Request; 2], slow: &Request) {
    let mut map = Map::restore(initial).unwrap();
    let Ok(Some(proposal)) = decide(&map, slow) else { return };
    let quick_answers = quick.map(|request| execute(&mut map, request));
    let slow_answer = if commit(&mut map, &proposal) { Ok(()) } else { execute(&mut map, slow) };
    let is_explained_by = |position: usize| {
        let (mut serial, mut order) =
            (Map::restore(initial).unwrap(), Vec::from_iter(quick.into_iter().zip(&quick_answers)));
        order.insert(position, (slow, &slow_answer));
        order.into_iter().all(|(request, answer)| execute(&mut serial, request) == *answer)
            && contents(&serial) == contents(&map)
    };
    assert!(
        (0..3).rev().any(is_explained_by),
        "{slow:?} beside {quick:?} in {}",
        contents(&Map::restore(initial).unwrap())
    );
}

#[test]
fn a_binding_whose_hash_collides_with_the_list_of_its_exchange_does_not_lose_against_other_bindings() {
    let list = narrow(part(&["/", "bindings", "x"]));
    let collides = |key: &String| narrow(part(&["/", "binding", "x", "a", key])) == list;
    let colliding = binding("x", "a", &(0..1_000_000).map(|it| it.to_string()).find(collides).unwrap());
    for (request, is_applied) in
        [(Request::Bind(colliding.clone()), true), (Request::BindAlone(colliding), false)]
    {
        let mut map = two_runs();
        map.apply(3, Agreed::FormatRaised(CURRENT)).unwrap();
        map.host(&"/".into());
        [0, 1, 4].iter().for_each(|index| execute(&mut map, &requests()[*index]).unwrap());
        let proposal = decide(&map, &request).unwrap().unwrap();
        execute(&mut map, &Request::Bind(binding("x", "b", "k"))).unwrap();
        assert_eq!(commit(&mut map, &proposal), is_applied, "{request:?}");
    }
}

#[test]
fn concurrent_requests_are_linearizable() {
    let requests = requests();
    // Indexes of the requests that create each initial topology.
    for setup in [&[][..], &[0, 1, 2, 3], &[0, 1, 2, 3, 5], &[0, 1, 2, 4, 5], &[0, 1, 2, 3, 9, 11]] {
        let mut map = two_runs();
        map.apply(3, Agreed::FormatRaised(CURRENT)).unwrap();
        map.host(&"/".into());
        setup.iter().for_each(|index| execute(&mut map, &requests[*index]).unwrap());
        let initial = map.snapshot();
        for slow in &requests {
            for (first, second) in
                requests.iter().flat_map(|first| requests.iter().map(move |second| (first, second)))
            {
                check_race(&initial, [first, second], slow);
            }
        }
    }
}
