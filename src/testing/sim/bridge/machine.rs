//! One of the two brokers of a bridge, and the connections to it, which break when it loses power or the link is cut.

use crate::oracle::{Checked, violated};
use fairlead_amqp_0_9_1::translate::HEAD_READER;
use fairlead_bridge::ends::{LocalEnd, LocalUser};
use fairlead_bridge::pump::end::{Connecting, Connector, End, Event, Failure, Peer, Request, Role, Room};
use fairlead_bridge::route::Place;
use fairlead_engine::auth::Authentication;
use fairlead_engine::{Broker, Clock, ClockHand, DeclaredHost, Opened, Settings, Storage};
use fairlead_journal::Options;
use fairlead_journal::backend::simulated::{Disk, Random};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::{Message, Origin, Time};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

/// The durable queue that both brokers have.
pub const QUEUE: &str = "q";
const DISK_BYTES: u64 = 1 << 30;

/// A broker and its disk.
pub struct Machine {
    pub name: &'static str,
    pub opened: Opened,
    /// The running broker, which new connections use.
    pub address: Arc<Mutex<Arc<Broker>>>,
    disk: Disk,
    options: Options,
}

fn open(disk: &Disk, options: &Options, hand: &ClockHand, random: &mut Random) -> Checked<Opened> {
    let storage = Storage {
        backend: Arc::new(disk.clone()),
        options: options.clone(),
        clock: Clock::simulated(hand, random.below(u64::MAX)),
        fatal: Box::new(|_| {}),
    };
    let queues = vec![(QUEUE.to_owned(), QueueSettings { durable: true, ..QueueSettings::default() })];
    let settings = Settings {
        authentication: Authentication { disabled: true, ..Authentication::default() },
        virtual_hosts: vec![DeclaredHost { name: "/".to_owned(), queues, ..DeclaredHost::default() }],
        ..Settings::default()
    };
    let opened = Broker::open(settings, HeadReaders::uniform(&HEAD_READER), storage);
    opened.map_err(|error| violated("service", format!("a broker does not start: {error}")))
}

impl Machine {
    pub fn new(
        name: &'static str,
        options: Options,
        hand: &ClockHand,
        random: &mut Random,
    ) -> Checked<Machine> {
        let disk = Disk::new(random.below(u64::MAX), DISK_BYTES);
        let opened = open(&disk, &options, hand, random)?;
        Ok(Machine { name, address: Arc::new(Mutex::new(Arc::clone(&opened.broker))), opened, disk, options })
    }

    /// Starts the broker on what a power cut leaves of its disk.
    pub fn cut_power(&mut self, hand: &ClockHand, random: &mut Random) -> Checked {
        self.disk = self.disk.crash(random.below(u64::MAX));
        self.opened = open(&self.disk, &self.options, hand, random)?;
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
        let opened = LocalEnd::open(&self.opened.broker, self.name, "/", &LocalUser::default(), u64::MAX);
        opened.map_err(|failure| violated("service", format!("cannot connect: {failure}")))
    }
}

/// Connects a bridge to the two machines.
pub struct Network {
    pub source: Arc<Mutex<Arc<Broker>>>,
    pub target: Arc<Mutex<Arc<Broker>>>,
    /// A change breaks the connections to the source, or those to the target.
    pub cuts: Arc<[AtomicU64; 2]>,
    /// The injected bug: the target's end confirms messages before they are on disk.
    pub confirms_early: bool,
    /// The protocol that the ends report. With AMQP 1.0, the bridge uses origin ids.
    pub protocol: Origin,
}

impl Connector for Network {
    fn connect(&self, _: &Place, role: Role, _: usize) -> Connecting {
        let side = usize::from(role != Role::Source);
        let (name, broker) = [("source", &self.source), ("target", &self.target)][side];
        let opened = LocalEnd::open(&broker.lock(), name, "/", &LocalUser::default(), u64::MAX);
        let (cuts, early) = (Arc::clone(&self.cuts), self.confirms_early.then_some(0));
        let cuts_before = cuts[side].load(Ordering::Relaxed);
        let protocol = self.protocol;
        Box::pin(async move {
            let end = opened?;
            let peer = Peer { protocol, ..end.peer().clone() };
            Ok(Box::new(Breakable { end, peer, cuts, side, cuts_before, early }) as Box<dyn End>)
        })
    }
}

/// An end that does nothing more after a cut, so that what was queued for it is lost.
struct Breakable {
    end: LocalEnd,
    peer: Peer,
    cuts: Arc<[AtomicU64; 2]>,
    side: usize,
    cuts_before: u64,
    /// With the injected bug, the number of publishes.
    early: Option<u64>,
}

impl End for Breakable {
    fn peer(&self) -> &Peer {
        &self.peer
    }

    fn request(&mut self, request: Request) {
        self.end.request(request);
    }

    fn publish(&mut self, message: &Arc<Message>) -> Result<(), String> {
        self.early.iter_mut().for_each(|count| *count += 1);
        self.end.publish(message)
    }

    fn accept(&mut self, positions: Range<usize>) {
        self.end.accept(positions);
    }

    fn filter_routes(&mut self, filter: &fairlead_engine::RouteFilter) {
        self.end.filter_routes(filter);
    }

    fn blocked(&self) -> Option<String> {
        self.end.blocked()
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        room: &mut Room,
        events: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        if self.cuts[self.side].load(Ordering::Relaxed) != self.cuts_before {
            return Err(Failure::other("the connection was cut"));
        }
        events.extend(self.early.filter(|count| *count > 0).map(|to| Event::Confirmed {
            from: 1,
            to,
            accepted: true,
        }));
        self.end.poll(context, now, room, events)
    }

    fn poll_close(&mut self, context: &mut Context<'_>, now: Time) -> Poll<()> {
        self.end.poll_close(context, now)
    }
}
