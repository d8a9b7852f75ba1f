//! Tests of administrators' commands: users, permissions, policies and virtual hosts.

use super::*;
use crate::administration::{Command, Identity, Outcome, Permission, Replaces};
use crate::{DeclaredHost, SettingsError};
use fairlead_auth::{LoginFault, PasswordHash};
use fairlead_kernel::settings::Limits;
use fairlead_kernel::topology::PolicyDefinition;

/// RabbitMQ's hash of `test12`, from its documentation of how to make one: salt `908DC60A`.
const HASH: &str = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR";

pub(super) fn put_user(name: &str, password: &str, tags: &[&str]) -> Command {
    let secret = Some(Secret::Password(password.into()));
    Command::PutUser {
        overlap_seconds: None,
        restricts: false,
        name: name.to_owned(),
        secret,
        tags: Some(tags.iter().map(|it| (*it).into()).collect()),
    }
}

pub(super) fn put_policy(name: &str, max_messages: u64) -> Command {
    let limits = Limits { max_messages: Some(max_messages), ..Limits::default() };
    let policy = PolicyDefinition { name: name.into(), pattern: "^q".into(), limits, ..Default::default() };
    Command::PutPolicy { vhost: "/".to_owned(), policy, replaces: Replaces::Anything }
}

pub(super) fn permission(vhost: &str, user: &str) -> Permission {
    let all = || ".*".to_owned();
    Permission { vhost: vhost.into(), user: user.into(), configure: all(), write: all(), read: all() }
}

pub(super) fn put_host(name: &str) -> Command {
    Command::PutVirtualHost {
        name: name.to_owned(),
        description: Some("for orders".into()),
        tags: None,
        default_queue_type: None,
        protected: None,
    }
}

fn declare_queue(vhost: &str, name: &str, settings: QueueSettings) -> Command {
    let settings = Box::new(settings);
    Command::DeclareQueue { vhost: vhost.to_owned(), name: name.to_owned(), settings }
}

fn delete_queue(name: &str, if_unused: bool, if_empty: bool) -> Command {
    Command::DeleteQueue {
        vhost: "/".to_owned(),
        name: name.to_owned(),
        conditions: crate::administration::DeleteIf { unused: if_unused, empty: if_empty, drained: false },
    }
}

/// The outcome of a command, or its fault in words.
fn administer(broker: &Broker, command: Command) -> Result<Outcome, String> {
    broker.administer_now(command).map(|done| done.outcome()).map_err(|fault| fault.to_string())
}

fn with_file(authentication: Authentication) -> Settings {
    Settings { authentication, ..Settings::default() }
}

fn without_users() -> Authentication {
    Authentication { built_in_guest: true, ..Authentication::default() }
}

pub(super) fn log_in(broker: &Broker, name: &str, password: &str) -> Result<Identity, LoginFault> {
    log_in_from(broker, name, password, true)
}

fn log_in_from(broker: &Broker, name: &str, password: &str, is_local: bool) -> Result<Identity, LoginFault> {
    let origin =
        (std::net::Ipv4Addr::LOCALHOST.into(), &fairlead_kernel::session::Transport::plain(is_local));
    let subject = broker.administration().log_in(name, password.as_bytes(), origin)?;
    Ok(broker.administration().identity(&subject).unwrap())
}

#[test]
fn a_user_is_made_changed_and_deleted() {
    let broker = broker_with(Settings::default());
    assert_eq!(log_in(&broker, "ann", "1"), Err(LoginFault::UnknownUser));
    assert_eq!(administer(&broker, put_user("ann", "1", &["policymaker"])), Ok(Outcome::Made));
    let ann = log_in(&broker, "ann", "1").unwrap();
    assert_eq!((&*ann.name, &*ann.tags), ("ann", &["policymaker".to_owned()][..]));
    assert_eq!(log_in(&broker, "ann", "2"), Err(LoginFault::WrongSecret));
    assert_eq!(administer(&broker, put_user("ann", "1", &["policymaker"])), Ok(Outcome::Unchanged));
    assert_eq!(administer(&broker, put_user("ann", "2", &["policymaker"])), Ok(Outcome::Changed));
    assert_eq!(log_in(&broker, "ann", "1"), Err(LoginFault::WrongSecret), "it was remembered as right");
    assert!(log_in(&broker, "ann", "2").is_ok());
    assert_eq!(log_in_from(&broker, "ann", "2", false), Err(LoginFault::WithoutTls), "from another machine");
    let disabled = Authentication { disabled: true, ..Authentication::default() };
    broker.reload(with_file(disabled)).unwrap();
    assert_eq!(
        log_in(&broker, "ann", "1"),
        Err(LoginFault::WrongSecret),
        "AMQP's clients need none; this does"
    );
    assert_eq!(administer(&broker, Command::PutPermission(permission("/", "ann"))), Ok(Outcome::Made));
    assert_eq!(administer(&broker, Command::PutPermission(permission("/", "ann"))), Ok(Outcome::Unchanged));
    let gone = Command::DeleteUser { name: "ann".to_owned() };
    assert_eq!(administer(&broker, gone.clone()), Ok(Outcome::Deleted { messages: 0 }));
    assert_eq!(log_in(&broker, "ann", "2"), Err(LoginFault::UnknownUser));
    assert_eq!(broker.administration().permissions(), [], "they go with their user");
    assert_eq!(administer(&broker, gone), Err("there is no user 'ann'".to_owned()));
}

#[test]
fn a_replaced_password_stays_valid_for_the_requested_time() {
    let hand = crate::ClockHand::at(Time(1));
    let broker = super::events::broker_by(&hand);
    let set = |secret, overlap_seconds| {
        let command = Command::PutUser {
            name: "ann".into(),
            secret: Some(secret),
            tags: None,
            overlap_seconds,
            restricts: false,
        };
        administer(&broker, command).unwrap()
    };
    let password = |text: &str| Secret::Password(text.into());
    let valid = || {
        Vec::from_iter(["test12", "2", "3", "4"].into_iter().filter(|it| log_in(&broker, "ann", it).is_ok()))
    };
    set(Secret::Hash(HASH.parse().unwrap()), Some(60));
    set(password("2"), Some(60));
    assert_eq!(valid(), ["test12", "2"]);
    hand.advance(59_000);
    assert_eq!(set(password("2"), Some(60)), Outcome::Unchanged, "a repetition does not extend the overlap");
    assert_eq!(valid(), ["test12", "2"]);
    hand.advance(2_000);
    assert_eq!(valid(), ["2"]);
    set(password("3"), Some(60));
    set(password("4"), Some(60));
    assert_eq!(valid(), ["3", "4"]);
    set(password("4"), Some(0));
    assert_eq!(valid(), ["4"]);
    set(password("3"), Some(60));
    set(password("2"), None);
    assert_eq!(valid(), ["2"]);
}

#[test]
fn a_user_with_only_a_hash_logs_in_by_password_first_and_then_by_scram() {
    let hash: PasswordHash = HASH.parse().unwrap();
    let broker = broker_with(Settings::default());
    let secret = Some(Secret::Hash(hash));
    let put = Command::PutUser {
        name: "ann".to_owned(),
        secret,
        tags: None,
        overlap_seconds: None,
        restricts: false,
    };
    assert_eq!(administer(&broker, put.clone()), Ok(Outcome::Made));
    let by_proof = || {
        broker
            .services()
            .logins()
            .keys_for(fairlead_kernel::session::ScramHash::Sha256, "ann", true)
            .map(drop)
    };
    assert_eq!(by_proof(), Err(LoginFault::HashOnly));
    assert_eq!(log_in(&broker, "ann", "test13"), Err(LoginFault::WrongSecret));
    assert!(log_in(&broker, "ann", "test12").is_ok());
    assert_eq!(by_proof(), Ok(()));
    assert_eq!(administer(&broker, put), Ok(Outcome::Unchanged), "the hash is the same");
    assert_eq!(by_proof(), Ok(()));
    assert_eq!(
        broker.administration().users()[0].password_hash.map(|hash| hash.to_string()).as_deref(),
        Some(HASH)
    );
    assert!("c2hvcnQ=".parse::<PasswordHash>().unwrap_err().to_string().contains("expected base64"));
    // A user of a configuration file can do the same.
    let user = DeclaredUser { secret: Secret::Hash(hash), tags: Vec::new() };
    let users = [("ann".to_owned(), user)].into();
    broker.reload(with_file(Authentication { users, ..Authentication::default() })).unwrap();
    assert_eq!(by_proof(), Err(LoginFault::HashOnly));
    assert!(log_in(&broker, "ann", "test12").is_ok());
    assert_eq!(by_proof(), Ok(()));
}

#[test]
fn configured_users_change_only_in_their_file_and_the_guest_exists_without_them() {
    let broker = broker_with(with_file(without_users()));
    let guest = log_in(&broker, "guest", "guest").unwrap();
    assert_eq!(*guest.tags, ["administrator".to_owned()]);
    let users = [("ann".to_owned(), with_password("1"))].into();
    broker.reload(with_file(Authentication { users, ..Authentication::default() })).unwrap();
    assert_eq!(log_in(&broker, "guest", "guest"), Err(LoginFault::UnknownUser));
    assert_eq!(broker.administration().users().len(), 1, "{:?}", broker.administration().users());
    let owned = Err("user 'ann' belongs to the configuration file: change it there".to_owned());
    assert_eq!(administer(&broker, put_user("ann", "2", &[])), owned);
    assert_eq!(administer(&broker, Command::DeleteUser { name: "ann".to_owned() }), owned);
    broker.reload(with_file(without_users())).unwrap();
    assert!(log_in(&broker, "guest", "guest").is_ok(), "as if the file had never named any");
    let gone = Command::DeleteUser { name: "guest".to_owned() };
    assert_eq!(administer(&broker, gone), Ok(Outcome::Deleted { messages: 0 }));
    broker.reload(with_file(without_users())).unwrap();
    assert_eq!(log_in(&broker, "guest", "guest"), Err(LoginFault::UnknownUser), "made once");
}

#[test]
fn a_guest_that_was_changed_is_a_user_like_others() {
    let broker = broker_with(with_file(without_users()));
    assert_eq!(administer(&broker, put_user("guest", "other", &[])), Ok(Outcome::Changed));
    let users = [("ann".to_owned(), with_password("1"))].into();
    broker.reload(with_file(Authentication { users, ..Authentication::default() })).unwrap();
    assert!(log_in(&broker, "guest", "other").is_ok());
}

#[test]
fn a_command_declares_what_a_client_would() {
    let broker = broker();
    let queue = || declare_queue("/", "q", QueueSettings::default());
    assert_eq!(administer(&broker, queue()), Ok(Outcome::Made));
    assert_eq!(administer(&broker, queue()), Ok(Outcome::Unchanged));
    let durable = QueueSettings { durable: true, ..QueueSettings::default() };
    let differs = "queue 'q': it exists with durable false, but is declared with durable true";
    assert_eq!(administer(&broker, declare_queue("/", "q", durable)), Err(differs.to_owned()));
    let settings = exchange(ExchangeKind::Direct);
    let declare = |name: &str| Command::DeclareExchange {
        vhost: "/".to_owned(),
        name: name.to_owned(),
        settings: settings.clone(),
    };
    assert_eq!(administer(&broker, declare("x")), Ok(Outcome::Made));
    let reserved = administer(&broker, declare("amq.mine")).unwrap_err();
    assert!(reserved.contains("does not begin with the reserved prefix amq."), "{reserved}");
    let bind = || Command::Bind { vhost: "/".to_owned(), binding: binding("x", "q", "k") };
    let unbind = || Command::Unbind { vhost: "/".to_owned(), binding: binding("x", "q", "k") };
    assert_eq!(administer(&broker, bind()), Ok(Outcome::Made));
    assert_eq!(administer(&broker, bind()), Ok(Outcome::Unchanged));
    let delete = |if_unused| Command::DeleteExchange { vhost: "/".into(), name: "x".into(), if_unused };
    let in_use = "exchange 'x' cannot be deleted because it is not unused: it has 1 binding";
    assert_eq!(administer(&broker, delete(true)), Err(in_use.to_owned()));
    assert_eq!(administer(&broker, unbind()), Ok(Outcome::Deleted { messages: 0 }));
    assert_eq!(administer(&broker, unbind()), Err("there is no binding 'x/q/k'".to_owned()));
    assert_eq!(administer(&broker, delete(true)), Ok(Outcome::Deleted { messages: 0 }));
    let missing = broker.administer_now(declare_queue("none", "q", QueueSettings::default())).unwrap_err();
    assert!(missing.is_not_found(), "{missing}");
}

#[test]
fn a_queue_is_deleted_on_the_conditions_that_are_given() {
    let broker = broker();
    administer(&broker, declare_queue("/", "q", QueueSettings::default())).unwrap();
    let mut client = Client::new(&broker);
    client.publish(&[publish("", "q", "x"), publish("", "q", "y")]);
    let not_empty = "queue 'q' cannot be deleted because it is not empty: it has 2 messages";
    assert_eq!(administer(&broker, delete_queue("q", false, true)), Err(not_empty.to_owned()));
    client.consume("q", acknowledging(Some(1)));
    let used = "queue 'q' cannot be deleted because it is not unused: it has 1 consumer";
    assert_eq!(administer(&broker, delete_queue("q", true, false)), Err(used.to_owned()));
    assert_eq!(administer(&broker, delete_queue("q", false, false)), Ok(Outcome::Deleted { messages: 1 }));
    assert_eq!(administer(&broker, delete_queue("q", false, false)), Err("there is no queue 'q'".to_owned()));
}

#[test]
fn policies_apply_at_once_and_those_of_a_file_are_its_own() {
    let broker = broker();
    administer(&broker, declare_queue("/", "q", QueueSettings::default())).unwrap();
    let mut client = Client::new(&broker);
    client.publish(&[publish("", "q", "x"), publish("", "q", "y"), publish("", "q", "z")]);
    assert_eq!(administer(&broker, put_policy("short", 2)), Ok(Outcome::Made));
    assert_eq!(client.counts("q").0, 2);
    assert_eq!(administer(&broker, put_policy("short", 2)), Ok(Outcome::Unchanged));
    let of_file = PolicyDefinition { name: "short".into(), pattern: "^q".into(), ..Default::default() };
    let host = DeclaredHost { name: "/".into(), policies: vec![of_file], ..DeclaredHost::default() };
    let settings = (**broker.settings()).clone();
    let reload = |virtual_hosts| -> Result<(), SettingsError> {
        broker.reload(Settings { virtual_hosts, ..settings.clone() })
    };
    reload(vec![host]).unwrap();
    client.publish(&[publish("", "q", "x")]);
    assert_eq!(client.counts("q").0, 3, "the file's is in force");
    let owned = "policy 'short' belongs to the configuration file: change it there";
    assert_eq!(administer(&broker, put_policy("short", 1)), Err(owned.to_owned()));
    reload(Vec::new()).unwrap();
    assert_eq!(client.counts("q").0, 2, "and the other one behind it");
    let delete = Command::DeletePolicy { vhost: "/".into(), name: "short".into() };
    assert_eq!(administer(&broker, delete), Ok(Outcome::Deleted { messages: 0 }));
    assert!(broker.administration().policies().is_empty());
}

#[test]
fn a_deleted_virtual_host_takes_all_with_it_and_frees_its_name() {
    let broker = broker();
    assert_eq!(administer(&broker, put_host("orders")), Ok(Outcome::Made));
    assert_eq!(administer(&broker, put_host("orders")), Ok(Outcome::Unchanged));
    // This queue would leave its messages to an exchange.
    let alternate = Some("amq.fanout".to_owned());
    let heir = QueueSettings { alternate, ..QueueSettings::default() };
    administer(&broker, declare_queue("orders", "q", heir)).unwrap();
    administer(&broker, declare_queue("orders", "other", QueueSettings::default())).unwrap();
    let fanned = Command::Bind { vhost: "orders".into(), binding: binding("amq.fanout", "other", "") };
    administer(&broker, fanned).unwrap();
    let mut elsewhere = Client::new(&broker);
    let mut inside = Client::new_raw(&broker);
    let now = elsewhere.now;
    let login =
        Request::Authenticate { mechanism: Mechanism::Plain, user: "a".into(), secret: vec![], vhost: None };
    inside.execute(ONE, login, now);
    inside.execute(ONE, Request::OpenVirtualHost { name: "orders".into() }, now);
    let mut one = publish("", "q", "x");
    one.message.publisher = inside.id();
    inside.publish_batch(&[one], now, &mut Vec::new());
    let delete = || Command::DeleteVirtualHost { name: "orders".into() };
    assert_eq!(administer(&broker, delete()), Ok(Outcome::Deleted { messages: 1 }));
    let Some(Event::Close { reason }) = inside.next_urgent() else { panic!("its connection stays") };
    assert!(format!("{reason:?}").contains("virtual host 'orders' was deleted"), "{reason:?}");
    assert!(elsewhere.connection.next_urgent().is_none());
    assert!(broker.reports().queues().is_empty());
    let late = Request::DeclareQueue { name: "late".into(), settings: Some(Box::default()) };
    let Some(Event::Reply { result, .. }) = inside.execute(ONE, late, now) else { panic!("no answer") };
    assert_eq!(result, Err(Refusal::NoVirtualHost("orders".to_owned())));
    assert_eq!(administer(&broker, delete()), Err("there is no virtual host 'orders'".to_owned()));
    assert_eq!(administer(&broker, put_host("orders")), Ok(Outcome::Made));
    // The virtual host "/" always exists, whether configuration files name it or not.
    let virtual_hosts =
        ["/", "orders"].map(|name| DeclaredHost { name: name.into(), ..DeclaredHost::default() }).into();
    broker.reload(Settings { virtual_hosts, ..(**broker.settings()).clone() }).unwrap();
    let of_file = "virtual host 'orders' belongs to the configuration file: change it there";
    assert_eq!(administer(&broker, delete()), Err(of_file.to_owned()));
    let fixed = administer(&broker, Command::DeleteVirtualHost { name: "/".into() }).unwrap_err();
    assert_eq!(fixed, "virtual host '/' cannot be deleted: it is built in");
}

#[test]
fn every_part_of_a_command_has_a_bound_and_a_fault_in_words() {
    let broker = broker();
    let long = "x".repeat(256);
    let bad_pattern = Permission { read: "(".to_owned(), ..permission("/", "ann") };
    for (command, expected) in [
        (put_user("", "1", &[]), "name is empty, expected 1 to 255 bytes"),
        (put_user(&long, "1", &[]), "name is 256 bytes long, expected at most 255"),
        (put_user("ann", "", &[]), "password is empty, expected at least 1 byte"),
        (put_user("ann", "1", &["t"; 33]), "tags is 33 tags, expected at most 32"),
        (put_host(&long), "name is 256 bytes long, expected at most 255"),
        (Command::PutPermission(bad_pattern), "read is \"(\", expected a regular expression: unclosed group"),
        (Command::PutPermission(permission("/", "ann")), "there is no user 'ann'"),
        (declare_queue("/", &long, QueueSettings::default()), "name is 256 bytes long, expected at most 255"),
        (put_policy(&long, 1), "name is 256 bytes long, expected at most 255"),
    ] {
        let fault = administer(&broker, command).unwrap_err();
        assert!(fault.contains(expected), "{fault}\nis not\n{expected}");
    }
}
