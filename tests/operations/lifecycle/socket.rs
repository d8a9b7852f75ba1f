//! A bare socket that speaks just enough of AMQP 0-9-1 to come in, to be turned away, or to fall silent.

use fairlead_tests::Broker;
use rustix::net::sockopt::set_socket_linger;
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// The header of AMQP 0-9-1.
pub const HEADER: &[u8] = b"AMQP\x00\x00\x09\x01";

/// A connection to a broker.
pub struct Socket(TcpStream);

impl Socket {
    /// Over IPv4 loopback.
    pub fn new(broker: &Broker) -> Socket {
        Socket::to("127.0.0.1", broker)
    }

    pub fn to(host: &str, broker: &Broker) -> Socket {
        Socket::at(host, broker.amqp_port())
    }

    fn at(host: &str, port: u16) -> Socket {
        let stream = TcpStream::connect((host, port)).unwrap();
        stream.set_read_timeout(Some(fairlead_tests::TIMEOUT)).unwrap();
        Socket(stream)
    }

    /// How the broker's log names the connection.
    pub fn name(&self) -> String {
        format!("{} -> {}", self.0.local_addr().unwrap(), self.0.peer_addr().unwrap())
    }

    /// Its own end's address.
    pub fn address(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }

    /// Ends it as many health checks do: by a reset.
    pub fn reset(self) {
        set_socket_linger(&self.0, Some(Duration::ZERO)).unwrap();
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).unwrap();
    }

    /// A method frame on channel 0.
    pub fn method(&mut self, class: u16, method: u16, arguments: &[u8]) {
        self.method_on(0, class, method, arguments);
    }

    fn method_on(&mut self, channel: u16, class: u16, method: u16, arguments: &[u8]) {
        self.send(&method_frame(channel, class, method, arguments));
    }

    fn frame(&mut self, kind: u8, channel: u16, payload: &[u8]) {
        self.send(&frame(kind, channel, payload));
    }

    /// A sign of life.
    pub fn heartbeat(&mut self) {
        self.frame(8, 0, &[]);
    }

    /// Publishes to a queue on channel 1, and waits until the broker has it.
    pub fn publish(&mut self, queue: &str, body: &[u8]) {
        self.method_on(1, 20, 10, &[0]);
        assert_eq!(self.next_method().0, (20, 11), "channel.open-ok");
        self.send_message(queue, &[0, 0], body);
        self.method_on(1, 20, 40, &[0, 200, 0, 0, 0, 0, 0]);
        assert_eq!(self.next_method().0, (20, 41), "channel.close-ok");
    }

    /// Publishes a persistent message to a queue on channel 1, and waits until it is confirmed.
    pub fn publish_for_good(&mut self, queue: &str, body: &[u8]) {
        self.method_on(1, 20, 10, &[0]);
        assert_eq!(self.next_method().0, (20, 11), "channel.open-ok");
        self.method_on(1, 85, 10, &[0]);
        assert_eq!(self.next_method().0, (85, 11), "confirm.select-ok");
        // Only the delivery mode.
        self.send_message(queue, &[0x10, 0, 2], body);
        assert_eq!(self.next_method().0, (60, 80), "basic.ack");
        self.method_on(1, 20, 40, &[0, 200, 0, 0, 0, 0, 0]);
        assert_eq!(self.next_method().0, (20, 41), "channel.close-ok");
    }

    /// Opens channel 1, and sends a message to an exchange and the method behind it, of that channel, at once.
    pub fn publish_and_say(
        &mut self,
        (exchange, mandatory): (&str, u8),
        (channel, (class, method)): (u16, (u16, u16)),
        arguments: &[u8],
    ) {
        self.method_on(1, 20, 10, &[0]);
        assert_eq!(self.next_method().0, (20, 11), "channel.open-ok");
        let name = [&[u8::try_from(exchange.len()).unwrap()], exchange.as_bytes()].concat();
        let mut bytes = method_frame(1, 60, 40, &[&[0, 0], &name[..], &[0, mandatory]].concat());
        bytes.extend(frame(2, 1, &[&[0, 60, 0, 0][..], &1u64.to_be_bytes(), &[0, 0]].concat()));
        bytes.extend(frame(3, 1, b"x"));
        bytes.extend(method_frame(channel, class, method, arguments));
        self.send(&bytes);
    }

    /// Whether nothing comes for so long, not even the end of the stream.
    pub fn is_silent_for(&mut self, time: Duration) -> bool {
        self.0.set_read_timeout(Some(time)).unwrap();
        let read = self.0.read(&mut [0]);
        self.0.set_read_timeout(Some(fairlead_tests::TIMEOUT)).unwrap();
        read.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
    }

    /// Declares a durable queue on channel 1.
    pub fn declare(&mut self, queue: &str) {
        self.method_on(1, 20, 10, &[0]);
        assert_eq!(self.next_method().0, (20, 11), "channel.open-ok");
        let name = [&[u8::try_from(queue.len()).unwrap()], queue.as_bytes()].concat();
        self.method_on(1, 50, 10, &[&[0, 0], &name[..], &[2, 0, 0, 0, 0]].concat());
        assert_eq!(self.next_method().0, (50, 11), "queue.declare-ok");
        self.method_on(1, 20, 40, &[0, 200, 0, 0, 0, 0, 0]);
        assert_eq!(self.next_method().0, (20, 41), "channel.close-ok");
    }

    /// Consumes from a queue on channel 1, with acknowledgements and without a bound.
    pub fn consume(&mut self, queue: &str) {
        self.method_on(1, 20, 10, &[0]);
        assert_eq!(self.next_method().0, (20, 11), "channel.open-ok");
        let name = [&[u8::try_from(queue.len()).unwrap()], queue.as_bytes()].concat();
        self.method_on(1, 60, 20, &[&[0, 0], &name[..], &[0, 0, 0, 0, 0, 0]].concat());
        assert_eq!(self.next_method().0, (60, 21), "basic.consume-ok");
    }

    /// Acknowledges a delivery on channel 1.
    pub fn acknowledge(&mut self, tag: u64) {
        self.method_on(1, 60, 80, &[&tag.to_be_bytes()[..], &[0]].concat());
    }

    /// Publishes a persistent message so many times to a queue on channel 1, and waits until all are confirmed.
    pub fn publish_many_for_good(&mut self, queue: &str, body: &[u8], count: u64) {
        self.method_on(1, 20, 10, &[0]);
        assert_eq!(self.next_method().0, (20, 11), "channel.open-ok");
        self.method_on(1, 85, 10, &[0]);
        assert_eq!(self.next_method().0, (85, 11), "confirm.select-ok");
        (0..count).for_each(|_| self.send_message(queue, &[0x10, 0, 2], body));
        let mut waiting: BTreeSet<u64> = (1..=count).collect();
        while !waiting.is_empty() {
            let (id, arguments) = self.next_method();
            assert_eq!(id, (60, 80), "basic.ack");
            let tag = u64::from_be_bytes(arguments[..8].try_into().unwrap());
            // With `multiple`, all up to that one; else it alone, and others may come later.
            match arguments[8] {
                0 => assert!(waiting.remove(&tag), "{tag} was confirmed before"),
                _ => waiting = waiting.split_off(&(tag + 1)),
            }
        }
        self.method_on(1, 20, 40, &[0, 200, 0, 0, 0, 0, 0]);
        assert_eq!(self.next_method().0, (20, 41), "channel.close-ok");
    }

    fn send_message(&mut self, queue: &str, properties: &[u8], body: &[u8]) {
        let mut arguments = vec![0, 0, 0, u8::try_from(queue.len()).unwrap()];
        arguments.extend(queue.as_bytes());
        arguments.push(0);
        self.method_on(1, 60, 40, &arguments);
        let mut header = vec![0, 60, 0, 0];
        header.extend((body.len() as u64).to_be_bytes());
        header.extend(properties);
        self.frame(2, 1, &header);
        self.frame(3, 1, body);
    }

    /// Declares an exclusive queue on channel 1, and consumes from it.
    pub fn consume_its_own(&mut self, queue: &str) {
        self.method_on(1, 20, 10, &[0]);
        assert_eq!(self.next_method().0, (20, 11), "channel.open-ok");
        let name = [&[u8::try_from(queue.len()).unwrap()], queue.as_bytes()].concat();
        self.method_on(1, 50, 10, &[&[0, 0], &name[..], &[4, 0, 0, 0, 0]].concat());
        assert_eq!(self.next_method().0, (50, 11), "queue.declare-ok");
        self.method_on(1, 60, 20, &[&[0, 0], &name[..], &[0, 0, 0, 0, 0, 0]].concat());
        assert_eq!(self.next_method().0, (60, 21), "basic.consume-ok");
    }

    /// The class and method of the next method frame, and its arguments.
    pub fn next_method(&mut self) -> ((u16, u16), Vec<u8>) {
        loop {
            let mut head = [0; 7];
            self.0.read_exact(&mut head).unwrap();
            let length = u32::from_be_bytes([head[3], head[4], head[5], head[6]]) as usize;
            let mut rest = vec![0; length + 1];
            self.0.read_exact(&mut rest).unwrap();
            if head[0] == 1 {
                let number = |at: usize| u16::from_be_bytes([rest[at], rest[at + 1]]);
                return ((number(0), number(2)), rest[4..length].to_vec());
            }
        }
    }

    /// The header that the broker answers a wrong one with.
    pub fn next_header(&mut self) -> [u8; 8] {
        let mut header = [0; 8];
        self.0.read_exact(&mut header).unwrap();
        header
    }

    /// Everything up to the end of the stream.
    pub fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        self.0.read_to_end(&mut rest).unwrap();
        rest
    }

    /// The header, and connection.start-ok with PLAIN.
    pub fn log_in(&mut self, user: &str, password: &str) {
        self.send(HEADER);
        assert_eq!(self.next_method().0, (10, 10), "connection.start");
        let response = format!("\0{user}\0{password}");
        let mut arguments = vec![0, 0, 0, 0];
        arguments.extend(b"\x05PLAIN");
        arguments.extend(u32::try_from(response.len()).unwrap().to_be_bytes());
        arguments.extend(response.as_bytes());
        arguments.extend(b"\x05en_US");
        self.method(10, 11, &arguments);
    }

    /// An open connection of `guest`; a heartbeat of 0 is none.
    pub fn open(broker: &Broker, heartbeat: u16) -> Socket {
        Socket::open_at(broker.amqp_port(), heartbeat)
    }

    /// The same at a port of IPv4 loopback.
    pub fn open_at(port: u16, heartbeat: u16) -> Socket {
        let mut socket = Socket::at("127.0.0.1", port);
        socket.log_in("guest", "guest");
        socket.go_on(heartbeat);
        socket
    }

    /// From connection.tune to connection.open-ok.
    pub fn go_on(&mut self, heartbeat: u16) {
        let (id, tune) = self.next_method();
        assert_eq!(id, (10, 30), "connection.tune");
        let mut arguments = tune[..6].to_vec();
        arguments.extend(heartbeat.to_be_bytes());
        self.method(10, 31, &arguments);
        self.method(10, 40, b"\x01/\x00\x00");
        assert_eq!(self.next_method().0, (10, 41), "connection.open-ok");
    }
}

fn frame(kind: u8, channel: u16, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![kind];
    frame.extend(channel.to_be_bytes());
    frame.extend(u32::try_from(payload.len()).unwrap().to_be_bytes());
    frame.extend(payload);
    frame.push(0xce);
    frame
}

fn method_frame(channel: u16, class: u16, method: u16, arguments: &[u8]) -> Vec<u8> {
    let id = [class.to_be_bytes(), method.to_be_bytes()].concat();
    frame(1, channel, &[&id, arguments].concat())
}
