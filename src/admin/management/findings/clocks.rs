//! The symptoms of wrong clocks.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::AppState;
use crate::cluster::full_name;
use fairlead_cluster::{CLOCK_TOLERANCE, ClockReport, NodeClock};
use std::time::Duration;

/// A broker's clock is reported from this many seconds ahead of its system clock.
const NOTICE: u64 = 2;

fn seconds(time: Duration) -> u64 {
    time.as_secs_f64().round() as u64
}

fn error_of(clock: &NodeClock) -> Option<u64> {
    Some(Duration::from_millis(clock.system_error.unsigned_abs()))
        .filter(|it| *it > CLOCK_TOLERANCE)
        .map(seconds)
}

fn of_member(name: &str, clock: &NodeClock) -> impl Iterator<Item = Symptom> {
    let node = || Object::node(&full_name(name));
    let of_system = error_of(clock).map(|error| {
        let side = if clock.system_error > 0 { "ahead of" } else { "behind" };
        let summary = format!("The node's system clock is {error} s {side} those of the majority.");
        Symptom::new(Code::ClockDiffers, node(), summary, &[("difference_seconds", error)])
    });
    let of_broker = (clock.lead > CLOCK_TOLERANCE).then(|| {
        let ahead = seconds(clock.lead);
        let summary = format!(
            "The broker's clock is {ahead} s ahead of the cluster's time, so it leads a group only if no other node can."
        );
        Symptom::new(Code::ClockAhead, node(), summary, &[("ahead_seconds", ahead)])
    });
    of_system.into_iter().chain(of_broker)
}

fn without_majority(node: Object, report: &ClockReport) -> Option<Symptom> {
    let (error, name) = report.nodes.iter().filter_map(|(name, it)| Some((error_of(it)?, name))).max()?;
    let summary =
        format!("The node's system clock differs by {error} s from that of {name}, and no majority agrees.");
    Some(Symptom::new(Code::ClockDiffers, node, summary, &[("difference_seconds", error)]))
}

pub(super) fn symptoms(state: &AppState) -> Vec<Symptom> {
    let report = state.options.cluster.as_ref().map(|cluster| cluster.clocks());
    if let Some(report) = report.as_ref().filter(|it| it.is_agreed) {
        return report.nodes.iter().flat_map(|(name, clock)| of_member(name, clock)).collect();
    }
    let (node, ahead) = (|| Object::node(&state.options.node), seconds(state.broker.clock().lead()));
    let was_set_back = (ahead >= NOTICE).then(|| {
        let summary =
            format!("The broker's clock is {ahead} s ahead of the system clock, which was set back.");
        Symptom::new(Code::ClockAhead, node(), summary, &[("ahead_seconds", ahead)])
    });
    was_set_back.into_iter().chain(report.and_then(|it| without_majority(node(), &it))).collect()
}
