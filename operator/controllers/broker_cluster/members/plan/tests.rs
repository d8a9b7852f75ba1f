//! Tests the planner against a model of Kubernetes and the cluster, in which every step takes effect at once.

use super::super::conditions::{cluster_quorum, has_update_failed};
use super::super::state::{Claim, Member, PodState, loss_token};
use super::*;
use fairlead_api::cluster::{NodeState, ProblemCode, Replica};

/// The state without views, and the one view that all healthy pods share.
struct World {
    state: State,
    view: View,
}

fn name(ordinal: usize) -> String {
    format!("mq-{ordinal}")
}

impl World {
    /// A healthy cluster that `mq-1` leads. Its one group is on the first three pods.
    fn new(size: usize) -> Self {
        let replica = |it| Replica { node: name(it).into(), online: true, voter: true, ..Replica::default() };
        let replicas = (0..3).map(replica).collect();
        let view = View {
            cluster: Some("c".into()),
            leader: Some(name(1)),
            has_majority: true,
            groups: vec![Group { leader: Some(name(0).into()), replicas, ..Group::default() }],
            ..View::default()
        };
        let state = State { name: "mq".into(), wanted: size, is_set_current: true, ..State::default() };
        let mut world = Self { state, view };
        world.apply(&Step::Scale(size));
        world
    }

    fn member(&mut self, ordinal: usize) -> &mut Member {
        self.view.nodes.iter_mut().find(|member| member.name == name(ordinal)).unwrap()
    }

    fn pod(&mut self, ordinal: usize) -> &mut PodState {
        self.state.pods.get_mut(&ordinal).unwrap()
    }

    fn start(&mut self, ordinal: usize) {
        let host = Some(format!("host-{ordinal}"));
        self.state.pods.insert(ordinal, PodState { is_ready: true, host, ..PodState::default() });
        self.state.claims.insert(ordinal, Claim { has_volume: true, is_terminating: false });
        if self.view.member(&name(ordinal)).is_none() {
            let (id, duty) = (Some(format!("{ordinal:016x}")), Duty::Serving);
            let member =
                Member { name: name(ordinal), id, voter: true, duty, replicas: 4, ..Member::default() };
            self.view.nodes.push(member);
        }
        self.member(ordinal).state = NodeState::Up;
    }

    fn fail(&mut self, ordinal: usize) {
        self.pod(ordinal).is_ready = false;
        self.member(ordinal).state = NodeState::Down;
        let up = self.view.members().filter(|member| member.is_up()).count();
        self.view.has_majority = 2 * up > self.view.nodes.len();
    }

    fn lose_volume(&mut self, ordinal: usize) {
        self.fail(ordinal);
        self.member(ordinal).problem_code = Some(ProblemCode::DiskLost);
    }

    fn outdate(&mut self) {
        self.state.pods.values_mut().for_each(|pod| pod.is_outdated = true);
    }

    fn apply(&mut self, step: &Step) {
        let ordinal = |name: &str| crate::resources::stateful_set::ordinal(name).unwrap();
        match step {
            Step::Scale(size) => {
                (self.state.size..*size).for_each(|ordinal| self.start(ordinal));
                for stopped in self.state.pods.split_off(size).into_keys() {
                    let member = self.view.nodes.iter_mut().find(|member| member.name == name(stopped));
                    member.into_iter().for_each(|member| member.state = NodeState::Down);
                }
                self.state.size = *size;
            }
            Step::Restart(ordinal) => self.start(*ordinal),
            Step::DeleteClaim(ordinal) => drop(self.state.claims.remove(ordinal)),
            Step::Evacuate(name) => {
                let member = self.member(ordinal(name));
                (member.duty, member.replicas) = (Duty::Leaving, 0);
            }
            Step::Resume(name) => self.member(ordinal(name)).duty = Duty::Serving,
            Step::Forget(name) => {
                self.view.nodes.retain(|member| member.name != *name);
                if ordinal(name) < self.state.size {
                    self.start(ordinal(name));
                }
            }
            Step::Abandon { members, .. } => {
                members.iter().for_each(|name| self.apply(&Step::Forget(name.clone())));
                self.view.has_majority = true;
            }
        }
    }

    fn observe(&self) -> State {
        let mut state = self.state.clone();
        for (ordinal, pod) in state.pods.iter_mut().filter(|(_, pod)| pod.is_ready && !pod.is_single) {
            pod.view.get_or_insert(View { name: name(*ordinal), ..self.view.clone() });
        }
        state
    }

    /// Takes at most `limit` steps, and returns them.
    fn take(&mut self, limit: usize) -> Vec<Step> {
        let next = || plan(&self.observe()).step.inspect(|step| self.apply(step));
        std::iter::from_fn(next).take(limit).collect()
    }

    fn settle(&mut self) -> Vec<Step> {
        let steps = self.take(30);
        assert!(steps.len() < 30, "the steps do not end: {steps:?}");
        steps
    }

    /// Checks that nothing happens, and why.
    #[track_caller]
    fn rests(&self, reason: &str, words: &str) {
        let Plan { step, health } = plan(&self.observe());
        assert!(
            step.is_none() && health.reason == reason && health.message.contains(words),
            "{step:?}, {health:?}"
        );
    }
}

#[test]
fn members_leave_one_at_a_time_and_lose_their_claims_before_their_membership() {
    let mut world = World::new(5);
    world.state.wanted = 3;
    let leave =
        |it| [Step::Evacuate(name(it)), Step::Scale(it), Step::DeleteClaim(it), Step::Forget(name(it))];
    assert_eq!(world.settle(), [leave(4), leave(3)].concat());
    world.rests("Ready", "all 3 brokers are ready");
}

#[test]
fn the_size_can_change_again_after_any_step_of_a_scale_down() {
    for (steps, wanted) in (0..8).flat_map(|steps| [(steps, 0), (steps, 5)]) {
        let mut world = World::new(5);
        world.state.wanted = 3;
        world.take(steps);
        world.state.wanted = wanted;
        world.settle();
        world.state.wanted = if wanted == 0 { 3 } else { 5 };
        world.settle();
        world.rests("Ready", "ready");
        assert_eq!([world.view.nodes.len(), world.state.claims.len()], [world.state.wanted; 2]);
        assert!(world.view.members().all(|member| !member.is_leaving()), "after {steps} steps");
    }
}

#[test]
fn a_pod_keeps_running_while_it_has_data_or_another_pod_is_missing() {
    let mut world = World::new(5);
    world.state.wanted = 3;
    world.fail(0);
    world.rests("Waiting", "pod 'mq-0' is starting");
    world.start(0);
    world.take(1);
    world.member(4).local_durable_queues = 1;
    world.rests("ScalingDown", "0 replicas and 1 local durable queues are left");
    // The queue has arrived while the pod was stopping.
    world.apply(&Step::Scale(4));
    assert_eq!(world.settle(), [Step::Scale(5)]);
}

#[test]
fn no_claim_is_deleted_without_a_majority() {
    let mut world = World::new(5);
    world.state.wanted = 3;
    world.take(2);
    world.view.has_majority = false;
    assert_eq!(world.settle(), []);
}

#[test]
fn a_stopped_cluster_starts_all_its_members_before_it_shrinks() {
    let mut world = World::new(5);
    world.state.wanted = 0;
    assert_eq!(world.settle(), [Step::Scale(0)]);
    world.rests("Stopped", "the volumes are kept");
    world.state.wanted = 3;
    assert_eq!(world.take(2), [Step::Scale(5), Step::Evacuate(name(4))]);
}

#[test]
fn a_cluster_does_not_become_a_single_broker() {
    let mut world = World::new(3);
    world.state.wanted = 1;
    world.rests("ScaleDownRefused", "3 pods keep running");
    world.apply(&Step::Scale(0));
    assert_eq!(world.settle(), [Step::Scale(3)]);
}

#[test]
fn pods_that_were_never_scheduled_are_named_and_can_be_withdrawn() {
    let mut world = World::new(5);
    (world.view.cluster, world.view.has_majority) = (None, false);
    for ordinal in [3, 4] {
        world.fail(ordinal);
        world.pod(ordinal).problem =
            Some(("Unschedulable".into(), format!("{} does not fit", name(ordinal))));
        world.state.claims.insert(ordinal, Claim::default());
    }
    world.rests("Unschedulable", "mq-3 does not fit; add or uncordon");
    world.state.wanted = 3;
    assert_eq!(world.settle(), [Step::Scale(4), Step::Scale(3)]);
}

#[test]
fn a_single_broker_restarts_only_when_the_new_pods_respond_and_can_stay_single_until_then() {
    let mut world = World::new(3);
    world.view.cluster = None;
    (world.pod(0).is_single, world.pod(0).is_outdated) = (true, true);
    assert_eq!(plan(&world.observe()).step, Some(Step::Restart(0)));
    world.fail(2);
    world.rests("Waiting", "pod 'mq-2' is starting");
    world.state.wanted = 1;
    assert_eq!(world.settle(), [Step::Scale(1), Step::DeleteClaim(1), Step::DeleteClaim(2)]);
    assert!(world.observe().is_single_again());
}

#[test]
fn an_update_restarts_the_leader_last() {
    let mut world = World::new(3);
    world.outdate();
    assert_eq!(world.settle(), [2, 0, 1].map(Step::Restart));
}

#[test]
fn an_update_waits_for_the_user_the_cluster_and_the_previous_pod() {
    let blocked = |change: &dyn Fn(&mut World), reason, words| {
        let mut world = World::new(3);
        world.outdate();
        world.take(1);
        change(&mut world);
        world.rests(reason, words);
    };
    blocked(&|it| it.state.is_paused = true, "UpgradePaused", "pods left to restart: 2");
    blocked(&|it| it.state.is_set_current = false, "Waiting", "StatefulSet");
    blocked(&|it| it.member(0).stop_blocker = Some("behind".into()), "RollingUpdate", "restart yet: behind");
    blocked(&|it| it.view.groups[0].replicas[2].voter = false, "RollingUpdate", "being copied");
    blocked(&|it| it.pod(2).is_terminating = true, "Waiting", "pod 'mq-2' is terminating");
    blocked(&|it| it.member(2).state = NodeState::Joining, "Waiting", "pod 'mq-2' is not a ready member");
}

#[test]
fn the_leader_keeps_running_while_the_other_pods_do_not_reach_each_other() {
    let mut world = World::new(3);
    world.pod(1).is_outdated = true;
    let mut view = View { name: name(0), ..world.view.clone() };
    view.nodes[2].state = NodeState::Silent;
    world.pod(0).view = Some(view);
    world.rests("RollingUpdate", "pod 'mq-0' does not reach pod 'mq-2'");
}

#[test]
fn an_image_that_does_not_start_stops_the_update_until_the_spec_changes() {
    let mut world = World::new(3);
    world.outdate();
    world.take(1);
    world.fail(2);
    world.pod(2).problem = Some(("CrashLoopBackOff".into(), "exited".into()));
    world.rests("CrashLoopBackOff", "exited; the other pods are not restarted");
    assert!(has_update_failed(&world.observe()));
    world.state.pods.iter_mut().for_each(|(ordinal, pod)| pod.is_outdated = *ordinal == 2);
    assert_eq!(world.settle(), [Step::Restart(2)]);
}

#[test]
fn a_pod_on_a_failed_node_is_reported_and_not_deleted() {
    let mut world = World::new(3);
    world.outdate();
    world.fail(2);
    world.pod(2).is_host_down = true;
    world.rests("NodeDown", "Kubernetes node 'host-2'");
    assert_eq!(cluster_quorum(&world.observe()).holds, Some(true));
}

#[test]
fn a_pod_whose_claim_is_deleted_restarts_unless_it_has_local_queues() {
    let mut world = World::new(3);
    world.state.claims.insert(0, Claim { has_volume: true, is_terminating: true });
    world.member(0).local_durable_queues = 1;
    world.rests("ClaimDeleted", "not replicated");
    world.member(0).local_durable_queues = 0;
    assert_eq!(world.settle(), [Step::Restart(0)]);
}

#[test]
fn one_lost_volume_is_replaced_without_consent_once_the_others_have_a_majority() {
    let mut world = World::new(3);
    world.lose_volume(2);
    world.fail(0);
    world.rests("Waiting", "pod 'mq-0'");
    world.start(0);
    world.view.has_majority = true;
    assert_eq!(world.settle(), [Step::Forget(name(2))]);
}

#[test]
fn a_lost_volume_with_local_queues_needs_consent_for_that_volume() {
    let mut world = World::new(3);
    world.lose_volume(2);
    world.member(2).local_durable_queues = 2;
    world.state.accepted_losses = vec!["mq-2/00000000000000ff".into()];
    world.rests("VolumeLost", r#"spec.acceptDataLoss to ["mq-2/0000000000000002"]"#);
    world.state.accepted_losses.push("mq-2/0000000000000002".into());
    assert_eq!(world.settle(), [Step::Abandon { members: vec![name(2)], is_forced: false }]);
}

#[test]
fn the_loss_of_a_majority_needs_consent_for_every_volume() {
    // With five members, the metadata keeps its majority and only the group loses its own.
    for size in [3, 5] {
        let mut world = World::new(size);
        world.lose_volume(0);
        world.lose_volume(2);
        for ordinal in [0, 2] {
            world.rests("VolumeLost", "mq-0 and mq-2 had the majority of the replicas");
            let token = loss_token(world.member(ordinal));
            world.state.accepted_losses.push(token);
        }
        assert_eq!(world.settle(), [Step::Abandon { members: vec![name(0), name(2)], is_forced: true }]);
    }
}

#[test]
fn a_forced_removal_waits_for_the_members_that_still_have_their_volumes() {
    let mut world = World::new(5);
    for ordinal in [0, 2] {
        world.lose_volume(ordinal);
        let token = loss_token(world.member(ordinal));
        world.state.accepted_losses.push(token);
    }
    world.fail(1);
    world.rests("Waiting", "pod 'mq-1'");
}

#[test]
fn volumes_of_two_clusters_stop_all_steps() {
    let mut world = World::new(3);
    world.outdate();
    world.pod(2).view = Some(View { name: name(2), cluster: Some("other".into()), ..View::default() });
    world.rests("DifferentClusters", "'mq-0' and 'mq-2'");
}

#[test]
fn the_quorum_names_a_shared_node_and_groups_without_a_majority() {
    let mut world = World::new(5);
    let reason = |world: &World| cluster_quorum(&world.observe()).reason;
    assert_eq!(reason(&world), "Majority");
    world.pod(1).host = world.pod(0).host.clone();
    assert_eq!(reason(&world), "SharedNode");
    world.view.groups[0].replicas[..2].iter_mut().for_each(|replica| replica.online = false);
    assert_eq!(reason(&world), "GroupsWithoutMajority");
    assert_eq!(cluster_quorum(&world.state).holds, None, "no pod has responded");
}

#[test]
fn moving_queues_delay_the_end_of_an_operation_but_no_update() {
    let mut world = World::new(3);
    world.view.moving_queues = 2;
    world.outdate();
    assert_eq!(world.settle().len(), 3);
    world.rests("MovingQueues", "becoming replicated: 2");
}

#[test]
fn the_loss_of_all_volumes_is_reported_until_it_is_accepted() {
    let mut world = World::new(3);
    world.state.known_cluster = world.observe().cluster_id();
    // The id outlasts the time in which no pod responds.
    assert_eq!(world.state.cluster_id().as_deref(), Some("c"));
    world.view.cluster = Some("d".into());
    world.state.claims.insert(3, Claim { has_volume: true, is_terminating: false });
    world.rests("VolumeLost", r#"["mq/c"]"#);
    assert_eq!(world.observe().cluster_id().as_deref(), Some("c"));

    world.state.accepted_losses = vec!["mq/c".into()];
    assert_eq!(world.settle(), [Step::DeleteClaim(3)]);
    world.state.known_cluster = world.observe().cluster_id();
    world.rests("Ready", "all 3");
    world.view.cluster = Some("e".into());
    world.rests("VolumeLost", r#"["mq/d"]"#);
    // The volumes are attached again.
    world.view.cluster = Some("d".into());
    world.rests("Ready", "all 3");
}

#[test]
fn one_lost_volume_of_a_known_cluster_needs_no_consent() {
    let mut world = World::new(3);
    world.state.known_cluster = world.observe().cluster_id();
    world.lose_volume(0);
    world.pod(0).view = Some(View { name: name(0), ..View::default() });
    assert_eq!(world.settle(), [Step::Forget(name(0))]);
    assert_eq!(world.observe().cluster_id(), world.state.known_cluster);
}

#[test]
fn the_reason_is_ready_only_if_any_one_member_can_stop() {
    let mut world = World::new(3);
    world.view.groups[0].replicas[1].voter = false;
    world.member(2).stop_blocker = Some("behind".into());
    world.rests("ReplacingMember", "pod 'mq-2' must not stop yet: behind");
    world.view.groups[0].replicas[1].voter = true;
    world.rests("CatchingUp", "behind");
    world.member(2).stop_blocker = None;
    world.rests("Ready", "all 3");
    // The budget must be closed before a replacement becomes ready.
    world.fail(1);
    assert!(world.observe().missing_redundancy().is_some());
}

#[test]
fn a_waiting_pod_names_its_gate_and_advises_no_manual_removal() {
    let mut world = World::new(3);
    world.fail(2);
    (world.pod(2).view, world.pod(2).closed_gate) = (Some(View::default()), Some("its gate".into()));
    world.rests("Waiting", "pod 'mq-2' is waiting for its gate");
    let nodes = vec![Member { problem_code: Some(ProblemCode::OwnDiskLost), ..Member::default() }];
    world.pod(2).view = Some(View { waiting_for: Some("forget".into()), nodes, ..View::default() });
    world.rests("Waiting", "joins when the operator has removed the old member");
}
