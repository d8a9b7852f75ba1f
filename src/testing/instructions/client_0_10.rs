//! The AMQP 0-10 clients for [`engine`](crate::engine).

use crate::engine::{Client, NOW, connect, readers};
use crate::{BODY, BUFFER, QUEUE};
use fairlead_amqp_0_10::codec::frame::{
    self, FIRST_SEGMENT, LAST_SEGMENT, Segment, put_command, put_command_payload, put_control, put_segment,
};
use fairlead_amqp_0_10::codec::{Composite, SegmentKind, SequenceSetBuffer};
use fairlead_amqp_0_10::connection::{Connection as Adapter, ConnectionConfig, Peer};
use fairlead_amqp_0_10::spec::connection::{Open, StartOk, TuneOk};
use fairlead_amqp_0_10::spec::message::{
    Accept, AcceptMode, AcquireMode, CreditUnit, DeliveryProperties, Flow, MessageProperties, Subscribe,
    Transfer,
};
use fairlead_amqp_0_10::spec::session::{Attach, CommandPoint, Completed};
use fairlead_amqp_0_10::spec::{Command, Control, queue};
use fairlead_driver::Driver;
use fairlead_engine::Broker;
use fairlead_resumption::{DetachedLimits, ResumableSessions, SessionRegistry};
use std::hint::black_box;
use std::sync::Arc;

type Side = crate::engine::Side<Adapter, ResumableSessions>;

/// The channel of the session.
const CHANNEL: u16 = 1;
/// Unlimited credit.
const INFINITE: u32 = u32::MAX;
/// A window that is large enough for a round.
const WINDOW: u32 = 5_000;

/// A publisher and a consumer. If `EXPLICIT` is set, the consumer accepts each round as a whole. Otherwise it
/// accepts nothing.
pub struct Amqp010Client<const EXPLICIT: bool> {
    publisher: Side,
    consumer: Side,
    publishes: Vec<u8>,
    count: u64,
    /// The number of the next delivery.
    next: u32,
}

impl<const EXPLICIT: bool> Client for Amqp010Client<EXPLICIT> {
    fn open(broker: &Arc<Broker>) -> Result<Self, String> {
        let mut consumer = log_in(broker)?;
        command(&mut consumer, &queue::Declare { queue: Some(QUEUE), ..queue::Declare::default() })?;
        let accept_mode = if EXPLICIT { AcceptMode::EXPLICIT } else { AcceptMode::NONE };
        let subscribe = Subscribe {
            queue: Some(QUEUE),
            destination: Some("0"),
            accept_mode: Some(accept_mode),
            acquire_mode: Some(AcquireMode::PRE_ACQUIRED),
            ..Subscribe::default()
        };
        command(&mut consumer, &subscribe)?;
        let messages = if EXPLICIT { WINDOW } else { INFINITE };
        for (unit, value) in [(CreditUnit::MESSAGE, messages), (CreditUnit::BYTE, INFINITE)] {
            command(&mut consumer, &Flow { destination: Some("0"), unit: Some(unit), value: Some(value) })?;
        }
        let (publishes, count) = transfers();
        Ok(Amqp010Client { publisher: log_in(broker)?, consumer, publishes, count, next: 0 })
    }

    fn round(&mut self) {
        self.publisher.take(black_box(&self.publishes));
        self.consumer.turn();
        if EXPLICIT {
            let mut set = SequenceSetBuffer::default();
            set.push(self.next, self.next + self.count as u32 - 1);
            self.next += self.count as u32;
            let mut bytes = Vec::new();
            let (transfers, commands) = (Some(set.as_set()), Some(set.as_set()));
            put_command(&mut bytes, CHANNEL, u16::MAX, &Accept { transfers });
            put_control(&mut bytes, CHANNEL, u16::MAX, &Completed { commands, timely_reply: false });
            self.consumer.take(&bytes);
        }
    }

    fn count(&self) -> u64 {
        self.count
    }
}

/// Returns a read buffer full of transfers, as qpid's clients send them, and their number.
fn transfers() -> (Vec<u8>, u64) {
    let transfer = Transfer {
        destination: Some(""),
        accept_mode: Some(AcceptMode::NONE),
        acquire_mode: Some(AcquireMode::PRE_ACQUIRED),
    };
    let mut command = Vec::new();
    put_command_payload(&mut command, false, &transfer);
    let mut header = Vec::new();
    DeliveryProperties { routing_key: Some(QUEUE), ..DeliveryProperties::default() }.put(&mut header);
    let content_length = Some(BODY.len() as u64);
    MessageProperties { content_length, ..MessageProperties::default() }.put(&mut header);
    let segment = |kind, flags| Segment { kind, channel: CHANNEL, flags };
    let mut bytes = Vec::new();
    let mut count = 0;
    while bytes.len() < BUFFER {
        put_segment(&mut bytes, segment(SegmentKind::Command, FIRST_SEGMENT), u16::MAX, &command);
        put_segment(&mut bytes, segment(SegmentKind::Header, 0), u16::MAX, &header);
        put_segment(&mut bytes, segment(SegmentKind::Body, LAST_SEGMENT), u16::MAX, BODY);
        count += 1;
    }
    (bytes, count)
}

/// Logs in, and attaches a session to channel 1.
fn log_in(broker: &Arc<Broker>) -> Result<Side, String> {
    let engine = connect(broker)?;
    let config = Arc::new(ConnectionConfig::default());
    let peer = Peer { connection: engine.id(), loopback: true, encrypted: false, nonce: 1 };
    let adapter = Adapter::new(config, readers(), peer, NOW);
    let sessions = Arc::new(SessionRegistry::new(Arc::clone(broker), DetachedLimits::default()));
    let driver = Driver::new(adapter, ResumableSessions::new(sessions), broker, &engine);
    let mut side = Side::new(driver, engine);
    let (mechanism, response) = (Some("PLAIN"), Some(&b"\0guest\0guest"[..]));
    control(&mut side, 0, &StartOk { mechanism, response, ..StartOk::default() })?;
    let (channel_max, max_frame_size) = (Some(10), Some(u16::MAX));
    control(&mut side, 0, &TuneOk { channel_max, max_frame_size, heartbeat: None })?;
    control(&mut side, 0, &Open::default())?;
    control(&mut side, CHANNEL, &Attach { name: Some(b"bench"), force: false })?;
    let first = CommandPoint { command_id: Some(0), command_offset: Some(0) };
    control(&mut side, CHANNEL, &first)?;
    if side.is_authenticated() { Ok(side) } else { Err("the login was refused".to_owned()) }
}

fn control(side: &mut Side, channel: u16, control: &impl Composite) -> Result<(), String> {
    let mut bytes = Vec::new();
    put_control(&mut bytes, channel, u16::MAX, control);
    refused(side.say(&bytes)?)
}

fn command(side: &mut Side, command: &impl Composite) -> Result<(), String> {
    let mut bytes = Vec::new();
    put_command(&mut bytes, CHANNEL, u16::MAX, command);
    refused(side.say(&bytes)?)
}

/// Returns the error in an answer, if there is one.
fn refused(mut answer: &[u8]) -> Result<(), String> {
    // The first answer begins with the protocol header.
    answer = answer.strip_prefix(b"AMQP\x01\x01\x00\x0a").unwrap_or(answer);
    while let Ok(Some((frame, length))) = frame::decode(answer, u16::MAX) {
        answer = &answer[length..];
        let Some((code, fields)) = frame.payload.split_first_chunk() else { continue };
        let code = u16::from_be_bytes(*code);
        let refusal = match frame.kind {
            SegmentKind::Control => match Control::decode(code, fields) {
                Ok(refusal @ (Control::ConnectionClose(_) | Control::SessionDetach(_))) => {
                    Some(format!("{refusal:?}"))
                }
                _ => None,
            },
            SegmentKind::Command => {
                let (code, _, fields) = frame::split_command(frame.payload).map_err(|it| it.to_string())?;
                match Command::decode(code, fields) {
                    Ok(refusal @ Command::ExecutionException(_)) => Some(format!("{refusal:?}")),
                    _ => None,
                }
            }
            SegmentKind::Header | SegmentKind::Body => None,
        };
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
    }
    Ok(())
}
