//! Steps that many tests share.

use super::test_client::{SESSION, Sent, TestClient};
use crate::spec::execution::{ErrorCode, Exception};
use crate::spec::message::{CreditUnit, Flow, Subscribe};
use crate::spec::session::Completed;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConsumerId, Origin, QueueId, Sequence, Time};
use fairlead_kernel::message::{Body, MessageView};
use fairlead_kernel::session::{Delivery, Unsettled};

pub(super) fn codes(sent: &[Sent]) -> Vec<u16> {
    sent.iter().map(|(_, code, _)| *code).collect()
}

pub(super) fn completed(sent: &[Sent]) -> Vec<(u32, u32)> {
    let last = sent.iter().rev().find(|(_, code, _)| *code == Completed::CODE);
    let Some((_, _, fields)) = last else { return Vec::new() };
    Completed::decode(fields).unwrap().commands.unwrap_or_default().ranges().collect()
}

#[track_caller]
pub(super) fn exception(sent: &[Sent]) -> ErrorCode {
    let (_, _, fields) = sent.iter().find(|(_, code, _)| *code == Exception::CODE).expect("an exception");
    Exception::decode(fields).unwrap().error_code.unwrap()
}

pub(super) fn subscribe(client: &mut TestClient) {
    client.command(1, &Subscribe { queue: Some("q"), destination: Some("d"), ..Subscribe::default() });
    for (unit, value) in [(CreditUnit::MESSAGE, 5), (CreditUnit::BYTE, u32::MAX)] {
        client.command(1, &Flow { destination: Some("d"), unit: Some(unit), value: Some(value) });
    }
}

pub(super) fn deliver(client: &mut TestClient, sequence: u64) {
    deliver_until(client, sequence, Time(0));
}

/// The first delivery of a message, to the subscription of [`subscribe`].
pub(super) fn delivery(sequence: u64, message: MessageView<'_>) -> Delivery<'_> {
    Delivery {
        session: SESSION,
        consumer: Some(ConsumerId(1)),
        queue: QueueId(7),
        sequence: Sequence(sequence),
        acknowledge: true,
        redelivered: false,
        delivery_count: 0,
        tell_delivery_count: false,
        expires: Time(0),
        remaining: 0,
        message,
    }
}

pub(super) fn deliver_until(client: &mut TestClient, sequence: u64, expires: Time) {
    let message = MessageView {
        origin: Origin::Amqp010,
        routing_key: "q",
        body: Body::Slice(b"body"),
        ..MessageView::EMPTY
    };
    let delivery = Delivery { expires, ..delivery(sequence, message) };
    client.connection.deliver(&delivery, Time(2), &mut client.output);
}

pub(super) fn unsettled(sequence: u64) -> Unsettled {
    Unsettled { queue: QueueId(7), sequence: Sequence(sequence), consumer: Some(ConsumerId(1)) }
}
