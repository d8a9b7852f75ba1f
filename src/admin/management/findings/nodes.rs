//! The symptoms of this node and of the other nodes.

use super::kinds::Code;
use super::scan::Scan;
use super::tracker::{Object, Symptom};
use crate::{AppState, Listeners, cluster};
use fairlead_cluster::{NodeState, ProblemCode};
use fairlead_engine::budget;
use fairlead_engine::counters::Counter;

/// A certificate is reported this long before it expires, in seconds.
const CERTIFICATE_NOTICE: u64 = 14 * 86_400;
pub(super) const MEMORY_ALARM: &str = "Publishers are blocked, because the broker is short of memory.";
const DISK_ALARM: &str = "Publishers are blocked, because the disk is almost full.";
const OTHER_DISK_ACTION: &str = "Consume or purge the largest queues, which `fairlead ctl doctor` names on that node, or \
    enlarge its disk. Stopping that node unblocks the publishers of replicated queues at once.";
const NEWER_DATA: &str =
    "The node has committed data that the other nodes lack, because they run on old copies of theirs.";
const DISK_STALLED: &str = "The disk does not respond, so nothing can be stored on it.";

/// The counters of lost and repaired messages in the previous round.
#[derive(Default)]
pub(super) struct Losses([u64; 2]);

impl Losses {
    pub(super) fn symptoms(&mut self, state: &AppState) -> impl Iterator<Item = Symptom> + use<> {
        let count = |counter| state.broker.counters().get(counter);
        let now = [count(Counter::MessagesUnreadable), count(Counter::MessagesRepaired)];
        let (before, node) = (std::mem::replace(&mut self.0, now), || Object::node(&state.options.node));
        let unreadable = Symptom::event(
            Code::MessagesUnreadable,
            node,
            "Stored messages could not be read, and were lost.",
            now[0] - before[0],
        );
        let summary = "Stored messages were damaged, and were repaired from other copies.";
        let repaired = Symptom::event(Code::DamageRepaired, node, summary, now[1] - before[1]);
        unreadable.into_iter().chain(repaired)
    }
}

pub(super) fn not_joined(state: &AppState) -> Symptom {
    let nodes = state.options.cluster.as_ref().map(|it| it.status().nodes).unwrap_or_default();
    if 2 * nodes.iter().filter(|it| it.problem_code == Some(ProblemCode::OldCopy)).count() > nodes.len() {
        return Symptom::new(Code::NewerData, Object::node(&state.options.node), NEWER_DATA, &[]);
    }
    let summary =
        "The node has not joined its cluster, so it serves no clients, and its lists may be incomplete.";
    Symptom::new(Code::NoMajority, Object::node(&state.options.node), summary, &[])
}

fn other_cluster(state: &AppState) -> Option<Symptom> {
    let caller = cluster::foreign_caller(state)?;
    let summary =
        format!("There are two clusters: {caller} belongs to another one, which has this node's address.");
    let action = "Compare `fairlead ctl cluster status` on both nodes. Move the messages out of the cluster that was \
        created by mistake, and start its nodes with empty data directories and complete `cluster.peers`.";
    let symptom = Symptom::new(Code::NoMajority, Object::node(&state.options.node), summary, &[]);
    Some(symptom.with_action(Some(action)))
}

/// Names the largest holder of memory, and the connection that holds the most if that matters.
fn memory_alarm(state: &AppState) -> Symptom {
    let (overview, memory) = (state.source.own_overview(), state.broker.memory());
    let evidence = [("used_bytes", overview.memory_used), ("limit_bytes", overview.memory_limit)];
    let report = memory.report();
    let (holder, bytes) = report.holders.iter().copied().max_by_key(|it| it.1).unwrap_or_default();
    let connection =
        memory.largest_holder().filter(|it| it.bytes >= budget::LEAST_OF_HOLDER.of(report.limit));
    let action = match holder {
        "transactions" | "arriving" | "channels" => {
            Some("Close the connection that holds the most memory, or give the broker more memory.")
        }
        "connections" => Some("Close idle connections, or give the broker more memory."),
        "deliveries" => {
            Some("Close the connections whose consumers do not read, or give the broker more memory.")
        }
        "departures" => {
            Some("Start consumers for the dead-letter queues, or purge the queues whose dead letters wait.")
        }
        _ => None,
    };
    Symptom::new(Code::MemoryAlarm, Object::node(&state.options.node), MEMORY_ALARM, &evidence)
        .with_detail(Some(format!("The largest holder is `{holder}`, with {bytes} bytes.")))
        .with_detail(
            connection
                .map(|it| format!("Connection {} has {} bytes of {}.", it.connection, it.bytes, it.part)),
        )
        .with_action(action)
}

pub(super) fn of_this_node(state: &AppState, scan: &Scan) -> Vec<Symptom> {
    let node = || Object::node(&state.options.node);
    let largest = |index: usize| scan.largest[index].iter().map(|(_, queue)| queue.clone()).collect();
    let reasons = crate::health::not_ready(state);
    let is_stalled = reasons.iter().any(|it| it.reason == "disk_stalled");
    let of_reason = |reason: &str| match reason {
        "memory_alarm" => Some(memory_alarm(state).with_related(largest(0))),
        "disk_alarm" => {
            let evidence = state
                .source
                .journal()
                .map(|it| [("free_bytes", it.free_bytes), ("limit_bytes", it.free_mark)]);
            Some(
                Symptom::new(Code::DiskAlarm, node(), DISK_ALARM, evidence.as_slice().as_flattened())
                    .with_related(largest(1)),
            )
        }
        "disk_stalled" => {
            let evidence = state.source.journal().map(|it| ("unsynced_seconds", it.unsynced_seconds as u64));
            Some(Symptom::new(Code::DiskStalled, node(), DISK_STALLED, evidence.as_slice()))
        }
        // A node whose disk hangs cannot renew its lease, and the advice about the network would mislead.
        "no_majority" | "cut_off" if !is_stalled => Some(Symptom::new(
            Code::NoMajority,
            node(),
            "The node cannot reach a majority of its cluster.",
            &[],
        )),
        "other_cluster" => other_cluster(state),
        _ => None,
    };
    let mut symptoms: Vec<_> = reasons.iter().filter_map(|it| of_reason(it.reason)).collect();
    if let Some(segments) = state.source.journal().map(|it| it.damaged_segments).filter(|count| *count > 0) {
        let summary = "The journal has damaged files that could not be emptied yet.";
        symptoms.push(Symptom::new(Code::JournalDamaged, node(), summary, &[("segments", segments)]));
    }
    let backends = state.broker.reports().login_backends().into_iter();
    let problems: Vec<_> = backends.filter_map(|it| Some(format!("{}: {}", it.name, it.problem?))).collect();
    if !problems.is_empty() {
        let summary =
            format!("A login backend is unusable, so its users cannot log in: {}", problems.join("; "));
        symptoms.push(Symptom::new(Code::LoginBackend, node(), summary, &[]));
    }
    let refusal = state
        .options
        .configuration
        .refusal()
        .map(|message| format!("The configuration was refused: {message}"));
    symptoms.extend(refusal.map(|summary| Symptom::new(Code::ConfigurationRefused, node(), summary, &[])));
    symptoms
}

/// `now` is in seconds since 1970.
pub(super) fn of_certificates(state: &AppState, listeners: &Listeners, now: u64) -> Option<Symptom> {
    let (protocol, expiry) = listeners.expiries().min_by_key(|(_, expiry)| *expiry)?;
    let expiry = u64::try_from(expiry).unwrap_or(0);
    let summary = match expiry.checked_sub(now) {
        Some(left) if left >= CERTIFICATE_NOTICE => return None,
        Some(left) => format!("The certificate for {protocol} expires in {} hours.", left / 3600),
        None => format!("The certificate for {protocol} has expired."),
    };
    Some(Symptom::new(
        Code::CertificateExpires,
        Object::node(&state.options.node),
        summary,
        &[("expires_at_seconds", expiry)],
    ))
}

pub(super) fn of_other_nodes(state: &AppState) -> Vec<Symptom> {
    let Some(own) = &state.options.cluster else { return Vec::new() };
    let (status, mut symptoms) = (own.status(), Vec::new());
    for (listener, name) in own.cuts_between_others() {
        let summary = format!("The node runs, but its link to {listener} is cut.");
        symptoms.push(Symptom::new(Code::LinkCut, Object::node(&cluster::full_name(&name)), summary, &[]));
    }
    for node in status.nodes.iter().filter(|node| node.name != status.name && cluster::is_member(node)) {
        let (name, is_up) = (cluster::full_name(&node.name), node.state == NodeState::Up);
        if node.problem_code == Some(ProblemCode::NewerData) {
            symptoms.push(Symptom::new(Code::NewerData, Object::node(&name), NEWER_DATA, &[]));
        } else if !is_up {
            let cause = node.problem.as_ref().map(|problem| format!("The cause: {problem}."));
            let away = Symptom::new(Code::NodeAway, Object::node(&name), "The node is unavailable.", &[]);
            symptoms.push(away.with_detail(cause));
        }
        let (memory, disk, is_stalled) = cluster::alarm_of(state, &name)
            .filter(|_| is_up)
            .map_or((false, false, false), |it| (it.memory, it.disk, it.is_stalled));
        let all = [
            (memory, Code::MemoryAlarm, MEMORY_ALARM),
            (disk, Code::DiskAlarm, DISK_ALARM),
            (is_stalled, Code::DiskStalled, DISK_STALLED),
        ];
        let present = all.into_iter().filter(|(is_present, ..)| *is_present);
        symptoms.extend(present.map(|(_, code, summary)| {
            let action = (code == Code::DiskAlarm).then_some(OTHER_DISK_ACTION);
            Symptom::new(code, Object::node(&name), summary, &[]).with_action(action)
        }));
    }
    symptoms
}
