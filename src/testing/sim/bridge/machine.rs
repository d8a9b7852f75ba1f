//! A single broker on a simulated disk, whose clients speak AMQP 0-9-1 through the local end of a bridge.

use crate::oracle::{Checked, violated};
use bytes::Bytes;
use fairlead_amqp_0_9_1::translate::HEAD_READER;
use fairlead_bridge::ends::{LocalEnd, LocalUser};
use fairlead_bridge::pump::end::{End, Event, Room};
use fairlead_engine::auth::Authentication;
use fairlead_engine::{Broker, Clock, ClockHand, Opened, Settings, Storage};
use fairlead_journal::Options;
use fairlead_journal::backend::simulated::{Disk, Random};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::{Message, Time};
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Context, Waker};

const DISK_BYTES: u64 = 1 << 30;

/// A broker and its disk.
pub struct Machine {
    pub name: &'static str,
    pub opened: Opened,
    /// The running broker, which new connections use.
    pub address: Arc<Mutex<Arc<Broker>>>,
    disk: Disk,
    setup: Setup,
}

/// The options of the journal, and the settings of the broker.
pub type Setup = (Options, fn() -> Settings);

fn open(disk: &Disk, (options, settings): &Setup, hand: &ClockHand, random: &mut Random) -> Checked<Opened> {
    let storage = Storage {
        backend: Arc::new(disk.clone()),
        options: options.clone(),
        clock: Clock::simulated(hand, random.below(u64::MAX)),
        fatal: Box::new(|_| {}),
    };
    let settings = Settings {
        authentication: Authentication { disabled: true, ..Authentication::default() },
        ..settings()
    };
    let opened = Broker::open(settings, HeadReaders::uniform(&HEAD_READER), storage);
    opened.map_err(|error| violated("service", format!("a broker does not start: {error}")))
}

impl Machine {
    pub fn new(name: &'static str, setup: Setup, hand: &ClockHand, random: &mut Random) -> Checked<Machine> {
        let disk = Disk::new(random.below(u64::MAX), DISK_BYTES);
        let opened = open(&disk, &setup, hand, random)?;
        Ok(Machine { name, address: Arc::new(Mutex::new(Arc::clone(&opened.broker))), opened, disk, setup })
    }

    /// Starts the broker on what a power cut leaves of its disk.
    pub fn cut_power(&mut self, hand: &ClockHand, random: &mut Random) -> Checked {
        self.disk = self.disk.crash(random.below(u64::MAX));
        self.opened = open(&self.disk, &self.setup, hand, random)?;
        *self.address.lock() = Arc::clone(&self.opened.broker);
        Ok(())
    }

    /// One step of each of the broker's threads.
    pub fn step(&mut self, now: Time) {
        let Opened { broker, writer, keeper, .. } = &mut self.opened;
        // No fault is injected here, and a step without work is harmless.
        let _ = (keeper.step(), writer.step(), broker.run_due(now));
        while broker.fetch_next(now) {}
    }

    pub fn connect(&self) -> Checked<LocalEnd> {
        let opened = LocalEnd::open(&self.opened.broker, self.name, "/", &LocalUser::broker(), u64::MAX);
        opened.map_err(|failure| violated("service", format!("cannot connect: {failure}")))
    }
}

/// Everything that has happened to a client since the last call.
pub fn poll(end: &mut LocalEnd, now: Time) -> Checked<Vec<Event>> {
    let (mut events, mut room) = (Vec::new(), Room { messages: usize::MAX, bytes: usize::MAX });
    let polled = end.poll(&mut Context::from_waker(Waker::noop()), now, &mut room, &mut events);
    polled.map(|()| events).map_err(|failure| violated("service", format!("a client has failed: {failure}")))
}

/// The body of the message with this number.
pub fn numbered_body(number: u64, random: &mut Random) -> Vec<u8> {
    number.to_be_bytes().repeat(1 + random.below(100) as usize)
}

/// The number of a persistent message. `published` is the highest one so far.
pub fn number_of(message: &Message, published: u64) -> Checked<u64> {
    let body: Vec<u8> = message.body.iter().flat_map(Bytes::as_ref).copied().collect();
    let number = body
        .first_chunk()
        .filter(|first| body.chunks(8).all(|word| word == *first))
        .map(|first| u64::from_be_bytes(*first));
    let number = number.filter(|number| *number <= published && message.persistent);
    number.ok_or_else(|| violated("phantom", "a message arrives that was never published".to_owned()))
}
