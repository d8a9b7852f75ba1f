//! Tests of the planner, with leaders that carry out every change at once.

use super::*;
use crate::cluster::map::layout::{GROUPS_PER_NODE, Traits};
use fairlead_journal::backend::simulated::Random;

fn nodes(numbers: &[u64]) -> BTreeSet<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

/// Lets the planner and the leaders work until nothing changes.
fn settle(layout: &mut Layout, members: &[u64], living: &[u64]) {
    settle_with(layout, members, living, &BTreeMap::new());
}

fn situation(members: &[u64], living: &[u64], queues: &BTreeMap<GroupId, usize>) -> Situation {
    let (members, living) = (nodes(members), nodes(living));
    Situation { members, living, groups_per_node: GROUPS_PER_NODE, queues: queues.clone() }
}

fn settle_with(layout: &mut Layout, members: &[u64], living: &[u64], queues: &BTreeMap<GroupId, usize>) {
    layout.keep_members(|node| members.contains(&node.0));
    for _ in 0..1000 {
        for (group, planned) in layout.groups.clone() {
            layout.apply(&LayoutChange::Settled(group, planned.wanted));
        }
        let Some(change) = plan(layout, &situation(members, living, queues)) else { return };
        layout.apply(&change);
    }
    panic!("the planner does not come to an end");
}

fn count(layout: &Layout, node: u64) -> (usize, usize) {
    let plans = || layout.groups.values();
    (
        plans().filter(|plan| plan.replica_on(NodeId(node)).is_some()).count(),
        plans().filter(|plan| plan.preferred == NodeId(node)).count(),
    )
}

#[test]
fn groups_need_three_members_and_are_spread_evenly() {
    let mut layout = Layout::default();
    settle(&mut layout, &[1, 2], &[1, 2]);
    assert!(layout.is_empty());
    settle(&mut layout, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
    assert_eq!((1..=5).map(|node| count(&layout, node)).collect::<Vec<_>>(), [(12, 4); 5]);
}

#[test]
fn a_rebalance_spreads_the_queues_and_the_planner_keeps_that() {
    let mut three = Layout::default();
    settle(&mut three, &[1, 2, 3], &[1, 2, 3]);
    let of_one_node =
        three.groups.iter().filter(|(_, plan)| plan.preferred == NodeId(1)).map(|it| (*it.0, 6));
    let of_all_nodes = three.groups.keys().map(|group| (*group, 10));
    for (members, queues, most) in
        [(&[1, 2, 3][..], of_one_node.collect(), 12), (&[1, 2, 3, 4, 5], of_all_nodes.collect(), 30)]
    {
        let mut layout = three.clone();
        settle_with(&mut layout, members, members, &queues);
        layout.apply(&spread_queues(&layout, &situation(members, members, &queues)));
        settle_with(&mut layout, members, members, &queues);
        let led = |node: &u64| -> usize {
            queues.iter().filter(|it| layout.groups[it.0].preferred == NodeId(*node)).map(|it| it.1).sum()
        };
        assert_eq!(members.iter().map(led).max(), Some(most));
        assert!(members.iter().all(|node| count(&layout, *node).1 == 4), "{layout:?}");
    }
}

#[test]
fn the_successor_of_a_removed_node_gets_new_replicas_and_its_share_of_leaders() {
    let mut layout = Layout::default();
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    settle(&mut layout, &[1, 2], &[1, 2]);
    assert!(
        layout.groups.values().all(|plan| plan.keeps_majority(None) && !plan.keeps_majority(Some(NodeId(2))))
    );
    settle(&mut layout, &[1, 2, 4], &[1, 2, 4]);
    assert_eq!(count(&layout, 4), (12, 4));
    assert!(layout.groups.values().all(|plan| !plan.founders.contains(&plan.replica_on(NodeId(4)).unwrap())));
}

#[test]
fn a_damaged_replica_is_replaced_only_while_the_others_run() {
    let mut layout = Layout::default();
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    let damaged = layout.groups[&GroupId(0)].replica_on(NodeId(1)).unwrap();
    layout.apply(&LayoutChange::Damaged(GroupId(0), damaged));
    settle(&mut layout, &[1, 2, 3], &[1, 2]);
    assert!(layout.groups[&GroupId(0)].wanted.contains(&damaged));
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    let plan = &layout.groups[&GroupId(0)];
    assert!(plan.wanted.len() == 3 && !plan.nodes.contains_key(&damaged) && plan.damaged.is_empty());
}

fn set_traits(layout: &mut Layout, node: u64, zone: Option<&str>, avoids_leading: bool) {
    layout
        .apply(&LayoutChange::Traits(NodeId(node), Traits { zone: zone.map(str::to_owned), avoids_leading }));
}

#[test]
fn new_nodes_get_their_share_of_old_groups_and_give_it_back_when_they_leave() {
    let (mut layout, five) = (Layout::default(), [1, 2, 3, 4, 5]);
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    settle(&mut layout, &five, &five);
    assert_eq!(five.map(|node| count(&layout, node)), [(12, 4); 5]);
    for node in [4, 5] {
        layout.apply(&LayoutChange::Duty(NodeId(node), Duty::Leaving { shrink: false }));
    }
    settle(&mut layout, &five, &five);
    assert_eq!(five.map(|node| count(&layout, node).0), [20, 20, 20, 0, 0]);
    assert!((1..=3).all(|node| (6..=7).contains(&count(&layout, node).1)));
}

#[test]
fn the_move_of_a_replica_is_cancelled_if_its_new_node_stops_and_leaves() {
    let mut layout = Layout::default();
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    let step = |layout: &mut Layout, living: &[u64]| {
        let (members, living) = (nodes(&[1, 2, 3, 4]), nodes(living));
        let situation = Situation { members, living, groups_per_node: 0, queues: BTreeMap::new() };
        plan(layout, &situation).inspect(|change| layout.apply(change));
        layout.groups.values().flat_map(GroupPlan::wanted_nodes).filter(|node| node.0 == 4).count()
    };
    assert_eq!(step(&mut layout, &[1, 2, 3, 4]), 1);
    assert_eq!(step(&mut layout, &[1, 2, 3]), 1);
    layout.apply(&LayoutChange::Duty(NodeId(4), Duty::Leaving { shrink: false }));
    assert_eq!(step(&mut layout, &[1, 2, 3]), 0);
}

#[test]
fn a_group_goes_below_three_replicas_only_with_consent() {
    let mut layout = Layout::default();
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    for (shrink, replicas) in [(false, 12), (true, 0)] {
        layout.apply(&LayoutChange::Duty(NodeId(3), Duty::Leaving { shrink }));
        settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
        assert_eq!(count(&layout, 3), (replicas, 0));
    }
}

#[test]
fn a_node_that_is_drained_or_avoids_leading_keeps_its_replicas_and_leads_nothing() {
    let mut layout = Layout::default();
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    set_traits(&mut layout, 2, None, true);
    layout.apply(&LayoutChange::Duty(NodeId(3), Duty::Drained));
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    assert_eq!([1, 2, 3].map(|node| count(&layout, node)), [(12, 12), (12, 0), (12, 0)]);
    layout.apply(&LayoutChange::Duty(NodeId(3), Duty::Serving));
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    assert_eq!([1, 2, 3].map(|node| count(&layout, node).1), [6, 0, 6]);
}

#[test]
fn replicas_do_not_move_while_a_member_is_away() {
    let mut layout = Layout::default();
    settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
    settle(&mut layout, &[1, 2, 3, 4], &[1, 2, 4]);
    assert_eq!(count(&layout, 4).0, 4);
}

#[test]
fn any_zones_and_duties_end_with_three_replicas_in_as_many_zones_as_there_are() {
    for seed in 0..60 {
        let (mut layout, mut random) = (Layout::default(), Random::new(seed));
        let members = Vec::from_iter(1..=3 + random.below(5));
        settle(&mut layout, &members[..3], &members[..3]);
        settle(&mut layout, &members, &members);
        let mut zones = BTreeSet::new();
        for node in members.iter().copied() {
            let zone = ["a", "b", "c", "d"][random.below(4) as usize];
            set_traits(&mut layout, node, Some(zone), random.one_in(4));
            if node > 3 && random.one_in(4) {
                layout.apply(&LayoutChange::Duty(NodeId(node), Duty::Leaving { shrink: false }));
            } else {
                zones.insert(zone);
            }
        }
        settle(&mut layout, &members, &members);
        for plan in layout.groups.values() {
            let used: BTreeSet<_> = plan.wanted_nodes().map(|node| &layout.traits(node).zone).collect();
            assert_eq!((plan.wanted.len(), used.len()), (REPLICAS, zones.len().min(REPLICAS)), "seed {seed}");
            assert!(!plan.wanted_nodes().any(|node| layout.is_leaving(node)), "seed {seed}");
            assert_eq!(
                layout.may_lead(plan.preferred),
                plan.wanted_nodes().any(|node| layout.may_lead(node)),
                "seed {seed}"
            );
        }
    }
}
