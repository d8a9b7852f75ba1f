//! Executes the packets of a client.

use super::publishing::{self, Batch, Context, Payload};
use super::reader::Read;
use super::{Connection, Phase};
use crate::Fault;
use crate::codec::control::{Connect, Control};
use crate::codec::publish::{Incoming, read_acknowledgement};
use crate::codec::{Header, Version, kind};
use crate::fault::reason;
use crate::procedures::connect::{self, Hello};
use crate::session::ledger::Change;
use crate::session::outbound;
use std::time::Duration;

/// The longest client id in bytes. The names of its queues must not exceed 255.
const MAX_CLIENT_ID: usize = 200;
/// The time for a CONNECT that has arrived, which may have to wait for a takeover or a failover.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

impl Connection {
    /// Executes the next packet. Returns the number of bytes that it has consumed, or `None` if it is incomplete.
    pub(super) fn handle_packet<'a>(
        &mut self,
        bytes: &'a [u8],
        batch: &mut Batch<'a>,
    ) -> Result<Option<usize>, Fault> {
        if self.phase == Phase::AwaitConnect
            && !self.reader.is_collecting()
            && bytes.first().is_some_and(|first| *first != kind::CONNECT)
        {
            return Err(Fault::protocol("expected MQTT's CONNECT as the first packet"));
        }
        let version = self.state.replies.version;
        match self.reader.read(bytes, version, self.settings.packet_size as usize)? {
            Read::Incomplete => Ok(None),
            Read::Skipped(length) => Ok(Some(length)),
            Read::Packet(header, body) if header.is_publish() => {
                let packet = Incoming::read(header.first, body, version)?;
                self.publish(&packet, Payload::InBuffer(packet), body.len(), batch).map(|()| Some(header.end))
            }
            Read::Collected(header, body, length) if header.is_publish() => self
                .publish(
                    &Incoming::read(header.first, &body, version)?,
                    Payload::Collected(&body),
                    body.len(),
                    batch,
                )
                .map(|()| Some(length)),
            Read::Packet(header, body) => self.execute(header, body).map(|()| Some(header.end)),
            Read::Collected(header, body, length) => self.execute(header, &body).map(|()| Some(length)),
        }
    }

    fn publish<'a>(
        &mut self,
        packet: &Incoming<'_>,
        payload: Payload<'a, '_>,
        length: usize,
        batch: &mut Batch<'a>,
    ) -> Result<(), Fault> {
        let context =
            Context { settings: &self.settings, connection: self.peer.connection, state: &mut self.state };
        let is_skipped = self.stall.as_mut().is_some_and(|stall| stall.skips(packet.qos));
        self.publisher.publish(packet, (!is_skipped).then_some(payload), context, batch)?;
        if let Some(stall) = &mut self.stall {
            if !is_skipped {
                stall.count_publish(length);
            }
        } else if self.is_blocked {
            self.begin_stall();
        }
        Ok(())
    }

    fn execute(&mut self, header: Header, body: &[u8]) -> Result<(), Fault> {
        let (version, state) = (self.state.replies.version, &mut self.state);
        match header.first {
            kind::CONNECT if self.phase == Phase::AwaitConnect => self.connect(body)?,
            kind::PUBACK | kind::PUBREC | kind::PUBCOMP => {
                let (id, code) = read_acknowledgement(body, version)?;
                outbound::acknowledged(state, header.first, id, code);
            }
            // MQTT 3.1 sets DUP when it repeats one of these three packets.
            first
                if version == Version::V3_1
                    && matches!(first ^ 8, kind::PUBREL | kind::SUBSCRIBE | kind::UNSUBSCRIBE) =>
            {
                self.execute(Header { first: first ^ 8, ..header }, body)?;
            }
            kind::PUBREL => match read_acknowledgement(body, version)?.0 {
                id if state.inbound.unreleased.remove(&id) => outbound::request(state, Change::Forget(id)),
                // The first PUBREL may still be on its way into the ledger.
                id if state.ledger.as_ref().is_some_and(|ledger| ledger.record.accepted.contains(&id)) => {
                    outbound::request(state, Change::Forget(id))
                }
                id => state.replies.acknowledge(kind::PUBCOMP, id, reason::UNKNOWN_PACKET_ID),
            },
            kind::SUBSCRIBE => self.next = Some(Box::new(Control::subscribe(body, version)?)),
            kind::UNSUBSCRIBE => self.next = Some(Box::new(Control::unsubscribe(body, version)?)),
            kind::DISCONNECT => self.next = Some(Box::new(Control::disconnect(body, version)?)),
            kind::PINGREQ if body.is_empty() => state.replies.pong(),
            kind::CONNECT => return Err(Fault::protocol("a second CONNECT")),
            first => {
                return Err(Fault::malformed(&format!(
                    "unexpected packet type {} with the flags {}",
                    first >> 4,
                    first & 15
                )));
            }
        }
        Ok(())
    }

    fn connect(&mut self, body: &[u8]) -> Result<(), Fault> {
        let (settings, replies) = (&self.settings, &mut self.state.replies);
        let packet = Connect::read(body, &mut replies.version)?;
        (replies.maximum_packet_size, replies.declines_problem_information) =
            (packet.maximum_packet_size, packet.declines_problem_information);
        let (is_5, is_id_assigned) = (replies.version == Version::V5, packet.client_id.is_empty());
        if packet.authentication_method.is_some() {
            return Err(Fault::new(
                reason::BAD_AUTHENTICATION_METHOD,
                "enhanced authentication is not supported; send a password or a certificate",
            ));
        }
        if packet.client_id.len() > MAX_CLIENT_ID || (is_id_assigned && !is_5 && !packet.is_clean) {
            return Err(Fault::new(
                reason::INVALID_CLIENT_ID,
                format!("invalid client id, expected 1 to {MAX_CLIENT_ID} bytes"),
            ));
        }
        let context = Context { settings, connection: self.peer.connection, state: &mut self.state };
        let will = packet.will.as_ref().map(|will| publishing::will_of(will, &context)).transpose()?;
        let requested = if is_5 || packet.is_clean { packet.session_expiry } else { u32::MAX };
        self.state.expiry = requested.min(settings.session_expiry);
        self.state.client_id =
            if is_id_assigned { self.peer.names.next("auto-").into() } else { packet.client_id.into() };
        self.state.filters.is_bridge = packet.is_bridge && !is_5;
        // A bridge may publish retained messages before it subscribes.
        self.state.filters.has_no_local = packet.is_bridge;
        self.state.outbound.window =
            packet.receive_maximum.unwrap_or(u16::MAX).min(settings.in_flight).into();
        let hello = Hello {
            transport: self.peer.transport.clone(),
            user: packet.user.unwrap_or_default().to_owned(),
            // Some clients send empty fields for a login that they do not have.
            password: packet.password.filter(|password| !password.is_empty()).map(<[u8]>::to_vec),
            is_id_assigned,
            is_clean: packet.is_clean,
            is_expiry_lowered: self.state.expiry < requested,
            will,
        };
        (self.phase, self.keep_alive) = (Phase::Connecting, packet.keep_alive);
        self.timers.set_deadline(self.state.now.after(CONNECT_TIMEOUT));
        self.start(|engine| connect::connect(engine, hello));
        Ok(())
    }
}
