//! A queue with a log in memory, and its effects in readable form.

use crate::command::{Apply, Command, CommandLog, NewEntry, RecordedCommand};
use crate::effect::{DeliveryCursor, Effects, Slot};
use crate::ids::{ConnectionId, ConsumerId, Origin, QueueId, Sequence, SessionId, Time};
use crate::message::{Body, DeathReason, HeadReader, HeadReaders, Message, MessageView};
pub(crate) use crate::queue::Source;
use crate::queue::entries::entry::{ACQUIRED, LEAVING, MessageLocation};
use crate::queue::entries::message_memory::release_message;
use crate::queue::{
    Attachment, BatchReport, Cause, DeadLetter, Delivered, Got, Lane, LetterAttempt, LetterId, Queue,
    QueueError, SharedWindows, Turn,
};
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, QueueSettings};
use crate::value::Value;
use std::collections::BTreeMap;

/// Reads heads of the form `name=value;name=value`. `ttl` is the time to live, and `cc` an extra routing key.
pub(crate) struct TestReader;

impl HeadReader for TestReader {
    fn header(&self, head: &[u8], name: &str) -> Option<Value> {
        self.headers(head).into_iter().find(|(found, _)| found == name).map(|(_, value)| value)
    }

    fn headers(&self, head: &[u8]) -> Vec<(String, Value)> {
        let text = std::str::from_utf8(head).expect("heads of tests are text");
        text.split(';')
            .filter_map(|pair| pair.split_once('='))
            .map(|(name, value)| (name.to_owned(), Value::Text(value.to_owned())))
            .collect()
    }

    fn time_to_live(&self, head: &[u8]) -> Option<u64> {
        self.header(head, "ttl")?.as_text()?.parse().ok()
    }

    fn extra_keys(&self, head: &[u8], _hidden: bool) -> Vec<String> {
        self.header(head, "cc").iter().filter_map(|value| value.as_text().map(str::to_owned)).collect()
    }

    fn priority(&self, _head: &[u8]) -> u8 {
        0
    }
}

pub(crate) static READER: TestReader = TestReader;
pub(crate) const READERS: HeadReaders = HeadReaders::uniform(&READER);

/// A log that keeps commands. They are applied at once or later.
#[derive(Debug, Default)]
pub(crate) struct MemoryLog {
    pub(crate) commands: Vec<RecordedCommand>,
    /// If commands are applied later: the first one that the test still has to apply.
    pub(crate) later: Option<usize>,
    pub(crate) is_handed_over: bool,
    /// Whether messages are in a store. Their positions are 1, 2, 3 and so on.
    pub(crate) stores: bool,
    pub(crate) stored: u64,
    pub(crate) positions: Vec<u64>,
}

impl CommandLog for MemoryLog {
    fn is_handed_over(&self) -> bool {
        self.is_handed_over
    }

    fn record(&mut self, _queue: QueueId, command: &Command<'_>) -> Apply {
        self.commands.push(command.into());
        self.positions.clear();
        if let (true, Command::Enqueue { entries, .. } | Command::TxPart { entries, .. }) =
            (self.stores, command)
        {
            let first = self.stored + 1;
            self.stored += entries.len() as u64;
            self.positions.extend(first..=self.stored);
        }
        if self.later.is_some() { Apply::Later } else { Apply::Now }
    }

    fn positions(&self) -> &[u64] {
        &self.positions
    }
}

/// Windows of sessions.
#[derive(Debug, Default)]
pub(crate) struct Windows(pub(crate) BTreeMap<SessionId, u32>);

impl SharedWindows for Windows {
    fn take(&mut self, _connection: ConnectionId, session: SessionId) -> bool {
        let left = self.0.entry(session).or_default();
        let open = *left > 0;
        *left -= u32::from(open);
        open
    }
}

/// A delivery: consumer, body, redelivered.
pub(crate) type Received = (u32, String, bool);

/// A queue with everything it needs.
pub(crate) struct Bench<L = MemoryLog> {
    pub(crate) queue: Queue,
    pub(crate) log: L,
    pub(crate) windows: Windows,
    pub(crate) effects: Effects,
    /// The letters that the steps have sent. They stay in their attempts until [`Bench::depart`].
    pub(crate) letters: Vec<DeadLetter>,
    pub(crate) attempts: BTreeMap<Sequence, LetterId>,
    /// Whether each step takes the letters that are due.
    pub(crate) takes_letters: bool,
    pub(crate) now: Time,
    /// What each consumer holds: sequence and body, oldest first.
    pub(crate) held: BTreeMap<u32, Vec<(Sequence, String)>>,
    pub(crate) slots: BTreeMap<u32, Slot>,
}

pub(crate) fn text_of(message: &MessageView<'_>) -> String {
    let bytes: Vec<u8> = match message.body {
        Body::Slice(slice) => slice.to_vec(),
        Body::Segments(segments) => segments.concat(),
    };
    String::from_utf8(bytes).expect("bodies of tests are text")
}

pub(crate) fn message<'a>(head: &'a str, body: &'a str) -> MessageView<'a> {
    MessageView {
        origin: Origin::Amqp091,
        persistent: false,
        publisher: ConnectionId(9),
        exchange: "from",
        routing_key: "key",
        head: head.as_bytes(),
        body: Body::Slice(body.as_bytes()),
        overlay: None,
        shared: None,
    }
}

pub(crate) fn entry<'a>(body: &'a str) -> NewEntry<'a> {
    NewEntry { message: message("", body), expires: Time(0), due: Time(0), priority: 0 }
}

impl Bench {
    pub(crate) fn new(settings: &QueueSettings) -> Self {
        Bench::with_log(settings, MemoryLog::default())
    }

    /// A queue whose commands wait for [`Bench::apply`].
    pub(crate) fn late(settings: &QueueSettings) -> Self {
        Bench::with_log(settings, MemoryLog { later: Some(0), ..MemoryLog::default() })
    }

    /// The commands that are applied, and those that are not yet.
    pub(crate) fn commands(&self) -> (&[RecordedCommand], &[RecordedCommand]) {
        self.log.commands.split_at(self.log.later.unwrap_or(self.log.commands.len()))
    }

    /// Apply up to that many commands.
    pub(crate) fn apply(&mut self, most: usize) {
        let Some(applied) = &mut self.log.later else { return };
        for command in self.log.commands[*applied..].iter().take(most) {
            command.with(|command| self.queue.apply(command, &[]));
            *applied += 1;
        }
    }

    /// Apply all commands, and those that follow from them.
    pub(crate) fn apply_all(&mut self) {
        while !self.commands().1.is_empty() {
            self.apply(usize::MAX);
            self.tick();
        }
    }

    /// Lose the leadership and win it again. Only `surviving` of the proposed commands are applied.
    pub(crate) fn lead_again(&mut self, surviving: usize) {
        self.queue.resign();
        assert_eq!(
            (self.queue.ready() + self.queue.delayed(), self.queue.consumers()),
            (self.queue.depth(), 0)
        );
        self.apply(surviving);
        self.log.commands.truncate(self.commands().0.len());
        self.step(|queue, turn| queue.take_over(Sequence(u64::MAX), turn)).expect("the queue exists");
        self.apply(1);
    }

    pub(crate) fn plain() -> Self {
        Bench::new(&QueueSettings::default())
    }

    pub(crate) fn limited(limits: Limits) -> Self {
        Bench::new(&QueueSettings { limits, ..QueueSettings::default() })
    }
}

/// The time when tests begin.
pub(crate) const START: Time = Time(1_000_000_000_000);

impl<L: CommandLog> Bench<L> {
    pub(crate) fn with_log(settings: &QueueSettings, log: L) -> Self {
        let now = START;
        Bench {
            queue: Queue::new(QueueId(7), "q".into(), settings, &settings.limits, READERS, now),
            log,
            windows: Windows::default(),
            effects: Effects::default(),
            letters: Vec::new(),
            attempts: BTreeMap::new(),
            takes_letters: true,
            now,
            held: BTreeMap::new(),
            slots: BTreeMap::new(),
        }
    }

    /// Do one step.
    pub(crate) fn step<R>(&mut self, step: impl FnOnce(&mut Queue, &mut Turn<'_, L, Windows>) -> R) -> R {
        let mut turn = Turn {
            now: self.now,
            log: &mut self.log,
            windows: &mut self.windows,
            effects: &mut self.effects,
        };
        let result = step(&mut self.queue, &mut turn);
        // The pause of a lane does not matter here.
        turn.now = self.queue.letters_due().unwrap_or_default().max(self.now);
        while let Some(batch) =
            self.takes_letters.then(|| self.queue.take_letters(usize::MAX, &mut turn)).flatten()
        {
            self.attempts.extend(batch.letters.iter().filter_map(|it| Some((it.sequence?, it.id))));
            self.letters.extend(batch.letters);
        }
        result
    }

    /// Ends the attempts of these entries, or their moves, as if their targets had taken them.
    pub(crate) fn depart(&mut self, sequences: &[Sequence]) {
        let (mut attempts, mut moved) = (Vec::new(), Vec::new());
        for sequence in sequences {
            match self.attempts.remove(sequence) {
                Some(id) => attempts.push(LetterAttempt { id, ..LetterAttempt::default() }),
                None => moved.push(*sequence),
            }
        }
        if !moved.is_empty() {
            self.step(|queue, turn| queue.moved(&moved, turn)).expect("the queue exists");
        }
        if !attempts.is_empty() {
            let report = BatchReport { attempts, ..BatchReport::default() };
            self.step(|queue, turn| queue.end_attempts(Lane::New, report, turn));
        }
    }

    pub(crate) fn publish(&mut self, entries: &[NewEntry<'_>]) {
        let mut entries = entries.to_vec();
        self.step(|queue, turn| queue.admit(&mut entries, Source::Client, turn)).expect("the queue exists");
    }

    pub(crate) fn publish_bodies(&mut self, bodies: &[&str]) {
        let entries: Vec<_> = bodies.iter().map(|body| entry(body)).collect();
        self.publish(&entries);
    }

    pub(crate) fn attach(&mut self, consumer: u32, settings: &ConsumerSettings) -> Result<Slot, QueueError> {
        self.attach_with(consumer, settings, 1 << 20, false)
    }

    pub(crate) fn attach_with(
        &mut self,
        consumer: u32,
        settings: &ConsumerSettings,
        transfer_window: u32,
        shared_window: bool,
    ) -> Result<Slot, QueueError> {
        let attachment = Attachment {
            connection: ConnectionId(u64::from(consumer)),
            session: SessionId(1),
            consumer: ConsumerId(consumer),
            settings,
            transfer_window,
            shared_window,
            owns_queue: false,
            needs_receipts: false,
        };
        let slot = self.step(|queue, turn| queue.attach(&attachment, turn))?;
        self.slots.insert(consumer, slot);
        Ok(slot)
    }

    pub(crate) fn tick(&mut self) {
        self.step(|queue, turn| queue.tick(turn)).expect("the queue exists");
    }

    /// The deliveries since the last call, consumer by consumer.
    pub(crate) fn deliveries(&mut self) -> Vec<Received> {
        let mut seen = Vec::new();
        let held = &mut self.held;
        self.effects.drain_deliveries(|_, batch| {
            let mut cursor = DeliveryCursor::default();
            while let Some(delivery) = batch.next(&mut cursor) {
                let consumer = delivery.consumer.expect("it is for a consumer").0;
                let body = text_of(&delivery.message);
                held.entry(consumer).or_default().push((delivery.sequence, body.clone()));
                seen.push((consumer, body, delivery.redelivered));
            }
            assert!(batch.is_walked(&cursor));
        });
        seen
    }

    /// The bodies delivered since the last call.
    pub(crate) fn bodies(&mut self) -> Vec<String> {
        self.deliveries().into_iter().map(|(_, body, _)| body).collect()
    }

    /// Settle a message that a consumer holds, by its body.
    pub(crate) fn settle(&mut self, consumer: u32, body: &str, outcome: Outcome) {
        let held = self.held.get_mut(&consumer).expect("it has got something");
        let at = held.iter().position(|(_, held)| held == body).expect("it holds that message");
        let (sequence, _) = held.remove(at);
        let delivered: Delivered = (sequence, self.slots.get(&consumer).copied());
        self.step(|queue, turn| queue.settle(&[delivered], outcome, turn)).expect("the queue exists");
    }

    pub(crate) fn get(&mut self, acknowledge: bool) -> Option<(Sequence, String, bool, u64)> {
        let got =
            self.step(|queue, turn| queue.get(SessionId(1), acknowledge, turn)).expect("the queue exists");
        let mut cursor = DeliveryCursor::default();
        let found = self.effects.got.next(&mut cursor).map(|delivery| {
            (delivery.sequence, text_of(&delivery.message), delivery.redelivered, delivery.remaining)
        });
        assert_eq!(got == Got::Found, found.is_some());
        self.effects.got.clear(usize::MAX);
        found
    }

    pub(crate) fn dead_letters(&mut self) -> Vec<(String, DeathReason, Option<Sequence>)> {
        self.letters
            .drain(..)
            .map(|letter| (text_of(&Message::view(&letter.message)), letter.reason(), letter.sequence))
            .collect()
    }
}

impl DeadLetter {
    pub(crate) fn reason(&self) -> DeathReason {
        let (Cause::Death(reason) | Cause::Alternate(reason)) = self.cause else {
            panic!("{self:?} has not died")
        };
        reason
    }
}

/// A consumer that settles, with this window.
pub(crate) fn acking(window: u32) -> ConsumerSettings {
    ConsumerSettings { acknowledge: true, window: Some(window), ..ConsumerSettings::default() }
}

/// Remove the messages of ready entries from memory, as if a store had them at these positions.
pub(crate) fn page_out(queue: &mut Queue, stored: &[(Sequence, u64)]) {
    let contents = &mut queue.state.contents;
    for &(sequence, position) in stored {
        let Some(entry_index) =
            contents.find(sequence).filter(|entry_index| !contents.at(*entry_index).has(ACQUIRED | LEAVING))
        else {
            continue;
        };
        let entry = contents.at_mut(entry_index);
        if !matches!(entry.location, MessageLocation::Stored) {
            entry.position = position;
            let location = std::mem::replace(&mut entry.location, MessageLocation::Stored);
            release_message(&mut contents.chunks, &mut contents.shared_bytes, &location);
        }
    }
}
