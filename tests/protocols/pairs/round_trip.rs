//! Runs one case on new connections: publishes the request, checks its delivery, and replies to it.

use crate::addresses::ReplyTo;
use crate::cases::Case;
use crate::clients::amqp_0_9_1::Topology;
use crate::clients::{Refusal, connect};
use crate::manual::{self, WayBack};
use crate::model::{Address, Body, Content, Octets, Value};
use std::sync::atomic::{AtomicU32, Ordering};

#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// The manual offers no way back for the request's reply address.
    Delivered,
    Replied,
}

/// Panics if the case fails. Returns an error if the broker does not accept the request.
pub fn run(port: u16, case: &Case) -> Result<Outcome, Refusal> {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    // The subscriptions of earlier cases may still exist.
    let requests = format!("requests{:08}", COUNT.fetch_add(1, Ordering::Relaxed));
    Topology::new(port, &requests).with(|topology| request_and_reply(port, case, &requests, topology))
}

fn request_and_reply(
    port: u16,
    case: &Case,
    requests: &str,
    topology: &mut Topology,
) -> Result<Outcome, Refusal> {
    let (mut publisher, mut consumer) = (connect(port, case.publisher), connect(port, case.consumer));
    consumer.subscribe(requests);
    let (reply_to, route) = match &case.reply_to {
        ReplyTo::None => (None, None),
        ReplyTo::Arbitrary(address) => (Some(address.clone()), None),
        ReplyTo::Private { is_volatile } => (Some(publisher.private_address(*is_volatile)), None),
        ReplyTo::Routed(address, route) | ReplyTo::Native(address, route) => {
            (Some(address.clone()), Some(route))
        }
    };
    let mut key = format!("{requests}.{}", case.subject);
    key.truncate(255);
    publisher.send(&Address::TopicKey(key), reply_to.as_ref(), case.content.clone())?;

    let request = consumer.receive();
    assert_eq!(request.body, manual::body(case));
    assert!(request.deviations.iter().all(|it| manual::allows(case, *it)), "{:?}", request.deviations);
    if let Some(id) = manual::correlation_id(case) {
        assert_eq!(request.correlation_id.as_ref().map(Value::octets), Some(id), "the correlation id");
    }
    let address = match (manual::way_back(case), request.reply_to) {
        (WayBack::Leads, Some(address)) => address,
        (WayBack::Absent, None) | (WayBack::Undefined, _) => return Ok(Outcome::Delivered),
        (WayBack::Informs(expected), Some(Address::Text(text))) if text == expected => {
            return Ok(Outcome::Delivered);
        }
        (expected, address) => panic!("the reply address is {address:?}, but the rule is {expected:?}"),
    };

    if let Some(route) = route {
        topology.declare_reply_route(route);
    }
    let body = Body::Bytes(Octets(b"reply".to_vec()));
    let reply = Content { properties: Vec::new(), headers: Vec::new(), body };
    assert_eq!(consumer.send(&address, None, reply.clone()), Ok(()), "the reply to {address:?}");
    if route.is_some() {
        assert_eq!(topology.take_reply().as_ref(), route, "the route of the reply to {address:?}");
    } else {
        let back =
            Case { publisher: case.consumer, consumer: case.publisher, content: reply, ..case.clone() };
        assert_eq!(publisher.receive().body, manual::body(&back));
    }
    Ok(Outcome::Replied)
}
