//! Feeds the 0-10 decoder, connection and sessions with arbitrary bytes after a handshake, engine replies,
//! deliveries and time. Connections are cut, and new connections resume their sessions. Nothing may panic,
//! all output must decode as frames, and the buffers of unfinished commands must be freed when the connection
//! ends.

use fairlead_adapter::Adapter;
use fairlead_amqp_0_10::codec::frame;
use fairlead_amqp_0_10::connection::{
    Attachment, Batch, Connection, ConnectionConfig, DetachedSession, Peer, SessionEvent,
};
use fairlead_amqp_0_10::translate::HEAD_READER;
use fairlead_kernel::branch::{BranchStep, Standing, Xid};
use fairlead_kernel::ids::{ConnectionId, Origin};
use fairlead_kernel::message::{Body, HeadReaders, MessageView};
use fairlead_kernel::output::Output;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Delivery, Event, NoBounds, Reply, Request};
use fairlead_kernel::{ConsumerId, QueueId, Refusal, Sequence, SessionId, Time};
use std::io::IoSlice;
use std::sync::Arc;

/// start-ok, tune-ok, open, and attach of session `s` on channel 1: a kind of frame (0 is a control) with its payload.
const HANDSHAKE: [(u16, &[u8]); 4] = [
    (0, b"\x01\x02\x06\x00\x05PLAIN\0\0\0\x0c\0guest\0guest"),
    (0, b"\x01\x06\x01\x00\x00\x10"),
    (0, b"\x01\x07\x00\x00"),
    (1, b"\x02\x01\x01\x00\x00\x01s"),
];

struct World {
    connection: Connection,
    output: Output,
    now: Time,
    delivered: u64,
    /// Sessions without a connection.
    #[allow(clippy::vec_box, reason = "the adapter hands sessions over in boxes")]
    kept: Vec<Box<DetachedSession>>,
}

impl World {
    fn bytes(&mut self, bytes: &[u8], refuse: bool) {
        let mut batch = Batch::default();
        let mut rest = bytes;
        while self.connection.wants_input() && !self.connection.is_closed() {
            let taken = self.connection.decode_publishes(rest, self.now, &mut batch, 3);
            rest = &rest[taken..];
            let fault = match frame::decode(rest, self.connection.frame_max()) {
                Ok(None) => break,
                Ok(Some((found, length))) => {
                    rest = &rest[length..];
                    self.connection.handle_frame(found, self.now, &mut batch).err()
                }
                Err(error) => {
                    rest = &[];
                    Some(error.into())
                }
            };
            if let Some(error) = fault {
                self.connection.handle_error(error, self.now);
            }
            self.flush(&mut batch, refuse);
        }
        self.connection.finish_batch(&mut batch);
        self.flush(&mut batch, refuse);
        self.write();
    }

    fn flush(&mut self, batch: &mut Batch<'_>, refuse: bool) {
        let mut confirms: Vec<_> =
            batch.complete.drain(..).filter_map(|it| Some((it.session, it.confirm?))).collect();
        while let Some(owned) = self.connection.poll_published() {
            let publish = owned.as_publish();
            confirms.extend(publish.confirm.map(|number| (publish.session, number)));
        }
        for (session, number) in confirms {
            let event = Event::Confirmed { session, from: number, to: number, accepted: !refuse };
            self.connection.handle_event(event, self.now);
        }
        while let Some((session, request)) = self.connection.poll_request() {
            let Some(usual) = answer(&request) else { continue };
            let handshake = matches!(request, Request::Authenticate { .. } | Request::OpenVirtualHost { .. });
            let result = if refuse && !handshake {
                Err(Refusal::NotFound(Resource::Queue, "q".to_owned()))
            } else {
                Ok(usual)
            };
            self.connection.handle_event(Event::Reply { session, result }, self.now);
        }
        while let Some(event) = self.connection.poll_session() {
            match event {
                SessionEvent::Attach { force, .. } => {
                    let attachment = match self.kept.pop() {
                        Some(session) => Attachment::Resumed(session),
                        None if refuse && !force => Attachment::Busy,
                        None => Attachment::Fresh,
                    };
                    if let Err(Attachment::Resumed(session)) = self.connection.attached(attachment) {
                        self.kept.push(session);
                    }
                }
                SessionEvent::Detached { session, .. } => self.kept.push(session),
                SessionEvent::Kept { .. } | SessionEvent::Ended { .. } => {}
            }
        }
    }

    /// The socket is cut, and the client comes back.
    fn cut(&mut self) {
        let kept = self.connection.detach_all().into_iter().map(|(_, session)| session);
        self.kept.extend(kept);
        self.kept.truncate(16);
        self.connection = connection();
        self.output = Output::default();
        self.shake_hands();
    }

    fn shake_hands(&mut self) {
        for (channel, payload) in HANDSHAKE {
            let length = u16::try_from(frame::HEADER_SIZE + payload.len()).unwrap_or(0).to_be_bytes();
            let mut bytes = vec![frame::ALONE, 0, length[0], length[1], 0, 0, 0, channel as u8, 0, 0, 0, 0];
            bytes.extend_from_slice(payload);
            self.bytes(&bytes, false);
        }
        assert!(self.connection.is_open(), "the handshake is good");
    }

    /// Two deliveries.
    fn deliver(&mut self, channel: u16, head: &[u8]) {
        for _ in 0..2 {
            self.deliver_one(channel, head);
        }
        self.flush(&mut Batch::default(), false);
    }

    fn deliver_one(&mut self, channel: u16, head: &[u8]) {
        self.delivered += 1;
        let message =
            MessageView { origin: Origin::Amqp010, head, body: Body::Slice(head), ..MessageView::EMPTY };
        let delivery = Delivery {
            session: SessionId(channel),
            consumer: Some(ConsumerId(1)),
            queue: QueueId(1),
            sequence: Sequence(self.delivered),
            acknowledge: true,
            redelivered: false,
            delivery_count: 0,
            tell_delivery_count: false,
            remaining: 0,
            expires: Time(0),
            message,
        };
        self.connection.deliver(&delivery, self.now, &mut self.output);
    }

    /// What is written is cut into frames.
    fn write(&mut self) {
        self.connection.transmit(&mut self.output);
        let mut slices = [IoSlice::new(&[]); 64];
        let filled = self.output.slices(&mut slices);
        let bytes: Vec<u8> = slices[..filled].iter().flat_map(|slice| slice.to_vec()).collect();
        self.output = Output::default();
        let mut rest = bytes.strip_prefix(b"AMQP\x01\x01\x00\x0a").unwrap_or(&bytes);
        while let Some((_, length)) = frame::decode(rest, u16::MAX).expect("we write frames") {
            rest = &rest[length..];
        }
        assert!(rest.is_empty(), "whole frames");
    }
}

fn answer(request: &Request) -> Option<Reply> {
    match request {
        Request::OpenSession
        | Request::Settle { .. }
        | Request::Grant { .. }
        | Request::SetSessionWindow { .. } => None,
        Request::Authenticate { user, .. } => Some(Reply::Authenticated { user: user.clone() }),
        Request::Acquire { deliveries } => Some(Reply::Acquired {
            sequences: deliveries.iter().map(|delivery| Some(delivery.sequence)).collect(),
        }),
        // How a branch stands is what the length of its name says.
        Request::Branch { step: BranchStep::GetTimeout, .. } => Some(Reply::BranchTimeout(60)),
        Request::Branch { xid, .. } => Some(Reply::Branch(match xid.global.len() % 3 {
            0 => Standing::TimedOut,
            1 => Standing::Sound,
            _ => Standing::RolledBack,
        })),
        Request::RecoverBranches => {
            let xid = Xid { format: 1, global: [7; 64].into(), branch: [].into() };
            Some(Reply::Branches(vec![xid; 2]))
        }
        _ => Some(Reply::Done),
    }
}

fn connection() -> Connection {
    let readers = HeadReaders::uniform(&HEAD_READER);
    let peer = Peer { connection: ConnectionId(1), loopback: true, encrypted: false, nonce: 7 };
    Connection::new(Arc::new(ConnectionConfig::default()), readers, peer, Time(0))
}

pub fn run(data: &[u8]) {
    let (connection, output) = (connection(), Output::default());
    let mut world = World { connection, output, now: Time(1), delivered: 0, kept: Vec::new() };
    world.shake_hands();
    let mut rest = data;
    while let Some((&[what, length], behind)) = rest.split_first_chunk() {
        let (piece, behind) = behind.split_at(usize::from(length).min(behind.len()));
        rest = behind;
        match what % 8 {
            0 => world.deliver(1, piece),
            1 if length > 0xf0 => world.cut(),
            1 if length > 0xe0 => {
                if let Ok(session) = world.connection.take_away(u16::from(what >> 3)) {
                    world.kept.push(session);
                }
                world.flush(&mut Batch::default(), false);
            }
            1 => {
                world.now = Time(world.now.0 + 1_000_000_000 * u64::from(length));
                world.connection.handle_timeout(world.now, &NoBounds);
            }
            // A frame of that kind around the piece, on channel 1.
            2..=4 => {
                let kind = what >> 3 & 3;
                let size = u16::try_from(frame::HEADER_SIZE + piece.len()).unwrap_or(0).to_be_bytes();
                let flags = what >> 5 | frame::FIRST_FRAME | frame::LAST_FRAME;
                let flags = if what % 8 == 2 { frame::ALONE } else { flags << 1 & 0x0c | flags & 3 };
                let mut bytes = vec![flags, kind, size[0], size[1], 0, 1, 0, 1, 0, 0, 0, 0];
                bytes.extend_from_slice(piece);
                world.bytes(&bytes, what % 8 == 4);
            }
            refuse => world.bytes(piece, refuse == 7),
        }
        world.write();
    }
    world.connection.detach_all();
    let closed = world.connection.take_unsettled();
    assert!(closed.len() <= 2048);
}
