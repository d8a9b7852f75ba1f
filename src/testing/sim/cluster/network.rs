//! A network that behaves like TCP: bytes arrive in order or the connection breaks, and a partition delays
//! them.
//!
//! The address of a node is its number. The two sockets of a connection have numbers that differ in the last bit.

use super::runtime::TrueTime;
use crate::trace::Trace;
use fairlead_cluster::{Boxed, DialError, Incoming, Stream, Transport};
use fairlead_journal::backend::simulated::Random;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The way from one node to another.
pub type Route = (usize, usize);

/// The most bytes of a packet that passes a route in [`Network::narrow`].
const SMALL_PACKET: usize = 1400;

enum Packet {
    Open,
    Accepted,
    Data(Vec<u8>),
    End,
    Reset,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Dialling,
    Open,
    Ended,
    Reset,
}

#[derive(Default)]
struct Socket {
    route: Route,
    state: State,
    arrived: VecDeque<u8>,
    /// Bytes that the peer has not read.
    unread: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Socket {
    fn is_closed(&self) -> bool {
        matches!(self.state, State::Ended | State::Reset)
    }

    fn set_state(&mut self, state: State) {
        self.state = state;
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

#[derive(Default)]
struct Listener {
    waiting: VecDeque<(u64, usize)>,
    waker: Option<Waker>,
}

/// All connections, and the packets that are under way.
pub struct Network {
    /// Bytes that may be written to a connection and not read.
    pub window: usize,
    /// Routes that lose large packets, as with a wrong MTU. A connection stops at the first one.
    pub narrow: BTreeSet<Route>,
    /// Routes on which nothing arrives.
    pub cuts: BTreeSet<Route>,
    /// The longest delay of slow routes, in milliseconds.
    pub delays: BTreeMap<Route, u64>,
    without_power: BTreeSet<usize>,
    listeners: BTreeMap<usize, Listener>,
    sockets: BTreeMap<u64, Socket>,
    /// Packets with their times of arrival, by the socket that they go to.
    under_way: BTreeMap<(u64, Route), VecDeque<(u64, Packet)>>,
    last_socket: u64,
    time: TrueTime,
    random: Random,
    trace: Trace,
}

impl Network {
    /// A network without faults.
    pub fn new(time: TrueTime, random: Random, trace: Trace) -> Network {
        Network {
            window: 16 << 10,
            narrow: BTreeSet::new(),
            cuts: BTreeSet::new(),
            delays: BTreeMap::new(),
            without_power: BTreeSet::new(),
            listeners: BTreeMap::new(),
            sockets: BTreeMap::new(),
            under_way: BTreeMap::new(),
            last_socket: 0,
            time,
            random,
            trace,
        }
    }

    /// Close the sockets of a process. If its machine has lost power, the peers hear nothing of that.
    pub fn end_process(&mut self, node: usize, power_cut: bool) {
        self.listeners.remove(&node);
        let closed: Vec<_> = self.sockets.extract_if(.., |_, socket| socket.route.0 == node).collect();
        closed.into_iter().for_each(|(number, socket)| self.send_close(number, &socket));
        if power_cut {
            self.without_power.insert(node);
            self.under_way.retain(|(_, route), _| route.0 != node);
        }
    }

    /// Breaks some connections among the first `nodes` addresses, mostly those with bytes in transit. One end notices it
    /// before the other.
    pub fn break_connections(&mut self, nodes: usize) {
        let is_eligible = |it: &Socket| it.state == State::Open && it.route.0.max(it.route.1) < nodes;
        let open = self.sockets.iter().filter(|(_, socket)| is_eligible(socket));
        let chosen = open.filter(|(_, socket)| self.random.one_in(if socket.unread > 0 { 2 } else { 12 }));
        for (number, route) in chosen.map(|(number, socket)| (*number, socket.route)).collect::<Vec<_>>() {
            // Without the acceptance, the reset would say that nobody listens.
            if let Some(packets) = self.under_way.get_mut(&(number ^ 1, route)) {
                packets.retain(|(_, packet)| matches!(packet, Packet::Accepted));
            }
            self.send(number, route, Packet::Reset);
            self.sockets.entry(number).and_modify(|socket| socket.set_state(State::Reset));
        }
    }

    fn send(&mut self, from: u64, route: Route, packet: Packet) {
        let arrival = self.time.now() + self.random.below(self.delays.get(&route).copied().unwrap_or(3));
        self.under_way.entry((from ^ 1, route)).or_default().push_back((arrival, packet));
    }

    fn send_close(&mut self, number: u64, socket: &Socket) {
        self.send(number, socket.route, if socket.arrived.is_empty() { Packet::End } else { Packet::Reset });
    }

    fn next_packet(&self) -> Option<(u64, (u64, Route))> {
        let passes = |route: &Route| !self.cuts.contains(route) && !self.without_power.contains(&route.1);
        let moving = self.under_way.iter().filter(|((_, route), _)| passes(route));
        let is_stuck = |route: &Route, packet: &Packet| matches!(packet, Packet::Data(bytes) if bytes.len() > SMALL_PACKET && self.narrow.contains(route));
        let first = moving.filter_map(|(key, packets)| Some((key, packets.front()?)));
        first
            .filter(|(key, (_, packet))| !is_stuck(&key.1, packet))
            .map(|(key, (time, _))| (*time, *key))
            .min()
    }

    /// When the next packet arrives.
    pub fn next_due(&self) -> Option<u64> {
        self.next_packet().map(|(arrival, _)| arrival)
    }

    /// Hand over the packets whose time has come.
    pub fn deliver(&mut self) {
        while let Some((_, key)) = self.next_packet().filter(|(arrival, _)| *arrival <= self.time.now()) {
            let packets = self.under_way.entry(key).or_default();
            let Some((_, packet)) = packets.pop_front() else { return };
            if packets.is_empty() {
                self.under_way.remove(&key);
            }
            self.arrive(key, packet);
        }
    }

    fn arrive(&mut self, (number, (from, to)): (u64, Route), packet: Packet) {
        let route = (to, from);
        match (packet, self.sockets.get_mut(&number).filter(|socket| socket.state != State::Reset)) {
            (Packet::Open, _) => {
                let Some(listener) = self.listeners.get_mut(&to) else {
                    return self.send(number, route, Packet::Reset);
                };
                listener.waiting.push_back((number, from));
                listener.waker.take().into_iter().for_each(Waker::wake);
                self.sockets.insert(number, Socket { route, state: State::Open, ..Socket::default() });
                self.send(number, route, Packet::Accepted);
            }
            (Packet::Data(bytes), Some(socket)) => {
                socket.arrived.extend(&bytes);
                socket.reader.take().into_iter().for_each(Waker::wake);
            }
            (Packet::Accepted, Some(socket)) => socket.set_state(State::Open),
            (Packet::End, Some(socket)) => socket.set_state(State::Ended),
            (Packet::Reset, Some(socket)) if socket.state == State::Dialling => {
                socket.set_state(State::Reset);
                self.sockets.remove(&number);
            }
            (Packet::Reset, Some(socket)) => socket.set_state(State::Reset),
            (Packet::Accepted | Packet::Data(_), None) => self.send(number, route, Packet::Reset),
            (Packet::End | Packet::Reset, None) => {}
        }
    }
}

/// The network as one process has it.
#[derive(Clone)]
pub struct Interface {
    network: Arc<Mutex<Network>>,
    node: usize,
}

impl Interface {
    /// Begins to accept connections for a node.
    pub fn listen(network: &Arc<Mutex<Network>>, node: usize) -> Interface {
        let mut locked = network.lock();
        locked.without_power.remove(&node);
        locked.listeners.insert(node, Listener::default());
        Interface { network: Arc::clone(network), node }
    }

    /// Begins a connection. Bytes that are written before it is open follow the first packet.
    pub fn connect(&self, peer: usize) -> SocketHandle {
        let (mut network, route) = (self.network.lock(), (self.node, peer));
        network.last_socket += 2;
        let number = network.last_socket;
        network.sockets.insert(number, Socket { route, ..Socket::default() });
        network.send(number, route, Packet::Open);
        SocketHandle { network: Arc::clone(&self.network), number }
    }

    /// The next connection that has arrived, with the node that it comes from.
    pub fn poll_accept(&self, context: &mut Context<'_>) -> Poll<(SocketHandle, usize)> {
        let mut locked = self.network.lock();
        let Some(listener) = locked.listeners.get_mut(&self.node) else { return Poll::Pending };
        listener.waker = Some(context.waker().clone());
        let Some((number, from)) = listener.waiting.pop_front() else { return Poll::Pending };
        Poll::Ready((SocketHandle { network: Arc::clone(&self.network), number }, from))
    }
}

impl Transport for Interface {
    fn dial(&self, address: &str) -> Boxed<Result<Box<dyn Stream>, DialError>> {
        let (interface, peer) = (self.clone(), address.parse::<usize>());
        Box::pin(async move {
            let stream = interface.connect(peer.map_err(|error| DialError::Failed(error.to_string()))?);
            poll_fn(|context| match stream.network.lock().sockets.get_mut(&stream.number) {
                Some(socket) if socket.state == State::Dialling => {
                    socket.reader = Some(context.waker().clone());
                    Poll::Pending
                }
                Some(_) => Poll::Ready(Ok(())),
                None => Poll::Ready(Err(DialError::Refused)),
            })
            .await?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }

    fn accept(&self) -> Boxed<Incoming> {
        let interface = self.clone();
        Box::pin(async move {
            let (stream, from) = poll_fn(|context| interface.poll_accept(context)).await;
            let from = format!("{from}:{}", stream.number);
            Incoming { from, stream: Box::pin(async { Ok(Box::new(stream) as Box<dyn Stream>) }) }
        })
    }
}

/// One end of a connection. Dropping it closes the socket.
pub struct SocketHandle {
    network: Arc<Mutex<Network>>,
    number: u64,
}

impl SocketHandle {
    /// Ready when a read has a result.
    pub fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<()> {
        match self.network.lock().sockets.get_mut(&self.number) {
            Some(socket) if socket.arrived.is_empty() && !socket.is_closed() => {
                socket.reader = Some(context.waker().clone());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }

    /// Whether the peer has closed or reset the connection.
    pub fn is_closed_by_peer(&self) -> bool {
        self.network.lock().sockets.get(&self.number).is_none_or(Socket::is_closed)
    }

    /// The bytes that have arrived and were not read.
    pub fn unread_bytes(&self) -> usize {
        self.network.lock().sockets.get(&self.number).map_or(0, |socket| socket.arrived.len())
    }
}

fn usable(sockets: &mut BTreeMap<u64, Socket>, number: u64) -> io::Result<&mut Socket> {
    let socket = sockets.get_mut(&number).filter(|socket| socket.state != State::Reset);
    socket.ok_or_else(|| io::ErrorKind::ConnectionReset.into())
}

/// Mostly all of that many bytes, and sometimes only a few.
fn portion(bytes: usize, random: &mut Random) -> usize {
    if bytes > 1 && random.one_in(16) { 1 + random.below(bytes as u64) as usize } else { bytes }
}

impl AsyncRead for SocketHandle {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let network = &mut *self.network.lock();
        let socket = usable(&mut network.sockets, self.number)?;
        if socket.arrived.is_empty() && !socket.is_closed() {
            socket.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = portion(socket.arrived.len().min(buffer.remaining()), &mut network.random);
        buffer.put_slice(&socket.arrived.make_contiguous()[..count]);
        socket.arrived.drain(..count);
        if let Some(peer) = network.sockets.get_mut(&(self.number ^ 1)) {
            peer.unread -= count;
            peer.writer.take().into_iter().for_each(Waker::wake);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SocketHandle {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let network = &mut *self.network.lock();
        let socket = usable(&mut network.sockets, self.number)?;
        if socket.unread == network.window {
            socket.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let offered: usize = slices.iter().map(|slice| slice.len()).sum();
        let count = portion(offered.min(network.window - socket.unread), &mut network.random);
        let mut bytes = Vec::with_capacity(count);
        slices
            .iter()
            .for_each(|slice| bytes.extend_from_slice(&slice[..slice.len().min(count - bytes.len())]));
        socket.unread += count;
        let route = socket.route;
        network.trace.bytes(&bytes);
        network.send(self.number, route, Packet::Data(bytes));
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut network = self.network.lock();
        let route = usable(&mut network.sockets, self.number)?.route;
        network.send(self.number, route, Packet::End);
        Poll::Ready(Ok(()))
    }
}

impl Drop for SocketHandle {
    fn drop(&mut self) {
        let mut network = self.network.lock();
        if let Some(socket) = network.sockets.remove(&self.number) {
            network.send_close(self.number, &socket);
        }
    }
}
