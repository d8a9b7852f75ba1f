//! Transfers that stay unsettled for too long, if their queue has a timeout for that.

use super::steps::delivery;
use super::test_client::TestClient;
use crate::spec::execution::Exception;
use crate::spec::message::{Accept, AcceptMode, AcquireMode, CreditUnit, Flow, Subscribe};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{Origin, QueueId, Time};
use fairlead_kernel::message::{Body, MessageView};
use fairlead_kernel::session::{Delivery, NoBounds, SettlementBounds};

/// All queues have a timeout of two seconds.
struct TwoSeconds;

impl SettlementBounds for TwoSeconds {
    fn shortest(&self) -> Option<u64> {
        Some(2_000)
    }

    fn of_queue(&self, _queue: QueueId) -> Option<u64> {
        Some(2_000)
    }
}

const BEGIN: Time = Time(1_000_000_000);

fn talk_with(acquire_mode: AcquireMode) -> TestClient {
    let mut client = TestClient::open();
    let (queue, destination, accept_mode) = (Some("q"), Some("d"), Some(AcceptMode::EXPLICIT));
    let acquire_mode = Some(acquire_mode);
    client.command(1, &Subscribe { queue, destination, accept_mode, acquire_mode, ..Subscribe::default() });
    for unit in [CreditUnit::MESSAGE, CreditUnit::BYTE] {
        client.command(1, &Flow { destination, unit: Some(unit), value: Some(u32::MAX) });
    }
    let message = MessageView { origin: Origin::Amqp010, body: Body::Slice(b"body"), ..MessageView::EMPTY };
    for sequence in 0..2 {
        let delivery = Delivery { acknowledge: true, ..delivery(sequence, message) };
        client.connection.deliver(&delivery, BEGIN.after_milliseconds(sequence * 1_000), &mut client.output);
    }
    client.sent();
    client
}

/// Whether the session ends within this many milliseconds, if the timers are checked every half second.
fn ends_by(client: &mut TestClient, milliseconds: u64) -> bool {
    for at in (0..=milliseconds).step_by(500) {
        client.connection.handle_timeout(BEGIN.after_milliseconds(at), &TwoSeconds);
    }
    client.settle();
    client.sent().iter().any(|(_, code, _)| *code == Exception::CODE)
}

#[test]
fn a_transfer_that_nobody_settles_ends_its_session() {
    let mut client = talk_with(AcquireMode::PRE_ACQUIRED);
    assert!(!ends_by(&mut client, 1_500));
    assert!(client.connection.poll_timeout().is_some(), "it is looked at again");
    assert!(ends_by(&mut client, 3_000));
}

#[test]
fn a_settled_or_browsed_transfer_does_not_end_its_session() {
    let mut client = talk_with(AcquireMode::PRE_ACQUIRED);
    let all = crate::codec::SequenceSetBuffer::of(&[(0, 1)]);
    client.command(1, &Accept { transfers: Some(all.as_set()) });
    assert!(!ends_by(&mut client, 10_000));
    assert_eq!(client.connection.poll_timeout(), None, "nothing is left to look at");
    assert!(!ends_by(&mut talk_with(AcquireMode::NOT_ACQUIRED), 10_000));
}

#[test]
fn without_bounds_time_does_not_matter() {
    let mut client = talk_with(AcquireMode::PRE_ACQUIRED);
    client.connection.handle_timeout(BEGIN.after_milliseconds(1 << 40), &NoBounds);
    assert_eq!((client.sent(), client.connection.poll_timeout()), (Vec::new(), None));
}
