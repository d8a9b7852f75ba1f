//! Tests of administered state after restarts and crashes, and of data directories in older formats.

use super::super::administration::{permission, put_host, put_policy, put_user};
use super::*;
use crate::access::{Holder, Limit};
use crate::administration::{Command, Outcome, Permission, TopicPermission};
use crate::model::decode;
use crate::tests::administration::log_in;
use crate::{Describer, Detail};
use fairlead_auth::LoginFault;
use std::io::IoSlice;
use std::ops::ControlFlow;

fn with_users() -> Settings {
    let authentication = Authentication { built_in_guest: true, ..Authentication::default() };
    Settings { authentication, ..Settings::default() }
}

fn start(disk: &Disk) -> Opened {
    open_with(disk, with_users()).unwrap()
}

fn administer(opened: &Opened, command: Command) -> Outcome {
    opened.broker.administer_now(command).unwrap().outcome()
}

fn in_orders(name: &str) -> Command {
    let settings = Box::new(durable());
    Command::DeclareQueue { vhost: "orders".to_owned(), name: name.to_owned(), settings }
}

fn put_topic(vhost: &str, user: &str) -> Command {
    let [vhost, user, exchange, write, read] = [vhost, user, "amq.topic", "^a", "^b"].map(str::to_owned);
    Command::PutTopicPermission(TopicPermission { vhost, user, exchange, write, read })
}

fn set_limit(holder: Holder) -> Command {
    Command::SetLimit { holder, limit: Limit::Channels, value: Some(3) }
}

/// The administered state, in a few words.
fn seen(opened: &Opened) -> String {
    let broker = &opened.broker;
    let users: Vec<_> =
        broker.administration().users().into_iter().map(|user| (user.name, user.tags)).collect();
    let policies: Vec<_> =
        broker.administration().policies().into_iter().map(|policy| policy.definition).collect();
    let more = (
        broker.administration().topic_permissions(),
        broker.administration().limits(),
        broker.administration().may_connect("ann", "/"),
    );
    format!(
        "{:?} {users:?} {:?} {policies:?} {more:?}",
        broker.administration().virtual_hosts(),
        broker.administration().permissions()
    )
}

#[test]
fn what_administrators_made_is_there_after_a_crash_and_no_password_is_on_the_disk() {
    let disk = Disk::new(5, 1 << 30);
    let mut opened = start(&disk);
    for command in [
        put_user("ann", "pa55word-of-ann", &["monitoring"]),
        put_user("bob", "pa55word-of-bob", &[]),
        put_host("orders"),
        put_host("gone"),
        Command::PutPermission(permission("orders", "ann")),
        Command::PutPermission(permission("gone", "ann")),
        Command::PutPermission(permission("/", "bob")),
        put_policy("short", 7),
        put_topic("orders", "ann"),
        put_topic("gone", "ann"),
        put_topic("/", "bob"),
        set_limit(Holder::User("ann".into())),
        set_limit(Holder::User("bob".into())),
        set_limit(Holder::VirtualHost("gone".into())),
        Command::DeleteUser { name: "bob".to_owned() },
        Command::DeleteVirtualHost { name: "gone".to_owned() },
    ] {
        administer(&opened, command);
    }
    sync(&mut opened);
    let before = seen(&opened);
    assert!(before.contains("orders") && before.contains("short"), "{before}");
    assert!(!before.contains("gone") && !before.contains("bob"), "{before}");
    let check = |disk: &Disk| {
        let opened = start(disk);
        assert_eq!(seen(&opened), before);
        assert!(log_in(&opened.broker, "ann", "pa55word-of-ann").is_ok());
        assert_eq!(log_in(&opened.broker, "ann", "guest"), Err(LoginFault::WrongSecret));
        assert!(log_in(&opened.broker, "guest", "guest").is_ok());
    };
    check(&disk.crash(1));
    assert!(opened.broker.checkpoint().unwrap());
    sync(&mut opened);
    check(&disk.crash(2));
    for name in disk.list().unwrap() {
        let file = disk.open(&name).unwrap();
        let mut bytes = vec![0; file.length().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        assert!(!bytes.windows(8).any(|some| some == b"pa55word"), "{name} has a password");
    }
}

#[test]
fn a_guest_that_was_deleted_stays_so() {
    let disk = Disk::new(6, 1 << 30);
    let mut opened = start(&disk);
    administer(&opened, Command::DeleteUser { name: "guest".to_owned() });
    sync(&mut opened);
    assert!(start(&disk.crash(1)).broker.administration().users().is_empty());
    opened.broker.checkpoint().unwrap();
    sync(&mut opened);
    assert!(start(&disk.crash(2)).broker.administration().users().is_empty());
}

#[test]
fn a_virtual_host_is_deleted_whole_or_not_at_all_wherever_a_crash_comes() {
    let disk = Disk::new(7, 1 << 30);
    let mut opened = open(&disk);
    administer(&opened, put_host("orders"));
    for number in 0..20 {
        administer(&opened, in_orders(&format!("q{number}")));
    }
    let mut client = Client::new(&opened.broker);
    client.connection.enter_host(opened.broker.services().hosts().host("orders").unwrap(), client.now);
    let body = "x".repeat(20_000);
    for number in 0..20 {
        client.publish(&[persistent("", &format!("q{number}"), &body); 5]);
    }
    sync(&mut opened);
    let filled = disk.killed();
    administer(&opened, Command::DeleteVirtualHost { name: "orders".to_owned() });
    let (mut whole, mut gone) = (0, 0);
    for seed in 0..40 {
        if seed == 20 {
            // One batch is on disk, and the rest is not.
            opened.writer.step();
        }
        let after = open(&disk.crash(seed));
        let hosts = after.broker.administration().virtual_hosts().len();
        match (hosts, after.broker.reports().queues().iter().map(|queue| queue.ready).sum::<u64>()) {
            (2, 100) => whole += 1,
            (1, 0) => gone += 1,
            other => panic!("seed {seed}: {other:?}"),
        }
    }
    assert!(whole > 0 && gone >= 20, "{whole} and {gone}");
    // A later virtual host of the same name has nothing of the old one, and keeps its own contents, also
    // after a checkpoint.
    let mut opened = open(&filled);
    administer(&opened, Command::DeleteVirtualHost { name: "orders".to_owned() });
    administer(&opened, put_host("orders"));
    administer(&opened, in_orders("q0"));
    let mut client = Client::new(&opened.broker);
    client.connection.enter_host(opened.broker.services().hosts().host("orders").unwrap(), client.now);
    client.publish(&[persistent("", "q0", "new")]);
    sync(&mut opened);
    for seed in 0..2 {
        let after = open(&filled.crash(seed));
        let queues = after.broker.reports().queues();
        assert_eq!(queues.iter().map(|queue| (&*queue.name, queue.ready)).collect::<Vec<_>>(), [("q0", 1)]);
        opened.broker.checkpoint().unwrap();
        sync(&mut opened);
    }
}

#[test]
fn described_records_of_users_hide_their_secrets() {
    let disk = Disk::new(8, 1 << 30);
    let mut opened = start(&disk);
    administer(&opened, put_user("ann", "1", &["monitoring"]));
    sync(&mut opened);
    let stopped = Stopped::open(&disk.killed()).unwrap();
    let (mut describer, mut told) = (Describer::default(), Vec::new());
    let take = |record: fairlead_journal::Stored<'_>| {
        let described = describer.describe(&record);
        told.extend((described.kind == "user").then_some(described.details));
        ControlFlow::Continue(())
    };
    stopped.dump(take).unwrap();
    let details = |name: &str, tags: &str| {
        vec![("name", Detail::Text(name.to_owned())), ("tags", Detail::Text(tags.to_owned()))]
    };
    assert_eq!(told, [details("guest", "administrator"), details("ann", "monitoring")]);
}

/// A journal from before users were recorded. The broker had an exchange `prices`, bound to the queue
/// `stocks` with two messages, and an empty queue in another virtual host, and was killed. The zeros at the
/// file's end are left out.
const FORMAT_1: &[u8] = include_bytes!("../fixtures/format-1/0000000000000000.segment");

/// A journal of format 2, made over HTTP. It has the virtual host `orders` with a policy, the users `ann`,
/// who has permissions there, and `bob`, with only a hash, and the queue `stocks`, bound to `amq.topic`, with
/// two messages. Other users, the guest among them, were created and deleted.
const FORMAT_2: &[u8] = include_bytes!("../fixtures/format-2/0000000000000000.segment");

/// A data folder with these bytes as its first segment.
pub(super) fn disk_with(segment: &[u8]) -> Disk {
    let disk = Disk::new(9, 1 << 30);
    let file = disk.create("0000000000000000.segment").unwrap();
    let mut segment = segment.to_vec();
    segment.resize(1 << 20, 0);
    assert_eq!(file.write_at(&[IoSlice::new(&segment)], 0).unwrap(), segment.len());
    file.sync_data().unwrap();
    disk.sync_folder().unwrap();
    disk
}

#[test]
fn a_data_folder_of_format_2_opens_whole() {
    let opened = start(&disk_with(FORMAT_2));
    let broker = &opened.broker;
    let hosts: Vec<_> =
        broker.administration().virtual_hosts().into_iter().map(|it| (it.name, it.description)).collect();
    assert_eq!(hosts, [("/".into(), String::new()), ("orders".into(), "of shops".to_owned())]);
    let ann = log_in(broker, "ann", "1").unwrap();
    assert_eq!(*ann.tags, ["monitoring".to_owned()]);
    assert!(log_in(broker, "bob", "test12").is_ok());
    assert_eq!(broker.administration().users().len(), 2, "{:?}", broker.administration().users());
    let permission =
        Permission { configure: "^a".into(), read: String::new(), ..permission("orders", "ann") };
    assert_eq!(broker.administration().permissions(), [permission]);
    let may_use = |user| ["/", "orders"].map(|vhost| broker.administration().may_connect(user, vhost));
    assert_eq!(may_use("ann"), [false, true], "permissions that were set hold");
    assert_eq!(may_use("bob"), [false, false], "his were taken away");
    administer(&opened, Command::DeletePermission { vhost: "orders".into(), user: "ann".into() });
    assert_eq!(may_use("ann"), [false, false], "who loses the last one has none");
    let policies = broker.administration().policies();
    let limits =
        policies.iter().map(|policy| (&*policy.definition.name, policy.definition.limits.max_messages));
    assert_eq!(limits.collect::<Vec<_>>(), [("short", Some(5))]);
    assert_eq!(broker.reports().bindings()[0].binding.key, "nyse.*");
    let queues = broker.reports().queues();
    assert_eq!(queues.iter().map(|queue| (&*queue.name, queue.ready)).collect::<Vec<_>>(), [("stocks", 2)]);
}

#[test]
fn a_user_of_format_2_who_never_had_a_permission_gets_explicit_ones() {
    let disk = disk_with(FORMAT_2);
    let mut opened = open(&disk);
    let old = b"\x81\xa4User\x92\xa3cyd\x84\xa4tags\x90\xa4hash\xc0\xa9verifiers\xc0\xa8built_in\xc2";
    opened.broker.services().metadata().record(&[decode(old).unwrap()]);
    sync(&mut opened);
    let opened = open(&disk.killed());
    administer(&opened, put_host("later"));
    let administration = opened.broker.administration();
    let may_use = || ["/", "orders", "later"].map(|vhost| administration.may_connect("cyd", vhost));
    assert_eq!(may_use(), [true, true, false]);
    let listed = administration.permissions().into_iter().filter(|it| &*it.user == "cyd");
    assert_eq!(
        listed.map(|it| [it.configure, it.write, it.read].concat()).collect::<Vec<_>>(),
        [".*.*.*"; 2]
    );
    administer(&opened, Command::DeletePermission { vhost: "orders".into(), user: "cyd".into() });
    assert_eq!(may_use(), [true, false, false]);
}

#[test]
fn a_data_folder_of_format_1_opens_whole_and_goes_on_in_the_next() {
    let disk = disk_with(FORMAT_1);
    let mut opened = open(&disk);
    administer(&opened, put_host("new"));
    sync(&mut opened);
    let format = |name: &str| {
        let mut header = [0; 12];
        assert_eq!(disk.open(name).unwrap().read_at(&mut header, 0).unwrap(), 12);
        u32::from(header[8])
    };
    assert_eq!(
        [format("0000000000000000.segment"), format("0000000000000001.segment")],
        [1, fairlead_journal::format::VERSION]
    );
    for opened in [open(&disk.crash(1)), open(&disk.killed())] {
        let mut opened = opened;
        let hosts = opened.broker.administration().virtual_hosts();
        assert_eq!(hosts.iter().map(|host| &*host.name).collect::<Vec<_>>(), ["/", "new", "orders"]);
        let mut client = Client::new(&opened.broker);
        client.publish(&[publish("prices", "nyse.csco", "CSCO 21.01")]);
        assert_eq!(drain(&mut opened, "stocks"), ["GOOG 616.47", "IBM 183.43", "CSCO 21.01"]);
    }
}
