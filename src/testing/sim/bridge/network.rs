//! The connections of a bridge to its two brokers, which break when one loses power or the link is cut.

use fairlead_bridge::ends::{LocalEnd, LocalUser};
use fairlead_bridge::pump::end::{Connecting, Connector, End, Event, Failure, Peer, Request, Role, Room};
use fairlead_bridge::route::Place;
use fairlead_engine::Broker;
use fairlead_kernel::{Message, Origin, Time};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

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
        let opened = LocalEnd::open(&broker.lock(), name, "/", &LocalUser::broker(), u64::MAX);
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
