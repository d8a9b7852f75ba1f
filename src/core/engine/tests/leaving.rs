//! Tests of closing sessions, connections and the broker: unsettled messages are requeued in order, and are
//! not delivered to consumers that are also closing.

use super::*;
use fairlead_kernel::session::CloseReason;
use fairlead_kernel::settings::Limits;

fn bodies(numbers: std::ops::Range<u32>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

/// A queue with the messages 0 to 5.
fn filled(broker: &Arc<Broker>, settings: QueueSettings) {
    let mut client = Client::new(broker);
    client.declare("q", settings).unwrap();
    for body in bodies(0..6) {
        client.publish(&[publish("", "q", &body)]);
    }
}

/// A queue that drops a message after one failed delivery.
fn fragile() -> QueueSettings {
    let limits = Limits { delivery_limit: Some(0), ..Limits::default() };
    QueueSettings { limits, ..QueueSettings::default() }
}

#[test]
fn the_next_single_active_consumer_gets_all_in_order() {
    for by_session in [false, true] {
        let broker = broker();
        filled(&broker, QueueSettings { single_active_consumer: true, ..QueueSettings::default() });
        let [mut first, mut second] = [Client::new(&broker), Client::new(&broker)];
        first.consume("q", acknowledging(Some(3)));
        second.consume("q", acknowledging(None));
        let (held, _) = first.receive();
        assert_eq!((held.len(), second.bodies().len()), (3, 0));
        let unsettled: Vec<_> = held.iter().map(Delivered::unsettled).collect();
        if by_session {
            first.ask(Request::CloseSession { end: SessionEnd::InOrder, unsettled }).unwrap();
        } else {
            first.connection.end(&unsettled, SessionEnd::InOrder, first.now);
        }
        assert_eq!(second.bodies(), bodies(0..6));
    }
}

#[test]
fn messages_returned_by_an_ending_connection_go_to_none_of_its_sessions_and_have_not_failed() {
    let broker = broker();
    filled(&broker, fragile());
    for _ in 0..3 {
        let mut worker = Client::new(&broker);
        for number in 1..=6 {
            assert_eq!(worker.connection.execute(SessionId(number), Request::OpenSession, worker.now), None);
            let (queue, settings) = ("q".to_owned(), Box::new(acknowledging(Some(1))));
            let request = Request::Subscribe { consumer: ConsumerId(number.into()), queue, settings };
            worker.ask_on(SessionId(number), request).unwrap();
        }
        let (held, _) = worker.receive();
        assert_eq!(held.len(), 6);
        worker.connection.begin_leaving();
        for delivery in &held {
            let unsettled = vec![delivery.unsettled()];
            worker
                .ask_on(delivery.session, Request::CloseSession { end: SessionEnd::InOrder, unsettled })
                .unwrap();
            assert_eq!(worker.receive().0, [], "nothing goes to those that are left");
        }
    }
    let mut last = Client::new(&broker);
    last.consume("q", acknowledging(None));
    let (deliveries, _) = last.receive();
    assert_eq!(deliveries.iter().map(|it| it.body.clone()).collect::<Vec<_>>(), bodies(0..6));
    assert!(deliveries.iter().all(|delivery| delivery.redelivered));
}

#[test]
fn messages_returned_when_the_broker_stops_go_to_no_connection_and_have_not_failed() {
    let broker = broker();
    filled(&broker, fragile());
    let mut workers = [(); 3].map(|()| Client::new(&broker));
    for worker in &mut workers {
        worker.consume("q", acknowledging(Some(2)));
    }
    let held = workers.each_mut().map(|worker| worker.receive().0);
    assert!(held.iter().all(|held| held.len() == 2));
    broker.drain();
    for (worker, held) in workers.iter_mut().zip(&held) {
        let close = Event::Close { reason: CloseReason::Shutdown };
        assert_eq!((worker.connection.next_urgent(), worker.receive().0), (Some(close), Vec::new()));
        let unsettled: Vec<_> = held.iter().map(Delivered::unsettled).collect();
        worker.connection.end(&unsettled, SessionEnd::Broken, worker.now);
    }
    let report = broker.reports().queues().pop().unwrap();
    assert_eq!((report.ready, report.exhausted), (6, 0));
}

#[test]
fn others_are_served_at_once_when_a_session_ends() {
    let broker = broker();
    filled(&broker, fragile());
    let [mut worker, mut elsewhere] = [Client::new(&broker), Client::new(&broker)];
    let held = [1, 2].map(|number| {
        assert_eq!(worker.connection.execute(SessionId(number), Request::OpenSession, worker.now), None);
        let (queue, settings) = ("q".to_owned(), Box::new(acknowledging(Some(2))));
        let request = Request::Subscribe { consumer: ConsumerId(number.into()), queue, settings };
        worker.ask_on(SessionId(number), request).unwrap();
        worker.receive().0
    });
    elsewhere.consume("q", acknowledging(None));
    assert_eq!(elsewhere.bodies(), bodies(4..6));
    let close = |held: &[Delivered]| Request::CloseSession {
        end: SessionEnd::InOrder,
        unsettled: held.iter().map(Delivered::unsettled).collect(),
    };
    worker.ask_on(SessionId(1), close(&held[0])).unwrap();
    assert_eq!(elsewhere.bodies(), bodies(0..2), "another connection's");
    elsewhere.connection.end(&[], SessionEnd::InOrder, elsewhere.now);
    worker.consume("q", acknowledging(None));
    worker.ask_on(SessionId(2), close(&held[1])).unwrap();
    assert_eq!(worker.bodies(), bodies(2..4), "another session's of the same connection");
}

#[test]
fn a_consumer_that_cancels_before_closing_leaves_all_messages_in_order() {
    for closes in [true, false] {
        let broker = broker();
        filled(&broker, QueueSettings { single_active_consumer: true, ..QueueSettings::default() });
        let [mut first, mut second] = [Client::new(&broker), Client::new(&broker)];
        let consumer = first.consume("q", acknowledging(Some(3)));
        second.consume("q", acknowledging(None));
        let (held, _) = first.receive();
        first.ask(Request::Unsubscribe { consumer }).unwrap();
        assert_eq!(second.bodies().len(), 0, "what the first one had may come back");
        if closes {
            let unsettled = held.iter().map(Delivered::unsettled).collect();
            first.ask(Request::CloseSession { end: SessionEnd::InOrder, unsettled }).unwrap();
            assert_eq!(second.bodies(), bodies(0..6));
        } else {
            broker.run_due(first.now.after_milliseconds(1000));
            assert_eq!(second.bodies(), bodies(3..6), "it keeps them");
        }
    }
}

#[test]
fn a_consumer_that_comes_when_the_broker_stops_gets_nothing() {
    let broker = broker();
    filled(&broker, fragile());
    let mut client = Client::new(&broker);
    broker.drain();
    client.consume("q", acknowledging(None));
    assert_eq!(client.bodies().len(), 0);
}

/// How often a message comes that nobody settles, from a queue that lets it fail twice. The count stops at a
/// maximum.
fn deliveries(end: SessionEnd, by_session: bool, most: usize) -> usize {
    let broker = broker();
    let limits = Limits { delivery_limit: Some(2), ..Limits::default() };
    let mut client = Client::new(&broker);
    client.declare("q", QueueSettings { limits, ..QueueSettings::default() }).unwrap();
    client.publish(&[publish("", "q", "poison")]);
    for times in 0..most {
        let mut worker = Client::new(&broker);
        worker.consume("q", acknowledging(None));
        let (held, _) = worker.receive();
        let Some(delivery) = held.first() else { return times };
        assert_eq!(delivery.redelivered, times > 0);
        let unsettled = vec![delivery.unsettled()];
        if by_session {
            worker.ask(Request::CloseSession { end, unsettled }).unwrap();
        } else {
            worker.connection.end(&unsettled, end, worker.now);
        }
    }
    most
}

#[test]
fn a_lost_connection_is_a_failed_delivery_and_an_orderly_end_is_none() {
    for by_session in [false, true] {
        assert_eq!(deliveries(SessionEnd::Broken, by_session, 10), 3);
        assert_eq!(deliveries(SessionEnd::InOrder, by_session, 10), 10);
    }
}
