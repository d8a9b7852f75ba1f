//! Every kind of request against every kind of reserved object.

use super::administration::{permission, put_user};
use super::*;
use fairlead_kernel::session::ClientId;
use fairlead_kernel::settings::{RESERVED_EXCHANGES, Reservation};

/// Defines `changes`, which lists a request of each kind that changes an object or takes its messages. The match has no
/// wildcard, so a new kind of request has to be added to one of the two lists.
macro_rules! table {
    (|$queue:ident, $exchange:ident| $($kind:ident => $samples:expr,)* ; $($other:ident)*) => {
        fn changes($queue: &str, $exchange: &str) -> Vec<Request> {
            let all = [$(Vec::from($samples)),*].concat();
            for request in &all {
                match request {
                    $(Request::$kind { .. })|* => {}
                    $(Request::$other { .. })|* => panic!("{request:?} changes no object"),
                }
            }
            all
        }
    };
}

table! {
    |queue, exchange|
    DeclareExchange => exchanges(exchange).map(|(name, it)| Request::DeclareExchange { name, settings: Some(it) }),
    EnsureExchange => exchanges(exchange).map(|(name, settings)| Request::EnsureExchange { name, settings }),
    DeleteExchange => [Request::DeleteExchange { name: exchange.into(), if_unused: false }],
    DeclareQueue => queues(queue, exchange).map(|(name, it)| Request::DeclareQueue { name, settings: Some(it) }),
    EnsureQueue => queues(queue, exchange).map(|(name, settings)| Request::EnsureQueue { name, settings }),
    UpdateQueue => queues(queue, exchange).map(|(name, settings)| Request::UpdateQueue { name, settings, arguments: vec![] }),
    DeleteQueue => [Request::DeleteQueue { name: queue.into(), if_unused: false, if_empty: false, if_drained: false }],
    PurgeQueue => [Request::PurgeQueue { name: queue.into() }],
    PauseQueue => [Request::PauseQueue { name: queue.into(), is_paused: true }],
    Bind => bindings(queue, exchange).map(Request::Bind),
    BindKey => bindings(queue, exchange).map(Request::BindKey),
    BindAlone => bindings(queue, exchange).map(Request::BindAlone),
    Unbind => bindings(queue, exchange).map(Request::Unbind),
    UnbindKey => [(OWN, queue), (exchange, OWN)]
        .map(|(source, queue)| Request::UnbindKey { source: source.into(), queue: queue.into(), key: String::new() }),
    ReplaceBindings => bindings(queue, exchange)
        .map(|it| Request::ReplaceBindings { queue: OWN.into(), settings: None, bindings: vec![it], removed: vec![] }),
    Get => [Request::Get { queue: queue.into(), acknowledge: false }],
    Subscribe => [Request::Subscribe { consumer: ConsumerId(1), queue: queue.into(), settings: Box::default() }],
    ;
    Acquire Authenticate AwaitPublishes BeginScram Branch CheckPublish CheckReplyAddress CheckSubscribe ClaimClientId
    ClaimName CloseSession
    Commit ContinueScram DescribeExchange DescribeQueue FindBinding Flush Grant HoldOutput Identify IsAlternate KeepDeliveries
    ListBindings ListQueueBindings LocateQueue Modify OpenSession OpenTransaction OpenVirtualHost RecoverBranches ReleaseName
    Rollback SetCredit SetSessionWindow Settle SubscribeReplies TakeCredit Unsubscribe UpdateSecret UseProtocol
}

/// The name of an ordinary queue, and of an ordinary exchange.
const OWN: &str = "own";

fn fanout(alternate: Option<&str>) -> ExchangeSettings {
    ExchangeSettings { alternate: alternate.map(str::to_owned), ..exchange(ExchangeKind::Fanout) }
}

fn exchanges(exchange: &str) -> [(String, ExchangeSettings); 2] {
    [(exchange.into(), fanout(None)), ("new".into(), fanout(Some(exchange)))]
}

fn queues(queue: &str, exchange: &str) -> [(String, Box<QueueSettings>); 3] {
    let mut all = [queue, "new", "new"].map(|name| (name.to_owned(), Box::<QueueSettings>::default()));
    all[1].1.alternate = Some(exchange.into());
    all[2].1.limits.dead_letter_exchange = Some(exchange.into());
    all
}

fn bindings(queue: &str, exchange: &str) -> [Binding; 4] {
    let ends = [
        (OWN, Destination::Queue(queue.into())),
        (OWN, Destination::Exchange(exchange.into())),
        (exchange, Destination::Queue(OWN.into())),
        (exchange, Destination::Exchange(OWN.into())),
    ];
    ends.map(|(source, destination)| Binding {
        source: source.into(),
        destination,
        key: String::new(),
        match_mode: MatchMode::All,
        arguments: Vec::new(),
    })
}

#[test]
fn only_its_protocol_or_an_administrator_changes_a_reserved_object() {
    let next = |reservation: &Reservation| match reservation {
        Reservation::Subscription => Some(Reservation::State),
        Reservation::State => None,
    };
    for reservation in std::iter::successors(Some(Reservation::Subscription), next) {
        let authentication = Authentication { built_in_guest: true, ..Authentication::default() };
        let broker = broker_with(Settings { authentication, ..Settings::default() });
        broker.administer_now(put_user("bob", "guest", &[])).unwrap();
        broker.administer_now(Command::PutPermission(permission("/", "bob"))).unwrap();
        let (mut adapter, mut bob) = (Client::of_user(&broker, "bob"), Client::of_user(&broker, "bob"));
        let exchange = format!("{RESERVED_EXCHANGES}state");
        adapter
            .ask(Request::Identify { client: Arc::new(ClientId { name: "id".into() }), user: "bob".into() })
            .unwrap();
        adapter
            .declare("state", QueueSettings { reservation: Some(reservation), ..QueueSettings::default() })
            .unwrap();
        adapter.ask(Request::EnsureExchange { name: exchange.clone(), settings: fanout(None) }).unwrap();
        bob.declare(OWN, QueueSettings::default()).unwrap();
        bob.ask(Request::EnsureExchange { name: OWN.into(), settings: fanout(None) }).unwrap();
        // A resumable session has a connection of its own.
        let mut session =
            Client { connection: bob.connection.session_handle(bob.now), now: bob.now, next_consumer: 0 };
        session.tell(Request::OpenSession);
        for request in changes("state", &exchange) {
            for client in [&mut bob, &mut session] {
                let result = client.ask(request.clone());
                assert!(matches!(result, Err(Refusal::Forbidden(_))), "{request:?}: {result:?}");
            }
        }
        Client::new(&broker).ask(Request::PurgeQueue { name: "state".into() }).unwrap();
    }
}
