//! A stream and a delayed exchange on one broker, whose power is cut between checkpoints and compactions. Its memory
//! budget is so small that nearly all entries are in pages and runs.
//!
//! - `ledger`: what the clients have seen, and the invariants.

mod ledger;

use crate::Ran;
use crate::machine::{Machine, number_of, numbered_body, poll};
use crate::oracle::{Checked, violated};
use crate::plan::Plan;
use crate::trace::Trace;
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_amqp_0_9_1::translate::{Declared, declared_binding, declared_exchange, declared_queue};
use fairlead_bridge::ends::LocalEnd;
use fairlead_bridge::pump::end::{End, Event, Request};
use fairlead_engine::{ClockHand, DeclaredHost, Settings};
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::message::HeaderValue;
use fairlead_kernel::settings::Destination;
use fairlead_kernel::stream::{CONSUMER_NAME, OFFSET};
use fairlead_kernel::{Body, Message, MessageView, Time, Value};
pub use ledger::Counts;
use ledger::Ledger;

const BEGINNING: Time = Time(1_700_000_000_000_000_000);
const ACTIONS: u64 = 1500;
/// The longest delay, in milliseconds.
const MAX_DELAY: u64 = 100_000;
const ROUNDS_TO_FINISH: u64 = 5000;
const STREAM: &str = "log";
/// A second stream, which gets the same messages and keeps only the newest.
const SHORT_STREAM: &str = "short";
const QUEUE: &str = "q";
const DELAYED: &str = "later";

fn settings() -> Settings {
    let text = |name: &str, value: &str| (name.to_owned(), Value::Text(value.to_owned()));
    let number = |name: &str, value| (name.to_owned(), Value::Int64(value));
    let stream = [
        text("x-queue-type", "stream"),
        number("x-max-length-bytes", 4_000),
        number("x-stream-max-segment-size-bytes", 1),
    ];
    let declared =
        |name, arguments| Declared { name, vhost: "/", durable: true, auto_delete: false, arguments };
    let queues = [(STREAM, &stream[..1]), (SHORT_STREAM, &stream), (QUEUE, &[])]
        .map(|(name, arguments)| declared_queue(&declared(name, arguments)).map(|it| (name.to_owned(), it)));
    let inner = [text("x-delayed-type", "fanout")];
    let exchange = declared_exchange(&declared(DELAYED, &inner), "x-delayed-message", false);
    let bindings = [(DELAYED, QUEUE), ("amq.fanout", STREAM), ("amq.fanout", SHORT_STREAM)]
        .map(|(source, queue)| declared_binding(source, &Destination::Queue(queue.to_owned()), "", &[]));
    // A refused declaration shows as a refused request of a client.
    let host = DeclaredHost {
        name: "/".to_owned(),
        queues: queues.into_iter().flatten().collect(),
        exchanges: exchange.into_iter().map(|it| (DELAYED.to_owned(), it)).collect(),
        bindings: bindings.into_iter().flatten().collect(),
        policies: Vec::new(),
    };
    Settings { virtual_hosts: vec![host], queue_memory: 8 << 10, ..Settings::default() }
}

/// Runs a seed. `confirms_early` injects a bug that the invariants must find.
#[must_use]
pub fn run(seed: u64, confirms_early: bool, keep_trace: bool) -> Ran<Counts> {
    let (trace, mut random, hand) = (Trace::new(keep_trace), Random::new(seed), ClockHand::at(BEGINNING));
    let setup = (Plan::of(&mut random).options, settings as fn() -> Settings);
    let result = Machine::new("broker", setup, &hand, &mut random).and_then(|machine| {
        let (clients, ledger) = (Clients::connect(&machine, &mut random)?, Ledger::default());
        World { random, hand, trace: trace.clone(), machine, clients, ledger, confirms_early }.run()
    });
    Ran { result, hash: trace.hash(), lines: trace.take_lines() }
}

/// The consumers, by their indexes.
const REPLAYING: usize = 0;
const NAMED: usize = 1;
const OVERTAKEN: usize = 2;
const WORKER: usize = 3;

/// The connections of one life of the broker.
struct Clients {
    publisher: LocalEnd,
    /// The number of each message of that connection.
    numbers: Vec<u64>,
    consumers: Vec<LocalEnd>,
}

impl Clients {
    fn connect(machine: &Machine, random: &mut Random) -> Checked<Clients> {
        let first = (OFFSET.to_owned(), Value::Int64(0));
        let name = (CONSUMER_NAME.to_owned(), Value::Text("audit".to_owned()));
        let subscriptions = [
            (STREAM, vec![first.clone()]),
            (STREAM, vec![first.clone(), name]),
            (SHORT_STREAM, vec![first]),
            (QUEUE, Vec::new()),
        ];
        let subscribe = |(queue, arguments): (&str, _)| {
            let (mut end, window) = (machine.connect()?, [1, 20, 1000][random.below(3) as usize]);
            end.request(Request::Consume {
                queue: queue.to_owned(),
                tag: "c".to_owned(),
                window,
                arguments,
                origin_ids: false,
            });
            Ok(end)
        };
        let consumers = subscriptions.into_iter().map(subscribe).collect::<Checked<_>>()?;
        Ok(Clients { publisher: machine.connect()?, numbers: Vec::new(), consumers })
    }
}

struct World {
    random: Random,
    hand: ClockHand,
    trace: Trace,
    machine: Machine,
    clients: Clients,
    ledger: Ledger,
    confirms_early: bool,
}

fn offset_of(message: &Message) -> Option<u64> {
    let mut headers = message.overlay.as_ref()?.headers.iter();
    headers.find_map(|(name, value)| {
        if let (OFFSET, HeaderValue::Number(offset)) = (&**name, value) { Some(*offset) } else { None }
    })
}

impl World {
    fn run(mut self) -> Checked<Counts> {
        for _ in 0..ACTIONS {
            let (broker, now) = (&self.machine.opened.broker, self.hand.now());
            match self.random.below(200) {
                0..2 => self.cut_power()?,
                2..12 => self.hand.advance(self.random.below(4000)),
                12..60 => self.publish()?,
                // A checkpoint that fails leaves the records, which recovery then replays.
                60..64 => drop(broker.checkpoint()),
                64..80 => drop(broker.maintain_storage(now)),
                80..90 => drop(broker.run_due(now)),
                90..100 => drop(broker.fetch_next(now)),
                100..140 => self.machine.step(now),
                _ => {
                    let index = self.random.below(4) as usize;
                    self.consume(index)?;
                }
            }
        }
        self.cut_power()?;
        self.hand.advance(MAX_DELAY);
        for _ in 0..ROUNDS_TO_FINISH {
            self.hand.advance(100);
            self.machine.step(self.hand.now());
            [REPLAYING, NAMED, OVERTAKEN, WORKER].into_iter().try_for_each(|index| self.consume(index))?;
            if self.ledger.check_complete().is_ok() {
                break;
            }
        }
        self.ledger.check_complete().map(|()| self.ledger.counts)
    }

    fn cut_power(&mut self) -> Checked {
        self.trace.note(format_args!("the power goes"));
        self.machine.cut_power(&self.hand, &mut self.random)?;
        self.clients = Clients::connect(&self.machine, &mut self.random)?;
        self.ledger.restart();
        Ok(())
    }

    fn publish(&mut self) -> Checked {
        let Clients { publisher, numbers, .. } = &mut self.clients;
        for _ in 0..self.random.below(8) {
            let delay = self.random.one_in(2).then(|| 1 + self.random.below(MAX_DELAY));
            let number = self.ledger.publish(delay.map(|delay| self.hand.now().after_milliseconds(delay)));
            let (mut headers, mut head) = (TableWriter::new(), Vec::new());
            delay.iter().for_each(|delay| _ = headers.put_i64("x-delay", delay.cast_signed()));
            BasicProperties {
                delivery_mode: Some(2),
                headers: Some(headers.as_table()),
                ..Default::default()
            }
            .encode(&mut head);
            let (exchange, body) =
                (delay.map_or("amq.fanout", |_| DELAYED), numbered_body(number, &mut self.random));
            let view = MessageView {
                persistent: true,
                exchange,
                head: &head,
                body: Body::Slice(&body),
                ..MessageView::EMPTY
            };
            publisher.publish(&view.to_shared()).map_err(|reason| violated("service", reason))?;
            numbers.push(number);
            self.trace.note(format_args!("message {number} is published with the delay {delay:?}"));
            if self.confirms_early {
                self.ledger.confirm(number);
            }
        }
        for event in poll(publisher, self.hand.now())? {
            let Event::Confirmed { from, to, accepted: true } = event else {
                return Err(violated("service", format!("the publisher gets {event:?}")));
            };
            numbers
                .iter()
                .take(to as usize)
                .skip((from as usize).saturating_sub(1))
                .for_each(|it| self.ledger.confirm(*it));
        }
        Ok(())
    }

    fn consume(&mut self, index: usize) -> Checked {
        let (end, now) = (&mut self.clients.consumers[index], self.hand.now());
        for event in poll(end, now)? {
            let message = match event {
                Event::Delivery(message) => message,
                Event::Reply(Ok(_)) => continue,
                other => return Err(violated("service", format!("consumer {index} gets {other:?}"))),
            };
            let (number, offset) = (number_of(&message, self.ledger.counts.published)?, offset_of(&message));
            self.trace.note(format_args!("consumer {index} gets message {number} at {offset:?}"));
            match offset {
                Some(offset) => self.ledger.read(index, offset, number)?,
                None => self.ledger.receive(number, now)?,
            }
            end.accept(0..1);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_offset_changes_and_no_delayed_message_is_lost_or_early() {
        let mut all = Counts::default();
        for seed in 0..40 {
            let result = run(seed, false, false).result;
            all.add(&result.unwrap_or_else(|violation| {
                panic!("{violation}; fairlead-sim --streams --seed {seed} --trace")
            }));
        }
        assert!(all.delayed > 1000 && all.overtaken > 10 && all.power_cuts > 50, "{all:?}");
        assert_eq!(run(1, false, false).hash, run(1, false, false).hash);
    }

    #[test]
    fn a_confirm_before_the_sync_is_found() {
        assert!((0..10).any(|seed| run(seed, true, false).result.is_err_and(|it| it.invariant == "kept")));
    }
}
