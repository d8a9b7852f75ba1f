//! Runs MQTT connections as `sockets` describes. All output must be valid packets, from CONNACK to DISCONNECT.

use crate::sockets::{self, Client};
use fairlead_adapter::CommonSettings;
use fairlead_amqp_0_9_1::translate::names::Names;
use fairlead_engine::Broker;
use fairlead_kernel::session::Transport;
use fairlead_kernel::{ConnectionId, Time};
use fairlead_mqtt::{Connection, Peer, Settings};
use fairlead_mqtt_owner::{Service, Submissions};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

const CONNACK: u8 = 0x20;
const DISCONNECT: u8 = 0xe0;

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The owner of wills and retained messages.
struct Owner {
    submissions: Arc<Submissions>,
    service: Service,
    woken: Arc<Woken>,
    timeout: Time,
}

impl sockets::Service for Owner {
    fn start(broker: &Arc<Broker>) -> Owner {
        let submissions = Submissions::new(broker);
        let service = Service::new(Arc::clone(&submissions));
        Owner { submissions, service, woken: Arc::default(), timeout: Time(0) }
    }

    fn turn(&mut self, now: Time) -> bool {
        let has_work = self.woken.0.swap(false, Ordering::Relaxed) || self.timeout <= now;
        if has_work {
            let waker = Waker::from(Arc::clone(&self.woken));
            self.timeout = self.service.poll(&mut Context::from_waker(&waker), now);
        }
        has_work
    }
}

#[derive(Default)]
struct Device {
    has_connack: bool,
    is_closed: bool,
    /// The packet id of the last PUBLISH that had one.
    last_id: [u8; 2],
}

impl Client for Device {
    type Adapter = Connection;
    type Service = Owner;

    fn adapter(
        owner: &Owner,
        common: CommonSettings,
        connection: ConnectionId,
        names: Names,
        now: Time,
    ) -> Connection {
        let settings = Settings {
            common,
            exchange: "amq.topic".to_owned(),
            session_expiry: 3600,
            in_flight: 4,
            packet_size: 200_000,
            queue_messages: 8,
            queue_bytes: 1 << 20,
            retained_bytes: 4096,
            retained_messages: None,
            subscriptions: 8,
        };
        Connection::new(
            Arc::new(settings),
            Peer { connection, transport: Transport::plain(true), names },
            owner.submissions.clone(),
            now,
        )
    }

    /// Inserts the remaining length. An acknowledgement without a body gets the last packet id.
    fn frame(&self, data: &[u8]) -> Vec<u8> {
        let (first, body) = match data {
            [] => return Vec::new(),
            [first @ (0x40 | 0x50 | 0x70)] => (*first, &self.last_id[..]),
            [first, body @ ..] => (*first, body),
        };
        match body.len() as u8 {
            length @ ..0x80 => [&[first, length], body].concat(),
            length => [&[first, length, 1], body].concat(),
        }
    }

    fn receive(&mut self, output: &[u8]) -> usize {
        let digits = 1 + output[1..].iter().take(4).position(|byte| *byte < 0x80).expect("a valid length");
        let length = output[1..=digits].iter().rev().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
        let (first, body) = (output[0], &output[1 + digits..][..length]);
        assert!(!self.is_closed, "nothing follows a refusal or DISCONNECT");
        assert_ne!(
            first == CONNACK,
            std::mem::replace(&mut self.has_connack, true),
            "CONNACK comes first, once"
        );
        match first {
            CONNACK => self.is_closed = body[1] != 0,
            DISCONNECT => self.is_closed = true,
            0x30 | 0x31 | 0x32..0x36 | 0x3a..0x3e => {
                let (topic, rest) = body[2..].split_at(usize::from(u16::from_be_bytes([body[0], body[1]])));
                let topic = str::from_utf8(topic).expect("a topic in UTF-8");
                assert!(!topic.is_empty() && !topic.contains(['+', '#', '\0']), "{topic:?} is a topic");
                if first & 6 != 0 {
                    self.last_id = [rest[0], rest[1]];
                    assert_ne!(self.last_id, [0, 0]);
                }
            }
            0x40 | 0x50 | 0x62 | 0x70 | 0x90 | 0xb0 => assert_ne!(body[..2], [0, 0]),
            0xd0 => assert!(body.is_empty()),
            _ => panic!("a server does not send {first:#x}"),
        }
        1 + digits + length
    }
}

pub fn run(data: &[u8]) {
    sockets::run::<Device>(data);
}
