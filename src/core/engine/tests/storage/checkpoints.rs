//! Tests of checkpoints taken during a change: each record is either included in the checkpoint or replayed
//! after it.

use super::*;
use crate::administration::Command;
use crate::tests::administration::{put_host, put_policy, put_user};
use std::sync::atomic::{AtomicU64, Ordering};

/// Make a checkpoint between each change's record and the moment when the change is in force.
fn interrupt(opened: &Opened) -> Arc<AtomicU64> {
    let (broker, made) = (Arc::downgrade(&opened.broker), Arc::new(AtomicU64::new(0)));
    let count = Arc::clone(&made);
    opened.broker.interrupt_changes(Box::new(move || {
        let is_made = broker.upgrade().is_some_and(|broker| broker.checkpoint().unwrap());
        count.fetch_add(u64::from(is_made), Ordering::Relaxed);
    }));
    made
}

fn queues(opened: &Opened) -> Vec<String> {
    let reports = opened.broker.reports().queues();
    reports.iter().map(|queue| format!("{}{}", queue.vhost, queue.name)).collect()
}

#[test]
fn what_is_declared_or_deleted_while_a_checkpoint_begins_is_so_after_a_crash() {
    let disk = Disk::new(41, 1 << 30);
    let mut opened = open(&disk);
    let made = interrupt(&opened);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "orders");
    client.publish(&[persistent("", "orders", "1")]);
    sync(&mut opened);
    assert_eq!(made.load(Ordering::Relaxed), 1);
    let mut after = open(&disk.crash(1));
    assert_eq!(drain(&mut after, "orders"), ["1"]);
    declare(&mut opened, &mut client, "kept");
    let delete = Request::DeleteQueue {
        name: "orders".to_owned(),
        if_unused: false,
        if_empty: false,
        if_drained: false,
    };
    ask(&mut opened, &mut client, delete);
    assert_eq!(queues(&open(&disk.crash(2))), ["/kept"]);
}

#[test]
fn what_administrators_change_while_a_checkpoint_begins_is_so_after_a_crash() {
    let disk = Disk::new(42, 1 << 30);
    let mut opened = open(&disk);
    let made = interrupt(&opened);
    let administer = |opened: &mut Opened, command| {
        opened.broker.administer_now(command).unwrap();
        sync(opened);
    };
    let settings = Box::new(durable());
    let in_old = Command::DeclareQueue { vhost: "old".to_owned(), name: "q".to_owned(), settings };
    for command in [put_host("old"), in_old, put_user("ann", "secret", &[])] {
        administer(&mut opened, command);
    }
    let after = open(&disk.crash(1));
    assert_eq!((queues(&after), after.broker.administration().users().len()), (vec!["oldq".to_owned()], 1));
    administer(&mut opened, put_policy("short", 7));
    assert_eq!(open(&disk.crash(2)).broker.administration().policies().len(), 1);
    administer(&mut opened, Command::DeleteVirtualHost { name: "old".to_owned() });
    let after = open(&disk.crash(3));
    assert_eq!((queues(&after).len(), after.broker.administration().virtual_hosts().len()), (0, 1));
    assert_eq!(made.load(Ordering::Relaxed), 5);
}

/// Maintains the journal for some seconds, and returns its live and its used bytes.
fn settled_bytes(opened: &mut Opened, now: &mut fairlead_kernel::Time) -> (u64, u64) {
    for _ in 0..200 {
        while opened.broker.maintain_storage(*now).unwrap() {
            sync(opened);
        }
        opened.keeper.step().unwrap();
        *now = now.after_milliseconds(100);
    }
    let report = opened.broker.reports().journal().unwrap();
    (report.live_bytes, report.used_bytes)
}

#[test]
fn small_waiting_messages_do_not_keep_consumed_large_ones() {
    // The longer queue is in pages. A restart loses whatever was not stored with the checkpoint.
    for (per_file, is_restarted) in [(3, false), (3, true), (200, false), (200, true)] {
        let disk = Disk::new(1, 1 << 30);
        let mut opened = open(&disk);
        let mut client = Client::new(&opened.broker);
        declare(&mut opened, &mut client, "files");
        declare(&mut opened, &mut client, "audit");
        let (file, line) = ("f".repeat(400_000), "a".repeat(100));
        for _ in 0..50 {
            client.publish(&[persistent("", "files", &file)]);
            client.publish(&vec![persistent("", "audit", &line); per_file]);
            sync(&mut opened);
        }
        assert_eq!(drain(&mut opened, "files").len(), 50);
        opened.broker.checkpoint().unwrap();
        sync(&mut opened);
        if is_restarted {
            opened = open(&disk.killed());
        }
        let (live, used) = settled_bytes(&mut opened, &mut client.now);
        let lines = 50 * per_file as u64;
        assert!((100 * lines..300 * lines).contains(&live), "{live} live bytes for {lines} lines");
        assert!(used < (4 << 20) + 2 * live, "{used} bytes are used for {live}");
        assert_eq!(drain(&mut opened, "audit"), vec![line; lines as usize]);
    }
}

#[test]
fn the_snapshots_of_idle_queues_do_not_keep_empty_segments() {
    let disk = Disk::new(1, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "files");
    let file = "f".repeat(500_000);
    for name in (0..10).map(|number| format!("idle{number}")) {
        declare(&mut opened, &mut client, &name);
        client.publish(&[persistent("", &name, "once")]);
        assert_eq!(drain(&mut opened, &name), ["once"]);
        opened.broker.checkpoint().unwrap();
        client.publish(&vec![persistent("", "files", &file); 4]);
        sync(&mut opened);
    }
    opened.broker.checkpoint().unwrap();
    sync(&mut opened);
    assert_eq!(drain(&mut opened, "files").len(), 40);
    let (live, used) = settled_bytes(&mut opened, &mut client.now);
    assert!(live == 0 && used < 4 << 20, "{used} bytes are used for {live}");
}
