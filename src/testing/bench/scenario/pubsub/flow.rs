//! The rate of received messages from one publisher. The lane's window is below the brokers' queue limits, so a
//! lost message is an error even with QoS 0.

use super::Round;
use crate::error::Error;
use crate::flow::{Lane, Progress};
use crate::machine::signals::interruptible;
use crate::measure::Sample;
use crate::period;
use crate::pubsub::{Payload, mqtt, payload, stomp};
use crate::scenario::flow::measure;
use crate::scenario::objects::with_objects;
use crate::scenario::watch::{Endless, beside};
use fairlead_client::{Error as ClientError, Socket};
use std::rc::Rc;
use std::time::Duration;

/// The default number of messages that the publisher may be ahead of a single subscriber.
const WINDOW: u64 = 20_000;
/// The default window with several subscribers, which multiply the broker's backlog.
const FAN_OUT_WINDOW: u64 = 4_000;
/// The maximum number of messages with QoS 1 that wait for their PUBACK.
const IN_FLIGHT: u64 = 100;

/// A lane and the tasks of its clients.
struct Flow {
    lane: Rc<Lane>,
    window: u64,
    tasks: Endless,
}

impl Flow {
    fn new(round: &Round<'_>, subscribers: usize) -> Self {
        let window = round.settings.window.unwrap_or(if subscribers == 1 { WINDOW } else { FAN_OUT_WINDOW });
        Self { lane: Lane::new(subscribers, Progress::Slowest, window), window, tasks: Endless::new() }
    }

    /// Starts subscriber `index`. `read` takes the number of the next message, and returns it after one read.
    fn receive(
        &mut self,
        index: usize,
        mut read: impl AsyncFnMut(u64) -> Result<u64, ClientError> + 'static,
    ) {
        let lane = Rc::clone(&self.lane);
        self.tasks.spawn_local(async move {
            let mut received = 0;
            loop {
                let next = read(received).await?;
                lane.add_received(index, next - received);
                received = next;
            }
        });
    }

    /// Starts a publisher that gets no acknowledgements. Its batch is encoded once, and renumbered for each write.
    /// `trailer` is the number of bytes that `encode` appends after the payload.
    fn publish(&mut self, mut socket: Socket, trailer: usize, encode: impl Fn(&mut Vec<u8>, &Payload)) {
        let mut message = Vec::new();
        encode(&mut message, &payload(0));
        let (size, count) = (message.len(), self.window.div_ceil(8));
        let body = size - trailer - size_of::<Payload>()..size - trailer;
        let (lane, mut batch) = (Rc::clone(&self.lane), message.repeat(count as usize));
        self.tasks.spawn_local(async move {
            let mut sent = 0;
            loop {
                for (message, number) in batch.chunks_exact_mut(size).zip(sent..) {
                    message[body.clone()].copy_from_slice(&payload(number));
                }
                lane.wait_for_room(count).await;
                socket.write(&batch).await?;
                lane.add_published(count);
                sent += count;
                // This notices a connection that the broker has closed.
                socket.try_read()?;
            }
        });
    }

    async fn measure(mut self, round: &Round<'_>) -> Result<Sample, Error> {
        let lanes = [self.lane];
        let work = async {
            // RabbitMQ delivers little while the first window fills, which can take longer than the warm-up.
            period::pass(Duration::ZERO, || lanes[0].received().sum::<u64>() >= self.window).await;
            measure(&lanes, round.target, round.settings, round.report).await
        };
        let sample = beside(&mut self.tasks, round.target, work).await;
        // The connections must be closed before the round's queue or session is removed.
        self.tasks.shutdown().await;
        sample
    }
}

/// Measures STOMP with transient messages in a queue.
pub async fn stomp(round: &Round<'_>) -> Result<Sample, Error> {
    with_objects(round.target, async |objects| {
        let destination = format!("/queue/{}", objects.name_queues(1)[0]);
        let (address, mut flow) = (round.target.stomp_address(), Flow::new(round, 1));
        let mut subscriber = round.step(stomp::Client::open(&address)).await?;
        round.step(subscriber.subscribe(&destination)).await?;
        flow.receive(0, async move |next| subscriber.read_messages(next).await);
        let sender = round.step(stomp::Client::open(&address)).await?;
        flow.publish(sender.socket, 1, |out, body| stomp::encode_send(out, &destination, body));
        flow.measure(round).await
    })
    .await
}

/// Measures MQTT with QoS 0 and temporary sessions. The rate is the sum over the subscribers.
pub async fn qos_0(round: &Round<'_>, subscribers: usize) -> Result<Sample, Error> {
    let mut flow = Flow::new(round, subscribers);
    for index in 0..subscribers {
        let mut subscriber = round.connect(index, false).await?;
        round.step(subscriber.subscribe(&round.name, 0)).await?;
        flow.receive(index, async move |next| subscriber.read_messages(next, 0).await);
    }
    let publisher = round.connect(subscribers, false).await?;
    flow.publish(publisher.socket, 0, |out, body| mqtt::encode_publish(out, &round.name, None, false, body));
    flow.measure(round).await
}

/// Measures MQTT with QoS 1 to a stored session, and removes the session afterwards.
pub async fn qos_1(round: &Round<'_>) -> Result<Sample, Error> {
    let sample = interruptible(async {
        let mut flow = Flow::new(round, 1);
        let mut subscriber = round.connect(0, true).await?;
        round.step(subscriber.subscribe(&round.name, 1)).await?;
        flow.receive(0, async move |next| subscriber.read_messages(next, 1).await);
        let publisher = round.connect(1, false).await?;
        flow.tasks.spawn_local(publish_acknowledged(
            publisher,
            round.name.clone(),
            false,
            Rc::clone(&flow.lane),
        ));
        flow.measure(round).await
    })
    .await;
    let removed = round.connect(0, false).await;
    sample.and_then(|sample| removed.map(|_| sample))
}

/// Measures retained messages, which replace each other.
pub async fn retaining(round: &Round<'_>) -> Result<Sample, Error> {
    let mut flow = Flow::new(round, 1);
    let mut subscriber = round.connect(0, false).await?;
    round.step(subscriber.subscribe(&round.name, 0)).await?;
    flow.receive(0, async move |next| subscriber.read_messages(next, 0).await);
    let publisher = round.connect(1, false).await?;
    flow.tasks.spawn_local(publish_acknowledged(publisher, round.name.clone(), true, Rc::clone(&flow.lane)));
    flow.measure(round).await
}

async fn publish_acknowledged(
    mut client: mqtt::Client,
    topic: String,
    retain: bool,
    lane: Rc<Lane>,
) -> Result<(), ClientError> {
    let (mut sent, mut acknowledged, mut batch) = (0, 0, Vec::new());
    loop {
        let count = IN_FLIGHT - (sent - acknowledged);
        lane.wait_for_room(count).await;
        batch.clear();
        for number in sent..sent + count {
            mqtt::encode_publish(&mut batch, &topic, Some(mqtt::packet_id(number)), retain, &payload(number));
        }
        client.socket.write(&batch).await?;
        lane.add_published(count);
        sent += count;
        acknowledged = client.read_acknowledgements(acknowledged).await?;
    }
}
