//! Tests of prepared branches on disk: they survive restarts and crashes, and keep the deliveries that they
//! accepted.

use super::*;
use crate::administration::Permission;
use crate::tests::administration::permission;
use crate::tests::transactions::distributed::{COMMIT, END, START, step, xid};
use crate::tests::with_password;
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::{BranchFault, BranchStep, Standing, Xid};
use fairlead_kernel::settings::QueueKind;

fn transacted<'a>(key: &'a str, body: &'a str) -> Publish<'a> {
    Publish { transacted: true, ..persistent("", key, body) }
}

/// Take a step on a branch, whose answer waits for the disk.
fn told(opened: &mut Opened, client: &mut Client, name: &str, asked: BranchStep) -> Standing {
    match ask(opened, client, step(name, asked)) {
        Reply::Branch(standing) => standing,
        other => panic!("{other:?}"),
    }
}

fn in_doubt(opened: &Opened) -> Vec<Xid> {
    match Client::new(&opened.broker).ask(Request::RecoverBranches) {
        Ok(Reply::Branches(xids)) => xids,
        other => panic!("{other:?}"),
    }
}

/// Two durable queues. A branch has moved two of the first one's three messages to the other, with a message
/// that is not persistent between them and a long one after them.
fn prepare(opened: &mut Opened) -> String {
    let mut client = Client::new(&opened.broker);
    for queue in ["from", "to"] {
        declare(opened, &mut client, queue);
    }
    client.publish(&["1", "2", "3"].map(|body| persistent("", "from", body)));
    let got = [client.get("from").unwrap(), client.get("from").unwrap()];
    client.branch("t", START).unwrap();
    let long = "L".repeat(2_500_000);
    client.publish(&[transacted("to", "1")]);
    client.publish(&[Publish { transacted: true, ..publish("", "to", "not kept") }]);
    client.publish(&[transacted("to", "2"), transacted("to", &long), transacted("from", "back")]);
    client.settle(Outcome::Accepted, &got);
    client.branch("t", END).unwrap();
    assert_eq!(told(opened, &mut client, "t", BranchStep::Prepare), Standing::Sound);
    long
}

/// Start on that disk: the branch waits, and ends as asked. Another start finds it ended.
fn check(disk: &Disk, long: &str, commit: bool) {
    let mut opened = open(disk);
    assert_eq!(in_doubt(&opened), [xid("t")]);
    let mut client = Client::new(&opened.broker);
    assert_eq!((client.counts("from").0, client.counts("to").0), (1, 0));
    assert_eq!(client.branch("t", START), Err(BranchFault::Known));
    let asked = if commit { COMMIT } else { BranchStep::RollBack };
    assert_eq!(told(&mut opened, &mut client, "t", asked), Standing::Sound);
    drop(client);
    for seed in 0..2 {
        let mut opened = open(&disk.crash(seed));
        assert_eq!(in_doubt(&opened), []);
        let (from, to) = (drain(&mut opened, "from"), drain(&mut opened, "to"));
        if commit {
            assert_eq!(from, ["3", "back"]);
            assert!(to == ["1", "2", long], "{} messages", to.len());
        } else {
            assert_eq!((&from[..], to.len()), (&["1", "2", "3"].map(str::to_owned)[..], 0));
        }
    }
}

#[test]
fn a_prepared_branch_is_found_again_and_ends_as_its_manager_says() {
    for commit in [false, true] {
        let disk = Disk::new(21, 1 << 30);
        let mut opened = open(&disk);
        let long = prepare(&mut opened);
        check(&disk.crash(1), &long, commit);
        // The branch waits through any number of starts.
        let mut disk = disk.killed();
        for seed in 0..3 {
            let opened = open(&disk);
            assert_eq!(in_doubt(&opened), [xid("t")]);
            disk = disk.crash(seed);
        }
        check(&disk, &long, commit);
    }
}

#[test]
fn a_branch_is_accounted_for_the_same_bytes_after_a_start() {
    let disk = Disk::new(22, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    for queue in ["from", "to"] {
        declare(&mut opened, &mut client, queue);
    }
    client.publish(&["1", "2"].map(|body| persistent("", "from", body)));
    let got = [client.get("from").unwrap(), client.get("from").unwrap()];
    client.branch("t", START).unwrap();
    client.publish(&[transacted("to", "1"), transacted("to", "22"), transacted("from", "back")]);
    client.settle(Outcome::Accepted, &got);
    client.branch("t", END).unwrap();
    assert_eq!(told(&mut opened, &mut client, "t", BranchStep::Prepare), Standing::Sound);
    let bytes = |opened: &Opened| opened.broker.services().coordinator().branch_reports()[0].bytes;
    let before = bytes(&opened);
    assert!(before > 0);
    assert_eq!(bytes(&open(&disk.crash(1))), before);
}

#[test]
fn checkpoints_and_compaction_take_prepared_branches_with_them() {
    for commit in [false, true] {
        let disk = Disk::new(22, 1 << 30);
        let mut opened = open(&disk);
        let long = prepare(&mut opened);
        let mut client = Client::new(&opened.broker);
        maintain(&mut opened, &mut client.now);
        check(&disk.crash(1), &long, commit);
        // Compact once more, in a process that has recovered the branch, while its segments go.
        let second = disk.killed();
        let mut opened_again = open(&second);
        drop(client);
        client = Client::new(&opened_again.broker);
        declare(&mut opened_again, &mut client, "other");
        let body = "x".repeat(10_000);
        for _ in 0..10 {
            client.publish(&[persistent("", "other", &body); 50]);
            sync(&mut opened_again);
            let purge = Request::PurgeQueue { name: "other".to_owned() };
            ask(&mut opened_again, &mut client, purge);
            maintain(&mut opened_again, &mut client.now);
        }
        let names = second.list().unwrap();
        let old = ["0000000000000000.segment", "0000000000000001.segment", "0000000000000002.segment"];
        assert!(!names.iter().any(|name| old.contains(&name.as_str())), "{names:?}");
        let third = second.killed();
        check(&third.crash(1), &long, commit);
        check(&third.killed(), &long, commit);
        // End the branch in the process that has compacted the journal.
        let asked = if commit { COMMIT } else { BranchStep::RollBack };
        assert_eq!(told(&mut opened_again, &mut client, "t", asked), Standing::Sound);
        let mut opened = open(&second.crash(5));
        assert_eq!(drain(&mut opened, "to").len(), if commit { 3 } else { 0 });
    }
}

#[test]
fn a_crash_before_the_word_of_the_prepare_leaves_the_branch_or_none_of_it() {
    for seed in 0..20 {
        let disk = Disk::new(23, 1 << 30);
        let mut opened = open(&disk);
        let mut client = Client::new(&opened.broker);
        for queue in ["from", "to"] {
            declare(&mut opened, &mut client, queue);
        }
        client.publish(&[persistent("", "from", "1")]);
        let got = client.get("from").unwrap();
        sync(&mut opened);
        client.branch("t", START).unwrap();
        client.publish(&[transacted("to", "1")]);
        client.settle(Outcome::Accepted, &[got]);
        client.branch("t", END).unwrap();
        let now = client.now;
        assert_eq!(client.connection.execute(ONE, step("t", BranchStep::Prepare), now), None);
        let mut opened = open(&disk.crash(seed));
        let waits = !in_doubt(&opened).is_empty();
        let mut client = Client::new(&opened.broker);
        if waits {
            told(&mut opened, &mut client, "t", COMMIT);
        }
        drop(client);
        let found = [drain(&mut opened, "from").len(), drain(&mut opened, "to").len()];
        assert_eq!(found, if waits { [0, 1] } else { [1, 0] });
    }
}

#[test]
fn queues_that_go_take_their_part_with_them() {
    let disk = Disk::new(24, 1 << 30);
    let mut opened = open(&disk);
    prepare(&mut opened);
    let mut client = Client::new(&opened.broker);
    maintain(&mut opened, &mut client.now);
    let delete =
        Request::DeleteQueue { name: "to".to_owned(), if_unused: false, if_empty: false, if_drained: false };
    ask(&mut opened, &mut client, delete);
    maintain(&mut opened, &mut client.now);
    drop(client);
    let mut opened = open(&disk.crash(1));
    assert_eq!(in_doubt(&opened), [xid("t")]);
    let mut client = Client::new(&opened.broker);
    assert_eq!(told(&mut opened, &mut client, "t", COMMIT), Standing::Sound);
    drop(client);
    assert_eq!(drain(&mut opened, "from"), ["3", "back"]);
}

#[test]
fn a_branch_of_a_checkpoint_that_was_committed_and_consumed_may_be_gone_with_its_segments() {
    let disk = Disk::new(25, 1 << 30);
    let mut opened = open(&disk);
    let long = prepare(&mut opened);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "other");
    // The newest checkpoint has the branch's part. Its end is recorded after the checkpoint.
    assert!(opened.broker.checkpoint().unwrap());
    sync(&mut opened);
    assert_eq!(told(&mut opened, &mut client, "t", COMMIT), Standing::Sound);
    check_committed(&mut open(&disk.crash(1)), &long);
    for queue in ["from", "to"] {
        let purge = Request::PurgeQueue { name: queue.to_owned() };
        ask(&mut opened, &mut client, purge);
    }
    let body = "x".repeat(10_000);
    for _ in 0..10 {
        client.publish(&[persistent("", "other", &body); 50]);
        sync(&mut opened);
        ask(&mut opened, &mut client, Request::PurgeQueue { name: "other".to_owned() });
    }
    maintain(&mut opened, &mut client.now);
    let names = disk.list().unwrap();
    let gone = |name: &&str| !names.iter().any(|it| it == name);
    let old = ["0000000000000000.segment", "0000000000000001.segment"];
    assert!(old.iter().all(gone), "{names:?}");
    for seed in 0..3 {
        let mut opened = open(&disk.crash(seed));
        assert_eq!(in_doubt(&opened), []);
        assert_eq!((drain(&mut opened, "from").len(), drain(&mut opened, "to").len()), (0, 0));
    }
}

#[test]
fn a_damaged_message_of_a_prepared_branch_is_named_and_the_start_refused() {
    let disk = Disk::new(26, 1 << 30);
    let mut opened = open(&disk);
    let long = prepare(&mut opened);
    // After a checkpoint that follows the message, only a start that recovers the branch reads it.
    assert!(opened.broker.checkpoint().unwrap());
    sync(&mut opened);
    let damaged = disk.killed();
    drop(opened);
    let mut pieces = 0;
    for name in damaged.list().unwrap() {
        let mut bytes = vec![0; 4_000_000];
        let length = damaged.open(&name).unwrap().read_at(&mut bytes, 0).unwrap();
        if let Some(offset) = bytes[..length].windows(1000).position(|it| it == &long.as_bytes()[..1000]) {
            damaged.flip(&name, offset as u64, 3);
            pieces += 1;
        }
    }
    assert!(pieces > 0, "the long message is on the disk");
    let refused = try_open(&damaged).err().map(|error| error.to_string());
    assert!(refused.as_ref().is_some_and(|words| words.contains("is damaged at offset")), "{refused:?}");
    check(&disk.killed(), &long, true);
}

/// The broker's state when the branch is committed, with its figures.
fn check_committed(opened: &mut Opened, long: &str) {
    let mut client = Client::new(&opened.broker);
    assert_eq!((client.counts("from").0, client.counts("to").0), (2, 3));
    drop(client);
    assert_eq!(drain(opened, "from"), ["3", "back"]);
    assert!(drain(opened, "to") == ["1", "2", long]);
}

#[test]
fn a_prepared_branch_takes_no_message_that_came_after_a_restart() {
    for commit in [false, true] {
        let disk = Disk::new(27, 1 << 30);
        let mut opened = open(&disk);
        let mut client = Client::new(&opened.broker);
        declare(&mut opened, &mut client, "work");
        client.publish(&[persistent("", "work", "kept"), publish("", "work", "a"), publish("", "work", "b")]);
        let got = ["kept", "a", "b"].map(|_| client.get("work").unwrap());
        client.branch("t", START).unwrap();
        client.settle(Outcome::Accepted, &got);
        client.branch("t", END).unwrap();
        assert_eq!(told(&mut opened, &mut client, "t", BranchStep::Prepare), Standing::Sound);
        drop(client);
        // Messages that were not persistent are gone, and their sequences are given again.
        let mut disk = disk.crash(1);
        let mut opened = open(&disk);
        let mut client = Client::new(&opened.broker);
        client.publish(&["1", "2", "3"].map(|body| persistent("", "work", body)));
        sync(&mut opened);
        assert_eq!(client.counts("work").0, 3);
        if commit {
            opened.broker.checkpoint().unwrap();
            sync(&mut opened);
        }
        drop(client);
        disk = disk.crash(2);
        let mut opened = open(&disk);
        let mut client = Client::new(&opened.broker);
        assert_eq!(client.counts("work").0, 3, "the branch holds none of them");
        let asked = if commit { COMMIT } else { BranchStep::RollBack };
        assert_eq!(told(&mut opened, &mut client, "t", asked), Standing::Sound);
        drop(client);
        let rest: &[&str] = if commit { &["1", "2", "3"] } else { &["kept", "1", "2", "3"] };
        assert_eq!(drain(&mut opened, "work"), rest);
    }
}

#[test]
fn a_restricted_user_sees_and_ends_only_their_own_branches_also_after_a_crash() {
    let disk = Disk::new(1, 1 << 30);
    prepare(&mut open(&disk));
    let mut settings = Settings::default();
    for user in ["guest", "other"] {
        settings.authentication.users.insert(user.into(), with_password("guest"));
        let permission = Permission { configure: String::new(), ..permission("/", user) };
        settings.access.permissions.insert(user.into(), vec![permission]);
    }
    let opened = open_with(&disk.crash(1), settings).unwrap();
    let mut other = Client::of_user(&opened.broker, "other");
    assert_eq!(other.ask(Request::RecoverBranches), Ok(Reply::Branches(Vec::new())));
    assert!(matches!(other.ask(step("t", BranchStep::RollBack)), Err(Refusal::Forbidden(_))));
    assert_eq!(in_doubt(&opened), [xid("t")]);
}

/// A prepared branch that publishes one message, which is not marked persistent, to the quorum queue `q`.
fn prepare_for_quorum_queue(opened: &mut Opened) -> Client {
    let mut client = Client::new(&opened.broker);
    let settings = Some(Box::new(QueueSettings { kind: QueueKind::Quorum, ..durable() }));
    ask(opened, &mut client, Request::DeclareQueue { name: "q".to_owned(), settings });
    client.branch("t", START).unwrap();
    client.publish(&[Publish { transacted: true, ..publish("", "q", "kept") }]);
    client.branch("t", END).unwrap();
    assert_eq!(told(opened, &mut client, "t", BranchStep::Prepare), Standing::Sound);
    client
}

#[test]
fn a_quorum_queue_stores_every_message_of_a_prepared_branch() {
    let disk = Disk::new(41, 1 << 30);
    let _client = prepare_for_quorum_queue(&mut open(&disk));
    let disk = disk.crash(1);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    assert_eq!(told(&mut opened, &mut client, "t", COMMIT), Standing::Sound);
    assert_eq!(drain(&mut open(&disk.crash(2)), "q"), ["kept"]);
}

#[test]
fn a_queue_with_a_part_of_a_prepared_branch_is_not_drained() {
    let mut opened = open(&Disk::new(42, 1 << 30));
    let mut client = prepare_for_quorum_queue(&mut opened);
    let delete =
        || Request::DeleteQueue { name: "q".to_owned(), if_unused: false, if_empty: false, if_drained: true };
    assert_eq!(client.ask(delete()), Err(Refusal::NotEmpty("q".to_owned())));
    told(&mut opened, &mut client, "t", BranchStep::RollBack);
    assert_eq!(ask(&mut opened, &mut client, delete()), Reply::Removed { messages: 0 });
}

#[test]
fn a_commit_that_a_crash_has_lost_flags_its_messages_when_it_is_repeated() {
    let disk = Disk::new(23, 1 << 30);
    let mut opened = open(&disk);
    prepare(&mut opened);
    let mut client = Client::new(&opened.broker);
    client.tell(step("t", COMMIT));
    assert!(!Client::new(&opened.broker).get("to").unwrap().redelivered);

    let mut opened = open(&disk.crash(1));
    let mut client = Client::new(&opened.broker);
    assert_eq!(told(&mut opened, &mut client, "t", COMMIT), Standing::Sound);
    client.publish(&[persistent("", "to", "new")]);
    let flags: Vec<_> = (0..4).map(|_| client.get("to").unwrap().redelivered).collect();
    assert_eq!(flags, [true, true, true, false]);
}
