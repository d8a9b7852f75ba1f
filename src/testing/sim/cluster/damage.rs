//! Damaged records on all three replicas of a backlog. No record is damaged everywhere, so no message may be lost.

use super::model::queue_name;
use super::plan::{DataLoss, Plan, Severity};
use super::world::{World, pick};
use super::{Bug, Counts, run_world};
use crate::Ran;
use crate::oracle::cluster::demand;
use crate::oracle::{Checked, violated};
use fairlead_engine::cluster::Replicate;
use fairlead_engine::counters::Counter;
use fairlead_journal::Backend;
use fairlead_journal::backend::simulated::{Disk, Random};
use fairlead_journal::format::{
    BatchState, Class, RECORD_HEADER, RecordHeader, SEGMENT_HEADER, SegmentHeader, decode_record,
};
use std::collections::BTreeSet;
use std::ops::Range;

/// The number of records that each node has damaged.
const RECORDS: usize = 6;
/// The kinds of records in the streams of groups and replicated queues. See docs/internals/journal-format.md.
const MESSAGE: u8 = 1;
const COPIES: [u8; 2] = [10, 12];
const PAGE: u8 = 11;
/// The fixed fields of a message, which end with the number of its parts.
const FRONT: usize = 50;

/// Who meets the damage first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finder {
    /// Any byte of any record can be damaged, and the nodes restart after the repair.
    Scrub,
    /// Any byte of a message can be damaged.
    Consumer,
    /// The bodies of messages are damaged, and all nodes lose power.
    Recovery,
}

/// A record on a disk.
struct Found {
    file: String,
    offset: u64,
    header: RecordHeader,
    payload: Vec<u8>,
}

/// Runs the cluster of a seed; `keep` its trace, or only the trace's hash.
#[must_use]
pub fn run(seed: u64, keep: bool) -> Ran<Counts> {
    let mut random = Random::new(seed);
    let finder = [Finder::Scrub, Finder::Consumer, Finder::Recovery][(seed % 3) as usize];
    let mut plan = Plan::of(seed, &mut random);
    (plan.nodes, plan.founders, plan.place) = (3, 3, None);
    (plan.severity, plan.data_loss, plan.replicate) = (Severity::Harsh, DataLoss::None, Replicate::Durable);
    (plan.actions, plan.fault_one_in, plan.failing_proposal_one_in) = (60, u64::MAX, 0);
    (plan.groups_per_node, plan.has_drills, plan.scrubs_often) = (Some(1), false, finder == Finder::Scrub);
    run_world((plan, random), Bug::None, keep, |world| simulate(world, finder))
}

fn simulate(world: &mut World, finder: Finder) -> Checked<Counts> {
    world.run()?;
    world.model.at_peace = false;
    let (clients, queues) = (world.replace_clients()?, world.queues_by_node().swap_remove(0));
    for _ in 0..40 {
        let keys = (0..5).filter_map(|_| pick(&mut world.random, queues.iter().copied()).map(queue_name));
        let (keys, client) = (Vec::from_iter(keys), pick(&mut world.random, clients.iter().copied()));
        world.with_answers(client.filter(|_| !keys.is_empty()).as_slice(), |it, context| {
            it.publish(&keys, context)
        })?;
    }
    world.heal()?;
    let mut damaged = BTreeSet::new();
    (0..3).for_each(|node| damage(world, node, finder, &mut damaged));
    if finder == Finder::Scrub {
        world.pass(5000)?;
        world.wait_for(has_no_damage)?;
        count(world)?;
    }
    if finder != Finder::Consumer {
        (0..3).for_each(|node| world.end_process(node, true));
    }
    world.end_in_peace()?;
    world.wait_for(has_no_damage)?;
    count(world)?;
    Ok(world.witness.counts.lock().clone())
}

fn has_no_damage(world: &mut World) -> Checked {
    world.processes().try_for_each(|(node, process)| {
        let segments = process.broker.reports().journal().map_or(0, |journal| journal.damaged_segments);
        demand("service", segments == 0, format_args!("node {node} keeps {segments} damaged segments"))
    })
}

/// Notes the repairs of the running processes, and checks that they have reported no loss.
fn count(world: &World) -> Checked {
    for (node, process) in world.processes() {
        let count = |counter| process.broker.counters().get(counter);
        (0..count(Counter::MessagesRepaired))
            .for_each(|_| world.witness.note("repaired", format_args!("node {node}")));
        if count(Counter::MessagesUnreadable) > 0 {
            return Err(violated(
                "kept",
                format!("node {node} reports a loss, although an intact copy exists"),
            ));
        }
    }
    Ok(())
}

/// Flips a bit in some records of a node. `damaged` has the beginnings of the messages that are damaged already.
fn damage(world: &mut World, node: usize, finder: Finder, damaged: &mut BTreeSet<Vec<u8>>) {
    let disk = world.machines[node].queue_disk().clone();
    let mut records = records_of(&disk);
    // Damage in a write that no later one vouches for cannot be told from an incomplete write.
    let batches = records.iter().filter(|it| it.header.class == Class::Batch);
    let durable = batches.filter_map(|it| BatchState::decode(&it.payload)).map(|it| it.durable).max();
    records.retain(|it| Some(it.header.position) < durable);
    let mut left = RECORDS;
    while left > 0 && !records.is_empty() {
        let record = records.swap_remove(world.random.below(records.len() as u64) as usize);
        let Some(bytes) = record.damageable(node, finder, damaged).filter(|it| !it.is_empty()) else {
            continue;
        };
        let offset = record.offset + bytes.start as u64 + world.random.below(bytes.len() as u64);
        world
            .witness
            .note("damage", format_args!("node {node}, {} at {offset}, {:?}", record.file, record.header));
        disk.flip(&record.file, offset, world.random.below(8) as u8);
        left -= 1;
    }
}

impl Found {
    /// The bytes that may be damaged, from the beginning of the header.
    fn damageable(
        &self,
        node: usize,
        finder: Finder,
        damaged: &mut BTreeSet<Vec<u8>>,
    ) -> Option<Range<usize>> {
        let RecordHeader { stream, kind, live, class, .. } = self.header;
        let all = 0..RECORD_HEADER + self.payload.len();
        let is_replicated = (1 << 63..u64::MAX - 1).contains(&stream);
        if class != Class::Owner || !live || (is_replicated && kind == PAGE && node > 0) {
            return (finder == Finder::Scrub).then_some(all);
        }
        (is_replicated && (kind == MESSAGE || COPIES.contains(&kind))).then_some(())?;
        // The names, the head and the overlay precede the body, and tell messages apart.
        let short = |at: usize| usize::from(u16::from_le_bytes([self.payload[at], self.payload[at + 1]]));
        let body = FRONT + short(34) + short(36) + short(38) + short(42);
        damaged.insert(self.payload[FRONT..body].to_vec()).then_some(())?;
        if finder != Finder::Recovery {
            return Some(all);
        }
        // Recovery drops the expiry of a damaged message, so the replicas would no longer be equal.
        let (has_its_body, expires) = (kind == MESSAGE && short(46) == 0, self.payload[16..24] != [0; 8]);
        (has_its_body && !expires).then_some(RECORD_HEADER + body..all.end)
    }
}

fn records_of(disk: &Disk) -> Vec<Found> {
    let mut found = Vec::new();
    for file in disk.list().unwrap_or_default() {
        let mut bytes = vec![0; 64 << 10];
        let length = disk.open(&file).and_then(|it| it.read_at(&mut bytes, 0)).unwrap_or(0);
        let header = SegmentHeader::decode(&bytes[..length]).ok();
        let Some(segment) = header.filter(|it| file.starts_with(&format!("{:016x}", it.sequence))) else {
            continue;
        };
        let mut offset = SEGMENT_HEADER;
        while let Ok((header, payload)) = decode_record(&bytes[offset as usize..], segment.first + offset) {
            found.push(Found { file: file.clone(), offset, header, payload: payload.to_vec() });
            offset += header.space();
        }
    }
    found
}

#[cfg(test)]
mod tests {
    #[test]
    fn damage_on_every_replica_is_repaired() {
        let mut repaired = [0; 3];
        for seed in 0..12 {
            let ran = super::run(seed, false).result;
            let counts = ran.unwrap_or_else(|it| panic!("{it}; fairlead-sim --damage --seed {seed} --trace"));
            repaired[(seed % 3) as usize] += counts.0.get("repaired").unwrap_or(&0);
        }
        assert!(repaired.iter().all(|count| *count > 0), "{repaired:?}");
    }
}
