//! Tests of segment retention: live records, checkpoints, compaction and copies.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use crate::world::owner::{ITEM, MOVED, Owner, SETTLED};
use crate::world::{ObservedEvents, options};
use bytes::Bytes;
use fairlead_journal::backend::simulated::{Disk, DiskOperation};
use fairlead_journal::{
    Backend, Error, Journal, LiveCounts, Opened, Options, Part, Position, Record, Rejected, Replay,
    SegmentId, Step, Stopped, Stored, StreamId,
};

fn item(stream: u64) -> Record {
    Record { stream: StreamId(stream), kind: ITEM, live: true }
}

fn settled(stream: u64) -> Record {
    Record { stream: StreamId(stream), kind: SETTLED, live: false }
}

fn open(disk: &Disk, replay: &mut dyn Replay) -> Opened {
    open_with(disk, options(), replay)
}

fn open_with(disk: &Disk, options: Options, replay: &mut dyn Replay) -> Opened {
    Journal::open(Arc::new(disk.clone()), options, Box::new(ObservedEvents::default()), replay)
        .expect("it opens")
}

fn write_all(opened: &mut Opened) {
    while matches!(opened.writer.step(), Step::Durable(_)) {}
    opened.keeper.step().expect("the disk works");
}

/// Append items of 400 bytes, and make them durable.
fn append_items(opened: &mut Opened, stream: u64, count: u64) -> Vec<Position> {
    let mut positions = Vec::new();
    for number in 0..count {
        let payload = vec![number as u8; 400];
        positions.push(opened.journal.append(item(stream), &[Part::Slice(&payload)]).expect("taken"));
    }
    write_all(opened);
    positions
}

fn settle(opened: &mut Opened, stream: u64, items: &[Position]) {
    for position in items {
        let payload = position.0.to_le_bytes();
        opened.journal.append(settled(stream), &[Part::Slice(&payload)]).expect("taken");
        assert!(opened.journal.release(*position, 1));
    }
    write_all(opened);
}

/// The segment that has a position, among those from `from` on.
fn segment_of(journal: &Journal, from: SegmentId, position: Position) -> SegmentId {
    let holds = |segment: &SegmentId| {
        journal.range_of(*segment).is_some_and(|positions| positions.contains(&position.0))
    };
    (from.0..from.0 + 1000).map(SegmentId).find(holds).expect("it is in one")
}

/// Make a checkpoint of these streams with their live records.
fn checkpoint(opened: &mut Opened, streams: &[(u64, &[Position])]) {
    let mut checkpoint = opened.journal.checkpoint().expect("none is being made");
    for (stream, items) in streams {
        let mut live = opened.journal.live_counts();
        items.iter().for_each(|position| live.add(*position, 1));
        let parts = items.iter().map(|position| position.0.to_le_bytes().to_vec());
        checkpoint.stream(StreamId(*stream), opened.journal.next(), &live, parts).expect("taken");
    }
    checkpoint.finish().expect("taken");
    assert!(opened.journal.checkpoint().is_none(), "its root is not on disk yet");
    write_all(opened);
}

#[test]
fn a_segment_is_recycled_once_it_has_no_live_records_and_a_checkpoint_covers_it() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let items = append_items(&mut opened, 1, 400);
    let full = opened.journal.statistics();
    assert!(full.sealed_segments > 8, "{} sealed segments", full.sealed_segments);
    checkpoint(&mut opened, &[(1, &items)]);
    assert!(opened.journal.statistics().sealed_segments >= full.sealed_segments, "all of it lives");
    settle(&mut opened, 1, &items);
    assert_eq!(opened.journal.statistics().live_records, 0);
    checkpoint(&mut opened, &[(1, &[])]);
    let statistics = opened.journal.statistics();
    assert!(statistics.sealed_segments <= 1, "{} sealed segments", statistics.sealed_segments);
    opened.keeper.step().expect("the disk works");
    let spares = opened.journal.statistics().spare_segments;
    assert_eq!(spares, options().spares_most as u64 + 1, "the rest is unlinked");
    let files = disk.list().expect("listed").len() as u64;
    assert_eq!(files, spares + statistics.sealed_segments + statistics.active_segments);
    append_items(&mut opened, 1, 60);
    assert!(disk.list().expect("listed").len() as u64 <= files, "spares are used again");
}

#[test]
fn a_segment_recycled_during_a_checkpoint_is_not_missed_at_the_next_start() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let items = append_items(&mut opened, 1, 60);
    checkpoint(&mut opened, &[(1, &items)]);
    let mut live = opened.journal.live_counts();
    items.iter().for_each(|position| live.add(*position, 1));
    let mut checkpoint = opened.journal.checkpoint().expect("none is being made");
    let parts = items.iter().map(|position| position.0.to_le_bytes().to_vec());
    checkpoint.stream(StreamId(1), opened.journal.next(), &live, parts).expect("taken");
    // The records in the snapshot are settled, and their segments are recycled before the root lists them.
    let before = opened.journal.statistics().sealed_segments;
    settle(&mut opened, 1, &items);
    assert!(opened.journal.statistics().sealed_segments < before, "some have gone");
    checkpoint.finish().expect("taken");
    write_all(&mut opened);
    drop(opened);
    let again = open(&disk, &mut Owner::default());
    assert_eq!(again.journal.statistics().live_records, 0);
}

#[test]
fn extra_spare_files_are_kept_for_a_while_unless_space_is_low() {
    let disk = Disk::new(1, 64 << 20);
    // The disk's clock advances by a microsecond each time it is read.
    let patient = Options { spare_for: Duration::from_micros(400), ..options() };
    let mut opened = open_with(&disk, patient, &mut Owner::default());
    let items = append_items(&mut opened, 1, 400);
    settle(&mut opened, 1, &items);
    checkpoint(&mut opened, &[(1, &[])]);
    opened.keeper.step().expect("the disk works");
    let lying = opened.journal.statistics().spare_segments;
    assert!(lying > options().spares_most as u64 + 2, "{lying} spares");
    let mut steps = 0;
    while opened.journal.statistics().spare_segments > options().spares_most as u64 + 1 {
        opened.keeper.step().expect("the disk works");
        steps += 1;
        assert!(steps < 1000, "they never go");
    }
    assert!(steps > 10, "they went after {steps} looks");
}

#[test]
fn old_records_of_a_recycled_segment_are_not_replayed() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let mut previous = SegmentId(0);
    let mut used_again = false;
    let mut last = Vec::new();
    // All records have one size, with one record in each batch. So old ones begin exactly where new ones end.
    for _ in 0..1200 {
        last = append_items(&mut opened, 1, 1);
        settle(&mut opened, 1, &last);
        let segment = segment_of(&opened.journal, previous, last[0]);
        if segment != previous {
            checkpoint(&mut opened, &[(1, &[])]);
            let files = disk.list().expect("listed").len();
            used_again |= files <= 4 && segment.0 > 8;
            previous = segment;
        }
    }
    assert!(used_again, "segments are recycled");
    let end = opened.journal.durable();
    drop(opened);
    let mut owner = Owner::default();
    let opened = open(&disk, &mut owner);
    assert_eq!(opened.recovered.end, end);
    assert!(owner.replayed.iter().all(|operation| operation.position < end.0));
    assert!(owner.replayed.iter().any(|operation| operation.position == last[0].0));
    assert!(owner.live.is_empty());
}

#[test]
fn one_old_live_record_does_not_pin_its_segment() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let items = append_items(&mut opened, 1, 400);
    // One record in twenty stays live, so every segment has at least one.
    let (old, settled): (Vec<_>, Vec<_>) = items.iter().enumerate().partition(|(index, _)| index % 20 == 0);
    let mut old: Vec<Position> = old.into_iter().map(|(_, position)| *position).collect();
    let settled: Vec<Position> = settled.into_iter().map(|(_, position)| *position).collect();
    settle(&mut opened, 1, &settled);
    checkpoint(&mut opened, &[(1, &old)]);
    let before = opened.journal.statistics();
    let journal = opened.journal.clone();
    while let Some(victim) = journal.victims().first() {
        let range = journal.range_of(*victim).expect("it is there");
        for live in old.iter_mut().filter(|live| range.contains(&live.0)) {
            let payload = journal.read(*live).expect("readable");
            let moved = [&live.0.to_le_bytes()[..], &payload].concat();
            let record = Record { kind: MOVED, ..item(1) };
            let from =
                std::mem::replace(live, journal.append(record, &[Part::Slice(&moved)]).expect("taken"));
            assert!(journal.release(from, 1));
        }
        let sealed = journal.statistics().sealed_segments;
        opened.keeper.step().expect("the disk works");
        assert_eq!(journal.statistics().sealed_segments, sealed, "not before the copies are durable");
        write_all(&mut opened);
    }
    let after = journal.statistics();
    assert_eq!(after.live_records, before.live_records);
    assert!(after.used_bytes * 2 < before.used_bytes, "{} of {} bytes", after.used_bytes, before.used_bytes);
    drop((opened, journal));
    let mut owner = Owner::default();
    let opened = open(&disk, &mut owner);
    let found: Vec<u64> = owner.live.into_values().flatten().collect();
    old.sort_unstable();
    assert_eq!(found, old.iter().map(|position| position.0).collect::<Vec<_>>());
    assert_eq!(opened.journal.statistics().live_records, old.len() as u64);
}

#[test]
fn a_start_reads_what_came_after_the_checkpoint_and_no_unchanged_stream_is_written_again() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let busy = append_items(&mut opened, 1, 300);
    let quiet = append_items(&mut opened, 2, 100);
    checkpoint(&mut opened, &[(1, &busy), (2, &quiet)]);
    settle(&mut opened, 1, &busy);
    let written = opened.journal.statistics().bytes;
    let mut second = opened.journal.checkpoint().expect("the first is durable");
    let nothing: [Vec<u8>; 0] = [];
    let next = opened.journal.next();
    second.stream(StreamId(1), next, &opened.journal.live_counts(), nothing).expect("taken");
    assert!(second.unchanged(StreamId(2), next).expect("taken"));
    assert!(!second.unchanged(StreamId(3), next).expect("no such stream"));
    second.finish().expect("taken");
    write_all(&mut opened);
    let written = opened.journal.statistics().bytes - written;
    assert!(written < 8 * 100 + 2500, "{written} bytes for a checkpoint without its 100 snapshot parts");
    append_items(&mut opened, 1, 3);
    drop(opened);
    let mut owner = Owner::default();
    let opened = open(&disk, &mut owner);
    assert_eq!(opened.recovered.records, 3);
    assert!(opened.recovered.bytes < 6000, "{} bytes", opened.recovered.bytes);
    assert_eq!(owner.live[&2], quiet.iter().map(|position| position.0).collect());
    assert_eq!(owner.live[&1].len(), 3);
}

#[test]
fn an_unfinished_checkpoint_has_no_effect() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let items = append_items(&mut opened, 1, 100);
    checkpoint(&mut opened, &[(1, &items)]);
    let mut abandoned = opened.journal.checkpoint().expect("none is being made");
    let nothing = opened.journal.live_counts();
    abandoned.stream(StreamId(1), opened.journal.next(), &nothing, [vec![1; 8]]).expect("taken");
    drop(abandoned);
    write_all(&mut opened);
    drop(opened);
    let mut owner = Owner::default();
    drop(open(&disk, &mut owner));
    assert_eq!(owner.live[&1], items.iter().map(|position| position.0).collect());
}

#[test]
fn a_record_can_be_read_before_and_after_it_is_written() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let large = Bytes::from((0..3000).map(|index| index as u8).collect::<Vec<_>>());
    let parts = [Part::Slice(b"head"), Part::Shared(&large), Part::Slice(b"tail")];
    let expected = [b"head", &large[..], b"tail"].concat();
    let first = opened.journal.append(item(1), &parts).expect("taken");
    let second = opened.journal.append(item(1), &[Part::Slice(b"small")]).expect("taken");
    assert_eq!(opened.journal.read(first).expect("waiting"), expected);
    assert_eq!(opened.journal.read(second).expect("waiting"), "small");
    write_all(&mut opened);
    assert_eq!(opened.journal.read(first).expect("on disk"), expected);
    assert_eq!(opened.journal.read(second).expect("on disk"), "small");
    let segment = segment_of(&opened.journal, SegmentId(0), first);
    assert_eq!(segment_of(&opened.journal, segment, second), segment);
    assert_eq!(opened.journal.pending(), 0);
}

#[test]
fn every_confirmation_follows_the_sync_of_what_it_confirms() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    for number in 0..200_usize {
        let _ = disk.take_operations();
        for _ in 0..=number % 7 {
            opened.journal.append(item(1), &[Part::Slice(&vec![0; number * 3])]).expect("taken");
        }
        assert!(matches!(opened.writer.step(), Step::Durable(_)));
        let operations = disk.take_operations();
        let written = |of: u64| {
            operations
                .iter()
                .rposition(|what| matches!(what, DiskOperation::Written { file, .. } if *file == of))
        };
        let Some(DiskOperation::Synced { file }) = operations.last() else { panic!("{operations:?}") };
        assert_eq!(
            written(*file),
            Some(operations.len() - 2),
            "the batch, then its sync, then the confirmation"
        );
        let syncs = operations
            .iter()
            .filter(|what| matches!(what, DiskOperation::Synced { file: of } if of == file))
            .count();
        assert_eq!(
            syncs - usize::from(operations.contains(&DiskOperation::FolderSynced)),
            1,
            "one sync a batch"
        );
    }
}

#[test]
fn a_copy_of_a_running_journal_opens_with_what_was_durable() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let items = append_items(&mut opened, 1, 200);
    settle(&mut opened, 1, &items[..150]);
    checkpoint(&mut opened, &[(1, &items[150..])]);
    let more = append_items(&mut opened, 1, 5);
    opened.journal.append(item(1), &[Part::Slice(b"not durable")]).expect("taken");
    let copy = Disk::new(2, 64 << 20);
    let end = opened.journal.copy_to(&copy).expect("copied");
    assert_eq!(end, opened.journal.durable());
    let again = opened.journal.copy_to(&copy);
    assert!(matches!(again, Err(Error::Options(words)) if words.contains("must be empty")));
    append_items(&mut opened, 1, 100);
    let mut owner = Owner::default();
    let copied = open(&copy, &mut owner);
    assert_eq!(copied.recovered.end, end);
    let expected = items[150..].iter().chain(&more).map(|position| position.0).collect();
    assert_eq!(owner.live[&1], expected);
    for position in &items[150..] {
        assert_eq!(copied.journal.read(*position).expect("copied").len(), 400);
    }
}

#[test]
fn an_export_keeps_its_own_segments_and_no_later_ones() {
    let mut opened = open(&Disk::new(1, 64 << 20), &mut Owner::default());
    let items = append_items(&mut opened, 1, 200);
    let export = opened.journal.export();
    let read_all = || {
        let files = 0..export.files().len();
        Vec::from_iter(files.map(|file| export.read(file, 0, usize::MAX).expect("listed").expect("read")))
    };
    let before = read_all();
    assert!(export.read(before.len(), 0, 1).is_none() && export.read(0, u64::MAX, 1).is_none());
    let later = append_items(&mut opened, 1, 400);
    settle(&mut opened, 1, &[items, later].concat());
    checkpoint(&mut opened, &[]);
    append_items(&mut opened, 1, 1);
    let kept = opened.journal.statistics().sealed_segments;
    assert!((before.len()..=before.len() + 1).contains(&(kept as usize)), "{kept} of {}", before.len());
    assert!(read_all() == before && !export.withholds_scarce_space());
    drop(export);
    write_all(&mut opened);
    assert!(opened.journal.statistics().sealed_segments <= 1);
}

#[test]
fn a_pause_holds_the_durable_position_until_it_ends_or_its_time_is_over() {
    let mut opened = open(&Disk::new(1, 64 << 20), &mut Owner::default());
    let (journal, before) = (opened.journal.clone(), opened.journal.durable());
    let pause = journal.pause(Duration::from_secs(3600));
    let position = journal.append(item(1), &[Part::Slice(b"held")]).expect("taken");
    std::thread::scope(|scope| {
        scope.spawn(|| opened.writer.step());
        assert_eq!(pause.end(), Some(before));
    });
    assert!(journal.durable() > position);

    let pause = journal.pause(Duration::from_millis(1));
    append_items(&mut opened, 1, 1);
    assert_eq!(pause.end(), None, "the writer has not waited for a pause that was over");
}

#[test]
fn a_stopped_folder_can_be_verified_and_dumped() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    assert!(matches!(Stopped::open(&disk), Err(Error::Locked { .. })), "not while it runs");
    let items = append_items(&mut opened, 1, 100);
    checkpoint(&mut opened, &[(1, &items)]);
    append_items(&mut opened, 2, 20);
    drop(opened);
    let stopped = Stopped::open(&disk).expect("nobody has it");
    let report = stopped.verify();
    assert!(report.faults.is_empty(), "{:?}", report.faults);
    assert_eq!(report.segments.iter().map(|segment| segment.records).sum::<u64>(), 120);
    assert_eq!((report.streams, report.epoch, report.checkpoint.is_some()), (1, 1, true));
    let mut found = Vec::new();
    let push = |record: Stored<'_>| {
        found.push(record.position);
        ControlFlow::Continue(())
    };
    stopped.dump(push).expect("readable");
    assert_eq!(found[..100], items);
    assert_eq!(found.len(), 120);
    let mut one = 0;
    let count = |_: Stored<'_>| {
        one += 1;
        ControlFlow::Break(())
    };
    stopped.dump(count).expect("readable");
    assert_eq!(one, 1, "whoever has seen enough is asked no more");
    let mut parts = Vec::new();
    stopped.checkpoint(|stream, part| parts.push((stream, part))).expect("readable");
    assert_eq!(parts.len(), 100);
    assert_eq!(parts[7], (StreamId(1), Bytes::copy_from_slice(&items[7].0.to_le_bytes())));
    let second = &report.segments[1];
    let place = stopped.place_of(Position(second.first.0 + 64));
    assert_eq!(place, Some((second.file.as_str(), 64)));
    drop(stopped);
    disk.flip(&report.segments[1].file, 300, 1);
    let damaged = Stopped::open(&disk).expect("the end is well").verify();
    assert!(matches!(&damaged.faults[..], [Error::Corrupt { file, .. }] if *file == report.segments[1].file));
    assert_eq!(damaged.segments.len() + 1, report.segments.len());
}

struct Picky;

impl Replay for Picky {
    fn checkpoint(&mut self, _stream: StreamId, _part: Bytes) -> Result<(), Rejected> {
        Ok(())
    }

    fn record(&mut self, record: Stored<'_>, _live: &mut LiveCounts) -> Result<(), Rejected> {
        Err(Rejected(format!("kind {} is of no version that is known", record.kind.0)))
    }
}

#[test]
fn an_owner_that_does_not_understand_a_record_stops_the_start_and_says_which() {
    let disk = Disk::new(1, 64 << 20);
    let mut opened = open(&disk, &mut Owner::default());
    let items = append_items(&mut opened, 1, 1);
    drop(opened);
    let opened =
        Journal::open(Arc::new(disk.clone()), options(), Box::new(ObservedEvents::default()), &mut Picky);
    match opened.err() {
        Some(Error::Rejected { position, reason }) => {
            assert_eq!((position, reason.as_str()), (items[0], "kind 1 is of no version that is known"));
        }
        other => panic!("{other:?}"),
    }
}
