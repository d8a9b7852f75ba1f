//! Tests of events: the sink is notified before the client receives its response.

use super::*;
use crate::runtime::events::{BrokerEvent, Crossing, EventSink};
use crate::{Clock, ClockHand};
use fairlead_kernel::extensions::{Alerts, Extensions, Hysteresis, Marks};
use fairlead_kernel::settings::{ExchangeKind, ExchangeSettings};
use parking_lot::Mutex;
use std::sync::Weak;

/// A sink that remembers the names of events. It publishes at each event, to show that no lock is held.
struct Told {
    broker: Weak<Broker>,
    told: Mutex<Vec<String>>,
}

fn name_of(event: &BrokerEvent) -> String {
    match event {
        BrokerEvent::ClientConnected { .. } => "connected".to_owned(),
        BrokerEvent::ClientRefused { actor, reason } => format!("refused {}: {reason}", actor.user),
        BrokerEvent::ClientDisconnected { actor, .. } => format!("disconnected {}", actor.user),
        BrokerEvent::QueueDeclared { name, disposition, .. } => format!("queue {name} {disposition:?}"),
        BrokerEvent::QueueDeleted { name, actor, .. } => format!("no queue {name} {}", actor.is_some()),
        BrokerEvent::ExchangeDeclared { name, disposition, .. } => format!("exchange {name} {disposition:?}"),
        BrokerEvent::ExchangeDeleted { name, actor, .. } => format!("no exchange {name} {}", actor.is_some()),
        BrokerEvent::Bound { binding, .. } => format!("bound {}", binding.key),
        BrokerEvent::Unbound { binding, .. } => format!("unbound {}", binding.key),
        BrokerEvent::Subscribed { queue, .. } => format!("subscribed {queue}"),
        BrokerEvent::Unsubscribed { queue, .. } => format!("unsubscribed {queue}"),
        BrokerEvent::ThresholdCrossed { messages, .. } => format!("crossed {messages}"),
    }
}

impl EventSink for Told {
    fn on_event(&self, event: &BrokerEvent) {
        self.told.lock().push(name_of(event));
        let Some(broker) = self.broker.upgrade() else { return };
        // This takes a lock of every kind under which an event might wrongly be raised.
        if let Some(host) = broker.services().hosts().host("/") {
            drop(host.change());
        }
        for cell in broker.services().queues().registry().sorted_by_id() {
            cell.with_log(|_, _| ());
        }
        if let BrokerEvent::ThresholdCrossed { messages, .. } = event {
            broker.services().runtime().emit(|| crossed(messages + 1));
        }
    }
}

fn crossed(messages: u64) -> BrokerEvent {
    let (vhost, queue) = ("/".into(), "q".into());
    BrokerEvent::ThresholdCrossed {
        vhost,
        queue,
        crossing: Crossing::Upward,
        exceeded: false,
        messages,
        bytes: 0,
    }
}

/// A broker whose clock stands still until its hand is moved.
pub(super) fn broker_by(hand: &ClockHand) -> Arc<Broker> {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    let settings = Settings { authentication, ..Settings::default() };
    let readers = HeadReaders::uniform(&Pairs);
    let broker =
        Broker::assemble(&settings, (readers, Clock::simulated(hand, 1)), None, Default::default(), None);
    broker.reload(settings).unwrap();
    broker
}

fn hear(broker: &Arc<Broker>) -> Arc<Told> {
    let told = Arc::new(Told { broker: Arc::downgrade(broker), told: Mutex::default() });
    assert!(broker.set_event_sink(told.clone()));
    assert!(!broker.set_event_sink(told.clone()), "there is one");
    told
}

#[test]
fn actions_of_clients_raise_events_in_order() {
    let broker = broker();
    let told = hear(&broker);
    let mut client = Client::new(&broker);
    client.connection.announce(crate::Description::default());
    let exchange = || Request::EnsureExchange {
        name: "e".to_owned(),
        settings: ExchangeSettings { auto_delete: true, ..super::exchange(ExchangeKind::Direct) },
    };
    client.ask(exchange()).unwrap();
    client.ask(exchange()).unwrap();
    client.declare("q", QueueSettings { auto_delete: true, ..QueueSettings::default() }).unwrap();
    client.declare("q", QueueSettings { auto_delete: true, ..QueueSettings::default() }).unwrap();
    client.ask(Request::Bind(binding("e", "q", "k"))).unwrap();
    client.ask(Request::Bind(binding("e", "q", "k"))).unwrap();
    client.ask(Request::Bind(binding("e", "q", "l"))).unwrap();
    client.ask(Request::Unbind(binding("e", "q", "k"))).unwrap();
    let consumer = client.consume("q", settled());
    client.ask(Request::Unsubscribe { consumer }).unwrap();
    client.declare("r", QueueSettings::default()).unwrap();
    client.consume("r", settled());
    let delete =
        Request::DeleteQueue { name: "r".to_owned(), if_unused: false, if_empty: false, if_drained: false };
    client.ask(delete).unwrap();
    client.ask(Request::DeleteExchange { name: "none".to_owned(), if_unused: false }).unwrap();
    drop(client);
    let expected = [
        "connected",
        "exchange e Created",
        "exchange e Existing",
        "queue q Created",
        "queue q Existing",
        "bound k",
        "bound l",
        "unbound k",
        "subscribed q",
        "no queue q false",
        "no exchange e false",
        "unsubscribed q",
        "queue r Created",
        "subscribed r",
        "no queue r true",
        "unsubscribed r",
        "disconnected guest",
    ];
    assert_eq!(*told.told.lock(), expected);
}

#[test]
fn a_queue_raises_events_when_it_crosses_its_thresholds_up_and_down() {
    let hand = ClockHand::at(Time(1));
    let broker = broker_by(&hand);
    let mut client = Client::new(&broker);
    let marks = Hysteresis { messages: Some(Marks { up: 2, down: 1 }), bytes: None };
    let alerts = Alerts { marks, repeat_gap: None };
    let extensions = Some(Arc::new(Extensions { alerts, ..Extensions::default() }));
    client.declare("q", QueueSettings { extensions, ..QueueSettings::default() }).unwrap();
    let told = hear(&broker);
    client.publish(&[publish("", "q", "a")]);
    client.publish(&[publish("", "q", "b")]);
    // The sink's own message crosses the threshold once more.
    let crossed = |messages: &[u64]| -> Vec<String> {
        messages.iter().map(|messages| format!("crossed {messages}")).collect()
    };
    assert_eq!(told.told.lock()[..2], crossed(&[2, 3]));
    told.told.lock().clear();
    hand.advance(1000);
    let got = client.get("q").unwrap();
    assert!(told.told.lock().is_empty(), "what is held is in it still");
    client.settle(Outcome::Accepted, &[got]);
    assert_eq!(told.told.lock()[..2], crossed(&[1, 2]));
}

#[test]
fn events_that_cause_events_do_not_go_on_for_ever() {
    let hand = ClockHand::at(Time(1));
    let broker = broker_by(&hand);
    let told = hear(&broker);
    broker.services().runtime().emit(|| crossed(1));
    let count = told.told.lock().len();
    assert_eq!(count, 1 + 256);
    assert_eq!(told.told.lock().last().map(String::as_str), Some("crossed 257"));
    broker.services().runtime().emit(|| crossed(1));
    assert_eq!(
        told.told.lock().len(),
        count + 1,
        "the next one is told, and causes nothing in the same second"
    );
    hand.advance(1000);
    broker.services().runtime().emit(|| crossed(1));
    assert_eq!(told.told.lock().len(), 2 * count + 1, "nothing was left for later");
}

#[test]
fn without_a_sink_no_event_is_built() {
    let broker = broker();
    broker.services().runtime().emit(|| unreachable!("nobody hears"));
}
